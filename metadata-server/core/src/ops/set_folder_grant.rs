//! SetFolderGrant: shares a folder with a user, a group or all users, or ends that.

use dfs_proto::v1;
use dfs_types::limits::MAX_FOLDER_GRANTS;
use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{ALL_USERS, Actions, EVERYONE, folders};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::folder_grants::{FolderGrants, FolderGrantsBySubject};
use crate::rows::{self, Tail};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{folder_grants, moved_grants, principals, shares};

const LEVELS: [Actions; 4] = [Actions::NONE, Actions::READ, Actions::WRITE, Actions::EDIT];

pub(super) fn check(c: &v1::SetFolderGrant) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::id(&c.subject_id, "id of a user or group")?;
    forms::folder(&c.prefix)?;
    if c.prefix.is_empty() {
        return Err(invalid("this is a whole bucket: name a folder in it, or share the bucket"));
    }
    if c.subject_id.as_ref() == EVERYONE.as_bytes() {
        return Err(invalid("a folder cannot be shared with everyone: create a share link for it"));
    }
    if !LEVELS.iter().any(|level| level.bits() == c.actions) {
        return Err(invalid("a folder is shared to read, to write or to edit"));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetFolderGrant) -> OpResult {
    ctx.require(Operation::ShareFolder)?;
    let missing = || DfsError::new(ErrorCode::BucketNotFound, "there is no such bucket");
    let (id, subject) = (BucketId::from_slice(&c.bucket_id)?, PrincipalId::from_slice(&c.subject_id)?);
    let bucket = ctx.get::<Buckets>(&id)?.ok_or_else(missing)?;
    folders::may_set(|request| ctx.authorize(request), &bucket, &c.prefix, c.actions)?.or_hidden(missing)?;

    let key = (id, subject, Tail(c.prefix.clone()));
    let exists = rows::exists::<FolderGrants>(ctx.kv(), &key)?;
    if c.actions == 0 {
        if exists {
            folder_grants::delete(ctx, &key);
            moved_grants::revoke_carried(ctx, &key)?;
        }
        return Ok(v1::CommandResult { count: u64::from(exists), ..Default::default() });
    }
    if subject != ALL_USERS {
        principals::find(ctx, &c.subject_id)?;
    }
    if !exists {
        check_limits(ctx, id, subject)?;
    }
    // A change of the level leaves a grant as old as it is.
    let since = match shares::are_bound(ctx)? {
        true => ctx.get::<FolderGrants>(&key)?.map_or(ctx.position, |row| row.since),
        false => 0,
    };
    if since != 0 {
        shares::begin(ctx, id, &c.prefix, true)?;
    }
    let row = v1::PermissionRow {
        since,
        actions: c.actions,
        given_by: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        position: ctx.position,
    };
    folder_grants::put(ctx, &key, &row);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

/// One command removes or moves all grants of a bucket, or of a user or group.
fn check_limits(ctx: &Ctx<'_>, bucket: BucketId, subject: PrincipalId) -> Result<(), Fault> {
    let of_bucket = folder_grants::below(ctx.kv(), bucket, "")?.len();
    let of_subject = rows::scan::<FolderGrantsBySubject>(ctx.kv(), &subject, None, MAX_FOLDER_GRANTS)?.len();
    if of_bucket.max(of_subject) >= MAX_FOLDER_GRANTS {
        let message = format!(
            "a bucket can have {MAX_FOLDER_GRANTS} folder grants, and a user or group can hold as many: revoke some, use \
             groups, or share a folder further up"
        );
        return refuse(ErrorCode::LimitExceeded, message);
    }
    Ok(())
}
