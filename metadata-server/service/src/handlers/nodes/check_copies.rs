//! CheckCopies: what `dfsctl cluster fsck` asks, a part at a time.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{MAX_LIST_ENTRIES, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{DfsError, ErrorCode};
use metadata_core::authz::Action;
use metadata_core::query::{self, ChunkView, LackingVersion, UncheckedVersion, VersionChunks};

use super::chunks::locations_message;
use crate::handlers::files::read::clear_info;
use crate::pipeline::methods::Method;
use crate::pipeline::session::Session;

/// Rows of a part that lists its chunks. With the longest paths and 16 copies it still fits a message.
const LISTED_ROWS: usize = 1024;

impl Session {
    pub(crate) async fn check_copies(
        &self,
        request: v1::CheckCopiesRequest,
    ) -> Result<v1::CheckCopiesResponse, DfsError> {
        if request.buckets.len() > MAX_LIST_ENTRIES as usize {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                format!("at most {MAX_LIST_ENTRIES} buckets can be named; name none to check all"),
            ));
        }
        let from = match request.cursor.as_str() {
            "" => None,
            text => Some(text.parse()?),
        };
        let view = self.view().await?;
        let viewer = self.viewer()?.clone();
        let with_chunks = request.with_chunks;
        if with_chunks {
            Method::VerifyCopies.require(&view, &viewer)?;
        }
        let mut buckets = BTreeSet::new();
        for name in &request.buckets {
            buckets.insert(*query::bucket_for(&view, &viewer, name, Action::History)?.id()?);
        }
        let position = view.position().0;
        let state = view.clone();
        let looking = self.scan(move |_| match with_chunks {
            true => query::list_copies(&view, &viewer, &buckets, from, LISTED_ROWS),
            false => query::check_copies(&view, &viewer, &buckets, from, MAX_LIST_ROWS_EXAMINED as usize),
        });
        let page = looking.await?;
        let info = |lacking: LackingVersion| {
            let mut worst = locations_message(lacking.index, &lacking.chunk, position);
            worst.locations.clear();
            v1::FileInfo { worst_chunk: Some(worst), ..clear_info(&lacking.file, position) }
        };
        let unchecked = |found: UncheckedVersion| v1::UncheckedVersion {
            file_id: found.file_id.to_vec().into(),
            version: found.version,
            path: found.path.unwrap_or_default(),
            reason: found.error.message,
        };
        Ok(v1::CheckCopiesResponse {
            files: page.files,
            versions: page.versions,
            bytes: page.bytes,
            chunks: page.chunks,
            lacking: page.lacking.into_iter().map(info).collect(),
            next_cursor: page.next.map_or_else(String::new, |next| next.to_string()),
            position,
            unchecked: page.unchecked.into_iter().map(unchecked).collect(),
            with_chunks,
            chunks_to_recode: Some(page.to_recode.chunks),
            coding_obstacles: self.replicas().coding_obstacles(&state, &page.to_recode, false)?,
            listed: page.listed.into_iter().filter_map(listed_message).collect(),
        })
    }
}

/// None: the part ended before the first chunk of this version.
fn listed_message(listed: VersionChunks) -> Option<v1::VersionChunks> {
    let realm_id = listed.chunks.first()?.1.key.realm.to_vec().into();
    let chunks = listed.chunks.iter().map(|(index, chunk)| listed_chunk(*index, chunk)).collect();
    Some(v1::VersionChunks { path: listed.path, version: listed.version, realm_id, chunks })
}

fn listed_chunk(index: u32, chunk: &ChunkView) -> v1::ListedChunk {
    let readable = chunk.copies.iter().filter(|copy| copy.holder.is_read());
    v1::ListedChunk {
        index,
        chunk_id: chunk.key.chunk.to_vec().into(),
        sealed_length: chunk.sealed_length,
        node_ids: readable.map(|copy| copy.holder.node_id.clone()).collect(),
        shards: chunk.shard_views().map(|shard| listed_chunk(index, &shard)).collect(),
        data_shards: chunk.own_stripe().map_or(0, |stripe| stripe.code.numbers().0),
    }
}
