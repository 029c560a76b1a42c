//! Whether a state has a point of a history. Backups, change feeds and chunk servers each keep a [`HistoryMark`], and look for it
//! in the lineage of the state that answers.

use std::ops::Range;

use crate::v1::{HistoryMark, LineageSpan};

/// Digests up to this one name no entry (`rollback.proto`).
pub const UNKNOWN_DIGEST: u64 = 1;
/// By one chunk server.
pub const MAX_FOLLOWED_HISTORIES: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The state has the marked entry.
    Contained,
    /// It lacks the entry, and no later recovery accounts for that: it went back in time.
    Lost,
    /// It lacks the entry, and a recovery has gone on from a higher index.
    Superseded,
    /// The mark is older than the lineage, which has the last 64 leaders.
    Unknown,
}

impl HistoryMark {
    /// None if the lineage does not have that index.
    pub fn at(index: u64, lineage: &[LineageSpan]) -> Option<Self> {
        let span = lineage.iter().find(|span| (span.first..=span.last).contains(&index))?;
        Some(Self { index, term: span.term, leader: span.leader, digest: span.digest })
    }

    /// Of the last applied entry.
    pub fn tip(lineage: &[LineageSpan]) -> Option<Self> {
        Self::at(lineage.last()?.last, lineage)
    }

    pub fn has_author(&self) -> bool {
        self.term != 0
    }

    /// Whether both entries may be of one leadership. After a rollback the same member may lead the same term again, and only the
    /// digest of its first entry with commands differs.
    pub fn has_author_of(&self, other: &Self) -> bool {
        let digests_differ = self.digest != other.digest && self.digest.min(other.digest) > UNKNOWN_DIGEST;
        (self.term, self.leader) == (other.term, other.leader) && !digests_differ
    }

    /// `lineage` must be that of a state which has applied everything that was committed when the mark was given. A mark without
    /// an author is taken for whatever entry has its index.
    pub fn standing(&self, lineage: &[LineageSpan]) -> Standing {
        match Self::at(self.index, lineage) {
            Some(found) if !self.has_author() || self.has_author_of(&found) => Standing::Contained,
            None if lineage.first().is_none_or(|first| self.index < first.first) => Standing::Unknown,
            _ if skipped(lineage).any(|gap| gap.end > self.index) => Standing::Superseded,
            _ => Standing::Lost,
        }
    }
}

/// The indexes that recoveries have skipped.
pub fn skipped(lineage: &[LineageSpan]) -> impl Iterator<Item = Range<u64>> + Clone {
    lineage.windows(2).map(|pair| pair[0].last.saturating_add(1)..pair[1].first).filter(|gap| !gap.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(term: u64, first: u64, last: u64, digest: u64) -> LineageSpan {
        LineageSpan { term, leader: 7, first, last, digest }
    }

    #[test]
    fn a_position_that_is_reached_again_is_not_the_same_point() {
        let (first, recovered) = (span(1, 1, 9, 11), span(900, 900, 905, 99));
        let mark = HistoryMark::tip(&[first, span(2, 10, 20, 22)]).unwrap();
        for (lineage, standing) in [
            (vec![first, span(2, 10, 25, 22), span(3, 26, 30, 33)], Standing::Contained),
            (vec![first, span(2, 10, 20, 22), recovered], Standing::Contained),
            (vec![span(2, 10, 30, UNKNOWN_DIGEST)], Standing::Contained),
            (vec![first, span(2, 10, 15, 22)], Standing::Lost),
            (vec![first, span(2, 10, 30, 23)], Standing::Lost),
            (vec![first, span(3, 10, 30, 33)], Standing::Lost),
            (vec![first, recovered], Standing::Superseded),
            (vec![first, span(2, 10, 30, 23), recovered], Standing::Superseded),
            (vec![recovered], Standing::Unknown),
            (vec![], Standing::Unknown),
        ] {
            assert_eq!(mark.standing(&lineage), standing, "{lineage:?}");
        }
        let after_recovery = HistoryMark::tip(&[first, recovered]).unwrap();
        assert_eq!(after_recovery.standing(&[first]), Standing::Lost, "the old disk has returned");
    }
}
