//! Commands that the leader derives from a sealed root. Apply has no keys, so it cannot merge metadata itself. Instead the command
//! names what the leader has opened, and is run only while that is current. So concurrent changes of one file lose nothing.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::begin_deferred::End;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, ErrorCode};

use super::features::{self, RELEASE_0_11};
use super::forms::{self, Check, invalid};
use super::versions::file_of;
use super::{saves, tags};
use crate::kv::KvRead;
use crate::ops::ctx::Fault;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError, Tail};

/// What a name has now.
pub fn opened_version(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<v1::OpenedVersion, DfsError> {
    Ok(v1::OpenedVersion {
        bucket_id: bucket.to_vec().into(),
        key: key.to_owned(),
        stamp: stamp(kv, bucket, key)?,
    })
}

pub(crate) fn check(opened: Option<&v1::OpenedVersion>) -> Check {
    let opened = opened.ok_or_else(|| invalid("the command does not say which version was opened"))?;
    forms::id(&opened.bucket_id, "bucket id")?;
    forms::key(&opened.key)
}

pub(crate) fn check_root(root: &v1::ResealedRoot) -> Check {
    check(root.of.as_ref())?;
    root.sealed_tags.as_deref().map_or(Ok(()), tags::check)?;
    forms::root(&root.sealed_root)
}

/// The error is `unavailable` and is not stored as the request's result, so the leader runs the call again.
pub(crate) fn permit(kv: &dyn KvRead, kind: &Kind) -> Result<(), Fault> {
    let (edit, root) = match kind {
        Kind::SetAttributes(c) => (None, c.root.as_ref()),
        Kind::RenameFile(c) => (c.edit.as_deref(), c.root.as_ref()),
        Kind::PutInline(c) => (c.edit.as_deref(), None),
        Kind::CopyFile(c) => (c.edit.as_deref(), None),
        Kind::CommitUpload(c) | Kind::BeginDeferred(v1::BeginDeferred { end: Some(End::Commit(c)), .. }) => {
            (c.edit.as_deref(), None)
        }
        _ => return Ok(()),
    };
    let replaced = edit.and_then(|edit| edit.replaced.as_ref());
    for opened in replaced.into_iter().chain(root.and_then(|root| root.of.as_ref())) {
        if features::level(kv)? >= RELEASE_0_11
            && stamp(kv, BucketId::from_slice(&opened.bucket_id)?, &opened.key)? != opened.stamp
        {
            let message = "the file has just been changed: the call has to be made again";
            return Err(DfsError::new(ErrorCode::Unavailable, message).into());
        }
    }
    Ok(())
}

/// Each sealing has a new nonce, so no other version has this stamp. It covers the tags, because a policy can make the right to
/// read depend on them. A name without a file has the stamp of the editor's backup from which an edit would inherit.
fn stamp(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Bytes, RowError> {
    let head = rows::get::<Heads>(kv, &(bucket, Tail(key.to_owned())))?;
    let mut hasher = blake3::Hasher::new();
    let row = match head.as_ref().filter(|head| !head.deleted) {
        Some(head) => rows::must_get::<Versions>(kv, &(file_of(head)?, Newest(head.version)))?,
        None => {
            let backup = saves::waiting_backup(kv, bucket, key, head.as_ref())?;
            let Some((name, (_, row))) = backup else { return Ok(Bytes::new()) };
            // The rename has not sealed it again.
            hasher.update(name.as_bytes());
            row
        }
    };
    let hash = hasher.update(&row.sealed_root).update(&row.sealed_tags).finalize();
    Ok(Bytes::copy_from_slice(&hash.as_bytes()[..16]))
}
