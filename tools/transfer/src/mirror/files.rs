//! What a mirror and a fail-back both do with files and buckets: list, compare and send.

use std::cell::Cell;
use std::future::ready;

use dfs_client::v1::{self, FileInfo};
use dfs_client::{
    Client, DfsError, ErrorCode, FileRef, Listing, Progress, PutOptions, ReadRange, ReadStream, Source,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::Semaphore;
use tokio_util::io::StreamReader;
use tool_kit::CliError;
use tool_kit::address::Address;
use tool_kit::batch::{LARGE_BYTES, share_memory};
use tool_kit::merge_join::{SortedStream, merge_join};

use super::marker::metadata_with;
use super::protection::options_like;
use super::target::Target;

pub(super) const CONCURRENT_FILES: usize = 16;
/// Each of these moves several chunks at once.
const CONCURRENT_LARGE_FILES: usize = 2;

/// A cluster, and what errors call it.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub client: &'a Client,
    pub name: &'static str,
}

pub(super) fn on(side: &str, error: CliError) -> CliError {
    CliError { message: format!("{side}: {}", error.message), ..error }
}

impl Side<'_> {
    pub fn error(&self, error: dfs_client::DfsError) -> CliError {
        error.context(self.name).into()
    }

    pub async fn bucket(&self, name: &str) -> Result<v1::Bucket, CliError> {
        self.client.bucket(name).await.map_err(|error| self.error(error))
    }

    pub async fn find_bucket(&self, name: &str) -> Result<Option<v1::Bucket>, CliError> {
        match self.client.bucket(name).await {
            Err(error) if error.code == ErrorCode::BucketNotFound => Ok(None),
            found => found.map(Some).map_err(|error| self.error(error)),
        }
    }

    pub async fn create_bucket_like(&self, other: &v1::Bucket) -> Result<v1::Bucket, CliError> {
        self.client
            .create_bucket(&other.name, options_like(other))
            .await
            .map_err(|error| self.error(error))?;
        self.bucket(&other.name).await
    }

    /// The cluster's log position now.
    pub async fn position(&self, folder: &Address) -> Result<u64, CliError> {
        let page =
            self.client.list(Listing { limit: 1, ..Listing::under(&folder.bucket, folder.prefix()) }).await;
        Ok(page.map_err(|error| self.error(error))?.position)
    }

    /// Unlike a listing, this has the content hash.
    pub async fn stat(&self, file: &FileInfo) -> Result<FileInfo, CliError> {
        let version = FileRef::from(&file.path).at_version(file.version);
        self.client.stat(version).await.map_err(|error| self.error(error))
    }

    /// The current file, with all that a listing has of it.
    pub async fn find(&self, path: &str) -> Result<Option<FileInfo>, CliError> {
        match self.client.stat(path).await {
            Ok(file) => Ok(Some(file).filter(|file| !file.deleted)),
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            // A listing also has the files that the caller may not read. A key is the first of those that begin with it.
            Err(error) if error.code == ErrorCode::PermissionDenied => {
                let Address { bucket, key } = Address::parse(path)?;
                let first = self.list(Listing { limit: 1, ..Listing::under(bucket, key) }).try_next().await?;
                Ok(first.map(|(_, file)| file).filter(|file| file.path == path))
            }
            Err(error) => Err(self.error(error)),
        }
    }

    /// As [`content_id`], also for a file from a listing.
    pub async fn content_id(&self, file: &FileInfo) -> Result<Vec<u8>, CliError> {
        let known = content_id(file);
        Ok(if known.is_empty() { content_id(&self.stat(file).await?) } else { known })
    }

    /// None if the file has gone.
    pub async fn open(&self, file: impl Into<FileRef>, size: u64) -> Result<Option<ReadStream>, CliError> {
        match share_memory(self.client, size).open_read(file, ReadRange::default()).await {
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            Err(error) => Err(self.error(error)),
            Ok(content) => self.ensure_labels_shown(&content.info).map(|()| Some(content)),
        }
    }

    /// Labels that the caller may not read look like none. A copy would lose them, and a policy may hide the file by its tags.
    pub fn ensure_labels_shown(&self, file: &FileInfo) -> Result<(), CliError> {
        if !file.tags_hidden {
            return Ok(());
        }
        let message = "this key may not read the file or its tags, so the file is left as it is on both sides: allow \
                       s3:GetObject and s3:GetObjectTagging";
        Err(self.error(DfsError::new(ErrorCode::PermissionDenied, message)))
    }

    /// Reads the file if its writer gave no hash, as in a multipart upload.
    async fn content_hash(&self, file: &FileInfo) -> Result<Vec<u8>, CliError> {
        let known = if file.content_hash.is_empty() {
            self.stat(file).await?.content_hash
        } else {
            file.content_hash.clone()
        };
        if !known.is_empty() {
            return Ok(known.to_vec());
        }
        let version = FileRef::from(&file.path).at_version(file.version);
        let content = share_memory(self.client, file.size).open_read(version, ReadRange::default()).await;
        let mut content = std::pin::pin!(content.map_err(|error| self.error(error))?);
        let mut hasher = blake3::Hasher::new();
        while let Some(bytes) = content.try_next().await.map_err(|error| self.error(error))? {
            hasher.update(&bytes);
        }
        Ok(hasher.finalize().as_bytes().to_vec())
    }

    /// Whether any file of the cluster cannot be read. Such a file is listed like any other.
    pub async fn has_losses(&self, folder: &Address) -> Result<bool, CliError> {
        let hazards = self.client.list_hazards(&folder.bucket, &folder.prefix()).await;
        Ok(hazards.map_err(|error| self.error(error))?.has_lost_chunks)
    }

    /// Whether one of the file's chunks has no replica.
    pub async fn is_lost(&self, file: &FileInfo) -> Result<bool, CliError> {
        match self.client.stat_with_copies(file.path.as_str()).await {
            Ok(now) => {
                Ok(now.version == file.version && now.worst_chunk.is_some_and(|chunk| chunk.present == 0))
            }
            Err(error) if error.code == ErrorCode::NotFound => Ok(false),
            Err(error) => Err(self.error(error)),
        }
    }

    pub async fn has_files(&self, folder: &Address) -> Result<bool, CliError> {
        let mut first = self.list(Listing { limit: 1, ..Listing::under(&folder.bucket, folder.prefix()) });
        Ok(first.try_next().await?.is_some())
    }

    /// By path.
    pub fn listing(&self, folder: &Address) -> SortedStream<'static, String, FileInfo> {
        self.list(Listing::under(&folder.bucket, folder.prefix()))
    }

    fn list(&self, listing: Listing) -> SortedStream<'static, String, FileInfo> {
        let (name, listing) = (self.name, Listing { with_metadata: true, ..listing });
        let files = self.client.list_all(listing).try_filter_map(|entry| {
            ready(Ok(match entry.kind {
                Some(v1::list_entry::Kind::File(file)) => Some((file.path.clone(), file)),
                _ => None,
            }))
        });
        files.map_err(move |error| error.context(name).into()).boxed_local()
    }
}

pub(super) type FilePair = (Option<FileInfo>, Option<FileInfo>);

/// Each path of the folder with what the two sides have. A side that is None lacks the bucket.
pub(super) fn pairs(
    folder: &Address,
    left: Option<Side<'_>>,
    right: Option<Side<'_>>,
) -> SortedStream<'static, String, FilePair> {
    let listing = |side: Option<Side<'_>>| match side {
        Some(side) => side.listing(folder),
        None => stream::empty().boxed_local(),
    };
    merge_join(listing(left), listing(right))
}

/// The position at which the file's name got its version.
pub(super) fn changed_at(file: &FileInfo) -> u64 {
    file.version.max(file.arrived_position)
}

/// The ETag, which a mirror keeps, or else the hash. Empty if the file has neither.
pub(super) fn content_id(file: &FileInfo) -> Vec<u8> {
    file.etag.as_ref().map_or_else(|| file.content_hash.to_vec(), |etag| etag.digest.to_vec())
}

pub(super) async fn same_content(
    a: (Side<'_>, &FileInfo),
    b: (Side<'_>, &FileInfo),
) -> Result<bool, CliError> {
    Ok(a.1.size == b.1.size && a.0.content_hash(a.1).await? == b.0.content_hash(b.1).await?)
}

/// Whether `copy`, whose marker names the version of `file`, was made from it. A cluster that was rolled back can give out a
/// version number again, and that file is then younger than the copy.
pub(super) async fn is_copy_of<'t>(
    file: (Side<'_>, &FileInfo),
    copy: (impl Into<Target<'t>>, &FileInfo),
) -> Result<bool, CliError> {
    if file.1.updated_unix_ms <= copy.1.updated_unix_ms {
        return Ok(file.1.size == copy.1.size);
    }
    let holder: Target<'t> = copy.0.into();
    holder.is_unedited_copy(file, copy.1).await
}

/// The same at the price of two calls. It also finds an edit by a program that has kept the metadata, and with it the marker.
pub(super) async fn is_unedited_copy(
    file: (Side<'_>, &FileInfo),
    copy: (Side<'_>, &FileInfo),
) -> Result<bool, CliError> {
    if file.1.etag.is_some() && file.1.etag == copy.1.etag {
        return Ok(file.1.size == copy.1.size);
    }
    same_content(file, copy).await
}

pub(super) struct Transfers {
    large_files: Semaphore,
    pub progress: Progress,
    sent_to_s3: Cell<u64>,
}

impl Transfers {
    pub fn new() -> Self {
        Self {
            large_files: Semaphore::new(CONCURRENT_LARGE_FILES),
            progress: Progress::new(),
            sent_to_s3: Cell::new(0),
        }
    }

    pub fn sent_bytes(&self) -> u64 {
        self.progress.snapshot().sent_bytes + self.sent_to_s3.get()
    }

    pub fn add_sent_to_s3(&self, bytes: u64) {
        self.sent_to_s3.set(self.sent_to_s3.get() + bytes);
        self.progress.add_done(bytes);
    }

    /// Held from before a file of this size is opened until it is sent.
    pub async fn permit(&self, size: u64) -> Option<tokio::sync::SemaphorePermit<'_>> {
        if size > LARGE_BYTES { self.large_files.acquire().await.ok() } else { None }
    }

    /// Writes over the version `listed`, or with 0 where there is no file. Returns the new version.
    pub async fn send(
        &self,
        content: ReadStream,
        to: Side<'_>,
        path: &str,
        listed: u64,
        marker: Option<String>,
    ) -> Result<u64, CliError> {
        let info = content.info.clone();
        let options = PutOptions {
            if_version: Some(listed),
            user_metadata: metadata_with(&info, marker),
            content_type: info.content_type,
            etag: info.etag,
            tags: info.tags.into_iter().collect(),
            progress: Some(self.progress.clone()),
            ..PutOptions::default()
        };
        let content = Source::reader(StreamReader::new(content.map_err(std::io::Error::other)));
        Ok(share_memory(to.client, info.size).put(path, content, options).await?.version)
    }
}
