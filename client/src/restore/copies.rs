//! The copies of a restore: in batches, or one by one if the servers are of release 0.8.

use std::sync::atomic::{AtomicBool, Ordering};

use dfs_proto::v1::BatchedCopy;
use dfs_types::ErrorCode;
use futures::{StreamExt as _, stream};

use crate::{Client, Condition, FileRef, Progress, Result};

/// While two batches are in the log, the leader prepares a third. Together they take half of its permits.
const CONCURRENT_BATCHES: usize = 3;
/// Of each batch that an older server has refused.
const CONCURRENT_SINGLES: usize = 40;

/// The new version or the error of each, in their order.
pub async fn copy_all(client: &Client, copies: Vec<BatchedCopy>, progress: &Progress) -> Vec<Result<u64>> {
    let is_older = &AtomicBool::new(false);
    let mut results = Vec::with_capacity(copies.len());
    let mut batches = stream::iter(copies)
        .chunks(BatchedCopy::MAX_PER_BATCH)
        .map(|batch| send(client, batch, is_older))
        .buffered(CONCURRENT_BATCHES);
    while let Some(batch) = batches.next().await {
        for result in batch {
            results.push(result);
            progress.add_file();
        }
    }
    results
}

async fn send(client: &Client, copies: Vec<BatchedCopy>, is_older: &AtomicBool) -> Vec<Result<u64>> {
    if !is_older.load(Ordering::Relaxed) {
        match client.copy_batch(&copies).await {
            Ok(results) => return results,
            Err(error) if error.code == ErrorCode::Unimplemented => is_older.store(true, Ordering::Relaxed),
            Err(error) => return vec![Err(error); copies.len()],
        }
    }
    let single = |copy: BatchedCopy| async move {
        let source = FileRef::from(&copy.from).at_version(copy.from_version());
        let condition = Condition { if_to_version: copy.if_version, ..Condition::default() };
        Ok(client.copy(source, &copy.to, condition).await?.version)
    };
    stream::iter(copies).map(single).buffered(CONCURRENT_SINGLES).collect().await
}
