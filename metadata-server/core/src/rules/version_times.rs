//! When a version was the current one of its name. Recorded from feature level 10 on.
//!
//! A version's time is when its name got it, so that `Last-Modified` does not go backwards. A version also notes when it was
//! replaced, because its successor may be dropped before it, and a restore must see that gap.

use dfs_proto::v1;
use dfs_types::FileId;

use super::features::RELEASE_0_10;
use super::serials::{self, Arrival};
use super::shares;
use crate::ops::ctx::Ctx;
use crate::rows::RowError;
use crate::rows::versions::{Newest, Versions};

pub(crate) fn are_recorded(ctx: &Ctx<'_>) -> Result<bool, RowError> {
    Ok(ctx.feature_level()? >= RELEASE_0_10)
}

/// A name gets a version that stays in its file's history. The caller writes the row and the head.
pub(crate) fn arrive(ctx: &Ctx<'_>, row: &mut v1::VersionRow) -> Result<(), RowError> {
    if are_recorded(ctx)? {
        if row.first_unix_ms == 0 {
            row.first_unix_ms = row.unix_ms;
        }
        row.unix_ms = ctx.unix_ms;
        row.arrived_position = ctx.position;
        // Its time would be shown instead.
        row.origin = None;
    }
    Ok(())
}

/// This command replaces or deletes the current version.
pub(crate) fn replace(ctx: &mut Ctx<'_>, file_id: FileId, version: u64) -> Result<(), RowError> {
    if are_recorded(ctx)? {
        let key = (file_id, Newest(version));
        let replaced_position = if shares::are_bound(ctx)? { ctx.position } else { 0 };
        let row = ctx.must_get::<Versions>(&key)?;
        let row = v1::VersionRow { replaced_unix_ms: ctx.unix_ms, replaced_position, ..row };
        ctx.put::<Versions>(&key, &row);
    }
    Ok(())
}

/// An older version is current again, as a new file. The caller writes the row.
pub(crate) fn revive(ctx: &Ctx<'_>, file_id: FileId, row: &mut v1::VersionRow) -> Result<(), RowError> {
    if !row.marker {
        serials::assign(ctx, file_id, Arrival::default(), row)?;
    }
    if are_recorded(ctx)? {
        let from_unix_ms = row.displaced.map_or(row.replaced_unix_ms, |span| span.from_unix_ms);
        row.displaced = Some(v1::TimeSpan { from_unix_ms, until_unix_ms: ctx.unix_ms });
        (row.replaced_unix_ms, row.replaced_position) = (0, 0);
        row.arrived_position = ctx.position;
    }
    Ok(())
}
