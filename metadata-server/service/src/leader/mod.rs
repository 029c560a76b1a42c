//! The leader's background work: cluster time, lifecycle rules, keys, and the workers of the replica manager.
//! OVERVIEW.md beside this file explains it.
//!
//! Owner: [`run`], one task for each server. The workers start once an entry of the leader's own term is applied, and
//! end with the leadership. Each unit of work is bounded. All that it leaves behind are commands, which apply checks
//! again. So a leader that was replaced without noticing it does no harm.

mod feed_retention;
mod folder_moves;
mod health;
pub mod housekeeping;
mod leases;
pub mod lifecycle;
mod name_index;
mod notifications;
mod rebuild;
pub mod rewrap;
mod scrub;
mod signing_keys;
mod ticker;
mod usage;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use futures::future::BoxFuture;
use metadata_core::query;
use server_kit::{Next, Work, Workers};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::pipeline::Operations;
use crate::raft::Consensus;
use crate::workers::{FOLDER_MOVES, LEADER};

/// The default of [`Timing::state_scrub_interval_ms`].
pub const STATE_SCRUB_INTERVAL_MS: u64 = 60_000;
/// How long the workers of a lost leadership may take to finish their unit.
const FINISH_LIMIT: Duration = Duration::from_secs(2);

/// Intervals and periods. Those that decide something are in cluster time, the others by the leader's own clock.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub replicas: replica_manager::Timing,
    pub tick_ms: u64,
    /// The key that signs the tokens of sessions is replaced after this time.
    pub signing_key_ms: u64,
    /// A day of lifecycle rules, if this server founds the cluster; 0: 24 hours.
    pub lifecycle_day_ms: u64,
    /// Between two passes of the scrub over all rows of the state.
    pub state_scrub_interval_ms: u64,
    /// Rows that one step of a rotation of the master key looks at.
    pub rewrap_rows: usize,
}

impl Timing {
    fn pause(&self) -> Next {
        self.replicas.pause()
    }

    fn pause_at_least(&self, least: Duration) -> Next {
        self.replicas.pause_at_least(least)
    }
}

/// A worker made of a function that does one unit.
struct Chore {
    operations: Operations,
    timing: Timing,
    unit: fn(Operations, Timing) -> BoxFuture<'static, Result<Next, DfsError>>,
}

impl Work for Chore {
    fn step(&mut self) -> impl Future<Output = Result<Next, DfsError>> + Send {
        (self.unit)(self.operations.clone(), self.timing)
    }
}

/// Keeps this member's time, and starts and ends the leader's workers with the leadership, until `stop`.
pub async fn run(operations: Operations, timing: Timing, stop: CancellationToken) {
    let parts = Arc::clone(&operations.parts);
    tokio::select! {
        biased;
        () = parts.consensus.keep_time(Arc::clone(&parts.clock), timing.tick_ms) => {}
        () = follow_leadership(operations, timing, stop) => {}
    }
}

async fn follow_leadership(operations: Operations, timing: Timing, stop: CancellationToken) {
    let mut leadership = operations.parts.consensus.leadership();
    loop {
        let now = *leadership.borrow_and_update();
        if now.leading {
            tracing::info!(term = now.term, "leading");
            if let Err(error) = operations.begin_leading(now.term) {
                // The first call tries again; until then no node is known.
                tracing::error!(code = %error.code, %error, "cannot read the nodes");
            }
            let consensus = operations.parts.consensus.clone();
            let workers =
                Workers::pausable(CancellationToken::new(), move |name| is_paused(&consensus, name));
            start(&operations, timing, now.term, &workers);
            *operations.parts.workers.leader() = Some(workers.clone());
            // Another term means another leadership, even if this server won it again.
            let ended = leadership.wait_for(|later| !later.leading || later.term != now.term);
            let end = tokio::select! {
                () = stop.cancelled() => true,
                ended = ended => ended.is_err(),
            };
            *operations.parts.workers.leader() = None;
            workers.finish(Instant::now() + FINISH_LIMIT).await;
            tracing::info!(term = now.term, "not leading any more");
            if end {
                return;
            }
        } else {
            tokio::select! {
                () = stop.cancelled() => return,
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    }
}

/// The state has all that earlier leaders committed, so a new leader runs no unit of a paused worker.
fn is_paused(consensus: &Consensus, name: &str) -> Result<bool, DfsError> {
    if !LEADER.pausable.contains(&name) {
        return Ok(false);
    }
    Ok(query::paused_workers(&consensus.local_view()?)?.iter().any(|pause| pause.name == name))
}

fn start(operations: &Operations, timing: Timing, term: u64, workers: &Workers) {
    let replicas = operations.replicas();
    replicas.start_workers(term, workers);
    replicas.start_worker(workers, "tick", ticker::Ticker::new(operations.clone(), timing));
    replicas.start_worker(workers, "lifecycle", lifecycle::Lifecycle::new(operations.clone(), timing));
    replicas.start_worker(workers, "feeds", feed_retention::FeedTrimmer::new(operations.clone(), timing));
    replicas.start_worker(workers, "notifications", notifications::Notifier::new(operations.clone()));
    let mover = folder_moves::FolderMover::new(operations.clone(), timing);
    replicas.start_worker(workers, FOLDER_MOVES, mover);
    replicas.start_worker(workers, "leases", leases::LeaseCollector::new(operations.clone(), timing));
    macro_rules! chore {
        ($name:literal, $function:path) => {
            replicas.start_worker(
                workers,
                $name,
                Chore {
                    operations: operations.clone(),
                    timing,
                    unit: |operations, timing| Box::pin(async move { $function(&operations, timing).await }),
                },
            )
        };
    }
    chore!("master-key", rewrap::step);
    chore!("signing-keys", signing_keys::step);
    chore!("usage", usage::step);
    chore!("name-index", name_index::step);
    chore!("results", housekeeping::forget_results);
    chore!("changes", housekeeping::forget_changes);
    chore!("state-scrub", scrub::step);
    chore!("revocations", log_revocations);
    chore!("rebuild", rebuild::step);
    chore!("health", health::step);
    chore!("gauges", measure);
}

/// Those that were held during a rollback.
async fn log_revocations(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    Ok(timing.replicas.again_if(operations.log_held_revocation().await?))
}

/// What only the leader can tell, for the metrics.
async fn measure(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    crate::gauges::cluster(operations)?;
    Ok(timing.pause_at_least(Duration::from_secs(1)))
}

/// Proposes background work in the cluster's name.
async fn propose(operations: &Operations, kind: Kind) -> Result<v1::CommandResult, DfsError> {
    let deadline = Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS);
    operations.propose_as_cluster(kind, deadline).await
}
