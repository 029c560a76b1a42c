//! Thumbnails of JPEG, PNG, WebP and GIF files, for the console and for share links. They are cached in memory by version, and
//! never written to a disk. Each request opens the file as its caller, so a cache hit is authorized and audited as a read.
//!
//! - [`decode`]: what decoding will cost, from the header, and the pixels. `jpeg` and `webp` have what is special to those.
//! - [`render`]: scales, rotates and encodes them.

mod decode;
mod jpeg;
mod render;
#[cfg(test)]
mod tests;
mod webp;

use std::sync::Arc;
use std::time::Duration;

use admission::{FairLimiter, Permit};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use dfs_client::{Client, DfsError, ErrorCode, FileRef, PinnedFile, ReadRange};
use dfs_types::PrincipalId;
use dfs_types::cache::LruCache;
use dfs_types::ids::hex;
use dfs_types::limits::{KIB, MIB};
use futures::TryStreamExt as _;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::request::Parts;
use tokio::time::Instant;

use self::render::Thumbnail;
use crate::fault::Fault;
use crate::telemetry;
use crate::web::strangers::network;

const MAX_THUMBNAIL_FILE_BYTES: u64 = 48 * MIB;
const MAX_THUMBNAIL_PIXELS: u64 = 120_000_000;
/// For one job: the file, the decoder's buffers and the result.
const MAX_THUMBNAIL_JOB_BYTES: u64 = 112 * MIB;
/// For all jobs. It comes on top of `GATEWAY_MEMORY_BYTES`, as the cache does.
const THUMBNAIL_MEMORY_BYTES: u64 = 128 * MIB;
const THUMBNAIL_CACHE_BYTES: u64 = 32 * MIB;
const MAX_THUMBNAIL_JOBS: u64 = 4;
/// For a job's slot and its memory together.
const THUMBNAIL_WAIT: Duration = Duration::from_secs(20);
/// Fetched first, so that an image beyond the limits is refused without the rest.
const HEADER_BYTES: u64 = 256 * KIB;

const _: () = assert!(MAX_THUMBNAIL_FILE_BYTES < MAX_THUMBNAIL_JOB_BYTES);
const _: () = assert!(MAX_THUMBNAIL_JOB_BYTES <= THUMBNAIL_MEMORY_BYTES);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Size {
    Grid,
    Viewer,
}

impl Size {
    /// # Errors
    /// If it is neither `grid`, which is the default, nor `viewer`.
    pub fn parse(text: Option<&str>) -> Result<Self, Fault> {
        match text.unwrap_or_default() {
            "" | "grid" => Ok(Self::Grid),
            "viewer" => Ok(Self::Viewer),
            _ => Err(Fault::malformed("the size of a thumbnail is grid or viewer")),
        }
    }

    /// The longer edge in pixels, at most.
    fn edge(self) -> u32 {
        match self {
            Self::Grid => 320,
            Self::Viewer => 1600,
        }
    }
}

/// Whether a page should ask for a thumbnail. The content decides whether there is one.
pub fn is_image_name(name: &str) -> bool {
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    ["jpg", "jpeg", "png", "webp", "gif"].iter().any(|known| known.eq_ignore_ascii_case(extension))
}

/// Why a version has no thumbnail. It is cached too, so a broken image is decoded once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Refusal {
    UnknownFormat,
    Damaged,
    TooLarge,
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::UnknownFormat => Self::malformed("only JPEG, PNG, WebP and GIF files have thumbnails"),
            Refusal::Damaged => Self::malformed("this image cannot be decoded: download the file instead"),
            Refusal::TooLarge => {
                let message = format!(
                    "this image is too large for a thumbnail (limits: {} MiB, {} megapixels, {} MiB to decode): \
                     download the file instead",
                    MAX_THUMBNAIL_FILE_BYTES / MIB,
                    MAX_THUMBNAIL_PIXELS / 1_000_000,
                    MAX_THUMBNAIL_JOB_BYTES / MIB,
                );
                DfsError::new(ErrorCode::LimitExceeded, message).into()
            }
        }
    }
}

type Outcome = Result<Thumbnail, Refusal>;
/// File id, version and size.
type CacheKey = (Vec<u8>, u64, Size);

/// A cheap handle; clones share the cache and the limits.
#[derive(Clone)]
pub struct Thumbnails {
    cache: Arc<LruCache<CacheKey, Outcome>>,
    jobs: FairLimiter,
    memory: FairLimiter,
}

impl Default for Thumbnails {
    fn default() -> Self {
        Self {
            cache: Arc::new(LruCache::with_max_bytes(THUMBNAIL_CACHE_BYTES as usize)),
            jobs: FairLimiter::new(MAX_THUMBNAIL_JOBS, "free slot for thumbnails at this gateway"),
            memory: FairLimiter::new(THUMBNAIL_MEMORY_BYTES, "memory for thumbnails at this gateway"),
        }
    }
}

impl Thumbnails {
    /// A JPEG, or a PNG if the image is transparent. Browsers revalidate it by its ETag.
    ///
    /// # Errors
    /// What keeps `client` from reading the file, such as a customer's key; `invalid_argument` if it is no image;
    /// `limit_exceeded`; `overloaded`.
    pub async fn respond(
        &self,
        client: &Client,
        file: FileRef,
        size: Size,
        head: &Parts,
    ) -> Result<Response, Fault> {
        // Not `stat`, which succeeds for callers who may only list.
        let file = client.pin_file(file).await?;
        let info = file.info();
        let tag = format!("\"{}-{}-{}\"", hex(&info.file_id), info.version, size.edge());
        let is_known = head.headers.get(IF_NONE_MATCH).is_some_and(|known| *known == tag);
        let headers = [(ETAG, tag.as_str()), (CACHE_CONTROL, "private, no-cache")];
        if is_known {
            return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
        }
        let key = (info.file_id.to_vec(), info.version, size);
        let cached = self.cache.get(&key);
        telemetry::thumbnail_looked_up(cached.is_some());
        let thumbnail = match cached {
            Some(outcome) => outcome?,
            None => self.make(&file, key, network(head)).await??,
        };
        telemetry::went_out(thumbnail.bytes.len() as u64);
        Ok((headers, [(CONTENT_TYPE, thumbnail.content_type)], thumbnail.bytes).into_response())
    }

    /// The outer error says nothing about the version, and is not cached.
    async fn make(&self, file: &PinnedFile, key: CacheKey, caller: PrincipalId) -> Result<Outcome, DfsError> {
        let (length, size) = (file.info().size, key.2);
        if length > MAX_THUMBNAIL_FILE_BYTES {
            return Ok(self.record(key, Err(Refusal::TooLarge), Duration::ZERO));
        }
        let deadline = Instant::now() + THUMBNAIL_WAIT;
        let slot = self.jobs.acquire(caller, 1, deadline).await.inspect_err(|_| telemetry::refused("places"));
        let slot = Arc::new(slot?);
        // A request ahead of this one may have made it.
        if let Some(outcome) = self.cache.get(&key) {
            return Ok(outcome);
        }
        let begun = Instant::now();
        let header = fetch(file, length.min(HEADER_BYTES)).await?;
        let parsed = header.clone();
        let budget =
            match blocking(vec![Arc::clone(&slot)], move || decode::budget(&parsed, length, size)).await {
                Ok(budget) => budget,
                Err(refusal) => return Ok(self.record(key, Err(refusal), begun.elapsed())),
            };
        let memory = self.memory.acquire(caller, budget, deadline).await;
        let memory = Arc::new(memory.inspect_err(|_| telemetry::refused("memory"))?);
        let content = if length > HEADER_BYTES { fetch(file, length).await? } else { header };
        let permits = vec![Arc::clone(&slot), memory];
        let outcome = blocking(permits, move || render::thumbnail(&content, size, budget)).await;
        Ok(self.record(key, outcome, begun.elapsed()))
    }

    fn record(&self, key: CacheKey, outcome: Outcome, took: Duration) -> Outcome {
        let (result, bytes) = match &outcome {
            Ok(thumbnail) => ("made", thumbnail.bytes.len()),
            Err(Refusal::TooLarge) => ("too_large", 0),
            Err(Refusal::UnknownFormat | Refusal::Damaged) => ("unreadable", 0),
        };
        telemetry::thumbnail_job(result, took);
        self.cache.insert_sized(key, outcome.clone(), bytes);
        outcome
    }
}

/// The first bytes of the file.
async fn fetch(file: &PinnedFile, length: u64) -> Result<Bytes, DfsError> {
    let mut stream = file.read(ReadRange::new(0, length)).await?;
    let mut content = Vec::with_capacity(length as usize);
    while let Some(bytes) = stream.try_next().await? {
        content.extend_from_slice(&bytes);
    }
    Ok(content.into())
}

/// Runs a decoder off the async threads. It keeps the permits until it ends, also if the request is gone by then. A panic counts
/// as a damaged image.
async fn blocking<T: Send + 'static>(
    permits: Vec<Arc<Permit>>,
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let job = tokio::task::spawn_blocking(move || {
        let _permits = permits;
        work()
    });
    job.await.unwrap_or(Err(Refusal::Damaged))
}
