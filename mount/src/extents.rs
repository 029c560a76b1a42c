//! Which ranges of a file were written, and where their bytes are in its spool file. Pure.

use std::collections::BTreeMap;

/// The range `[start, end)` of the file lies at `at` in the spool file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Extent {
    pub start: u64,
    pub end: u64,
    pub at: u64,
}

impl Extent {
    fn clip(self, start: u64, end: u64) -> Self {
        let start = start.max(self.start);
        Self { start, end: end.min(self.end), at: self.at + (start - self.start) }
    }
}

/// By their start. No two overlap, and none is empty.
#[derive(Default)]
pub(crate) struct Extents(BTreeMap<u64, Extent>);

impl Extents {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The written parts of `[start, end)`, in order.
    pub fn within(&self, start: u64, end: u64) -> impl Iterator<Item = Extent> + '_ {
        self.overlapping(start, end).map(move |extent| extent.clip(start, end))
    }

    /// The shortest range that has all bytes of `[start, end)` that were not written.
    pub fn unwritten(&self, start: u64, end: u64) -> Option<(u64, u64)> {
        let written: Vec<_> = self.within(start, end).collect();
        let from = written.iter().fold(start, |from, next| if next.start == from { next.end } else { from });
        let to = written.iter().rfold(end, |to, next| if next.end == to { next.start } else { to });
        (from < to).then_some((from, to))
    }

    pub fn insert(&mut self, new: Extent) {
        self.remove(new.start, new.end);
        if new.start < new.end {
            self.0.insert(new.start, new);
        }
    }

    pub fn remove(&mut self, start: u64, end: u64) {
        for old in self.overlapping(start, end).collect::<Vec<_>>() {
            self.0.remove(&old.start);
            if old.start < start {
                self.0.insert(old.start, old.clip(0, start));
            }
            if end < old.end {
                self.0.insert(end, old.clip(end, u64::MAX));
            }
        }
    }

    fn overlapping(&self, start: u64, end: u64) -> impl Iterator<Item = Extent> + '_ {
        let before = self.0.range(..start).next_back();
        let candidates = before.into_iter().chain(self.0.range(start..end.max(start)));
        candidates.map(|(_, extent)| *extent).filter(move |extent| start < end && start < extent.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_splits_what_it_covers() {
        let mut extents = Extents::default();
        extents.insert(Extent { start: 10, end: 30, at: 100 });
        extents.insert(Extent { start: 15, end: 20, at: 200 });
        let found: Vec<_> = extents.within(12, 25).map(|one| (one.start, one.end, one.at)).collect();
        assert_eq!(found, [(12, 15, 102), (15, 20, 200), (20, 25, 110)]);
        assert_eq!(extents.unwritten(10, 30), None);
        assert_eq!(extents.unwritten(12, 40), Some((30, 40)));
        assert_eq!(extents.unwritten(0, 25), Some((0, 10)));
        assert_eq!(extents.unwritten(0, 40), Some((0, 40)));
        assert_eq!(extents.unwritten(40, 20), None);
    }
}
