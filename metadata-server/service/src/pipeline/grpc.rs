//! The gRPC services. They hand messages on to the operations unchanged. `grpc_guard.rs` checks the caller before.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::handler::HandlerWithoutStateExt as _;
use bytes::Bytes;
use dfs_proto::status::to_status;
use dfs_proto::v1::cluster_server::Cluster;
use dfs_proto::v1::login_server::Login;
use dfs_proto::{unary, v1};
use dfs_types::{DfsError, ErrorCode, NodeId};
use tonic::{Request, Response, Status};
use transport::{Role, require_peer};

use super::Operations;
use super::call::{Call, Who};
use super::grpc_guard::{response_of, run_with_key, time_limit};
use super::methods::Method;
use super::operation::{Operation, decoder};
use super::request_memory::RequestMemory;
use crate::handlers::cluster::certificates;
use crate::handlers::users::login;

/// Before the name of each method of this service.
const METADATA: &str = "/dfs.v1.Metadata/";

/// The `Login` service: callers show a password or a refresh token in the message.
#[derive(Clone)]
pub struct LoginService(pub Operations);

/// The `Cluster` service: chunk servers show their certificate.
#[derive(Clone)]
pub struct ClusterService(pub Operations);

/// The routes of the service `Metadata`: callers show an API key. A request may have `most_bytes`, within its caller's budget.
/// Nearly all calls come here, so these routes call their guards themselves, and need no layers.
///
/// The service that tonic generates would contain a copy of the whole way of a call for each of its methods.
///
/// This is a service for axum, as that one is, and not a handler: a refusal by a handler gets a `content-length`, and gRPC has
/// none.
pub fn metadata_routes(operations: Operations, memory: RequestMemory, most_bytes: usize) -> Router {
    let service = Arc::new(MetadataService { operations, memory, most_bytes });
    let answer = move |request: http::Request<Body>| async move { service.serve(request).await };
    Router::new().route_service(&format!("{METADATA}{{*method}}"), answer.into_service())
}

struct MetadataService {
    operations: Operations,
    memory: RequestMemory,
    most_bytes: usize,
}

impl MetadataService {
    async fn serve(&self, request: http::Request<Body>) -> http::Response<Body> {
        run_with_key(&self.operations, request, |call, request| self.serve_caller(call, request)).await
    }

    async fn serve_caller(&self, call: Call, request: http::Request<Body>) -> http::Response<Body> {
        let call = &call;
        let bodies = self.memory.budget(&self.operations, call);
        let next = |request| async move { unary::response(self.run(call, request).await).map(Body::new) };
        response_of(self.operations.run_bounded(bodies, Some(call), request, next).await)
    }

    async fn run(&self, call: &Call, request: http::Request<Body>) -> Result<Bytes, Status> {
        let name = request.uri().path().strip_prefix(METADATA).unwrap_or_default();
        let decode = Method::from_name(name).and_then(decoder).ok_or_else(|| Status::unimplemented(""))?;
        let message = decode(unary::message_of(request, self.most_bytes).await?)?;
        self.operations.call_encoded(call, &*message).await.map_err(|error| to_status(&error))
    }
}

impl ClusterService {
    /// The node's certificate must be of the node the message names.
    async fn answer<R: Operation>(
        &self,
        named: String,
        request: Request<R>,
    ) -> Result<Response<R::Response>, Status> {
        let admitted = require_peer(request.extensions(), Role::ChunkServer).and_then(|peer| {
            let node = NodeId::new(named)?;
            if peer.id == node {
                return Ok(node);
            }
            let message = format!(
                "the certificate belongs to {}, and the message says that it comes from {node}",
                peer.id
            );
            Err(DfsError::new(ErrorCode::PermissionDenied, message))
        });
        let answer = match admitted {
            Ok(node) => {
                let call = Call {
                    certificate: certificates::shown(request.extensions()),
                    ..Call::new(Who::Node(node), time_limit(request.metadata().as_ref()))
                };
                self.0.call(&call, request.into_inner()).await
            }
            Err(error) => Err(error),
        };
        answer.map(Response::new).map_err(|error| to_status(&error))
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn register_node(
        &self,
        request: Request<v1::RegisterNodeRequest>,
    ) -> Result<Response<v1::RegisterNodeResponse>, Status> {
        let named = request.get_ref().node_id.clone();
        self.answer(named, request).await
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let named = request.get_ref().node_id.clone();
        self.answer(named, request).await
    }
}

#[tonic::async_trait]
impl Login for LoginService {
    async fn login(&self, request: Request<v1::LoginRequest>) -> Result<Response<v1::SessionTokens>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let answer = match login::address(request.extensions()) {
            Ok(from) => {
                let (_, extensions, message) = request.into_parts();
                let answer = self.0.login(message, from, limit).await;
                answer.inspect(|_| transport::admit(&extensions))
            }
            Err(error) => Err(error),
        };
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn begin_oidc(
        &self,
        request: Request<v1::BeginOidcRequest>,
    ) -> Result<Response<v1::BeginOidcResponse>, Status> {
        let from = login::address(request.extensions()).map_err(|error| to_status(&error))?;
        self.0
            .begin_oidc(request.into_inner(), from)
            .await
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn finish_oidc(
        &self,
        request: Request<v1::FinishOidcRequest>,
    ) -> Result<Response<v1::FinishOidcResponse>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let (_, extensions, message) = request.into_parts();
        let from = login::address(&extensions).map_err(|error| to_status(&error))?;
        let response = self.0.finish_oidc(message, from, limit).await.map_err(|error| to_status(&error))?;
        if response.tokens.is_some() {
            transport::admit(&extensions);
        }
        Ok(Response::new(response))
    }

    async fn refresh(
        &self,
        request: Request<v1::RefreshRequest>,
    ) -> Result<Response<v1::SessionTokens>, Status> {
        let limit = time_limit(request.metadata().as_ref());
        let (_, extensions, message) = request.into_parts();
        let answer = self.0.refresh(message, limit).await;
        let answer = answer.inspect(|_| transport::admit(&extensions));
        answer.map(Response::new).map_err(|error| to_status(&error))
    }
}
