//! The lineage of a state: which leader wrote which of its entries. Two members compare theirs to find a fork.
//!
//! Log ids alone cannot show one. A majority that went back in time may elect the same leader in the same term again, which then
//! writes other entries under the same ids. So each leader's first entry with commands is named by its digest. A leader does not
//! lead on after a restart, so that digest stands for all of its later entries.
//!
//! The lineage is a row of the state, so it outlasts purges of the log and travels with snapshots. The row is written in the batch
//! of the entry that begins a span. Release 0.10 does not update it, and a row that it has outdated is dropped.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_proto::v1::{self, LineageSpan};
use openraft::EntryPayload;
use prost::Message;

use crate::kv::StateDb;
use crate::types::{Entry, LogId, log_id};

pub(super) const ROW: &[u8] = b"lineage";
/// Two for each leader; about 4 KiB. An older fork is seen only if it has put terms out of order.
const MAX_SPANS: usize = 128;
/// Digests that name no entry.
const NO_COMMANDS: u64 = 0;
const UNKNOWN: u64 = 1;

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Lineage(Vec<LineageSpan>);

/// The lineage of the running state. Clones share it.
#[derive(Clone, Default)]
pub struct SharedLineage(Arc<Mutex<Lineage>>);

impl SharedLineage {
    pub fn lock(&self) -> MutexGuard<'_, Lineage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lineage {
    /// Of a database that has applied `applied`.
    pub fn load(db: &StateDb, applied: Option<LogId>) -> Self {
        applied.map_or_else(Self::default, |id| {
            Self::from_row(&db.row(ROW).ok().flatten().unwrap_or_default(), id)
        })
    }

    fn from_row(row: &[u8], applied: LogId) -> Self {
        let (mut spans, tip) = (v1::Lineage::decode(row).unwrap_or_default().spans, span(applied, UNKNOWN));
        match spans.last_mut() {
            Some(last)
                if leader(last) == leader(&tip) && (last.digest != NO_COMMANDS || last.last == tip.last) =>
            {
                last.last = tip.last;
                Self(spans)
            }
            _ => Self(vec![tip]),
        }
    }

    pub(super) fn to_row(&self) -> Vec<u8> {
        self.message(NO_COMMANDS).encode_to_vec()
    }

    /// The lineage after `entry`, if the row must be written for it.
    pub(super) fn changed_by(&self, entry: &Entry) -> Option<Self> {
        let mut new = span(entry.log_id, NO_COMMANDS);
        let current = self.0.last().filter(|last| leader(last) == leader(&new));
        if current.is_some_and(|last| last.digest != NO_COMMANDS) {
            return None;
        }
        new.digest = digest(entry);
        let mut next = self.clone();
        match current.is_some() && new.digest == NO_COMMANDS {
            true => next.extend_to(new.last),
            false => next.0.push(new),
        }
        next.0.drain(..next.0.len().saturating_sub(MAX_SPANS));
        Some(next)
    }

    pub(super) fn extend_to(&mut self, index: u64) {
        if let Some(last) = self.0.last_mut() {
            last.last = index;
        }
    }

    pub fn spans(&self) -> &[LineageSpan] {
        &self.0
    }

    /// The newest digest. A member that has it too need not send the spans before it.
    pub fn known_span(&self) -> u64 {
        self.0.iter().map(|span| span.digest).rfind(|digest| *digest > UNKNOWN).unwrap_or(NO_COMMANDS)
    }

    fn position_of(&self, digest: u64) -> Option<usize> {
        self.0.iter().rposition(|span| digest > UNKNOWN && span.digest == digest)
    }

    pub fn message(&self, known_span: u64) -> v1::Lineage {
        let from = self.position_of(known_span).unwrap_or(0);
        v1::Lineage { spans: self.0[from..].to_vec(), partial: from > 0 }
    }

    /// False if `other` leaves out spans that this lineage may not share.
    pub fn is_comparable(&self, other: &v1::Lineage) -> bool {
        !other.partial || other.spans.first().is_some_and(|span| self.position_of(span.digest).is_some())
    }

    /// Whether a log with `prev` and `entries` has something else in the place of an applied entry.
    pub fn is_contradicted_by(&self, prev: Option<LogId>, entries: &[Entry]) -> bool {
        let applied = applied_index(&self.0);
        let entries = &entries[..entries.partition_point(|entry| entry.log_id.index <= applied)];
        let mut offered = entries.iter().map(|entry| {
            let begins_span = self.0.iter().any(|span| span.first == entry.log_id.index);
            span(entry.log_id, if begins_span { digest(entry) } else { UNKNOWN })
        });
        prev.is_some_and(|prev| contradicts(&self.0, prev))
            || offered.any(|offered| fork_point(&self.0, &[offered]).is_some())
    }
}

pub fn applied_index(spans: &[LineageSpan]) -> u64 {
    spans.last().map_or(0, |span| span.last)
}

pub fn last_applied(spans: &[LineageSpan]) -> Option<LogId> {
    spans.last().map(|span| log_id(span.term, span.leader, span.last))
}

/// Whether a member with these spans has applied something else in the place of the entry `id`.
pub fn contradicts(spans: &[LineageSpan], id: LogId) -> bool {
    id.index <= applied_index(spans) && fork_point(spans, &[span(id, UNKNOWN)]).is_some()
}

/// Some if each has applied an entry that the other never will: the index of the last one that both can have.
pub fn fork_point(one: &[LineageSpan], other: &[LineageSpan]) -> Option<u64> {
    let [one, other] = [one, other].map(|spans| &spans[spans.len().saturating_sub(MAX_SPANS)..]);
    let skipped = |by: &[LineageSpan], had: &[LineageSpan]| {
        let has_entry_in =
            |(from, to): &(u64, u64)| had.iter().any(|span| span.last >= *from && span.first < *to);
        gaps(by).find(has_entry_in).map(|(from, _)| from)
    };
    let conflicts = one.iter().flat_map(|a| other.iter().filter_map(move |b| conflict(a, b)));
    conflicts.chain(skipped(one, other)).chain(skipped(other, one)).min().map(|index| index.saturating_sub(1))
}

/// Whether a state without buckets gives way to a group that was recovered later, as the other new servers do after a restore.
pub fn is_superseded(own: &[LineageSpan], founding: Option<&v1::Founding>, by: &[LineageSpan]) -> bool {
    founding.is_none_or(|founding| !founding.has_buckets) && gaps(by).any(|(_, to)| to > applied_index(own))
}

/// The ranges of indexes that recoveries have skipped, without their ends.
fn gaps(spans: &[LineageSpan]) -> impl Iterator<Item = (u64, u64)> {
    spans
        .windows(2)
        .map(|pair| (pair[0].last.saturating_add(1), pair[1].first))
        .filter(|(from, to)| from < to)
}

/// An index at which logs with these spans differ.
fn conflict(a: &LineageSpan, b: &LineageSpan) -> Option<u64> {
    let (earlier, later) = if (leader(a), a.first) <= (leader(b), b.first) { (a, b) } else { (b, a) };
    let differ =
        leader(a) != leader(b) || (a.digest != b.digest && a.digest != UNKNOWN && b.digest != UNKNOWN);
    (differ && earlier.last >= later.first).then_some(later.first)
}

fn leader(span: &LineageSpan) -> (u64, u64) {
    (span.term, span.leader)
}

fn span(id: LogId, digest: u64) -> LineageSpan {
    LineageSpan {
        term: id.leader_id.term,
        leader: id.leader_id.node_id,
        first: id.index,
        last: id.index,
        digest,
    }
}

fn digest(entry: &Entry) -> u64 {
    let EntryPayload::Normal(data) = &entry.payload else { return NO_COMMANDS };
    let (mut hasher, mut bytes) = (blake3::Hasher::new(), [0; 8]);
    for number in [entry.log_id.leader_id.term, entry.log_id.leader_id.node_id, entry.log_id.index] {
        hasher.update(&number.to_be_bytes());
    }
    hasher.update(&data.bytes).finalize_xof().fill(&mut bytes);
    u64::from_be_bytes(bytes).max(UNKNOWN + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::EntryData;

    /// A digit is the first entry of that term, a letter an entry with commands, and a dot a skipped index.
    fn log(text: &str) -> Vec<Entry> {
        let mut term = 0;
        let entries = text.chars().zip(1..).filter(|(sign, _)| *sign != '.').map(|(sign, index)| {
            term = sign.to_digit(10).map_or(term, u64::from);
            let data = EntryData::new(&v1::Entry { format: sign.into(), commands: vec![] }, Arc::default());
            let payload =
                if sign.is_ascii_digit() { EntryPayload::Blank } else { EntryPayload::Normal(data) };
            Entry { log_id: log_id(term, 7, index), payload }
        });
        entries.collect()
    }

    /// As after a restart at each entry. Those at the indexes `by_older` are applied by a release that writes no row.
    fn applied(text: &str, by_older: std::ops::Range<u64>) -> Lineage {
        let (mut lineage, mut row) = (Lineage::default(), Vec::new());
        for entry in log(text) {
            if let Some(next) = lineage.changed_by(&entry).filter(|_| !by_older.contains(&entry.log_id.index))
            {
                row = next.to_row();
            }
            lineage = Lineage::from_row(&row, entry.log_id);
        }
        lineage
    }

    #[test]
    fn a_fork_is_found_whatever_the_terms() {
        for (one, other, after) in [
            ("1ab", "1abc2d", None),
            ("", "1a", None),
            ("1a2", "1a2b", None),
            ("1ab", "1ab...9c", None),
            ("1abcd", "1a2", Some(2)),
            ("1abc", "1a2wxyz", Some(2)),
            ("1a3b4c", "1a2x", Some(2)),
            ("1a2bc", "1a2xc", Some(3)),
            ("1a2b3cd", "1a2b4x", Some(4)),
            ("1abc", "1ab...9c", Some(3)),
        ] {
            let (a, b) = (applied(one, 0..0), applied(other, 0..0));
            for (own, theirs, their_log) in [(&a, &b, other), (&b, &a, one)] {
                let sent = theirs.message(own.known_span());
                assert!(own.is_comparable(&sent));
                assert_eq!(fork_point(own.spans(), &sent.spans), after, "{one} and {other}");
                if !other.contains('.') {
                    assert_eq!(
                        own.is_contradicted_by(None, &log(their_log)),
                        after.is_some(),
                        "{one} and {other}"
                    );
                }
            }
        }
    }

    #[test]
    fn one_history_never_forks_whichever_part_an_older_release_applied() {
        let text = "1ab22c34de..9f";
        let whole = applied(text, 0..0);
        for length in 0..=text.len() {
            for (from, to) in (0..16).flat_map(|from| (from..16).map(move |to| (from, to))) {
                let part = applied(&text[..length], from..to);
                assert_eq!(fork_point(part.spans(), whole.spans()), None, "{length}, {from}..{to}");
                assert!(!part.is_contradicted_by(None, &log(text)), "{length}, {from}..{to}");
            }
        }
    }
}
