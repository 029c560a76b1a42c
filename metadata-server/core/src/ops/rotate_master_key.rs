//! RotateMasterKey: from now on another generation of the master key wraps new keys. The leader then wraps all others
//! again, step by step (`rewrap_keys.rs`).
//!
//! The service proposes this only when every member has the new generation in its master key file. No key is in the
//! command, only its public id.
//!
//! The keys that sign the tokens of sessions are not wrapped again, but go. Somebody who had the old master key and a
//! backup has them, and could be any user who is logged in. So all users have to log in again.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::master_key::MasterKeys;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::signing_keys::SigningKeys;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::signing_keys;

pub(super) fn check(c: &v1::RotateMasterKey) -> Check {
    if c.generation == 0 {
        return Err(invalid("generations of the master key begin with 1"));
    }
    forms::id(&c.key_id, "id of the master key")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RotateMasterKey) -> OpResult {
    ctx.require(Operation::RotateMasterKey)?;
    if let Some(row) = ctx.get::<MasterKeys>(&Field)? {
        if (row.generation, &row.key_id) == (c.generation, &c.key_id) {
            return Ok(v1::CommandResult::default());
        }
        if row.done_position == 0 {
            let message =
                format!("the rotation to generation {} goes on: wait until it is done", row.generation);
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        if c.generation <= row.generation {
            let message =
                format!("generation {} wraps all keys already: a newer generation is needed", row.generation);
            return refuse(ErrorCode::FailedPrecondition, message);
        }
    }
    if ctx.must_get::<ClusterMeta>(&Field)?.master_key_id == c.key_id {
        return refuse(
            ErrorCode::FailedPrecondition,
            "this master key wraps all keys already: a newer one is needed",
        );
    }
    let row = v1::MasterKeyRow {
        generation: c.generation,
        key_id: c.key_id.clone(),
        begun_unix_ms: ctx.unix_ms,
        ..Default::default()
    };
    ctx.put::<MasterKeys>(&Field, &row);
    for (id, _) in signing_keys::all(ctx.kv())? {
        ctx.delete::<SigningKeys>(&id);
    }
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
