//! The recheck of an incarnation: its progress in the incarnation's row, and a dry run of `settle`. With the dry run
//! the leader learns which deficits are outdated without a command, and without a second rule for what a deficit is.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, PrincipalId};

use super::chunks::settle;
use super::features::RELEASE_0_9;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::chunks::Chunks;
use crate::rows::{ChunkKey, Kind, Part, RowError};

/// Asks for a recheck of all chunks of an incarnation. One that is under way starts again.
pub(crate) fn begin(ctx: &mut Ctx<'_>, number: u32) -> Result<(), RowError> {
    let position = if ctx.feature_level()? >= RELEASE_0_9 { ctx.position } else { 0 };
    let row = ctx.incarnation(number)?;
    end(row);
    row.recheck = true;
    row.recheck_position = position;
    Ok(())
}

pub(crate) fn end(row: &mut v1::IncarnationRow) {
    row.recheck = false;
    row.recheck_after = Default::default();
    row.recheck_position = 0;
    row.recheck_count = 0;
}

/// The chunk up to which the recheck is done. None: it is at its start.
pub(crate) fn cursor(row: &v1::IncarnationRow) -> Result<Option<ChunkKey>, RowError> {
    if row.recheck_after.is_empty() {
        return Ok(None);
    }
    let key = ChunkKey::read(&mut row.recheck_after.as_ref());
    key.map(Some).ok_or_else(|| RowError::inconsistent(Kind::Incarnation, "cursor"))
}

pub(crate) fn set_cursor(row: &mut v1::IncarnationRow, key: ChunkKey) {
    let mut bytes = Vec::new();
    key.write(&mut bytes);
    row.recheck_after = bytes.into();
}

/// A chunk's priority in the list of deficits, before and after. None: it is not listed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeficitChange {
    pub key: ChunkKey,
    pub from: Option<u8>,
    pub to: Option<u8>,
}

impl DeficitChange {
    /// From two values of [`v1::ChunkRow::deficit`].
    pub fn new(key: ChunkKey, from: u32, to: u32) -> Self {
        let priority = |mark: u32| mark.checked_sub(1).map(|priority| priority as u8);
        Self { key, from: priority(from), to: priority(to) }
    }
}

/// Settles chunks on top of a view, and throws the writes away. Each chunk sees those before it, so a change is
/// reported once.
pub(crate) struct DryRun<'a>(Ctx<'a>);

impl<'a> DryRun<'a> {
    pub fn new(kv: &'a dyn KvRead) -> Result<Self, DfsError> {
        let cluster = PrincipalId::default().to_vec().into();
        match Ctx::new(kv, 0, &v1::Command { principal_id: cluster, ..Default::default() }) {
            Ok(ctx) => Ok(Self(ctx)),
            Err(Fault::Refused(error)) => Err(error),
            Err(Fault::Fatal(error)) => Err(error.into()),
            Err(Fault::TooNew { level }) => Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!("this build does not know feature level {level}: upgrade this server"),
            )),
        }
    }

    /// What SettleChunks would change in the list of deficits for this chunk. Of several changes, the most urgent.
    pub fn settle(&mut self, key: ChunkKey) -> Result<Option<DeficitChange>, RowError> {
        self.0.deficit_changes.clear();
        let row = self.0.must_get::<Chunks>(&key)?;
        settle(&mut self.0, key, Some(&row), Some(row.clone()))?;
        Ok(self.0.deficit_changes.iter().copied().min_by_key(|change| (change.to.is_none(), change.to)))
    }
}
