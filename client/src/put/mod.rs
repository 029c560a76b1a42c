//! Writing a file: small content in one call, the rest as chunks through a pipeline.
//!
//! ```text
//! source -> [read + hash] -> task per chunk: [secret] -> [seal] -> [place] -> [send] -> receipts
//!                                                                                  |
//!                        commit <- [append pages, in order] <----------------------+
//! ```
//!
//! Memory is limited by permits that are passed on with the bytes. Nothing is visible before the commit. If a put ends
//! early, the next one finds the chunks through the resume file, or they expire with the upload.

mod abort;
mod calls;
mod chunk;
mod cuts;
mod edit;
mod hashed;
mod multipart;
mod paced;
mod pages;
mod part;
mod pipeline;
mod planner;
mod restore;
mod resume;
mod sealing;
mod send;
mod single;
mod source;
mod stripe;
mod tap;
mod writer;

use std::path::PathBuf;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_INLINE_BYTES;
use dfs_types::{DfsError, DfsPath, ErrorCode, FileId};
use futures::future::BoxFuture;
use tokio::io::AsyncRead;

pub use abort::finish_aborts;
pub use admission::ByteBudget as Memory;
pub use hashed::{ChunkHasher, HashedChunk};
pub use multipart::{Multipart, Part};
pub use single::PutChunk;
pub(crate) use source::blocking;
pub use tap::Tap;
pub use writer::{StoredChunk, Writer};

use self::pipeline::Transfer;
use self::source::{Chunks, Piece};
use crate::options::PutOptions;
use crate::{Client, Result};

/// The result of a put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PutResult {
    pub file_id: FileId,
    /// The commit position, which is also the version's number.
    pub version: u64,
    /// Plaintext bytes.
    pub size: u64,
    /// Durable copies of the chunk that has the fewest.
    pub copies: u32,
    /// How many copies the policy wants. The cluster makes the missing ones by itself.
    pub target: u32,
    /// The bucket keeps each version until it is deleted, and S3 names this one by its number.
    pub own_id: bool,
}

/// The content of a put.
pub enum Source {
    Bytes(Bytes),
    File(PathBuf),
    Reader(Box<dyn AsyncRead + Send + Unpin>),
}

impl Source {
    /// A regular file. Only such a put can be resumed.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self::File(path.into())
    }

    /// Anything that can be read once, such as a pipe.
    pub fn reader(reader: impl AsyncRead + Send + Unpin + 'static) -> Self {
        Self::Reader(Box::new(reader))
    }
}

impl From<Bytes> for Source {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl From<Vec<u8>> for Source {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Bytes(bytes.into())
    }
}

impl From<&'static str> for Source {
    fn from(text: &'static str) -> Self {
        Self::Bytes(Bytes::from_static(text.as_bytes()))
    }
}

impl Client {
    /// Writes a file. `path` is `/bucket/key` or `dfs://bucket/key`. When this returns, `min_ack` nodes have every
    /// chunk on disk, and a majority of the metadata servers has committed the file.
    ///
    /// ```no_run
    /// use dfs_client::{Client, PutOptions, Source};
    ///
    /// # async fn example(client: Client) -> dfs_client::Result<()> {
    /// let options = PutOptions { if_version: Some(0), ..Default::default() }; // only if it is new
    /// client.put("/photos/film.mkv", Source::file("film.mkv"), options).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `bucket_not_found`, `version_mismatch`, `not_enough_nodes`, `no_space`, `quota_exceeded`, `io` when the source
    /// cannot be read, `integrity` if it changed while it was read.
    pub async fn put(&self, path: &str, source: impl Into<Source>, options: PutOptions) -> Result<PutResult> {
        self.put_source(path.parse()?, source.into(), options).await
    }

    /// Boxed, so that a put is compiled here, and not again in each program that uses this library.
    fn put_source(
        &self,
        path: DfsPath,
        source: Source,
        options: PutOptions,
    ) -> BoxFuture<'_, Result<PutResult>> {
        Box::pin(async move {
            let file = match &source {
                Source::File(path) => Some(path.clone()),
                _ => None,
            };
            let memory = Memory::new(self.memory_bytes);
            let mut chunks = Chunks::open(source).await?;
            chunks.tap = options.tap.clone();
            let progress = options.progress.clone().unwrap_or_default();
            progress.add_total(chunks.expected.unwrap_or(0));
            let first = match chunks.next(&memory).await? {
                None => return self.put_inline(&path, Bytes::new(), &options).await,
                Some(piece) if is_small(&piece) => {
                    let size = piece.plain.len() as u64;
                    let done = self.put_inline(&path, piece.plain.freeze(), &options).await?;
                    progress.add_inline(size);
                    progress.add_done(size);
                    return Ok(done);
                }
                Some(piece) => piece,
            };
            let transfer = Transfer {
                client: self,
                path: &path,
                options: &options,
                memory: &memory,
                progress: &progress,
            };
            transfer.check_condition().await?;
            match transfer.run(chunks, first, true).await {
                // The interrupted put had other content, or chunks of it are gone. Its upload was dropped, so this one begins from
                // the start.
                Err(pipeline::Ended::NotContinued) => {
                    let mut chunks = match file {
                        Some(file) => Chunks::open(Source::File(file)).await?,
                        None => return Err(DfsError::new(ErrorCode::Internal, "only files are resumed")),
                    };
                    chunks.tap = options.tap.clone();
                    match chunks.next(&memory).await? {
                        Some(first) => transfer.run(chunks, first, false).await.map_err(DfsError::from),
                        None => self.put_inline(&path, Bytes::new(), &options).await,
                    }
                }
                other => other.map_err(DfsError::from),
            }
        })
    }

    async fn put_inline(&self, path: &DfsPath, content: Bytes, options: &PutOptions) -> Result<PutResult> {
        let size = content.len() as u64;
        put_result(&self.put_small(path, content, options).await?, size)
    }

    /// Puts content of at most 16 KiB in one call, and returns all that the cluster says of the new version.
    ///
    /// # Errors
    /// `limit_exceeded` for more content; else as [`Client::put`].
    pub async fn put_small(
        &self,
        path: &DfsPath,
        content: Bytes,
        options: &PutOptions,
    ) -> Result<v1::CommitUploadResponse> {
        self.pace_inline(content.len()).await;
        let build = |mutation| v1::PutInlineRequest {
            mutation: Some(self.fenced(mutation, options.lease)),
            path: path.to_text(),
            content: content.clone(),
            if_version: options.if_version,
            content_type: options.content_type.clone(),
            user_metadata: options.user_metadata.clone().into_iter().collect(),
            etag: options.etag.clone(),
            tags: options.tags.clone().into_iter().collect(),
            lock: options.lock,
            origin: options.origin.clone(),
            edit: options.edit.clone(),
        };
        self.inner.rpc.mutate(&self.inner.dials, self.patience(), build).await
    }
}

/// Whether the whole file fits into one call. The chunk is shorter than it could be, so the source has ended.
fn is_small(piece: &Piece) -> bool {
    piece.index == 0 && piece.plain.len() <= MAX_INLINE_BYTES
}

fn put_result(answer: &v1::CommitUploadResponse, size: u64) -> Result<PutResult> {
    Ok(PutResult {
        file_id: FileId::from_slice(&answer.file_id)?,
        version: answer.version,
        size,
        copies: answer.copies,
        target: answer.target,
        own_id: answer.own_id,
    })
}
