//! What must hold in every state, and what an exploration must reach so that its pass means something.

use metadata_core::invariants::check_invariants;

use crate::cluster::Cluster;
use crate::commands::Proposal;
use crate::explore::Protocol;
use crate::fingerprint::Summary;
use crate::metadata::Outcome;
use crate::safety::ChunkSafety;
use crate::slots::SlotSet;

/// The first property that this state violates.
pub fn violation(protocol: &Protocol, cluster: &Cluster) -> Option<String> {
    let (summary, on_disk) = (&cluster.metadata.summary, cluster.on_disk());
    let chunk = ChunkSafety {
        is_referenced: summary.is_referenced,
        state_went_back: summary.recovery.is_some(),
        listed_pieces_suffice: summary.listed.and(on_disk).yields(0),
        stored_pieces_suffice: on_disk.yields(0),
    };
    let mut committed = (1..=cluster.uploads).filter(|file| cluster.acknowledged & (1 << file) != 0);
    if let Some(file) = committed.find(|file| !chunk.is_readable() || !summary.files.contains(file)) {
        return Some(format!("the committed version of f{file} is unreadable"));
    }
    if let Some(violation) = chunk.violation() {
        return Some(violation.into());
    }
    // The counterexample of a removed guard has to go all the way to lost data.
    if protocol.removed.is_some() {
        return None;
    }
    let phantoms = summary.listed.without(on_disk).without(cluster.wiped);
    if !phantoms.is_empty() {
        return Some(format!("{phantoms} is listed, and the protocol has deleted it"));
    }
    // The invariants cost more than many steps, so rows that differ only in positions share one check.
    let mut verdicts = protocol.invariants.lock().expect("a panic ends the exploration");
    verdicts.entry(summary.shape).or_insert_with(|| check_invariants(&cluster.metadata.rows).err()).clone()
}

/// The "sometimes" properties. They are about steps: as flags in the state they would multiply the states.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mechanism {
    Commit,
    Dedup,
    /// A page takes a chunk out of the trash.
    Revival,
    DirectStripe,
    RefusedPage,
    RefusedCommit,
    Discard,
    StaleDiscard,
    Purge,
    StalePurge,
    Orphan,
    StaleOrphan,
    Recovery,
    Deletion,
    /// A node keeps a copy that is newer than the ticket.
    LateTicket,
    NewReplica,
    NewShard,
    /// The receipt of a copy lists nothing.
    StaleReceipt,
    Move,
    Trim,
    StaleTrim,
    Strike,
    StaleStrike,
    Split,
    StaleSplit,
    DropReplicas,
    DropStripe,
    StaleDrop,
}

impl Mechanism {
    pub(crate) fn of(proposal: Proposal, before: &Summary, outcome: &Outcome) -> Option<Self> {
        let either = |applied, skipped| if outcome.next.is_some() { applied } else { skipped };
        let listed = outcome.next.as_ref().map_or(before.listed, |next| next.summary.listed);
        let added = listed.without(before.listed);
        let adds_shards = !added.without(SlotSet::REPLICAS).is_empty();
        Some(match proposal {
            Proposal::AppendPage { .. } if outcome.is_refused => Self::RefusedPage,
            Proposal::CommitUpload { .. } if outcome.is_refused => Self::RefusedCommit,
            Proposal::AppendPage { .. } | Proposal::CommitUpload { .. } if outcome.next.is_none() => {
                return None;
            }
            Proposal::AppendPage { .. } if adds_shards => Self::DirectStripe,
            Proposal::AppendPage { .. } if !before.is_referenced && !before.listed.is_empty() => {
                Self::Revival
            }
            Proposal::AppendPage { receipts, .. } if receipts.is_empty() => Self::Dedup,
            Proposal::CommitUpload { .. } => Self::Commit,
            Proposal::DiscardChunks { .. } => either(Self::Discard, Self::StaleDiscard),
            Proposal::PurgeChunks { .. } => either(Self::Purge, Self::StalePurge),
            Proposal::EndRecovery { .. } => Self::Recovery,
            Proposal::PurgeOrphans { .. } => either(Self::Orphan, Self::StaleOrphan),
            Proposal::AddLocations { .. } if adds_shards => Self::NewShard,
            Proposal::AddLocations { .. } if !added.is_empty() => Self::NewReplica,
            Proposal::AddLocations { receipts, .. } if !receipts.without(listed).is_empty() => {
                Self::StaleReceipt
            }
            Proposal::TrimLocations { .. } => either(Self::Trim, Self::StaleTrim),
            Proposal::StrikeLocations { .. } => either(Self::Strike, Self::StaleStrike),
            Proposal::AddStripes { .. } => either(Self::Split, Self::StaleSplit),
            Proposal::DropForms { replicas: true, .. } => either(Self::DropReplicas, Self::StaleDrop),
            Proposal::DropForms { replicas: false, .. } => either(Self::DropStripe, Self::StaleDrop),
            _ => return None,
        })
    }
}
