//! What of RocksDB's tuning follows the machine. Two cores and the default cache get the smallest values.

use dfs_types::limits::BLOCK_CACHE_BYTES;

/// A snapshot flushes after 256 MiB of log at the latest, so larger buffers would stay empty.
const MAX_BUFFER_FACTOR: usize = 8;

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
}

impl Sizing {
    pub fn new(cores: usize, block_cache_bytes: usize) -> Self {
        Self {
            background_jobs: (cores / 2).clamp(2, 16) as i32,
            subcompactions: (cores / 8).clamp(1, 4) as u32,
            buffer_factor: (block_cache_bytes / BLOCK_CACHE_BYTES as usize).clamp(1, MAX_BUFFER_FACTOR),
            table_multiplier: if cores > 2 { 2 } else { 1 },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_follow_the_cores_and_buffers_the_cache() {
        let least = Sizing { background_jobs: 2, subcompactions: 1, buffer_factor: 1, table_multiplier: 1 };
        assert_eq!([Sizing::new(1, 8 << 20), Sizing::new(2, 128 << 20)], [least; 2]);
        assert_eq!(Sizing::new(2, 512 << 20), Sizing { buffer_factor: 4, ..least });
        assert_eq!(Sizing::new(8, 128 << 20), Sizing { background_jobs: 4, table_multiplier: 2, ..least });
        let most = Sizing { background_jobs: 16, subcompactions: 4, buffer_factor: 8, table_multiplier: 2 };
        assert_eq!([Sizing::new(32, 1 << 30), Sizing::new(256, usize::MAX)], [most; 2]);
    }
}
