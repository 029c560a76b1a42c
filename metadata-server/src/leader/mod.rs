//! The leader's background work: cluster time, the liveness of nodes, repair, deletion, expiry. OVERVIEW.md beside this
//! file explains it.
//!
//! Owner: [`run`], one task for each server. The workers start once an entry of the leader's own term is applied, and
//! end with the leadership. Each unit of work is bounded. All that it leaves behind are commands, which apply checks
//! again. So a leader that was replaced without noticing it does no harm.

pub mod auto_drain;
mod census;
mod challenge_round;
mod confirm;
pub mod convert;
pub mod copying;
mod domain_balance;
mod feed_retention;
mod health;
pub mod housekeeping;
pub mod inventory;
mod inventory_walk;
pub mod lifecycle;
pub mod liveness;
pub mod lost_chunks;
mod moving;
mod notifications;
mod rebalance;
mod rebuild;
mod recheck;
mod recode;
pub mod repair;
mod resting;
pub mod rewrap;
mod scrub;
mod signing_keys;
mod split;
mod split_leftovers;
mod stray_shards;
pub mod tickets;
pub mod trim;
mod unlisted_copies;
mod usage;

use std::future::Future;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode};
use futures::future::BoxFuture;
use metadata_core::query;
use server_kit::{Backoff, Next, Work, Workers};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::pipeline::Operations;
use crate::raft::Consensus;
use crate::workers::LEADER;

/// The default of [`Timing::state_scrub_interval_ms`].
pub const STATE_SCRUB_INTERVAL_MS: u64 = 60_000;
/// The default of [`Timing::challenge_interval_ms`].
pub const CHALLENGE_INTERVAL_MS: u64 = 24 * 3_600_000;
/// How long the workers of a lost leadership may take to finish their unit.
const FINISH_LIMIT: Duration = Duration::from_secs(2);

/// Intervals and periods. Those that decide something are in cluster time, the others by the leader's own clock.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub tick_ms: u64,
    /// Pause of a worker that found nothing to do.
    pub background_ms: u64,
    /// Chunks of a node that went down are copied elsewhere after this time. Last copies do not wait.
    pub repair_delay_ms: u64,
    /// Rebalancing starts when the same nodes have been uneven for this long, by the leader's clock.
    pub rebalance_delay_ms: u64,
    pub trash_period_ms: u64,
    /// A disk that is read-only for so long is drained; 0: no disk is drained without an operator.
    pub auto_drain_ms: u64,
    /// The epoch floor stays this far behind.
    pub floor_lag_ms: u64,
    /// The key that signs the tokens of sessions is replaced after this time.
    pub signing_key_ms: u64,
    /// An upload without a new page for this long is ended.
    pub upload_expiry_ms: u64,
    /// A day of lifecycle rules, if this server founds the cluster; 0: 24 hours.
    pub lifecycle_day_ms: u64,
    /// Copies under way at once in the whole cluster.
    pub repair_parallel: usize,
    /// At most so many of them go to one node, and come from one. In a large cluster this is what bounds them.
    pub repair_per_node: usize,
    /// Bytes that background copies may move to and from one node; 0: no limit; None: by its capacity.
    pub repair_bytes_per_second: Option<u64>,
    /// Between two looks at all that a node has.
    pub inventory_interval_ms: u64,
    /// Between two rounds of challenges to one node; 0: there are none.
    pub challenge_interval_ms: u64,
    /// Between two passes of the scrub over all rows of the state.
    pub state_scrub_interval_ms: u64,
    /// Rows that one step of a rotation of the master key looks at.
    pub rewrap_rows: usize,
}

impl Timing {
    fn pause(&self) -> Next {
        Next::After(Duration::from_millis(self.background_ms))
    }

    /// A pause for work that need not be prompt.
    pub(crate) fn pause_at_least(&self, least: Duration) -> Next {
        Next::After(Duration::from_millis(self.background_ms).max(least))
    }

    /// At once if something was done, else after a pause.
    fn again_if(&self, done: bool) -> Next {
        if done { Next::Now } else { self.pause() }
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

/// Starts and ends the leader's workers with the leadership, until `stop`.
pub async fn run(operations: Operations, timing: Timing, stop: CancellationToken) {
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

/// Starts workers that go past inconsistent rows. Otherwise a worker would meet the same row again and again, and would
/// never get to the rest of its work.
struct GoingPast<'a> {
    workers: &'a Workers,
    operations: &'a Operations,
}

impl GoingPast<'_> {
    fn start(&self, name: &str, work: impl Work) {
        self.workers.start(name, GoesPast { operations: self.operations.clone(), work });
    }
}

struct GoesPast<W> {
    operations: Operations,
    work: W,
}

impl<W: Work> Work for GoesPast<W> {
    const BACKOFF: Backoff = W::BACKOFF;

    fn wind_down(&mut self) -> impl Future<Output = Result<Next, DfsError>> + Send {
        self.work.wind_down()
    }

    async fn step(&mut self) -> Result<Next, DfsError> {
        match self.work.step().await {
            Err(error) if error.code == ErrorCode::Inconsistent && !error.row.is_empty() => {
                set_aside(&self.operations, error).await
            }
            done => done,
        }
    }
}

/// Apply looks at the row itself, and sets it aside only if it is inconsistent.
async fn set_aside(operations: &Operations, error: DfsError) -> Result<Next, DfsError> {
    let set_aside = Kind::SetAside(v1::SetAside { row: error.row.clone().into() });
    match propose(operations, set_aside).await {
        Ok(result) if result.count > 0 => Ok(Next::Now),
        _ => Err(error),
    }
}

macro_rules! chore {
    ($workers:expr, $name:literal, $operations:expr, $timing:expr, $function:path) => {
        $workers.start(
            $name,
            Chore {
                operations: $operations.clone(),
                timing: $timing,
                unit: |operations, timing| Box::pin(async move { $function(&operations, timing).await }),
            },
        )
    };
}

fn start(operations: &Operations, timing: Timing, term: u64, workers: &Workers) {
    let workers = &GoingPast { workers, operations };
    workers.start("tick", housekeeping::Ticker::new(operations.clone(), timing));
    let pace = copying::Pace::new(timing.repair_bytes_per_second);
    workers.start("repair", repair::Repair::new(operations.clone(), timing, term, pace.clone()));
    workers.start("recode", recode::Recode::new(operations.clone(), timing, term, pace.clone()));
    workers.start("stray-shards", stray_shards::StrayShardCheck::new(operations.clone(), timing, term));
    let mover = || moving::Mover::new(operations.clone(), timing, term, pace.clone());
    workers.start("domain-balance", domain_balance::DomainBalance::new(mover()));
    workers.start(query::REBALANCE_WORKER, rebalance::Rebalance::new(mover()));
    workers.start("lost-chunks", lost_chunks::LostChunks::new(operations.clone(), timing, term));
    workers.start("trim", trim::Trim::new(operations.clone(), timing));
    workers.start("convert", convert::Convert::new(operations.clone(), timing));
    workers.start("lifecycle", lifecycle::Lifecycle::new(operations.clone(), timing));
    workers.start("feeds", feed_retention::FeedTrimmer::new(operations.clone(), timing));
    workers.start("notifications", notifications::Notifier::new(operations.clone()));
    workers.start("tickets", tickets::Tickets::new(operations.clone(), timing, term));
    workers.start("inventory", inventory::Inventory::new(operations.clone(), timing));
    if timing.auto_drain_ms > 0 {
        workers.start("auto-drain", auto_drain::AutoDrain::new(operations.clone(), timing));
    }
    workers.start("census", census::CensusWalk::new(operations.clone(), timing));
    workers.start("reservations", housekeeping::EndedUploads::new(operations.clone(), timing));
    workers.start("recheck", recheck::Recheck::new(operations.clone(), timing));
    chore!(workers, "liveness", operations, timing, liveness::step);
    chore!(workers, "faults", operations, timing, repair::settle_faults);
    chore!(workers, "trash", operations, timing, housekeeping::purge_trash);
    chore!(workers, "release", operations, timing, housekeeping::release_references);
    chore!(workers, "uploads", operations, timing, housekeeping::end_uploads);
    chore!(workers, "versions", operations, timing, housekeeping::purge_versions);
    chore!(workers, "floor", operations, timing, housekeeping::raise_floor);
    chore!(workers, "master-key", operations, timing, rewrap::step);
    chore!(workers, "signing-keys", operations, timing, signing_keys::step);
    chore!(workers, "usage", operations, timing, usage::step);
    chore!(workers, "results", operations, timing, housekeeping::forget_results);
    chore!(workers, "changes", operations, timing, housekeeping::forget_changes);
    chore!(workers, "state-scrub", operations, timing, scrub::step);
    chore!(workers, "rebuild", operations, timing, rebuild::step);
    chore!(workers, "health", operations, timing, health::step);
    chore!(workers, "gauges", operations, timing, measure);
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
