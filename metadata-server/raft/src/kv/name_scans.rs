//! Scans of heads and of the name index, which seek past long runs of tombstones.
//!
//! An iterator of RocksDB steps over each tombstone, in the memtable too, until a compaction has carried it to the last level.
//! So a scan here gives up after a few, and goes on behind the run if `empty_ranges.rs` knows its end. Otherwise it walks the
//! run once, and notes it there. To spare the first list that walk, the keys that apply deletes are sampled, and
//! `reclaim.rs` scans from the samples in the background.

use std::sync::{Mutex, MutexGuard, PoisonError};

use metadata_core::kv::{KvError, KvPair, Space, WriteSet};
use metadata_core::rows::Kind;

use super::empty_ranges::{EmptyRanges, RangeReader, Stretch, Writing};

const KINDS: [Kind; 3] = [Kind::Head, Kind::LiveName, Kind::MarkedName];
/// Tombstones and replaced rows before a scan gives up. So many steps cost about as much as a new iterator.
const MOST_SKIPPED_KEYS: u64 = 64;
/// One of so many deleted keys is a sample.
const DELETES_PER_SAMPLE: u64 = 128;
const MOST_SAMPLES: usize = 2048;

/// The rows that an iterator has found.
pub(super) struct Scanned {
    pub rows: Vec<KvPair>,
    /// It has met too many tombstones behind the last of them.
    pub gave_up: bool,
}

/// Scans `from`, `to`, with a limit of rows, and of keys that are skipped in a row.
pub(super) type ReadRows<'a> = dyn Fn(&[u8], &[u8], usize, Option<u64>) -> Result<Scanned, KvError> + 'a;

#[derive(Default)]
pub(super) struct NameScans {
    ranges: EmptyRanges,
    samples: Mutex<Samples>,
}

#[derive(Default)]
struct Samples {
    deleted: [u64; KINDS.len()],
    new: Vec<Vec<u8>>,
    /// Each sample is used twice, because its run may still have been growing at the first time.
    used_once: Vec<Vec<u8>>,
}

/// Whether a scan of the state with these bounds finds only rows of one of these kinds.
pub(super) fn is_of_names(from: &[u8], to: &[u8]) -> bool {
    Kind::of(from).is_some_and(|kind| KINDS.contains(&kind) && *to <= [kind as u8 + 1][..])
}

impl NameScans {
    fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// To be called before the snapshot or iterator is made that it is for.
    pub fn reader(&self) -> RangeReader {
        self.ranges.reader()
    }

    /// To be called before `writes` are written. The result is held until they are.
    pub fn writing(&self, writes: &WriteSet) -> Option<Writing<'_>> {
        let of_kind = |kind: Kind| writes.range(Space::State, &[kind as u8], &[kind as u8 + 1]);
        let mut written = KINDS.into_iter().flat_map(of_kind).peekable();
        written.peek()?;
        let mut samples = self.samples();
        for (index, kind) in KINDS.into_iter().enumerate() {
            for (key, _) in of_kind(kind).filter(|(_, value)| value.is_none()) {
                samples.deleted[index] += 1;
                if samples.deleted[index].is_multiple_of(DELETES_PER_SAMPLE)
                    && samples.new.len() < MOST_SAMPLES
                {
                    samples.new.push(key.to_vec());
                }
            }
        }
        drop(samples);
        Some(self.ranges.writing(written.filter_map(|(key, value)| value.map(|_| key))))
    }

    /// Deleted keys, in order. A scan for one row from each of them finds the runs of tombstones that are new.
    pub fn take_samples(&self) -> Vec<Vec<u8>> {
        let mut samples = self.samples();
        let new = std::mem::take(&mut samples.new);
        let mut keys = std::mem::replace(&mut samples.used_once, new.clone());
        keys.extend(new);
        keys.sort_unstable();
        keys
    }
}

/// The rows with `from <= key < to`, at most `limit`. `read` reads the state of `reader`.
pub(super) fn scan(
    reader: &RangeReader,
    (from, to, limit): (&[u8], &[u8], usize),
    read: &ReadRows<'_>,
) -> Result<Vec<KvPair>, KvError> {
    let Scanned { mut rows, mut gave_up } = read(from, to, limit, Some(MOST_SKIPPED_KEYS))?;
    if !gave_up {
        return Ok(rows);
    }
    let behind_last = |rows: &[KvPair]| rows.last().map(|(key, _)| [&key[..], &[0]].concat());
    let mut at = behind_last(&rows).unwrap_or_else(|| from.to_vec());
    while rows.len() < limit && *at < *to {
        let found = match reader.stretch(&at) {
            Stretch::EmptyUntil(end) => {
                at = end;
                continue;
            }
            Stretch::UnknownUntil(end) if gave_up => {
                let end = end.as_deref().map_or(to, |end| end.min(to));
                let first = read(&at, end, 1, None)?.rows;
                reader.found_empty(&at, first.first().map_or(end, |(key, _)| key));
                // Until a row is found, the run goes on. Names that were put into it and deleted again leave many small gaps.
                (at, gave_up) = (end.to_vec(), first.is_empty());
                first
            }
            Stretch::UnknownUntil(_) => {
                let scanned = read(&at, to, limit - rows.len(), Some(MOST_SKIPPED_KEYS))?;
                if !scanned.gave_up {
                    rows.extend(scanned.rows);
                    break;
                }
                gave_up = true;
                scanned.rows
            }
        };
        at = behind_last(&found).unwrap_or(at);
        rows.extend(found);
    }
    Ok(rows)
}
