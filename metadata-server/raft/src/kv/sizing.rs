//! What of RocksDB's tuning follows the machine. Two cores and the default cache get the usual values, and a small disk
//! gets smaller ones.

use dfs_types::limits::{BLOCK_CACHE_BYTES, GIB};

/// A snapshot flushes after 256 MiB of log at the latest, so larger buffers would stay empty.
const MAX_BUFFER_FACTOR: usize = 8;
/// The default reserve of a disk of this size holds the flushes and compactions of the usual sizes (`space/thresholds.rs`).
const USUAL_DISK_BYTES: u64 = 4 * GIB;
/// With a larger divisor, one entry would fill a write buffer of the log.
const MAX_DIVISOR: u64 = 32;
/// The default reserve grows by what one more multiple of the buffers needs with each so many bytes of disk.
const DISK_BYTES_PER_FACTOR: u64 = 16 * GIB;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sizing {
    /// Flushes and compactions at once.
    pub background_jobs: i32,
    /// Threads that share one large compaction.
    pub subcompactions: u32,
    /// The state's write buffers, first level and blob files are so many times their least size.
    pub buffer_factor: usize,
    /// Tables of rows grow by this from level to level. One large compaction would hold up the few jobs of a small machine.
    pub table_multiplier: i32,
    /// Write buffers, levels and files of both databases are one part in so many of their usual size.
    divisor: usize,
}

impl Sizing {
    pub fn new(cores: usize, block_cache_bytes: usize) -> Self {
        Self {
            background_jobs: (cores / 2).clamp(2, 16) as i32,
            subcompactions: (cores / 8).clamp(1, 4) as u32,
            buffer_factor: (block_cache_bytes / BLOCK_CACHE_BYTES as usize).clamp(1, MAX_BUFFER_FACTOR),
            table_multiplier: if cores > 2 { 2 } else { 1 },
            divisor: 1,
        }
    }

    /// Limits it, so that flushes and compactions fit into the default reserve of a disk with so many bytes.
    pub fn on_disk(self, total: u64) -> Self {
        let divisor = USUAL_DISK_BYTES.div_ceil(total.max(1)).min(MAX_DIVISOR) as usize;
        match (total / DISK_BYTES_PER_FACTOR) as usize {
            0 => Self { divisor, ..Self::new(1, 0) },
            most => Self { buffer_factor: self.buffer_factor.min(most), ..self },
        }
    }

    /// The size that stands for `usual` on this disk.
    pub fn fit(&self, usual: usize) -> usize {
        usual / self.divisor
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_follow_the_cores_and_buffers_the_cache() {
        let least = Sizing {
            background_jobs: 2,
            subcompactions: 1,
            buffer_factor: 1,
            table_multiplier: 1,
            divisor: 1,
        };
        assert_eq!([Sizing::new(1, 8 << 20), Sizing::new(2, 128 << 20)], [least; 2]);
        assert_eq!(Sizing::new(2, 512 << 20), Sizing { buffer_factor: 4, ..least });
        assert_eq!(Sizing::new(8, 128 << 20), Sizing { background_jobs: 4, table_multiplier: 2, ..least });
        let most = Sizing {
            background_jobs: 16,
            subcompactions: 4,
            buffer_factor: 8,
            table_multiplier: 2,
            divisor: 1,
        };
        assert_eq!([Sizing::new(32, 1 << 30), Sizing::new(256, usize::MAX)], [most; 2]);
    }

    #[test]
    fn a_small_disk_limits_all_sizes() {
        let large = Sizing::new(32, 1 << 30);
        assert_eq!(large.on_disk(1000 * GIB), large);
        assert_eq!(large.on_disk(40 * GIB), Sizing { buffer_factor: 2, ..large });
        assert_eq!(large.on_disk(4 * GIB), Sizing::new(2, 128 << 20));
        assert_eq!([GIB, GIB / 4, 0].map(|total| large.on_disk(total).fit(64)), [16, 4, 2]);
    }
}
