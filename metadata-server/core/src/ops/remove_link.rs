//! RemoveLink: removes a share link. From this command on nobody can use it. From feature level 11 on, those who manage a
//! bucket remove any link in it.
//!
//! A tombstone of 18 bytes stays for ever. The client draws a link's secret and sends only its id, so any user who knows the
//! URL could otherwise ask for that id again. The id cannot depend on the maker, because released clients compute it from the
//! secret alone.

use dfs_proto::v1;
use dfs_types::{Action, CredentialId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::RowError;
use crate::rows::buckets::Buckets;
use crate::rows::links::Links;
use crate::rules::forms::{self, Check};
use crate::rules::{bound_links, links, shares};

pub(super) fn check(c: &v1::RemoveLink) -> Check {
    forms::id(&c.link_id, "link id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RemoveLink) -> OpResult {
    ctx.require(Operation::RemoveLink)?;
    let id = CredentialId::from_slice(&c.link_id)?;
    let Some(row) = ctx.get::<Links>(&id)? else {
        return refuse(ErrorCode::NotFound, "there is no such link");
    };
    let owner = PrincipalId::from_slice(&row.principal_id)?;
    // To others it does not exist.
    if owner != ctx.caller && !ctx.is_admin() && !manages_bucket(ctx, &row)? {
        return refuse(ErrorCode::NotFound, "there is no such link");
    }
    links::delete(ctx, owner, id)?;
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

fn manages_bucket(ctx: &Ctx<'_>, link: &v1::LinkRow) -> Result<bool, RowError> {
    if !shares::are_bound(ctx)? {
        return Ok(false);
    }
    let bucket = ctx.get::<Buckets>(&bound_links::bucket_of(link)?)?;
    bucket.map_or(Ok(false), |bucket| ctx.has_permission(&bucket, Action::Manage))
}
