//! What this server serves: REST and gRPC on one port, and metrics on another if the operator wants that.

use std::sync::Arc;

use axum::Router;
use dfs_proto::v1::cluster_server::ClusterServer;
use dfs_proto::v1::enrollment_server::EnrollmentServer;
use dfs_proto::v1::gateway_server::GatewayServer;
use dfs_proto::v1::login_server::LoginServer;
use dfs_proto::v1::restarts_server::RestartsServer;
use dfs_proto::v1::watch_server::WatchServer;
use dfs_types::DfsError;
use dfs_types::limits::{MAX_GRPC_MESSAGE_BYTES, MAX_LOGIN_BYTES};
use server_kit::middleware::from_fn_with_state;
use server_kit::{GrpcHealth, GrpcMethods, Health, ServiceHealth, Shutdown};
use tokio::task::JoinHandle;
use tonic::service::Routes;
use transport::{BodyLimits, Role};

use super::CLUSTER;
use crate::audit::origin;
use crate::handlers::changes::waiting::WatchService;
use crate::handlers::cluster::recovery::RecoveryService;
use crate::handlers::cluster::restarts::RestartService;
use crate::handlers::enrollment::service::EnrollmentService;
use crate::handlers::gateway::GatewayService;
use crate::pipeline::grpc::{ClusterService, LoginService, metadata_routes};
use crate::pipeline::grpc_guard::{bounded, for_any_server, for_servers, with_key};
use crate::pipeline::request_memory::RequestMemory;
use crate::pipeline::{Operations, recorded};
use crate::rest::{self, Rest};
use crate::start_again::StartAgain;

/// The gRPC services, and the health components that each needs. Raft needs none, because members talk to each other
/// before there is a cluster.
const SERVICES: &[ServiceHealth] = &[
    ServiceHealth { name: "dfs.v1.Metadata", needs: &[CLUSTER] },
    ServiceHealth { name: "dfs.v1.Login", needs: &[CLUSTER] },
    ServiceHealth { name: "dfs.v1.Enrollment", needs: &[CLUSTER] },
    ServiceHealth { name: "dfs.v1.Cluster", needs: &[CLUSTER] },
    ServiceHealth { name: "dfs.v1.Gateway", needs: &[CLUSTER] },
    ServiceHealth { name: "dfs.v1.Raft", needs: &[] },
    ServiceHealth { name: "dfs.v1.Recovery", needs: &[] },
    ServiceHealth { name: "dfs.v1.Restarts", needs: &[] },
    ServiceHealth { name: "dfs.v1.Watch", needs: &[CLUSTER] },
];
/// Room that a call needs around it when it is passed on to the leader.
const FORWARD_OVERHEAD_BYTES: usize = 16 * 1024;

/// REST and gRPC on one port. Every service is behind the check of who may call it; only health, logins and enrollment are
/// open to all. The request id is around everything. `body_bytes`: the size of each room for requests that come in.
pub(super) fn router(
    operations: &Operations,
    health: &Health,
    metrics: server_kit::metrics::Metrics,
    again: StartAgain,
    body_bytes: usize,
) -> Result<Router, DfsError> {
    let memory = RequestMemory::new(body_bytes);
    let strangers = BodyLimits::for_strangers(body_bytes);
    let most = MAX_GRPC_MESSAGE_BYTES - FORWARD_OVERHEAD_BYTES;
    let metadata = metadata_routes(operations.clone(), memory.clone(), most);
    let cluster = ClusterServer::new(ClusterService(operations.clone())).max_decoding_message_size(most);
    let raft = operations.parts.consensus.raft_service(Arc::new(operations.clone()));
    let health_service = GrpcHealth::service(health.clone(), SERVICES);
    let reflection = server_kit::grpc_reflection::routes(dfs_proto::DESCRIPTORS, SERVICES);

    let grpc = || Routes::from(Router::new());
    // Callers who take no answers keep their part of this room, so no other calls depend on it.
    let reflection = bounded(reflection, &BodyLimits::for_streams(body_bytes), operations);
    // The same holds for calls that wait for changes.
    let watch = WatchServer::new(WatchService(operations.clone())).max_decoding_message_size(most);
    let watch =
        bounded(grpc().add_service(watch).into_axum_router(), &BodyLimits::with_room(body_bytes), operations);
    let for_clients = reflection.merge(watch);
    let recovery = RecoveryService::server(operations.clone(), again);
    let recovery = grpc().add_service(recovery).into_axum_router();
    // Only administrators get into this room, so users cannot keep them from a recovery.
    let of_admins = (operations.clone(), BodyLimits::with_room(body_bytes));
    let for_clients = for_clients.merge(recovery.layer(from_fn_with_state(of_admins, recorded::whole_call)));
    let for_nodes = grpc().add_service(cluster).into_axum_router();
    let gateway = GatewayServer::new(GatewayService(operations.clone()));
    let for_gateways = grpc().add_service(gateway.max_decoding_message_size(most)).into_axum_router();
    // They show no credential of a user, but must not share the small parts of strangers.
    let for_gateways = bounded(for_gateways, &BodyLimits::with_room(body_bytes), operations);
    let for_members = grpc().add_service(raft).into_axum_router();
    let restarts = grpc().add_service(RestartsServer::new(RestartService(operations.clone())));
    let restarts = bounded(restarts.into_axum_router(), &BodyLimits::with_room(body_bytes), operations);
    let login = LoginServer::new(LoginService(operations.clone())).max_decoding_message_size(MAX_LOGIN_BYTES);
    let enrollment = EnrollmentServer::new(EnrollmentService(operations.clone()))
        .max_decoding_message_size(MAX_LOGIN_BYTES);
    let for_all =
        grpc().add_service(health_service).add_service(login).add_service(enrollment).into_axum_router();
    let grpc = with_key(for_clients, operations)
        .merge(metadata)
        .merge(for_servers(for_nodes, Role::ChunkServer, operations))
        .merge(for_servers(for_gateways, Role::Gateway, operations))
        .merge(for_servers(for_members, Role::MetadataServer, operations))
        .merge(for_any_server(restarts))
        .merge(bounded(for_all, &strangers, operations));
    let methods = GrpcMethods::new(dfs_proto::DESCRIPTORS)?;
    let audit = operations.parts.audit.clone();
    let outermost = from_fn_with_state(methods, server_kit::observe::middleware);
    Ok(rest::router(Rest { operations: operations.clone(), metrics, memory }, strangers, health)
        .merge(grpc)
        .layer((outermost, from_fn_with_state(audit, origin::middleware))))
}

/// Metrics without a credential, on an address of their own that the operator chose.
pub(super) async fn serve_metrics(
    listen: &str,
    operations: Operations,
    metrics: server_kit::metrics::Metrics,
    shutdown: Shutdown,
) -> Result<JoinHandle<()>, DfsError> {
    let answer = move || {
        crate::gauges::member(&operations);
        metrics.response()
    };
    Ok(tokio::spawn(server_kit::metrics::open_port(listen, shutdown, answer).await?))
}
