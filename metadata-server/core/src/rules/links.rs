//! Writes the rows of share links. What a link gives is in `authz/given.rs`.

use dfs_proto::v1;
use dfs_types::limits::{MAX_LINK_NOTES, MAX_LINKS};
use dfs_types::{BucketId, CredentialId, PrincipalId};

use super::features::{self, RELEASE_0_9, RELEASE_0_13};
use super::forms::{self, Check, invalid};
use super::{bound_links, credentials, identities, usage, versions};
use crate::authz::has_expired;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::buckets::Buckets;
use crate::rows::credentials::Credentials;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::links::{LinkTombstones, Links, LinksByOwner};
use crate::rows::principals::Principals;
use crate::rows::{self, RowError, Tail};

/// Beyond this the two oldest gaps of a file become one, which also ends the links to the versions between them.
const MAX_VERSION_GAPS: usize = 32;

pub(crate) fn is_over(row: &v1::LinkRow, clock: &v1::ClockRow) -> bool {
    let (expires_ms, expires_unix_ms) = (row.expires_ms, row.expires_unix_ms);
    has_expired(&v1::CredentialRow { expires_ms, expires_unix_ms, ..Default::default() }, clock)
}

/// Whether the name of a link to a file leads to something that was not shared.
///
/// Another file may have taken the name. A file that is put after the shared one was deleted has the same id, because it
/// continues the history, so `since` tells them apart. And if the shared version is deleted, an older one becomes current.
/// The link has ended then, whatever the file gets later.
pub(crate) fn has_lapsed(kv: &dyn KvRead, bucket: BucketId, row: &v1::LinkRow) -> Result<bool, RowError> {
    let head = rows::get::<Heads>(kv, &(bucket, Tail(row.key.clone())))?;
    let Some(head) = head.filter(|head| head.file_id == row.file_id && head.version >= row.version) else {
        return Ok(true);
    };
    let file = rows::get::<Files>(kv, &versions::file_of(&head)?)?;
    Ok(row.save_version != 0 || file.is_none_or(|file| is_withdrawn(row, &file)))
}

/// Whether the file has lost what the link shared, so that the link cannot come back.
pub(crate) fn is_withdrawn(row: &v1::LinkRow, file: &v1::FileRow) -> bool {
    file.since > row.position
        || file.withdrawn.iter().any(|gap| gap.after < row.version && row.version < gap.before)
}

/// Ends the links to the versions behind `current`, which are all deleted. The caller writes the row.
///
/// The file keeps this, because old links have no index by key, and a link stays behind when its file is renamed.
pub(crate) fn withdraw_later(ctx: &Ctx<'_>, file: &mut v1::FileRow, current: u64) -> Result<(), RowError> {
    if ctx.feature_level()? < RELEASE_0_13 {
        return Ok(());
    }
    file.withdrawn.retain(|gap| gap.after < current);
    file.withdrawn.push(v1::VersionGap { after: current, before: ctx.position });
    if file.withdrawn.len() > MAX_VERSION_GAPS {
        let oldest = file.withdrawn.remove(0);
        file.withdrawn[0].after = oldest.after;
    }
    Ok(())
}

/// The credential with which a link ends.
pub(crate) fn bound_to(row: &v1::LinkRow) -> Option<CredentialId> {
    CredentialId::from_slice(if row.login_id.is_empty() { &row.credential_id } else { &row.login_id }).ok()
}

/// Whether the credential to which the link is bound is gone. Somebody who has stolen a key could otherwise leave links
/// behind, and a key is revoked to end everything that it has opened. Restoring a bucket revokes its older links too, because
/// those that no index by bucket lists have outlasted its deletion.
pub(crate) fn is_revoked(kv: &dyn KvRead, owner: PrincipalId, row: &v1::LinkRow) -> Result<bool, RowError> {
    let Some(id) = bound_to(row) else { return Ok(true) };
    if features::level(kv)? >= RELEASE_0_13
        && let Ok(bucket) = BucketId::from_slice(&row.bucket_id)
        && rows::get::<Buckets>(kv, &bucket)?.is_some_and(|bucket| bucket.restored_position > row.position)
    {
        return Ok(true);
    }
    // The id of a user stands for the user's first API key.
    if id.0 == owner.0 {
        return Ok(rows::get::<Principals>(kv, &owner)?.is_none_or(|user| user.key_hash.is_empty()));
    }
    Ok(rows::get::<Credentials>(kv, &id)?.is_none())
}

/// The credential with which the caller logs in, if the caller is in a session. Links are bound to it, so they outlive the session.
pub(crate) fn login_of_caller(ctx: &mut Ctx<'_>) -> Result<Option<CredentialId>, RowError> {
    if ctx.credential_kind() != Some(v1::CredentialKind::Session) || ctx.feature_level()? < RELEASE_0_9 {
        return Ok(None);
    }
    let live = credentials::live(ctx, ctx.caller)?;
    Ok(live.into_iter().find(|(_, row)| logs_in(row)).map(|(id, _)| id))
}

pub(crate) fn logs_in(row: &v1::CredentialRow) -> bool {
    row.kind() == v1::CredentialKind::Password || identities::is_person(row)
}

/// Binds the `selected` links that were made in sessions to another login credential. None: each ends with its session.
pub(crate) fn rebind(
    ctx: &mut Ctx<'_>,
    owner: PrincipalId,
    login: Option<CredentialId>,
    selected: impl Fn(&v1::LinkRow) -> bool,
) -> Result<(), RowError> {
    if ctx.feature_level()? < RELEASE_0_9 {
        return Ok(());
    }
    for ((_, id), ()) in rows::scan::<LinksByOwner>(ctx.kv(), &owner, None, MAX_LINKS)? {
        let row = ctx.must_get::<Links>(&id)?;
        if !row.login_id.is_empty() && selected(&row) {
            let login_id = login.map(|id| id.to_vec().into()).unwrap_or_default();
            ctx.put::<Links>(&id, &v1::LinkRow { login_id, ..row });
        }
    }
    Ok(())
}

/// For a session that was stolen or revoked: its links end with it.
pub(crate) fn end_with(ctx: &mut Ctx<'_>, owner: PrincipalId, session: CredentialId) -> Result<(), RowError> {
    rebind(ctx, owner, None, |link| link.credential_id.as_ref() == session.as_bytes())
}

/// Whether the link has a limit that is reached.
pub fn is_used_up(row: &v1::LinkRow) -> bool {
    match row.upload {
        Some(upload) => upload.files >= upload.max_files || upload.bytes >= upload.max_bytes,
        None => row.max_uses != 0 && row.uses >= row.max_uses,
    }
}

pub(crate) fn put(ctx: &mut Ctx<'_>, owner: PrincipalId, id: CredentialId, row: &v1::LinkRow) {
    ctx.put::<Links>(&id, row);
    ctx.put::<LinksByOwner>(&(owner, id), &());
}

/// Whether a link has or had this id. The caller chooses the id, and it follows from the URL.
pub(crate) fn is_taken(ctx: &Ctx<'_>, id: CredentialId) -> Result<bool, RowError> {
    Ok(ctx.get::<Links>(&id)?.is_some() || ctx.get::<LinkTombstones>(&id)?.is_some())
}

/// Leaves a tombstone. Any user who knows the URL could otherwise serve other content to those who still open it.
pub(crate) fn delete(ctx: &mut Ctx<'_>, owner: PrincipalId, id: CredentialId) -> Result<(), RowError> {
    if super::shares::are_bound(ctx)?
        && let Some(row) = ctx.get::<Links>(&id)?.filter(|row| row.bound)
    {
        bound_links::unindex(ctx, id, &row)?;
    }
    ctx.delete::<Links>(&id);
    ctx.delete::<LinksByOwner>(&(owner, id));
    if ctx.feature_level()? < RELEASE_0_9 {
        return Ok(());
    }
    ctx.put::<LinkTombstones>(&id, &());
    usage::count_link_tombstone(ctx, owner)
}

/// Whether a link is over for good. Only cluster time says so, because wall clocks can be wrong for a while.
pub(super) fn can_go(ctx: &Ctx<'_>, owner: PrincipalId, row: &v1::LinkRow) -> Result<bool, RowError> {
    let has_expired = row.expires_ms != 0 && ctx.clock.cluster_ms >= row.expires_ms;
    Ok(has_expired || is_revoked(ctx.kv(), owner, row)?)
}

/// Whether a user may have one more link. Links that are over are deleted only when there is no room without that.
pub(crate) fn has_room(ctx: &mut Ctx<'_>, owner: PrincipalId) -> Result<bool, Fault> {
    let all = rows::scan::<LinksByOwner>(ctx.kv(), &owner, None, MAX_LINKS)?;
    if all.len() < MAX_LINKS {
        return Ok(true);
    }
    let mut has_room = false;
    for ((_, id), ()) in all {
        let row = ctx.must_get::<Links>(&id)?;
        if can_go(ctx, owner, &row)? || ctx.get::<Buckets>(&BucketId::from_slice(&row.bucket_id)?)?.is_none()
        {
            delete(ctx, owner, id)?;
            has_room = true;
        }
    }
    Ok(has_room)
}

/// Deletes all links of a user who is removed.
pub(crate) fn drop_all(ctx: &mut Ctx<'_>, owner: PrincipalId) -> Result<(), RowError> {
    for ((_, id), ()) in rows::scan::<LinksByOwner>(ctx.kv(), &owner, None, MAX_LINKS)? {
        delete(ctx, owner, id)?;
    }
    Ok(())
}

/// Adds a number of uses to a link.
pub(crate) fn count(ctx: &mut Ctx<'_>, id: CredentialId, row: v1::LinkRow, uses: u64) {
    let row = v1::LinkRow { uses: row.uses.saturating_add(uses), used_unix_ms: ctx.unix_ms, ..row };
    ctx.put::<Links>(&id, &row);
}

pub(crate) fn check_uses(uses: &[v1::LinkUses]) -> Check {
    if uses.len() > MAX_LINK_NOTES {
        return Err(invalid(format!("a tick counts the uses of at most {MAX_LINK_NOTES} links")));
    }
    uses.iter().try_for_each(|used| forms::id(&used.link_id, "link id"))
}

/// Counts the uses that a tick notes. A link may have been removed meanwhile.
pub(crate) fn note_uses(ctx: &mut Ctx<'_>, uses: &[v1::LinkUses]) -> Result<(), Fault> {
    for used in uses {
        let id = CredentialId::from_slice(&used.link_id)?;
        if let Some(row) = ctx.get::<Links>(&id)? {
            count(ctx, id, row, used.count);
        }
    }
    Ok(())
}
