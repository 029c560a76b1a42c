use dfs_types::ChunkKey;

use crate::v1;

impl From<ChunkKey> for v1::ChunkKey {
    fn from(key: ChunkKey) -> Self {
        Self { realm_id: key.realm.to_vec().into(), chunk_id: key.chunk.to_vec().into() }
    }
}

impl TryFrom<&v1::ChunkKey> for ChunkKey {
    type Error = dfs_types::DfsError;

    fn try_from(key: &v1::ChunkKey) -> Result<Self, Self::Error> {
        Self::from_slices(&key.realm_id, &key.chunk_id)
    }
}
