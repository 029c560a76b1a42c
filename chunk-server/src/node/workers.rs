//! The node's background workers as the leader sees them. Pauses are in the cluster's state and come with each heartbeat, so
//! the node stores none.

use std::sync::{Arc, Mutex, PoisonError};

use dfs_proto::v1::{WorkerInfo, WorkerReport};
use server_kit::Workers;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The others keep the node in the cluster, whatever the leader says.
const PAUSABLE: [&str; 2] = ["compaction", "scrub"];

/// A cheap handle.
#[derive(Clone)]
pub struct NodeWorkers {
    pub all: Workers,
    stop: CancellationToken,
    paused: Arc<Mutex<Vec<String>>>,
}

impl Default for NodeWorkers {
    fn default() -> Self {
        let paused = Arc::new(Mutex::new(Vec::<String>::new()));
        let names = Arc::clone(&paused);
        // They have a token of their own and not the shutdown's, because heartbeats go on while calls finish.
        let stop = CancellationToken::new();
        let all = Workers::pausable(stop.clone(), move |name| {
            Ok(names.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|paused| paused == name))
        });
        Self { all, stop, paused }
    }
}

impl NodeWorkers {
    /// The heartbeat worker holds a clone of this handle, so dropping the other ones would not end the workers.
    pub fn stop_on_drop(&self) -> DropGuard {
        self.stop.clone().drop_guard()
    }

    /// Pauses these workers, and resumes the others.
    pub fn follow(&self, mut names: Vec<String>) {
        names.retain(|name| PAUSABLE.contains(&name.as_str()));
        let mut paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::replace(&mut *paused, names);
        for name in PAUSABLE {
            let [was, is] = [&before, &*paused].map(|names| names.iter().any(|paused| paused == name));
            if was != is {
                tracing::info!(worker = name, paused = is, "an operator paused or resumed a worker");
                self.all.nudge(name);
            }
        }
    }

    pub fn report(&self) -> WorkerReport {
        let workers = self.all.statuses().into_iter().map(|status| WorkerInfo {
            name: status.name,
            state: status.state.as_str().to_owned(),
            runs: status.runs,
            last_run_unix_ms: status.last_run_unix_ms,
            errors: status.errors,
            last_error: status.last_error,
            last_error_unix_ms: status.last_error_unix_ms,
            ..Default::default()
        });
        WorkerReport { workers: workers.collect(), quick_build: dfs_types::build::IS_QUICK }
    }
}
