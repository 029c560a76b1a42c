//! openraft's handle, with metrics that are read like a watch channel of tokio.

use std::ops::Deref;

use openraft::ServerState;
use openraft::async_runtime::{RecvError, WatchReceiver};
use openraft::type_config::alias::WatchReceiverOf;
use tokio::sync::watch::Ref;

use crate::members::elections::is_majority;
use crate::storage::state_machine::StateMachine;
use crate::types::{RaftMetrics, TypeConfig};

/// Cheap to clone.
#[derive(Clone)]
pub struct Raft(pub openraft::Raft<TypeConfig, StateMachine>);

impl Raft {
    pub fn metrics(&self) -> MetricsWatch {
        MetricsWatch(self.0.metrics())
    }
}

impl Deref for Raft {
    type Target = openraft::Raft<TypeConfig, StateMachine>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// An error means that Raft has stopped.
pub struct MetricsWatch(WatchReceiverOf<TypeConfig, RaftMetrics>);

impl MetricsWatch {
    pub fn borrow(&self) -> Ref<'_, RaftMetrics> {
        self.0.borrow_watched()
    }

    pub fn borrow_and_update(&mut self) -> Ref<'_, RaftMetrics> {
        self.0.borrow_and_update()
    }

    pub async fn changed(&mut self) -> Result<(), RecvError> {
        self.0.changed().await
    }

    pub async fn wait_for(
        &mut self,
        mut holds: impl FnMut(&RaftMetrics) -> bool,
    ) -> Result<RaftMetrics, RecvError> {
        loop {
            {
                let now = self.borrow_and_update();
                if holds(&now) {
                    return Ok(RaftMetrics::clone(&now));
                }
            }
            self.changed().await?;
        }
    }
}

/// The age of the newest request of this leader that a quorum has acknowledged. None: there is none, or it does not lead.
pub fn millis_since_quorum(metrics: &RaftMetrics) -> Option<u64> {
    if metrics.state == ServerState::Leader && is_majority(metrics, &[metrics.id]) {
        return Some(0);
    }
    metrics.last_quorum_acked.map(|at| openraft::Instant::elapsed(&at.into_inner()).as_millis() as u64)
}
