//! Ends a link or grant as a side effect of a command, and names it in the command's result.

use dfs_proto::v1;
use dfs_types::{CredentialId, PrincipalId};

use super::{bound_links, folder_grants, links};
use crate::authz::{ALL_USERS, ALL_USERS_NAME, AccessRequest, S3Action, Target};
use crate::ops::ctx::Ctx;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::principals::Principals;
use crate::rows::{Pair, RowError};

/// The result is stored with the request id.
const MAX_NAMED: usize = 256;

pub(super) fn end_link(
    ctx: &mut Ctx<'_>,
    bucket: &v1::BucketRow,
    id: CredentialId,
    row: &v1::LinkRow,
) -> Result<(), RowError> {
    name_link(ctx, bucket, id, row)?;
    links::delete(ctx, bound_links::maker(row)?, id)
}

/// One that had expired or was used up is no news.
fn name_link(
    ctx: &mut Ctx<'_>,
    bucket: &v1::BucketRow,
    id: CredentialId,
    row: &v1::LinkRow,
) -> Result<(), RowError> {
    let maker = bound_links::maker(row)?;
    let had_ended =
        links::is_over(row, &ctx.clock) || links::is_used_up(row) || links::is_revoked(ctx.kv(), maker, row)?;
    if !had_ended && is_named(ctx, bucket, &row.key)? {
        let link = v1::LinkInfo {
            link_id: id.to_vec().into(),
            path: format!("/{}/{}", bucket.name, row.key),
            user: principal(ctx, maker)?.name,
            upload: row.upload,
            ended: true,
            ..Default::default()
        };
        ctx.ended_shares.links.push(link);
    }
    Ok(())
}

pub(super) fn end_grant(
    ctx: &mut Ctx<'_>,
    bucket: &v1::BucketRow,
    (key, row): &Pair<FolderGrants>,
) -> Result<(), RowError> {
    if is_named(ctx, bucket, &key.2.0)? {
        let v1::PrincipalRow { name, group, .. } = principal(ctx, key.1)?;
        let path = format!("/{}/{}", bucket.name, key.2.0);
        let grant = v1::FolderGrant { path, name, group, actions: row.actions, ..Default::default() };
        ctx.ended_shares.grants.push(grant);
    }
    folder_grants::delete(ctx, key);
    Ok(())
}

/// What the command has ended, for its result.
pub(crate) fn take(ctx: &mut Ctx<'_>) -> Option<Box<v1::EndedShares>> {
    let ended = std::mem::take(&mut ctx.ended_shares);
    (!ended.links.is_empty() || !ended.grants.is_empty()).then(|| Box::new(ended))
}

/// Adds what a later command has ended.
pub(super) fn append(all: &mut v1::EndedShares, later: v1::EndedShares) {
    let count = |ended: &v1::EndedShares| ended.links.len() + ended.grants.len();
    let total = count(all) + count(&later);
    all.grants.extend(later.grants.into_iter().take(MAX_NAMED.saturating_sub(count(all))));
    all.links.extend(later.links.into_iter().take(MAX_NAMED.saturating_sub(count(all))));
    all.more = all.more.saturating_add(later.more + (total - count(all)) as u32);
}

/// Whether the result names a share of this key. One that does not fit is counted.
fn is_named(ctx: &mut Ctx<'_>, bucket: &v1::BucketRow, key: &str) -> Result<bool, RowError> {
    let lists = AccessRequest::Target(Target::file(bucket, key), S3Action::ListBucket);
    if ctx.is_stranger() || !ctx.authorize(lists)?.is_allowed() {
        return Ok(false);
    }
    let ended = &mut ctx.ended_shares;
    let fits = ended.links.len() + ended.grants.len() < MAX_NAMED;
    ended.more += u32::from(!fits);
    Ok(fits)
}

fn principal(ctx: &Ctx<'_>, id: PrincipalId) -> Result<v1::PrincipalRow, RowError> {
    match id {
        ALL_USERS => Ok(v1::PrincipalRow { name: ALL_USERS_NAME.to_owned(), ..Default::default() }),
        id => ctx.must_get::<Principals>(&id),
    }
}
