//! Writes heads, files and versions. No other file changes which version a name has.
//!
//! A file has versions, and the head of its name says which one is current, or that the file is deleted.
//! Versions that are not current have an expiry row, or are past versions (`versioning.rs`). When a version is dropped,
//! its manifest loses a reference, and a manifest without references is taken apart by the dropping queue. When the
//! last version is dropped, the file and its head are deleted.

use dfs_proto::v1;
use dfs_types::limits::TICKET_MS;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, NULL_VERSION, PrincipalId, UploadId};

use super::features::{RELEASE_0_2, RELEASE_0_3, RELEASE_0_5};
use super::manifests::{change_versions, written_target};
use super::serials::{self, Arrival};
use super::usage::{self, Content, Part};
use super::{edits, imports, links, locks, lower, published, publishing, saves, shared_bytes, versioning};
use crate::authz::{self, AccessRequest};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::policy::reference_target;
use crate::rows::buckets::Buckets;
use crate::rows::dropping::Dropping;
use crate::rows::expiry::Expiries;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::inline::Inlines;
use crate::rows::manifests::Manifests;
use crate::rows::past::PastVersions;
use crate::rows::published::ToPublish;
use crate::rows::usage::KeptVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{Kind, RowError, Tail};

/// The current version of a name, for comparing it with `if_version`. 0 if the name is free or its file is
/// deleted.
pub(crate) fn current_version(head: Option<&v1::HeadRow>) -> u64 {
    head.filter(|head| !head.deleted).map_or(0, |head| head.version)
}

pub(crate) fn check_version(head: Option<&v1::HeadRow>, expected: Option<u64>) -> Result<(), DfsError> {
    let current = current_version(head);
    match expected {
        Some(expected) if expected != current => {
            let message = match (expected, current) {
                (0, current) => format!("the key is taken: it has version {current}"),
                (_, 0) => format!("expected version {expected}, but there is no file"),
                _ => format!("expected version {expected}, the current one is {current}"),
            };
            let error = DfsError::new(ErrorCode::VersionMismatch, message);
            Err(if expected == 0 { error.with_reason("key_taken") } else { error })
        }
        _ => Ok(()),
    }
}

pub(crate) fn head(ctx: &Ctx<'_>, bucket: BucketId, key: &str) -> Result<Option<v1::HeadRow>, RowError> {
    ctx.get::<Heads>(&(bucket, Tail(key.to_owned())))
}

pub(crate) fn file_of(head: &v1::HeadRow) -> Result<FileId, RowError> {
    FileId::from_slice(&head.file_id).map_err(|error| RowError::inconsistent(Kind::Head, error.to_string()))
}

pub(crate) fn bucket_of(file: &v1::FileRow) -> Result<BucketId, RowError> {
    BucketId::from_slice(&file.bucket_id)
        .map_err(|error| RowError::inconsistent(Kind::File, error.to_string()))
}

/// As what a version of this file is counted. None: it was current when the file was purged, and is about to go.
pub(crate) fn part_of(file: &v1::FileRow, version: &v1::VersionRow) -> Option<Part> {
    match version.expires_ms {
        0 if file.purged && version.past_since.is_none() => None,
        0 => Some(Part::Stored),
        _ => Some(kept_as(version)),
    }
}

/// As what a version is counted that is not current any more.
pub(crate) fn kept_as(version: &v1::VersionRow) -> Part {
    if version.protected { Part::Protected } else { Part::Kept }
}

/// Whether what the caller deletes or replaces in this bucket must stay until its keep time is over, because the caller
/// may not delete older versions.
pub(crate) fn protects(ctx: &Ctx<'_>, bucket: BucketId) -> Result<bool, RowError> {
    if ctx.caller == PrincipalId::default() {
        // The cluster does what the bucket's own rules say.
        return Ok(false);
    }
    let bucket = ctx.must_get::<Buckets>(&bucket)?;
    let purges = AccessRequest::ChangeHistory(authz::Target::of(&bucket), None);
    Ok(bucket.keep_ms > 0 && !ctx.authorize(purges)?.is_allowed())
}

/// A file id that no file has. It consists of the position of a command, after a prefix that UUIDv7 will not reach for
/// thousands of years.
pub(crate) fn unused_id(position: u64) -> FileId {
    nth_unused_id(position, 0)
}

/// The same for one of the files that a command makes.
pub(crate) fn nth_unused_id(position: u64, index: u16) -> FileId {
    let mut id = [0xff; 16];
    id[6..8].copy_from_slice(&(!index).to_be_bytes());
    id[8..].copy_from_slice(&position.to_be_bytes());
    FileId(id)
}

/// The cluster time that a new version gets. Members below feature level 5 do not note it.
pub(crate) fn written_ms(ctx: &Ctx<'_>) -> Result<u64, RowError> {
    Ok(if ctx.feature_level()? >= RELEASE_0_5 { ctx.clock.cluster_ms } else { 0 })
}

/// The head of a name whose current version is this one.
pub(crate) fn head_for(
    file_id: FileId,
    file: &v1::FileRow,
    version: u64,
    row: &v1::VersionRow,
) -> v1::HeadRow {
    v1::HeadRow {
        file_id: file_id.to_vec().into(),
        version,
        deleted: row.marker,
        size: row.size,
        saved_bytes: row.saved_bytes,
        unix_ms: row.unix_ms,
        chunks: row.chunks,
        inline: row.inline,
        owner: row.owner.clone(),
        created_unix_ms: file.created_unix_ms,
        sealed_etag: row.sealed_etag.clone(),
        marker: row.marker,
        own_id: row.own_id,
        arrived_position: row.arrived_position,
        origin: row.origin.clone(),
        attributes_position: row.attributes_position,
        moved: row.moved,
        by_link: row.by_link,
        serial: row.serial,
        born_unix_ms: row.born_unix_ms,
    }
}

/// The delete marker that a name gets when this command deletes its file. This one is no version: only buckets with
/// versioning have delete markers that are.
pub(crate) fn delete_marker(ctx: &Ctx<'_>, head: &v1::HeadRow) -> v1::HeadRow {
    v1::HeadRow {
        file_id: head.file_id.clone(),
        version: ctx.position,
        deleted: true,
        unix_ms: ctx.unix_ms,
        owner: ctx.caller.to_vec().into(),
        created_unix_ms: head.created_unix_ms,
        serial: head.serial,
        born_unix_ms: head.born_unix_ms,
        ..Default::default()
    }
}

/// Marks a name as deleted. The caller retires or drops the version that was current.
pub(crate) fn mark(ctx: &mut Ctx<'_>, bucket_id: BucketId, key: &str, head: &v1::HeadRow) {
    let marked = delete_marker(ctx, head);
    ctx.put::<Heads>(&(bucket_id, Tail(key.to_owned())), &marked);
    lower(&mut ctx.count().files, 1);
}

/// The delete marker that this command has given a name is that of a rename.
pub(crate) fn mark_as_moved(ctx: &mut Ctx<'_>, bucket_id: BucketId, key: &str) -> Result<(), RowError> {
    let Some(head) = head(ctx, bucket_id, key)? else { return Ok(()) };
    if head.marker {
        let version = (file_of(&head)?, Newest(head.version));
        let row = ctx.must_get::<Versions>(&version)?;
        ctx.put::<Versions>(&version, &v1::VersionRow { moved: true, ..row });
    }
    ctx.put::<Heads>(&(bucket_id, Tail(key.to_owned())), &v1::HeadRow { moved: true, ..head });
    Ok(())
}

/// The name that gets a new version.
pub(crate) struct Target<'c> {
    pub bucket_id: BucketId,
    pub bucket: &'c v1::BucketRow,
    pub key: &'c str,
    /// The id of the file, if the name has none yet.
    pub file_id: FileId,
    /// The id instead, if another file has `file_id` by now: a file can be renamed after its id was chosen.
    pub spare_id: FileId,
    pub if_version: Option<u64>,
    pub edit: Option<&'c v1::EditFacts>,
    /// A bucket that publishes all it gets shall publish this version.
    pub may_publish: bool,
}

/// Makes `row` the current version of a name. Its number is the command's position. Returns the id of the file.
pub(crate) fn install(ctx: &mut Ctx<'_>, target: &Target<'_>, row: &v1::VersionRow) -> Result<FileId, Fault> {
    install_with_origin(ctx, target, row, None)
}

/// The same for a version that may be imported. The origin in `row` never counts, so a copy does not inherit one.
pub(crate) fn install_with_origin(
    ctx: &mut Ctx<'_>,
    target: &Target<'_>,
    row: &v1::VersionRow,
    origin: Option<v1::Origin>,
) -> Result<FileId, Fault> {
    install_version(ctx, target, row, origin, None)
}

/// The same for a version that a rename brings. `source` is the head of its old name.
pub(crate) fn install_renamed(
    ctx: &mut Ctx<'_>,
    target: &Target<'_>,
    row: &v1::VersionRow,
    source: &v1::HeadRow,
) -> Result<FileId, Fault> {
    install_version(ctx, target, row, None, Some(source))
}

fn install_version(
    ctx: &mut Ctx<'_>,
    target: &Target<'_>,
    row: &v1::VersionRow,
    origin: Option<v1::Origin>,
    renamed: Option<&v1::HeadRow>,
) -> Result<FileId, Fault> {
    let name = (target.bucket_id, Tail(target.key.to_owned()));
    let old = ctx.get::<Heads>(&name)?;
    imports::check_write(ctx, target.bucket, old.as_ref(), target.if_version, origin.as_ref())?;
    let (file_id, mut file) = match &old {
        Some(old) => {
            let file_id = file_of(old)?;
            (file_id, ctx.must_get::<Files>(&file_id)?)
        }
        None => {
            let taken = ctx.get::<Files>(&target.file_id)?.is_some();
            let file_id = if taken { target.spare_id } else { target.file_id };
            if taken && ctx.get::<Files>(&file_id)?.is_some() {
                return refuse(ErrorCode::AlreadyExists, "the file id is taken");
            }
            let file = v1::FileRow {
                bucket_id: target.bucket_id.to_vec().into(),
                key: target.key.to_owned(),
                created_unix_ms: ctx.unix_ms,
                ..Default::default()
            };
            (file_id, file)
        }
    };
    let version = ctx.position;
    if old.as_ref().is_some_and(|old| old.deleted) && ctx.feature_level()? >= RELEASE_0_5 {
        // Who had a link for the deleted file gets nothing of this one.
        file.since = version;
        published::end_deleted(ctx, file_id)?;
    }
    // A version that was deleted below feature level 13 has left no gap.
    if let Some(old) = old.as_ref().filter(|old| !old.deleted && old.arrived_position > old.version)
        && ctx.must_get::<Versions>(&(file_id, Newest(old.version)))?.displaced.is_some()
    {
        links::withdraw_later(ctx, &mut file, old.version)?;
    }
    // The row may be that of a version which is copied or renamed.
    let own_id = versioning::gives_ids(target.bucket);
    let written_ms = written_ms(ctx)?;
    // Only a bucket that publishes all it gets does this, and there is none below feature level 6.
    let is_published =
        target.bucket.publish != 0 && target.may_publish && !publishing::is_left_out(ctx.kv(), target.key)?;
    let edit = edits::given(ctx, target.edit)?;
    let mut row = v1::VersionRow {
        own_id,
        past_since: None,
        written_ms,
        first_unix_ms: 0,
        arrived_position: 0,
        replaced_unix_ms: 0,
        replaced_position: 0,
        displaced: None,
        shares_number: false,
        published: is_published,
        origin,
        attributes_position: 0,
        writer_id: edit.map(|edit| edit.writer_id.clone()).unwrap_or_default(),
        shared_bytes: 0,
        shares_with_previous: false,
        is_backup: false,
        saved_serial: 0,
        ..row.clone()
    };
    serials::assign(ctx, file_id, Arrival { replaced: old.as_ref(), renamed, edit }, &mut row)?;
    if let Some(edit) = edit.filter(|edit| edit.inherits) {
        let name = authz::Target::file(target.bucket, target.key);
        match old.as_ref() {
            Some(edited) if !edited.deleted => {
                edits::inherit(ctx, name, edited, &mut row)?;
                shared_bytes::share(ctx, target.bucket_id, edited, &mut row, edit.shared_bytes)?;
            }
            marker => saves::inherit(ctx, (target.bucket_id, name), marker, &mut row)?,
        }
    }
    locks::begin(ctx, target.bucket, &mut row)?;
    file.versions += 1;
    ctx.put::<Files>(&file_id, &file);
    ctx.put::<Versions>(&(file_id, Newest(version)), &row);
    ctx.put::<Heads>(&name, &head_for(file_id, &file, version, &row));
    if is_published {
        let waiting = v1::ToPublishRow { bucket_id: file.bucket_id, file_id: file_id.to_vec().into() };
        ctx.put::<ToPublish>(&version, &waiting);
    }
    ctx.count().versions += 1;
    let content = Content::of(target.bucket_id, file_id, version, &row);
    usage::add(ctx, Part::Stored, &content)?;
    if old.as_ref().is_none_or(|old| old.deleted) {
        ctx.count().files += 1;
    }
    if let Some(old) = old {
        versioning::replace(ctx, target.bucket_id, target.bucket, file_id, &old)?;
    }
    Ok(file_id)
}

/// The stored serial of the version that this command has installed.
pub(crate) fn installed_serial(ctx: &Ctx<'_>, file_id: FileId) -> Result<u64, RowError> {
    Ok(ctx.must_get::<Versions>(&(file_id, Newest(ctx.position)))?.serial)
}

/// The current version of a file in a bucket without versioning gets the command's position as its number. The caller writes the
/// row and the head.
pub(crate) fn renumber(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    file: FileId,
    version: u64,
    row: &v1::VersionRow,
) -> Result<u64, RowError> {
    let content = Content::of(bucket, file, version, row);
    let renumbered = Content { version: ctx.position, ..content };
    ctx.delete::<Versions>(&(file, Newest(version)));
    usage::remove(ctx, Part::Stored, &content)?;
    usage::add(ctx, Part::Stored, &renumbered)?;
    Ok(ctx.position)
}

/// A version is no longer current. It is kept for `keep_ms` of cluster time, or dropped now if that is 0. If a quota
/// has no room for it, the oldest ones that are not protected go a little later (`ops/purge_versions.rs`).
///
/// The commits of one open file are one write. What lies between them is not protected, and stays only for reads that have begun.
pub(crate) fn retire(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    file_id: FileId,
    version: u64,
    keep_ms: u64,
) -> Result<(), RowError> {
    if keep_ms == 0 {
        return drop_version(ctx, file_id, version);
    }
    let mut row = ctx.must_get::<Versions>(&(file_id, Newest(version)))?;
    let content = Content::of(bucket, file_id, version, &row);
    usage::remove(ctx, Part::Stored, &content)?;
    let is_interim = !row.writer_id.is_empty()
        && ctx
            .get::<Versions>(&(file_id, Newest(ctx.position)))?
            .is_some_and(|next| (&next.writer_id, &next.owner) == (&row.writer_id, &row.owner));
    let keep_ms = if is_interim { keep_ms.min(TICKET_MS) } else { keep_ms };
    row.expires_ms = ctx.clock.cluster_ms.saturating_add(keep_ms);
    let expiry = (row.expires_ms, file_id, version);
    ctx.put::<Expiries>(&expiry, &());
    if ctx.feature_level()? >= RELEASE_0_3 {
        row.protected = !is_interim && protects(ctx, bucket)?;
        if !row.protected {
            ctx.put::<KeptVersions>(&(bucket, expiry), &());
        }
    }
    usage::add(ctx, kept_as(&row), &content)?;
    ctx.put::<Versions>(&(file_id, Newest(version)), &row);
    Ok(())
}

/// A version that was kept for a while is dropped, or is current again.
pub(crate) fn forget_expiry(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    expires_ms: u64,
    file_id: FileId,
    version: u64,
) -> Result<(), RowError> {
    let expiry = (expires_ms, file_id, version);
    ctx.delete::<Expiries>(&expiry);
    if ctx.get::<KeptVersions>(&(bucket, expiry))?.is_some() {
        ctx.delete::<KeptVersions>(&(bucket, expiry));
    }
    Ok(())
}

/// Drops a version. No head may name it as the current one, unless it is the file's last version: then the file
/// and its head are deleted too.
pub(crate) fn drop_version(ctx: &mut Ctx<'_>, file_id: FileId, version: u64) -> Result<(), RowError> {
    let key = (file_id, Newest(version));
    let row = ctx.must_get::<Versions>(&key)?;
    let mut file = ctx.must_get::<Files>(&file_id)?;
    // This should not happen. But a purge checks the locks only once, and wall clocks may be set back before the versions go.
    if locks::holds(&row, &ctx.clock) && !file.purged {
        return Err(RowError::inconsistent_row::<Versions>(&key, "a locked version cannot be dropped"));
    }
    if row.published {
        published::drop_version(ctx, file_id, version)?;
    }
    ctx.delete::<Versions>(&key);
    lower(&mut ctx.count().versions, 1);
    if let Ok(manifest) = UploadId::from_slice(&row.manifest_id) {
        drop_manifest_reference(ctx, manifest, reference_target(row.policy))?;
    }
    let bucket = bucket_of(&file)?;
    if row.expires_ms != 0 {
        forget_expiry(ctx, bucket, row.expires_ms, file_id, version)?;
    }
    if row.past_since.is_some() {
        ctx.delete::<PastVersions>(&(file_id, Newest(version)));
        if file.null_version == version {
            file.null_version = NULL_VERSION;
        }
    }
    if let Some(part) = part_of(&file, &row) {
        usage::remove(ctx, part, &Content::of(bucket, file_id, version, &row))?;
    }
    shared_bytes::pass_back(ctx, &file, key, &row)?;
    lower(&mut file.versions, 1);
    if file.versions > 0 {
        ctx.put::<Files>(&file_id, &file);
        return Ok(());
    }
    ctx.delete::<Files>(&file_id);
    if !file.detached && !file.purged {
        let name = (bucket, Tail(file.key));
        if ctx.must_get::<Heads>(&name)?.deleted {
            ctx.delete::<Heads>(&name);
        } else {
            ctx.delete::<Heads>(&name);
            lower(&mut ctx.count().files, 1);
        }
    }
    Ok(())
}

/// Gives a version another policy. Its chunks get the new number of copies a little later.
pub(crate) fn set_policy(
    ctx: &mut Ctx<'_>,
    file_id: FileId,
    version: u64,
    mut row: v1::VersionRow,
    policy: v1::Policy,
) -> Result<(), RowError> {
    let before = reference_target(row.policy.replace(policy));
    if let Ok(id) = UploadId::from_slice(&row.manifest_id) {
        let mut manifest = ctx.must_get::<Manifests>(&id)?;
        change_versions(ctx, id, &mut manifest, Some(before), Some(reference_target(row.policy)));
        ctx.put::<Manifests>(&id, &manifest);
    }
    ctx.put::<Versions>(&(file_id, Newest(version)), &row);
    Ok(())
}

/// The policy of a new version. `written` is the policy with which it was written; the bucket's may have
/// changed since.
pub(crate) fn policy_for(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    own: bool,
    written: Option<v1::Policy>,
) -> Result<Option<v1::Policy>, RowError> {
    let follows = !own && ctx.feature_level()? >= RELEASE_0_2;
    Ok(if follows { bucket.policy } else { written })
}

fn drop_manifest_reference(ctx: &mut Ctx<'_>, id: UploadId, wanted: u32) -> Result<(), RowError> {
    let mut manifest = ctx.must_get::<Manifests>(&id)?;
    change_versions(ctx, id, &mut manifest, Some(wanted), None);
    if manifest.refs > 0 {
        ctx.put::<Manifests>(&id, &manifest);
        return Ok(());
    }
    ctx.delete::<Manifests>(&id);
    lower(&mut ctx.count().manifests, 1);
    if manifest.inline {
        ctx.delete::<Inlines>(&id);
    } else {
        let target = written_target(&manifest);
        queue(
            ctx,
            v1::DroppingRow {
                kind: v1::DroppingKind::Manifest.into(),
                id: id.to_vec().into(),
                realm_id: manifest.realm_id,
                target,
                ..Default::default()
            },
        );
    }
    Ok(())
}

/// Queues a manifest or a purged file to be taken apart.
pub(crate) fn queue(ctx: &mut Ctx<'_>, row: v1::DroppingRow) {
    let at = (ctx.position, ctx.dropped);
    ctx.dropped += 1;
    ctx.put::<Dropping>(&at, &row);
    ctx.count().dropping += 1;
}

/// Takes the name away from a file, because another file gets it. The caller writes the new head.
pub(crate) fn detach(ctx: &mut Ctx<'_>, head: &v1::HeadRow, keep_ms: u64) -> Result<(), RowError> {
    let file_id = file_of(head)?;
    let mut file = ctx.must_get::<Files>(&file_id)?;
    file.detached = true;
    ctx.put::<Files>(&file_id, &file);
    if !head.deleted {
        lower(&mut ctx.count().files, 1);
        retire(ctx, bucket_of(&file)?, file_id, head.version, keep_ms)?;
    }
    Ok(())
}
