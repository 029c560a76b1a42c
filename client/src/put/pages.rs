//! Appends finished chunks to the upload, in order and many in one page. Until a chunk is in a page, its sealed bytes
//! are kept as long as memory allows. The leader may ask for them again, if their node was lost meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chunk_format::seal::sealed_length;
use dfs_proto::v1;
use dfs_types::error::Need;
use dfs_types::limits::{GIB, UPLOAD_EXPIRY_MS};
use dfs_types::{DfsError, ErrorCode};
use tokio::time::Instant;

use super::chunk::{DoneChunk, Upload, Wish, deliver};
use super::hashed::HashedChunk;
use super::source::Again;
use crate::Result;

/// How often chunks of a page are sent again before the put fails.
const MAX_ROUNDS: u32 = 5;
/// If the source cannot be read again, pages end early, so that the bytes of their chunks are still in memory. This is
/// done only up to so many pages, because their number is limited.
const SHORT_PAGES_BELOW: u64 = 64 * GIB;
/// Only a page keeps an upload from expiring, so a slow put appends one before it is full. Not more often, because their
/// number is limited.
const PAGE_DUE: Duration = Duration::from_millis(UPLOAD_EXPIRY_MS / 6);

/// How many chunks the page that begins at `first` has. Few at first, so that an interrupted put has little to repeat.
/// More in very large files, which would have too many pages otherwise.
fn page_chunks(first: u32) -> usize {
    if first < 4096 { 64 } else { 320 }
}

pub(crate) struct Pages {
    upload: Arc<Upload>,
    again: Again,
    ready: BTreeMap<u32, DoneChunk>,
    /// The first chunk that is not in a page yet.
    next: u32,
    held_bytes: u64,
    may_hold: u64,
    last_page: Instant,
}

impl Pages {
    pub fn new(upload: Arc<Upload>, again: Again, memory_bytes: u64) -> Self {
        let next = upload.appended;
        // The other half is for chunks that are being sent.
        Self {
            upload,
            again,
            ready: BTreeMap::new(),
            next,
            held_bytes: 0,
            may_hold: memory_bytes / 2,
            last_page: Instant::now(),
        }
    }

    /// Adds a finished chunk, and appends a page if it is complete now.
    pub async fn add(&mut self, chunk: DoneChunk) -> Result<()> {
        if chunk.index < self.upload.appended {
            return Ok(());
        }
        self.held_bytes += held_bytes(&chunk);
        let offset = chunk.offset;
        self.ready.insert(chunk.index, chunk);
        while self.contiguous() >= self.page_length() {
            self.append(self.page_length()).await?;
        }
        if self.held_bytes > self.may_hold && matches!(self.again, Again::Never) && offset < SHORT_PAGES_BELOW
        {
            let run = self.contiguous();
            if run > 0 {
                self.append(run).await?;
            }
        }
        if self.last_page.elapsed() > PAGE_DUE {
            self.append_ready().await?;
        }
        self.let_go();
        Ok(())
    }

    /// Appends what is there, and does not wait until a page is full.
    pub async fn append_ready(&mut self) -> Result<()> {
        while self.contiguous() > 0 {
            self.append(self.contiguous().min(self.page_length())).await?;
        }
        Ok(())
    }

    /// Ends the upload with this call, when all chunks were added. A deferred upload of one page goes along with it.
    /// Otherwise the last page is appended first.
    pub async fn finish<T, F>(&mut self, end: impl Fn(Option<v1::DeferredContent>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let count = self.contiguous();
        if count < self.ready.len() {
            return Err(internal("chunks are missing between others"));
        }
        let deferral = self.deferral();
        if deferral.is_empty() || count > self.page_length() {
            self.append_ready().await?;
            return end(None).await;
        }
        self.show(count, |chunks| end(Some(v1::DeferredContent { deferral: deferral.clone(), chunks }))).await
    }

    /// Empty once the upload is in the state.
    fn deferral(&self) -> Bytes {
        if self.next == 0 { self.upload.deferral.clone() } else { Bytes::new() }
    }

    /// A stripe names up to 20 shards, so a page that has one must be short to fit a command.
    fn page_length(&self) -> usize {
        let has_stripes = self.ready.values().any(|chunk| chunk.proof.stripe.is_some());
        page_chunks(if has_stripes { 0 } else { self.next })
    }

    fn contiguous(&self) -> usize {
        self.ready.keys().zip(self.next..).take_while(|(have, want)| *have == want).count()
    }

    /// Drops the bytes of the oldest chunks until the others fit into memory.
    fn let_go(&mut self) {
        for chunk in self.ready.values_mut() {
            if self.held_bytes <= self.may_hold {
                return;
            }
            self.held_bytes -= held_bytes(chunk);
            chunk.held = None;
        }
    }

    async fn append(&mut self, count: usize) -> Result<()> {
        let (upload, first_index, deferral) = (Arc::clone(&self.upload), self.next, self.deferral());
        let client = &upload.client;
        let append = |chunks: Vec<v1::PageChunk>| {
            let (upload_id, deferral) = (upload.id.to_vec().into(), deferral.clone());
            let request =
                v1::AppendPageRequest { upload_id, first_index, chunks, deferral, ..Default::default() };
            let build = move |mutation| v1::AppendPageRequest { mutation: Some(mutation), ..request.clone() };
            client.inner.rpc.mutate(&client.inner.dials, client.patience(), build)
        };
        self.show(count, append).await.map(drop)
    }

    /// Shows the next chunks to the leader with this call, and sends those again for which it asks.
    async fn show<T, F>(&mut self, count: usize, call: impl Fn(Vec<v1::PageChunk>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut page = Vec::with_capacity(count);
        for index in self.next..self.next + count as u32 {
            page.push(self.ready.remove(&index).ok_or_else(|| internal("a chunk of the page is missing"))?);
        }
        let mut round = 0;
        let answer = loop {
            let chunks = page.iter().map(page_chunk).collect();
            match call(chunks).await {
                Err(error) if error.code == ErrorCode::ChunksMissing && round < MAX_ROUNDS => {
                    // Boxed, because reading, compressing and sending would make the future of every put much larger.
                    Box::pin(self.send_again(&error, &mut page)).await?;
                }
                answer => break answer?,
            }
            round += 1;
        };
        self.upload.unpaged.remove(&page);
        self.held_bytes -= page.iter().map(held_bytes).sum::<u64>();
        self.next += count as u32;
        self.last_page = Instant::now();
        Ok(answer)
    }

    async fn send_again(&self, error: &DfsError, page: &mut [DoneChunk]) -> Result<()> {
        if error.chunks.is_empty() {
            return Err(error.clone());
        }
        for need in &error.chunks {
            let chunk = page.iter_mut().find(|chunk| chunk.index == need.index);
            let chunk = chunk.ok_or_else(|| internal("the leader asks for a chunk of another page"))?;
            tracing::debug!(index = chunk.index, need = ?need.need, "sending a chunk again");
            let sealed = match &chunk.held {
                Some(held) => held.sealed.clone(),
                None => self.seal_again(chunk).await?,
            };
            let wish = Wish {
                id: chunk.id,
                bytes: &sealed,
                must_send: true,
                known: need.need == Need::Touch,
                to_stripe: None,
                plan: None,
            };
            chunk.proof = deliver(&self.upload, wish).await?;
        }
        Ok(())
    }

    /// Reads and seals a chunk again, if its content is the same. Other bytes get another secret, and are not sent.
    async fn seal_again(&self, chunk: &DoneChunk) -> Result<Bytes> {
        let sealed = self.upload.seal(self.stored_bytes(chunk).await?, false).await?.chunk;
        if sealed.id != chunk.id {
            return Err(DfsError::new(
                ErrorCode::Integrity,
                "the source changed while it was put; put it again",
            ));
        }
        Ok(sealed.bytes)
    }

    /// What was sealed for a chunk, in the form that the chunk has.
    async fn stored_bytes(&self, chunk: &DoneChunk) -> Result<HashedChunk> {
        // An edit keeps chunks that another zstd may have compressed, so ours cannot make them again.
        if let (Again::Version(file), Some(_)) = (&self.again, &chunk.blocks) {
            let stored = file.stored_bytes(chunk.offset, &chunk.id).await.map_err(|error| {
                error.context(format!("nodes lost chunk {} during the put; put it again", chunk.index))
            })?;
            return HashedChunk::of(BytesMut::from(stored)).await;
        }
        let Some(plain) = self.again.read(chunk.offset, chunk.size).await? else {
            return Err(DfsError::new(
                ErrorCode::Unavailable,
                "nodes lost chunks during the put and the source cannot be read again; put it again",
            ));
        };
        let content = HashedChunk::of(plain).await?;
        Ok(if chunk.blocks.is_some() { self.upload.compress(content).await?.0 } else { content })
    }
}

/// A compressed chunk keeps the buffer and the permit of its content.
fn held_bytes(chunk: &DoneChunk) -> u64 {
    if chunk.held.is_some() { sealed_length(chunk.size) } else { 0 }
}

fn page_chunk(chunk: &DoneChunk) -> v1::PageChunk {
    v1::PageChunk {
        chunk_id: chunk.id.to_vec().into(),
        size: chunk.size,
        secret: chunk.secret.expose().to_vec().into(),
        receipts: chunk.proof.receipts.clone(),
        stripe: chunk.proof.stripe.clone(),
        compressed: chunk.blocks.as_ref().map(v1::CompressedChunk::from),
    }
}

fn internal(message: &str) -> DfsError {
    DfsError::new(ErrorCode::Internal, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::limits::{MAX_PAGE_CHUNKS, MAX_PAGES_PER_VERSION, MAX_VERSION_BYTES, chunk_bytes_at};

    #[test]
    fn the_largest_version_has_few_enough_pages() {
        let (mut offset, mut chunks, mut pages) = (0, 0u32, 0u32);
        while offset < MAX_VERSION_BYTES {
            let count = page_chunks(chunks);
            assert!(count <= MAX_PAGE_CHUNKS);
            for _ in 0..count {
                offset += chunk_bytes_at(offset);
            }
            chunks += count as u32;
            pages += 1;
        }
        // Short pages hold a quarter of the memory bound at least, so at most eight times as many as
        // there would be below 64 GiB.
        let short = 8 * (SHORT_PAGES_BELOW / (16 << 20)) as u32 / 64;
        assert!(pages + short <= MAX_PAGES_PER_VERSION, "{pages} pages");
    }
}
