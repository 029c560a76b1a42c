//! Chunks that lack copies. Repair reads this list from its beginning, so those with one copy left come first,
//! then those with more. Chunks that only wait to leave a node that drains come later, and lost chunks last.

use super::ChunkKey;
use super::codec::row;

row!(
    /// (priority, chunk).
    Deficits: Deficit, (u8, ChunkKey) => ());

/// Priority of a chunk that has all its copies, but some of them on nodes that drain.
pub const LEAVING: u8 = 0x40;
/// Priority of a chunk without any copy that counts. Nothing can be done until a node comes back.
pub const LOST: u8 = u8::MAX;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;
    use dfs_types::{ChunkId, RealmId};

    #[test]
    fn rows() {
        golden::<Deficits>(
            (1, ChunkKey { realm: RealmId([4; 16]), chunk: ChunkId([5; 32]) }),
            (),
            "5201040404040404040404040404040404040505050505050505050505050505050505050505050505050505050505050505",
            "01",
        );
    }
}
