//! Lists the background workers of the cluster, and pauses them. A pause is a row of the state: the leader's workers read it
//! before each unit, and chunk servers get theirs with each heartbeat.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, REBALANCE_WORKER};
use replica_manager::{NodeAt, NodeTable};
use tokio::time::Instant;

use crate::pipeline::session::Session;
use crate::workers::{CHUNK_SERVER, LEADER, MEMBER, is_pausable, must_be_pausable, must_exist};

/// What the leader asks of another member, by its name in `ForwardRequest.method`.
pub(super) const REPORT_WORKERS: &str = "member.ReportWorkers";
/// A server that takes longer is listed as unreachable.
const REPORT_LIMIT: Duration = Duration::from_secs(2);
/// Of the call's time, so much is kept for the response.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);
const SERVERS_AT_ONCE: usize = 64;

/// The names of the workers that are paused on this server.
pub(crate) fn paused_on(pauses: &[v1::WorkerPause], server: &str) -> Vec<String> {
    let here = pauses.iter().filter(|pause| pause.node_id.is_empty() || pause.node_id == server);
    here.map(|pause| pause.name.clone()).collect()
}

impl Session {
    pub async fn list_workers(
        &self,
        request: v1::ListWorkersRequest,
    ) -> Result<v1::ListWorkersResponse, DfsError> {
        let name = request.name.as_str();
        if !name.is_empty() {
            must_exist(name)?;
        }
        let view = self.view().await?;
        let (paused, position) = (query::paused_workers(&view)?, view.position().0);
        let table = NodeTable::load(self.replicas(), &view)?;
        drop(view);

        let me = &self.parts().name;
        let mut members = self.parts().consensus.members().await;
        // The worker `health` does not wait for a member that is down, because a leader that stops waits for its workers.
        members.retain(|status| status.reachable || !self.is_of_cluster());
        let followers = members.into_iter().map(|status| status.member.name);
        let mut servers = vec![Server::Leader(me.clone())];
        servers.extend(followers.filter(|member| member != me).map(Server::Follower));
        let nodes = table.iter().filter(|at| at.row.state() != v1::NodeState::Removed);
        servers.extend(nodes.map(|at| Server::Node(Box::new(at.clone()))));
        if !request.server.is_empty() {
            servers.retain(|server| server.name() == request.server);
            if servers.is_empty() {
                let message = "no metadata server or chunk server has this name: see `dfsctl cluster status`";
                return Err(DfsError::new(ErrorCode::NodeNotFound, message));
            }
        }
        servers.retain(|server| name.is_empty() || server.runs(name));

        let reports: Vec<_> = servers.iter().map(|server| self.report_of(server)).collect();
        let reports: Vec<_> = stream::iter(reports).buffered(SERVERS_AT_ONCE).collect().await;
        let servers =
            servers.iter().zip(reports).map(|(server, report)| server.listed(report, name, &paused));
        let servers: Vec<_> = servers.collect();
        if name.is_empty() && request.server.is_empty() {
            self.operations.note_failed_workers(&servers);
        }
        Ok(v1::ListWorkersResponse { servers, paused, position })
    }

    fn report_of<'a>(&'a self, server: &'a Server) -> BoxFuture<'a, Result<v1::WorkerReport, DfsError>> {
        async move {
            let left = self.deadline.saturating_duration_since(Instant::now());
            let limit = left.saturating_sub(RESPONSE_MARGIN).min(REPORT_LIMIT);
            match server {
                Server::Leader(name) | Server::Follower(name) => {
                    let (request, deadline) = (v1::ReportWorkersRequest {}, Instant::now() + limit);
                    self.operations.ask_member(name, REPORT_WORKERS, request, deadline).await
                }
                Server::Node(at) if at.alive => {
                    self.replicas().nodes.report_workers(&at.target(), limit).await
                }
                Server::Node(_) => Err(DfsError::new(ErrorCode::Unavailable, "it sends no heartbeats")),
            }
        }
        .boxed()
    }

    pub async fn set_worker(&self, request: v1::SetWorkerRequest) -> Result<v1::CommitPosition, DfsError> {
        let v1::SetWorkerRequest { mutation, name, node_id, paused } = request;
        if name.is_empty() {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "name a worker: see `dfsctl cluster workers`",
            ));
        }
        must_be_pausable(&name)?;
        if !node_id.is_empty() {
            must_run_on(&self.view().await?, &name, &node_id)?;
        }
        let kind = match name.as_str() {
            REBALANCE_WORKER => Kind::PauseRebalancing(v1::PauseRebalancing { paused }),
            _ => {
                let worker = Some(v1::WorkerPause { name: name.clone(), node_id: node_id.clone() });
                Kind::PauseWorker(v1::PauseWorker { worker, paused })
            }
        };
        let result = self.propose(&mutation, kind).await?;
        tracing::warn!(worker = name, on = node_id, paused, "an operator paused or resumed a worker");
        if let Some(workers) = &*self.parts().workers.leader() {
            workers.nudge(&name);
        }
        Ok(v1::CommitPosition { position: result.position })
    }
}

/// A removed node counts, so that its pauses can be ended.
fn must_run_on(kv: &dyn KvRead, name: &str, node: &str) -> Result<(), DfsError> {
    if !CHUNK_SERVER.has(name) {
        let message = format!("{name} runs on whichever metadata server leads: name no server");
        return Err(DfsError::new(ErrorCode::InvalidArgument, message));
    }
    let node = dfs_types::NodeId::new(node)?;
    let unknown = || format!("{name} runs on chunk servers, and none is called {node}: see `dfsctl node ls`");
    query::node(kv, node.as_str())?.map(drop).ok_or_else(|| DfsError::new(ErrorCode::NodeNotFound, unknown()))
}

enum Server {
    Leader(String),
    Follower(String),
    Node(Box<NodeAt>),
}

impl Server {
    fn name(&self) -> &str {
        match self {
            Self::Leader(name) | Self::Follower(name) => name,
            Self::Node(at) => at.node.as_str(),
        }
    }

    fn runs(&self, worker: &str) -> bool {
        match self {
            Self::Leader(_) => LEADER.has(worker) || MEMBER.has(worker),
            Self::Follower(_) => MEMBER.has(worker),
            Self::Node(_) => CHUNK_SERVER.has(worker),
        }
    }

    /// `only`: the name of a worker, or empty.
    fn listed(
        &self,
        report: Result<v1::WorkerReport, DfsError>,
        only: &str,
        pauses: &[v1::WorkerPause],
    ) -> v1::ServerWorkers {
        let quick_build = report.as_ref().is_ok_and(|report| report.quick_build);
        let (status, error, mut workers) = match report {
            Ok(report) => ("ok", String::new(), report.workers),
            Err(error) if error.code == ErrorCode::Unimplemented => (
                "unsupported",
                "its release neither lists nor pauses workers: upgrade it".to_owned(),
                Vec::new(),
            ),
            Err(error) => ("unreachable", error.message, Vec::new()),
        };
        workers.retain(|worker| only.is_empty() || worker.name == only);
        let paused = paused_on(pauses, self.name());
        for worker in &mut workers {
            worker.pausable = is_pausable(&worker.name);
            match (paused.contains(&worker.name), worker.state.as_str()) {
                (true, "working" | "waiting" | "retrying") => worker.state = "pausing".to_owned(),
                (false, "paused") => worker.state = "resuming".to_owned(),
                _ => {}
            }
        }
        let role = match self {
            Self::Leader(_) => "leader",
            Self::Follower(_) => "follower",
            Self::Node(_) => "chunk-server",
        };
        let (server, role, status) = (self.name().to_owned(), role.to_owned(), status.to_owned());
        v1::ServerWorkers { server, role, status, error, workers, quick_build }
    }
}
