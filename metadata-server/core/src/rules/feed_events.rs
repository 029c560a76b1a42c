//! What the feed keeps for S3's events, from feature level 10 on. Most events follow from the change of a head. Those that do
//! not are stored: a version is deleted, a version that is not current changes, a lock changes, or a marker covers nothing.

use bytes::Bytes;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, FileChangeKind, ObjectEventKind as Event};
use dfs_types::{BucketId, FileId};

use super::versioning::has_versions;
use super::versions::{bucket_of, file_of};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::buckets::Buckets;
use crate::rows::feed::Notifications;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Tail};

type BucketEvents = (BucketId, Vec<v1::VersionEvent>);

/// All events of a command that has made these changes. None: they follow from the changes.
pub(super) fn of_command(
    ctx: &Ctx<'_>,
    before: &dyn KvRead,
    kind: &Kind,
    result: &v1::CommandResult,
    changes: &[v1::HeadChange],
) -> Result<Option<BucketEvents>, Fault> {
    let found = match kind {
        Kind::DeleteFile(c) => deleted(ctx, before, c, result, changes)?,
        Kind::ExpireObjects(c) if result.count > 0 => expired(ctx, before, c, changes)?,
        Kind::SetLock(c) => {
            let (retention, hold) =
                (c.retention.map(|_| Event::Retention), c.legal_hold.map(|_| Event::LegalHold));
            changed(ctx, result, retention.into_iter().chain(hold).collect())?
        }
        Kind::SetTags(c) if changes.is_empty() => {
            changed(ctx, result, vec![if c.sealed_tags.is_empty() { Event::Untag } else { Event::Tag }])?
        }
        Kind::SetFileAccess(_) if changes.is_empty() => changed(ctx, result, vec![Event::Acl])?,
        _ => return Ok(None),
    };
    Ok((!found.1.is_empty()).then_some(found))
}

/// The writer's address, and the rest of what is kept of the request. That would more than double the size of an entry, so
/// only buckets with notification rules get it.
pub(super) fn source(ctx: &Ctx<'_>, bucket: BucketId) -> Result<(Bytes, Option<v1::RequestSource>), Fault> {
    let address = ctx.facts().address.clone();
    let Some(source) = &ctx.facts().source else { return Ok((address, None)) };
    if rows::exists::<Notifications>(ctx.kv(), &bucket)? {
        return Ok((address, Some(source.clone())));
    }
    let (form, copy) = (source.form, source.copy);
    Ok((address, (form || copy).then(|| v1::RequestSource { form, copy, ..Default::default() })))
}

fn deleted(
    ctx: &Ctx<'_>,
    before: &dyn KvRead,
    c: &v1::DeleteFile,
    result: &v1::CommandResult,
    changes: &[v1::HeadChange],
) -> Result<BucketEvents, Fault> {
    let bucket = BucketId::from_slice(&c.bucket_id)?;
    let mut version = v1::HeadChange {
        key: c.key.clone(),
        file_id: result.file_id.clone(),
        version: result.version,
        own_id: result.own_id,
        ..Default::default()
    };
    if result.version == ctx.position {
        let covers_nothing = result.marker && changes.is_empty();
        return Ok((bucket, Vec::from_iter(covers_nothing.then(|| event(Event::DeleteMarker, version)))));
    }
    let dropped = match c.version {
        Some(_) => {
            rows::get::<Versions>(before, &(FileId::from_slice(&result.file_id)?, Newest(result.version)))?
        }
        None => None,
    };
    (version.serial, version.born_unix_ms) =
        dropped.as_ref().map_or((0, 0), |row| (row.serial, row.born_unix_ms));
    let is_shown = if c.version.is_none() {
        false
    } else if has_versions(&ctx.must_get::<Buckets>(&bucket)?) {
        // S3 does not show what is in the trash.
        dropped.is_some_and(|row| row.expires_ms == 0)
    } else {
        // An older version is current again. Without a version id the event would say that the key is gone.
        version.own_id = true;
        changes.iter().any(|change| change.kind() == FileChangeKind::Put)
    };
    Ok((bucket, Vec::from_iter(is_shown.then(|| event(Event::Delete, version)))))
}

fn expired(
    ctx: &Ctx<'_>,
    before: &dyn KvRead,
    c: &v1::ExpireObjects,
    changes: &[v1::HeadChange],
) -> Result<BucketEvents, Fault> {
    let bucket = BucketId::from_slice(&c.bucket_id)?;
    let mut events = Vec::new();
    for due in &c.versions {
        let Some(head) = rows::get::<Heads>(before, &(bucket, Tail(due.key.clone())))? else { continue };
        let name = (file_of(&head)?, Newest(due.version));
        let Some(row) = rows::get::<Versions>(before, &name)? else { continue };
        if (row.marker || row.past_since.is_some()) && !rows::exists::<Versions>(ctx.kv(), &name)? {
            let version = v1::HeadChange {
                key: due.key.clone(),
                file_id: head.file_id,
                version: due.version,
                own_id: row.own_id,
                serial: row.serial,
                born_unix_ms: row.born_unix_ms,
                ..Default::default()
            };
            events.push(event(Event::Expire, version));
        }
    }
    if !events.is_empty() {
        let deletes = changes.iter().filter(|change| change.kind() == FileChangeKind::Delete);
        events.extend(deletes.map(|change| {
            event(if change.marker { Event::ExpireMarker } else { Event::Expire }, change.clone())
        }));
    }
    Ok((bucket, events))
}

/// Tags, ACL or lock of the version in `result`.
fn changed(ctx: &Ctx<'_>, result: &v1::CommandResult, kinds: Vec<Event>) -> Result<BucketEvents, Fault> {
    let file_id = FileId::from_slice(&result.file_id)?;
    let file = ctx.must_get::<Files>(&file_id)?;
    let bucket = bucket_of(&file)?;
    let row = ctx.get::<Versions>(&(file_id, Newest(result.version)))?;
    let Some(row) = row.filter(|row| row.expires_ms == 0 && !file.detached) else {
        return Ok((bucket, Vec::new()));
    };
    let version = v1::HeadChange {
        key: file.key,
        file_id: result.file_id.clone(),
        version: result.version,
        size: row.size,
        sealed_etag: row.sealed_etag,
        own_id: row.own_id,
        serial: row.serial,
        born_unix_ms: row.born_unix_ms,
        ..Default::default()
    };
    Ok((bucket, kinds.into_iter().map(|kind| event(kind, version.clone())).collect()))
}

fn event(kind: Event, version: v1::HeadChange) -> v1::VersionEvent {
    v1::VersionEvent { kind: kind.into(), version: Some(version) }
}
