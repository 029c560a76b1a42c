//! Invitations with whole commands: what they make, what they are good for, and when they end.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::session_tests::password;
use crate::authz::{AccessRequest, Viewer, authorize};
use crate::query;
use crate::rights::Operation;
use crate::rules::features::{RELEASE_0_9, RELEASE_0_10, RELEASE_0_11};
use crate::testing::*;

const LIFETIME_MS: u64 = 1000;

fn invitation(user: PrincipalId) -> v1::PutInvitation {
    v1::PutInvitation {
        credential_id: fresh(),
        principal_id: user.to_vec().into(),
        verifier: vec![7; 32].into(),
        lifetime_ms: LIFETIME_MS,
        ..Default::default()
    }
}

fn with_new_user(id: PrincipalId, name: &str, home: &str) -> v1::PutInvitation {
    let Kind::PutBucket(home) = bucket(home, 3, 0) else { unreachable!() };
    let user = v1::PutPrincipal {
        principal_id: id.to_vec().into(),
        name: name.into(),
        role: v1::Role::User.into(),
        key_hash: vec![9; 32].into(),
        realm_id: fresh(),
        wrapped_realm_secret: vec![1; 66].into(),
    };
    v1::PutInvitation { new_user: Some(user), home_bucket: Some(home), ..invitation(id) }
}

/// The id of the invitation that the administrator makes.
fn invite(world: &mut World, c: v1::PutInvitation) -> Result<Bytes, ErrorCode> {
    let id = c.credential_id.clone();
    world.by(world.admin, &Bytes::new(), Kind::PutInvitation(c)).map(|_| id)
}

fn world() -> (World, PrincipalId) {
    let mut world = World::at_level(RELEASE_0_10);
    let ann = world.user("ann");
    (world, ann)
}

#[test]
fn a_new_user_gets_a_new_bucket_and_no_key_or_nothing_is_made() {
    let (mut world, ann) = world();
    let bob = PrincipalId::from_slice(&fresh()).unwrap();
    world.ok(ann, bucket("taken", 3, 0));
    for (id, name, home) in [(bob, "bob", "taken"), (bob, "ann", "home"), (ann, "bob", "home")] {
        assert_eq!(invite(&mut world, with_new_user(id, name, home)), Err(ErrorCode::AlreadyExists));
    }
    assert_eq!(query::principal_by_name(&world.kv, "bob").unwrap(), None);
    assert_eq!((world.bucket("taken").owner, world.counters().buckets), (ann.to_vec().into(), 1));

    invite(&mut world, with_new_user(bob, "bob", "home")).unwrap();
    assert_eq!(world.bucket("home").owner, bob.to_vec());
    assert!(world.row(bob).key_hash.is_empty());
}

#[test]
fn an_invitation_sets_its_users_password_once_and_does_nothing_else() {
    let (mut world, ann) = world();
    let boss = world.principal("boss", v1::Role::Admin);
    world.ok(boss, bucket("photos", 3, 0));
    let id = invite(&mut world, invitation(boss)).unwrap();
    let viewer = Viewer::load(&world.kv, boss, CredentialId::from_slice(&id).unwrap()).unwrap();
    let allows = |request| authorize(&world.kv, &viewer, request).unwrap().is_allowed();
    let photos = world.bucket("photos");
    for operation in Operation::ALL {
        let expected = *operation == Operation::SetPassword;
        assert_eq!(allows(AccessRequest::Operation(*operation)), expected, "{operation:?}");
    }
    assert!(!allows(AccessRequest::SeeBucket(&photos)));
    assert_eq!(world.by(boss, &id, password(ann, &fresh())), Err(ErrorCode::PermissionDenied));
    world.by(boss, &id, password(boss, &fresh())).unwrap();
    assert_eq!(world.by(boss, &id, password(boss, &fresh())), Err(ErrorCode::Unauthenticated));
}

#[test]
fn only_a_reset_replaces_a_password_and_not_before_it_is_used() {
    let (mut world, ann) = world();
    let old = fresh();
    world.ok(ann, password(ann, &old));
    assert_eq!(invite(&mut world, invitation(ann)), Err(ErrorCode::FailedPrecondition));
    let id = invite(&mut world, v1::PutInvitation { reset: true, ..invitation(ann) }).unwrap();
    let session = world.logs_in(ann, &old);
    world.by(ann, &id, password(ann, &fresh())).unwrap();
    assert!(!world.accepts(ann, &old) && !world.accepts(ann, &session));
}

#[test]
fn an_invitation_ends_with_its_time_a_successor_a_revocation_a_password_or_an_identity() {
    let endings: [fn(PrincipalId, &Bytes) -> Kind; 4] = [
        |ann, _| Kind::PutInvitation(invitation(ann)),
        |_, id| revoke(id),
        |ann, _| password(ann, &fresh()),
        |ann, _| link_identity(ann),
    ];
    for ending in endings {
        let (mut world, ann) = world();
        let id = invite(&mut world, invitation(ann)).unwrap();
        assert!(world.accepts(ann, &id));
        world.ok(world.admin, ending(ann, &id));
        assert!(!world.accepts(ann, &id));
    }
    let (mut world, ann) = world();
    let id = invite(&mut world, invitation(ann)).unwrap();
    world.tick(LIFETIME_MS);
    assert_eq!(world.by(ann, &id, password(ann, &fresh())), Err(ErrorCode::Unauthenticated));
}

fn link_identity(user: PrincipalId) -> Kind {
    Kind::LinkIdentity(v1::LinkIdentity {
        principal_id: user.to_vec().into(),
        identity_id: fresh(),
        issuer: "https://id.example".into(),
        subject: "7".into(),
    })
}

#[test]
fn administrators_invite_other_local_users_from_level_10_on() {
    let (mut world, ann) = world();
    let (admin, bob) = (world.admin, world.user("bob"));
    world.fails(bob, Kind::PutInvitation(invitation(ann)), ErrorCode::PermissionDenied);
    world.ok(admin, link_identity(ann));
    for user in [admin, ann] {
        let reset = v1::PutInvitation { reset: true, ..invitation(user) };
        assert_eq!(invite(&mut world, reset), Err(ErrorCode::FailedPrecondition));
    }
    let mut older = World::at_level(RELEASE_0_9);
    let ann = older.user("ann");
    assert_eq!(invite(&mut older, invitation(ann)), Err(ErrorCode::FailedPrecondition));
}

#[test]
fn from_level_11_on_only_its_owner_makes_links_in_a_home_bucket() {
    for (level, makers) in [(RELEASE_0_10, None), (RELEASE_0_11, Some(v1::LinkMakers::Owner))] {
        let mut world = World::at_level(level);
        invite(&mut world, with_new_user(PrincipalId([7; 16]), "ann", "ann")).unwrap();
        assert_eq!(world.bucket("ann").link_policy.map(|policy| policy.makers()), makers);
    }
}
