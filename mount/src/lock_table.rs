//! The locks that the programs of one mount hold on one file, by the rules of Linux. Pure.

use crate::store::LockMode;

/// The last byte of a lock that reaches to the end of its file.
pub(crate) const LAST_BYTE: u64 = i64::MAX as u64;

/// Locks of the two kinds do not see each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LockOwner {
    /// An open file.
    Flock(u64),
    /// A process, or an open file for `F_OFD_SETLK`.
    Posix(u64),
}

impl LockOwner {
    pub fn is_flock(self) -> bool {
        matches!(self, Self::Flock(_))
    }
}

/// Bytes of a file, for one owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LockRange {
    pub owner: LockOwner,
    pub first: u64,
    pub last: u64,
}

impl LockRange {
    pub fn whole(owner: LockOwner) -> Self {
        Self { owner, first: 0, last: LAST_BYTE }
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    fn touches(&self, other: &Self) -> bool {
        self.first <= other.last.saturating_add(1) && other.first <= self.last.saturating_add(1)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lock {
    pub range: LockRange,
    pub mode: LockMode,
    /// Through which it was taken. Its release ends the lock.
    pub handle: u64,
    pub pid: u32,
}

#[derive(Default)]
pub(crate) struct LockTable(Vec<Lock>);

impl LockTable {
    /// A lock of another owner that is in the way.
    pub fn conflict(&self, wanted: &Lock) -> Option<Lock> {
        self.0.iter().copied().find(|held| {
            let (theirs, ours) = (held.range, wanted.range);
            theirs.owner != ours.owner
                && theirs.owner.is_flock() == ours.owner.is_flock()
                && theirs.overlaps(&ours)
                && held.mode.max(wanted.mode) == LockMode::Exclusive
        })
    }

    /// Replaces what its owner has in that range.
    pub fn insert(&mut self, mut lock: Lock) {
        let own = lock.range;
        self.remove(own);
        self.0.retain(|held| {
            let joins = held.range.owner == own.owner && held.mode == lock.mode && held.range.touches(&own);
            if joins {
                lock.range.first = lock.range.first.min(held.range.first);
                lock.range.last = lock.range.last.max(held.range.last);
            }
            !joins
        });
        self.0.push(lock);
    }

    pub fn remove(&mut self, range: LockRange) {
        let mut rest = Vec::new();
        self.0.retain(|held| {
            let is_hit = held.range.owner == range.owner && held.range.overlaps(&range);
            if is_hit && held.range.first < range.first {
                rest.push(Lock { range: LockRange { last: range.first - 1, ..held.range }, ..*held });
            }
            if is_hit && range.last < held.range.last {
                rest.push(Lock { range: LockRange { first: range.last + 1, ..held.range }, ..*held });
            }
            !is_hit
        });
        self.0.extend(rest);
    }

    pub fn remove_handle(&mut self, handle: u64) {
        self.0.retain(|held| held.handle != handle);
    }

    /// What the file needs in the cluster.
    pub fn mode(&self) -> Option<LockMode> {
        self.0.iter().map(|held| held.mode).max()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Lock> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_agrees_with_a_mode_for_each_byte_and_owner() {
        const BYTES: usize = 12;
        let owners = [LockOwner::Posix(1), LockOwner::Posix(2), LockOwner::Flock(1)];
        let (mut table, mut bytes) = (LockTable::default(), [[None; BYTES]; 3]);
        let mut below = crate::tests::seeded(1);
        for step in 0..5000 {
            let (index, first) = (below(3), below(BYTES));
            let last = first + below(BYTES - first);
            let range = LockRange { owner: owners[index], first: first as u64, last: last as u64 };
            let mode = [None, Some(LockMode::Shared), Some(LockMode::Exclusive)][below(3)];
            if let Some(mode) = mode {
                let wanted = Lock { range, mode, handle: 2, pid: 0 };
                let excludes = |held: &LockMode| mode.max(*held) == LockMode::Exclusive;
                let is_taken = index < 2 && bytes[1 - index][first..=last].iter().flatten().any(excludes);
                assert_eq!(table.conflict(&wanted).is_some(), is_taken, "step {step}");
                if is_taken {
                    continue;
                }
                table.insert(wanted);
            } else {
                table.remove(range);
            }
            bytes[index][first..=last].fill(mode);
            assert_eq!(table.mode(), bytes.iter().flatten().flatten().copied().max(), "step {step}");
            let runs = bytes.iter().flat_map(|modes| modes.chunk_by(PartialEq::eq));
            assert_eq!(table.iter().count(), runs.filter(|run| run[0].is_some()).count(), "step {step}");
        }
    }
}
