//! How a gateway divides the memory that the setting `memory_bytes` gives it.
//!
//! At [`GATEWAY_MEMORY_BYTES`] every budget has its least size. Of what is above that, nine sixteenths go to the budgets. The
//! rest is for what grows with them and is not counted: parity shards, compressed copies of chunks, and connections.

use admission::Resources;
use dfs_types::limits::{
    GATEWAY_CACHE_BYTES, GATEWAY_CONTENT_BYTES, GATEWAY_FREE_BYTES, GATEWAY_MEMORY_BYTES, GIB,
    LINK_CONTENT_BYTES, MAX_GATEWAY_REQUESTS, MIB, PINNING_BYTES, PUBLISHING_BYTES, STRANGERS_RESERVE_BYTES,
};
use dfs_types::{DfsError, ErrorCode};

use crate::content::DOCUMENTS_BYTES;

/// By default a gateway takes one of so many parts of its control group or machine.
const DEFAULT_ONE_IN: u64 = 8;
/// More than all requests together can use.
const MAX_MEMORY_BYTES: u64 = 1024 * GIB;
/// What the requests have for themselves, in each direction.
const UNSHARED_BYTES: u64 = MAX_GATEWAY_REQUESTS * GATEWAY_FREE_BYTES;
/// The least memory for uploads with links.
const LINK_UPLOAD_BYTES: u64 = 16 * MIB;
/// The least that is left for connections and all else.
const UNCOUNTED_BYTES: u64 = 48 * MIB;

const _: () = assert!(MemoryPlan::LEAST.counted_bytes() + UNCOUNTED_BYTES <= GATEWAY_MEMORY_BYTES);

/// The sizes of a gateway's budgets, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryPlan {
    /// The setting.
    pub total: u64,
    pub uploads: u64,
    pub downloads: u64,
    /// Of anonymous callers, who take nothing from users.
    pub link_uploads: u64,
    /// For share links and published files.
    pub link_downloads: u64,
    /// Content that waits for its MD5 hash.
    pub md5_backlog: u64,
}

impl MemoryPlan {
    pub const LEAST: Self = Self::of(GATEWAY_MEMORY_BYTES);

    /// By the setting `memory_bytes`, or else by the machine.
    ///
    /// # Errors
    /// `invalid_argument` if the setting is out of range.
    pub fn new(setting: Option<u64>, machine: Resources) -> Result<Self, DfsError> {
        let default = (machine.memory_bytes / DEFAULT_ONE_IN).clamp(GATEWAY_MEMORY_BYTES, MAX_MEMORY_BYTES);
        let total = setting.unwrap_or(default / MIB * MIB);
        if !(GATEWAY_MEMORY_BYTES..=MAX_MEMORY_BYTES).contains(&total) {
            let message = format!("memory_bytes must be 512 MiB to 1 TiB, not {total} bytes");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        Ok(Self::of(total))
    }

    const fn of(total: u64) -> Self {
        let above = total - GATEWAY_MEMORY_BYTES;
        let content = GATEWAY_CONTENT_BYTES - UNSHARED_BYTES + above / 4;
        Self {
            total,
            uploads: content,
            downloads: content,
            link_uploads: LINK_UPLOAD_BYTES + above / 64,
            link_downloads: LINK_CONTENT_BYTES + above / 32,
            md5_backlog: total / 64,
        }
    }

    /// The content of all transfers. Its buffers come from the buffer pool.
    pub const fn content_bytes(&self) -> u64 {
        self.uploads + self.downloads + self.link_uploads + self.link_downloads + self.md5_backlog
    }

    /// All budgets, with the default cache.
    const fn counted_bytes(&self) -> u64 {
        self.content_bytes()
            + 2 * UNSHARED_BYTES
            + DOCUMENTS_BYTES
            + GATEWAY_CACHE_BYTES
            + STRANGERS_RESERVE_BYTES
            + ipfs_content::REMEMBERED_BYTES
            + PUBLISHING_BYTES
            + PINNING_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(setting: Option<u64>, memory_bytes: u64) -> Result<MemoryPlan, DfsError> {
        MemoryPlan::new(setting, Resources { cores: 2, memory_bytes })
    }

    #[test]
    fn the_default_is_an_eighth_of_the_machine_and_at_least_512_mib() {
        for (machine, mib, uploads_mib) in [(0, 512, 64), (GIB, 512, 64), (24 * GIB, 3072, 704)] {
            let plan = plan(None, machine).unwrap();
            assert_eq!((plan.total / MIB, plan.uploads / MIB), (mib, uploads_mib));
        }
        assert_eq!(plan(None, u64::MAX).unwrap().total, MAX_MEMORY_BYTES);
    }

    #[test]
    fn the_setting_has_a_range_and_the_budgets_fit_into_it() {
        for wrong in [0, GATEWAY_MEMORY_BYTES - 1, u64::MAX] {
            assert!(plan(Some(wrong), 24 * GIB).unwrap_err().message.contains("memory_bytes"));
        }
        for total in [600 * MIB, 4 * GIB, MAX_MEMORY_BYTES] {
            let plan = plan(Some(total), GIB).unwrap();
            // With the code 2+2, parity takes as much as the content.
            assert!(
                plan.counted_bytes() + (plan.uploads - MemoryPlan::LEAST.uploads) + UNCOUNTED_BYTES < total
            );
        }
    }
}
