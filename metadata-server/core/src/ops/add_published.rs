//! AddPublished: adds the next piece to the data of a publication. Who may publish the file or folder can go on with what
//! somebody else has begun.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::published::Publications;
use crate::rules::forms::{Check, invalid};
use crate::rules::{published, published_data, publishing};

pub(super) fn check(c: &v1::AddPublished) -> Check {
    if c.data.is_empty() {
        return Err(invalid("the piece has no data"));
    }
    publishing::check_piece(&c.data, &c.blocks)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AddPublished) -> OpResult {
    ctx.require(Operation::AddPublished)?;
    let publication = c.publication;
    let Some(mut row) = ctx.get::<Publications>(&publication)? else {
        return refuse(ErrorCode::NotFound, "there is no such publication: it was ended, or never began");
    };
    publishing::must_decide(ctx, &row)?;
    published_data::append(ctx, publication, &mut row, c.offset, &c.data, &c.blocks)?;
    published::finish(ctx, &row)?;
    ctx.put::<Publications>(&publication, &row);
    Ok(v1::CommandResult { publication, ..Default::default() })
}
