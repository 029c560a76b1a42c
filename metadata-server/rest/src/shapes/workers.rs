//! Background workers and their pauses.

use admin_json::WorkerPause;
use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub struct WorkerList {
    /// The leader, the other metadata servers, and the chunk servers.
    pub servers: Vec<ServerWorkers>,
    /// All pauses of the cluster.
    pub paused: Vec<WorkerPause>,
    pub position: u64,
}

/// The workers of one server.
#[derive(Serialize, ToSchema)]
pub struct ServerWorkers {
    pub server: String,
    /// `leader`, `follower` or `chunk-server`.
    pub role: String,
    /// `ok`, `unreachable`, or `unsupported`: its release neither lists nor pauses workers.
    pub status: String,
    /// Why the status is not `ok`.
    pub error: Option<String>,
    pub workers: Vec<Worker>,
}

/// A background worker, since its server started or began to lead.
#[derive(Serialize, ToSchema)]
pub struct Worker {
    pub name: String,
    /// `working`, `waiting`, `retrying`, `failed`, `pausing`, `paused`, `resuming` or `done`.
    pub state: String,
    pub pausable: bool,
    /// Units of work without an error, also those that found nothing to do.
    pub runs: u64,
    pub last_run_at: Option<String>,
    pub errors: u64,
    /// It stays after later units have succeeded.
    pub last_error: Option<String>,
    pub last_error_at: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"paused": false}))]
pub struct SetWorker {
    pub paused: bool,
    /// Only on this chunk server. Absent: wherever it runs.
    pub node_id: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct WorkerChanged {
    pub position: u64,
}

fn unless_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl From<v1::ListWorkersResponse> for WorkerList {
    fn from(list: v1::ListWorkersResponse) -> Self {
        let servers = list.servers.into_iter().map(|server| ServerWorkers {
            server: server.server,
            role: server.role,
            status: server.status,
            error: unless_empty(server.error),
            workers: server.workers.into_iter().map(Worker::from).collect(),
        });
        let paused = list.paused.iter().map(WorkerPause::from);
        Self { servers: servers.collect(), paused: paused.collect(), position: list.position }
    }
}

impl From<v1::WorkerInfo> for Worker {
    fn from(worker: v1::WorkerInfo) -> Self {
        let time = |unix_ms: u64| (unix_ms > 0).then(|| rfc3339(unix_ms));
        Self {
            name: worker.name,
            state: worker.state,
            pausable: worker.pausable,
            runs: worker.runs,
            last_run_at: time(worker.last_run_unix_ms),
            errors: worker.errors,
            last_error: unless_empty(worker.last_error),
            last_error_at: time(worker.last_error_unix_ms),
        }
    }
}
