//! The workers of one leadership. Each unit of work is bounded, and leaves only commands behind, which apply checks again.
//! So a leader that was replaced without noticing it does no harm. OVERVIEW.md of this crate says what each worker does.

mod auto_drain;
mod census;
mod challenge_round;
mod confirm;
mod convert;
mod copying;
mod domain_balance;
mod garbage_collection;
mod inventory;
mod inventory_walk;
mod liveness;
mod lost_chunks;
mod marked_ranges;
mod moving;
mod rebalance;
mod recheck;
mod recode;
mod repair;
mod resting;
mod split;
mod split_leftovers;
mod stray_shards;
mod tickets;
mod trim;
mod unlisted_copies;

use std::sync::Arc;

use background_work::{Backoff, Next, Work, Workers};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use futures::future::BoxFuture;
use metadata_core::query;

use self::marked_ranges::MarkedRanges;
pub(crate) use self::stray_shards::STRAY_SHARDS_WORKER;
use crate::ReplicaManager;

impl ReplicaManager {
    /// Starts all workers for this term, after [`Self::begin_leading`]. The caller ends them with the leadership.
    pub fn start_workers(self: &Arc<Self>, term: u64, workers: &Workers) {
        let (manager, timing) = (|| Arc::clone(self), self.timing);
        let pace = copying::Pace::new(timing.repair_bytes_per_second);
        let mover = || moving::Mover::new(manager(), timing, term, pace.clone());
        let (surplus, crowded) = (MarkedRanges::default(), MarkedRanges::default());
        let moving = trim::MovingChunks::default();
        macro_rules! start {
            ($name:expr, $work:expr) => {
                self.start_worker(workers, $name, $work)
            };
        }
        macro_rules! stateless {
            ($function:path) => {
                StatelessWorker {
                    manager: manager(),
                    step: |manager| Box::pin(async move { $function(&manager, manager.timing).await }),
                }
            };
        }
        start!("repair", repair::Repair::new(manager(), timing, term, pace.clone()));
        start!("recode", recode::Recode::new(manager(), timing, term, pace.clone()));
        start!(STRAY_SHARDS_WORKER, stray_shards::StrayShardCheck::new(manager(), timing, term));
        start!("domain-balance", domain_balance::DomainBalance::new(mover(), crowded.clone()));
        start!(query::REBALANCE_WORKER, rebalance::Rebalance::new(mover(), moving.clone()));
        start!("lost-chunks", lost_chunks::LostChunks::new(manager(), timing, term));
        start!("trim", trim::Trim::new(manager(), timing, surplus.clone(), moving));
        start!("convert", convert::Convert::new(manager(), timing));
        start!("tickets", tickets::Tickets::new(manager(), timing, term));
        start!("inventory", inventory::Inventory::new(manager(), timing));
        if timing.auto_drain_ms > 0 {
            start!("auto-drain", auto_drain::AutoDrain::new(manager(), timing));
        }
        start!("census", census::ChunkPass::new(manager(), timing, surplus, crowded));
        start!("reservations", garbage_collection::EndedUploads::new(manager(), timing));
        start!("recheck", recheck::Recheck::new(manager(), timing));
        start!("liveness", stateless!(liveness::step));
        start!("faults", stateless!(repair::settle_faults));
        start!("trash", garbage_collection::TrashPurger::new(manager()));
        start!("release", stateless!(garbage_collection::release_references));
        start!("uploads", stateless!(garbage_collection::end_uploads));
        start!("versions", garbage_collection::VersionPurger::new(manager()));
        start!("floor", stateless!(garbage_collection::raise_floor));
    }

    /// Starts a worker of the leader that has inconsistent rows set aside. Otherwise it would meet the same row again and
    /// again, and would never get to the rest of its work.
    pub fn start_worker(self: &Arc<Self>, workers: &Workers, name: &str, work: impl Work) {
        workers.start(name, SkipInconsistent { manager: Arc::clone(self), work });
    }

    /// Apply looks at the row itself, and sets it aside only if it is inconsistent.
    async fn set_aside(&self, error: DfsError) -> Result<Next, DfsError> {
        match self.propose(Kind::SetAside(v1::SetAside { row: error.row.clone().into() })).await {
            Ok(result) if result.count > 0 => Ok(Next::Now),
            _ => Err(error),
        }
    }
}

/// A worker made of a function that does one unit.
struct StatelessWorker {
    manager: Arc<ReplicaManager>,
    step: fn(Arc<ReplicaManager>) -> BoxFuture<'static, Result<Next, DfsError>>,
}

impl Work for StatelessWorker {
    fn step(&mut self) -> impl Future<Output = Result<Next, DfsError>> + Send {
        (self.step)(Arc::clone(&self.manager))
    }
}

struct SkipInconsistent<W> {
    manager: Arc<ReplicaManager>,
    work: W,
}

impl<W: Work> Work for SkipInconsistent<W> {
    const BACKOFF: Backoff = W::BACKOFF;

    fn wind_down(&mut self) -> impl Future<Output = Result<Next, DfsError>> + Send {
        self.work.wind_down()
    }

    async fn step(&mut self) -> Result<Next, DfsError> {
        match self.work.step().await {
            Err(error) if error.code == ErrorCode::Inconsistent && !error.row.is_empty() => {
                self.manager.set_aside(error).await
            }
            done => done,
        }
    }
}
