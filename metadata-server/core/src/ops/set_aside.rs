//! SetAside: the leader found an inconsistent row while it read what is to be done, so it could propose
//! nothing. This command reads the same rows. If one of them is inconsistent, the row that asks for the work is
//! set aside (`rules/inconsistencies.rs`), and the leader can go on with the rest.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_KEY_BYTES;

use super::ctx::{Ctx, Fault, OpResult};
use crate::kv::Space;
use crate::query::chunks_of_page;
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rows::conversions::ManifestConversions;
use crate::rows::deficits::Deficits;
use crate::rows::dropping::Dropping;
use crate::rows::expiry::Expiries;
use crate::rows::node_chunks::NodeChunks;
use crate::rows::purged::PendingPurges;
use crate::rows::recodings::Recodings;
use crate::rows::requests::RequestsByPosition;
use crate::rows::trash::Trash;
use crate::rows::uploads::UploadsByActivity;
use crate::rows::{ChunkKey, Kind, Row, RowError, decode};
use crate::rules::forms::{self, Check, invalid};

pub(super) fn check(c: &v1::SetAside) -> Check {
    forms::at_most(&c.row, 2 * MAX_KEY_BYTES, "bytes of a row's key")?;
    match Kind::of(&c.row) {
        Some(kind) if kind.is_work() => Ok(()),
        _ => Err(invalid("only rows that say what is to be done can be set aside")),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetAside) -> OpResult {
    ctx.require(Operation::Background)?;
    if let Some(value) = ctx.kv().get(Space::State, &c.row)? {
        ctx.work = c.row.to_vec();
        read(ctx, &c.row, &value)?;
    }
    // The row no longer exists or all is consistent, because the leader looked at an older state.
    Ok(v1::CommandResult::default())
}

/// Reads the row, and the rows that the leader reads because of it.
fn read(ctx: &mut Ctx<'_>, key: &[u8], value: &Bytes) -> Result<(), Fault> {
    match Kind::of(key) {
        Some(Kind::Deficit) => read_chunk(ctx, decode::<Deficits>(key, value)?.0.1)?,
        Some(Kind::Recoding) => read_chunk(ctx, decode::<Recodings>(key, value)?.0)?,
        Some(Kind::NodeChunk) => read_chunk(ctx, decode::<NodeChunks>(key, value)?.0.1)?,
        Some(Kind::ManifestConversion) => {
            let (manifest, row) = decode::<ManifestConversions>(key, value)?;
            chunks_of_page(ctx.kv(), manifest, row.next)?;
        }
        Some(Kind::Dropping) => read_row::<Dropping>(key, value)?,
        Some(Kind::Expiry) => read_row::<Expiries>(key, value)?,
        Some(Kind::PendingPurge) => read_row::<PendingPurges>(key, value)?,
        Some(Kind::RequestByPosition) => read_row::<RequestsByPosition>(key, value)?,
        Some(Kind::Trash) => read_row::<Trash>(key, value)?,
        Some(Kind::UploadByActivity) => read_row::<UploadsByActivity>(key, value)?,
        _ => {}
    }
    Ok(())
}

fn read_row<R: Row>(key: &[u8], value: &Bytes) -> Result<(), RowError> {
    decode::<R>(key, value).map(|_| ())
}

fn read_chunk(ctx: &mut Ctx<'_>, key: ChunkKey) -> Result<(), Fault> {
    let row = ctx.must_get::<Chunks>(&key)?;
    ctx.view(key, &row)?;
    Ok(())
}
