//! PutS3Key: gives a user a key for signing requests to gateways. The rules are those of `put_credential.rs`.

use dfs_proto::v1;
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{CredentialId, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::put_credential::{give, terms};
use crate::rows::credentials::ImportedAccessKeys;
use crate::rules::forms::{self, Check};

/// Of each half of an imported pair, with room for the nonce and tag of the sealed one.
const MAX_HALF_BYTES: usize = 256;

pub(super) fn check(c: &v1::PutS3Key) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    forms::wrapped(&c.wrapped_secret, "wrapped secret")?;
    if let Some(pair) = &c.imported {
        forms::at_most(pair.access_key.as_bytes(), MAX_HALF_BYTES, "access key")?;
        forms::at_most(&pair.sealed_secret_key, MAX_HALF_BYTES, "sealed secret key")?;
    }
    if let Some(only) = &c.restriction {
        forms::at_most(only.key_prefix.as_bytes(), MAX_KEY_BYTES, "prefix")?;
    }
    terms(&c.label, c.lifetime_ms, &c.password_id, c.restriction.as_ref())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutS3Key) -> OpResult {
    if let Some(pair) = &c.imported {
        reserve(ctx, CredentialId::from_slice(&c.credential_id)?, &pair.access_key)?;
    }
    let row = v1::CredentialRow {
        credential_id: c.credential_id.clone(),
        principal_id: c.principal_id.clone(),
        kind: v1::CredentialKind::S3Key.into(),
        wrapped_secret: c.wrapped_secret.clone(),
        restriction: c.restriction.clone(),
        label: c.label.clone(),
        imported: c.imported.clone(),
        ..Default::default()
    };
    give(ctx, row, c.lifetime_ms, &c.password_id)
}

/// An access key is imported once. A user could otherwise take the name of another's key, and an old file of pairs could bring
/// back one that was revoked after a leak.
fn reserve(ctx: &mut Ctx<'_>, id: CredentialId, access_key: &str) -> Result<(), Fault> {
    if !ctx.is_admin() {
        return refuse(ErrorCode::PermissionDenied, "only administrators may import an S3 key pair");
    }
    if ctx.get::<ImportedAccessKeys>(&id)?.is_some() {
        let message = format!("the access key {access_key:?} is in use, or was once: make a new key");
        return refuse(ErrorCode::AlreadyExists, message);
    }
    ctx.put::<ImportedAccessKeys>(&id, &());
    Ok(())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::{CredentialId, ErrorCode};

    use super::*;
    use crate::query;
    use crate::testing::{World, fresh, revoke};

    #[test]
    fn from_level_4_on_users_make_s3_keys_of_their_own() {
        for (mut world, known) in [(World::at_level_3(), false), (World::at_level_4(), true)] {
            let (ann, bob) = (world.user("ann"), world.user("bob"));
            let put = v1::PutS3Key {
                credential_id: fresh(),
                principal_id: ann.to_vec().into(),
                wrapped_secret: vec![7; 66].into(),
                label: "backup".into(),
                ..Default::default()
            };
            let id = CredentialId::from_slice(&put.credential_id).unwrap();
            if !known {
                world.fails(ann, Kind::PutS3Key(put), ErrorCode::FailedPrecondition);
                continue;
            }
            world.fails(bob, Kind::PutS3Key(put.clone()), ErrorCode::PermissionDenied);
            world.ok(ann, Kind::PutS3Key(put));
            let row = query::credential(&world.kv, id).unwrap().unwrap();
            assert_eq!((row.kind(), row.wrapped_secret.len()), (v1::CredentialKind::S3Key, 66));
            world.ok(ann, revoke(id.as_bytes()));
            assert_eq!(query::credential(&world.kv, id).unwrap(), None);
        }
    }
}
