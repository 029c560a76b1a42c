//! EndFolderLink: removes any user's share link to a folder, for a caller who may delete the files there.
//!
//! A folder has no id, so its link names a prefix, and would give the files of a later folder with that name. Clients send this
//! when they move or delete a folder. Nothing ties it to a move, so it trusts them to close access for good, though
//! never to open any.

use dfs_proto::v1;
use dfs_types::{BucketId, CredentialId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::{S3Action, Target};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::links::Links;
use crate::rules::forms::{self, Check};
use crate::rules::{buckets, links};

pub(super) fn check(c: &v1::EndFolderLink) -> Check {
    forms::id(&c.link_id, "link id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::EndFolderLink) -> OpResult {
    ctx.require(Operation::EndFolderLink)?;
    let missing = || refuse(ErrorCode::NotFound, "there is no such link to a folder");
    let id = CredentialId::from_slice(&c.link_id)?;
    let Some(row) = ctx.get::<Links>(&id)?.filter(|row| row.file_id.is_empty()) else { return missing() };
    let Some(bucket) = ctx.get::<Buckets>(&BucketId::from_slice(&row.bucket_id)?)? else { return missing() };
    if !buckets::may(ctx, Target::file(&bucket, &row.key), S3Action::DeleteObject)? {
        return missing();
    }
    links::delete(ctx, PrincipalId::from_slice(&row.principal_id)?, id)?;
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
