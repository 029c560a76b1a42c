//! Logins with whole commands: passwords begin sessions, and sessions are renewed and end.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CREDENTIALS, MAX_SESSIONS, SESSION_MS};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};

use crate::authz::{AccessRequest, Viewer, authorize};
use crate::query;
use crate::rights::Operation;
use crate::testing::*;

pub(super) fn password(user: PrincipalId, id: &Bytes) -> Kind {
    let hash =
        v1::PasswordHash { memory_kib: 8, passes: 1, salt: vec![1; 16].into(), hash: vec![2; 32].into() };
    Kind::SetPassword(v1::SetPassword {
        credential_id: id.clone(),
        principal_id: user.to_vec().into(),
        hash: Some(hash),
        password_id: Bytes::new(),
    })
}

/// The same command from somebody who has also shown this password.
fn with_password(shown: &Bytes, kind: Kind) -> Kind {
    let password_id = shown.clone();
    match kind {
        Kind::SetPassword(c) => Kind::SetPassword(v1::SetPassword { password_id, ..c }),
        Kind::PutCredential(c) => Kind::PutCredential(v1::PutCredential { password_id, ..c }),
        other => panic!("{other:?} asks for no password"),
    }
}

fn begin_session(id: &Bytes) -> Kind {
    Kind::BeginSession(v1::BeginSession { credential_id: id.clone(), label: "laptop".into() })
}

pub(super) fn renew(generation: u32) -> Kind {
    Kind::RenewSession(v1::RenewSession { generation })
}

pub(super) fn end(all: bool) -> Kind {
    Kind::EndSessions(v1::EndSessions { all })
}

impl World {
    /// A command with another credential than the first key.
    pub(super) fn by(
        &mut self,
        who: PrincipalId,
        credential: &Bytes,
        kind: Kind,
    ) -> Result<v1::CommandResult, ErrorCode> {
        let result = self.command(v1::Command {
            principal_id: who.to_vec().into(),
            credential_id: credential.clone(),
            kind: Some(kind),
            ..Default::default()
        });
        match result.error.clone() {
            Some(error) => Err(DfsError::from(error).code),
            None => Ok(result),
        }
    }

    /// Shares a new bucket by a link.
    pub(super) fn shares(&mut self, who: PrincipalId, credential: &Bytes) -> Bytes {
        let name = format!("shared-{}", self.position());
        let bucket_id = self.by(who, credential, bucket(&name, 3, 0)).unwrap().created_id;
        let link = v1::PutLink { link_id: fresh(), bucket_id, ..Default::default() };
        self.by(who, credential, Kind::PutLink(link)).unwrap().created_id
    }

    /// Whether this credential or link is good now.
    pub(super) fn accepts(&self, who: PrincipalId, credential: &Bytes) -> bool {
        Viewer::load(&self.kv, who, CredentialId::from_slice(credential).unwrap()).is_ok()
    }

    pub(super) fn logs_in(&mut self, who: PrincipalId, password: &Bytes) -> Bytes {
        self.by(who, password, begin_session(&fresh())).unwrap().created_id
    }
}

/// The user ann with a password.
fn world() -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level_3();
    let (ann, secret) = (world.user("ann"), fresh());
    world.ok(ann, password(ann, &secret));
    (world, ann, secret)
}

#[test]
fn a_password_begins_sessions_and_does_nothing_else() {
    let (mut world, ann, secret) = world();
    assert_eq!(world.by(ann, &secret, bucket("photos", 3, 0)), Err(ErrorCode::PermissionDenied));
    assert_eq!(world.by(ann, &secret, put_key(ann, &fresh(), None)), Err(ErrorCode::PermissionDenied));
    world.fails(ann, begin_session(&fresh()), ErrorCode::PermissionDenied);
    let session = world.logs_in(ann, &secret);
    assert_eq!(world.by(ann, &session, begin_session(&fresh())), Err(ErrorCode::PermissionDenied));
    world.by(ann, &session, bucket("photos", 3, 0)).unwrap();
    let id = CredentialId::from_slice(&secret).unwrap();
    let viewer = Viewer::load(&world.kv, ann, id).unwrap();
    for operation in Operation::ALL {
        let allowed =
            authorize(&world.kv, &viewer, AccessRequest::Operation(*operation)).unwrap().is_allowed();
        assert_eq!(allowed, *operation == Operation::BeginSession, "{operation:?}");
    }
    assert!(
        !authorize(&world.kv, &viewer, AccessRequest::SeeBucket(&world.bucket("photos")))
            .unwrap()
            .is_allowed()
    );
}

#[test]
fn a_refresh_token_works_twice_and_an_older_one_ends_the_session() {
    let (mut world, ann, secret) = world();
    let session = world.logs_in(ann, &secret);
    let mut shown = |generation| world.by(ann, &session, renew(generation)).map(|result| result.count);
    assert_eq!(shown(0), Ok(1));
    assert_eq!(shown(0), Ok(1), "two processes get the same successor");
    assert_eq!(shown(1), Ok(2));
    assert_eq!(shown(1), Ok(2));
    assert_eq!(shown(0), Ok(0), "somebody has copied the first one");
    assert_eq!(shown(2), Err(ErrorCode::Unauthenticated));
    // The state was recovered from a backup, which is older than the token.
    let session = world.logs_in(ann, &secret);
    let mut shown = |generation| world.by(ann, &session, renew(generation)).map(|result| result.count);
    assert_eq!(shown(7), Ok(8));
    assert_eq!(shown(6), Ok(0));
    world.fails(ann, renew(0), ErrorCode::FailedPrecondition);
}

#[test]
fn a_session_lives_as_long_as_it_is_renewed() {
    let (mut world, ann, secret) = world();
    let session = world.logs_in(ann, &secret);
    // Ticks move cluster time in small steps. Here only its row counts.
    let pass = |world: &mut World, millis: u64| {
        let mut clock = query::clock(&world.kv).unwrap();
        clock.cluster_ms += millis;
        let bytes = crate::rows::encode(&clock);
        world.plant::<crate::rows::meta::Clock>(&crate::rows::meta::Field, Some(&*bytes.to_vec().leak()));
    };
    pass(&mut world, SESSION_MS - 10);
    world.by(ann, &session, renew(0)).unwrap();
    pass(&mut world, SESSION_MS - 10);
    world.by(ann, &session, renew(1)).unwrap();
    pass(&mut world, SESSION_MS);
    assert_eq!(world.by(ann, &session, renew(2)), Err(ErrorCode::Unauthenticated));
}

#[test]
fn logging_out_ends_one_session_or_all() {
    let (mut world, ann, secret) = world();
    let [one, two, three] = [(); 3].map(|()| world.logs_in(ann, &secret));
    world.by(ann, &one, end(false)).unwrap();
    assert_eq!(world.by(ann, &one, renew(0)), Err(ErrorCode::Unauthenticated));
    world.fails(ann, end(false), ErrorCode::FailedPrecondition);
    assert_eq!(world.by(ann, &two, end(true)).unwrap().count, 2);
    assert_eq!(world.by(ann, &three, renew(0)), Err(ErrorCode::Unauthenticated));
    // The API key and the password stay.
    world.ok(ann, bucket("photos", 3, 0));
    world.logs_in(ann, &secret);
}

#[test]
fn a_new_password_ends_the_old_one_and_the_other_sessions() {
    let (mut world, ann, secret) = world();
    let bob = world.user("bob");
    let [own, other] = [(); 2].map(|()| world.logs_in(ann, &secret));
    world.fails(bob, password(ann, &fresh()), ErrorCode::PermissionDenied);
    let new = fresh();
    world.by(ann, &own, with_password(&secret, password(ann, &new))).unwrap();
    assert_eq!(world.by(ann, &other, renew(0)), Err(ErrorCode::Unauthenticated));
    world.by(ann, &own, renew(0)).unwrap();
    // Somebody has checked the old password before it was changed.
    assert_eq!(world.by(ann, &secret, begin_session(&fresh())), Err(ErrorCode::Unauthenticated));
    let session = world.logs_in(ann, &new);
    let admin = world.admin;
    world.ok(admin, password(ann, &fresh()));
    assert_eq!(world.by(ann, &session, renew(0)), Err(ErrorCode::Unauthenticated));
    assert_eq!(query::password_of(&world.kv, "bob").unwrap(), None);
    assert!(query::password_of(&world.kv, "ann").unwrap().is_some());
}

/// Somebody who found an open session made an API key with it. That did not end with the session, and could set a new
/// password.
#[test]
fn a_session_takes_no_account_over() {
    let (mut world, ann, secret) = world();
    let (bob, bobs) = (world.user("bob"), fresh());
    world.ok(bob, password(bob, &bobs));
    let session = world.logs_in(ann, &secret);
    let own_key = || put_key(ann, &fresh(), None);
    for wrong in [Bytes::new(), fresh(), bobs, session.clone()] {
        for kind in [own_key(), password(ann, &fresh())] {
            let kind = if wrong.is_empty() { kind } else { with_password(&wrong, kind) };
            assert_eq!(world.by(ann, &session, kind), Err(ErrorCode::PermissionDenied));
        }
    }
    let key = world.by(ann, &session, with_password(&secret, own_key())).unwrap().created_id;
    world.by(ann, &key, bucket("photos", 3, 0)).unwrap();
    world.by(ann, &session, with_password(&secret, password(ann, &fresh()))).unwrap();
    let old = world.by(ann, &session, with_password(&secret, own_key()));
    assert_eq!(old, Err(ErrorCode::PermissionDenied), "the password was changed meanwhile");

    // An administrator gives others a way in without that.
    let (admin, admins) = (world.admin, fresh());
    world.ok(admin, password(admin, &admins));
    let session = world.logs_in(admin, &admins);
    world.by(admin, &session, own_key()).unwrap();
    world.by(admin, &session, password(ann, &fresh())).unwrap();
}

/// An API key that was lent for a day made another one that never ended.
#[test]
fn a_key_that_ends_makes_nothing_that_lives_longer() {
    let (mut world, ann, secret) = world();
    let lasting = |lifetime_ms| {
        let Kind::PutCredential(c) = put_key(ann, &fresh(), None) else { unreachable!() };
        Kind::PutCredential(v1::PutCredential { lifetime_ms, ..c })
    };
    let end = |world: &World, id: &Bytes| {
        let row = query::credential(&world.kv, CredentialId::from_slice(id).unwrap()).unwrap().unwrap();
        (row.expires_ms, row.expires_unix_ms)
    };
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, unix_ms: 50_000, ..Default::default() }));
    let key = world.ok(ann, lasting(1000)).created_id;
    assert_eq!(end(&world, &key), (1001, 51_000));
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 100, unix_ms: 50_100, ..Default::default() }));
    for (asked, ends) in [(0, (1001, 51_000)), (5000, (1001, 51_000)), (10, (111, 50_110))] {
        let made = world.by(ann, &key, lasting(asked)).unwrap().created_id;
        assert_eq!(end(&world, &made), ends, "{asked} ms were asked for");
    }
    // A first key does not end, and makes such keys.
    let other = world.ok(ann, lasting(0)).created_id;
    assert_eq!(end(&world, &other), (0, 0));
    // Nor does it set a password, with which somebody could log in for ever.
    let new = fresh();
    assert_eq!(world.by(ann, &key, password(ann, &new)), Err(ErrorCode::PermissionDenied));
    world.by(ann, &key, with_password(&secret, password(ann, &new))).unwrap();
    world.by(ann, &other, password(ann, &fresh())).unwrap();
}

/// The only administrator made an API key for 90 days and revoked the first one with it. After 90 days nobody could get
/// in.
#[test]
fn the_last_way_in_that_does_not_end_stays() {
    let mut world = World::at_level_3();
    let admin = world.admin;
    let ending = || {
        let Kind::PutCredential(c) = put_key(admin, &fresh(), None) else { unreachable!() };
        Kind::PutCredential(v1::PutCredential { lifetime_ms: 1000, ..c })
    };
    let [key, other] = [(); 2].map(|()| world.ok(admin, ending()).created_id);
    let first = revoke(admin.as_bytes());
    assert_eq!(world.by(admin, &key, first.clone()), Err(ErrorCode::FailedPrecondition));
    world.by(admin, &key, revoke(&other)).unwrap();
    let restricted = Some(v1::Restriction { actions: 3, ..Default::default() });
    world.ok(admin, put_key(admin, &fresh(), restricted));
    assert_eq!(world.by(admin, &key, first.clone()), Err(ErrorCode::FailedPrecondition));
    // Who has none that does not end can revoke the others all the same.
    let ann = world.user("ann");
    let [anns, lost] = [(); 2].map(|()| {
        let Kind::PutCredential(c) = ending() else { unreachable!() };
        let principal_id = ann.to_vec().into();
        world.ok(admin, Kind::PutCredential(v1::PutCredential { principal_id, ..c })).created_id
    });
    world.ok(admin, revoke(ann.as_bytes()));
    world.by(ann, &anns, revoke(&lost)).unwrap();

    world.ok(admin, password(admin, &fresh()));
    world.by(admin, &key, first).unwrap();
}

#[test]
fn the_oldest_session_makes_room_for_a_new_one() {
    let (mut world, ann, secret) = world();
    let first = world.logs_in(ann, &secret);
    world.tick(1);
    let second = world.logs_in(ann, &secret);
    world.tick(1);
    world.by(ann, &first, renew(0)).unwrap();
    (2..MAX_SESSIONS).for_each(|_| drop(world.logs_in(ann, &secret)));
    world.by(ann, &second, renew(0)).unwrap();
    world.tick(1);
    world.by(ann, &second, renew(1)).unwrap();
    world.logs_in(ann, &secret);
    assert_eq!(world.by(ann, &first, renew(1)), Err(ErrorCode::Unauthenticated));
    world.by(ann, &second, renew(2)).unwrap();
    // API keys and sessions share one bound.
    for _ in MAX_SESSIONS + 1..MAX_CREDENTIALS {
        world.ok(ann, put_key(ann, &fresh(), None));
    }
    world.fails(ann, put_key(ann, &fresh(), None), ErrorCode::LimitExceeded);
    world.logs_in(ann, &secret);
}

#[test]
fn signing_keys_are_made_by_the_cluster() {
    let mut world = World::at_level_3();
    let put = |id: &Bytes| {
        Kind::PutSigningKey(v1::PutSigningKey {
            key_id: id.clone(),
            modulus: vec![3; 256].into(),
            exponent: vec![1, 0, 1].into(),
            wrapped_secret: vec![1; 66].into(),
            sealed_private_key: vec![4; 1200].into(),
        })
    };
    let (first, second) = (fresh(), fresh());
    let admin = world.admin;
    world.fails(admin, put(&first), ErrorCode::PermissionDenied);
    assert_eq!(query::signing_key_in_use(&world.kv).unwrap(), None);
    assert!(!query::wants_signing_key(&World::at_level_2().kv, 10).unwrap());
    assert!(query::wants_signing_key(&world.kv, 10).unwrap());
    world.ok(CLUSTER, put(&first));
    assert!(!query::wants_signing_key(&world.kv, 10).unwrap());
    world.tick(10);
    assert!(query::wants_signing_key(&world.kv, 10).unwrap());
    world.ok(CLUSTER, put(&second));
    world.fails(CLUSTER, put(&second), ErrorCode::AlreadyExists);
    assert_eq!(query::signing_keys(&world.kv).unwrap().len(), 2);
    let (used, _) = query::signing_key_in_use(&world.kv).unwrap().unwrap();
    assert_eq!(used.to_vec(), first);
}

#[test]
fn from_level_9_on_a_link_outlives_its_session() {
    for level in [8, 9] {
        let mut world = World::at_level(level);
        let (ann, secret) = (world.user("ann"), fresh());
        world.ok(ann, password(ann, &secret));
        let session = world.logs_in(ann, &secret);
        let link = world.shares(ann, &session);
        let row = query::link(&world.kv, CredentialId::from_slice(&link).unwrap()).unwrap().unwrap();
        world.by(ann, &session, end(false)).unwrap();
        assert_eq!((world.accepts(ann, &link), row.expires_ms == 0), (level == 9, level == 9));
    }
}

#[test]
fn links_of_sessions_end_when_the_account_may_be_compromised() {
    for (event, others_stay) in [("logout", false), ("password", false), ("theft", true), ("revoke", true)] {
        let mut world = World::at_level(9);
        let (ann, secret) = (world.user("ann"), fresh());
        world.ok(ann, password(ann, &secret));
        let (session, other) = (world.logs_in(ann, &secret), world.logs_in(ann, &secret));
        let links = [&session, &other, &Bytes::new()].map(|credential| world.shares(ann, credential));
        world.by(ann, &other, end(false)).unwrap();
        match event {
            "logout" => drop(world.ok(ann, end(true))),
            "password" => drop(world.ok(ann, password(ann, &fresh()))),
            "theft" => drop([0, 1, 0].map(|generation| world.by(ann, &session, renew(generation)).unwrap())),
            _ => drop(world.ok(ann, revoke(&session))),
        }
        assert_eq!(links.map(|link| world.accepts(ann, &link)), [false, others_stay, true], "{event}");
    }
}
