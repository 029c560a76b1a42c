//! A folder moves as a whole or not at all. `World` checks the invariants, with those of the feed and the quotas, after each command.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, LockMode, PolicyTest, Versioning};
use dfs_types::limits::{MAX_KEY_BYTES, MAX_LIST_ROWS_EXAMINED, MAX_RENAMED_FILES};
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, PrincipalId};

use super::access_list_tests::{Case, set};
use super::ctx::Fault;
use super::published_tests::{digest, publish};
use crate::authz::Actions;
use crate::authz::policies::TAG_FACT;
use crate::kv::Overlay;
use crate::query::{self, system};
use crate::rows::heads::Heads;
use crate::rows::{self, Tail};
use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
use crate::rules::usage::Account;
use crate::testing::*;

pub(super) fn rename_prefix(bucket: &[u8], from: &str, to: &str) -> Kind {
    let (bucket_id, from, to) = (bucket.to_vec().into(), from.into(), to.into());
    Kind::RenamePrefix(v1::RenamePrefix { bucket_id, from, to, replace_empty: true, ..Default::default() })
}

pub(super) fn command(who: PrincipalId, kind: Kind) -> v1::Command {
    v1::Command { principal_id: who.to_vec().into(), kind: Some(kind), ..Default::default() }
}

/// Ann's bucket also has these files. Each holds its key, and a folder's marker is empty.
fn with_files(keys: &[&str]) -> Case {
    let mut case = Case::at_level(RELEASE_0_10);
    for key in keys {
        let content = if key.ends_with('/') { "" } else { *key };
        case.world.ok(case.ann, put_inline(&case.photos, key, content.as_bytes()));
    }
    case
}

pub(super) fn live(world: &World, bucket: &[u8]) -> Vec<String> {
    let heads = rows::scan::<Heads>(&world.kv, &BucketId::from_slice(bucket).unwrap(), None, 2000).unwrap();
    heads.into_iter().filter(|(_, head)| !head.deleted).map(|((_, Tail(key)), _)| key).collect()
}

pub(super) fn deny(
    who: PrincipalId,
    action: &str,
    resource: &str,
    conditions: Vec<v1::PolicyCondition>,
) -> Kind {
    let statement = v1::PolicyStatement {
        denies: true,
        principals: vec![who.to_vec().into()],
        actions: vec![action.to_owned()],
        resources: vec![resource.to_owned()],
        conditions,
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
    set(AccessSetting::Policy, |c| c.policy = Some(policy))
}

#[test]
fn a_folder_moves_with_its_histories_and_leaves_its_trash() {
    let Case { mut world, ann, photos, .. } =
        with_files(&["d", "d/", "d/1", "d/1", "d/gone", "d/sub/2", "d2/3"]);
    world.ok(ann, delete(&photos, "d/gone"));
    let (before, counters) = (world.head(&photos, "d/1").unwrap(), world.counters());
    let moved = world.ok(ann, rename_prefix(&photos, "d/", "e/f/"));
    assert_eq!(moved.count, 3);
    assert_eq!(live(&world, &photos), ["a", "d", "d2/3", "e/f/", "e/f/1", "e/f/sub/2"]);
    assert!(world.head(&photos, "d/gone").unwrap().deleted);
    assert_eq!((world.counters().files, world.counters().versions), (counters.files, counters.versions));
    let renamed = system::renamed_files(&world.kv, BucketId::from_slice(&photos).unwrap(), moved.position);
    let one = v1::RenamedFile { key: "e/f/1".into(), file_id: before.file_id, version: before.version };
    assert_eq!(renamed.unwrap()[1], one);
    world.fails(ann, rename_prefix(&photos, "d/", "g/"), ErrorCode::NotFound);
}

#[test]
fn the_target_is_empty_and_outside_of_the_source() {
    let Case { mut world, ann, photos, .. } =
        with_files(&["d/", "d/1", "d/sub/2", "empty/", "full/", "full/3"]);
    let before = live(&world, &photos);
    let long = format!("{}/", "x".repeat(MAX_KEY_BYTES - 3));
    for (from, to, code) in [
        ("d/", "full/", ErrorCode::AlreadyExists),
        ("d/", "d/", ErrorCode::InvalidArgument),
        ("d/", "d/new/", ErrorCode::InvalidArgument),
        ("d/sub/", "d/", ErrorCode::InvalidArgument),
        ("d", "e/", ErrorCode::InvalidArgument),
        ("d/", "", ErrorCode::InvalidName),
        // Only the last key is too long.
        ("d/", long.as_str(), ErrorCode::InvalidName),
    ] {
        world.fails(ann, rename_prefix(&photos, from, to), code);
    }
    let Kind::RenamePrefix(c) = rename_prefix(&photos, "d/", "empty/") else { unreachable!() };
    let careful = v1::RenamePrefix { replace_empty: false, ..c.clone() };
    world.fails(ann, Kind::RenamePrefix(careful), ErrorCode::AlreadyExists);
    assert_eq!(live(&world, &photos), before);
    world.ok(ann, Kind::RenamePrefix(c));
    assert_eq!(live(&world, &photos), ["a", "empty/", "empty/1", "empty/sub/2", "full/", "full/3"]);
}

#[test]
fn one_file_that_may_not_move_keeps_all_in_place() {
    let Case { mut world, ann, bob, photos } = with_files(&["d/1", "d/2"]);
    let moving = || rename_prefix(&photos, "d/", "e/");
    world.fails(bob, moving(), ErrorCode::BucketNotFound);
    world.ok(ann, share("photos", bob, Actions::READ));
    world.fails(bob, moving(), ErrorCode::PermissionDenied);
    world.ok(ann, share("photos", bob, Actions::WRITE));
    for (action, resource) in
        [("s3:deleteobject", "photos/d/2"), ("s3:getobject", "photos/d/2"), ("s3:putobject", "photos/e/2")]
    {
        world.ok(ann, deny(bob, action, resource, Vec::new()));
        let error = world.fails(bob, moving(), ErrorCode::PermissionDenied);
        assert!(error.message.contains("d/2"), "{error}");
        assert_eq!(live(&world, &photos), ["a", "d/1", "d/2"]);
    }
    world.ok(ann, deny(bob, "s3:putobject", "photos/other/*", Vec::new()));
    assert_eq!(world.ok(bob, moving()).count, 2);
}

#[test]
fn what_cannot_share_a_command_is_refused() {
    let Case { mut world, ann, photos, .. } = Case::at_level(RELEASE_0_9);
    world.fails(ann, rename_prefix(&photos, "d/", "e/"), ErrorCode::FailedPrecondition);

    let Case { mut world, ann, bob, photos } = with_files(&["d/1", "published/2"]);
    let publication = publish(&world, &photos, "published/2", digest(1));
    world.ok(ann, Kind::Publish(publication));
    world.fails(ann, rename_prefix(&photos, "published/", "e/"), ErrorCode::FailedPrecondition);
    world.ok(ann, rename_prefix(&photos, "d/", "e/"));
    let condition = v1::PolicyCondition {
        test: PolicyTest::Equals.into(),
        if_exists: false,
        fact: format!("{TAG_FACT}secret"),
        values: vec!["yes".into()],
    };
    world.ok(ann, deny(bob, "s3:getobject", "photos/*", vec![condition]));
    world.fails(ann, rename_prefix(&photos, "e/", "f/"), ErrorCode::FailedPrecondition);
}

#[test]
fn with_object_lock_the_versions_stay_and_the_quota_counts_the_whole_folder() {
    let Case { mut world, ann, .. } = with_files(&[]);
    let Kind::PutBucket(c) = bucket("locked", 1, 10) else { unreachable!() };
    let object_lock = Some(v1::ObjectLock { mode: LockMode::Compliance.into(), days: 1, years: 0 });
    let locked = v1::PutBucket { versioning: Versioning::On.into(), object_lock, ..c };
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, unix_ms: 1_800_000_000_000, ..Default::default() }));
    let id = world.ok(ann, Kind::PutBucket(locked)).created_id;
    let old = ["d/1", "d/2", "d/3"].map(|key| world.ok(ann, put_inline(&id, key, b"12345")));
    let account = Account::Bucket(BucketId::from_slice(&id).unwrap());
    world.ok(world.admin, set_quota(account, Some(29), None));
    world.fails(ann, rename_prefix(&id, "d/", "e/"), ErrorCode::QuotaExceeded);
    world.ok(world.admin, set_quota(account, Some(30), None));
    world.ok(ann, rename_prefix(&id, "d/", "e/"));
    assert_eq!(live(&world, &id), ["e/1", "e/2", "e/3"]);
    let new: BTreeSet<_> = ["e/1", "e/2", "e/3"].map(|key| world.head(&id, key).unwrap().file_id).into();
    assert_eq!(new.len(), 3);
    for put in old {
        let row = system::version(&world.kv, FileId::from_slice(&put.file_id).unwrap(), put.version);
        assert!(row.unwrap().unwrap().lock.is_some());
    }
}

/// A writer who has read `e/1` must not replace what was `e/2`, although one command has numbered both.
#[test]
fn a_version_number_that_files_share_does_not_reach_another_name() {
    let Case { mut world, ann, photos, .. } = with_files(&["d/1", "d/2", "e/1", "e/2"]);
    for key in ["e/1", "e/2"] {
        world.ok(ann, delete(&photos, key));
    }
    let shared = world.ok(ann, rename_prefix(&photos, "d/", "e/")).position;
    let two = world.head(&photos, "e/2").unwrap();
    assert_eq!((world.head(&photos, "e/1").unwrap().version, two.version), (shared, shared));
    world.ok(ann, rename(&photos, "e/1", "aside"));
    let moved = world.ok(ann, rename(&photos, "e/2", "e/1"));
    assert_eq!((moved.file_id, moved.version), (two.file_id, moved.position));
    let Kind::PutInline(c) = put_inline(&photos, "e/1", b"edit") else { unreachable!() };
    let stale = Kind::PutInline(v1::PutInline { if_version: Some(shared), ..c });
    world.fails(ann, stale, ErrorCode::VersionMismatch);
    assert_eq!(world.ok(ann, rename(&photos, "e/1", "free")).version, moved.version);
}

/// The leader walks over a view from before the rename, so it names the version by its old number.
#[test]
fn a_renumbered_version_gets_the_copies_that_its_bucket_wants() {
    let (mut world, ann, _) = World::at_level(RELEASE_0_10).and_nodes(&["a", "b", "c"], 2);
    let id = world.ok(ann, bucket("kept", 2, 1000)).created_id;
    let upload = world.upload_at(ann, &id, "d/1", &[1], &["n1", "n2"], 2, false);
    world.ok(ann, commit(&upload, 1));
    world.ok(ann, put_inline(&id, "e/1", b"trash"));
    world.ok(ann, delete(&id, "e/1"));
    world.ok(ann, rename_prefix(&id, "d/", "e/"));
    let position = world.ok(ann, set_bucket("kept", 3)).position;
    let head = world.head(&id, "e/1").unwrap();
    world.ok(ann, rename_prefix(&id, "e/", "f/"));
    let versions = vec![v1::VersionRef { file_id: head.file_id, version: head.version }];
    let step = v1::ConvertVersions { bucket_id: id, position, versions, done: true, ..Default::default() };
    world.ok(CLUSTER, Kind::ConvertVersions(step));
    assert_eq!(query::next_conversion(&world.kv).unwrap(), None);
    world.convert_all();
    assert_eq!(world.chunk(ann, 1).unwrap().wanted, 3);
}

#[test]
fn a_read_follows_its_file_through_renames_of_the_folder() {
    let Case { mut world, ann, photos, .. } = with_files(&["d/1", "d/2", "d/3", "e/2"]);
    world.ok(ann, delete(&photos, "e/2"));
    let read = world.head(&photos, "d/2").unwrap();
    let claims = v1::ReadClaims {
        bucket_id: photos.clone(),
        manifest_id: world.manifest(FileId::from_slice(&read.file_id).unwrap(), read.version),
        file_id: read.file_id,
        version: read.version,
        position: world.position(),
        ..Default::default()
    };
    for (from, to) in [("d/", "e/"), ("e/", "f/")] {
        let moved = world.ok(ann, rename_prefix(&photos, from, to));
        let found = query::follow_renames(&world.kv, claims.clone()).unwrap();
        let head = world.head(&photos, &format!("{to}2")).unwrap();
        assert_eq!((found.file_id, found.version), (head.file_id, moved.position));
    }
}

#[test]
fn the_work_of_one_command_is_bounded() {
    let Case { mut world, ann, photos, .. } = with_files(&[]);
    let puts: Vec<_> =
        (0..=MAX_RENAMED_FILES).map(|n| command(ann, put_inline(&photos, &format!("d/{n}"), b""))).collect();
    for entry in puts.chunks(256) {
        world.entry(entry.to_vec());
    }
    world.fails(ann, rename_prefix(&photos, "d/", "e/"), ErrorCode::LimitExceeded);
    world.ok(ann, delete(&photos, "d/0"));
    world.fails(ann, rename_prefix(&photos, "d/", &"long/".repeat(60)), ErrorCode::LimitExceeded);
    assert_eq!(world.ok(ann, rename_prefix(&photos, "d/", "e/")).count, MAX_RENAMED_FILES as u64);

    let (mut crowded, bucket) = (Overlay::new(&world.kv), BucketId::from_slice(&photos).unwrap());
    for n in 0..MAX_LIST_ROWS_EXAMINED {
        let deleted = v1::HeadRow { deleted: true, ..Default::default() };
        rows::put::<Heads>(&mut crowded, &(bucket, Tail(format!("f/gone-{n}"))), &deleted);
    }
    let moving = command(ann, rename_prefix(&photos, "e/", "f/"));
    let refused = super::dry_run(&crowded, world.position() + 1, &moving);
    assert!(matches!(refused, Err(Fault::Refused(DfsError { code: ErrorCode::LimitExceeded, .. }))));
}
