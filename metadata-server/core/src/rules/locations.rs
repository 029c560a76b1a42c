//! Changes the listed locations of chunks, one after another. The commands that doubt, strike off and trim
//! copies share this. Each change sees those before it, and one that is no longer right is skipped.

use dfs_proto::v1;

use super::chunks::{key_of, location, settle};
use crate::ops::ctx::{Ctx, Fault, OpResult};
use crate::rights::Operation;
use crate::rows::ChunkKey;
use crate::rows::chunks::Chunks;

/// A location that the state lists, and the chunk's row.
pub(crate) struct Listed {
    pub key: ChunkKey,
    pub number: u32,
    /// The epoch that the command names.
    pub epoch: u64,
    pub row: v1::ChunkRow,
}

impl Listed {
    pub fn location(&mut self) -> &mut v1::ChunkLocation {
        location(&mut self.row, self.number).expect("listed, as long as it was not taken")
    }

    pub fn take(&mut self) {
        self.row.locations.retain(|location| location.incarnation_number != self.number);
    }
}

/// Calls `change` for every location that is listed. It changes the row and returns whether it did. `count` of
/// the result says how many changes were made.
pub(crate) fn change_listed(
    ctx: &mut Ctx<'_>,
    changes: &[v1::LocationChange],
    mut change: impl FnMut(&mut Ctx<'_>, &mut Listed) -> Result<bool, Fault>,
) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut count = 0;
    for wanted in changes {
        let key = key_of(wanted.chunk.as_ref().expect("checked"))?;
        let stored = wanted.stored.as_ref().expect("checked");
        let Some(number) = ctx.incarnation_number(&stored.node_id, &stored.incarnation)? else { continue };
        let Some(before) = ctx.get::<Chunks>(&key)? else { continue };
        let mut listed = Listed { key, number, epoch: stored.epoch, row: before.clone() };
        if location(&mut listed.row, number).is_some() && change(ctx, &mut listed)? {
            settle(ctx, key, Some(&before), Some(listed.row))?;
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
