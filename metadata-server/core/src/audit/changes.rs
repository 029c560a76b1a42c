//! The records of changes. Apply writes them together with the changes, so no change is without a record, whatever crashes,
//! and every member has the same records.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use prost::Message as _;

use super::chain::End;
use crate::kv::Overlay;
use crate::rows::changes::Changes;
use crate::rows::{self, RowError};

/// The record of a command, if somebody has changed something with it. What the cluster does by itself is not recorded: it
/// follows from what was asked for, as the pages of a folder's move do. Leases and advisory locks change no data. A refusal is recorded by
/// the member that answers it.
pub(crate) fn record(position: u64, command: &v1::Command, result: &v1::CommandResult) -> Option<Bytes> {
    let by_cluster = command.principal_id.iter().all(|byte| *byte == 0);
    let is_unrecorded =
        matches!(command.kind, Some(Kind::AdvanceFolderMove(_) | Kind::SetLease(_) | Kind::LockFile(_)));
    if by_cluster || is_unrecorded || result.replayed || result.error.is_some() {
        return None;
    }
    // Only a command that did not come through the service has no description.
    let asked = command.asked.clone().unwrap_or_else(|| v1::Asked {
        operation: command.kind.as_ref().map_or_else(String::new, |kind| crate::ops::name(kind).to_owned()),
        ..Default::default()
    });
    let record = v1::AuditRecord {
        unix_ms: command.unix_ms,
        asked: Some(asked),
        principal_id: command.principal_id.clone(),
        credential_id: command.credential_id.clone(),
        request_id: command.request_id.clone(),
        position,
        ..Default::default()
    };
    Some(record.encode_to_vec().into())
}

/// Writes the records of one entry as the next row, and moves the end of the log in `applied`.
pub(crate) fn append(
    tx: &mut Overlay<'_>,
    position: u64,
    applied: &mut v1::AppliedRow,
    records: Vec<Bytes>,
) -> Result<(), RowError> {
    let known = applied.changes.as_ref().and_then(End::read);
    let mut end = known.unwrap_or(End::START);
    if known.is_none() && has_rows(tx)? {
        // The end was lost with an inconsistent row. The old records stay, and the new ones are far behind them.
        (applied.change_rows, end.next) = (position, position);
    }
    let row = v1::ChangesRow { block: Some(end.append(records)), bytes_before: applied.change_bytes };
    applied.changes = Some(end.into());
    applied.change_rows += 1;
    applied.change_bytes += row.encoded_len() as u64;
    rows::put::<Changes>(tx, &applied.change_rows, &row);
    Ok(())
}

fn has_rows(tx: &Overlay<'_>) -> Result<bool, RowError> {
    match rows::first::<Changes>(tx, &()) {
        Ok(found) => Ok(found.is_some()),
        Err(RowError::Kv(error)) => Err(error.into()),
        Err(RowError::Inconsistent { .. }) => Ok(true),
    }
}
