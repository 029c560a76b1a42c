//! Compares what nodes really have with what the state lists there. Nodes are walked over side by side, slowly and
//! a page at a time. [`metadata_core::walks`] says in which order.
//!
//! Owner: [`Inventory`], in memory only, so a new leader begins again. An inventory alone changes nothing. It finds
//! candidates, which are checked again:
//!
//! - A node has a chunk that the state does not list there, with an epoch below the floor: the chunk is proposed as an
//!   orphan. metadata-server/core/src/ops/purge_orphans.rs explains why this deletes nothing that is wanted.
//!   A copy or shard of a chunk that a file refers to is no orphan yet ([`super::unlisted_copies`], [`super::stray_shards`]).
//! - A node has such a chunk, and the chunk lacks copies: the copy is probed, touched and listed.
//! - A listed copy is doubted or quarantined, or has an older epoch than the state has seen: the node is asked about it
//!   ([`super::repair::settle_faults`]).
//! - A listed copy is absent: it is doubted at once, so it does not count and is repaired. It is struck off if the node
//!   says once more, in answer to a direct question, that it does not have the chunk.
//!
//! If more than one in a hundred of a node's chunks are absent (`too_many_absent`), this looks like a wrong disk and
//! not like lost chunks. Then no absent copy is struck off before an operator accepts the loss (ConfirmLoss), or before
//! a later walk finds the chunks. The log has an error meanwhile, and a metric and `dfsctl node show` say it.
//!
//! So a walk has two stages. The first one counts the absent chunks and remembers some of them. If the absence is
//! believed, the second one strikes these off in batches, and goes through the list again for the others. So all chunks
//! that a node has lost are struck off in one walk, however many they are.
//!
//! While a recovery is open (metadata-server/core/src/ops/begin_recovery.rs) there are no orphans; they are only counted.
//! There are none either in a cluster without a bucket and without a chunk, because its nodes may be waiting for the
//! restore of a backup.
//!
//! A walk also makes a round of challenges if one is due ([`super::challenge_round`]).
//!
//! A node whose index is not complete is not asked for its inventory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, MonotonicMillis, NodeId};
use metadata_core::apply::{RELEASE_0_9, require_level};
use metadata_core::query;
use metadata_core::walks::{PageCost, Priority, Walks};
use tokio::task::JoinSet;

use super::challenge_round::ChallengeSchedule;
use super::inventory_walk::{Stage, Walk, can_answer, page};
use crate::telemetry;
use crate::{NodeTable, ReplicaManager, Timing};

/// A node that did not answer is asked again after this long at the latest.
const RETRY_MS: u64 = 10_000;

pub struct Inventory {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    walks: Walks,
    schedule: ChallengeSchedule,
    /// From which this leader draws the order of the nodes.
    seed: [u8; 16],
    /// Walks that rest between two pages.
    resting: BTreeMap<NodeId, Walk>,
    /// Pages that are being asked for and compared, at most one of each node.
    asked: JoinSet<(Walk, Result<PageCost, DfsError>)>,
    /// When the list of nodes is looked at again.
    next_look: MonotonicMillis,
}

impl Inventory {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing) -> Self {
        let between_rounds =
            if timing.challenge_interval_ms == 0 { u64::MAX } else { timing.challenge_interval_ms };
        let walks = Walks::new(timing.inventory_interval_ms.min(between_rounds));
        let schedule = ChallengeSchedule::new(timing.challenge_interval_ms, manager.draw16());
        let (resting, asked, seed) = (BTreeMap::new(), JoinSet::new(), manager.draw16());
        Self { manager, timing, walks, schedule, seed, resting, asked, next_look: 0 }
    }

    /// Notes which nodes can be asked now.
    fn look_at_nodes(&mut self, now: MonotonicMillis) -> Result<(), DfsError> {
        self.next_look = now + self.timing.background_ms;
        let view = self.manager.view()?;
        let table = NodeTable::load(&self.manager, &view)?;
        let (cluster_ms, has_rounds) =
            (query::clock(&view)?.cluster_ms, require_level(&view, RELEASE_0_9).is_ok());
        for at in table.iter().filter(|at| at.row.state() != v1::NodeState::Removed) {
            let is_due = has_rounds && self.schedule.is_due(at.row.proved_ms, cluster_ms);
            telemetry::possession(at.node.as_str(), at.row.distrusted, is_due);
        }
        self.walks.look(|node| table.get(node).is_some());
        self.resting.retain(|node, _| table.get(node).is_some());
        let registry = &self.manager.registry;
        // Every node registers with a new leader, which is no reason to prefer one.
        let has_listened = registry.has_listened(self.manager.liveness, now);
        for at in table.iter().filter(|at| can_answer(&self.manager, at)) {
            let wanted = self.walks.hears_wishes(&at.node) && registry.take_walk_wish(&at.node);
            let wanted = wanted && (has_listened || self.walks.knows(&at.node));
            self.walks.able(&at.node, at.incarnation, wanted);
            let is_due = has_rounds && self.schedule.is_due(at.row.proved_ms, cluster_ms);
            let hash = blake3::hash([self.seed, at.incarnation.0].as_flattened());
            let lot = u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]));
            let proved_ms = if is_due { at.row.proved_ms } else { u64::MAX };
            self.walks.set_priority(&at.node, Priority { proved_ms, lot });
        }
        Ok(())
    }

    /// Asks for all pages that are due.
    fn ask(&mut self, now: MonotonicMillis) {
        while let Some((node, incarnation)) = self.walks.next(now) {
            let rested = self.resting.remove(&node).filter(|walk| walk.incarnation == incarnation);
            let mut walk = rested.unwrap_or_else(|| Walk::new(node, incarnation));
            let (manager, schedule) = (self.manager.clone(), self.schedule);
            self.asked.spawn(async move {
                let cost = page(&manager, schedule, &mut walk).await;
                (walk, cost)
            });
        }
    }

    async fn take(&mut self, mut walk: Walk, cost: Result<PageCost, DfsError>) -> Result<(), DfsError> {
        let now = self.manager.now();
        match cost {
            Ok(cost) => {
                if walk.stage == Stage::Counting && walk.is_over && walk.unsettled.is_empty() {
                    self.judge(&mut walk);
                }
                if walk.is_done() {
                    self.walks.walk_done(&walk.node, cost, now);
                    self.finish(&walk);
                    return self.record_round(&walk).await;
                }
                let life = self.manager.registry.life(&walk.node);
                let is_busy = life.is_some_and(|life| life.streams > 0);
                self.walks.page_done(&walk.node, cost, is_busy, now);
                self.resting.insert(walk.node.clone(), walk);
            }
            Err(error) => {
                tracing::info!(node = %walk.node, code = %error.code, %error, "the node's inventory is tried again later");
                // No other worker reads the whole list of a node that is up, and each walk would end at the same row.
                let names_row = error.code == ErrorCode::Inconsistent && !error.row.is_empty();
                let is_set_aside = names_row && self.manager.set_aside(error).await.is_ok();
                self.walks.given_up(&walk.node, if is_set_aside { 0 } else { RETRY_MS }, now);
            }
        }
        Ok(())
    }

    /// A round stays due until every challenge got a response, and no loss waits for an operator.
    async fn record_round(&self, walk: &Walk) -> Result<(), DfsError> {
        let Some(round) = &walk.round else { return Ok(()) };
        if self.manager.registry.holds_absence(&walk.node, walk.incarnation) {
            return Ok(());
        }
        if round.unanswered > 0 {
            tracing::warn!(node = %walk.node, unanswered = round.unanswered, "challenges got no response: the round is repeated");
            return Ok(());
        }
        let proof = v1::RecordProof {
            node_id: walk.node.to_string(),
            incarnation: walk.incarnation.to_vec().into(),
            of_all_copies: walk.distrusted == Some(true),
        };
        self.manager.propose(Kind::RecordProof(proof)).await.map(drop)
    }

    /// The whole inventory was seen: decides whether what is absent is to be struck off.
    fn judge(&self, walk: &mut Walk) {
        let registry = &self.manager.registry;
        let (node, listed, absent) = (&walk.node.clone(), walk.listed, walk.absent);
        let was_held = registry.holds_absence(node, walk.incarnation);
        walk.stage = Stage::Striking { left: 0 };
        let Some(mut absence) = registry.inventoried(node, walk.incarnation, listed, absent) else { return };
        let is_open =
            || matches!(self.manager.view().and_then(|view| query::open_recovery(&view)), Ok(Some(_)));
        if walk.unclaimed.is_some() && is_open() {
            // The state is older than the disks, so it lists chunks that were purged since. To strike them off hurts
            // nothing: while a recovery is open no copy is deleted, and one that turns up again is listed again.
            absence = registry.confirm_loss(node).unwrap_or(absence);
        }
        telemetry::absent(node.as_str(), absent, absence.held);
        if walk.orphans > 0 {
            tracing::info!(%node, orphans = walk.orphans, "chunks that nothing refers to are being deleted");
        }
        if !absence.held {
            if was_held {
                tracing::warn!(%node, absent, listed, "the node's missing chunks are not held any more");
            }
            walk.stage = Stage::Striking { left: absent };
            // The list goes on behind the last chunk that was remembered.
            walk.is_over = absent <= walk.missing.len() as u64;
            walk.after = walk.missing.last().copied();
        } else if !was_held {
            tracing::error!(
                %node, absent, listed,
                "too many chunks are missing on the node, so they stay listed until an operator decides. \
                 They do not count, and are repaired from other copies. \
                 Mount its disk again and restart it, or accept the loss: dfsctl node confirm-loss {node}"
            );
        }
    }

    /// What was struck off is not absent any more.
    fn finish(&self, walk: &Walk) {
        let registry = &self.manager.registry;
        if walk.struck > 0 {
            tracing::warn!(node = %walk.node, chunks = walk.struck, "the node has lost copies, so they are not listed any more");
            if registry.inventoried(&walk.node, walk.incarnation, walk.listed - walk.struck, 0).is_some() {
                telemetry::absent(walk.node.as_str(), 0, false);
            }
        }
        registry.compared(&walk.node, walk.incarnation);
        if let Some(unclaimed) = walk.unclaimed {
            if !self.manager.unclaimed.is_counted(&walk.node) {
                self.manager.strays.begin_round();
            }
            self.manager.unclaimed.note(&walk.node, unclaimed);
        }
    }
}

impl Work for Inventory {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let now = self.manager.now();
        if now >= self.next_look {
            self.look_at_nodes(now)?;
        }
        self.ask(now);
        let look = self.next_look.saturating_sub(now);
        let wait = Duration::from_millis(self.walks.wait(now).map_or(look, |wait| wait.min(look)));
        if self.asked.is_empty() {
            return Ok(Next::After(wait));
        }
        if let Ok(Some(answer)) = tokio::time::timeout(wait, self.asked.join_next()).await {
            match answer {
                Ok((walk, cost)) => self.take(walk, cost).await?,
                // One that was cancelled ended with the whole program.
                Err(error) => {
                    if let Ok(panic) = error.try_into_panic() {
                        std::panic::resume_unwind(panic);
                    }
                }
            }
        }
        Ok(Next::Now)
    }
}
