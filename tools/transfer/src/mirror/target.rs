//! Where a mirror writes: a second cluster, or an S3 server. Both show their copies as `FileInfo` under the source's paths, so one
//! planner serves both.

use dfs_client::v1::{self, FileChangeKind, FileInfo};
use dfs_client::{Condition, ErrorCode, FileRef, ReadStream};
use dfs_types::ids::hex;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::address::Address;
use tool_kit::merge_join::SortedStream;
use tool_kit::merge_join::merge_join;
use tool_kit::{CliError, Exit, Reporter};

use super::files::{FilePair, Side, Transfers, is_unedited_copy, on, pairs};
use super::marker::{MARKER, Markers};
use super::s3::{self, S3Destination};
use super::{Scope, attributes};

/// How many files of a bucket are looked at to tell whether a mirror has written there.
const SAMPLED_FILES: usize = 1000;
const SAMPLED_OBJECTS: usize = 20;

#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Cluster(Side<'a>),
    S3(&'a S3Destination),
}

impl<'a> From<Side<'a>> for Target<'a> {
    fn from(side: Side<'a>) -> Self {
        Self::Cluster(side)
    }
}

#[derive(Default)]
pub(super) struct TargetBucket {
    /// In hex. Empty at an S3 server.
    pub id: String,
    /// Those of a mirror in the other direction.
    pub reverse: Markers,
    /// None at an S3 server.
    pub settings: Option<v1::Bucket>,
}

/// A write as the destination's feed shows it: its kind, and the version.
pub(super) type Written = (FileChangeKind, u64);

impl<'a> Target<'a> {
    /// None for an S3 server, which has no feed and no history that a mirror reads.
    pub fn cluster(self) -> Option<Side<'a>> {
        match self {
            Self::Cluster(side) => Some(side),
            Self::S3(_) => None,
        }
    }

    /// Tells this destination from all others.
    pub fn identity(self) -> Vec<u8> {
        match self {
            Self::Cluster(side) => side.client.config().cluster_id.as_bytes().to_vec(),
            Self::S3(s3) => s3.url().into_bytes(),
        }
    }

    /// For messages: what brings the destination's files back, and what does so after they were deleted at the source.
    pub fn ways_back(self) -> (&'static str, &'static str) {
        match self {
            Self::Cluster(_) => ("`dfsctl fail-back`", "`dfsctl fail-back --undelete`"),
            Self::S3(_) => ("`dfsctl import` into a new bucket", "`dfsctl import` into a new bucket"),
        }
    }

    /// Whether the error is about the destination as a whole, rather than one file.
    pub fn is_down(self, error: &CliError) -> bool {
        match self {
            Self::Cluster(_) => error.exit == Exit::Unavailable,
            Self::S3(s3) => s3.is_down(),
        }
    }

    /// The bucket for the copies of the source's bucket `name`.
    pub async fn find_bucket(self, name: &str) -> Result<Option<TargetBucket>, CliError> {
        Ok(match self {
            Self::Cluster(side) => side.find_bucket(name).await?.as_ref().map(of_cluster),
            Self::S3(s3) => s3.has_bucket(name).await?.then(TargetBucket::default),
        })
    }

    pub async fn create_bucket_like(
        self,
        source: &v1::Bucket,
        reporter: &dyn Reporter,
    ) -> Result<TargetBucket, CliError> {
        Ok(match self {
            Self::Cluster(side) => of_cluster(&side.create_bucket_like(source).await?),
            Self::S3(s3) => {
                s3.create_bucket_like(source, reporter).await.map(|()| TargetBucket::default())?
            }
        })
    }

    /// Whether anonymous callers can use the bucket for the source's bucket `name`, or it publishes what it gets.
    pub async fn is_public(self, name: &str, found: &TargetBucket) -> Result<bool, CliError> {
        match self {
            Self::Cluster(_) => Ok(found.settings.as_ref().is_some_and(|bucket| {
                bucket.protection.as_ref().map_or(bucket.public, |protection| protection.public)
                    || bucket.publish() != v1::DagProfile::Unspecified
            })),
            Self::S3(s3) => s3.is_public(name).await,
        }
    }

    /// An S3 bucket has no id and no feed, so only this shows that it was made anew.
    pub async fn was_emptied(self, folder: &Address) -> Result<bool, CliError> {
        match self {
            Self::Cluster(_) => Ok(false),
            Self::S3(s3) => s3.is_empty(folder).await,
        }
    }

    pub async fn buckets(self) -> Result<Vec<Address>, CliError> {
        match self {
            Self::Cluster(side) => {
                Scope::AllBuckets.folders(side.client).await.map_err(|error| on(side.name, error))
            }
            Self::S3(s3) => s3.buckets().await,
        }
    }

    /// Whether one of the first files is some mirror's copy.
    pub async fn has_copies(self, folder: &Address) -> Result<bool, CliError> {
        let is_copy = |file: &FileInfo| file.user_metadata.contains_key(MARKER);
        let sample = match self {
            Self::Cluster(side) => {
                side.listing(folder).take(SAMPLED_FILES).map_ok(|(_, file)| is_copy(&file)).boxed_local()
            }
            Self::S3(s3) => {
                let look = move |(path, ()): (String, ())| async move {
                    Ok(s3.find(&path, false).await?.as_ref().is_some_and(is_copy))
                };
                s3.listing(folder).take(SAMPLED_OBJECTS).and_then(look).boxed_local()
            }
        };
        sample.try_any(std::future::ready).await
    }

    /// Each path that one of the two sides lists. An S3 server lists no metadata, so its half only says that it has listed the path,
    /// and is left to [`Self::find`]. It may also hide objects, so the paths in `pending` are added.
    pub fn pairs(
        self,
        source: Side<'_>,
        folder: &Address,
        pending: Vec<String>,
    ) -> SortedStream<'a, String, FilePair> {
        let s3 = match self {
            Self::Cluster(side) => return pairs(folder, Some(source), Some(side)),
            Self::S3(s3) => s3,
        };
        let pending = stream::iter(pending).map(|path| Ok((path, ()))).boxed_local();
        merge_join(source.listing(folder), merge_join(s3.listing(folder), pending))
            .map_ok(|(path, (file, there))| {
                (path, (file, there.and_then(|(listed, _)| listed).map(|()| FileInfo::default())))
            })
            .boxed_local()
    }

    /// `is_wanted`: the source has a file under this path.
    pub async fn find(self, path: &str, is_wanted: bool) -> Result<Option<FileInfo>, CliError> {
        match self {
            Self::Cluster(side) => side.find(path).await,
            Self::S3(s3) => s3.find(path, is_wanted).await,
        }
    }

    /// As [`Side::content_id`].
    pub async fn content_id(self, copy: &FileInfo) -> Result<Vec<u8>, CliError> {
        match self {
            Self::Cluster(side) => side.content_id(copy).await,
            Self::S3(_) => Ok(copy.content_hash.to_vec()),
        }
    }

    /// Whether `copy` has the content of `file`. At an S3 server only its marker and its size tell.
    pub async fn is_unedited_copy(
        self,
        file: (Side<'_>, &FileInfo),
        copy: &FileInfo,
    ) -> Result<bool, CliError> {
        match self {
            Self::Cluster(side) => is_unedited_copy(file, (side, copy)).await,
            Self::S3(_) => {
                Ok(file.1.size == copy.size && file.0.content_id(file.1).await? == copy.content_hash)
            }
        }
    }

    /// Whether a copy of the right version lacks tags or attributes that were changed in place.
    pub fn labels_differ(self, allow_lost_tags: bool) -> fn(&FileInfo, &FileInfo) -> bool {
        match self {
            Self::Cluster(_) => attributes::differ_in_place,
            Self::S3(_) if allow_lost_tags => s3::accepted_labels_differ,
            Self::S3(_) => s3::labels_differ,
        }
    }

    /// Writes over `listed`, or where there is no file.
    pub async fn send(
        self,
        transfers: &Transfers,
        content: ReadStream,
        (path, listed): (&str, Option<&FileInfo>),
        markers: &Markers,
    ) -> Result<Written, CliError> {
        let version = match self {
            Self::Cluster(side) => {
                let marker = markers.value(path, content.info.version);
                transfers
                    .send(content, side, path, listed.map_or(0, |copy| copy.version), Some(marker))
                    .await?
            }
            Self::S3(s3) => s3.send(transfers, content, (path, listed), markers).await.map(|()| 0)?,
        };
        Ok((FileChangeKind::Put, version))
    }

    /// Gives `copy` the tags and attributes of `file` without moving content. None: it must be sent again, if it is still there.
    pub async fn relabel(
        self,
        source: Side<'_>,
        file: &FileInfo,
        copy: &FileInfo,
    ) -> Result<Option<Written>, CliError> {
        let written = Some((FileChangeKind::Attributes, copy.version));
        let side = match self {
            Self::Cluster(side) => side,
            Self::S3(s3) => return Ok(if s3.relabel(source, file, copy).await? { written } else { None }),
        };
        if !attributes::align(side.client, file, copy).await? {
            return Ok(None);
        }
        if file.tags != copy.tags {
            // A listing shows no tags to a caller who may not read them, while this call fails.
            let tags = match source.client.tags(&file.path).await {
                Err(error) if error.code == ErrorCode::NotFound => return Ok(None),
                tags => tags?,
            };
            side.client.set_tags(FileRef::from(&copy.path).at_version(copy.version), &tags).await?;
        }
        Ok(written)
    }

    pub async fn delete(self, copy: &FileInfo) -> Result<Written, CliError> {
        match self {
            Self::Cluster(side) => {
                let condition = Condition { if_version: Some(copy.version), ..Condition::default() };
                side.client.delete(&copy.path, condition, false).await?;
            }
            Self::S3(s3) => s3.delete(copy).await?,
        }
        Ok((FileChangeKind::Delete, 0))
    }
}

fn of_cluster(bucket: &v1::Bucket) -> TargetBucket {
    TargetBucket { id: hex(&bucket.bucket_id), reverse: Markers::of(bucket), settings: Some(bucket.clone()) }
}
