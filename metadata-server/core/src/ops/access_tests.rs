//! Who may do what, with whole commands: each refusal stands beside the same command from somebody who may.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, ErrorCode, FileId, PrincipalId};

use crate::authz::{
    ALL_USERS, AccessRequest, Action, Actions, BucketChange, ScopeRequest, Viewer, authorize,
};
use crate::query;
use crate::rights::Operation;
use crate::testing::*;

fn group(name: &str) -> Kind {
    Kind::PutGroup(v1::PutGroup { principal_id: fresh(), name: name.into() })
}

fn member(group: &Bytes, user: PrincipalId, member: bool) -> Kind {
    let principal_id = user.to_vec().into();
    Kind::SetMembership(v1::SetMembership { group_id: group.clone(), principal_id, member })
}

fn set(user: PrincipalId, role: v1::Role, disabled: Option<bool>) -> Kind {
    let principal_id = user.to_vec().into();
    Kind::SetPrincipal(v1::SetPrincipal { principal_id, role: role.into(), disabled })
}

fn remove(id: &[u8]) -> Kind {
    Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: id.to_vec().into() })
}

/// Ann has the bucket photos with the file a; bob has nothing.
fn world() -> (World, PrincipalId, PrincipalId, Bytes) {
    let mut world = World::at_level_3();
    let (ann, bob) = (world.user("ann"), world.user("bob"));
    let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
    world.ok(ann, put_inline(&photos, "a", b"one"));
    (world, ann, bob, photos)
}

/// A command with another credential than the first key.
fn with(credential: &Bytes, who: PrincipalId, kind: Kind) -> v1::Command {
    v1::Command {
        principal_id: who.to_vec().into(),
        credential_id: credential.clone(),
        kind: Some(kind),
        ..Default::default()
    }
}

fn code(result: &v1::CommandResult) -> Option<ErrorCode> {
    result.error.clone().map(|error| dfs_types::DfsError::from(error).code)
}

#[test]
fn what_is_shared_may_be_done_and_no_more() {
    type Case = (&'static str, fn(&Bytes) -> Kind, Action);
    let cases: [Case; 6] = [
        ("put", |id| put_inline(id, "b", b"two"), Action::Write),
        ("delete", |id| delete(id, "a"), Action::Delete),
        ("purge", |id| purge(id, "a"), Action::History),
        ("rename", |id| rename(id, "a", "c"), Action::Write),
        ("set", |_| set_bucket("photos", 2), Action::Manage),
        ("share", |_| share("photos", ALL_USERS, Actions::READ), Action::Manage),
    ];
    for (name, kind, action) in cases {
        for (given, actions) in [
            ("nothing", Actions::NONE),
            ("read", Actions::READ),
            ("write", Actions::WRITE),
            ("manage", Actions::ALL),
        ] {
            let (mut world, ann, bob, photos) = world();
            if actions != Actions::NONE {
                world.ok(ann, share("photos", bob, actions));
            }
            let before = world.head(&photos, "a");
            let result = world.run(bob, kind(&photos));
            let expected = match (actions.has(action), actions == Actions::NONE) {
                (true, _) => None,
                (false, true) => Some(ErrorCode::BucketNotFound),
                (false, false) => Some(ErrorCode::PermissionDenied),
            };
            assert_eq!(code(&result), expected, "{name} with {given}: {result:?}");
            if expected.is_some() {
                assert_eq!(world.head(&photos, "a"), before, "{name} with {given} had a side effect");
                // The same from somebody who may.
                world.ok(ann, kind(&photos));
            }
        }
    }
}

#[test]
fn readers_see_current_files_and_no_history() {
    let (mut world, ann, bob, photos) = world();
    let old = world.head(&photos, "a").unwrap().version;
    world.ok(ann, put_inline(&photos, "a", b"two"));
    let path = "/photos/a".parse().unwrap();
    let find = |world: &World, version| {
        let found = query::find_by_path(&world.kv, &world.viewer(bob), &path, version, Action::Read);
        found.map(|_| ()).map_err(|error| error.code)
    };
    assert_eq!(find(&world, None), Err(ErrorCode::BucketNotFound));
    world.ok(ann, share("photos", bob, Actions::READ));
    assert_eq!(find(&world, None), Ok(()));
    assert_eq!(find(&world, Some(old)), Err(ErrorCode::PermissionDenied));
    // Nor can the old version be had by copying it.
    let own = world.ok(bob, bucket("bobs", 3, 0)).created_id;
    let file = world.head(&photos, "a").unwrap();
    world.fails(bob, copy(&file.file_id, old, &own, "x"), ErrorCode::NotFound);
    world.ok(bob, copy(&file.file_id, file.version, &own, "x"));
    world.ok(ann, share("photos", bob, Actions::ALL));
    assert_eq!(find(&world, Some(old)), Ok(()));
    world.ok(ann, share("photos", bob, Actions::NONE));
    assert_eq!(find(&world, None), Err(ErrorCode::BucketNotFound));
    let by_id = FileId::from_slice(&file.file_id).unwrap();
    let hidden = query::find_by_id(&world.kv, &world.viewer(bob), by_id, None, Action::Read);
    assert_eq!(hidden.unwrap_err().code, ErrorCode::NotFound);
}

/// Those who may only read learned of a deleted file when it was deleted, and by whom.
#[test]
fn a_deleted_file_is_hidden_from_readers() {
    let (mut world, ann, bob, photos) = world();
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let file = world.head(&photos, "a").unwrap().file_id;
    let file = FileId::from_slice(&file).unwrap();
    world.ok(ann, delete(&photos, "a"));
    let find = |world: &World, who, key: &str, action| {
        let path = format!("/photos/{key}").parse().unwrap();
        let by_path = query::find_by_path(&world.kv, &world.viewer(who), &path, None, action);
        let by_id = query::find_by_id(&world.kv, &world.viewer(who), file, None, action);
        (
            by_path.map_err(|error| error.message.replace(&format!("/{key}"), "/KEY")),
            by_id.map_err(|error| error.code),
        )
    };
    let (by_path, by_id) = find(&world, bob, "a", Action::Read);
    assert_eq!(by_id, Err(ErrorCode::NotFound));
    assert_eq!(by_path, find(&world, bob, "never", Action::Read).0, "as if it had never existed");
    // Who deletes it once more gets the answer of the first time.
    assert!(find(&world, bob, "a", Action::Delete).0.is_ok());
    assert!(find(&world, ann, "a", Action::Read).0.is_ok());
    world.ok(ann, share("photos", bob, Actions::ALL));
    assert!(find(&world, bob, "a", Action::Read).0.is_ok());
}

#[test]
fn groups_and_all_users() {
    let (mut world, ann, bob, photos) = world();
    let eve = world.principal("eve", v1::Role::Readonly);
    let admin = world.admin;
    let editors = world.ok(admin, group("editors")).created_id;
    let editors_id = PrincipalId::from_slice(&editors).unwrap();
    world.ok(ann, share("photos", editors_id, Actions::WRITE));
    world.fails(bob, put_inline(&photos, "b", b"x"), ErrorCode::BucketNotFound);
    world.ok(admin, member(&editors, bob, true));
    world.ok(admin, member(&editors, eve, true));
    world.ok(bob, put_inline(&photos, "b", b"x"));
    // The role is an upper bound.
    world.fails(eve, put_inline(&photos, "b", b"y"), ErrorCode::PermissionDenied);
    let names = |world: &World, who| {
        let page = query::buckets_page(&world.kv, &world.viewer(who), None, 9).unwrap();
        page.buckets.into_iter().map(|bucket| bucket.name).collect::<Vec<_>>()
    };
    assert_eq!(names(&world, eve), ["photos"]);
    world.ok(admin, member(&editors, bob, false));
    world.fails(bob, put_inline(&photos, "b", b"x"), ErrorCode::BucketNotFound);
    // A removed group takes its permissions along, and its name is free.
    world.ok(admin, remove(&editors));
    assert!(names(&world, eve).is_empty());
    world.ok(admin, group("editors"));
    world.ok(ann, share("photos", ALL_USERS, Actions::READ));
    assert_eq!((names(&world, eve).len(), names(&world, bob).len()), (1, 1));
    world.fails(admin, group("authenticated"), ErrorCode::InvalidName);
}

#[test]
fn a_credential_ends_at_once_and_says_why() {
    let (mut world, ann, bob, photos) = world();
    let (key, short) = (fresh(), fresh());
    world.ok(ann, put_key(ann, &key, None));
    let Kind::PutCredential(c) = put_key(ann, &short, None) else { unreachable!() };
    world.ok(ann, Kind::PutCredential(v1::PutCredential { lifetime_ms: 1000, ..c }));
    for used in [&key, &short] {
        assert_eq!(code(&world.command(with(used, ann, put_inline(&photos, "b", b"x")))), None);
    }
    // Nobody can use the credential of another user.
    let result = world.command(with(&key, bob, put_inline(&photos, "b", b"x")));
    assert_eq!(code(&result), Some(ErrorCode::Unauthenticated));
    world.fails(bob, revoke(&key), ErrorCode::NotFound);
    world.fails(bob, put_key(ann, &fresh(), None), ErrorCode::PermissionDenied);

    world.tick(1000);
    let error = world.command(with(&short, ann, put_inline(&photos, "b", b"x"))).error.unwrap();
    assert!(error.message.contains("expired"), "{}", error.message);
    assert_eq!(code(&world.command(with(&key, ann, revoke(&key)))), Some(ErrorCode::FailedPrecondition));
    world.ok(ann, revoke(&key));
    let result = world.command(with(&key, ann, put_inline(&photos, "b", b"x")));
    assert_eq!(code(&result), Some(ErrorCode::Unauthenticated));
    // The first key too, by another one.
    let other = fresh();
    world.ok(ann, put_key(ann, &other, None));
    assert_eq!(code(&world.command(with(&other, ann, revoke(ann.as_bytes())))), None);
    world.fails(ann, put_inline(&photos, "b", b"x"), ErrorCode::Unauthenticated);
    assert_eq!(code(&world.command(with(&other, ann, put_inline(&photos, "b", b"x")))), None);
}

/// Cluster time stands still without a leader. Then the members' wall clocks end a credential.
#[test]
fn either_clock_ends_a_credential() {
    let (mut world, ann, _, photos) = world();
    let tick = |unix_ms| Kind::Tick(v1::Tick { millis: 1, unix_ms, ..Default::default() });
    world.ok(CLUSTER, tick(50_000));
    let key = fresh();
    let Kind::PutCredential(c) = put_key(ann, &key, None) else { unreachable!() };
    world.ok(ann, Kind::PutCredential(v1::PutCredential { lifetime_ms: 1000, ..c }));
    let id = CredentialId::from_slice(&key).unwrap();
    world.ok(CLUSTER, tick(50_999));
    assert!(Viewer::load(&world.kv, ann, id).is_ok());
    world.ok(CLUSTER, tick(51_000));
    assert_eq!(Viewer::load(&world.kv, ann, id).unwrap_err().code, ErrorCode::Unauthenticated);
    assert!(world.command(with(&key, ann, put_inline(&photos, "b", b"x"))).error.is_some());

    // The wall clocks were wrong. The key was deleted for good when its user made another one meanwhile.
    world.ok(ann, put_key(ann, &fresh(), None));
    world.ok(CLUSTER, tick(50_500));
    assert_eq!(code(&world.command(with(&key, ann, put_inline(&photos, "b", b"x")))), None);
}

#[test]
fn a_restricted_key_does_what_it_is_for() {
    let (mut world, ann, _, photos) = world();
    let other = world.ok(ann, bucket("other", 3, 0)).created_id;
    let key = fresh();
    let only = v1::Restriction {
        iam_policy: None,
        key_prefix: String::new(),
        actions: Actions::READ.bits() | Action::Write as u32,
        buckets: vec![photos.clone()],
    };
    world.ok(ann, put_key(ann, &key, Some(only)));
    let mut run = |kind| code(&world.command(with(&key, ann, kind)));
    assert_eq!(run(put_inline(&photos, "b", b"x")), None);
    assert_eq!(run(delete(&photos, "b")), Some(ErrorCode::PermissionDenied));
    assert_eq!(run(put_inline(&other, "b", b"x")), Some(ErrorCode::BucketNotFound));
    assert_eq!(run(bucket("third", 3, 0)), Some(ErrorCode::PermissionDenied));
    assert_eq!(run(put_key(ann, &fresh(), None)), Some(ErrorCode::PermissionDenied));
    assert_eq!(run(revoke(ann.as_bytes())), Some(ErrorCode::PermissionDenied));
    let hash =
        v1::PasswordHash { memory_kib: 8, passes: 1, salt: vec![1; 16].into(), hash: vec![2; 32].into() };
    let password = v1::SetPassword {
        credential_id: fresh(),
        principal_id: ann.to_vec().into(),
        hash: Some(hash),
        password_id: Bytes::new(),
    };
    assert_eq!(run(Kind::SetPassword(password)), Some(ErrorCode::PermissionDenied));
}

/// Everybody could ask whether a chunk of the shared realm exists, which says whether somebody has stored that content.
/// And a key for one bucket learned it of all buckets of its user.
#[test]
fn what_others_have_stored_is_not_said() {
    let (mut world, ann, _) = World::at_level_3().and_nodes(&["a", "b"], 2);
    let (bob, admin) = (world.user("bob"), world.admin);
    let Kind::PutBucket(c) = bucket("common", 2, 0) else { unreachable!() };
    let realm = v1::RealmKind::Shared.into();
    let common = world.ok(ann, Kind::PutBucket(v1::PutBucket { realm, ..c })).created_id;
    let Kind::BeginUpload(c) = begin(&world, ann, &common, "a", 2) else { unreachable!() };
    let upload = v1::BeginUpload { realm, realm_id: vec![0x5a; 16].into(), ..c };
    let upload = world.ok(ann, Kind::BeginUpload(upload)).created_id;
    let places = [world.at("n1"), world.at("n2")];
    world.ok(ann, page(&upload, 0, &[1], &places));
    let photos = world.ok(ann, bucket("own", 2, 0)).created_id;
    world.file(ann, &photos, "b", &[2], &["n1", "n2"]);

    let key = fresh();
    world.ok(
        ann,
        put_key(ann, &key, Some(v1::Restriction { actions: 0, buckets: vec![common], ..Default::default() })),
    );
    let restricted = Viewer::load(&world.kv, ann, CredentialId::from_slice(&key).unwrap()).unwrap();
    let knows =
        |viewer: &Viewer, chunk| query::own_chunk(&world.kv, viewer, chunk_id(chunk)).unwrap().is_some();
    assert!(knows(&world.viewer(admin), 1) && knows(&world.viewer(ann), 2));
    for viewer in [world.viewer(bob), world.viewer(ann), restricted.clone()] {
        assert!(!knows(&viewer, 1));
    }
    assert!(!knows(&world.viewer(bob), 2) && !knows(&restricted, 2));
}

#[test]
fn disabled_and_removed_users() {
    let (mut world, ann, bob, photos) = world();
    let admin = world.admin;
    world.ok(admin, set(ann, v1::Role::Unspecified, Some(true)));
    world.fails(ann, put_inline(&photos, "b", b"x"), ErrorCode::PermissionDenied);
    world.ok(admin, set(ann, v1::Role::Unspecified, Some(false)));
    world.ok(ann, put_inline(&photos, "b", b"x"));
    world.ok(admin, set(ann, v1::Role::Readonly, None));
    world.fails(ann, put_inline(&photos, "b", b"x"), ErrorCode::PermissionDenied);
    world.ok(admin, set(ann, v1::Role::User, None));

    // No administrator can lock himself out, so one always remains.
    world.fails(admin, set(admin, v1::Role::User, None), ErrorCode::FailedPrecondition);
    world.fails(admin, set(admin, v1::Role::Unspecified, Some(true)), ErrorCode::FailedPrecondition);
    world.fails(admin, remove(admin.as_bytes()), ErrorCode::FailedPrecondition);
    world.fails(bob, remove(ann.as_bytes()), ErrorCode::PermissionDenied);

    world.ok(ann, share("photos", bob, Actions::READ));
    world.ok(bob, put_key(bob, &fresh(), None));
    world.ok(admin, remove(bob.as_bytes()));
    world.fails(bob, bucket("bobs", 3, 0), ErrorCode::Unauthenticated);
    assert_eq!(query::principal_by_name(&world.kv, "bob").unwrap(), None);
    assert_eq!(world.row(bob).name, "bob", "people still see who wrote a file");
    world.user("bob");
    // A bucket goes to somebody else.
    let give = |owner: PrincipalId| {
        let owner = owner.to_vec().into();
        Kind::SetBucket(v1::SetBucket { name: "photos".into(), owner, ..Default::default() })
    };
    world.fails(ann, give(admin), ErrorCode::PermissionDenied);
    world.fails(admin, give(bob), ErrorCode::PrincipalNotFound);
    world.ok(admin, give(admin));
    world.fails(ann, put_inline(&photos, "b", b"x"), ErrorCode::BucketNotFound);
}

/// Members of the release before apply the same log until the level is raised.
#[test]
fn before_level_3_nothing_of_this_exists() {
    let mut world = World::at_level_2();
    let (ann, bob) = (world.user("ann"), world.user("bob"));
    world.ok(ann, bucket("photos", 3, 0));
    for kind in [share("photos", bob, Actions::READ), put_key(ann, &fresh(), None), revoke(ann.as_bytes())] {
        world.fails(ann, kind, ErrorCode::FailedPrecondition);
    }
    let owner = bob.to_vec().into();
    let admin = world.admin;
    world.ok(admin, Kind::SetBucket(v1::SetBucket { name: "photos".into(), owner, ..Default::default() }));
    assert_eq!(world.bucket("photos").owner.as_ref(), ann.as_bytes());
    world.user("authenticated");
}

/// A gateway shows a ticket for each request. Somebody who took over a gateway must not get more with it than was asked for.
#[test]
fn a_ticket_is_good_for_what_it_was_given_and_no_more() {
    let (mut world, ann, _, photos) = world();
    world.ok(ann, put_inline(&photos, "b", b"two"));
    world.ok(ann, bucket("other", 3, 0));
    let places = |places: &[(&str, &str, Actions)]| {
        let place = |(bucket, key, actions): &(&str, &str, Actions)| v1::ScopePlace {
            bucket: (*bucket).to_owned(),
            key: (*key).to_owned(),
            actions: actions.bits(),
            ..Default::default()
        };
        v1::Scope { places: places.iter().map(place).collect() }
    };
    let found = |viewer: &Viewer, path: &str, action| {
        query::find_by_path(&world.kv, viewer, &path.parse().unwrap(), None, action)
            .map(drop)
            .map_err(|e| e.code)
    };
    let write = Actions::NONE.with(Action::Write);
    // As for a copy of a to b.
    let copy = world.viewer(ann).within(places(&[("photos", "a", Actions::READ), ("photos", "b", write)]));
    assert_eq!(found(&copy, "/photos/a", Action::Read), Ok(()));
    assert_eq!(found(&copy, "/photos/b", Action::Read), Err(ErrorCode::NotFound));
    let writes = |key| query::bucket_for_key(&world.kv, &copy, "photos", key, Action::Write.into()).map(drop);
    assert_eq!((writes("b"), writes("a").map_err(|e| e.code)), (Ok(()), Err(ErrorCode::PermissionDenied)));
    assert_eq!(found(&copy, "/photos/b", Action::Delete), Err(ErrorCode::PermissionDenied));
    let seen = |viewer: &Viewer, name| query::bucket_seen(&world.kv, viewer, name).is_ok();
    assert!(seen(&copy, "photos") && !seen(&copy, "other"));
    // S3 tells which names are taken.
    let refused = |viewer: &Viewer, name| query::bucket_seen(&world.kv, viewer, name).unwrap_err().code;
    assert_eq!(refused(&copy, "other"), ErrorCode::PermissionDenied);
    assert_eq!(refused(&copy, "nobodys"), ErrorCode::BucketNotFound);

    let allowed = |viewer: &Viewer, operation| {
        authorize(&world.kv, viewer, AccessRequest::Operation(operation)).unwrap().is_allowed()
    };
    assert!(allowed(&copy, Operation::Copy) && allowed(&copy, Operation::Stat));
    for operation in [Operation::CreateBucket, Operation::CreateApiKey, Operation::ListNodes] {
        assert!(!allowed(&copy, operation), "{operation:?}");
        assert!(allowed(&world.viewer(ann), operation), "{operation:?}");
    }
    let make = world.viewer(ann).within(places(&[("new", "", Actions::ALL)]));
    assert!(allowed(&make, Operation::CreateBucket) && allowed(&make, Operation::DeleteBucket));
    // A user who may make a bucket may also share it, but no request that was signed asks for that.
    for operation in [Operation::ShareBucket, Operation::Rename, Operation::CreateApiKey] {
        assert!(!allowed(&make, operation), "{operation:?}");
        assert!(allowed(&world.viewer(ann), operation), "{operation:?}");
    }
    // The service's root lists the buckets.
    let list = world.viewer(ann).within(places(&[("", "", Actions::READ)]));
    assert!(seen(&list, "photos") && seen(&list, "other"));
}

/// Each part of a scope, for a caller who may do everything without the ticket.
#[test]
fn a_ticket_limits_lists_changes_and_locks() {
    let (world, ann, _, _) = world();
    let place =
        v1::ScopePlace { bucket: "photos".into(), actions: Actions::ALL.bits(), ..Default::default() };
    let ticket = |place| world.viewer(ann).within(v1::Scope { places: vec![place] });
    let of_key = ticket(v1::ScopePlace { key: "a".into(), lifts_locks: true, ..place.clone() });
    let for_cors = ticket(v1::ScopePlace { setting: "cors".into(), begins_locks: true, ..place });
    let (kv, owner) = (&world.kv, world.viewer(ann));
    let of_each = |allows: &dyn Fn(&Viewer) -> bool| [allows(&of_key), allows(&for_cors), allows(&owner)];

    let lists = of_each(&|viewer| query::listing(kv, viewer, "photos", "a", Action::List).is_ok());
    assert_eq!(lists, [false, true, true]);
    assert_eq!(
        of_each(&|viewer| query::managed_bucket(kv, viewer, "photos", "s3:GetBucketCORS").is_ok()),
        [false, true, true]
    );
    let changes =
        |change| of_each(&|viewer| query::bucket_to_change(kv, viewer, "photos", &[change]).is_ok());
    assert_eq!(changes(BucketChange::Cors), [false, true, true]);
    assert_eq!(changes(BucketChange::Lifecycle), [false, false, true]);
    assert_eq!(changes(BucketChange::Native), [false, false, true]);
    for (request, allowed) in [
        (ScopeRequest::BeginLock, [false, true, true]),
        (ScopeRequest::LiftLock("photos", "a"), [true, false, true]),
        (ScopeRequest::LiftLock("photos", "b"), [false, false, true]),
        (ScopeRequest::Key("photos", "b", Action::Delete), [false, true, true]),
        (ScopeRequest::ListPublications, [false, false, true]),
    ] {
        let asked = AccessRequest::Scope(request);
        assert_eq!(
            of_each(&|viewer| authorize(kv, viewer, asked).unwrap().is_allowed()),
            allowed,
            "{request:?}"
        );
    }
}

/// The ticket of a copy has the history of its source. That gave the older versions of its destination too, if both were in
/// one bucket.
#[test]
fn a_ticket_gives_older_versions_only_of_the_key_that_has_the_history() {
    let (mut world, ann, _, photos) = world();
    let [a, b] = ["a", "b"].map(|key| {
        let old = world.ok(ann, put_inline(&photos, key, b"old")).version;
        world.ok(ann, put_inline(&photos, key, b"new"));
        old
    });
    let place = |key: &str, second| v1::ScopePlace {
        bucket: "photos".into(),
        key: key.into(),
        actions: Actions::NONE.with(Action::Read).with(second).bits(),
        ..Default::default()
    };
    let places = vec![place("b", Action::Write), place("a", Action::History)];
    let copy = world.viewer(ann).within(v1::Scope { places });
    let reads = |path: &str, version| {
        let found = query::find_by_path(&world.kv, &copy, &path.parse().unwrap(), version, Action::Read);
        found.map(drop).map_err(|error| error.code)
    };
    assert_eq!(reads("/photos/a", Some(a)), Ok(()));
    assert_eq!(reads("/photos/b", None), Ok(()));
    assert_eq!(reads("/photos/b", Some(b)), Err(ErrorCode::PermissionDenied));
}
