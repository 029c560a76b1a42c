//! Writes a version that keeps chunks of an older one, so that an edit sends only what has changed.

use dfs_types::{DfsError, DfsPath, ErrorCode};
use futures::future::BoxFuture;

use super::calls::{self, BeginOptions};
use super::chunk::Upload;
use super::source::Again;
use super::writer::{StoredChunk, Writer};
use crate::{PinnedFile, Progress, Result};

impl PinnedFile {
    /// Begins to write a file, as [`Client::write`](crate::Client::write) does, and returns the chunks of this version for
    /// [`Writer::reference`]. There are none if the upload has another realm, as for another user's file or without
    /// deduplication: then all content must be pushed.
    ///
    /// If the cluster asks for a chunk again, it is read from this version, at the offset that it has in the new one.
    ///
    /// # Errors
    /// `not_found` if this version was dropped; else as [`Client::put`](crate::Client::put).
    pub fn edit<'a>(
        &'a self,
        path: &'a str,
        expected: u64,
    ) -> BoxFuture<'a, Result<(Writer, Vec<StoredChunk>)>> {
        Box::pin(async move {
            let (client, path) = (self.client(), path.parse::<DfsPath>()?);
            let options = BeginOptions { edit: true, ..BeginOptions::expecting(expected) };
            let begun = calls::begin(client, &path, options).await?;
            let shares_realm = self.realm() == Some(&begun.realm);
            let writer =
                Writer::new(Upload::new(client, begun, Progress::default()), Again::Version(self.clone()));
            let (mut chunks, mut offset) = (Vec::new(), 0);
            while shares_realm && offset < self.info().size {
                let before = offset;
                for chunk in self.chunks_from(offset).await? {
                    if chunk.offset == offset {
                        offset = offset.saturating_add(chunk.size);
                        chunks.push(StoredChunk::of(&chunk)?);
                    }
                }
                if offset == before {
                    return Err(DfsError::new(
                        ErrorCode::Integrity,
                        "the read plan has a gap where a chunk should be",
                    ));
                }
            }
            Ok((writer, chunks))
        })
    }
}
