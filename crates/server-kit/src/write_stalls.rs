//! Tracks a server's pending disk writes, so that it can report a disk that hangs. Such a disk returns no error and completes no
//! write, so neither error counts nor latencies show it: only the age of the oldest pending write does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A write that has been pending for so long is stalled. A busy disk that works syncs sooner.
pub const STALLED_AFTER: Duration = Duration::from_secs(3);

/// The pending writes of one disk. Clones share them. No method waits for the disk.
#[derive(Clone, Default, Debug)]
pub struct WriteStalls(Arc<Mutex<Pending>>);

#[derive(Default, Debug)]
struct Pending {
    next_id: u64,
    /// Oldest first. The threads that write bound it.
    began: BTreeMap<u64, Instant>,
}

/// Dropped when the write has returned.
#[must_use]
#[derive(Debug)]
pub struct PendingWrite {
    stalls: WriteStalls,
    id: u64,
}

impl WriteStalls {
    pub fn begin(&self) -> PendingWrite {
        let mut pending = self.pending();
        let id = pending.next_id;
        pending.next_id += 1;
        pending.began.insert(id, Instant::now());
        PendingWrite { stalls: self.clone(), id }
    }

    /// The age of the oldest pending write, if it is stalled.
    pub fn stalled_for(&self) -> Option<Duration> {
        self.stalled_at(Instant::now())
    }

    /// The same as messages carry it: 0 if no write is stalled.
    pub fn stalled_ms(&self) -> u64 {
        self.stalled_for().map_or(0, |age| age.as_millis() as u64)
    }

    fn stalled_at(&self, now: Instant) -> Option<Duration> {
        let age = now.saturating_duration_since(*self.pending().began.values().next()?);
        (age >= STALLED_AFTER).then_some(age)
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.stalls.pending().began.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hung_write_is_reported_until_it_returns_whatever_other_writes_do() {
        let (stalls, before) = (WriteStalls::default(), Instant::now());
        let hung = stalls.begin();
        drop(stalls.begin());
        let later = Instant::now() + STALLED_AFTER;
        assert_eq!(stalls.stalled_at(before + STALLED_AFTER / 2), None);
        assert!(stalls.stalled_at(later) >= Some(STALLED_AFTER));
        drop(hung);
        assert_eq!(stalls.stalled_at(later), None);
    }
}
