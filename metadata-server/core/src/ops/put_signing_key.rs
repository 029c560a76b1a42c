//! PutSigningKey: a new key for the tokens of sessions. Older keys go when no session needs them any more, so nobody is
//! logged out.

use dfs_proto::v1;
use dfs_types::limits::MAX_WRAPPED_BYTES;
use dfs_types::{ErrorCode, SigningKeyId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::signing_keys::SigningKeys;
use crate::rules::forms::{self, Check};
use crate::rules::signing_keys;

/// RSA keys of up to 4,096 bits.
const MAX_MODULUS_BYTES: usize = 512;
const MAX_PRIVATE_KEY_BYTES: usize = 4096;

pub(super) fn check(c: &v1::PutSigningKey) -> Check {
    forms::id(&c.key_id, "signing key id")?;
    forms::at_most(&c.modulus, MAX_MODULUS_BYTES, "modulus")?;
    forms::at_most(&c.exponent, MAX_WRAPPED_BYTES, "exponent")?;
    forms::wrapped(&c.wrapped_secret, "wrapped secret")?;
    forms::at_most(&c.sealed_private_key, MAX_PRIVATE_KEY_BYTES, "sealed private key")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutSigningKey) -> OpResult {
    ctx.require(Operation::Background)?;
    let id = SigningKeyId::from_slice(&c.key_id)?;
    let keys = signing_keys::all(ctx.kv())?;
    let now_ms = ctx.clock.cluster_ms;
    if keys.iter().any(|(known, _)| *known == id) {
        return refuse(ErrorCode::AlreadyExists, "the id of the signing key is taken");
    }
    if !signing_keys::has_room(&keys, now_ms) {
        return refuse(ErrorCode::LimitExceeded, "sessions still need too many signing keys");
    }
    for old in signing_keys::not_needed(&keys, now_ms) {
        ctx.delete::<SigningKeys>(&old);
    }
    let row = v1::SigningKeyRow {
        modulus: c.modulus.clone(),
        exponent: c.exponent.clone(),
        wrapped_secret: c.wrapped_secret.clone(),
        sealed_private_key: c.sealed_private_key.clone(),
        created_ms: ctx.clock.cluster_ms,
        position: ctx.position,
    };
    ctx.put::<SigningKeys>(&id, &row);
    Ok(v1::CommandResult { created_id: c.key_id.clone(), ..Default::default() })
}
