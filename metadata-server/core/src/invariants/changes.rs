//! The audit log of changes is one unbroken hash chain.

use super::{Found, all, hold};
use crate::audit::Check;
use crate::kv::KvRead;
use crate::query;
use crate::rows::changes::Changes;

/// The audit log of changes has no gap, its hashes fit, and it ends where the state says.
pub(super) fn check(kv: &dyn KvRead) -> Found {
    let (end, last_row) = query::changes_end(kv).map_err(|error| error.to_string())?;
    let rows = all::<Changes>(kv)?;
    let mut check = Check::new(None, (last_row > 0).then_some(end));
    rows.iter().filter_map(|(_, row)| row.block.as_ref()).for_each(|block| check.block(block));
    check.ended();
    let faults = check.faults();
    hold(faults.is_empty(), || format!("the audit log of changes: {faults:?}"))?;
    let ends_there = rows.last().map_or(0, |(number, _)| *number) == last_row;
    hold(ends_there, || format!("the last row of changes is not {last_row}"))
}
