//! A short read of one chunk runs in the task of its caller. There is nothing to fetch ahead, and handing the bytes through two
//! more tasks would take longer than checking them.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::tree::GROUP_BYTES;
use dfs_types::limits::KIB;

use super::fetch::{Reading, fetch};
use super::sharing::fetch_counted;
use super::window::Windows;
use crate::Result;

const SHORT_READ_BYTES: u64 = 256 * KIB;

/// All bytes of the read. None: it is not short, or there is no shared memory for it now; nothing was fetched.
pub(super) async fn fetch_short(reading: &Arc<Reading>, windows: &mut Windows) -> Option<Result<Bytes>> {
    if windows.left() > SHORT_READ_BYTES || !windows.ends_in_next_chunk() {
        return None;
    }
    let permit = match &reading.client.shared_memory {
        Some(memory) => Some(memory.try_take(windows.left() + GROUP_BYTES)?),
        None => None,
    };
    Some(match (windows.next(u64::MAX).await.transpose()?, permit) {
        (Ok(part), Some(permit)) => fetch_counted(reading, part, Arc::default(), permit).await,
        (Ok(part), None) => fetch(reading, part).await,
        (Err(error), _) => Err(error),
    })
}
