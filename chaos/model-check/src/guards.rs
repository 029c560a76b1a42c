//! The rules that guard data, and how each is taken out.
//!
//! `metadata-core` has no switch for this. A rule of apply is blinded from outside: a field of the command is forged, or apply
//! sees forged rows, which are put right afterwards. Rules of nodes and workers are taken out in `cluster.rs`.

use dfs_proto::v1;
use dfs_types::ChunkKey;
use metadata_core::rows::meta::{Clock, Counters, Field};
use metadata_core::rows::{Row, chunks::Chunks, incarnations::Incarnations, purged::Purged};

use crate::commands::{Proposal, entry};
use crate::configurations::Bounds;
use crate::fingerprint::Summary;
use crate::metadata::SharedRows;
use crate::slots::{CHUNK, Slot};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Guard {
    DeleteBelowEpoch,
    StoreRaisesEpoch,
    PurgeFacts,
    EpochFloor,
    DedupRecheck,
    PurgeRecheck,
    TrashPosition,
    OrphanRecheck,
    OrphanTicketAtFloor,
    ConfirmBeforeOrphan,
    ConfirmBeforeStray,
    StrikeEpoch,
    TrimRecheck,
    TouchBeforeTrim,
    TrimCountsTouched,
    CompleteStripe,
    DropRecheck,
    TouchedStripeStays,
    TouchedReplicasStay,
}

/// An exploration without one guard.
pub struct Removal {
    pub guard: Guard,
    pub configuration: &'static str,
    pub bounds: Bounds,
}

const fn removal(guard: Guard, configuration: &'static str, operations: u8, jobs: u8) -> Removal {
    Removal { guard, configuration, bounds: Bounds { operations, jobs } }
}

pub const REMOVALS: &[Removal] = &[
    removal(Guard::DeleteBelowEpoch, "gc-dedup", 3, 1),
    removal(Guard::StoreRaisesEpoch, "gc-dedup", 3, 1),
    removal(Guard::PurgeFacts, "gc-dedup", 3, 2),
    removal(Guard::EpochFloor, "orphans", 3, 2),
    removal(Guard::DedupRecheck, "gc-dedup", 3, 2),
    removal(Guard::PurgeRecheck, "gc-dedup", 3, 2),
    removal(Guard::TrashPosition, "gc-dedup", 4, 2),
    removal(Guard::OrphanRecheck, "orphans", 5, 2),
    removal(Guard::OrphanTicketAtFloor, "orphans", 4, 2),
    removal(Guard::ConfirmBeforeOrphan, "back-moves", 3, 1),
    removal(Guard::ConfirmBeforeStray, "back-split", 4, 1),
    removal(Guard::StrikeEpoch, "rebalance", 3, 2),
    removal(Guard::TrimRecheck, "rebalance", 2, 2),
    removal(Guard::TouchBeforeTrim, "trim-latent-loss", 3, 1),
    removal(Guard::TrimCountsTouched, "trim-latent-loss", 3, 2),
    removal(Guard::CompleteStripe, "split-orphans", 2, 1),
    removal(Guard::DropRecheck, "policy-change", 4, 2),
    removal(Guard::TouchedStripeStays, "drop-latent-loss", 3, 1),
    removal(Guard::TouchedReplicasStay, "drop-latent-loss", 3, 1),
];

impl Guard {
    /// Whether other rules keep the data without it. The trash position only keeps a chunk that is in the trash for a second
    /// time from being purged early.
    pub fn is_redundant(self) -> bool {
        self == Self::TrashPosition
    }

    /// Applies a proposal as if this guard did not exist.
    pub(crate) fn bypass(
        self,
        kv: &mut SharedRows,
        before: &Summary,
        proposal: Proposal,
    ) -> v1::CommandResult {
        use Proposal::*;
        let chunk = kv.row::<Chunks>(&CHUNK);
        let floor_at = |kv: &SharedRows, epoch_floor| {
            Some(v1::ClockRow { epoch_floor, ..kv.row::<Clock>(&Field).unwrap_or_default() })
        };
        match (self, proposal) {
            (Self::PurgeFacts, _) => {
                kv.all::<Purged>().iter().for_each(|(key, _)| kv.forge::<Purged>(key, None));
                kv.apply(proposal.kind())
            }
            (Self::EpochFloor, AppendPage { .. } | AddLocations { .. } | AddStripes { .. }) => {
                seeing::<Clock>(&Field, floor_at(kv, 0), kv, proposal)
            }
            (Self::OrphanTicketAtFloor, PurgeOrphans { .. }) => {
                seeing::<Clock>(&Field, floor_at(kv, before.applied + 1), kv, proposal)
            }
            (Self::OrphanRecheck, PurgeOrphans { slot, .. }) => {
                seeing::<Chunks>(&slot.key(), None, kv, proposal)
            }
            (Self::ConfirmBeforeOrphan, PurgeOrphans { slot, .. }) => {
                kv.apply(PurgeOrphans { slot, touched_since: 0 }.kind())
            }
            // Only for a plan from before the purge: a later one would not say "stored already".
            (Self::DedupRecheck, AppendPage { receipts, epoch, .. })
                if receipts.is_empty() && before.tickets.iter().any(|(_, purged)| epoch < *purged) =>
            {
                with_phantom_copies(kv, before, CHUNK, proposal)
            }
            (Self::TrimRecheck, TrimLocations { slot, .. }) if !before.listed.and(slot).is_empty() => {
                with_phantom_copies(kv, before, slot.key(), proposal)
            }
            (Self::DropRecheck, DropForms { replicas: false, .. }) if before.is_referenced => {
                with_phantom_copies(kv, before, CHUNK, proposal)
            }
            (Self::PurgeRecheck, PurgeChunks { since }) if before.is_referenced => {
                count_as_trash(kv);
                let trashed = chunk.map(|row| v1::ChunkRow { refs: Vec::new(), trash_since: since, ..row });
                kv.forge::<Chunks>(&CHUNK, trashed);
                kv.apply(proposal.kind())
            }
            (Self::TrashPosition, PurgeChunks { .. }) => {
                kv.apply(PurgeChunks { since: chunk.unwrap_or_default().trash_since }.kind())
            }
            (Self::StrikeEpoch, StrikeLocations { slot, .. }) => {
                let locations = kv.row::<Chunks>(&slot.key()).unwrap_or_default().locations;
                let listed = locations.iter().find(|at| at.incarnation_number == u32::from(slot.node.0));
                kv.apply(StrikeLocations { slot, epoch: listed.map_or(0, |at| at.epoch) }.kind())
            }
            (Self::TrimCountsTouched, TrimLocations { slot, .. }) => {
                kv.apply(TrimLocations { slot, touched_since: 0 }.kind())
            }
            (Self::TouchedStripeStays, DropForms { replicas: replicas @ true, .. })
            | (Self::TouchedReplicasStay, DropForms { replicas: replicas @ false, .. }) => {
                kv.apply(DropForms { replicas, touched_since: 0 }.kind())
            }
            // The receipts are below the floor and list nothing, but the stripe passes as complete.
            (Self::CompleteStripe, AddStripes { receipts, epoch }) if epoch < before.floor => {
                let result = seeing::<Clock>(&Field, floor_at(kv, 0), kv, proposal);
                receipts.iter().for_each(|slot| unlist_new_copies(kv, before, slot.key()));
                result
            }
            _ => kv.apply(proposal.kind()),
        }
    }
}

/// Applies a proposal that reads this row and does not write it.
fn seeing<R: Row>(
    key: &R::Key,
    forged: Option<R::Value>,
    kv: &mut SharedRows,
    proposal: Proposal,
) -> v1::CommandResult {
    let real = kv.row::<R>(key);
    kv.forge::<R>(key, forged);
    let result = kv.apply(proposal.kind());
    kv.forge::<R>(key, real);
    result
}

/// Applies a proposal while every node seems to have a copy, so that a count of copies passes.
fn with_phantom_copies(
    kv: &mut SharedRows,
    before: &Summary,
    key: ChunkKey,
    proposal: Proposal,
) -> v1::CommandResult {
    let real = kv.row::<Chunks>(&key);
    let mut row =
        real.clone().unwrap_or(v1::ChunkRow { sealed_length: entry().sealed_length(), ..Default::default() });
    for incarnation_number in 1..=before.node_states.len() as u32 {
        if let Err(at) = row.locations.binary_search_by_key(&incarnation_number, |at| at.incarnation_number) {
            row.locations.insert(
                at,
                v1::ChunkLocation { incarnation_number, epoch: before.applied, ..Default::default() },
            );
        }
    }
    kv.forge::<Chunks>(&key, Some(row));
    let result = kv.apply(proposal.kind());
    match result.error {
        Some(_) => kv.forge::<Chunks>(&key, real),
        None => unlist_new_copies(kv, before, key),
    }
    result
}

fn unlist_new_copies(kv: &mut SharedRows, before: &Summary, key: ChunkKey) {
    let Some(mut row) = kv.row::<Chunks>(&key) else { return };
    row.locations.retain(|at| !before.listed.and(Slot::numbered(at.incarnation_number, key)).is_empty());
    kv.forge::<Chunks>(&key, Some(row));
}

/// Raises the counters that a purge lowers.
fn count_as_trash(kv: &mut SharedRows) {
    let counters = kv.row::<Counters>(&Field).unwrap_or_default();
    let trash_bytes = entry().sealed_length();
    kv.forge::<Counters>(&Field, Some(v1::CountersRow { trash_chunks: 1, trash_bytes, ..counters }));
    for (number, row) in kv.all::<Incarnations>() {
        kv.forge::<Incarnations>(&number, Some(v1::IncarnationRow { trash_chunks: row.chunks, ..row }));
    }
}
