//! Erasure codes in messages.

use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode};

use crate::v1;

impl v1::Policy {
    /// What a request says to give a bucket this code.
    pub fn coded(code: ErasureCode) -> Self {
        let (data_shards, parity_shards) = code.numbers();
        Self { data_shards, parity_shards, ..Self::default() }
    }

    /// None: replicas.
    pub fn erasure(&self) -> Option<ErasureCode> {
        ErasureCode::new(self.data_shards, self.parity_shards).ok()
    }
}

impl v1::StripeShape {
    pub fn new(code: ErasureCode, ids: impl IntoIterator<Item = ChunkId>) -> Self {
        let (data_shards, parity_shards) = code.numbers();
        Self { data_shards, parity_shards, shard_ids: ids.into_iter().map(|id| id.to_vec().into()).collect() }
    }

    /// The code, and one id for each shard.
    pub fn parse(&self) -> Result<(ErasureCode, Vec<ChunkId>), DfsError> {
        let code = ErasureCode::new(self.data_shards, self.parity_shards)?;
        let ids = self.shard_ids.iter().map(|id| ChunkId::from_slice(id)).collect::<Result<Vec<_>, _>>()?;
        let repeats = |(at, id): (usize, &ChunkId)| ids[..at].contains(id);
        if ids.len() != code.shards() || ids.iter().enumerate().any(repeats) {
            let message = format!("a stripe of {code} has {} different shard ids", code.shards());
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        Ok((code, ids))
    }
}
