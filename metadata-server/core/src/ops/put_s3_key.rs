//! PutS3Key: gives a user a key for signing requests to gateways. The rules are those of `put_credential.rs`.
//!
//! A root key replaces the user's former one and the password in the same command, so no crash leaves half of an old pair valid.

use dfs_proto::v1;
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::put_credential::{give, terms};
use super::set_password;
use crate::authz::iam;
use crate::rows::credentials::{Credentials, ImportedAccessKeys};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{credentials, features, links};

/// Of each half of an imported pair, with room for the nonce and tag of the sealed one.
const MAX_HALF_BYTES: usize = 256;

pub(super) fn check(c: &v1::PutS3Key) -> Check {
    forms::id(&c.credential_id, "credential id")?;
    forms::id(&c.principal_id, "user id")?;
    forms::wrapped(&c.wrapped_secret, "wrapped secret")?;
    c.imported.iter().try_for_each(check_pair)?;
    match (&c.root_password, c.imported.as_ref().is_some_and(|pair| pair.root)) {
        (None, false) => {}
        (Some(password), true)
            if password.principal_id == c.principal_id && c.restriction.is_none() && c.lifetime_ms == 0 =>
        {
            set_password::check(password)?;
        }
        _ => return Err(invalid("a root key is an imported pair without a restriction and without an end")),
    }
    if let Some(only) = &c.restriction {
        forms::at_most(only.key_prefix.as_bytes(), MAX_KEY_BYTES, "prefix")?;
        only.iam_policy.as_deref().map_or(Ok(()), iam::check)?;
    }
    terms(&c.label, c.lifetime_ms, &c.password_id, c.restriction.as_ref())
}

pub(super) fn check_pair(pair: &v1::ImportedKeyPair) -> Check {
    forms::at_most(pair.access_key.as_bytes(), MAX_HALF_BYTES, "access key")?;
    forms::at_most(&pair.sealed_secret_key, MAX_HALF_BYTES, "sealed secret key")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutS3Key) -> OpResult {
    if let Some(password) = &c.root_password {
        features::require_level(ctx.kv(), features::RELEASE_0_11)?;
        set_password::apply(ctx, password)?;
        revoke_root_key(ctx, PrincipalId::from_slice(&c.principal_id)?)?;
        if !c.former_root_secret_id.is_empty() && ctx.feature_level()? >= features::RELEASE_0_13 {
            ctx.put::<ImportedAccessKeys>(&CredentialId::from_slice(&c.former_root_secret_id)?, &());
        }
    }
    if let Some(pair) = &c.imported {
        reserve(ctx, CredentialId::from_slice(&c.credential_id)?, pair)?;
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

fn revoke_root_key(ctx: &mut Ctx<'_>, owner: PrincipalId) -> Result<(), Fault> {
    for (id, row) in credentials::live(ctx, owner)? {
        if row.imported.is_some_and(|pair| pair.root) {
            credentials::delete(ctx, owner, id);
            links::end_with(ctx, owner, id)?;
        }
    }
    Ok(())
}

/// An access key is imported once. A user could otherwise take the name of another's key, and an old file of pairs could bring
/// back one that was revoked after a leak. A root key may take any name that is free, because it keeps its name when its
/// secret changes.
fn reserve(ctx: &mut Ctx<'_>, id: CredentialId, pair: &v1::ImportedKeyPair) -> Result<(), Fault> {
    if !ctx.is_admin() {
        return refuse(ErrorCode::PermissionDenied, "only administrators may import an S3 key pair");
    }
    let access_key = &pair.access_key;
    if pair.root && ctx.get::<Credentials>(&id)?.is_some() {
        let message = format!("another S3 key has the access key {access_key:?}: choose another name");
        return refuse(ErrorCode::AlreadyExists, message);
    }
    if !pair.root && ctx.get::<ImportedAccessKeys>(&id)?.is_some() {
        let message = format!("the access key {access_key:?} is in use, or was once: make a new key");
        return refuse(ErrorCode::AlreadyExists, message);
    }
    ctx.put::<ImportedAccessKeys>(&id, &());
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::{CredentialId, ErrorCode};

    use super::*;
    use crate::ops::session_tests::password;
    use crate::query;
    use crate::testing::{World, fresh, revoke};

    /// A root key if it has a password.
    fn pair(user: PrincipalId, id: &Bytes, password_id: Option<&Bytes>) -> Kind {
        let root_password = password_id.map(|id| match password(user, id) {
            Kind::SetPassword(password) => Box::new(password),
            _ => unreachable!(),
        });
        let root = root_password.is_some();
        Kind::PutS3Key(v1::PutS3Key {
            credential_id: id.clone(),
            principal_id: user.to_vec().into(),
            wrapped_secret: vec![7; 66].into(),
            imported: Some(v1::ImportedKeyPair {
                access_key: "key".into(),
                sealed_secret_key: fresh(),
                root,
            }),
            root_password,
            ..Default::default()
        })
    }

    #[test]
    fn a_root_key_replaces_the_former_one_with_its_sessions_or_changes_nothing() {
        let mut world = World::at_level(features::RELEASE_0_11);
        let admin = world.principal("boss", v1::Role::Admin);
        let [first, second, app, secret] = [(); 4].map(|()| fresh());
        world.ok(admin, pair(admin, &app, None));
        world.ok(admin, pair(admin, &first, Some(&secret)));
        let session = world.logs_in(admin, &secret);
        let valid = |world: &World| [&first, &session, &second, &app].map(|id| world.accepts(admin, id));

        world.fails(admin, pair(admin, &app, Some(&fresh())), ErrorCode::AlreadyExists);
        assert_eq!(valid(&world), [true, true, false, true]);
        world.ok(admin, pair(admin, &second, Some(&fresh())));
        assert_eq!(valid(&world), [false, false, true, true]);
        world.fails(admin, pair(admin, &first, None), ErrorCode::AlreadyExists);
        world.ok(admin, pair(admin, &first, Some(&fresh())));
        assert_eq!(valid(&world), [true, false, false, true]);
    }

    #[test]
    fn a_revoked_root_key_takes_only_its_own_password_along() {
        for is_changed in [false, true] {
            let mut world = World::at_level(features::RELEASE_0_11);
            let (admin, key, mut secret) = (world.principal("boss", v1::Role::Admin), fresh(), fresh());
            world.ok(admin, pair(admin, &key, Some(&secret)));
            let session = world.logs_in(admin, &secret);
            assert!(world.by(admin, &session, revoke(&key)).is_err(), "it would lock the caller out");
            if is_changed {
                secret = fresh();
                world.ok(admin, password(admin, &secret));
            }
            world.ok(admin, revoke(&key));
            assert_eq!(
                [&key, &session, &secret].map(|id| world.accepts(admin, id)),
                [false, false, is_changed]
            );
        }
    }

    #[test]
    fn a_root_key_needs_an_administrator_and_level_11() {
        for (level, role, code) in [
            (features::RELEASE_0_10, v1::Role::Admin, ErrorCode::FailedPrecondition),
            (features::RELEASE_0_11, v1::Role::User, ErrorCode::PermissionDenied),
        ] {
            let mut world = World::at_level(level);
            let ann = world.principal("ann", role);
            world.fails(ann, pair(ann, &fresh(), Some(&fresh())), code);
        }
    }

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
