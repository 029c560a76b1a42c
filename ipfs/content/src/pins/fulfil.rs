//! Works on one pin until its content is here, and notes from time to time how far that is. Others can see by that whether
//! somebody still works on it.

use std::time::Duration;

use dfs_client::v1::PublicationInfo;
use ipfs_format::parse_cid;
use tokio::time::sleep;

use super::{Keeper, Pins, Record, State};
use crate::{Blocks, DfsError, ErrorCode, Result};

/// How often a pin on which somebody works is written again.
const NOTED: Duration = Duration::from_secs(5);
/// If a pin was not written for so long, nobody works on it any more.
pub const ABANDONED: Duration = Duration::from_secs(30);

/// Fetches, stores and publishes what a pin is for. If it fails, the pin stays as it is, and the caller decides.
///
/// # Errors
/// `version_mismatch` if the pin was removed meanwhile, or somebody else works on it; else as [`Keeper::keep`].
pub async fn fulfil<B: Blocks>(
    pins: &Pins,
    keeper: &Keeper<B>,
    record: &mut Record,
) -> Result<PublicationInfo> {
    let wrong = |_| DfsError::new(ErrorCode::InvalidArgument, "the pin has no CID");
    let (cid, path) = (parse_cid(&record.pin.cid).map_err(wrong)?, record.path.clone());
    record.state = State::Pinning;
    pins.save(record).await?;
    let mut keeping = std::pin::pin!(keeper.keep(&cid, &path));
    let kept = loop {
        tokio::select! {
            kept = &mut keeping => break kept?,
            () = sleep(NOTED) => {}
        }
        let now = keeper.progress.snapshot();
        record.details = format!("{} bytes and {} files are stored", now.done_bytes, now.files);
        match pins.save(record).await {
            Err(error) if !error.is_retryable() => return Err(error),
            _ => {}
        }
    };
    record.state = State::Pinned;
    record.details.clear();
    record.size = kept.size;
    pins.save(record).await?;
    Ok(kept)
}
