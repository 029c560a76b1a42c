//! The result of a walk over all chunks for their fault tolerance (`workers/census.rs`), and what of it still holds.
//!
//! Invariant: as of `position`, each chunk that the walk has passed or that was written since it began is either in `weak`, or
//! has at least `least` on the disks in `counted_on`. So a census can be too low, and never too high.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::{ChunkKey, DfsError, MonotonicMillis, Position};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::tolerance::{DiskLabels, ReadableDisks, Tolerance};

use super::registry::NodeRegistry;
use crate::ReplicaManager;

#[derive(Clone, Debug)]
pub struct Census {
    pub began: MonotonicMillis,
    position: Position,
    least: Option<Tolerance>,
    /// Every disk on which the walk counted.
    counted_on: BTreeSet<(u32, DiskLabels)>,
    /// Chunks that a write has left below `least`. A busy cluster always has some that repair is about to complete, and they must
    /// not lower the figure until the next walk.
    weak: BTreeMap<ChunkKey, Tolerance>,
    /// There were too many of them, so only another walk shows when they have recovered.
    pub was_lowered: bool,
}

impl Census {
    pub fn new(began: MonotonicMillis, position: Position) -> Self {
        Self {
            began,
            position,
            least: None,
            counted_on: BTreeSet::new(),
            weak: BTreeMap::new(),
            was_lowered: false,
        }
    }

    /// With the chunks that were written up to this view. None: it is no longer known which they are.
    pub fn caught_up(
        mut self,
        manager: &ReplicaManager,
        kv: &dyn KvRead,
        disks: &ReadableDisks,
    ) -> Result<Option<Self>, DfsError> {
        let position = query::applied(kv)?.max(self.position);
        let Some(written) = manager.log.chunks_written(self.position, position) else { return Ok(None) };
        self.position = position;
        if written.is_empty() {
            return Ok(Some(self));
        }
        self.add(None, disks);
        // Also on the disks that are away, which `still_holds` takes off until they are back.
        let counted_on: ReadableDisks = self.counted_on.iter().cloned().chain(disks.clone()).collect();
        for key in written {
            let tolerance = query::tolerance_of_chunk(kv, key, &counted_on)?;
            self.update(key, tolerance, manager.page(query::TOLERANCE_PAGE));
        }
        Ok(Some(self))
    }

    fn update(&mut self, key: ChunkKey, tolerance: Option<Tolerance>, max_weak: usize) {
        let lowered = |least: Option<Tolerance>, by| Tolerance::least(least.into_iter().chain([by]));
        match tolerance {
            Some(tolerance) if lowered(self.least, tolerance) != self.least => {
                self.weak.insert(key, tolerance)
            }
            _ => self.weak.remove(&key),
        };
        if self.weak.len() > max_weak
            && let Some(best) =
                self.weak.values().max_by_key(|one| (one.nodes, one.machines, one.disks, one.zones))
        {
            let least = lowered(self.least, *best);
            self.weak.retain(|_, tolerance| lowered(least, *tolerance) != least);
            self.was_lowered |= least != self.least;
            self.least = least;
        }
    }

    /// [`Self::still_holds`] says nothing about these.
    pub fn weak_chunks(&self) -> impl Iterator<Item = ChunkKey> {
        self.weak.keys().copied()
    }

    /// Adds the figures of a page, and the disks that were readable then.
    pub fn add(&mut self, least: Option<Tolerance>, disks: &ReadableDisks) {
        self.least = Tolerance::least(self.least.into_iter().chain(least));
        self.counted_on.extend(disks.clone());
    }

    /// Disks that went away since are taken off at once, because the next walk may take hours.
    pub fn still_holds(&self, disks: &ReadableDisks) -> Option<Tolerance> {
        let gone = self.counted_on.iter().filter(|(number, labels)| disks.get(number) != Some(labels));
        let gone: Vec<&DiskLabels> = gone.map(|(_, labels)| labels).collect();
        self.least.map(|least| least.after_losing(&gone))
    }
}

impl NodeRegistry {
    /// The last complete one under this leadership.
    pub fn census(&self) -> Option<Census> {
        self.lock().census.clone()
    }

    pub fn set_census(&self, census: Option<Census>) {
        self.lock().census = census;
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    fn figures(n: u32) -> Option<Tolerance> {
        Some(Tolerance { nodes: n, disks: n, machines: n, zones: 0 })
    }

    #[test]
    fn a_few_weak_chunks_count_until_their_repair_and_many_until_the_next_walk() {
        let (mut census, disks) = (Census::new(0, Position::ZERO), ReadableDisks::new());
        census.add(figures(2), &disks);
        let mut write = |chunk, spare| {
            census.update(ChunkKey::new(RealmId([0; 16]), ChunkId([chunk; 32])), figures(spare), 2);
            (census.still_holds(&disks).unwrap().nodes, census.weak_chunks().count(), census.was_lowered)
        };
        assert_eq!([write(1, 0), write(1, 2)], [(2, 1, false), (2, 0, false)]);
        assert_eq!([write(1, 0), write(2, 1), write(3, 1)], [(2, 1, false), (2, 2, false), (1, 1, true)]);
        assert_eq!(write(1, 2), (1, 0, true));
    }

    #[test]
    fn a_disk_that_went_away_counts_before_the_next_walk() {
        let disk = |n: u32| {
            (
                n,
                DiskLabels {
                    device: n.to_string(),
                    machine: n.to_string(),
                    domain: n.to_string(),
                    zone: String::new(),
                },
            )
        };
        let mut census = Census::new(0, Position::ZERO);
        census.add(figures(2), &[1, 2, 3].map(disk).into());
        census.add(figures(3), &[1, 2, 3, 4].map(disk).into());
        assert_eq!(census.still_holds(&[1, 2, 3, 4, 5].map(disk).into()), figures(2));
        assert_eq!(census.still_holds(&[1, 2, 3, 5].map(disk).into()), figures(1));
    }
}
