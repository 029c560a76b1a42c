//! The walk over what one node has: asks for a page, compares it with what the state lists there, and strikes off what is
//! absent. `inventory.rs` says why, and decides when which node is walked over.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_INVENTORY_ENTRIES};
use dfs_types::{DfsError, ErrorCode, Incarnation, NodeId};
use metadata_core::apply::{RELEASE_0_9, require_level};
use metadata_core::inventory::{Compared, FoundChunk, ListedCopy, Page, compare};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use metadata_core::walks::PageCost;
use tokio::time::Instant;

use super::challenge_round::{ChallengeRound, ChallengeSchedule};
use super::confirm::doubt;
use super::stray_shards::set_apart;
use super::unlisted_copies::{keep_needed, referenced};
use crate::node_registry::unclaimed::Unclaimed;
use crate::probe::{ProbeOutcome, location_change};
use crate::telemetry;
use crate::{NodeAt, ReplicaManager, View};

const PAGE: usize = MAX_INVENTORY_ENTRIES as usize;
const PAGE_LIMIT: Duration = Duration::from_secs(10);
/// Absent chunks remembered while they are counted; the others are looked for again.
const MAX_ABSENT_KEPT: usize = 4096;
/// In a cluster of up to so many chunks, each walk looks for inconsistent rows behind every listed copy. In a larger one it draws
/// a share that costs as much.
const MAX_CHUNKS_CHECKED: u64 = 1 << 20;
const MIN_CHECKS_PER_PAGE: usize = 64;
/// How long a node is not asked for its next page while the leader still has much to settle of earlier ones.
const BACKLOG_MICROS: u64 = 50_000;

/// The walk over one node.
pub(super) struct Walk {
    pub(super) node: NodeId,
    pub(super) incarnation: Incarnation,
    pub(super) after: Option<ChunkKey>,
    /// This stage has read both lists as far as it needs to.
    pub(super) is_over: bool,
    pub(super) stage: Stage,
    pub(super) listed: u64,
    pub(super) absent: u64,
    /// Absent chunks that are to be struck off if the absence is believed.
    pub(super) missing: Vec<ChunkKey>,
    /// Chunks about which the node is to be asked, and that the leader had no room to note yet.
    pub(super) unsettled: Vec<ChunkKey>,
    pub(super) struck: u64,
    pub(super) orphans: u64,
    /// While a recovery is open: chunks that would otherwise be orphans.
    pub(super) unclaimed: Option<Unclaimed>,
    /// Whether the node was distrusted at the first page. None: there was no page yet.
    pub(super) distrusted: Option<bool>,
    pub(super) round: Option<ChallengeRound>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Counting,
    /// So many absent chunks may still be struck off: never more than were counted.
    Striking {
        left: u64,
    },
}

impl Walk {
    pub(super) fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self {
            node,
            incarnation,
            after: None,
            is_over: false,
            stage: Stage::Counting,
            listed: 0,
            absent: 0,
            missing: Vec::new(),
            unsettled: Vec::new(),
            struck: 0,
            orphans: 0,
            unclaimed: None,
            distrusted: None,
            round: None,
        }
    }

    /// The chunks that the node is to be asked about, as far as the leader has room to note them.
    fn hand_over(&mut self, manager: &ReplicaManager) {
        self.unsettled.retain(|key| !manager.registry.report_fault(&self.node, *key));
    }

    pub(super) fn is_done(&self) -> bool {
        match self.stage {
            Stage::Counting => false,
            Stage::Striking { left } => left == 0 || (self.is_over && self.missing.is_empty()),
        }
    }
}

/// Whether the node is there and its index is whole.
pub(super) fn can_answer(manager: &ReplicaManager, at: &NodeAt) -> bool {
    let registry = &manager.registry;
    let whole = registry.life(&at.node).is_some_and(|life| !life.index_rebuilding);
    whole && at.alive && registry.was_heard(&at.node, at.incarnation)
}

/// One step of a walk: asks for the next page and compares it, or strikes off what is absent.
pub(super) async fn page(
    manager: &ReplicaManager,
    schedule: ChallengeSchedule,
    walk: &mut Walk,
) -> Result<PageCost, DfsError> {
    // The view is taken first, so the node had everything that it lists before it was asked.
    let view = manager.view()?;
    let found = query::node(&view, walk.node.as_str())?;
    let at = found.as_ref().map(|found| manager.node_at(found.row.clone())).transpose()?;
    let Some(mut at) = at.filter(|at| at.incarnation == walk.incarnation && can_answer(manager, at)) else {
        return Err(DfsError::new(ErrorCode::Unavailable, "the node is gone, or is still opening its store"));
    };
    // What was counted on the word of a node that is distrusted now is counted again.
    if walk.distrusted.is_none_or(|was| at.row.distrusted && !was) {
        let cluster_ms = query::clock(&view)?.cluster_ms;
        let found = found.filter(|_| require_level(&view, RELEASE_0_9).is_ok());
        let round = found.and_then(|found| schedule.round(&found, cluster_ms));
        *walk =
            Walk { distrusted: Some(at.row.distrusted), round, ..Walk::new(at.node.clone(), at.incarnation) };
    }
    // A walk that has found failed copies strikes them off, even if an operator trusts the node meanwhile.
    at.row.distrusted = walk.distrusted == Some(true);
    if !walk.unsettled.is_empty() {
        walk.hand_over(manager);
        return Ok(PageCost { node_micros: BACKLOG_MICROS, leader_micros: 0 });
    }
    if let Stage::Striking { left } = walk.stage
        && !walk.missing.is_empty()
    {
        return strike(manager, &at, walk, left, &view).await;
    }
    let rows = manager.page(PAGE);
    let request = v1::InventoryRequest {
        incarnation: at.incarnation.to_vec().into(),
        after: walk.after.map(Into::into),
        limit: rows as u32,
    };
    let asked = Instant::now();
    let answer = manager.nodes.inventory(&at.target(), request, PAGE_LIMIT).await?;
    let mut node_micros = asked.elapsed().as_micros() as u64;

    let (after, number, is_counting) = (walk.after, at.row.incarnation_number, walk.stage == Stage::Counting);
    let lot = u128::from_le_bytes(manager.draw16()) as usize;
    let later = manager.view()?;
    let comparing = manager.scan("comparing inventories", move || {
        let began = Instant::now();
        let (mut compared, mut listed) = compared(&view, number, after, rows, &answer)?;
        // A copy that left the list while the node was asked may have been deleted on the leader's order.
        let absent = query::listed_among(&later, number, &compared.absent)?;
        let is_among = |keys: &[ChunkKey], copy: &ListedCopy| keys.binary_search(&copy.key).is_ok();
        listed.retain(|copy| !is_among(&compared.absent, copy) || is_among(&absent, copy));
        compared.listed -= (compared.absent.len() - absent.len()) as u64;
        compared.absent = absent;
        check_rows(&view, number, &listed, &compared.absent, lot)?;
        compared.orphans.retain(|_| is_counting);
        let suspects = (may_be_shards(&view, &compared.orphans)?, referenced(&view, &compared.orphans)?);
        Ok::<_, DfsError>((compared, listed, suspects, view, answer, began.elapsed().as_micros() as u64))
    });
    let (mut compared, listed, (shards, referenced), view, answer, leader_micros) = comparing.await??;
    let kept: BTreeSet<ChunkKey> = set_apart(manager, &at, &shards).await?.into_iter().collect();
    compared.orphans.retain(|key| !kept.contains(key));
    let touched_since = keep_needed(manager, &at, referenced, &mut compared.orphans).await?;
    if let Some(unclaimed) =
        hold_back_orphans(&view, &answer, &mut compared, manager.ahead.contains(&at.node))?
    {
        walk.unclaimed.get_or_insert_default().add(unclaimed);
    }
    drop(view);
    doubt(manager, &at, &compared.newly_absent(&listed)).await?;
    if let Some(round) = walk.round.as_mut().filter(|_| walk.stage == Stage::Counting || at.row.distrusted) {
        let asked = Instant::now();
        round.page(manager, &at, &listed, &mut compared).await?;
        node_micros += asked.elapsed().as_micros() as u64;
        if round.widen() {
            let (distrusted, round) = (walk.distrusted, walk.round.take());
            *walk = Walk { distrusted, round, ..Walk::new(at.node.clone(), at.incarnation) };
            return Ok(PageCost { node_micros, leader_micros });
        }
        if round.has_convicted {
            walk.distrusted = None;
            return Ok(PageCost { node_micros, leader_micros });
        }
    }
    note(manager, &at, walk, compared, touched_since).await?;
    Ok(PageCost { node_micros, leader_micros })
}

/// Compares the node's answer with what the view lists there. Only chunks that lack copies stay in `spare`. Also returns
/// the listed copies that were compared.
fn compared(
    view: &View,
    number: u32,
    after: Option<ChunkKey>,
    rows: usize,
    answer: &v1::InventoryResponse,
) -> Result<(Compared, Vec<ListedCopy>), DfsError> {
    let floor = query::clock(view)?.epoch_floor;
    let mut listed = query::listed_at(view, number, after, rows)?;
    let found = answer.entries.iter().take(rows).map(read).collect::<Result<Vec<_>, _>>()?;
    let mut compared = compare(
        after,
        Page { items: &found, end: answer.end && answer.entries.len() <= rows },
        Page { items: &listed, end: listed.len() < rows },
        floor,
    )?;
    let mut lacking = Vec::new();
    for key in compared.spare {
        let lacks = |chunk: &query::ChunkView| chunk.present < chunk.wanted;
        if query::chunk(view, key)?.as_ref().is_some_and(lacks) {
            lacking.push(key);
        }
    }
    compared.spare = lacking;
    listed.retain(|copy| compared.next.is_none_or(|last| copy.key <= last));
    Ok((compared, listed))
}

/// Looks up the chunks of the absent copies, and of the listed ones from the lot on. An inconsistent row must not count
/// as a loss of the node.
fn check_rows(
    view: &View,
    number: u32,
    listed: &[ListedCopy],
    absent: &[ChunkKey],
    lot: usize,
) -> Result<(), DfsError> {
    let (before, from) = listed.split_at(lot % listed.len().max(1));
    let share = PAGE as u64 * MAX_CHUNKS_CHECKED / query::counters(view)?.chunks.max(MAX_CHUNKS_CHECKED);
    let drawn = from.iter().chain(before).take(MIN_CHECKS_PER_PAGE.max(share as usize));
    let keys: BTreeSet<ChunkKey> = drawn.map(|copy| copy.key).chain(absent.iter().copied()).collect();
    query::check_listed(view, number, keys)
}

/// Those of the orphans that have no row, in a realm that may be that of the shards of known chunks.
fn may_be_shards(view: &View, orphans: &[ChunkKey]) -> Result<Vec<ChunkKey>, DfsError> {
    let mut suspects = Vec::new();
    for of_one_realm in orphans.chunk_by(|a, b| a.realm == b.realm) {
        if query::realm_has_chunks(view, of_one_realm[0].realm.of_shards())? {
            for key in of_one_realm {
                suspects.extend(query::chunk(view, *key)?.is_none().then_some(*key));
            }
        }
    }
    Ok(suspects)
}

/// While a recovery is open or the node is ahead, orphans are counted and left out. A cluster without a bucket and
/// without a chunk has none either (`registration.rs::founding_to_note`).
fn hold_back_orphans(
    view: &View,
    answer: &v1::InventoryResponse,
    compared: &mut Compared,
    is_ahead: bool,
) -> Result<Option<Unclaimed>, DfsError> {
    let (is_open, orphans) = (query::open_recovery(view)?.is_some(), &mut compared.orphans);
    if !is_open && !is_ahead {
        let counters = query::counters(view)?;
        if counters.buckets == 0 && counters.chunks == 0 {
            orphans.clear();
        }
        return Ok(None);
    }
    let (mut sum, floor) = (Unclaimed::default(), query::clock(view)?.epoch_floor);
    for entry in answer.entries.iter().take(PAGE) {
        let key = read(entry)?.key;
        // The floor may still be below the epochs of the other history, and will pass them.
        let is_young = is_ahead && entry.epoch >= floor && compared.next.is_none_or(|last| key <= last);
        if orphans.binary_search(&key).is_ok() || (is_young && query::chunk(view, key)?.is_none()) {
            sum.add(Unclaimed { copies: 1, bytes: entry.sealed_length });
        }
    }
    orphans.clear();
    Ok(Some(sum))
}

/// Asks the node itself about a batch of absent chunks, and strikes off those that it says it does not have.
async fn strike(
    manager: &ReplicaManager,
    at: &NodeAt,
    walk: &mut Walk,
    left: u64,
    view: &View,
) -> Result<PageCost, DfsError> {
    let count = walk.missing.len().min(MAX_CHUNKS_PER_BACKGROUND_COMMAND).min(left as usize);
    let keys: Vec<ChunkKey> = walk.missing.drain(..count).collect();
    walk.stage = Stage::Striking { left: left - count as u64 };
    let asked = Instant::now();
    let absent = match at.row.distrusted {
        true => disproved(manager, at, &keys).await?,
        false => manager.absent(at, &keys).await?,
    };
    let node_micros = asked.elapsed().as_micros() as u64;
    let looking = Instant::now();
    let mut changes = Vec::with_capacity(absent.len());
    for key in absent {
        // Listed before the node was asked, so what it said is newer.
        let Some(chunk) = query::chunk(view, key)? else { continue };
        if let Some(copy) = chunk.copies.iter().find(|copy| copy.holder.number == at.row.incarnation_number) {
            changes.push(location_change(&key, at, copy.epoch));
        }
    }
    // While the leader waits for the log it does not work, so this time does not count.
    let leader_micros = looking.elapsed().as_micros() as u64;
    if !changes.is_empty() {
        walk.struck += manager.propose(Kind::StrikeLocations(v1::StrikeLocations { changes })).await?.count;
    }
    Ok(PageCost { node_micros, leader_micros })
}

/// Those copies of a distrusted node that fail a second look. A last copy is doubted instead: it stays listed, and counts again
/// if the node shows all of it.
async fn disproved(
    manager: &ReplicaManager,
    at: &NodeAt,
    keys: &[ChunkKey],
) -> Result<Vec<ChunkKey>, DfsError> {
    let (mut lost, mut unproved) = (Vec::new(), Vec::new());
    for key in keys {
        match manager.probe(at, key).await? {
            ProbeOutcome::Present => {}
            ProbeOutcome::Absent | ProbeOutcome::Quarantined => lost.push(*key),
            ProbeOutcome::Unknown => unproved.push(*key),
        }
    }
    doubt(manager, at, &unproved).await?;
    Ok(lost)
}

/// Acts on what one page showed.
async fn note(
    manager: &ReplicaManager,
    at: &NodeAt,
    walk: &mut Walk,
    compared: Compared,
    touched_since: u64,
) -> Result<(), DfsError> {
    walk.after = compared.next;
    walk.is_over = compared.next.is_none();
    if walk.stage != Stage::Counting {
        walk.missing = compared.absent;
        return Ok(());
    }
    walk.listed += compared.listed;
    walk.absent += compared.absent.len() as u64;
    let room = manager.page(MAX_ABSENT_KEPT).saturating_sub(walk.missing.len());
    walk.missing.extend(compared.absent.iter().take(room));
    walk.unsettled = compared.suspicious;
    walk.unsettled.extend(compared.spare);
    walk.hand_over(manager);
    for orphans in compared.orphans.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        let kind = Kind::PurgeOrphans(v1::PurgeOrphans {
            node_id: at.node.to_string(),
            incarnation: at.incarnation.to_vec().into(),
            chunks: orphans.iter().copied().map(Into::into).collect(),
            touched_since,
        });
        let count = manager.propose(kind).await?.count;
        telemetry::orphans_found(count);
        walk.orphans += count;
    }
    Ok(())
}

fn read(entry: &v1::InventoryEntry) -> Result<FoundChunk, DfsError> {
    let key = ChunkKey::from_slices(&entry.realm_id, &entry.chunk_id)?;
    Ok(FoundChunk { key, epoch: entry.epoch, quarantined: entry.quarantined })
}
