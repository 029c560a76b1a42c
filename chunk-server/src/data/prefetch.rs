//! What a get has its disk read ahead.
//!
//! The kernel's readahead does not know where a chunk ends, and runs on into others: at random reads of 4 MiB a disk reads 1.4 to 1.8
//! times what is asked for. A get that prefetches its own bytes triggers none. But prefetched pages are small, and take two to four
//! times the CPU. So gets prefetch only while reads wait for the disk, and leave a fast disk to the kernel.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dfs_types::limits::{KIB, MIB};

/// Shorter reads cost a seek whatever comes along with them.
const LEAST_BYTES: u64 = 256 * KIB;
/// The next batch is queued while the disk works on this one, so no seek lies between them. With whole chunks in the queue of a
/// slow disk, the last get would wait so long for its first byte that its reader gives up.
const BATCH_BYTES: u64 = 2 * MIB;
/// About a seek. An SSD or the page cache takes that long only when it is saturated.
const SLOW_READ_MICROS: u64 = 8_000;

/// How long a node's reads take: an average in which the last ones count most. Clones share it.
#[derive(Clone)]
pub struct ReadLatency {
    micros: Arc<AtomicU64>,
}

impl Default for ReadLatency {
    /// Slow, because that error costs less.
    fn default() -> Self {
        Self { micros: Arc::new(AtomicU64::new(2 * SLOW_READ_MICROS)) }
    }
}

impl ReadLatency {
    fn note(&self, took: Duration) {
        // If two reads end at once, it does no harm to lose one.
        let micros = (7 * self.micros.load(Ordering::Relaxed) + took.as_micros() as u64) / 8;
        self.micros.store(micros, Ordering::Relaxed);
    }

    fn is_slow(&self) -> bool {
        self.micros.load(Ordering::Relaxed) > SLOW_READ_MICROS
    }
}

/// Of one get.
pub struct Prefetch {
    latency: ReadLatency,
    /// Where the prefetched bytes end. None: the disk was fast when the get began.
    end: Option<u64>,
}

impl Prefetch {
    pub fn new(latency: &ReadLatency) -> Self {
        Self { latency: latency.clone(), end: latency.is_slow().then_some(0) }
    }

    /// What to prefetch before the first `length` bytes of `rest` are read.
    pub fn before_read(&mut self, rest: &Range<u64>, length: usize) -> Option<Range<u64>> {
        let start = self.end?.max(rest.start);
        if start > rest.start + length as u64 || start >= rest.end || rest.end - rest.start < LEAST_BYTES {
            return None;
        }
        // A short rest, such as the tags, comes along.
        let end = if rest.end - start < BATCH_BYTES + LEAST_BYTES { rest.end } else { start + BATCH_BYTES };
        self.end = Some(end);
        Some(start..end)
    }

    pub fn after_read(&self, length: usize, took: Duration) {
        if length as u64 >= LEAST_BYTES {
            self.latency.note(took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gets_prefetch_only_while_long_reads_are_slow() {
        let latency = ReadLatency::default();
        let prefetches_after = |reads: usize, length: u64, millis: u64| {
            let get = Prefetch::new(&latency);
            (0..reads).for_each(|_| get.after_read(length as usize, Duration::from_millis(millis)));
            Prefetch::new(&latency).before_read(&(0..MIB), MIB as usize).is_some()
        };
        assert!(prefetches_after(100, 4 * KIB, 0), "short reads say nothing");
        assert!(!prefetches_after(30, MIB, 1));
        assert!(!prefetches_after(1, MIB, 20), "a thread may have waited for a core");
        assert!(prefetches_after(4, MIB, 20));
    }
}
