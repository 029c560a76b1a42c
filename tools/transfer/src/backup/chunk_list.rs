//! The sorted list of the chunks that a snapshot needs, as pages in `metadata/`.
//!
//! Like the snapshot's description it is not encrypted, so pruning needs no retired master key.

use bytes::{BufMut as _, Bytes, BytesMut};
use dfs_client::Client;
use dfs_types::ChunkKey;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::repository::Repository;
use super::snapshot::{Digest, Snapshot};
use super::state::MetadataWriter;
use tool_kit::CliError;
use tool_kit::merge_join::SortedStream;

/// Realm id, chunk id, sealed length.
const ENTRY_BYTES: usize = 16 + 32 + 8;
const MAX_PAGE_BYTES: usize = 16_384 * ENTRY_BYTES;

/// Lists into `snapshot` what the lease keeps. That includes every chunk of a state that was copied under the lease.
pub(super) async fn write(
    client: &Client,
    lease: u64,
    writer: &mut MetadataWriter<'_>,
    snapshot: &mut Snapshot,
) -> Result<(), CliError> {
    let (mut chunks, mut page) = (client.leased_chunks(lease), BytesMut::new());
    loop {
        let chunk = chunks.try_next().await?;
        if let Some((key, length)) = chunk {
            page.put_slice(&key.realm.0);
            page.put_slice(&key.chunk.0);
            page.put_u64(length);
            snapshot.chunks += 1;
            snapshot.chunk_bytes += length;
        }
        if !page.is_empty() && chunk.is_none_or(|(key, _)| ends_page(key) || page.len() == MAX_PAGE_BYTES) {
            let id = Digest(*blake3::hash(&page).as_bytes());
            // The run needs the page itself, so a damaged one would end every run.
            writer.store(id, page.split().freeze(), true).await?;
            snapshot.chunk_list.push(id);
        }
        if chunk.is_none() {
            return Ok(());
        }
    }
}

/// One key in 4,096 does. Cut by content, a list shares its unchanged pages with the one before.
fn ends_page(key: ChunkKey) -> bool {
    key.chunk.0[31] == 0 && key.chunk.0[30] < 16
}

/// The chunks with their sealed lengths.
pub(super) fn read<'a>(repository: &'a Repository, pages: &'a [Digest]) -> SortedStream<'a, ChunkKey, u64> {
    let entries = move |id, page: Bytes| {
        let offsets = (0..page.len()).step_by(ENTRY_BYTES);
        stream::iter(offsets)
            .map(move |offset| parse_entry(&page[offset..]).ok_or_else(|| repository.damaged(id).error))
    };
    let pages = stream::iter(pages)
        .then(move |id| async move { repository.must_get(id).await.map(|page| entries(id, page)) });
    pages.try_flatten().boxed_local()
}

/// About `count` chunks from all over the list, but none of pages that cannot be read.
pub(super) async fn sample(
    repository: &Repository,
    pages: &[Digest],
    count: usize,
) -> Result<Vec<ChunkKey>, CliError> {
    let (mut keys, per_page) = (Vec::new(), count.div_ceil(pages.len().max(1)));
    for id in pages.iter().step_by(pages.len().div_ceil(count).max(1)) {
        let Ok(page) = repository.get(id).await? else { continue };
        let step = (page.len() / ENTRY_BYTES).div_ceil(per_page).max(1) * ENTRY_BYTES;
        // From the end, because a restore meets the start of the list first.
        let offsets =
            (0..page.len()).step_by(step).filter_map(|back| (page.len() - back).checked_sub(ENTRY_BYTES));
        keys.extend(offsets.filter_map(|offset| parse_entry(&page[offset..])).map(|(key, _)| key));
    }
    Ok(keys)
}

fn parse_entry(bytes: &[u8]) -> Option<(ChunkKey, u64)> {
    let key = ChunkKey::from_slices(bytes.get(..16)?, bytes.get(16..48)?).ok()?;
    Some((key, u64::from_be_bytes(*bytes.get(48..)?.first_chunk()?)))
}
