//! Random access to one version of a file, as an open file of a file system needs it.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::customer_key::{CustomerKey, METADATA_NAME};
use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, ErrorCode};
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::fetch::{Reading, fetch_stored};
use super::window::{self, PinnedVersion, Windows};
use super::{Body, ReadRange, ReadStream, internal, open_inline};
use crate::options::FileRef;
use crate::{Client, Result};

/// One version of a file. Reads go on if the file is overwritten, deleted or renamed, as long as the bucket keeps the
/// version, and for six hours also without the History right. They never give the bytes of another version. Cheap to clone.
#[derive(Clone)]
pub struct PinnedFile(Arc<Pinned>);

struct Pinned {
    client: Client,
    info: v1::FileInfo,
    realm: Bytes,
    version: PinnedVersion,
    inline: Option<Bytes>,
    /// The first chunks, and when their grants were issued.
    planned: (Vec<v1::ReadChunk>, Instant),
}

impl Client {
    /// Pins a version with one call. No chunk is fetched yet.
    ///
    /// # Errors
    /// `not_found`; `invalid_argument` for a file that needs a customer's key.
    pub async fn pin_file(&self, file: impl Into<FileRef>) -> Result<PinnedFile> {
        self.pin_selected(file.into().selector()?).await
    }

    fn pin_selected(&self, file: v1::FileSelector) -> BoxFuture<'_, Result<PinnedFile>> {
        Box::pin(async move {
            let mut first = window::open(self, file, 0, 0).await?;
            let version = PinnedVersion::of(&first);
            let info = first
                .info
                .take()
                .ok_or_else(|| internal("the metadata server does not say which file this is"))?;
            CustomerKey::for_file(None, info.user_metadata.get(METADATA_NAME))?;
            let is_inline = info.inline || !first.inline_sealed.is_empty();
            let inline = is_inline.then(|| open_inline(&info, &first)).transpose()?;
            let (client, realm, planned) = (self.clone(), first.realm_id, (first.chunks, Instant::now()));
            Ok(PinnedFile(Arc::new(Pinned { client, info, realm, version, inline, planned })))
        })
    }
}

impl PinnedFile {
    pub fn info(&self) -> &v1::FileInfo {
        &self.0.info
    }

    /// Reads a range, which is clipped to the file's end.
    ///
    /// # Errors
    /// In the stream: `not_found` if the version was dropped; else as [`Client::open_read`].
    pub fn read(&self, range: ReadRange) -> BoxFuture<'_, Result<ReadStream>> {
        Box::pin(async move {
            let Pinned { client, info, realm, version, inline, planned: (chunks, asked) } = &*self.0;
            let (start, end) = range.clip(info.size);
            if let Some(content) = inline {
                let body = Body::Whole(Some(Ok(content.slice(start as usize..end as usize))));
                return Ok(ReadStream { info: info.clone(), length: end - start, body });
            }
            let is_wanted = |chunk: &&v1::ReadChunk| {
                chunk.offset < end && start < chunk.offset.saturating_add(chunk.size)
            };
            let planned = (chunks.iter().filter(is_wanted).cloned().collect(), *asked);
            let windows =
                Windows::resume(client.clone(), version.clone(), realm.clone(), planned, start..end);
            Ok(client.stream_windows(info.clone(), windows, None).await)
        })
    }

    /// Reads the content of one chunk, if this version has it at this offset. For `dfsctl chunk get`.
    #[doc(hidden)]
    pub async fn read_chunk(&self, offset: u64, id: ChunkId) -> Result<ReadStream> {
        let Pinned { info, inline, .. } = &*self.0;
        let has_chunks = inline.is_none() && offset < info.size;
        let chunks = if has_chunks { self.chunks_from(offset).await? } else { Vec::new() };
        match chunks.iter().find(|chunk| chunk.offset == offset && chunk.chunk_id == id.0[..]) {
            Some(chunk) => self.read(ReadRange::new(offset, chunk.size)).await,
            None => Err(DfsError::new(
                ErrorCode::NotFound,
                format!("version {} of {} has no chunk {id} at offset {offset}", info.version, info.path),
            )),
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.client
    }

    /// None for inline content, which has no chunks.
    pub(crate) fn realm(&self) -> Option<&Bytes> {
        self.0.inline.is_none().then_some(&self.0.realm)
    }

    /// The bytes that were sealed for the chunk at this offset. They are not expanded.
    pub(crate) async fn stored_bytes(&self, offset: u64, id: &ChunkId) -> Result<Bytes> {
        let Pinned { client, info, realm, version, .. } = &*self.0;
        let chunk = version.chunk_at(client, offset, id).await?;
        let (client, realm, pinned) = (client.clone(), realm.clone(), version.clone());
        let reading = Reading { client, realm, pinned, size: info.size, customer_key: None };
        let all = 0..chunk.stored_size();
        fetch_stored(&reading, chunk, all).await
    }

    /// Some of the chunks from this offset on.
    pub(crate) async fn chunks_from(&self, offset: u64) -> Result<Vec<v1::ReadChunk>> {
        match &self.0.planned.0 {
            first if offset == 0 && !first.is_empty() => Ok(first.clone()),
            _ => self.0.version.plan(&self.0.client, offset, 0).await,
        }
    }
}
