//! The chunks of each incarnation of a node.

use dfs_proto::v1;

use super::ChunkKey;
use super::codec::row;

row!(
    /// (incarnation number, chunk). A row without an epoch says only that the copy is listed.
    NodeChunks: NodeChunk, (u32, ChunkKey) => v1::NodeChunkRow);

/// What is written for a location from feature level 10 on, so that an inventory needs no look-up for each copy.
pub fn row_of(location: &v1::ChunkLocation) -> v1::NodeChunkRow {
    v1::NodeChunkRow { epoch: location.epoch, doubted: location.doubted }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;
    use dfs_types::{ChunkId, RealmId};

    #[test]
    fn rows() {
        golden::<NodeChunks>(
            (1, ChunkKey { realm: RealmId([4; 16]), chunk: ChunkId([5; 32]) }),
            v1::NodeChunkRow::default(),
            "5100000001040404040404040404040404040404040505050505050505050505050505050505050505050505050505050505050505",
            "01",
        );
        golden::<NodeChunks>(
            (1, ChunkKey { realm: RealmId([4; 16]), chunk: ChunkId([5; 32]) }),
            v1::NodeChunkRow { epoch: 65536, doubted: true },
            &format!("5100000001{}{}", "04".repeat(16), "05".repeat(32)),
            "01088080041001",
        );
    }
}
