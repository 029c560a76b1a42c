//! What holds after a recovery (`ops/begin_recovery.rs`). While it is open, nothing is deleted from chunk
//! servers. A copy that the older state lists counts for new files only after its node has touched the chunk
//! again, also when the recovery has ended.

use dfs_proto::v1;

use crate::ops::ctx::Ctx;
use crate::rows::RowError;
use crate::rows::meta::Field;
use crate::rows::recovery::Recovery;

/// Whether a recovery has begun that no operator has ended yet.
pub(crate) fn is_open(ctx: &Ctx<'_>) -> Result<bool, RowError> {
    Ok(ctx.get::<Recovery>(&Field)?.is_some_and(|row| !row.ended))
}

/// The row without those copies that may have been purged after the older state was written down. New files must not
/// count on them.
pub(crate) fn seen_since(ctx: &Ctx<'_>, row: &v1::ChunkRow) -> Result<v1::ChunkRow, RowError> {
    let mut row = row.clone();
    if let Some(recovery) = ctx.get::<Recovery>(&Field)? {
        row.locations.retain(|location| location.epoch >= recovery.position);
    }
    Ok(row)
}
