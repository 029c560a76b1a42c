//! A handle for a multipart upload whose parts have no numbers: their order is given at the end.
//!
//! The cluster joins parts only by ascending number. So the handle numbers them as they begin, and completes directly if
//! the caller's order agrees. For any other list (reordered, with repeats, or empty) it first adds one more part that
//! references the chunks in the caller's order. No content is sent twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_PARTS;
use dfs_types::{DfsError, ErrorCode, FileId, UploadId};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};

use super::Memory;
use super::calls::BeginOptions;
use super::chunk::Upload;
use super::part::{PartTarget, keep};
use super::source::Again;
use super::writer::StoredChunk;
use super::writer::Writer;
use super::{PutResult, calls};
use crate::{Client, Progress, PutOptions, Result};

/// The number of the part that references the chunks of the others. Callers' parts have lower ones.
const JOINED_PART: u32 = MAX_PARTS;
/// Each part in flight is an open upload at the leader. Further calls of `put_part` wait.
const PARTS_IN_FLIGHT: usize = 16;

/// An open upload that takes parts. Cheap to clone; clones are the same upload. If the last clone is dropped before
/// [`complete`](Self::complete), the upload is aborted.
#[derive(Clone)]
pub struct Multipart {
    upload: Arc<OpenMultipart>,
}

struct OpenMultipart {
    client: Client,
    target: PartTarget,
    options: PutOptions,
    in_flight: Semaphore,
    last_number: AtomicU32,
    /// The joined part and the numbers it was made of. Once a completion has begun the cluster takes no more parts, so a
    /// repeated `complete` has to reuse it.
    joined: Mutex<Option<(Vec<u32>, v1::ChosenPart)>>,
    ended: AtomicBool,
}

/// A part that is durable. Not `Debug`: it holds the secrets of its chunks.
#[derive(Clone)]
pub struct Part {
    upload: UploadId,
    name: v1::ChosenPart,
    size: u64,
    chunks: Arc<[StoredChunk]>,
}

impl Part {
    /// Plaintext bytes.
    pub fn size(&self) -> u64 {
        self.size
    }
}

impl Client {
    /// Begins a put whose content comes in up to 9,999 parts of any length, in any order. `options.resume_file` and
    /// `options.tap` have no effect. Use [`Client::begin_multipart`] for parts from several programs, and [`Client::put`]
    /// for a stream that comes in order.
    ///
    /// ```no_run
    /// use dfs_client::{Client, PutOptions};
    ///
    /// # async fn example(client: Client) -> dfs_client::Result<()> {
    /// let upload = client.put_multipart("/logs/day", PutOptions::default()).await?;
    /// let (night, morning) = tokio::try_join!(upload.put_part("night".into()), upload.put_part("morning".into()))?;
    /// upload.complete(&[night, morning]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `failed_precondition` below feature level 4; else as [`Client::put`].
    pub async fn put_multipart(&self, path: &str, options: PutOptions) -> Result<Multipart> {
        let target = PartTarget {
            path: path.parse()?,
            upload: self.begin_multipart(path, &options).await?,
            memory: Memory::new(self.memory_bytes),
            progress: options.progress.clone().unwrap_or_default(),
        };
        let upload = OpenMultipart {
            client: self.clone(),
            target,
            options,
            in_flight: Semaphore::new(PARTS_IN_FLIGHT),
            last_number: AtomicU32::new(0),
            joined: Mutex::new(None),
            ended: AtomicBool::new(false),
        };
        Ok(Multipart { upload: Arc::new(upload) })
    }
}

impl Multipart {
    pub fn upload_id(&self) -> UploadId {
        self.upload.target.upload
    }

    /// Seals and sends a part, which is durable on `min_ack` nodes when this returns. A part that `complete` does not name
    /// is dropped with the upload.
    ///
    /// # Errors
    /// `upload_not_found` if the upload was completed or aborted; `limit_exceeded` after 9,999 calls; else as
    /// [`Client::put`].
    pub async fn put_part(&self, content: Bytes) -> Result<Part> {
        let OpenMultipart { client, target, in_flight, last_number, .. } = &*self.upload;
        let number = next_number(last_number)?;
        let _permit = in_flight.acquire().await.expect("the semaphore is never closed");
        let size = content.len() as u64;
        let (name, chunks) = client.send_part(target, number, content.into()).await?;
        Ok(Part { upload: target.upload, name, size, chunks: chunks.into() })
    }

    /// Makes these parts, in this order, the file's new version. May be called again after an error, with the same parts.
    /// If the order differs from that of the calls of `put_part`, the content counts twice for a quota during this call.
    ///
    /// # Errors
    /// `version_mismatch` if the condition of the options does not hold; `invalid_argument` for a part of another upload;
    /// `unavailable` if nodes lost a part meanwhile: put the file again.
    pub async fn complete(&self, parts: &[Part]) -> Result<PutResult> {
        let OpenMultipart { client, target, options, ended, .. } = &*self.upload;
        if parts.iter().any(|part| part.upload != target.upload) {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "a part belongs to another upload"));
        }
        let ascending = !parts.is_empty() && parts.is_sorted_by(|a, b| a.name.number < b.name.number);
        let names = match ascending {
            true => parts.iter().map(|part| part.name.clone()).collect(),
            false => vec![self.join(parts).await?],
        };
        let done = client.complete_multipart(target.upload, &names, options).await?;
        ended.store(true, Ordering::Relaxed);
        Ok(PutResult {
            file_id: FileId::from_slice(&done.file_id)?,
            version: done.version,
            size: done.size,
            copies: done.copies,
            target: done.target,
            own_id: done.own_id,
        })
    }

    /// One part with the content of all these.
    async fn join(&self, parts: &[Part]) -> Result<v1::ChosenPart> {
        let OpenMultipart { client, target, joined, .. } = &*self.upload;
        let numbers: Vec<u32> = parts.iter().map(|part| part.name.number).collect();
        let mut joined = joined.lock().await;
        if let Some((_, name)) = joined.as_ref().filter(|(made_of, _)| *made_of == numbers) {
            return Ok(name.clone());
        }
        *joined = None;
        let size = parts.iter().map(Part::size).sum();
        let options = BeginOptions {
            part_of: Some(target.upload),
            shares_chunks: true,
            ..BeginOptions::expecting(size)
        };
        let begun = calls::begin(client, &target.path, options).await?;
        let mut writer = Writer::new(Upload::new(client, begun, Progress::default()), Again::Never);
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&part.name.digest);
            for chunk in part.chunks.iter() {
                writer.reference(chunk).await?;
            }
        }
        let name = keep(writer, JOINED_PART, hasher.finalize().as_bytes()).await?;
        *joined = Some((numbers, name.clone()));
        Ok(name)
    }

    /// Drops the upload and its parts.
    pub async fn abort(&self) -> Result<()> {
        self.upload.client.abort_multipart(self.upload_id()).await?;
        self.upload.ended.store(true, Ordering::Relaxed);
        Ok(())
    }
}

fn next_number(last: &AtomicU32) -> Result<u32> {
    let next = |last: u32| Some(last + 1).filter(|next| *next < JOINED_PART);
    last.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).map(|last| last + 1).map_err(|last| {
        DfsError::new(
            ErrorCode::LimitExceeded,
            format!("an upload takes at most {last} parts: use larger ones"),
        )
    })
}

impl Drop for OpenMultipart {
    fn drop(&mut self) {
        // A multipart upload never expires. Without a runtime it stays until `dfsctl upload rm`.
        if !*self.ended.get_mut()
            && let Ok(runtime) = Handle::try_current()
        {
            super::abort::abort_in_background(self.client.clone(), self.target.upload, &runtime);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_gets_the_number_of_the_joined_part() {
        let last = AtomicU32::new(JOINED_PART - 2);
        assert_eq!(next_number(&last).unwrap(), JOINED_PART - 1);
        assert_eq!(next_number(&last).unwrap_err().code, ErrorCode::LimitExceeded);
    }
}
