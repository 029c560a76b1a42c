//! Sends the data of a publication in pieces. The metadata service says how much of it is there, so sending goes on wherever it
//! was broken off.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use dfs_client::Client;
use dfs_client::v1::{AddPublishedRequest, BlockPlace, PublicationInfo, PublishRequest};
use dfs_types::limits::PUBLISHED_PAGE_BYTES;
use tokio::time::{Instant, sleep};

use crate::{DfsError, ErrorCode, Result};

/// For how long the metadata service may fail to take anything.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

/// Publishes what `request` says. `blocks` are those of a folder, in the order of the data.
pub(super) async fn send(
    client: &Client,
    request: PublishRequest,
    data: Bytes,
    blocks: &[BlockPlace],
) -> Result<PublicationInfo> {
    let mut done: Option<PublicationInfo> = None;
    let (mut most, mut moved) = (0, Instant::now());
    loop {
        let stored = done.as_ref().map_or(0, |done| done.stored_bytes);
        let piece = piece(stored, data.len());
        let blocks = begin_in(&piece, blocks).to_vec();
        let bytes = data.slice(piece);
        let answer = match &done {
            // If it was begun before, this says how much is there.
            None => {
                let data_bytes = data.len() as u64;
                client.publish(PublishRequest { data_bytes, data: bytes, blocks, ..request.clone() }).await
            }
            Some(PublicationInfo { publication, .. }) => {
                let (publication, offset) = (*publication, stored);
                let request =
                    AddPublishedRequest { mutation: None, publication, offset, data: bytes, blocks };
                client.add_published(request).await
            }
        };
        match answer {
            Ok(answer) if answer.stored_bytes >= answer.data_bytes => return Ok(answer),
            Ok(answer) if done.is_some() && answer.stored_bytes <= stored => {
                return Err(DfsError::new(ErrorCode::Internal, "publishing does not go on"));
            }
            Ok(answer) => {
                if answer.stored_bytes > most {
                    (most, moved) = (answer.stored_bytes, Instant::now());
                }
                done = Some(answer);
            }
            // It does not give up soon, because the content was read for this, and that can have taken hours.
            Err(error) if error.is_retryable() && moved.elapsed() < PATIENCE => {
                tracing::debug!(%error, "publishing goes on in a moment");
                sleep(PAUSE).await;
                done = None;
            }
            Err(error) => return Err(error),
        }
    }
}

/// The piece that begins at `stored`.
fn piece(stored: u64, length: usize) -> Range<usize> {
    let start = usize::try_from(stored).unwrap_or(length).min(length);
    start..length.min(start + PUBLISHED_PAGE_BYTES)
}

/// The blocks that begin in a piece.
fn begin_in<'a>(piece: &Range<usize>, blocks: &'a [BlockPlace]) -> &'a [BlockPlace] {
    let before = |end: usize| blocks.partition_point(|block| block.offset < end as u64);
    &blocks[before(piece.start)..before(piece.end)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_block_goes_with_the_piece_in_which_it_begins() {
        let lengths = [10, PUBLISHED_PAGE_BYTES - 11, 300_000, 5, 7];
        let mut blocks = Vec::new();
        let mut data = 0;
        for length in lengths {
            blocks.push(BlockPlace { fingerprint: 0, offset: data as u64, length: length as u32 });
            data += length;
        }
        let (mut stored, mut sent) = (0, Vec::new());
        while stored < data {
            let piece = piece(stored as u64, data);
            assert_eq!(piece.start, stored);
            assert!(piece.len() == PUBLISHED_PAGE_BYTES || piece.end == data);
            stored = piece.end;
            let within = begin_in(&piece, &blocks);
            assert!(within.iter().all(|block| piece.contains(&(block.offset as usize))));
            sent.extend_from_slice(within);
        }
        assert_eq!(sent, blocks);
    }
}
