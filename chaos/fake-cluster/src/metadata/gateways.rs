//! What gateways ask for their callers: tickets, links and what is published.

use dfs_proto::status::from_status;
use dfs_proto::v1::admit_request::Shown;
use dfs_proto::v1::gateway_server::{Gateway, GatewayServer};
use dfs_proto::v1::*;
use dfs_proto::{codec, signed};
use dfs_types::ErrorCode;
use futures::future::join_all;
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{MAX_FORM_FILE_BYTES, Shared, error};

pub struct Service(Shared);

pub fn service(world: Shared) -> GatewayServer<Service> {
    GatewayServer::new(Service(world))
}

/// Every signature is good. The ticket is the only credential that this cluster takes.
pub fn admitted(request: &AdmitRequest) -> AdmitResponse {
    let refusal = match request.shown {
        None => AdmitRefusal::Malformed,
        // Strangers may do nothing here.
        Some(Shown::Unsigned(_)) => AdmitRefusal::Unsigned,
        Some(_) => AdmitRefusal::Unspecified,
    };
    if refusal != AdmitRefusal::Unspecified {
        return AdmitResponse { refusal: refusal.into(), ..Default::default() };
    }
    let (ticket, principal_id) = ("dfs_test_key".to_owned(), vec![1; 16].into());
    AdmitResponse { ticket, principal_id, most_bytes: MAX_FORM_FILE_BYTES, ..Default::default() }
}

#[tonic::async_trait]
impl Gateway for Service {
    async fn admit(&self, request: Request<AdmitRequest>) -> Result<Response<AdmitResponse>, Status> {
        let request = request.into_inner();
        // Gateways also ask with nothing, to see whether anybody is there.
        self.0.lock().metadata.tickets += usize::from(request.shown.is_some());
        Ok(Response::new(admitted(&request)))
    }

    async fn read_batch(
        &self,
        request: Request<ReadBatchRequest>,
    ) -> Result<Response<ReadBatchResponse>, Status> {
        let reads = request.into_inner().reads;
        {
            let metadata = &mut self.0.lock().metadata;
            metadata.read_batches.push(reads.len());
            if metadata.takes_no_batches || metadata.takes_nothing_along {
                return Err(Status::unimplemented(""));
            }
        }
        let outcomes = join_all(reads.into_iter().map(|read| self.0.batched_read(read))).await;
        Ok(Response::new(ReadBatchResponse { outcomes }))
    }

    async fn issue_read_ticket(
        &self,
        _: Request<IssueReadTicketRequest>,
    ) -> Result<Response<IssueReadTicketResponse>, Status> {
        if !self.0.lock().metadata.reads_need_ticket {
            return Err(Status::unimplemented(""));
        }
        Ok(Response::new(IssueReadTicketResponse { ticket: "dfst_read".to_owned() }))
    }

    async fn find_cors(&self, request: Request<FindCorsRequest>) -> Result<Response<CorsRules>, Status> {
        let mut world = self.0.enter()?;
        world.metadata.cors_questions += 1;
        let known = request.into_inner().bucket == "bucket";
        let rules = if known { world.metadata.cors.clone() } else { Vec::new() };
        Ok(Response::new(CorsRules { rules, position: world.metadata.position }))
    }

    async fn find_published(
        &self,
        request: Request<FindPublishedRequest>,
    ) -> Result<Response<FoundPublished>, Status> {
        Ok(Response::new(self.0.enter()?.metadata.find_published(&request.into_inner())))
    }

    async fn read_published(
        &self,
        request: Request<ReadPublishedRequest>,
    ) -> Result<Response<PublishedData>, Status> {
        self.0.enter()?.metadata.read_published(&request.into_inner()).map(Response::new)
    }

    /// The links that a test has put into `State::links`.
    async fn open_link(
        &self,
        request: Request<OpenLinkRequest>,
    ) -> Result<Response<OpenLinkResponse>, Status> {
        let request = request.into_inner();
        let mut world = self.0.enter()?;
        world.metadata.links_opened += 1;
        world.metadata.visitors.push(request.client_address.clone());
        let refused = |refusal: LinkRefusal| {
            Ok(Response::new(OpenLinkResponse { refusal: refusal.into(), ..Default::default() }))
        };
        let Some(link) = world.metadata.links.get(&request.secret) else {
            return refused(LinkRefusal::Unknown);
        };
        let token = [b"unlocks ".as_slice(), &request.secret[..]].concat();
        let is_unlocked = link.password.is_empty() || request.unlock_token == token;
        match (is_unlocked || link.password == request.password, request.password.is_empty()) {
            (true, _) => {}
            (false, true) => return refused(LinkRefusal::NeedsPassword),
            (false, false) => return refused(LinkRefusal::WrongPassword),
        }
        if link.limit == Some(0) {
            return refused(LinkRefusal::UsedUp);
        }
        Ok(Response::new(OpenLinkResponse {
            ticket: "dfs_test_key".to_owned(),
            bucket: "bucket".to_owned(),
            key: link.key.clone(),
            folder: link.key.is_empty() || link.key.ends_with('/'),
            limited: link.limit.is_some(),
            expires_unix_ms: world.metadata.links_expire_unix_ms,
            unlock_token: if is_unlocked { Default::default() } else { token.into() },
            upload: world.metadata.link_allowance.filter(|_| request.knows_upload_links),
            ..Default::default()
        }))
    }
}

impl Shared {
    async fn batched_read(&self, read: BatchedRead) -> BatchedOutcome {
        let shown = read.authorization.strip_prefix("Bearer ").and_then(signed::from_credential);
        let admitted = shown.as_ref().map(admitted);
        let response = if admitted.as_ref().is_some_and(|answer| answer.ticket.is_empty()) {
            Err(error(ErrorCode::PermissionDenied))
        } else if read.method == "Stat" {
            let answer = self.stat(Request::new(codec::decode(read.request).unwrap())).await;
            answer.map(|answer| answer.get_ref().encode_to_vec())
        } else {
            let mut request = Request::new(codec::decode(read.request).unwrap());
            request.metadata_mut().insert("authorization", read.authorization.parse().unwrap());
            let answer = self.open_read(request).await;
            answer.map(|answer| answer.get_ref().encode_to_vec())
        };
        let error = response.as_ref().err().map(|status| (&from_status(status)).into());
        BatchedOutcome { response: response.unwrap_or_default().into(), error, send_alone: false, admitted }
    }

    pub async fn use_link(
        &self,
        request: Request<UseLinkRequest>,
    ) -> Result<Response<CommitPosition>, Status> {
        let mut world = self.enter()?;
        match request.into_inner().later_part {
            true => world.metadata.later_parts += 1,
            false => world.metadata.links_used += 1,
        }
        // Tests with a limit have only one link.
        for limit in world.metadata.links.values_mut().filter_map(|link| link.limit.as_mut()) {
            *limit = limit.checked_sub(1).ok_or_else(|| error(ErrorCode::LimitExceeded))?;
        }
        Ok(Response::new(CommitPosition { position: world.metadata.position }))
    }
}
