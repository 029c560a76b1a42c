//! What must hold at all times. A chunk is checked whenever its rows change or a piece of it is deleted. The status and the
//! consistency of all rows cost more, and are checked every few seconds.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::limits::NODE_SUSPECT_MS;
use dfs_types::{ChunkKey, DfsError, Incarnation};
use metadata_core::invariants::check_invariants;
use metadata_core::query::{self, CopyView};
use model_check::ChunkSafety;

use crate::catalog::{self, CHUNKS};
use crate::history::Branch;
use crate::log::listing;
use crate::node::StoredCopy;
use crate::world::{State, World, sleep_ms};

const STATUS_EVERY_MS: u64 = 5_000;
const STATUSES_PER_ROW_CHECK: usize = 3;
/// After so many inventories without a copy, the leader has had the time to act on one that began after the copy was listed.
const INVENTORIES_TO_KNOW: u32 = 3;
const SILENCE_TO_KNOW_MS: u64 = NODE_SUSPECT_MS + 1_000;

pub async fn watch(world: World) {
    loop {
        for _ in 0..STATUSES_PER_ROW_CHECK {
            sleep_ms(STATUS_EVERY_MS).await;
            if let Ok(manager) = world.manager() {
                let claimed = manager.fault_tolerance(&world.view()).expect("rows decode");
                world
                    .with(|state| state.check_status(claimed.and_then(|claimed| claimed.nodes).unwrap_or(0)));
            }
        }
        world.with(State::check_rows);
    }
}

impl State {
    pub fn check_rows(&mut self) {
        if let Err(broken) = check_invariants(&self.log.rows) {
            self.fail(None, format!("the rows are inconsistent: {broken}"));
        }
    }

    pub fn safety(&self, chunk: usize) -> ChunkSafety {
        let view = self.chunk(chunk);
        let listed = view.iter().flat_map(|view| view.pieces());
        let listed = listed.filter(|(key, copy)| self.stored(*key, copy).is_some_and(StoredCopy::is_intact));
        let listed_pieces_suffice = catalog::margin(listed.map(|(key, _)| key)).is_some();
        let stored = self.nodes.iter().flat_map(|node| &node.disk);
        let stored = stored.filter(|(key, copy)| copy.is_intact() && catalog::piece(**key).chunk == chunk);
        ChunkSafety {
            is_referenced: view.as_ref().is_some_and(|view| view.wanted > 0),
            state_went_back: self.restores > 0,
            listed_pieces_suffice,
            stored_pieces_suffice: listed_pieces_suffice
                || catalog::margin(stored.map(|(key, _)| *key)).is_some(),
        }
    }

    pub fn check_chunk(&mut self, chunk: usize) {
        let safety = self.safety(chunk);
        if !safety.is_referenced && self.files.values().any(|file| file.chunks.contains(&chunk)) {
            self.fail_chunk(chunk, "a chunk of an acknowledged file has no reference");
        }
        if let Some(violation) = safety.violation().filter(|_| !self.chunks[chunk].is_forfeit) {
            self.fail_chunk(chunk, violation);
        }
    }

    /// A ticket has just deleted this copy. It may have been listed only if the disk or the state went back in time.
    pub fn check_deletion(&mut self, index: usize, key: ChunkKey, deleted: StoredCopy) {
        let (chunk, incarnation) = (catalog::piece(key).chunk, self.nodes[index].incarnation);
        let is_it = |(listed, copy): (ChunkKey, &CopyView)| {
            listed == key && copy.holder.incarnation == incarnation && copy.epoch <= deleted.epoch
        };
        if self.restores == 0 && self.chunk(chunk).is_some_and(|view| view.pieces().any(is_it)) {
            self.fail_chunk(chunk, "a ticket has deleted a listed copy");
        }
        self.check_chunk(chunk);
    }

    /// Fails with what the state lists of the chunk, and what the disks have.
    pub fn fail_chunk(&mut self, chunk: usize, violation: &str) {
        let mut stored = Vec::new();
        for node in &self.nodes {
            for (key, copy) in node.disk.iter().filter(|(key, _)| catalog::piece(**key).chunk == chunk) {
                stored.push(format!("{} on {} ({:?})", catalog::piece(*key), node.name, copy.condition));
            }
        }
        let listed = self.chunk(chunk).as_ref().map_or_else(|| "has no row".to_owned(), listing);
        self.fail(
            Some(chunk),
            format!("{violation}. c{chunk} {listed}. The disks have: {}", stored.join(", ")),
        );
    }

    /// The leader of this term has received a page of what a node has.
    pub fn inventory_arrived(
        &mut self,
        term: u64,
        request: &v1::InventoryRequest,
        inventory: &v1::InventoryResponse,
    ) -> Result<(), DfsError> {
        let incarnation = Incarnation::from_slice(&request.incarnation)?;
        let Some((number, _)) = query::node_by_incarnation(&self.log.rows, incarnation)? else {
            return Ok(());
        };
        let after = request.after.as_ref().map(ChunkKey::try_from).transpose()?;
        if after.is_some() {
            self.reach(Branch::InventoryCursor);
        }
        let mut absent = query::listed_at(&self.log.rows, number, after, request.limit as usize)?;
        // The leader compares up to the key that both pages reach.
        let last_found = inventory.entries.last().filter(|_| !inventory.end);
        let last_found =
            last_found.map(|entry| ChunkKey::from_slices(&entry.realm_id, &entry.chunk_id)).transpose()?;
        let last_listed =
            absent.last().filter(|_| absent.len() == request.limit as usize).map(|copy| copy.key);
        let is_compared = |key: ChunkKey| {
            Some(key) > after && last_found.into_iter().chain(last_listed).all(|last| key <= last)
        };
        absent.retain(|copy| is_compared(copy.key));
        absent
            .retain(|copy| !inventory.entries.iter().any(|entry| entry.chunk_id[..] == copy.key.chunk.0[..]));
        if !absent.is_empty() {
            self.reach(Branch::KnownAbsence);
        }
        if let Some(leader) = self.leader.as_mut().filter(|_| self.log.term == term) {
            let counted = absent.iter().filter(|copy| !copy.doubted).map(|copy| (incarnation, copy.key));
            let missed: BTreeMap<_, u32> =
                counted.map(|copy| (copy, leader.missed.get(&copy).map_or(1, |times| times + 1))).collect();
            leader.missed.retain(|(of, key), _| *of != incarnation || !is_compared(*key));
            leader.missed.extend(missed);
        }
        Ok(())
    }

    /// The status says that so many nodes may fail, and how many copies each chunk has. Neither may count a copy that the leader
    /// knows to be absent, and the first may not count a node that it has not heard.
    fn check_status(&mut self, may_fail: u32) {
        let Some(leader) = &self.leader else { return };
        let now = self.now_ms();
        let is_there = |(key, copy): &(ChunkKey, &CopyView)| {
            let missed = leader.missed.get(&(copy.holder.incarnation, *key));
            missed.is_none_or(|times| *times < INVENTORIES_TO_KNOW) || self.stored(*key, copy).is_some()
        };
        let is_heard = |(_, copy): &(ChunkKey, &CopyView)| {
            now < leader.heard_ms.get(&copy.holder.incarnation).unwrap_or(&leader.since_ms)
                + SILENCE_TO_KNOW_MS
        };
        let overstated = (0..CHUNKS).find_map(|chunk| {
            let view = self.chunk(chunk).filter(|view| view.wanted > 0)?;
            let there = catalog::margin(view.pieces().filter(is_there).map(|(key, _)| key));
            let heard = catalog::margin(view.pieces().filter(is_there).filter(is_heard).map(|(key, _)| key));
            if view.present as usize > there.map_or(0, |spare| spare + 1) {
                return Some((
                    chunk,
                    "the status counts a copy that the leader knows to be absent".to_owned(),
                ));
            }
            let text =
                || format!("the status says that {may_fail} nodes may fail, and the leader knows better");
            (may_fail as usize > heard.unwrap_or(0)).then(|| (chunk, text()))
        });
        if let Some((chunk, violation)) = overstated {
            self.fail_chunk(chunk, &violation);
        }
    }
}
