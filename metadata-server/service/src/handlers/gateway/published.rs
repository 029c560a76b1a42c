//! Published files, for gateways and for bridges to IPFS. The leader answers, so that what was unpublished is gone at once, and
//! what was published is there. A member that does not lead passes the question on.
//!
//! Each search finds one publication of each publisher, because somebody can have published what is not true.
//!
//! A folder's block is in the answer. Of a file there is only a ticket: the gateway makes the block from the content, and reads
//! that as a stranger to whom the publication gives this one version. The ticket ends with the publication.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::root::open_root;
use dfs_proto::status::to_status;
use dfs_proto::v1;
use dfs_proto::v1::published_question::Asked;
use dfs_types::limits::{MAX_LEFT_OUT, MAX_PUBLISHED_READ_BYTES, MAX_UNPUBLISHED_AT_ONCE, TICKET_MS};
use dfs_types::{BucketId, CredentialId, DfsError, ErrorCode, FileId, PrincipalId};
use metadata_core::authz::{Action, Actions, EVERYONE, S3Action, Viewer};
use metadata_core::query::{self, PublishedBlock, Waiting};
use metadata_core::rows;
use metadata_core::rows::versions::{Newest, Versions};
use prost::Message;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::tickets;
use crate::audit::refusals::{address_bytes, address_of};
use crate::handlers::sharing::published::digest;
use crate::pipeline::grpc_guard::time_limit;
use crate::pipeline::methods::Method;
use crate::pipeline::{Call, Operations, Who};
use crate::raft::StateView;

/// Publications that one page of a list looks at.
const MOST_LISTED: usize = 256;
/// Pages of the queue of versions that are to be published at which one call looks.
const MOST_PAGES: usize = 8;

/// What a look at the queue has found.
struct Look {
    found: Option<(u64, Waiting)>,
    /// These need not be published any more.
    over: Vec<u64>,
}

fn not_published() -> DfsError {
    DfsError::new(ErrorCode::NotFound, "this is not published, or not any more")
}

impl Operations {
    /// Asks the leader for a gateway.
    pub(super) async fn ask_published<Q, A: Message + Default>(
        &self,
        request: Request<Q>,
        asked: fn(Q) -> Asked,
    ) -> Result<Response<A>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let question = v1::PublishedQuestion { asked: Some(asked(request.into_inner())) };
        let call = Call::new(Who::Principal(PrincipalId::default(), CredentialId::default()), limit);
        let answer = self.ask_leader(&call, Method::AskPublished, question.encode_to_vec().into()).await;
        let unreadable = |_| DfsError::new(ErrorCode::Internal, "the leader's answer does not decode");
        let answer = answer.and_then(|bytes| A::decode(bytes).map_err(unreadable));
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    /// What the leader answers to itself and to other members. `view` has everything that was acknowledged before.
    pub(crate) async fn answer_published(
        &self,
        view: StateView,
        payload: &Bytes,
        deadline: Instant,
    ) -> Result<Bytes, DfsError> {
        let question = v1::PublishedQuestion::decode(payload.clone())
            .map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "the question does not decode"))?;
        // Strangers cause these questions. They take their places, as people with links do, and not those of users.
        let stranger = Who::Principal(EVERYONE, CredentialId(EVERYONE.0));
        let call = Call { by_link: true, deadline, ..Call::new(stranger, None) };
        let place = self.place_for(&call, payload.len()).await?;
        let asked = question.asked;
        let asked = asked.ok_or_else(|| DfsError::new(ErrorCode::InvalidArgument, "nothing was asked"))?;
        if matches!(asked, Asked::Next(_)) {
            return Ok(self.next_to_publish(&view, deadline).await?.encode_to_vec().into());
        }
        let operations = self.clone();
        blocking(move || {
            // The thread is busy until the end, also if nobody waits for it.
            let _place = place;
            operations.look_at_published(&view, &asked)
        })
        .await
    }

    fn look_at_published(&self, view: &StateView, asked: &Asked) -> Result<Bytes, DfsError> {
        let answer = match asked {
            Asked::Find(request) => self.find_block(view, request)?.encode_to_vec(),
            Asked::Read(request) => read(view, request)?.encode_to_vec(),
            Asked::List(request) => self.list_published(view, request)?.encode_to_vec(),
            Asked::Next(_) => Vec::new(),
        };
        Ok(answer.into())
    }

    fn find_block(
        &self,
        view: &StateView,
        request: &v1::FindPublishedRequest,
    ) -> Result<v1::FoundPublished, DfsError> {
        let wanted = digest(&request.digest)?;
        let address = address_of(&request.client_address).map_or_else(Bytes::new, address_bytes);
        let left_out = &request.left_out;
        if left_out.len() > MAX_LEFT_OUT {
            let message = format!("a search can leave out at most {MAX_LEFT_OUT} publications");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let facts = v1::RequestFacts {
            address: address.clone(),
            plain_http: request.plain_http,
            ..Default::default()
        };
        let is_open = |publication, row: &v1::PublicationRow| self.gives(view, publication, row, &facts);
        let (mut answers, mut failure) = (Vec::new(), None);
        for found in query::find_published(view, &wanted, left_out, is_open)? {
            let publication = found.publication;
            match self.answer_with(view, found, &address) {
                Ok(answer) => answers.push(answer),
                // Others may have the same block.
                Err(error) => {
                    tracing::debug!(publication, %error, "a published file cannot be opened");
                    failure = Some(error);
                }
            }
        }
        let mut answers = answers.into_iter();
        match (answers.next(), failure) {
            (Some(first), _) => Ok(v1::FoundPublished { others: answers.collect(), ..first }),
            (None, Some(error)) => Err(error),
            (None, None) => Ok(v1::FoundPublished::default()),
        }
    }

    /// What a gateway needs to give out a block.
    fn answer_with(
        &self,
        view: &StateView,
        found: PublishedBlock,
        address: &Bytes,
    ) -> Result<v1::FoundPublished, DfsError> {
        let PublishedBlock { publication, row, offset, block } = found;
        let answer = v1::FoundPublished {
            publication,
            folder: row.folder,
            profile: row.profile,
            size: row.size,
            data_bytes: row.data_bytes,
            root: row.root.clone(),
            ..Default::default()
        };
        match block {
            Some(block) => Ok(v1::FoundPublished { block, ..answer }),
            None => self.with_ticket(view, &row, address.clone(), v1::FoundPublished { offset, ..answer }),
        }
    }

    /// Whether an anonymous caller with these facts may read what was published.
    fn gives(
        &self,
        view: &StateView,
        publication: u64,
        row: &v1::PublicationRow,
        facts: &v1::RequestFacts,
    ) -> Result<bool, DfsError> {
        let Some(viewer) = reader(view, publication)? else { return Ok(false) };
        let viewer = viewer.with_facts(facts.clone()).with_tags(Arc::clone(&self.parts));
        query::publication_gives(view, &viewer, row)
    }

    /// Adds what a gateway needs to read the version.
    fn with_ticket(
        &self,
        view: &StateView,
        row: &v1::PublicationRow,
        address: Bytes,
        found: v1::FoundPublished,
    ) -> Result<v1::FoundPublished, DfsError> {
        let key = (FileId::from_slice(&row.file_id)?, Newest(row.version));
        let version = rows::must_get::<Versions>(view, &key).map_err(DfsError::from)?;
        let (version_key, bound) = self.version_key(view, &version)?;
        let content_type = open_root(&version_key, &bound, &version.sealed_root)?.content_type;
        let bucket = query::system::bucket_by_id(view, BucketId::from_slice(&row.bucket_id)?)?;
        let bucket = bucket.ok_or_else(not_published)?.name;
        let key = query::stored_key(view, row)?;
        let path = format!("/{bucket}/{key}");
        let place = v1::ScopePlace {
            bucket,
            key,
            actions: Actions::READ.with(Action::History).bits(),
            ..Default::default()
        };
        let claims = v1::TicketClaims {
            principal_id: EVERYONE.to_vec().into(),
            credential_id: query::credential_of_publication(found.publication).to_vec().into(),
            scope: Some(v1::Scope { places: vec![place] }),
            client_address: address,
            ..Default::default()
        };
        let ticket = tickets::sign(view, &self.parts.keyring, self.parts.cluster, &claims, TICKET_MS)?;
        Ok(v1::FoundPublished { ticket, path, version: row.version, content_type, ..found })
    }

    /// The roots of a page of publications, without those that nobody can read.
    fn list_published(
        &self,
        view: &StateView,
        request: &v1::ListPublishedRequest,
    ) -> Result<v1::ListPublishedResponse, DfsError> {
        let limit = if request.limit == 0 { MOST_LISTED } else { MOST_LISTED.min(request.limit as usize) };
        let page = query::publications_page(view, request.after, limit)?;
        let next = page.last().filter(|_| page.len() == limit).map_or(0, |(publication, _)| *publication);
        let mut roots = Vec::with_capacity(page.len());
        for found in page {
            let is_given = self.gives(view, found.0, &found.1, &v1::RequestFacts::default())?;
            if is_given && (!found.1.folder || query::has_name(view, &found)?) {
                let (publication, v1::PublicationRow { root, profile, folder, size, .. }) = found;
                roots.push(v1::PublishedRoot { publication, root, profile, folder, size });
            }
        }
        Ok(v1::ListPublishedResponse { roots, next })
    }

    /// A version that a gateway shall publish. An empty answer: there is nothing to do now.
    async fn next_to_publish(&self, view: &StateView, deadline: Instant) -> Result<v1::ToPublish, DfsError> {
        let (operations, looked_at) = (self.clone(), view.clone());
        let Look { found, mut over } = blocking(move || operations.look_for_waiting(&looked_at)).await?;
        if !over.is_empty() {
            over.truncate(MAX_UNPUBLISHED_AT_ONCE);
            let stop = v1::command::Kind::Unpublish(v1::Unpublish { waiting: over, ..Default::default() });
            // If this fails, the next call does it.
            if let Err(error) = self.propose_as_cluster(stop, deadline).await {
                tracing::debug!(%error, "cannot clean the queue of files that are to be published");
            }
        }
        let Some((version, file)) = found else { return Ok(v1::ToPublish::default()) };
        self.to_publish(view, version, file).inspect_err(|_| self.parts.sharing.to_publish.take_back(version))
    }

    /// Looks for a version that no gateway has yet. It looks at a bounded part of the queue, and the next call goes on there.
    /// So those that nobody may publish now do not hold up the others.
    fn look_for_waiting(&self, view: &StateView) -> Result<Look, DfsError> {
        let handed_out = &self.parts.sharing.to_publish;
        let (mut over, mut after) = (Vec::new(), handed_out.last());
        let mut has_begun_again = after == 0;
        for _ in 0..MOST_PAGES {
            let page = query::waiting_to_publish(view, after)?;
            over.extend(page.over);
            for (version, file) in page.versions {
                if self.can_publish(view, version, &file)? && handed_out.give(version, file.size, self.now())
                {
                    return Ok(Look { found: Some((version, file)), over });
                }
            }
            after = page.next.unwrap_or(0);
            handed_out.go_on(after);
            // At the end of the queue it goes on from the beginning, but only once.
            if after == 0 && std::mem::replace(&mut has_begun_again, true) {
                break;
            }
        }
        Ok(Look { found: None, over })
    }

    /// Whether the owner of the bucket may publish this, who may be disabled, or forbidden to by a policy.
    fn can_publish(&self, view: &StateView, version: u64, file: &Waiting) -> Result<bool, DfsError> {
        let owner = PrincipalId::from_slice(&file.bucket.owner)?;
        let Some(viewer) = known(Viewer::load(view, owner, query::credential_to_publish(version)))? else {
            return Ok(false);
        };
        query::can_publish(view, &viewer.with_tags(Arc::clone(&self.parts)), version, file)
    }

    /// What a gateway needs to publish a version, in the name of the bucket's owner.
    fn to_publish(&self, view: &StateView, version: u64, file: Waiting) -> Result<v1::ToPublish, DfsError> {
        let path = format!("/{}/{}", file.bucket.name, file.key);
        let place = v1::ScopePlace {
            bucket: file.bucket.name,
            key: file.key,
            actions: Actions::READ.with(Action::History).bits(),
            setting: S3Action::PutObjectAcl.as_str().to_owned(),
            ..Default::default()
        };
        let claims = v1::TicketClaims {
            principal_id: file.bucket.owner,
            credential_id: query::credential_to_publish(version).to_vec().into(),
            scope: Some(v1::Scope { places: vec![place] }),
            ..Default::default()
        };
        let ticket = tickets::sign(view, &self.parts.keyring, self.parts.cluster, &claims, TICKET_MS)?;
        Ok(v1::ToPublish { path, version, profile: file.bucket.publish, ticket, size: file.size })
    }
}

/// A search can read some megabytes, or many rows.
async fn blocking<T: Send + 'static>(
    look: impl FnOnce() -> Result<T, DfsError> + Send + 'static,
) -> Result<T, DfsError> {
    let failed = |error| DfsError::new(ErrorCode::Internal, format!("looking at what is published: {error}"));
    tokio::task::spawn_blocking(look).await.map_err(failed)?
}

/// A stranger who has this publication. None: it has ended, or strangers may do nothing in this cluster.
fn reader(view: &StateView, publication: u64) -> Result<Option<Viewer>, DfsError> {
    known(Viewer::load(view, EVERYONE, query::credential_of_publication(publication)))
}

/// None: the credential is good for nothing now.
fn known(viewer: Result<Viewer, DfsError>) -> Result<Option<Viewer>, DfsError> {
    match viewer {
        Ok(viewer) => Ok(Some(viewer)),
        Err(error) if matches!(error.code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// A part of the data of a publication. It has no content, so policies that look at the caller's address do not matter.
fn read(view: &StateView, request: &v1::ReadPublishedRequest) -> Result<v1::PublishedData, DfsError> {
    let length = request.length as usize;
    if length > MAX_PUBLISHED_READ_BYTES {
        let message = format!("at most {MAX_PUBLISHED_READ_BYTES} bytes can be read at once");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    if reader(view, request.publication)?.is_none() {
        return Err(not_published());
    }
    let row = query::publication(view, request.publication)?.ok_or_else(not_published)?;
    if request.offset > row.data_bytes {
        return Err(DfsError::new(ErrorCode::InvalidArgument, "the data ends before this offset"));
    }
    let data = query::published_data(view, request.publication, request.offset, length)?;
    Ok(v1::PublishedData { data })
}
