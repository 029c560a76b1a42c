//! A short read of one chunk runs in the task of its caller. There is nothing to fetch ahead, and handing the bytes through two
//! more tasks would take longer than checking them.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::tree::GROUP_BYTES;
use dfs_types::limits::{KIB, MIB};

use super::fetch::{Reading, fetch};
use super::sharing::fetch_counted;
use super::window::Windows;
use crate::Result;
use crate::put::Memory;

const SHORT_READ_BYTES: u64 = 256 * KIB;
/// While most of the shared memory is free. A slow reader would hold as much in short parts (`sharing.rs`).
const SHORT_SHARED_READ_BYTES: u64 = MIB;

/// All bytes of the read. None: it is not short, or there is no shared memory for it now; nothing was fetched.
pub(super) async fn fetch_short(reading: &Arc<Reading>, windows: &mut Windows) -> Option<Result<Bytes>> {
    let has_memory = reading.client.shared_memory.as_ref().is_some_and(Memory::is_mostly_free);
    let most = if has_memory { SHORT_SHARED_READ_BYTES } else { SHORT_READ_BYTES };
    if windows.left() > most || !windows.ends_in_next_chunk() {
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
