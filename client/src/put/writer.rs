//! Writes a file whose content the caller hands over chunk by chunk, as a gateway gets it from a socket. The memory is the
//! caller's: each chunk comes with a permit, which is given back as soon as the chunk is durable. That does not wait for the
//! next call of the caller, who may be waiting for memory itself.
//!
//! So no bytes are left if the leader asks for a chunk again because all nodes that took it were formatted meanwhile. The
//! put then fails, and has to be made again, unless the source can be read again (`part.rs`).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use chunk_format::seal::sealed_length;
use dfs_proto::v1;
use dfs_types::compression::BlockIndex;
use dfs_types::limits::{MAX_CHUNK_BYTES, MAX_VERSION_BYTES, MIB, TRASH_PERIOD_MS};
use dfs_types::{ChunkId, DfsError, DfsPath, ErrorCode, Secret, UploadId};
use futures::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tracing::Instrument;

use super::Memory;
use super::abort::UploadGuard;
use super::calls::{self, BeginOptions, Content};
use super::chunk::{self, DoneChunk, Upload};
use super::hashed::{ChunkGuard, HashedChunk};
use super::pages::Pages;
use super::planner::Plaintext;
use super::source::{Again, Chunks, Piece};
use super::{PutResult, put_result};
use crate::options::{Policy, PutOptions};
use crate::progress::Progress;
use crate::{Client, CustomerKey, Result};

/// After this time a page is appended, also if it has few chunks. A chunk that the cluster had already is not sent, and is
/// deleted if nothing refers to it for [`TRASH_PERIOD_MS`].
const LONGEST_WAIT: Duration = Duration::from_millis(TRASH_PERIOD_MS / 4);

/// An upload that is written from its beginning to its end. If it is dropped before, the upload is too.
pub struct Writer {
    upload: Arc<Upload>,
    pages: Pages,
    /// When the last page was appended.
    appended: Instant,
    guard: UploadGuard,
    chunks: u32,
    bytes: u64,
    /// The durable chunks by index, while [`Self::send_all`] runs.
    stored: Option<BTreeMap<u32, StoredChunk>>,
}

/// A chunk that an upload references, with what another upload needs to reference it too. Not `Debug`: it holds a secret.
#[derive(Clone)]
pub struct StoredChunk {
    id: ChunkId,
    size: u64,
    blocks: Option<BlockIndex>,
    secret: Secret<32>,
}

impl StoredChunk {
    pub(super) fn of(chunk: &v1::ReadChunk) -> Result<Self> {
        let secret = Secret::from_slice(&chunk.secret)
            .ok_or_else(|| DfsError::new(ErrorCode::Internal, "a chunk's secret has a wrong length"))?;
        Ok(Self {
            id: ChunkId::from_slice(&chunk.chunk_id)?,
            size: chunk.size,
            blocks: chunk.block_index()?,
            secret,
        })
    }

    /// Bytes of content, also if the chunk is compressed.
    pub fn size(&self) -> u64 {
        self.size
    }
}

impl Client {
    /// Begins to write a file. `expected` is about how many bytes will come, for the quota; 0 if nobody knows. Content of
    /// at most 16 KiB is better put with [`Client::put`], in one call.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn write(&self, path: &str, expected: u64, policy: Option<Policy>) -> Result<Writer> {
        self.writer(path, BeginOptions { policy, ..BeginOptions::expecting(expected) }).await
    }

    /// [`write_from_chunk`](Self::write_from_chunk) with a buffer and its hash, which is verified.
    ///
    /// # Errors
    /// As [`Client::write`] and [`Writer::push_hashed`].
    pub async fn write_from(
        &self,
        path: &str,
        expected: u64,
        policy: Option<Policy>,
        first: BytesMut,
        hash: [u8; 32],
        permit: OwnedSemaphorePermit,
    ) -> Result<Writer> {
        self.write_from_chunk(path, expected, policy, HashedChunk::verified(first, hash).await?, permit).await
    }

    /// [`write`](Self::write) with the first chunk. That saves calls. The file cannot get a customer's key.
    ///
    /// # Errors
    /// As [`Client::write`] and [`Writer::push`].
    pub async fn write_from_chunk(
        &self,
        path: &str,
        expected: u64,
        policy: Option<Policy>,
        first: HashedChunk,
        permit: OwnedSemaphorePermit,
    ) -> Result<Writer> {
        let place = places_early(expected).then_some(first.bytes().len() as u64);
        let options = BeginOptions {
            policy,
            first: Some(Plaintext { hash: first.hash(), place }),
            ..BeginOptions::expecting(expected)
        };
        let mut writer = self.writer(path, options).await?;
        writer.push_chunk(first, permit).await?;
        Ok(writer)
    }

    /// Begins to write a part of a multipart upload, whose path this is.
    ///
    /// # Errors
    /// `upload_not_found` if it was completed or aborted; else as [`Client::put`].
    pub async fn write_part(&self, path: &str, of: UploadId, expected: u64) -> Result<Writer> {
        self.writer(path, BeginOptions { part_of: Some(of), ..BeginOptions::expecting(expected) }).await
    }

    async fn writer(&self, path: &str, options: BeginOptions) -> Result<Writer> {
        let (path, places_early): (DfsPath, _) = (path.parse()?, places_early(options.expected));
        let upload = Upload::new(self, calls::begin(self, &path, options).await?, Progress::default());
        Ok(Writer::new(Upload { places_early, ..upload }, Again::Never))
    }
}

/// Whether content is so short that asking if the cluster has it costs more than it saves.
fn places_early(expected: u64) -> bool {
    (1..=Writer::SHORT_BYTES).contains(&expected)
}

impl Writer {
    /// Content up to this size is sent without asking whether the cluster has it. It is still stored once.
    pub const SHORT_BYTES: u64 = MIB;

    /// `again`: from where chunks can be read again.
    pub(super) fn new(upload: Upload, again: Again) -> Self {
        let upload = Arc::new(upload);
        let pages = Pages::new(Arc::clone(&upload), again, upload.client.memory_bytes);
        let (appended, guard) = (Instant::now(), UploadGuard::new(&upload));
        Self { upload, pages, appended, guard, chunks: 0, bytes: 0, stored: None }
    }

    /// An empty buffer for a chunk of so many bytes. It is sealed in place, so it needs a little more room.
    pub fn buffer(bytes: u64) -> BytesMut {
        BytesMut::with_capacity(sealed_length(bytes) as usize)
    }

    /// Encrypts all chunks with a customer's key too. Without it, nobody can read the file. They are not compressed. For a part, it must be the key
    /// whose [`CustomerKey::metadata`] the multipart upload was begun with.
    ///
    /// # Errors
    /// `failed_precondition` after the first chunk, and if there is a key already.
    pub fn encrypt_with(&mut self, key: CustomerKey) -> Result<()> {
        if self.chunks > 0 || self.upload.customer_key.set(key).is_err() {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                "a file gets one key, before its first chunk",
            ));
        }
        Ok(())
    }

    /// Adds the next chunk, of 1 byte to 64 MiB. Chunks may have any lengths. Returns when the chunk is being sent, which
    /// waits while as many chunks as the configuration allows are under way.
    ///
    /// # Errors
    /// That of any chunk before it. The upload is then of no use.
    pub async fn push(&mut self, plain: BytesMut, permit: OwnedSemaphorePermit) -> Result<()> {
        self.send(plain, None, permit, None).await
    }

    /// [`push`](Self::push) for a chunk that was hashed while it was filled, which saves a pass over it.
    ///
    /// # Errors
    /// As [`push`](Self::push).
    pub async fn push_chunk(&mut self, mut chunk: HashedChunk, permit: OwnedSemaphorePermit) -> Result<()> {
        let (hash, guard) = (chunk.hash(), chunk.guard.take());
        self.send(chunk.into_bytes(), Some(hash), permit, guard).await
    }

    /// [`push`](Self::push) that first verifies the BLAKE3 hash of `plain`. [`push_chunk`](Self::push_chunk) hashes only once.
    ///
    /// # Errors
    /// `invalid_argument` if `hash` is not that of these bytes, which are then not added; else as [`push`](Self::push).
    pub async fn push_hashed(
        &mut self,
        plain: BytesMut,
        hash: [u8; 32],
        permit: OwnedSemaphorePermit,
    ) -> Result<()> {
        self.push_chunk(HashedChunk::verified(plain, hash).await?, permit).await
    }

    /// `hash` is one that this crate has computed of `plain`. This and [`finish`](Self::finish) are boxed, so that they are
    /// compiled here, and not again in each program that uses this library.
    fn send(
        &mut self,
        plain: BytesMut,
        hash: Option<[u8; 32]>,
        permit: OwnedSemaphorePermit,
        guard: Option<ChunkGuard>,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let size = plain.len() as u64;
            if !(1..=MAX_CHUNK_BYTES).contains(&size) {
                let message = format!("a chunk has 1 to {MAX_CHUNK_BYTES} bytes, not {size}");
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            }
            if self.bytes + size > MAX_VERSION_BYTES {
                return Err(DfsError::new(ErrorCode::LimitExceeded, "a file holds at most 64 TiB"));
            }
            while let Some(done) = self.guard.sending.try_join_next() {
                self.add(done).await?;
            }
            while self.guard.sending.len() >= self.upload.client.inner.config.parallel_chunks.max(1) {
                self.collect().await?;
            }
            let (index, offset) = (self.chunks, self.bytes);
            self.chunks += 1;
            self.bytes += size;
            let upload = Arc::clone(&self.upload);
            let run = async move {
                let _guard = guard;
                let (plain_hash, plain) = match hash {
                    Some(hash) => (hash, plain),
                    None => HashedChunk::of(plain).await.map(|chunk| (chunk.hash(), chunk.into_bytes()))?,
                };
                let piece = Piece { index, offset, plain, plain_hash, permit };
                let done = chunk::run(&upload, piece, None).await?;
                Ok::<_, DfsError>(DoneChunk { held: None, ..done })
            };
            self.guard.sending.spawn(run.in_current_span());
            Ok(())
        })
    }

    /// Call this every 10 seconds while the next chunk takes long. It references the chunks that are durable by now, because
    /// garbage collection may remove a deduplicated chunk that stays unreferenced for two minutes.
    ///
    /// # Errors
    /// As [`push`](Self::push).
    pub async fn keep_alive(&mut self) -> Result<()> {
        while let Some(done) = self.guard.sending.try_join_next() {
            self.add(done).await?;
        }
        self.append_if_due().await
    }

    /// Adds a chunk that the cluster has, without sending it. [`PinnedFile::edit`](crate::PinnedFile::edit) gives such chunks.
    ///
    /// # Errors
    /// `failed_precondition` with a customer's key; else as [`push`](Self::push).
    pub async fn reference(&mut self, chunk: &StoredChunk) -> Result<()> {
        if self.upload.customer_key.get().is_some() {
            let message = "a file with a customer's key cannot share chunks: push its content";
            return Err(DfsError::new(ErrorCode::FailedPrecondition, message));
        }
        let StoredChunk { id, size, blocks, secret } = chunk.clone();
        let (index, offset) = (self.chunks, self.bytes);
        self.chunks += 1;
        self.bytes += size;
        self.pages
            .add(DoneChunk { index, id, offset, size, blocks, secret, proof: Default::default(), held: None })
            .await
    }

    /// Sends all of a source, and returns its chunks once they are durable.
    pub(super) async fn send_all(
        &mut self,
        chunks: &mut Chunks,
        memory: &Memory,
    ) -> Result<Vec<StoredChunk>> {
        self.stored = Some(BTreeMap::new());
        while let Some(piece) = chunks.next(memory).await? {
            self.send(piece.plain, Some(piece.plain_hash), piece.permit, None).await?;
        }
        self.finish().await?;
        Ok(self.stored.take().unwrap_or_default().into_values().collect())
    }

    async fn collect(&mut self) -> Result<()> {
        match self.guard.sending.join_next().await {
            Some(done) => self.add(done).await,
            None => Ok(()),
        }
    }

    async fn add(
        &mut self,
        done: std::result::Result<Result<DoneChunk>, tokio::task::JoinError>,
    ) -> Result<()> {
        let done = done.map_err(|_| DfsError::new(ErrorCode::Internal, "a chunk's task died"))??;
        if let Some(stored) = &mut self.stored {
            stored.insert(
                done.index,
                StoredChunk {
                    id: done.id,
                    size: done.size,
                    blocks: done.blocks.clone(),
                    secret: done.secret.clone(),
                },
            );
        }
        self.pages.add(done).await?;
        self.append_if_due().await
    }

    async fn append_if_due(&mut self) -> Result<()> {
        if self.appended.elapsed() > LONGEST_WAIT {
            self.pages.append_ready().await?;
            self.appended = Instant::now();
        }
        Ok(())
    }

    /// Waits until everything is durable.
    fn finish(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            while !self.guard.sending.is_empty() {
                self.collect().await?;
            }
            Ok(())
        })
    }

    /// Makes what was written the new version of the file. `hash` is the BLAKE3 hash of all of it, if somebody has
    /// computed it.
    ///
    /// # Errors
    /// `version_mismatch` if the condition does not hold; else as [`Client::put`].
    pub async fn commit(self, hash: Option<[u8; 32]>, options: &PutOptions) -> Result<PutResult> {
        let size = self.bytes;
        put_result(&self.commit_in_full(hash, options).await?, size)
    }

    /// The same, with all that the cluster says of the new version.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn commit_in_full(
        mut self,
        hash: Option<[u8; 32]>,
        options: &PutOptions,
    ) -> Result<v1::CommitUploadResponse> {
        self.finish().await?;
        let key = self.upload.customer_key.get();
        // With the hash, the cluster could confirm a guess at the content.
        let hash = hash.filter(|_| key.is_none());
        let content = Content { chunks: self.chunks, size: self.bytes, hash, chunk_list_hash: None };
        let mut options = Cow::Borrowed(options);
        if let Some(key) = key {
            options.to_mut().user_metadata.extend([key.metadata()]);
        }
        let Upload { client, id, .. } = &*self.upload;
        let done =
            self.pages.finish(|deferred| calls::commit(client, *id, &content, &options, deferred)).await?;
        self.guard.disarm();
        Ok(done)
    }

    /// Makes what was written a part of its multipart upload. The part that had the number goes.
    ///
    /// # Errors
    /// `upload_not_found` if the multipart upload was completed or aborted meanwhile.
    pub async fn keep_as_part(
        mut self,
        number: u32,
        etag: v1::EntityTag,
        checksum: Option<v1::Checksum>,
    ) -> Result<()> {
        self.finish().await?;
        let request = v1::PutPartRequest {
            upload_id: self.upload.id.to_vec().into(),
            number,
            chunks: self.chunks,
            size: self.bytes,
            etag: Some(etag),
            checksum,
            ..Default::default()
        };
        let client = &self.upload.client;
        let keep = |deferred| {
            let request = v1::PutPartRequest { deferred, ..request.clone() };
            let build = move |mutation| v1::PutPartRequest { mutation: Some(mutation), ..request.clone() };
            client.inner.rpc.mutate(&client.inner.dials, client.patience(), build)
        };
        self.pages.finish(keep).await?;
        self.guard.disarm();
        Ok(())
    }
}
