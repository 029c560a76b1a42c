//! Moves many chunks at once within a memory budget, for backups and restores.

use dfs_client::Progress;
use dfs_types::ChunkKey;
use futures::{Stream, TryStreamExt as _};
use tokio::sync::Semaphore;

use super::losses::Losses;
use tool_kit::{CliError, Reporter};

pub(super) const CONCURRENT_REQUESTS: usize = 16;
const BYTES_IN_FLIGHT: u32 = 128 << 20;

pub(super) enum ChunkOutcome {
    Present,
    Copied,
    /// The destination lacks it, or does not give it back although it `was_copied`. That does not stop the others.
    Missing {
        key: ChunkKey,
        why: String,
        was_copied: bool,
    },
}

impl ChunkOutcome {
    pub fn missing(key: ChunkKey, why: String) -> Self {
        Self::Missing { key, why, was_copied: false }
    }
}

#[derive(Default)]
pub(super) struct TransferTotals {
    pub chunks: u64,
    pub bytes: u64,
    pub losses: Losses,
}

/// Runs `copy` on each job, which comes with its size. `expected_bytes` is for the progress bar; 0 if unknown.
pub(super) async fn transfer<J>(
    jobs: impl Stream<Item = Result<(J, u64), CliError>>,
    expected_bytes: u64,
    reporter: &dyn Reporter,
    copy: impl AsyncFn(J) -> Result<ChunkOutcome, CliError>,
) -> Result<TransferTotals, CliError> {
    let progress = Progress::with_total(expected_bytes);
    let _bar = reporter.follow(&progress, None);
    let (memory, copy) = (&Semaphore::new(BYTES_IN_FLIGHT as usize), &copy);
    let copies = jobs.map_ok(|(job, bytes)| async move {
        let _permit = memory.acquire_many(bytes.min(BYTES_IN_FLIGHT.into()) as u32).await;
        Ok((copy(job).await?, bytes))
    });
    let mut copies = std::pin::pin!(copies.try_buffer_unordered(CONCURRENT_REQUESTS));
    let mut totals = TransferTotals::default();
    while let Some((outcome, bytes)) = copies.try_next().await? {
        progress.add_done(bytes);
        match outcome {
            ChunkOutcome::Present => {}
            ChunkOutcome::Copied => {
                totals.chunks += 1;
                totals.bytes += bytes;
            }
            ChunkOutcome::Missing { key, why, was_copied } => {
                totals.chunks += u64::from(was_copied);
                totals.bytes += if was_copied { bytes } else { 0 };
                totals.losses.add(key, why, reporter);
            }
        }
    }
    Ok(totals)
}
