//! The shells of clients and of the leader's workers. A job is planned from one view, asks nodes, and proposes a command.
//!
//! Anything can happen between two of its steps, and no term fences it. So each job also stands for one of a stale leader.

use crate::commands::Proposal;
use crate::slots::{Slot, SlotSet};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Job {
    pub task: Task,
    /// Requests that have not reached their nodes.
    pub asked: SlotSet,
    /// Receipts. For a probe: the copy, if the node said that it is absent.
    pub answered: SlotSet,
    /// The position that its messages carry, or 0.
    pub epoch: u64,
}

/// File names are those in `metadata-server/replica-manager/src/workers/`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Task {
    /// A client stores replicas or shards, or none if the plan says that they are stored already.
    Put {
        file: u8,
    },
    Commit {
        file: u8,
    },
    /// `copying.rs`. With `replaces` it is a move (`moving.rs`).
    Copy {
        sources: SlotSet,
        replaces: Option<Slot>,
    },
    /// `rebalance.rs` has listed the new copy, and is about to plan the trim.
    Moved(Slot),
    /// `split.rs`.
    Split {
        encoder: Slot,
    },
    /// `confirm.rs`.
    Touch(Option<Reduction>),
    /// `trim.rs`, `recode.rs`, `unlisted_copies.rs` and `stray_shards.rs`, after their touches.
    Reduce(Reduction),
    /// `garbage_collection.rs::purge_trash`.
    Purge,
    /// `inventory_walk.rs`, for a chunk that no file refers to.
    Orphan(Slot),
    /// `repair.rs::settle_fault`.
    Probe(Slot),
}

/// What goes once the rest is confirmed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Reduction {
    Trim { slot: Slot, wanted: u8 },
    DropForm { replicas: bool },
    // An unlisted copy of a referenced chunk or shard. Apply counts the touched ones.
    Unlisted(Slot),
    // A shard without a row. Apply does not know its chunk, so only the leader counts.
    Stray { slot: Slot, wanted: u8 },
}

impl Job {
    pub fn new(task: Task, asked: impl Into<SlotSet>, epoch: u64) -> Self {
        Self { task, asked: asked.into(), answered: SlotSet::default(), epoch }
    }

    pub fn local(task: Task, epoch: u64) -> Self {
        Self::new(task, SlotSet::default(), epoch)
    }

    /// Whether the real worker takes the epoch from a later view than the plan, and may still do so.
    pub fn takes_epoch_late(&self) -> bool {
        self.answered.is_empty()
            && matches!(
                self.task,
                Task::Copy { .. }
                    | Task::Split { .. }
                    | Task::Touch(
                        None | Some(
                            Reduction::DropForm { .. } | Reduction::Unlisted(_) | Reduction::Stray { .. }
                        )
                    )
            )
    }

    /// What it proposes if all open requests time out now.
    pub fn proposal(&self) -> Option<Proposal> {
        let (receipts, epoch) = (self.answered, self.epoch);
        Some(match self.task {
            Task::Put { file } => Proposal::AppendPage { file, receipts, epoch },
            Task::Commit { file } => Proposal::CommitUpload { file },
            Task::Copy { .. } | Task::Touch(_) if !receipts.is_empty() => {
                Proposal::AddLocations { receipts, epoch }
            }
            Task::Split { .. } if self.asked.is_empty() => Proposal::AddStripes { receipts, epoch },
            Task::Copy { .. } | Task::Touch(_) | Task::Split { .. } | Task::Moved(_) => return None,
            Task::Reduce(Reduction::Trim { slot, .. }) => {
                Proposal::TrimLocations { slot, touched_since: epoch }
            }
            Task::Reduce(Reduction::DropForm { replicas }) => {
                Proposal::DropForms { replicas, touched_since: epoch }
            }
            Task::Purge => Proposal::PurgeChunks { since: epoch },
            Task::Orphan(slot) | Task::Reduce(Reduction::Unlisted(slot) | Reduction::Stray { slot, .. }) => {
                Proposal::PurgeOrphans { slot, touched_since: epoch }
            }
            Task::Probe(slot) if receipts.is_empty() => Proposal::DoubtLocations(slot),
            Task::Probe(slot) => Proposal::StrikeLocations { slot, epoch },
        })
    }

    /// How it goes on after that proposal. Like the real workers, it does not look at how many receipts were accepted.
    pub fn sequel(&self) -> Option<Self> {
        match self.task {
            Task::Put { file } => Some(Self::local(Task::Commit { file }, 0)),
            Task::Copy { replaces: Some(old), .. } if !self.answered.is_empty() => {
                Some(Self::local(Task::Moved(old), 0))
            }
            Task::Touch(Some(Reduction::Trim { wanted, .. } | Reduction::Stray { wanted, .. }))
                if self.answered.count() < wanted.into() =>
            {
                None
            }
            Task::Touch(Some(reduction)) => Some(Self::local(Task::Reduce(reduction), self.epoch)),
            _ => None,
        }
    }
}
