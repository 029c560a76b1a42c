//! How the servers of one machine divide its memory, and how many cores a server prepares for.

use admission::Resources;
use dfs_types::limits::{GIB, MIB};

/// What the limits of a chunk server come to at their smallest.
pub const MIN_TRANSFER_MEMORY_BYTES: u64 = GIB;
/// Far more than one disk can keep busy.
pub const MAX_TRANSFER_MEMORY_BYTES: u64 = 64 * GIB;
/// A chunk server cannot see how many others its machine has, and assumes so many.
pub const ASSUMED_CHUNK_SERVERS: usize = 8;
/// A malloc arena keeps up to 16 MiB that were freed, so all of them keep at most a sixteenth of a server's memory.
const BYTES_PER_ARENA: u64 = 256 * MIB;
const MAX_ARENAS: u8 = 128;

/// The memory for transfers of each of so many chunk servers. Together they get a quarter of the machine. The gateway takes an
/// eighth, and the rest is for metadata servers and the page cache.
pub fn transfer_memory_bytes(machine: Resources, chunk_servers: usize) -> u64 {
    let share = machine.memory_bytes / 4 / chunk_servers.max(1) as u64;
    (share / MIB * MIB).clamp(MIN_TRANSFER_MEMORY_BYTES, MAX_TRANSFER_MEMORY_BYTES)
}

/// The malloc arenas of a server that may use `server`: one for each core, as far as the memory goes. Threads that share an arena
/// wait for each other's allocations.
pub fn arenas(server: Resources, least: u8) -> u8 {
    u8::try_from(server.cores_with(BYTES_PER_ARENA)).unwrap_or(MAX_ARENAS).clamp(least, MAX_ARENAS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_servers_divide_a_quarter_of_their_machine() {
        let each =
            |memory_bytes, servers| transfer_memory_bytes(Resources { cores: 64, memory_bytes }, servers);
        assert_eq!([1, 8, 12].map(|servers| each(256 * GIB, servers) / MIB), [65_536, 8192, 5461]);
        assert_eq!([0, GIB / 2, 4 * GIB].map(|bytes| each(bytes, 1)), [GIB; 3]);
        assert_eq!(
            [each(32 * GIB, ASSUMED_CHUNK_SERVERS), each(48 * GIB, 12), each(8 * GIB, 0) / 2],
            [GIB; 3]
        );
        assert_eq!(each(u64::MAX, 1), MAX_TRANSFER_MEMORY_BYTES);
    }

    #[test]
    fn arenas_need_cores_and_memory() {
        let count = |cores, memory_bytes| arenas(Resources { cores, memory_bytes }, 2);
        assert_eq!([count(64, 32 * GIB), count(64, 2 * GIB), count(1024, u64::MAX)], [64, 8, 128]);
        assert_eq!([count(64, 512 * MIB), count(64, 0), count(1, 32 * GIB)], [2; 3]);
    }
}
