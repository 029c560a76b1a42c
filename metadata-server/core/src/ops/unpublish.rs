//! Unpublish: ends publications. Their data goes in the background. It also takes versions out of the queue of those that are
//! to be published: users so that a file is not published after all, and the cluster when that is not needed any more.

use dfs_proto::v1;
use dfs_types::limits::MAX_UNPUBLISHED_AT_ONCE;
use dfs_types::{FileId, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult};
use crate::rights::Operation;
use crate::rows::files::Files;
use crate::rows::published::{Publications, ToPublish};
use crate::rules::forms::{Check, invalid};
use crate::rules::{published, publishing};

pub(super) fn check(c: &v1::Unpublish) -> Check {
    if c.publications.len() + c.waiting.len() > MAX_UNPUBLISHED_AT_ONCE {
        return Err(invalid(format!("at most {MAX_UNPUBLISHED_AT_ONCE} publications can be ended at once")));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::Unpublish) -> OpResult {
    let by_cluster = ctx.caller == PrincipalId::default();
    ctx.require(if by_cluster { Operation::Background } else { Operation::Unpublish })?;
    let mut count = 0;
    for publication in &c.publications {
        // It may have ended since somebody looked.
        let Some(row) = ctx.get::<Publications>(publication)? else { continue };
        publishing::must_decide(ctx, &row)?;
        published::end(ctx, *publication, &row)?;
        count += 1;
    }
    for version in &c.waiting {
        let Some(row) = ctx.get::<ToPublish>(version)? else { continue };
        let goes = match by_cluster {
            true => publishing::waiting(ctx.kv(), *version, &row)?.is_none(),
            false => may_stop(ctx, *version, &row)?,
        };
        if goes {
            ctx.delete::<ToPublish>(version);
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// Refused for those who could not publish the version either.
fn may_stop(ctx: &Ctx<'_>, version: u64, row: &v1::ToPublishRow) -> Result<bool, Fault> {
    let file = ctx.must_get::<Files>(&FileId::from_slice(&row.file_id)?)?;
    let row = v1::PublicationRow {
        bucket_id: row.bucket_id.clone(),
        file_id: row.file_id.clone(),
        key: file.key,
        version,
        ..Default::default()
    };
    publishing::must_decide(ctx, &row).map(|_| true)
}
