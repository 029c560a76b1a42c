//! PutS3Key: gives a user a key for signing requests to gateways. The rules are those of `put_credential.rs`.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use super::put_credential::{give, terms};
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::PutS3Key) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    forms::wrapped(&c.wrapped_secret, "wrapped secret")?;
    terms(&c.label, c.lifetime_ms, &c.password_id, c.restriction.as_ref())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutS3Key) -> OpResult {
    let row = v1::CredentialRow {
        credential_id: c.credential_id.clone(),
        principal_id: c.principal_id.clone(),
        kind: v1::CredentialKind::S3Key.into(),
        wrapped_secret: c.wrapped_secret.clone(),
        restriction: c.restriction.clone(),
        label: c.label.clone(),
        ..Default::default()
    };
    give(ctx, row, c.lifetime_ms, &c.password_id)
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
