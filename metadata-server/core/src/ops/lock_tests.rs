//! Locked versions: who can lock and lift, and that a locked one is still there after everything that deletes versions.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, LockMode, Versioning};
use dfs_types::{BucketId, ErrorCode, FileId, PrincipalId};

use super::access_list_tests::set as set_access;
use super::ctx::Ctx;
use crate::authz::{Actions, EVERYONE};
use crate::query;
use crate::rows;
use crate::rows::RowError;
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::{RELEASE_0_4, RELEASE_0_5};
use crate::rules::usage::Account;
use crate::rules::versions::drop_version;
use crate::testing::*;

const NOW: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 24 * 3600 * 1000;
/// What a bucket without a rule for new versions has.
const NO_RULE: v1::ObjectLock = v1::ObjectLock { mode: 0, days: 0, years: 0 };

/// Ann's bucket "photos" with object lock, which would keep other versions for a moment.
fn world(rule: v1::ObjectLock) -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(RELEASE_0_5);
    let ann = world.user("ann");
    tick(&mut world, 1, NOW);
    let Kind::PutBucket(c) = bucket("photos", 1, 10) else { unreachable!() };
    let (versioning, object_lock) = (Versioning::On.into(), Some(rule));
    let photos = world.ok(ann, Kind::PutBucket(v1::PutBucket { versioning, object_lock, ..c })).created_id;
    (world, ann, photos)
}

fn tick(world: &mut World, millis: u64, unix_ms: u64) {
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis, unix_ms, ..Default::default() }));
}

fn until(mode: LockMode, until_unix_ms: u64) -> Option<v1::Retention> {
    Some(v1::Retention { mode: mode.into(), until_unix_ms, until_cluster_ms: 0 })
}

fn put(bucket: &[u8], key: &str, lock: Option<v1::Lock>) -> Kind {
    let Kind::PutInline(c) = put_inline(bucket, key, b"one") else { unreachable!() };
    Kind::PutInline(v1::PutInline { lock, ..c })
}

fn retain(bucket: &[u8], key: &str, retention: Option<v1::Retention>) -> Kind {
    put(bucket, key, Some(v1::Lock { retention, legal_hold: false }))
}

fn hold(made: &v1::CommandResult, legal_hold: bool) -> Kind {
    let (file_id, version) = (made.file_id.clone(), made.version);
    Kind::SetLock(v1::SetLock { file_id, version, legal_hold: Some(legal_hold), ..Default::default() })
}

fn change(made: &v1::CommandResult, retention: Option<v1::Retention>, bypass_retention: bool) -> Kind {
    let (file_id, version) = (made.file_id.clone(), made.version);
    Kind::SetLock(v1::SetLock { file_id, version, retention, bypass_retention, ..Default::default() })
}

fn delete_locked(bucket: &[u8], key: &str, version: u64, bypass_retention: bool) -> Kind {
    let Kind::DeleteFile(c) = delete_version(bucket, key, version) else { unreachable!() };
    Kind::DeleteFile(v1::DeleteFile { bypass_retention, ..c })
}

fn name(made: &v1::CommandResult) -> (FileId, Newest) {
    (FileId::from_slice(&made.file_id).unwrap(), Newest(made.version))
}

fn lock_of(world: &World, made: &v1::CommandResult) -> Option<v1::Lock> {
    rows::must_get::<Versions>(&world.kv, &name(made)).unwrap().lock
}

fn set(c: v1::SetBucket) -> Kind {
    Kind::SetBucket(v1::SetBucket { name: "photos".into(), ..c })
}

#[test]
fn a_retention_is_over_when_both_clocks_say_so() {
    let clocks = [(5000, NOW, false), (1, NOW + 5000, false), (5000, NOW + 5000, true)];
    for (millis, unix_ms, over) in clocks {
        let (mut world, ann, photos) = world(NO_RULE);
        let made = world.ok(ann, retain(&photos, "a", until(LockMode::Compliance, NOW + 5000)));
        let delete = || delete_locked(&photos, "a", made.version, true);
        world.fails(ann, delete(), ErrorCode::PermissionDenied);
        tick(&mut world, millis, unix_ms);
        match over {
            true => drop(world.ok(ann, delete())),
            false => drop(world.fails(ann, delete(), ErrorCode::PermissionDenied)),
        }
    }
}

/// Everything that takes versions away elsewhere, one after another.
#[test]
fn a_locked_version_survives_everything() {
    let (mut world, ann, photos) = world(NO_RULE);
    let bob = world.user("bob");
    let made = world.ok(ann, retain(&photos, "a", until(LockMode::Compliance, NOW + DAY_MS)));
    let held = world.ok(ann, put(&photos, "b", Some(v1::Lock { retention: None, legal_hold: true })));
    let admin = world.admin;

    for who in [ann, admin] {
        world.fails(who, purge(&photos, "a"), ErrorCode::PermissionDenied);
        world.fails(who, purge(&photos, "b"), ErrorCode::PermissionDenied);
        world.fails(who, delete_locked(&photos, "a", made.version, true), ErrorCode::PermissionDenied);
        world.fails(who, delete_locked(&photos, "b", held.version, true), ErrorCode::PermissionDenied);
        world.fails(who, drop_bucket("photos"), ErrorCode::BucketNotEmpty);
        for versioning in [Versioning::Off, Versioning::Suspended] {
            let versioning = versioning.into();
            let suspend = set(v1::SetBucket { versioning, ..Default::default() });
            world.fails(who, suspend, ErrorCode::FailedPrecondition);
        }
    }
    // A plain deletion, writes over it, and renames from and to its name.
    world.ok(ann, delete(&photos, "a"));
    world.ok(ann, put_inline(&photos, "a", b"two"));
    world.ok(ann, rename(&photos, "a", "c"));
    world.ok(ann, rename(&photos, "c", "a"));
    world.ok(ann, rename(&photos, "b", "a"));
    let other = world.ok(ann, put_inline(&photos, "d", b"four"));
    world.ok(ann, copy(&other.file_id, other.version, &photos, "a"));
    world.ok(ann, delete(&photos, "a"));
    // Time, a bucket that keeps nothing, another number of copies, and a quota that has no room.
    world.ok(ann, set(v1::SetBucket { keep_ms: Some(0), ..Default::default() }));
    world.ok(ann, set_bucket("photos", 2));
    world.convert_all();
    let of_ann = Account::Owner(ann);
    world.ok(admin, set_quota(of_ann, Some(1), Some(1)));
    tick(&mut world, 5000, NOW + 5000);
    world.expire_versions();
    world.make_room();
    // The leader could be wrong about a version.
    let versions =
        [&made, &held].map(|it| v1::VersionRef { file_id: it.file_id.clone(), version: it.version }).to_vec();
    assert_eq!(world.ok(CLUSTER, Kind::PurgeVersions(v1::PurgeVersions { versions })).count, 0);
    // A new owner can do no more than the old one.
    let owner = bob.to_vec().into();
    world.ok(admin, set(v1::SetBucket { owner, ..Default::default() }));
    world.fails(bob, drop_bucket("photos"), ErrorCode::BucketNotEmpty);
    world.fails(bob, delete_locked(&photos, "a", made.version, true), ErrorCode::PermissionDenied);
    world.release_all();

    assert!(lock_of(&world, &held).unwrap().legal_hold);
    for it in [&made, &held] {
        let row = rows::must_get::<Versions>(&world.kv, &name(it)).unwrap();
        assert!(
            query::inline(&world.kv, &crate::authz::Authorized::system(row.clone())).is_ok(),
            "its content is there"
        );
    }
}

/// Nothing gets so far. If something did by mistake, it would still end here.
#[test]
fn no_command_drops_a_locked_version() {
    let (mut world, ann, photos) = world(NO_RULE);
    let made = world.ok(ann, retain(&photos, "a", until(LockMode::Governance, NOW + DAY_MS)));
    let command = v1::Command { principal_id: CLUSTER.to_vec().into(), ..Default::default() };
    let mut ctx = Ctx::new(&world.kv, world.position() + 1, &command).map_err(drop).unwrap();
    let (file, Newest(version)) = name(&made);
    assert!(matches!(drop_version(&mut ctx, file, version), Err(RowError::Inconsistent { .. })));
}

#[test]
fn those_who_manage_a_bucket_lift_what_can_be_lifted() {
    let (mut world, ann, photos) = world(NO_RULE);
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let later = NOW + DAY_MS;
    // Else bob could fill the bucket with what ann can never delete.
    world.fails(bob, retain(&photos, "a", until(LockMode::Compliance, later)), ErrorCode::PermissionDenied);
    let made = world.ok(bob, retain(&photos, "a", until(LockMode::Governance, later)));
    world.ok(bob, hold(&made, true));
    world.fails(bob, hold(&made, false), ErrorCode::PermissionDenied);
    world.fails(
        bob,
        change(&made, until(LockMode::Governance, later - 1), true),
        ErrorCode::PermissionDenied,
    );

    world.fails(ann, delete_locked(&photos, "a", made.version, true), ErrorCode::PermissionDenied);
    world.ok(ann, hold(&made, false));
    world.fails(ann, delete_locked(&photos, "a", made.version, false), ErrorCode::PermissionDenied);
    world.ok(ann, delete_locked(&photos, "a", made.version, true));
    assert_eq!(world.head(&photos, "a"), None);
}

/// A policy holds for the owner too, who can take it back.
#[test]
fn a_policy_can_forbid_to_lock_and_to_lift() {
    let (mut world, ann, photos) = world(NO_RULE);
    let until_tomorrow = until(LockMode::Governance, NOW + DAY_MS);
    let made = world.ok(ann, retain(&photos, "a", until_tomorrow));
    let forbid = |action: &str| {
        let statement = v1::PolicyStatement {
            denies: true,
            principals: vec![EVERYONE.to_vec().into()],
            actions: vec![action.to_owned()],
            resources: vec!["photos*".to_owned()],
            conditions: Vec::new(),
        };
        let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
        set_access(AccessSetting::Policy, |c| c.policy = Some(policy))
    };
    world.ok(ann, forbid("s3:bypassgovernanceretention"));
    world.fails(ann, delete_locked(&photos, "a", made.version, true), ErrorCode::PermissionDenied);
    world.ok(ann, forbid("s3:putobjectretention"));
    world.fails(ann, retain(&photos, "b", until_tomorrow), ErrorCode::PermissionDenied);
    world.fails(ann, change(&made, until_tomorrow, false), ErrorCode::PermissionDenied);
    world.ok(ann, put_inline(&photos, "b", b"one"));
    world.ok(ann, forbid("s3:putbucketobjectlockconfiguration"));
    let rule = || set(v1::SetBucket { object_lock: Some(NO_RULE), ..Default::default() });
    world.fails(ann, rule(), ErrorCode::PermissionDenied);
    world.ok(ann, set_access(AccessSetting::Policy, |_| {}));
    world.ok(ann, rule());
    world.ok(ann, delete_locked(&photos, "a", made.version, true));
}

#[test]
fn callers_without_a_credential_lock_nothing() {
    let (mut world, ann, photos) = world(NO_RULE);
    world.ok(ann, share("photos", EVERYONE, Actions::WRITE));
    let until_tomorrow = until(LockMode::Governance, NOW + DAY_MS);
    world.fails(EVERYONE, retain(&photos, "a", until_tomorrow), ErrorCode::PermissionDenied);
    let made = world.ok(EVERYONE, put_inline(&photos, "a", b"one"));
    world.fails(EVERYONE, hold(&made, true), ErrorCode::PermissionDenied);
}

#[test]
fn a_retention_gets_longer_and_nothing_else() {
    let (mut world, ann, photos) = world(NO_RULE);
    let (governance, compliance) = (LockMode::Governance, LockMode::Compliance);
    let none = Some(v1::Retention::default());
    let made = world.ok(ann, put_inline(&photos, "a", b"one"));
    for past in [NOW, NOW - 1, NOW + 300 * 366 * DAY_MS] {
        world.fails(ann, change(&made, until(governance, past), false), ErrorCode::InvalidArgument);
    }
    world.ok(ann, change(&made, until(governance, NOW + 2000), false));
    world.ok(ann, change(&made, until(governance, NOW + 3000), false));
    for less in [until(governance, NOW + 2000), until(compliance, NOW + 4000), none] {
        world.fails(ann, change(&made, less, false), ErrorCode::PermissionDenied);
    }
    world.ok(ann, change(&made, until(governance, NOW + 2000), true));
    world.ok(ann, change(&made, none, true));
    assert_eq!(lock_of(&world, &made), None);

    world.ok(ann, change(&made, until(compliance, NOW + 3000), false));
    for less in [until(compliance, NOW + 2000), until(governance, NOW + 4000), none] {
        world.fails(ann, change(&made, less, true), ErrorCode::PermissionDenied);
    }
    // The wall clocks are set forward, which ends nothing earlier.
    tick(&mut world, 1000, NOW + 2900);
    world.ok(ann, change(&made, until(compliance, NOW + 3000), false));
    tick(&mut world, 1000, NOW + 4000);
    world.fails(ann, delete_locked(&photos, "a", made.version, true), ErrorCode::PermissionDenied);
    tick(&mut world, 1000, NOW + 5000);
    world.ok(ann, delete_locked(&photos, "a", made.version, false));
}

#[test]
fn a_bucket_can_lock_each_new_version() {
    let rule = v1::ObjectLock { mode: LockMode::Compliance.into(), days: 0, years: 1 };
    let (mut world, ann, photos) = world(rule);
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, Actions::WRITE));
    let put = world.ok(bob, put_inline(&photos, "a", b"one"));
    let copied = world.ok(bob, copy(&put.file_id, put.version, &photos, "b"));
    let moved = world.ok(bob, rename(&photos, "a", "c"));
    let empty = begin(&world, bob, &photos, "d", 1);
    let upload = world.ok(bob, empty).created_id;
    let committed = world.ok(bob, commit(&upload, 0));
    for made in [&put, &copied, &moved, &committed] {
        let lock = lock_of(&world, made).unwrap();
        // A year has at most 366 days.
        let retention = lock.retention.unwrap();
        assert_eq!((retention.mode, retention.until_unix_ms), (rule.mode, NOW + 366 * DAY_MS));
    }
    // A delete marker has no content that somebody could miss.
    let gone = world.ok(bob, delete(&photos, "b"));
    world.ok(ann, delete_version(&photos, "b", gone.version));
    assert_eq!(world.head(&photos, "b").unwrap().version, copied.version);

    // Who writes can ask for another one, and an upload keeps what it began with.
    let own = v1::Lock { retention: until(LockMode::Governance, NOW + 1000), legal_hold: true };
    let Kind::BeginUpload(c) = begin(&world, bob, &photos, "e", 1) else { unreachable!() };
    let (sealed_root, lock) = (vec![6; 50].into(), Some(own));
    let begun = Kind::BeginUpload(v1::BeginUpload { multipart: true, sealed_root, lock, ..c });
    let upload = world.ok(bob, begun).created_id;
    world.ok(ann, set(v1::SetBucket { object_lock: Some(NO_RULE), ..Default::default() }));
    tick(&mut world, 2000, NOW + 2000);
    let committed = world.ok(bob, commit(&upload, 0));
    let lock = lock_of(&world, &committed).unwrap();
    assert!(lock.legal_hold && lock.retention.unwrap().until_unix_ms == NOW + 1000);
    let free = world.ok(bob, put_inline(&photos, "f", b"one"));
    assert_eq!(lock_of(&world, &free), None);
}

#[test]
fn only_versions_of_a_bucket_with_object_lock_are_locked() {
    let mut world = World::at_level(RELEASE_0_5);
    let ann = world.user("ann");
    tick(&mut world, 1, NOW);
    let photos = world.ok(ann, bucket("photos", 1, 1000)).created_id;
    let wanted = Some(v1::Lock { retention: until(LockMode::Governance, NOW + 1000), legal_hold: false });
    world.fails(ann, put(&photos, "a", wanted), ErrorCode::FailedPrecondition);
    let old = world.ok(ann, put_inline(&photos, "a", b"one"));
    let made = world.ok(ann, put_inline(&photos, "a", b"two"));
    world.fails(ann, hold(&made, true), ErrorCode::FailedPrecondition);
    let locks = || set(v1::SetBucket { object_lock: Some(NO_RULE), ..Default::default() });
    world.fails(ann, locks(), ErrorCode::FailedPrecondition);
    world.ok(ann, set(v1::SetBucket { versioning: Versioning::On.into(), ..Default::default() }));
    world.ok(ann, locks());
    world.ok(ann, hold(&made, true));
    // This one expires soon, because it was replaced before.
    world.fails(ann, hold(&old, true), ErrorCode::NotFound);
    let gone = world.ok(ann, delete(&photos, "a"));
    world.fails(ann, hold(&gone, true), ErrorCode::NotFound);
    let id = BucketId::from_slice(&photos).unwrap();
    assert_eq!(query::system::bucket_by_id(&world.kv, id).unwrap().unwrap().object_lock, Some(NO_RULE));

    let mut old = World::at_level(RELEASE_0_4);
    let ann = old.user("ann");
    let photos = old.ok(ann, bucket("photos", 1, 0)).created_id;
    old.fails(ann, put(&photos, "a", wanted), ErrorCode::FailedPrecondition);
}

#[test]
fn rules_and_retentions_have_a_form() {
    use crate::rules::locks::check_rule;
    let rule = |mode: LockMode, days, years| {
        check_rule(Some(&v1::ObjectLock { mode: mode.into(), days, years })).is_ok()
    };
    assert!(rule(LockMode::Unspecified, 0, 0) && rule(LockMode::Governance, 36_500, 0));
    assert!(rule(LockMode::Compliance, 0, 100));
    for (mode, days, years) in [
        (LockMode::Unspecified, 1, 0),
        (LockMode::Governance, 0, 0),
        (LockMode::Governance, 1, 1),
        (LockMode::Governance, 36_501, 0),
        (LockMode::Compliance, 0, 101),
    ] {
        assert!(!rule(mode, days, years), "{mode:?} {days} {years}");
    }
    assert!(check_rule(Some(&v1::ObjectLock { mode: 9, days: 1, years: 0 })).is_err());
}
