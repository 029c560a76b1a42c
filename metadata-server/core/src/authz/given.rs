//! What somebody can do whose credential is not a key of a user.
//!
//! - A **share link** gives what its row says, as long as its maker may read that. So a caller with a link is the maker of the
//!   link, who can do no more than [`Given`] allows.
//!   An **upload link** allows only to write files right in its folder (`rules/upload_links.rs`).
//! - A **publication** gives one version to everybody. So its caller is a stranger, who can do what [`Given`] allows although no
//!   owner of a bucket has allowed anything. What a policy forbids is forbidden here too.
//! - A version that is **to be published** is given to a gateway, which reads and publishes it in the name of the bucket's
//!   owner.
//!
//! All of them end with what they are for. For [`authorize`](super::authorize) they are one thing.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{BucketId, CredentialId, DfsError, FileId, PrincipalId};

use crate::authz::{Action, Actions, EVERYONE, S3Action};
use crate::kv::KvRead;
use crate::rights::Operation;
use crate::rows;
use crate::rows::buckets::Buckets;
use crate::rows::links::Links;
use crate::rows::meta::{Clock, Field};
use crate::rows::published::{Publications, ToPublish};
use crate::rules::links::{has_lapsed, is_over, is_revoked};
use crate::rules::{published, publishing};

/// These credentials follow from a position, behind a prefix that no UUIDv7 reaches for thousands of years. Only tickets name
/// them, which the cluster has signed.
const OF_PUBLICATION: [u8; 8] = [0xf1; 8];
const TO_PUBLISH: [u8; 8] = [0xf2; 8];

fn credential(prefix: [u8; 8], position: u64) -> CredentialId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&prefix);
    id[8..].copy_from_slice(&position.to_be_bytes());
    CredentialId(id)
}

fn position_in(id: CredentialId, prefix: [u8; 8]) -> Option<u64> {
    let position = id.0.strip_prefix(&prefix)?;
    position.try_into().ok().map(u64::from_be_bytes)
}

/// The credential with which a stranger reads what was published.
pub fn credential_of_publication(publication: u64) -> CredentialId {
    credential(OF_PUBLICATION, publication)
}

/// The credential with which a gateway publishes a version that is to be published.
pub fn credential_to_publish(version: u64) -> CredentialId {
    credential(TO_PUBLISH, version)
}

#[derive(Clone, Debug)]
pub(crate) struct Given {
    bucket_id: Bytes,
    bucket: String,
    /// Of a folder: what the keys in it begin with.
    key: String,
    /// Of a published version that a rename has left under another key. It is read there.
    stored_key: Option<String>,
    what: What,
    /// Of a link to a file that has lost its name. It covers nothing, except in `begun_read.rs`.
    pub(super) lapsed: bool,
    /// Of a bound link: the position at which it got its key (`horizon.rs`).
    pub(super) since: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum What {
    /// By a link: a file, in the version that it has.
    File,
    /// By a link: the files of a folder.
    Folder,
    /// By a link: new files in a folder.
    Uploads,
    /// To everybody: this version of a file.
    Published(FileId, u64),
    /// To everybody: the names in a folder.
    PublishedNames,
    /// To a gateway.
    ToPublish(FileId, u64),
}

impl Given {
    /// None: this principal was given no such thing, it has expired, or what it was for is not there any more.
    pub fn load(kv: &dyn KvRead, owner: PrincipalId, id: CredentialId) -> Result<Option<Self>, DfsError> {
        Ok(Self::load_also_lapsed(kv, owner, id)?.filter(|given| !given.lapsed))
    }

    pub(super) fn load_also_lapsed(
        kv: &dyn KvRead,
        owner: PrincipalId,
        id: CredentialId,
    ) -> Result<Option<Self>, DfsError> {
        // Clients choose the ids of their links. So links come first, as in older releases, which know nothing else.
        let link = rows::get::<Links>(kv, &id)?;
        if let Some(row) = link.filter(|row| row.principal_id.as_ref() == owner.as_bytes()) {
            return Self::by_link(kv, owner, row);
        }
        if owner == EVERYONE {
            return match position_in(id, OF_PUBLICATION) {
                Some(publication) => Self::by_publication(kv, publication),
                None => Ok(None),
            };
        }
        match position_in(id, TO_PUBLISH) {
            Some(version) => Self::to_publish(kv, owner, version),
            None => Ok(None),
        }
    }

    fn by_link(kv: &dyn KvRead, owner: PrincipalId, row: v1::LinkRow) -> Result<Option<Self>, DfsError> {
        if is_over(&row, &rows::get::<Clock>(kv, &Field)?.unwrap_or_default()) || is_revoked(kv, owner, &row)?
        {
            return Ok(None);
        }
        let bucket_id = BucketId::from_slice(&row.bucket_id)?;
        let Some(bucket) = rows::get::<Buckets>(kv, &bucket_id)? else { return Ok(None) };
        let is_folder = row.file_id.is_empty();
        let lapsed = !is_folder && has_lapsed(kv, bucket_id, &row)?;
        let since = if row.bound { row.position } else { 0 };
        let what = match (row.upload, is_folder) {
            (Some(_), _) => What::Uploads,
            (None, true) => What::Folder,
            (None, false) => What::File,
        };
        Ok(Some(Self {
            bucket_id: row.bucket_id,
            bucket: bucket.name,
            key: row.key,
            stored_key: None,
            what,
            lapsed,
            since,
        }))
    }

    fn by_publication(kv: &dyn KvRead, publication: u64) -> Result<Option<Self>, DfsError> {
        let row = rows::get::<Publications>(kv, &publication)?.filter(published::is_complete);
        let Some(row) = row else { return Ok(None) };
        let Some(bucket) = rows::get::<Buckets>(kv, &BucketId::from_slice(&row.bucket_id)?)? else {
            return Ok(None);
        };
        if publishing::is_blocked(kv, &bucket)? || !publishing::is_there(kv, publication, &row)? {
            return Ok(None);
        }
        let what = match row.folder {
            true => What::PublishedNames,
            false => What::Published(FileId::from_slice(&row.file_id)?, row.version),
        };
        let is_elsewhere = !row.named_file_id.is_empty();
        Ok(Some(Self {
            stored_key: is_elsewhere.then(|| publishing::stored_key(kv, &row)).transpose()?,
            bucket_id: row.bucket_id,
            bucket: bucket.name,
            key: row.key,
            what,
            lapsed: false,
            since: 0,
        }))
    }

    fn to_publish(kv: &dyn KvRead, owner: PrincipalId, version: u64) -> Result<Option<Self>, DfsError> {
        let Some(row) = rows::get::<ToPublish>(kv, &version)? else { return Ok(None) };
        let Some(waiting) = publishing::waiting(kv, version, &row)? else { return Ok(None) };
        if waiting.bucket.owner.as_ref() != owner.as_bytes() {
            return Ok(None);
        }
        let what = What::ToPublish(waiting.file_id, version);
        Ok(Some(Self {
            bucket_id: row.bucket_id,
            bucket: waiting.bucket.name,
            key: waiting.key,
            stored_key: None,
            what,
            lapsed: false,
            since: 0,
        }))
    }

    /// What can be done in its bucket at most. If a file is written over while somebody reads it, the read continues with the
    /// same version, which is an older one then. So reading includes old versions. But gateways do not let people with a link
    /// choose a version.
    fn actions(&self) -> Actions {
        if self.what == What::Uploads {
            return Actions::NONE.with(Action::Write);
        }
        let reads = Actions::READ.with(Action::History);
        // Publishing is to decide who may read something.
        if matches!(self.what, What::ToPublish(..)) { reads.with(Action::Manage) } else { reads }
    }

    pub(super) fn most(&self, bucket: &v1::BucketRow) -> Actions {
        if bucket.bucket_id == self.bucket_id { self.actions() } else { Actions::NONE }
    }

    /// The operations for which it is good.
    pub(super) fn is_for(&self, operation: Operation) -> bool {
        match self.what {
            What::File | What::Folder => operation.is_for_links(),
            What::Uploads => operation.is_for_upload_links(),
            What::Published(..) | What::PublishedNames => operation.is_for_readers_of_published(),
            What::ToPublish(..) => {
                use Operation::{AddPublished, ListPublications, Publish};
                operation.is_for_readers_of_published()
                    || matches!(operation, Publish | AddPublished | ListPublications)
            }
        }
    }

    fn is_key(&self, key: &str) -> bool {
        key == self.key || self.stored_key.as_deref() == Some(key)
    }

    /// Whether it allows this by itself. A link does not: its maker must be allowed to do it.
    pub(super) fn allows(&self, bucket: &v1::BucketRow, key: &str, called: S3Action) -> bool {
        let is_given = match self.what {
            What::Published(..) => {
                self.is_key(key) && matches!(called, S3Action::GetObject | S3Action::GetObjectVersion)
            }
            What::PublishedNames => key.starts_with(&self.key) && called == S3Action::ListBucket,
            What::File | What::Folder | What::Uploads | What::ToPublish(..) => false,
        };
        is_given && bucket.bucket_id == self.bucket_id
    }

    pub(super) fn covers(&self, bucket: &str, key: &str, action: Action) -> bool {
        let is_inside = match self.what {
            What::Folder => key.starts_with(&self.key),
            // The row of a committed upload has no key any more, and only answers a repeated commit.
            What::Uploads if key.is_empty() => true,
            What::Uploads => key.strip_prefix(&self.key).is_some_and(|name| !name.contains('/')),
            What::File | What::Published(..) | What::ToPublish(..) => self.is_key(key),
            What::PublishedNames => false,
        };
        is_inside && !self.lapsed && bucket == self.bucket && self.actions().has(action)
    }

    /// Whether it is good for this version of a file that it covers.
    pub(super) fn covers_version(&self, file: FileId, version: u64) -> bool {
        match self.what {
            What::File | What::Folder => true,
            What::Uploads => false,
            What::Published(..) | What::PublishedNames | What::ToPublish(..) => {
                [What::Published(file, version), What::ToPublish(file, version)].contains(&self.what)
            }
        }
    }

    /// Whether all names that begin with `prefix` may be listed. Those of deleted files may not.
    pub(super) fn covers_names(&self, bucket: &str, prefix: &str, action: Action) -> bool {
        matches!(self.what, What::Folder | What::PublishedNames)
            && bucket == self.bucket
            && prefix.starts_with(&self.key)
            && action == Action::List
    }
}
