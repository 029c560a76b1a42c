//! Federated users with whole commands: what claims give and take, and when sessions, keys and links end.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_GROUPS;
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::session_tests::{end, password, renew};
use crate::query;
use crate::rules::identities::DAY_MS;
use crate::testing::*;

const ISSUER: &str = "https://id.example";
const HOUR_MS: u64 = 3_600_000;

/// Claims as STS shows them. The subject is also the name of a new user.
fn claims(subject: &str, issued_at: u64, groups: &[&str]) -> v1::ApplyClaims {
    v1::ApplyClaims {
        issuer: ISSUER.into(),
        subject: subject.into(),
        issued_at,
        groups: groups.iter().map(|name| (*name).to_owned()).collect(),
        identity_id: fresh(),
        wrapped_secret: vec![1; 66].into(),
        new_user: Some(v1::NewFederatedUser {
            name: subject.into(),
            quota: None,
            principal_id: fresh(),
            realm_id: fresh(),
            wrapped_realm_secret: vec![1; 66].into(),
        }),
        ..Default::default()
    }
}

fn new_session() -> v1::NewOidcSession {
    v1::NewOidcSession {
        credential_id: fresh(),
        lifetime_ms: 12 * HOUR_MS,
        fresh_ms: 300_000,
        ..Default::default()
    }
}

/// An empty subject unlinks.
fn link(user: PrincipalId, subject: &str) -> Kind {
    Kind::LinkIdentity(v1::LinkIdentity {
        principal_id: user.to_vec().into(),
        identity_id: fresh(),
        issuer: if subject.is_empty() { "" } else { ISSUER }.into(),
        subject: subject.into(),
    })
}

fn shows(world: &mut World, claims: v1::ApplyClaims) -> Result<PrincipalId, ErrorCode> {
    let done = world.by(CLUSTER, &Bytes::new(), Kind::ApplyClaims(claims))?;
    Ok(PrincipalId::from_slice(&done.created_id).unwrap())
}

fn signs_on(world: &mut World, claims: v1::ApplyClaims) -> (PrincipalId, Bytes) {
    let session = new_session();
    let id = session.credential_id.clone();
    (shows(world, v1::ApplyClaims { session: Some(session), ..claims }).unwrap(), id)
}

fn identity(world: &World, subject: &str) -> v1::CredentialRow {
    query::identity(&world.kv, ISSUER, subject).unwrap().unwrap()
}

fn add_group(world: &mut World, name: &str) -> Bytes {
    let id = fresh();
    world.ok(world.admin, Kind::PutGroup(v1::PutGroup { principal_id: id.clone(), name: name.into() }));
    id
}

/// Moves the wall clock.
fn pass(world: &mut World, ms: u64) {
    let unix_ms = query::clock(&world.kv).unwrap().unix_ms + ms;
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, unix_ms, ..Default::default() }));
}

fn world() -> World {
    let mut world = World::at_level(9);
    pass(&mut world, 20_000 * DAY_MS);
    world
}

#[test]
fn a_name_may_have_a_plus_from_level_10_on() {
    let group = || Kind::PutGroup(v1::PutGroup { principal_id: fresh(), name: "c++".into() });
    let mut old = World::at_level(9);
    assert_eq!(shows(&mut old, claims("ann+dfs@example.com", 1, &[])), Err(ErrorCode::PermissionDenied));
    old.fails(old.admin, group(), ErrorCode::FailedPrecondition);
    let mut new = World::at_level(10);
    shows(&mut new, claims("ann+dfs@example.com", 1, &[])).unwrap();
    new.ok(new.admin, group());
    new.user("bob+ci");
}

#[test]
fn only_the_cluster_applies_claims_and_only_at_level_9() {
    let mut world = world();
    let eve = world.user("eve");
    for caller in [eve, world.admin] {
        world.fails(caller, Kind::ApplyClaims(claims("ann", 1, &[])), ErrorCode::PermissionDenied);
    }
    world.fails(eve, link(world.admin, "eve"), ErrorCode::PermissionDenied);
    assert_eq!(shows(&mut World::at_level(8), claims("ann", 1, &[])), Err(ErrorCode::FailedPrecondition));
}

#[test]
fn a_name_never_leads_into_the_account_of_another_identity() {
    let mut world = world();
    let (ann, _) = signs_on(&mut world, claims("ann", 1, &[]));
    for refused in [
        claims("admin", 1, &[]),
        claims("no name", 1, &[]),
        v1::ApplyClaims { issuer: "https://other.example".into(), ..claims("ann", 1, &[]) },
        v1::ApplyClaims { subject: "Ann".into(), ..claims("ann", 1, &[]) },
        v1::ApplyClaims { new_user: None, ..claims("bob", 1, &[]) },
        v1::ApplyClaims { workload_user: "ann".into(), ..claims("job", 1, &[]) },
        v1::ApplyClaims { workload_user: "admin".into(), ..claims("ann", 1, &[]) },
    ] {
        assert_eq!(shows(&mut world, refused), Err(ErrorCode::PermissionDenied));
    }
    assert_eq!(
        shows(&mut world, v1::ApplyClaims { subject: "ann".into(), ..claims("renamed", 2, &[]) }),
        Ok(ann)
    );
    world.ok(world.admin, Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: ann.to_vec().into() }));
    assert_ne!(signs_on(&mut world, claims("ann", 3, &[])).0, ann);
}

#[test]
fn linking_ends_the_password_and_keeps_keys_and_links() {
    let mut world = world();
    let (ann, bob, secret) = (world.user("ann"), world.user("bob"), fresh());
    world.ok(ann, password(ann, &secret));
    let local = world.logs_in(ann, &secret);
    let shared = world.shares(ann, &local);
    world.ok(world.admin, link(ann, "ann"));
    let all = [secret, local, shared, ann.to_vec().into()];
    assert_eq!(all.map(|id| world.accepts(ann, &id)), [false, false, true, true]);
    world.fails(world.admin, link(bob, "ann"), ErrorCode::AlreadyExists);
    world.fails(world.admin, password(ann, &fresh()), ErrorCode::FailedPrecondition);
    world.fails(ann, revoke(&identity(&world, "ann").credential_id), ErrorCode::NotFound);

    let (user, session) = signs_on(&mut world, v1::ApplyClaims { admin: true, ..claims("ann", 1, &[]) });
    assert_eq!((user, world.row(ann).role()), (ann, v1::Role::Admin));
    world.ok(world.admin, link(ann, ""));
    assert_eq!((world.accepts(ann, &session), world.row(ann).role()), (false, v1::Role::User));
}

#[test]
fn claims_replace_only_what_claims_gave_and_a_replay_restores_nothing() {
    let mut world = world();
    let [_, new, manual] = ["old", "new", "manual"].map(|name| add_group(&mut world, name));
    let first = |issued_at| v1::ApplyClaims { admin: true, ..claims("ann", issued_at, &["old"]) };
    let (ann, _) = signs_on(&mut world, first(10));
    let join =
        v1::SetMembership { group_id: manual.clone(), principal_id: ann.to_vec().into(), member: true };
    world.ok(world.admin, Kind::SetMembership(join));
    signs_on(&mut world, claims("ann", 20, &["new", "missing", "admin"]));
    let (user, row) = (world.row(ann), identity(&world, "ann"));
    assert_eq!((user.groups.clone(), user.role()), (vec![manual, new], v1::Role::User));
    for unchanged in [first(10), first(20), claims("ann", 21, &["new"])] {
        shows(&mut world, unchanged).unwrap();
        assert_eq!((&world.row(ann), &identity(&world, "ann")), (&user, &row));
    }
    signs_on(&mut world, claims("ann", 30, &["new", "manual"]));
    assert_eq!(world.row(ann), user);
}

#[test]
fn too_many_groups_refuse_the_login() {
    let mut world = world();
    let names: Vec<_> = (0..=MAX_GROUPS).map(|number| format!("g{number}")).collect();
    names.iter().for_each(|name| drop(add_group(&mut world, name)));
    let with = |groups: &[String]| v1::ApplyClaims { groups: groups.to_vec(), ..claims("ann", 1, &[]) };
    assert_eq!(shows(&mut world, with(&names)), Err(ErrorCode::PermissionDenied));
    shows(&mut world, with(&names[1..])).unwrap();
}

#[test]
fn a_device_session_never_acts_as_an_administrator() {
    let mut world = world();
    let device = || v1::NewOidcSession { not_for_admin: true, ..new_session() };
    let login = |session, admin| v1::ApplyClaims { session: Some(session), admin, ..claims("ann", 1, &[]) };
    let early = device();
    let ann = shows(&mut world, login(early.clone(), false)).unwrap();
    assert_eq!(shows(&mut world, login(device(), true)), Err(ErrorCode::PermissionDenied));
    assert!(world.accepts(ann, &early.credential_id));
    shows(&mut world, login(new_session(), true)).unwrap();
    assert!(!world.accepts(ann, &early.credential_id));
}

#[test]
fn a_leaver_loses_the_session_and_later_keys_and_links() {
    let mut world = world();
    let (ann, session) = signs_on(&mut world, claims("ann", 1, &[]));
    let (key, shared) = (fresh(), world.shares(ann, &session));
    world.by(ann, &session, put_key(ann, &key, None)).unwrap();
    pass(&mut world, 300_000);
    assert_eq!(world.by(ann, &session, put_key(ann, &fresh(), None)), Err(ErrorCode::PermissionDenied));
    pass(&mut world, 11 * HOUR_MS);
    world.by(ann, &session, renew(0)).unwrap();
    let after = |world: &mut World, ms| {
        pass(world, ms);
        [&session, &key, &shared].map(|id| world.accepts(ann, id))
    };
    assert_eq!(after(&mut world, HOUR_MS), [false, true, true]);
    assert_eq!(after(&mut world, 29 * DAY_MS), [false, true, true]);
    assert_eq!(after(&mut world, DAY_MS), [false; 3]);
    shows(&mut world, claims("ann", 1, &[])).unwrap();
    assert_eq!(after(&mut world, 58 * DAY_MS), [false; 3]);
    signs_on(&mut world, claims("ann", 2, &[]));
    assert_eq!(after(&mut world, DAY_MS), [false, true, true]);
    assert_eq!(after(&mut world, DAY_MS), [false, false, true], "a key lasts 90 days");
}

/// Tickets name the identity's credential, last for hours, and can come from a member that still has the old secret.
#[test]
fn logging_out_everywhere_ends_the_tickets_of_temporary_credentials() {
    let mut world = world();
    let (ann, session) = signs_on(&mut world, claims("ann", 1, &[]));
    let before = identity(&world, "ann");
    pass(&mut world, HOUR_MS);
    assert!(world.accepts(ann, &before.credential_id));
    world.by(ann, &session, end(true)).unwrap();
    assert!(!world.accepts(ann, &before.credential_id));
    let after = identity(&world, "ann");
    assert_eq!((after.identity, after.wrapped_secret.len()), (before.identity, 0));
    assert_eq!(signs_on(&mut world, claims("ann", 2, &[])).0, ann);
}

#[test]
fn a_workload_follows_its_mapping_and_gets_no_role() {
    let mut world = world();
    let [ci, other] = ["ci", "other"].map(|name| world.user(name));
    let job =
        |user: &str| v1::ApplyClaims { workload_user: user.into(), admin: true, ..claims("job", 1, &[]) };
    assert_eq!((shows(&mut world, job("ci")), world.row(ci).role()), (Ok(ci), v1::Role::User));
    let first = CredentialId::from_slice(&identity(&world, "job").credential_id).unwrap();
    assert_eq!(shows(&mut world, job("other")), Ok(other));
    assert_eq!(query::credential(&world.kv, first).unwrap(), None);
    assert_eq!(shows(&mut world, job("")), Err(ErrorCode::PermissionDenied));
}
