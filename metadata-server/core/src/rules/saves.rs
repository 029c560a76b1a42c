//! Save by rename. Vim and other editors rename `NAME` to a backup, write `NAME` anew, and delete the backup.
//!
//! So a rename to the backup's name leaves the history under `NAME`, where the next version continues it. The bound links of the
//! file give nothing meanwhile. They come back if the backup is deleted, unchanged and soon, by who has written `NAME` again. So
//! `mv a a~; cp secret a` opens no link.
//!
//! From feature level 12 on, the next edit of `NAME` inherits type, metadata and tags from the backup. It does so at once and however
//! late it comes, because a policy can hide a file by its tags. The ACL only opens a file, so it comes back with the links.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, CredentialId, DfsError};

use super::features::RELEASE_0_12;
use super::shares::KeyChange;
use super::versions::{self, file_of};
use super::{bound_links, edits, published, tags};
use crate::authz::Target;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::heads::Heads;
use crate::rows::links::Links;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Pair, RowError, Tail};

/// The second is that of JetBrains' editors.
const BACKUP_SUFFIXES: [&str; 2] = ["~", "___jb_old___"];
const MAX_SAVE_MS: u64 = 60_000;

/// The name of which this is the backup.
pub(super) fn original(key: &str) -> Option<&str> {
    BACKUP_SUFFIXES.iter().find_map(|suffix| key.strip_suffix(suffix)).filter(|name| !name.ends_with('/'))
}

/// The names that editors give to the backup of `key`.
pub(crate) fn backup_names(key: &str) -> [String; 2] {
    BACKUP_SUFFIXES.map(|suffix| format!("{key}{suffix}"))
}

/// Whether this rename may be the first step of a save. Editors work through a mount, which says `keep_shares`. Other clients mean
/// a rename, and are told that its links have ended.
pub(crate) fn begins(c: &v1::RenameFile) -> bool {
    c.keep_shares && !c.keep_links && is_backup_name(&c.from, &c.to)
}

/// Whether an editor would call the backup of `key` so.
pub fn is_backup_name(key: &str, backup: &str) -> bool {
    original(backup) == Some(key)
}

/// Notes whether the file that this command has renamed is a backup.
pub(crate) fn renamed(ctx: &mut Ctx<'_>, bucket: BucketId, c: &v1::RenameFile) -> Result<(), RowError> {
    if original(&c.to).is_some()
        && ctx.feature_level()? >= RELEASE_0_12
        && let Some((version, row)) = live(ctx.kv(), bucket, &c.to)?
    {
        ctx.put::<Versions>(&version, &v1::VersionRow { is_backup: begins(c), saved_serial: 0, ..row });
    }
    Ok(())
}

fn live(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Option<Pair<Versions>>, RowError> {
    let head = rows::get::<Heads>(kv, &(bucket, Tail(key.to_owned())))?;
    let Some(head) = head.filter(|head| !head.deleted) else { return Ok(None) };
    let version = (file_of(&head)?, Newest(head.version));
    let row = rows::must_get::<Versions>(kv, &version)?;
    Ok(Some((version, row)))
}

/// Whether the rename that left this marker under the name has made a backup, which is unchanged.
pub(super) fn has_backup(
    ctx: &Ctx<'_>,
    bucket: BucketId,
    key: &str,
    marker: &v1::HeadRow,
) -> Result<bool, RowError> {
    for suffix in BACKUP_SUFFIXES {
        let backup = live(ctx.kv(), bucket, &format!("{key}{suffix}"))?;
        if backup.is_some_and(|((_, Newest(version)), row)| row.is_backup && version == marker.version) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The backup from which the next edit of `key` inherits, with its key. `head` is that of `key`.
pub(super) fn waiting_backup(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &str,
    head: Option<&v1::HeadRow>,
) -> Result<Option<(String, Pair<Versions>)>, RowError> {
    if head.is_some_and(|head| !head.deleted) {
        return Ok(None);
    }
    for suffix in BACKUP_SUFFIXES {
        let name = format!("{key}{suffix}");
        // The rename has numbered both the marker and the backup. A bucket without a trash keeps no marker.
        let is_waiting = |((_, Newest(version)), row): &Pair<Versions>| {
            row.is_backup && row.saved_serial == 0 && head.is_none_or(|head| head.version == *version)
        };
        if let Some(backup) = live(kv, bucket, &name)?.filter(is_waiting) {
            return Ok(Some((name, backup)));
        }
    }
    Ok(None)
}

/// The key of the backup from which an edit of `key` would inherit now.
pub fn backup_key(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Option<String>, DfsError> {
    let head = rows::get::<Heads>(kv, &(bucket, Tail(key.to_owned())))?;
    Ok(waiting_backup(kv, bucket, key, head.as_ref())?.map(|(name, _)| name))
}

/// Whether this rename is the second step of a save, which brings a temporary file to a name that has no head.
pub(crate) fn writes_anew(ctx: &Ctx<'_>, bucket: BucketId, c: &v1::RenameFile) -> Result<bool, RowError> {
    let inherits = c.edit.as_ref().is_some_and(|edit| edit.inherits);
    Ok(inherits && waiting_backup(ctx.kv(), bucket, &c.to, None)?.is_some())
}

/// `row` is an edit that the name is about to get, which has no file. The leader has passed type and metadata on.
pub(super) fn inherit(
    ctx: &mut Ctx<'_>,
    (bucket, file): (BucketId, Target<'_>),
    marker: Option<&v1::HeadRow>,
    row: &mut v1::VersionRow,
) -> Result<(), Fault> {
    if let Some((_, (version, backup))) = waiting_backup(ctx.kv(), bucket, file.key, marker)? {
        row.sealed_tags = tags::given(ctx, file, &backup.sealed_tags)?;
        ctx.put::<Versions>(&version, &v1::VersionRow { saved_serial: row.serial, ..backup });
    }
    Ok(())
}

/// The command has made the backup of the link's file.
pub(super) fn suspend(ctx: &mut Ctx<'_>, id: CredentialId, row: v1::LinkRow) {
    ctx.put::<Links>(&id, &v1::LinkRow { save_version: ctx.position, ..row });
}

/// Whether this command can be the last step of a save. One that has failed renames its backup back.
pub(super) fn may_finish(kind: &Kind) -> bool {
    match kind {
        Kind::DeleteFile(_) => true,
        Kind::RenameFile(c) => is_backup_name(&c.to, &c.from),
        _ => false,
    }
}

/// Gives the links, the ACL and the publications back to the files whose backups the command has taken away.
pub(super) fn finish(
    ctx: &mut Ctx<'_>,
    (bucket, settings): (BucketId, &v1::BucketRow),
    changes: &[KeyChange],
) -> Result<(), Fault> {
    for change in changes {
        let Some((backup, key)) = change.lost.as_ref().zip(original(&change.key)) else { continue };
        let made = rows::must_get::<Versions>(ctx.before, &(file_of(backup)?, Newest(backup.version)))?;
        let is_soon = ctx.clock.cluster_ms.saturating_sub(made.written_ms) <= MAX_SAVE_MS;
        // A backup that is renamed back keeps its writer, and gets a new version.
        let is_saved = |head: &v1::HeadRow| {
            !head.deleted && (head.owner.as_ref() == ctx.caller.as_bytes() || head.version == ctx.position)
        };
        let Some(saved) = versions::head(ctx, bucket, key)?.filter(|head| is_soon && is_saved(head)) else {
            continue;
        };
        if made.is_backup {
            published::finish_save(ctx, (file_of(backup)?, backup.version), file_of(&saved)?, key)?;
        }
        if made.saved_serial != 0
            && let Some((version, row)) = live(ctx.kv(), bucket, key)?
            && row.serial == made.saved_serial
            && row.access_list.is_none()
            && let access_list @ Some(_) = edits::inherited_list(ctx, Target::file(settings, key), &made)?
        {
            ctx.put::<Versions>(&version, &v1::VersionRow { access_list, ..row });
        }
        for (id, row) in bound_links::at(ctx.kv(), bucket, key)? {
            if row.save_version == backup.version {
                let row = bound_links::attach(ctx, bucket, row)?;
                ctx.put::<Links>(&id, &row);
            }
        }
    }
    Ok(())
}
