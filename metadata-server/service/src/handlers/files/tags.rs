//! Tags of files and buckets. They are sealed with the key of the bucket (`crates/chunk-format/src/tags.rs`), so only
//! servers can read them, and apply cannot. [`tags_of`] opens those of a version, and policies use it through [`OpenTags`].

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use chunk_format::tags::{open_tags, seal_tags};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_BUCKET_TAGS, MAX_TAGS};
use dfs_types::{BucketName, DfsError, ErrorCode, Tags, tags};
use metadata_core::authz::{
    AccessRequest, BucketChange, OpenTags, S3Action, ScopeRequest, Target, authorize, copies_tags,
    name_of_tags,
};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, FileView, UploadView};

use crate::keyring::Keyring;
use crate::pipeline::Parts;
use crate::pipeline::session::{Session, deleted, path_of};
use crate::raft::StateView;

/// The tags of a version. `bucket` is the one in which its file is.
pub(crate) fn tags_of(
    keyring: &Keyring,
    bucket: &v1::BucketRow,
    version: &v1::VersionRow,
) -> Result<Tags, DfsError> {
    open(keyring, bucket, &version.sealed_tags)
}

fn open(keyring: &Keyring, bucket: &v1::BucketRow, sealed: &[u8]) -> Result<Tags, DfsError> {
    // Most files have none, and need no key.
    if sealed.is_empty() { Ok(Tags::new()) } else { Ok(open_tags(&keyring.kek_of(bucket)?, sealed)?) }
}

impl OpenTags for Parts {
    fn open_tags(&self, bucket: &v1::BucketRow, version: &v1::VersionRow) -> Option<Tags> {
        tags_of(&self.keyring, bucket, version).ok()
    }
}

/// Opens tags for one call, and notes for its commands which ones were compared with a policy. One call looks at few files.
pub(crate) struct ComparedTags {
    parts: Arc<Parts>,
    names: Mutex<Vec<Bytes>>,
}

impl ComparedTags {
    pub fn new(parts: &Arc<Parts>) -> Arc<Self> {
        Arc::new(Self { parts: Arc::clone(parts), names: Mutex::default() })
    }

    pub fn names(&self) -> Vec<Bytes> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl OpenTags for ComparedTags {
    fn open_tags(&self, bucket: &v1::BucketRow, version: &v1::VersionRow) -> Option<Tags> {
        let tags = self.parts.open_tags(bucket, version)?;
        let name = name_of_tags(&version.sealed_tags);
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if !names.contains(&name) {
            names.push(name);
        }
        Some(tags)
    }
}

/// Refuses tags below feature level 5: there members do not store those that come with a file.
fn check_level(kv: &dyn KvRead) -> Result<(), DfsError> {
    let command = v1::Command { kind: Some(Kind::SetTags(v1::SetTags::default())), ..Default::default() };
    metadata_core::apply::permit(kv, &command)
}

impl Session {
    /// Tags that somebody gives to a file in this bucket.
    pub(crate) fn seal_tags(&self, bucket: &v1::BucketRow, given: &Tags) -> Result<Bytes, DfsError> {
        self.seal_some(bucket, given, MAX_TAGS)
    }

    fn seal_some(&self, bucket: &v1::BucketRow, given: &Tags, most: usize) -> Result<Bytes, DfsError> {
        if given.is_empty() {
            return Ok(Bytes::new());
        }
        check_level(&self.local()?)?;
        tags::check(given, most)?;
        let keyring = &self.parts().keyring;
        Ok(seal_tags(&keyring.kek_of(bucket)?, given, keyring.entropy())?.into())
    }

    /// The same for the file that an upload becomes.
    pub(crate) fn seal_tags_of_upload(&self, upload: &UploadView, given: &Tags) -> Result<Bytes, DfsError> {
        match &upload.bucket {
            Some(bucket) => self.seal_tags(bucket, given),
            None if given.is_empty() => Ok(Bytes::new()),
            None => Err(DfsError::new(ErrorCode::BucketNotFound, "the upload's bucket is gone")),
        }
    }

    pub(crate) async fn set_tags(
        &self,
        request: v1::SetTagsRequest,
    ) -> Result<v1::SetTagsResponse, DfsError> {
        let called = match request.tags.is_empty() {
            true => S3Action::DeleteObjectTagging,
            false => S3Action::PutObjectTagging,
        };
        let (found, _) = self.look_to_write(|view| self.find(view, &request.file, called)).await?;
        if found.row.is_none() {
            return Err(deleted(&found));
        }
        let kind = Kind::SetTags(v1::SetTags {
            file_id: found.file_id.to_vec().into(),
            version: found.version,
            sealed_tags: self.seal_tags(&found.bucket, &request.tags.into_iter().collect())?,
        });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::SetTagsResponse { version: result.version, position: result.position })
    }

    /// The tags of a version whose content the caller may read. None: it has some that this caller may not see.
    pub(super) fn visible_tags(
        &self,
        kv: &dyn KvRead,
        found: &FileView,
        row: &v1::VersionRow,
    ) -> Result<Option<Tags>, DfsError> {
        if !row.sealed_tags.is_empty() && self.has_rules_in(&found.bucket) {
            let version = Target { version: Some(row), ..Target::file(&found.bucket, &found.file.key) };
            let request = AccessRequest::Target(version, S3Action::GetObjectTagging);
            if !authorize(kv, self.viewer()?, request)?.is_allowed() {
                return Ok(None);
            }
        }
        tags_of(&self.parts().keyring, &found.bucket, row).map(Some)
    }

    fn has_rules_in(&self, bucket: &v1::BucketRow) -> bool {
        self.viewer().map_or(bucket.has_access_row, |viewer| viewer.has_rules_in(bucket))
    }

    /// The tags that a copy of this version gets. None: it has some that may not go along.
    pub(super) fn copied_tags(
        &self,
        kv: &dyn KvRead,
        found: &FileView,
        row: &v1::VersionRow,
    ) -> Result<Option<Tags>, DfsError> {
        let version = Target { version: Some(row), ..Target::file(&found.bucket, &found.file.key) };
        if !row.sealed_tags.is_empty() && copies_tags(kv, self.viewer()?, version)? {
            return tags_of(&self.parts().keyring, &found.bucket, row).map(Some);
        }
        self.visible_tags(kv, found, row)
    }

    /// Stat for somebody who wants to see the tags of a file, and perhaps may not read its content.
    pub(super) fn only_tags(
        &self,
        view: &StateView,
        file: &Option<v1::FileSelector>,
    ) -> Result<v1::FileInfo, DfsError> {
        let found = self.find(view, file, S3Action::GetObjectTagging)?;
        let row = found.row.as_ref().ok_or_else(|| deleted(&found))?;
        let tags = tags_of(&self.parts().keyring, &found.bucket, row)?;
        Ok(v1::FileInfo {
            path: path_of(&found),
            version: found.version,
            tags: tags.into_iter().collect(),
            position: view.position().0,
            ..Default::default()
        })
    }

    pub(crate) async fn get_bucket_tags(
        &self,
        request: v1::GetBucketTagsRequest,
    ) -> Result<v1::BucketTags, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let view = self.view().await?;
        let bucket = query::managed_bucket(&view, self.viewer()?, name.as_str(), "s3:GetBucketTagging")?;
        let sealed = query::bucket_tags(&view, bucket.id()?)?;
        let tags = open(&self.parts().keyring, &bucket, &sealed)?;
        Ok(v1::BucketTags { tags: tags.into_iter().collect(), position: view.position().0 })
    }

    pub(crate) async fn set_bucket_tags(
        &self,
        request: v1::SetBucketTagsRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let viewer = self.viewer()?;
        let (bucket, _) = self
            .look_to_write(|view| query::bucket_to_set(view, viewer, name.as_str(), BucketChange::Tagging))
            .await?;
        let given: Tags = request.tags.into_iter().collect();
        let covers = |change| self.require_scope(ScopeRequest::ChangeBucket(name.as_str(), change));
        if let Err(refusal) = covers(BucketChange::Tagging) {
            // CreateBucket can bring tags, in a body that the ticket says nothing about. They replace no others.
            covers(BucketChange::Create)?;
            let sealed = query::bucket_tags(&self.view().await?, bucket.id()?)?;
            if !sealed.is_empty() && open(&self.parts().keyring, &bucket, &sealed)? != given {
                return Err(refusal);
            }
        }
        let kind = Kind::SetBucketTags(v1::SetBucketTags {
            name: name.to_string(),
            sealed_tags: self.seal_some(&bucket, &given, MAX_BUCKET_TAGS)?,
        });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }
}
