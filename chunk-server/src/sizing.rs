//! The limits of one chunk server, by its cores and its memory for transfers. The constants beside the code that they protect hold
//! for the least memory, and grow in proportion to it.

use server_kit::Resources;
use server_kit::sizing::{MIN_TRANSFER_MEMORY_BYTES, arenas};
use transport::PoolLimits;

/// HTTP/2 takes a new buffer for each message of a put, so even a small server has a few malloc arenas.
const MIN_ARENAS: u8 = 4;
/// A stream that stalls takes a part of its connection's window, so even a small server may have a few connections to each node.
const MIN_CONNECTIONS_PER_NODE: usize = 4;

/// `memory_bytes` is the setting `transfer_memory_bytes`.
#[derive(Clone, Copy, Debug)]
pub struct Sizing(pub Resources);

impl Default for Sizing {
    /// The smallest.
    fn default() -> Self {
        Self(Resources { cores: 1, memory_bytes: MIN_TRANSFER_MEMORY_BYTES })
    }
}

impl Sizing {
    /// The value for this server of a limit that is `least` with the least memory.
    pub fn scaled(self, least: u64) -> u64 {
        let scaled =
            u128::from(least) * u128::from(self.0.memory_bytes) / u128::from(MIN_TRANSFER_MEMORY_BYTES);
        u64::try_from(scaled).unwrap_or(u64::MAX).max(least)
    }

    /// The cores that it prepares for. Each gets a malloc arena and TLS buffers.
    pub fn busy_cores(self) -> u8 {
        arenas(self.0, MIN_ARENAS)
    }

    pub fn connections(self) -> PoolLimits {
        // By the cores that have memory, of which a connection needs little.
        let limits = PoolLimits::for_machine(self.busy_cores().into(), u64::MAX);
        PoolLimits { per_server: limits.per_server.max(MIN_CONNECTIONS_PER_NODE), ..limits }
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::limits::GIB;

    use super::*;

    #[test]
    fn limits_grow_with_cores_and_memory_and_never_shrink() {
        let limits = |cores, memory_bytes| {
            let sizing = Sizing(Resources { cores, memory_bytes });
            (sizing.scaled(256), sizing.busy_cores(), sizing.connections().per_server)
        };
        assert_eq!([limits(1, GIB), limits(64, GIB), limits(64, 0)], [(256, 4, 4); 3]);
        assert_eq!(limits(2, 3 * GIB / 2), (384, 4, 4));
        assert_eq!(limits(16, 8 * GIB), (2048, 16, 8));
        assert_eq!(limits(64, 8 * GIB), (2048, 32, 16));
    }
}
