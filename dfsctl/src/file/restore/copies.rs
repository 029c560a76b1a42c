//! The copies of a restore: in batches, or one by one if the servers are of release 0.8.

use std::sync::atomic::{AtomicBool, Ordering};

use dfs_client::v1::BatchedCopy;
use dfs_client::{Client, Condition, ErrorCode, FileRef, Progress, Result};
use futures::{StreamExt as _, stream};

use super::RestoredFile;
use crate::file::batch::{Failure, Report};

/// While two batches are in the log, the leader prepares a third. Together they take half of its permits.
const CONCURRENT_BATCHES: usize = 3;
/// Of each batch that an older server has refused.
const CONCURRENT_SINGLES: usize = 40;

/// Adds each file to `report`, as done or as failed.
pub(super) async fn make(
    client: &Client,
    files: Vec<RestoredFile>,
    progress: &Progress,
    report: &mut Report<RestoredFile>,
) {
    let is_older = &AtomicBool::new(false);
    let mut batches = stream::iter(files)
        .chunks(BatchedCopy::MAX_PER_BATCH)
        .map(
            |files| async move { (send(client, files.iter().map(copy_of).collect(), is_older).await, files) },
        )
        .buffer_unordered(CONCURRENT_BATCHES);
    while let Some((results, files)) = batches.next().await {
        for (file, result) in files.into_iter().zip(results) {
            match result {
                Ok(version) => report.files.push(RestoredFile { version: Some(version), ..file }),
                Err(error) => report.failed.push(Failure::new(file.path, error.into())),
            }
            progress.add_file();
        }
    }
}

fn copy_of(file: &RestoredFile) -> BatchedCopy {
    let path = file.path.strip_prefix("dfs:/").unwrap_or(&file.path).to_owned();
    BatchedCopy {
        from: path.clone(),
        from_version: file.from_version,
        to: path,
        if_version: Some(file.if_version),
    }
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
