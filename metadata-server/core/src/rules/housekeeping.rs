//! Deletes, in small steps, rows that are no longer needed because the epoch floor or the request window has
//! passed them.

use dfs_types::Position;
use dfs_types::limits::REQUEST_WINDOW;

use super::{purges, uploads};
use crate::kv::{KvRead, Overlay};
use crate::ops::ctx::Ctx;
use crate::rows::clock_marks::ClockMarks;
use crate::rows::requests::{Requests, RequestsByPosition};
use crate::rows::{self, RowError};

/// How many rows of each kind one tick may delete.
const STEP: usize = 256;

/// Deletes rows of ended uploads, purge facts and clock marks below the floor, a bounded number of each.
pub(crate) fn below_floor(ctx: &mut Ctx<'_>) -> Result<u64, RowError> {
    let mut forgotten = uploads::forget_tombstones(ctx, STEP)?;
    forgotten += purges::forget_facts(ctx, STEP)?;
    for (cluster_ms, row) in rows::scan::<ClockMarks>(ctx.kv(), &(), None, STEP)? {
        if row.position > ctx.clock.epoch_floor {
            break;
        }
        ctx.delete::<ClockMarks>(&cluster_ms);
        forgotten += 1;
    }
    Ok(forgotten)
}

/// Whether a request from `seen` is too old, so that its result may be forgotten. The window is counted in log
/// entries.
pub(crate) fn out_of_window(seen: u64, now: u64) -> bool {
    Position(seen).log_index() + REQUEST_WINDOW < Position(now).log_index()
}

/// Deletes up to `most` results of requests that are too old.
pub(crate) fn forget_results(tx: &mut Overlay<'_>, now: u64, most: usize) -> Result<u64, RowError> {
    let mut forgotten = 0;
    let oldest = rows::scan::<RequestsByPosition>(&*tx as &dyn KvRead, &(), None, most)?;
    for ((position, principal, request), ()) in oldest {
        if !out_of_window(position, now) {
            break;
        }
        rows::delete::<RequestsByPosition>(tx, &(position, principal, request));
        rows::delete::<Requests>(tx, &(principal, request));
        forgotten += 1;
    }
    Ok(forgotten)
}
