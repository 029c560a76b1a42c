//! Derives the change feed from what a command has written, into the same batch. No operation emits a change itself, so none can
//! forget to.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, FileChangeCause, FileChangeKind};
use dfs_types::{BucketId, FileId, UploadId};
use prost::Message as _;

use super::features::{self, RELEASE_0_9, RELEASE_0_10, RELEASE_0_11, RELEASE_0_12};
use super::feed_events;
use super::versions::bucket_of;
use crate::kv::{KvRead, WriteSet};
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::feed::{FeedEntries, Feeds};
use crate::rows::files::Files;
use crate::rows::folder_moves::FolderMoves;
use crate::rows::heads::Heads;
use crate::rows::uploads::Uploads;
use crate::rows::{self, RowError, Tail};

/// The key of an entry, and the format byte of its value.
const ENTRY_OVERHEAD_BYTES: u64 = 26;

type ChangesByBucket = BTreeMap<BucketId, Vec<v1::HeadChange>>;

/// `before` is the state without the command.
pub(crate) fn record(
    ctx: &mut Ctx<'_>,
    before: &dyn KvRead,
    kind: &Kind,
    result: &v1::CommandResult,
) -> Result<(), Fault> {
    let sets_attributes =
        matches!(kind, Kind::SetTags(_) | Kind::SetFileAccess(_) | Kind::SetLock(_) | Kind::SetAttributes(_));
    let deletes = matches!(kind, Kind::DeleteFile(_) | Kind::ExpireObjects(_));
    if !sets_attributes && !deletes && rows::written::<Heads>(ctx.writes()).next().is_none() {
        return Ok(());
    }
    let level = features::level(before)?;
    if level < RELEASE_0_9 {
        return Ok(());
    }
    let mut changed = if sets_attributes {
        changed_attributes(ctx, result, level)?
    } else {
        changed_heads(ctx, before, level)?
    };
    let mut events = BTreeMap::new();
    if level >= RELEASE_0_10 {
        // Commands that have such events are about one bucket.
        let changes = changed.values().next().map(Vec::as_slice).unwrap_or_default();
        if let Some((bucket, found)) = feed_events::of_command(ctx, before, kind, result, changes)? {
            changed.entry(bucket).or_default();
            events.insert(bucket, found);
        }
    }
    for (bucket, mut changes) in changed {
        // Whoever replays a rename of `a` to `a/b` on a file system needs the delete first.
        changes.sort_by_key(|change| change.kind() != FileChangeKind::Delete);
        let (address, source) =
            if level >= RELEASE_0_10 { feed_events::source(ctx, bucket)? } else { Default::default() };
        let (from_folder_bytes, to_folder_bytes) =
            if level >= RELEASE_0_12 { renamed_folder(before, bucket, kind)? } else { (0, 0) };
        let entry = v1::FeedEntryRow {
            changes,
            cause: cause(before, kind)?.into(),
            writer: ctx.credential().map_or_else(Bytes::new, |_| ctx.caller.to_vec().into()),
            unix_ms: ctx.unix_ms,
            cluster_ms: ctx.clock.cluster_ms,
            events: events.remove(&bucket).unwrap_or_default(),
            address,
            source,
            by_link: level >= RELEASE_0_11 && ctx.has_link(),
            from_folder_bytes,
            to_folder_bytes,
        };
        let mut feed = load(ctx, bucket)?;
        feed.newest = ctx.position;
        feed.bytes += entry_bytes(&entry);
        ctx.put::<FeedEntries>(&(bucket, feed.newest), &entry);
        ctx.put::<Feeds>(&bucket, &feed);
    }
    Ok(())
}

/// For a new bucket. Cursors of an earlier one with the same name are expired for it.
pub(crate) fn begin(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    update(ctx, bucket, |feed, position| feed.start = position)
}

/// The bucket has another owner, ACL or policy (`authz/feed.rs`).
pub(crate) fn access_changed(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    update(ctx, bucket, |feed, position| feed.access_changed = position)
}

fn update(ctx: &mut Ctx<'_>, bucket: BucketId, change: fn(&mut v1::FeedRow, u64)) -> Result<(), RowError> {
    if ctx.feature_level()? >= RELEASE_0_9 {
        let mut feed = load(ctx, bucket)?;
        change(&mut feed, ctx.position);
        ctx.put::<Feeds>(&bucket, &feed);
    }
    Ok(())
}

/// A row that cannot be read must not stop writes to the bucket. The feed then starts again, and all its cursors expire.
pub(crate) fn load(ctx: &Ctx<'_>, bucket: BucketId) -> Result<v1::FeedRow, RowError> {
    match ctx.get::<Feeds>(&bucket) {
        Err(RowError::Inconsistent { .. }) => Ok(v1::FeedRow { start: ctx.position, ..Default::default() }),
        found => Ok(found?.unwrap_or_default()),
    }
}

pub(crate) fn entry_bytes(entry: &v1::FeedEntryRow) -> u64 {
    ENTRY_OVERHEAD_BYTES + entry.encoded_len() as u64
}

/// The old and the new name of each file that an entry has renamed. It has the deletes first, and both halves in the order of
/// their keys, which another prefix does not change.
pub(crate) fn renames(entry: &v1::FeedEntryRow) -> impl Iterator<Item = (&v1::HeadChange, &v1::HeadChange)> {
    let changes = if entry.cause() == FileChangeCause::Rename { &entry.changes[..] } else { &[] };
    let (old, new) =
        changes.split_at(changes.partition_point(|change| change.kind() == FileChangeKind::Delete));
    old.iter().zip(new)
}

/// The names whose heads a command has written, and whether each has a live file now.
pub(crate) fn changed_names(
    writes: &WriteSet,
) -> impl Iterator<Item = Result<((BucketId, Tail), bool), RowError>> {
    rows::written::<Heads>(writes).map(|(key, value)| match value {
        Some(value) => rows::decode::<Heads>(key, value).map(|(name, head)| (name, !head.deleted)),
        None => Ok((rows::decode_key::<Heads>(key)?, false)),
    })
}

fn changed_heads(ctx: &Ctx<'_>, before: &dyn KvRead, level: u32) -> Result<ChangesByBucket, RowError> {
    let mut changed = ChangesByBucket::new();
    for (key, value) in rows::written::<Heads>(ctx.writes()) {
        let (name, new) = match value {
            Some(value) => rows::decode::<Heads>(key, value)?,
            None => (rows::decode_key::<Heads>(key)?, v1::HeadRow { deleted: true, ..Default::default() }),
        };
        // A version that this command has made was not there before, which saves every put a look-up.
        let is_fresh = !new.deleted && new.version == ctx.position;
        let old = if is_fresh { None } else { rows::get::<Heads>(before, &name)?.filter(|old| !old.deleted) };
        let (kind, head) = match (old, new.deleted) {
            (None, true) => continue,
            (Some(old), true) => (
                FileChangeKind::Delete,
                v1::HeadRow {
                    serial: old.serial,
                    born_unix_ms: old.born_unix_ms(),
                    file_id: old.file_id,
                    size: 0,
                    sealed_etag: Bytes::new(),
                    ..new
                },
            ),
            (Some(old), false) if (&old.file_id, old.version) == (&new.file_id, new.version) => continue,
            (_, false) => (FileChangeKind::Put, new),
        };
        changed.entry(name.0).or_default().push(head_change(name.1, kind, head, level));
    }
    Ok(changed)
}

/// Only those of a current version count.
fn changed_attributes(
    ctx: &Ctx<'_>,
    result: &v1::CommandResult,
    level: u32,
) -> Result<ChangesByBucket, Fault> {
    let file = ctx.must_get::<Files>(&FileId::from_slice(&result.file_id)?)?;
    let name = (bucket_of(&file)?, Tail(file.key));
    let is_changed = |head: &v1::HeadRow| {
        !head.deleted && head.file_id == result.file_id && head.version == result.version
    };
    let head = ctx.get::<Heads>(&name)?.filter(is_changed);
    Ok(head
        .map(|head| (name.0, vec![head_change(name.1, FileChangeKind::Attributes, head, level)]))
        .into_iter()
        .collect())
}

fn head_change(Tail(key): Tail, kind: FileChangeKind, head: v1::HeadRow, level: u32) -> v1::HeadChange {
    // A change has no creation time to derive it from.
    let born_unix_ms = if level >= RELEASE_0_12 { head.born_unix_ms() } else { 0 };
    let v1::HeadRow { file_id, version, size, sealed_etag, marker, own_id, serial, .. } = head;
    v1::HeadChange {
        key,
        kind: kind.into(),
        file_id,
        version,
        size,
        sealed_etag,
        marker,
        own_id,
        with_history: false,
        serial,
        born_unix_ms,
    }
}

/// The lengths of the old and the new prefix, if the command renames a folder or a page of one. Each change has its prefix in its
/// key, so a reader learns no name from a change that it is not shown.
fn renamed_folder(before: &dyn KvRead, bucket: BucketId, kind: &Kind) -> Result<(u32, u32), RowError> {
    let lengths = |from: &str, to: &str| (from.len() as u32, to.len() as u32);
    Ok(match kind {
        Kind::RenamePrefix(c) => lengths(&c.from, &c.to),
        Kind::AdvanceFolderMove(c) => rows::get::<FolderMoves>(before, &(bucket, c.move_id))?
            .map_or((0, 0), |row| lengths(&row.from, &row.to)),
        _ => (0, 0),
    })
}

fn cause(before: &dyn KvRead, kind: &Kind) -> Result<FileChangeCause, Fault> {
    Ok(match kind {
        Kind::CommitUpload(commit) => {
            match rows::get::<Uploads>(before, &UploadId::from_slice(&commit.upload_id)?)? {
                Some(upload) if upload.multipart => FileChangeCause::Multipart,
                _ => FileChangeCause::Write,
            }
        }
        Kind::PutInline(_) | Kind::BeginDeferred(_) => FileChangeCause::Write,
        Kind::CopyFile(_) => FileChangeCause::Copy,
        Kind::RenameFile(_) | Kind::RenamePrefix(_) | Kind::AdvanceFolderMove(_) => FileChangeCause::Rename,
        Kind::DeleteFile(_) => FileChangeCause::Delete,
        Kind::ExpireObjects(_) => FileChangeCause::Lifecycle,
        Kind::SetTags(tags) if tags.sealed_tags.is_empty() => FileChangeCause::Untag,
        Kind::SetTags(_) => FileChangeCause::Tag,
        Kind::SetFileAccess(_) => FileChangeCause::Acl,
        Kind::SetLock(_) => FileChangeCause::Lock,
        Kind::SetAttributes(_) => FileChangeCause::Attributes,
        _ => FileChangeCause::Unspecified,
    })
}
