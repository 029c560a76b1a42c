//! Imports: who may give a version an origin, and that it changes nothing but what is shown. Imported and prefixed S3 keys.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::ErrorCode::{self, *};
use dfs_types::{BucketId, CredentialId, FileId, PrincipalId};

use super::lifecycle_tests::{expire, pass};
use crate::authz::{Action, Viewer};
use crate::query;
use crate::rules::clocks::DAY_MS;
use crate::rules::features::{RELEASE_0_8, RELEASE_0_9, RELEASE_0_10};
use crate::rules::usage::Account;
use crate::testing::*;

const NOW: u64 = 1_800_000_000_000;
const LONG_AGO: u64 = NOW - 1000 * DAY_MS;

/// Ann's empty bucket "photos", with versioning and object lock.
struct Case {
    world: World,
    admin: PrincipalId,
    ann: PrincipalId,
    photos: Bytes,
}

impl Case {
    fn at_level(level: u32) -> Self {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, unix_ms: NOW, ..Default::default() }));
        let Kind::PutBucket(c) = bucket("photos", 1, 1000) else { unreachable!() };
        let c = v1::PutBucket {
            versioning: v1::Versioning::On.into(),
            object_lock: Some(Default::default()),
            ..c
        };
        let photos = world.ok(ann, Kind::PutBucket(c)).created_id;
        Self { admin: world.admin, world, ann, photos }
    }

    fn importing() -> Self {
        let mut case = Self::at_level(RELEASE_0_9);
        case.run(open("minio", false)).unwrap();
        case
    }

    fn run_as(
        &mut self,
        who: PrincipalId,
        credential: &Bytes,
        kind: Kind,
    ) -> Result<v1::CommandResult, ErrorCode> {
        let result = self.world.command(v1::Command {
            principal_id: who.to_vec().into(),
            credential_id: credential.clone(),
            unix_ms: query::clock(&self.world.kv).unwrap().unix_ms,
            kind: Some(kind),
            ..Default::default()
        });
        result.error.clone().map_or(Ok(result), |error| Err(dfs_types::DfsError::from(error).code))
    }

    /// With the administrator's first key.
    fn run(&mut self, kind: Kind) -> Result<v1::CommandResult, ErrorCode> {
        self.run_as(self.admin, &Bytes::new(), kind)
    }

    fn version(&self, key: &str, unix_ms: u64, if_version: Option<u64>) -> v1::PutInline {
        let Kind::PutInline(c) = put_inline(&self.photos, key, b"one") else { unreachable!() };
        v1::PutInline { origin: origin(unix_ms), if_version, ..c }
    }

    fn import(&mut self, key: &str, unix_ms: u64, after: u64) -> Result<v1::CommandResult, ErrorCode> {
        self.run(Kind::PutInline(self.version(key, unix_ms, Some(after))))
    }

    fn import_marker(&mut self, key: &str, after: u64) -> Result<v1::CommandResult, ErrorCode> {
        let Kind::DeleteFile(c) = delete(&self.photos, key) else { unreachable!() };
        self.run(Kind::DeleteFile(v1::DeleteFile {
            origin: origin(LONG_AGO),
            if_version: Some(after),
            mark_missing: true,
            ..c
        }))
    }
}

fn origin(unix_ms: u64) -> Option<v1::Origin> {
    Some(v1::Origin { version_id: "v".into(), unix_ms })
}

fn open(source: &str, take_over: bool) -> Kind {
    Kind::OpenImport(v1::OpenImport {
        name: "photos".into(),
        source: source.into(),
        take_over,
        ..Default::default()
    })
}

fn reopen(source: &str, take_over: bool) -> Kind {
    let Kind::OpenImport(c) = open(source, take_over) else { unreachable!() };
    Kind::OpenImport(v1::OpenImport { reopen: true, ..c })
}

fn finish() -> Kind {
    Kind::FinishImport(v1::FinishImport { name: "photos".into() })
}

fn s3_key(user: PrincipalId, id: &Bytes) -> v1::PutS3Key {
    let Kind::PutBucket(c) = bucket("any", 1, 0) else { unreachable!() };
    v1::PutS3Key {
        credential_id: id.clone(),
        principal_id: user.to_vec().into(),
        wrapped_secret: c.wrapped_kek,
        ..Default::default()
    }
}

#[test]
fn only_an_administrator_opens_an_import_and_only_on_an_empty_bucket() {
    assert_eq!(Case::at_level(RELEASE_0_8).run(open("minio", false)), Err(FailedPrecondition));
    let mut case = Case::at_level(RELEASE_0_9);
    case.world.fails(case.ann, open("minio", false), PermissionDenied);
    assert_eq!(case.import("a", LONG_AGO, 0), Err(FailedPrecondition));
    assert_eq!(case.import_marker("a", 0), Err(FailedPrecondition));
    case.world.ok(case.ann, put_inline(&case.photos, "a", b"one"));
    assert_eq!(case.run(open("minio", true)), Err(FailedPrecondition));
}

#[test]
fn only_the_key_of_the_import_writes_until_it_is_finished() {
    let mut case = Case::at_level(RELEASE_0_9);
    let (photos, other_key) = (case.photos.clone(), fresh());
    case.world.node("n1", "a");
    let earlier = case.world.ok(case.ann, begin(&case.world, case.ann, &photos, "b", 1)).created_id;
    case.run(put_key(case.admin, &other_key, None)).unwrap();
    case.run(open("minio", false)).unwrap();
    let v1::CommandResult { file_id, version, .. } = case.import("a", LONG_AGO, 0).unwrap();
    let writes = [
        commit(&earlier, 0),
        put_inline(&photos, "c", b"one"),
        copy(&file_id, version, &photos, "d"),
        Kind::SetTags(v1::SetTags { file_id: file_id.clone(), version, ..Default::default() }),
        Kind::SetLock(v1::SetLock { file_id, version, legal_hold: Some(false), ..Default::default() }),
        rename(&photos, "a", "e"),
        delete(&photos, "c"),
        purge(&photos, "a"),
    ];
    for write in &writes {
        case.world.fails(case.ann, write.clone(), PermissionDenied);
        assert_eq!(case.run_as(case.admin, &other_key, write.clone()), Err(PermissionDenied));
    }
    let ann = case.world.viewer(case.ann);
    query::find_by_path(&case.world.kv, &ann, &"/photos/a".parse().unwrap(), None, Action::Read).unwrap();
    case.world.fails(case.ann, finish(), PermissionDenied);
    case.run(finish()).unwrap();
    for write in writes {
        case.world.ok(case.ann, write);
    }
    assert_eq!(case.world.head(&photos, "d").unwrap().origin, None, "a copy is not imported");
}

#[test]
fn a_finished_import_is_reopened_only_on_request() {
    let mut case = Case::at_level(RELEASE_0_10);
    case.run(open("minio", false)).unwrap();
    case.run(finish()).unwrap();
    assert_eq!(case.run(open("minio", true)), Err(FailedPrecondition));
    assert_eq!(case.run(reopen("ceph", false)), Err(FailedPrecondition));
    case.run(reopen("minio", false)).unwrap();
    case.import("a", LONG_AGO, 0).unwrap();
    case.world.fails(case.ann, put_inline(&case.photos, "b", b"one"), PermissionDenied);
    case.run(finish()).unwrap();
}

#[test]
fn a_finished_import_is_final_below_level_10() {
    let mut case = Case::importing();
    case.run(finish()).unwrap();
    assert_eq!(case.run(reopen("minio", true)), Err(FailedPrecondition));
    assert_eq!(case.run(open("minio", true)), Err(FailedPrecondition));
    assert_eq!(case.import("a", LONG_AGO, 0), Err(FailedPrecondition));
}

#[test]
fn another_key_or_source_must_take_the_import_over() {
    let (mut case, other_key) = (Case::importing(), fresh());
    case.import("a", LONG_AGO, 0).unwrap();
    case.run(put_key(case.admin, &other_key, None)).unwrap();
    case.run(open("minio", false)).unwrap();
    assert_eq!(case.run(open("ceph", false)), Err(FailedPrecondition));
    assert_eq!(case.run_as(case.admin, &other_key, open("minio", false)), Err(FailedPrecondition));
    case.run_as(case.admin, &other_key, open("minio", true)).unwrap();
    assert_eq!(case.import("b", LONG_AGO, 0), Err(PermissionDenied));
}

#[test]
fn an_imported_version_follows_its_predecessor_once() {
    let mut case = Case::importing();
    assert_eq!(case.run(Kind::PutInline(case.version("a", LONG_AGO, None))), Err(VersionMismatch));
    let first = case.import_marker("a", 0).unwrap().version;
    assert_eq!(case.import_marker("a", 0), Err(VersionMismatch));
    assert_eq!(case.import("a", LONG_AGO, 0), Err(VersionMismatch));
    let second = case.import_marker("a", first).unwrap().version;
    case.import("a", LONG_AGO + 1, second).unwrap();
    assert_eq!(case.import("a", LONG_AGO + 1, second), Err(VersionMismatch));
    let head = case.world.head(&case.photos, "a").unwrap();
    assert_eq!((head.origin, head.unix_ms), (origin(LONG_AGO + 1), NOW));
}

#[test]
fn lifecycle_rules_wait_for_the_finish_and_count_from_the_arrival() {
    let mut case = Case::importing();
    let rules = vec![v1::LifecycleRule { id: "old".into(), expire_days: 2, ..Default::default() }];
    case.run(Kind::SetLifecycle(v1::SetLifecycle { name: "photos".into(), rules })).unwrap();
    let version = case.import("early", LONG_AGO, 0).unwrap().version;
    pass(&mut case.world, 4 * DAY_MS);
    case.import("late", LONG_AGO, 0).unwrap();
    assert_eq!(expire(&mut case.world, &case.photos), 0);
    let versions = vec![v1::DueVersion { key: "early".into(), version, ..Default::default() }];
    let proposed = v1::ExpireObjects { bucket_id: case.photos.clone(), versions, ..Default::default() };
    assert_eq!(case.world.ok(CLUSTER, Kind::ExpireObjects(proposed)).count, 0);
    case.run(finish()).unwrap();
    assert_eq!(expire(&mut case.world, &case.photos), 1);
    assert!(!case.world.head(&case.photos, "late").unwrap().deleted);
}

#[test]
fn a_default_retention_counts_from_the_arrival() {
    let mut case = Case::importing();
    let object_lock = Some(v1::ObjectLock { mode: v1::LockMode::Compliance.into(), days: 1, years: 0 });
    case.run(Kind::SetBucket(v1::SetBucket { name: "photos".into(), object_lock, ..Default::default() }))
        .unwrap();
    let made = case.import("a", LONG_AGO, 0).unwrap();
    let row =
        query::system::version(&case.world.kv, FileId::from_slice(&made.file_id).unwrap(), made.version);
    assert_eq!(row.unwrap().unwrap().lock.unwrap().retention.unwrap().until_unix_ms, NOW + DAY_MS);
}

#[test]
fn an_import_brings_no_future_time_no_lock_and_nothing_above_the_quota() {
    let mut case = Case::importing();
    assert_eq!(case.import("a", NOW + 61_000, 0), Err(InvalidArgument));
    let lock = Some(v1::Lock { retention: None, legal_hold: true });
    let locked = v1::PutInline { lock, ..case.version("a", LONG_AGO, Some(0)) };
    assert_eq!(case.run(Kind::PutInline(locked)), Err(InvalidArgument));
    case.run(set_quota(Account::Bucket(BucketId::from_slice(&case.photos).unwrap()), Some(5), None)).unwrap();
    case.import("a", LONG_AGO, 0).unwrap();
    assert_eq!(case.import("b", LONG_AGO, 0), Err(QuotaExceeded));
}

#[test]
fn an_administrator_imports_an_access_key_once() {
    let (mut case, id) = (Case::at_level(RELEASE_0_9), fresh());
    let imported =
        Some(v1::ImportedKeyPair { access_key: "app".into(), sealed_secret_key: fresh(), root: false });
    let key = Kind::PutS3Key(v1::PutS3Key { imported, ..s3_key(case.ann, &id) });
    case.world.fails(case.ann, key.clone(), PermissionDenied);
    case.run(key.clone()).unwrap();
    assert_eq!(case.run(key.clone()), Err(AlreadyExists));
    case.run(revoke(&id)).unwrap();
    assert_eq!(case.run(key), Err(AlreadyExists));
}

#[test]
fn a_key_with_a_prefix_reaches_nothing_else() {
    let (mut case, id) = (Case::at_level(RELEASE_0_9), fresh());
    let (ann, photos) = (case.ann, case.photos.clone());
    let restriction = Some(v1::Restriction { key_prefix: "app/".into(), ..Default::default() });
    case.run(Kind::PutS3Key(v1::PutS3Key { restriction, ..s3_key(ann, &id) })).unwrap();
    let outside = case.run(put_inline(&photos, "apple", b"one")).unwrap();
    case.run_as(ann, &id, put_inline(&photos, "app/a", b"one")).unwrap();
    for refused in [
        put_inline(&photos, "app", b"one"),
        delete(&photos, "apple"),
        copy(&outside.file_id, outside.version, &photos, "app/b"),
        Kind::SetLifecycle(v1::SetLifecycle { name: "photos".into(), rules: Vec::new() }),
        drop_bucket("photos"),
    ] {
        assert_eq!(case.run_as(ann, &id, refused), Err(PermissionDenied));
    }
    let kv = &case.world.kv;
    let viewer = Viewer::load(kv, ann, CredentialId::from_slice(&id).unwrap()).unwrap();
    let lists = ["", "app", "app/", "app/a"]
        .map(|prefix| query::listing(kv, &viewer, "photos", prefix, Action::List).is_ok());
    assert_eq!(lists, [false, false, true, true]);
}
