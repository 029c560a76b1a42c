//! An admitted call, which runs on the leader unless it is a read of a batch: the caller's row, views of the state, proposals,
//! and lookups that all operations share. If the caller may not see something, the answer is the same as if it did not exist.

use std::sync::{Arc, OnceLock};

use chunk_format::keys::{Kek, VersionBinding};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{
    BucketId, BucketName, CredentialId, DfsError, DfsPath, ErrorCode, FileId, NodeId, PrincipalId, RequestId,
    Secret, UploadId,
};
use metadata_core::apply::adds_data;
use metadata_core::authz::{
    self, AccessRequest, Action, Authorized, BucketChange, S3Action, ScopeRequest, Viewer, list_is_asked_for,
};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, FileView, UploadView};
use replica_manager::ReplicaManager;
use tokio::time::Instant;

use super::call::{Call, Who};
use super::methods::Method;
use super::recorded::Noted;
use super::{Operations, Parts, ReadBarrier};
use crate::handlers::buckets::access as bucket_access;
use crate::handlers::files::tags::ComparedTags;
use crate::raft::{Consensus, StateView};
use crate::space;

/// Cheap to clone.
#[derive(Clone)]
pub struct Session {
    pub operations: Operations,
    who: Admitted,
    pub(crate) deadline: Instant,
    barrier: Option<ReadBarrier>,
    /// Only of CopyBatch, which admits each copy again.
    pub(super) batch_call: Option<Arc<Call>>,
    /// For the audit log.
    pub noted: Arc<Noted>,
    compared: Arc<ComparedTags>,
    /// Of the request (`retries.rs`). Empty if it changes nothing, and below feature level 9.
    pub(crate) fingerprint: bytes::Bytes,
    /// Only of PreviewChange: `propose` puts its command here, and stops the handler.
    pub(super) previewed: Option<Arc<OnceLock<v1::Command>>>,
}

#[derive(Clone)]
enum Admitted {
    Principal(Arc<Viewer>),
    Node(NodeId),
    /// A worker of the leader.
    Cluster,
}

impl Session {
    /// Checks the caller's right to `method` against the state this leader has applied.
    pub fn admit(
        operations: &Operations,
        call: &Call,
        method: Method,
        noted: &Arc<Noted>,
    ) -> Result<Self, DfsError> {
        let lead = *operations.parts.consensus.leadership().borrow();
        if lead.leading {
            operations.begin_leading(lead.term)?;
        }
        let compared = ComparedTags::new(&operations.parts);
        let who = match &call.who {
            Who::Principal(id, credential) => {
                let view = operations.parts.consensus.local_view()?;
                let load = if method == Method::OpenRead { Viewer::load_reader } else { Viewer::load };
                let viewer = call.confine(load(&view, *id, *credential)?).with_tags(Arc::clone(&compared));
                method.require(&view, &viewer)?;
                if let Some(address) =
                    call.from.filter(|_| viewer.credential_kind() == v1::CredentialKind::ApiKey)
                {
                    if call.barrier == Some(ReadBarrier::Follower) {
                        let why = "only the leader knows from which networks an API key is used";
                        return Err(DfsError::new(ErrorCode::Unavailable, why));
                    }
                    operations.watch_key(&view, *credential, address)?;
                }
                Admitted::Principal(Arc::new(viewer))
            }
            Who::Node(id) if matches!(method, Method::RegisterNode | Method::Heartbeat) => {
                // A member of an older release passes no certificate on.
                call.certificate.as_ref().map_or(Ok(()), |shown| operations.check_certificate(shown))?;
                Admitted::Node(id.clone())
            }
            Who::Node(_) => {
                return Err(DfsError::new(ErrorCode::PermissionDenied, "a node may not call this"));
            }
        };
        let (noted, fingerprint) = (Arc::clone(noted), bytes::Bytes::new());
        Ok(Self {
            operations: operations.clone(),
            who,
            deadline: call.deadline,
            barrier: call.barrier,
            batch_call: (method == Method::CopyBatch).then(|| Arc::new(call.clone())),
            noted,
            compared,
            fingerprint,
            previewed: None,
        })
    }

    /// For the leader's own reads of what it has applied. It has no user, so handlers show it what they show everybody.
    pub(crate) fn of_cluster(operations: &Operations, deadline: Instant) -> Self {
        Self {
            operations: operations.clone(),
            who: Admitted::Cluster,
            deadline,
            barrier: Some(ReadBarrier::Leader),
            batch_call: None,
            noted: Noted::without_call(),
            compared: ComparedTags::new(&operations.parts),
            fingerprint: bytes::Bytes::new(),
            previewed: None,
        }
    }

    /// For work that a user has ordered earlier, with the rights that its credential has now.
    pub(crate) fn for_user(
        self,
        principal: &[u8],
        credential: &[u8],
        facts: v1::RequestFacts,
    ) -> Result<Self, DfsError> {
        let (principal, credential) =
            (PrincipalId::from_slice(principal)?, CredentialId::from_slice(credential)?);
        let viewer = Viewer::load(&self.local()?, principal, credential)?;
        Ok(self.as_viewer(viewer.with_facts(facts).with_tags(Arc::clone(&self.compared))))
    }

    pub(crate) fn is_of_cluster(&self) -> bool {
        matches!(self.who, Admitted::Cluster)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.viewer().is_ok_and(Viewer::is_admin)
    }

    pub fn parts(&self) -> &Parts {
        &self.operations.parts
    }

    pub fn replicas(&self) -> &Arc<ReplicaManager> {
        self.operations.replicas()
    }

    /// The caller, as questions about access need it.
    ///
    /// # Errors
    /// `permission_denied` for a node, which no operation on files admits.
    pub(crate) fn viewer(&self) -> Result<&Viewer, DfsError> {
        match &self.who {
            Admitted::Principal(viewer) => Ok(viewer),
            Admitted::Node(node) => {
                Err(DfsError::new(ErrorCode::PermissionDenied, format!("node {node} may not call this")))
            }
            Admitted::Cluster => Err(DfsError::new(ErrorCode::PermissionDenied, "only users may call this")),
        }
    }

    pub(crate) fn as_viewer(&self, viewer: Viewer) -> Self {
        Self { who: Admitted::Principal(Arc::new(viewer)), ..self.clone() }
    }

    /// The caller's row.
    pub fn principal(&self) -> Result<&v1::PrincipalRow, DfsError> {
        Ok(self.viewer()?.row())
    }

    pub fn principal_id(&self) -> Result<PrincipalId, DfsError> {
        Ok(self.viewer()?.id())
    }

    /// The state as this leader has applied it. That is enough where apply checks again.
    pub(crate) fn local(&self) -> Result<StateView, DfsError> {
        self.parts().consensus.local_view()
    }

    /// A linearizable view.
    pub async fn view(&self) -> Result<StateView, DfsError> {
        match self.barrier {
            Some(_) => self.local(),
            None => self.parts().consensus.read(self.deadline).await,
        }
    }

    /// Such a member gets no heartbeats of chunk servers.
    pub(crate) fn is_on_follower(&self) -> bool {
        self.barrier == Some(ReadBarrier::Follower)
    }

    /// Proposes on the caller's behalf, at most once under the caller's request id.
    pub async fn propose(
        &self,
        mutation: &Option<v1::Mutation>,
        kind: Kind,
    ) -> Result<v1::CommandResult, DfsError> {
        let touch = self.touch(&kind);
        let command = self.command(mutation, kind)?;
        if let Some(previewed) = &self.previewed {
            previewed.get_or_init(|| command);
            return Err(DfsError::new(ErrorCode::Internal, "a preview proposes nothing"));
        }
        self.parts().pipeline.anonymous_changes.take(self.viewer()?, self.operations.now())?;
        if let Some(outcome) = self.despite_rollback(&command).await {
            return outcome;
        }
        let has_consent = mutation.as_ref().is_some_and(|mutation| mutation.allow_shared);
        if !has_consent && command.kind.as_ref().is_some_and(query::may_expose_uploads) {
            // Boxed, because the future of every handler contains this one.
            Box::pin(self.refuse_exposed_uploads(command.clone())).await?;
        }
        self.parts().pipeline.user_writes.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let result = self.parts().consensus.propose(command, self.deadline).await?;
        self.changed(touch, &result);
        Ok(result)
    }

    /// The caller's command, unless this leader refuses it by itself.
    pub fn command(&self, mutation: &Option<v1::Mutation>, kind: Kind) -> Result<v1::Command, DfsError> {
        let (request_id, seen, lease_id, unchanged_since) = match mutation {
            Some(mutation) => (
                RequestId::from_slice(&mutation.request_id)?,
                mutation.seen_position,
                mutation.lease_id.clone(),
                mutation.unchanged_since,
            ),
            None => {
                return Err(DfsError::new(
                    ErrorCode::InvalidArgument,
                    "a mutation needs a request id of 16 bytes",
                ));
            }
        };
        let viewer = self.viewer()?;
        if list_is_asked_for(viewer.facts()) {
            // Otherwise older members would write the file, and forget who may read it.
            bucket_access::check_level(&self.local()?)?;
        }
        if !lease_id.is_empty() {
            // Otherwise older members would run the command without the fence.
            self.must_have_locks()?;
        }
        let first_key = viewer.credential().0 == viewer.id().0;
        let facts = viewer.facts().clone();
        let command = v1::Command {
            principal_id: viewer.row().principal_id.clone(),
            credential_id: if first_key { Default::default() } else { viewer.credential().to_vec().into() },
            request_id: request_id.to_vec().into(),
            request_fingerprint: self.fingerprint.clone(),
            seen_position: seen,
            unchanged_since,
            lease_id,
            unix_ms: self.operations.unix_millis(),
            trace_parent: trace_parent(),
            asked: Some(self.asked(request_id.as_bytes())),
            facts: Some(v1::RequestFacts {
                compared_tags: self.compared.names(),
                source: self.event_source(facts.source),
                ..facts
            }),
            kind: Some(kind),
        };
        // A repeated request gets its first answer, also when nothing can be added now.
        if let Err(refused) = self.must_take_data(&command)
            && adds_data(&self.local()?, &command)?
            && self.first_try(request_id)?.is_none()
        {
            return Err(refused);
        }
        Ok(command)
    }

    /// Refuses new data in a second cluster, and while the disk of a member is down to its reserve.
    fn must_take_data(&self, command: &v1::Command) -> Result<(), DfsError> {
        // Setting up the empty cluster into which a backup is restored makes keys.
        if !matches!(command.kind, Some(Kind::PutCredential(_) | Kind::PutS3Key(_))) {
            self.must_be_the_first_cluster()?;
        }
        match self.parts().consensus.short_of_room() {
            Some((member, room)) => Err(space::refusal(&member, &room)),
            None => Ok(()),
        }
    }

    /// Proposes in the cluster's own name.
    pub async fn propose_as_cluster(&self, kind: Kind) -> Result<v1::CommandResult, DfsError> {
        self.operations.propose_as_cluster(kind, self.deadline).await
    }

    /// Runs `look` on the applied state. If it finds nothing, runs it once more on a linearizable view, because this
    /// server may have lost the lead. Only for writes, because apply checks those again.
    pub(crate) async fn look_to_write<T>(
        &self,
        look: impl Fn(&StateView) -> Result<T, DfsError>,
    ) -> Result<(T, StateView), DfsError> {
        let local = self.local()?;
        match look(&local) {
            Ok(found) => Ok((found, local)),
            Err(error) if error.code.is_not_found() => {
                let view = self.view().await?;
                Ok((look(&view)?, view))
            }
            Err(error) => Err(error),
        }
    }

    /// Refuses a part of a request for which the caller's ticket was not given. Commands do not carry the ticket, so this comes
    /// before they are proposed.
    pub(crate) fn require_scope(&self, request: ScopeRequest<'_>) -> Result<(), DfsError> {
        authz::require(&self.local()?, self.viewer()?, AccessRequest::Scope(request))
    }

    /// The bucket of which the caller wants to change these settings.
    pub(crate) async fn bucket_to_change(
        &self,
        name: &BucketName,
        changes: &[BucketChange],
    ) -> Result<(Authorized<v1::BucketRow>, StateView), DfsError> {
        let viewer = self.viewer()?;
        self.look_to_write(|view| query::bucket_to_change(view, viewer, name.as_str(), changes)).await
    }

    /// The bucket in which the caller wants to change this file.
    pub(crate) async fn file_to_write(
        &self,
        path: &DfsPath,
        called: impl Into<S3Action>,
    ) -> Result<(v1::BucketRow, StateView), DfsError> {
        let (viewer, called) = (self.viewer()?, called.into());
        let (name, key) = (path.bucket.as_str(), path.key.as_str());
        self.look_to_write(|view| query::bucket_for_key(view, viewer, name, key, called)).await
    }

    /// The same for somebody who goes on with an upload to it.
    pub(crate) async fn file_to_go_on(&self, path: &DfsPath) -> Result<(v1::BucketRow, StateView), DfsError> {
        let (viewer, name, key) = (self.viewer()?, path.bucket.as_str(), path.key.as_str());
        self.look_to_write(|view| query::bucket_to_go_on(view, viewer, name, key)).await
    }

    /// The file a selector means, with which the caller wants to do this.
    pub fn find(
        &self,
        kv: &dyn KvRead,
        selector: &Option<v1::FileSelector>,
        called: impl Into<S3Action>,
    ) -> Result<Authorized<FileView>, DfsError> {
        match selector {
            Some(selector) => {
                let found = query::find_file(kv, self.viewer()?, selector, called)?;
                self.noted.is_about(|| path_of(&found));
                Ok(found)
            }
            None => Err(DfsError::new(ErrorCode::InvalidArgument, "a file must be named, by path or id")),
        }
    }

    /// The version a selector means, which must have content, for reading it.
    pub(crate) fn find_content(
        &self,
        kv: &dyn KvRead,
        selector: &Option<v1::FileSelector>,
    ) -> Result<(Authorized<FileView>, Authorized<v1::VersionRow>), DfsError> {
        let found = self.find(kv, selector, Action::Read)?;
        match found.content() {
            Some(row) => Ok((found, row)),
            None => Err(deleted(&found)),
        }
    }

    pub(crate) fn kek(&self, bucket: &v1::BucketRow) -> Result<Kek, DfsError> {
        self.parts().keyring.kek_of(bucket)
    }

    pub fn kek_of(&self, kv: &dyn KvRead, bucket: BucketId) -> Result<Kek, DfsError> {
        self.operations.kek_of(kv, bucket)
    }

    /// The key of a version, and what it is bound to.
    pub fn version_key(
        &self,
        kv: &dyn KvRead,
        row: &v1::VersionRow,
    ) -> Result<(Secret<32>, VersionBinding), DfsError> {
        self.operations.version_key(kv, row)
    }

    /// An upload of the caller, open or committed.
    pub(crate) async fn upload_to_write(
        &self,
        id: UploadId,
    ) -> Result<(Authorized<UploadView>, StateView), DfsError> {
        let viewer = self.viewer()?;
        let (upload, view) = self.look_to_write(|view| query::upload_for(view, viewer, id)).await?;
        self.note_upload(&upload);
        Ok((upload, view))
    }

    pub(crate) fn upload_keys(
        &self,
        kv: &dyn KvRead,
        id: UploadId,
        row: &v1::UploadRow,
    ) -> Result<UploadKeys, DfsError> {
        let bucket = BucketId::from_slice(&row.bucket_id)?;
        let bound = VersionBinding { bucket, file: FileId::from_slice(&row.file_id)?, upload: id };
        let kek = self.kek_of(kv, bucket)?;
        let key = self.parts().keyring.version_key(&kek, &bound, &row.wrapped_version_key)?;
        Ok(UploadKeys { kek, key, bound })
    }
}

/// The keys of an open upload: that of its bucket, that of its version, and what the latter is bound to.
#[derive(Clone)]
pub(crate) struct UploadKeys {
    pub kek: Kek,
    pub key: Secret<32>,
    pub bound: VersionBinding,
}

pub(crate) fn bucket_gone() -> DfsError {
    DfsError::new(ErrorCode::BucketNotFound, "the bucket is gone")
}

/// The error for a file that was deleted. It names the delete marker, for which S3 has an answer of its own.
pub fn deleted(found: &FileView) -> DfsError {
    let error = DfsError::new(ErrorCode::NotFound, format!("{} was deleted", path_of(found)))
        .with_reason("file_deleted");
    DfsError { delete_marker: found.version_id(), ..error }
}

/// `/bucket/key` of a file.
pub fn path_of(found: &FileView) -> String {
    path_in(&found.bucket.name, &found.file.key)
}

/// `/bucket/key`, in one allocation.
pub(crate) fn path_in(bucket: &str, key: &str) -> String {
    ["/", bucket, "/", key].concat()
}

/// What the key of a version is bound to.
pub fn binding_of(row: &v1::VersionRow) -> Result<VersionBinding, DfsError> {
    Ok(VersionBinding {
        bucket: BucketId::from_slice(&row.seal_bucket)?,
        file: FileId::from_slice(&row.seal_file)?,
        upload: UploadId::from_slice(&row.seal_upload)?,
    })
}

impl Operations {
    fn kek_of(&self, kv: &dyn KvRead, bucket: BucketId) -> Result<Kek, DfsError> {
        let row = query::system::bucket_by_id(kv, bucket)?.ok_or_else(bucket_gone)?;
        self.parts.keyring.kek_of(&row)
    }

    /// The key of a version, and what it is bound to.
    pub fn version_key(
        &self,
        kv: &dyn KvRead,
        row: &v1::VersionRow,
    ) -> Result<(Secret<32>, VersionBinding), DfsError> {
        let bound = binding_of(row)?;
        let kek = self.kek_of(kv, bound.bucket)?;
        let key = self.parts.keyring.version_key(&kek, &bound, &row.wrapped_version_key)?;
        Ok((key, bound))
    }

    /// Proposes in the cluster's own name and without a request id. Only for work that apply checks again.
    pub async fn propose_as_cluster(
        &self,
        kind: Kind,
        deadline: Instant,
    ) -> Result<v1::CommandResult, DfsError> {
        propose_as_cluster(&self.parts.consensus, kind, self.unix_millis(), deadline).await
    }
}

/// [`Operations::propose_as_cluster`] with the time that the command gets.
pub async fn propose_as_cluster(
    consensus: &Consensus,
    kind: Kind,
    unix_ms: u64,
    deadline: Instant,
) -> Result<v1::CommandResult, DfsError> {
    let command = v1::Command {
        principal_id: vec![0; 16].into(),
        credential_id: bytes::Bytes::new(),
        request_id: bytes::Bytes::new(),
        request_fingerprint: bytes::Bytes::new(),
        seen_position: 0,
        unchanged_since: 0,
        lease_id: bytes::Bytes::new(),
        unix_ms,
        trace_parent: trace_parent(),
        asked: None,
        facts: None,
        kind: Some(kind),
    };
    if let Some((member, room)) = consensus.short_of_room()
        && adds_data(&consensus.local_view()?, &command)?
    {
        return Err(space::refusal(&member, &room));
    }
    consensus.propose(command, deadline).await
}

/// The parent of the spans in which every member applies the command. It is part of the command, because openraft does
/// not hand spans on.
fn trace_parent() -> bytes::Bytes {
    traces::current().map(|parent| parent.to_bytes().into()).unwrap_or_default()
}

/// The cluster's own row.
///
/// # Errors
/// `unavailable` before the cluster was made.
pub(crate) fn cluster_row(kv: &dyn KvRead) -> Result<v1::ClusterRow, DfsError> {
    query::cluster(kv)?.ok_or_else(|| DfsError::new(ErrorCode::Unavailable, "the cluster is being made"))
}
