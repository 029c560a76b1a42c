//! Buckets with lifecycle rules, as days pass: what the leader finds and what apply deletes.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{LockMode, Versioning};
use dfs_types::{BucketId, ErrorCode, PrincipalId, Tags};

use crate::authz::OpenTags;
use crate::kv::WriteSet;
use crate::query::{self, LifecycleWalk};
use crate::rows::meta::{Clock, Field};
use crate::rows::{self, Row};
use crate::rules::features::{RELEASE_0_4, RELEASE_0_5, RELEASE_0_13};
use crate::testing::*;

const NOW: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 24 * 3600 * 1000;

/// Ann's bucket "photos", which keeps what is deleted for a while.
fn world(versioning: Versioning) -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(RELEASE_0_5);
    let ann = world.user("ann");
    world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, unix_ms: NOW, ..Default::default() }));
    let Kind::PutBucket(c) = bucket("photos", 1, 1000) else { unreachable!() };
    let c = v1::PutBucket { versioning: versioning.into(), ..c };
    let photos = world.ok(ann, Kind::PutBucket(c)).created_id;
    (world, ann, photos)
}

/// Moves both clocks on. Ticks would take very many steps.
pub(super) fn pass(world: &mut World, millis: u64) {
    move_clocks(world, millis, millis);
}

fn move_clocks(world: &mut World, cluster_ms: u64, unix_ms: u64) {
    let clock = query::clock(&world.kv).unwrap();
    let clock =
        v1::ClockRow { cluster_ms: clock.cluster_ms + cluster_ms, unix_ms: clock.unix_ms + unix_ms, ..clock };
    let mut writes = WriteSet::default();
    writes.put(Clock::SPACE, rows::key_bytes::<Clock>(&Field), rows::encode(&clock));
    world.kv.apply(writes);
}

fn set(rules: Vec<v1::LifecycleRule>) -> Kind {
    Kind::SetLifecycle(v1::SetLifecycle { name: "photos".into(), rules })
}

fn rule(id: &str) -> v1::LifecycleRule {
    v1::LifecycleRule { id: id.into(), ..Default::default() }
}

/// Files are put at the time that the members' clocks show, and not at that of the other tests.
fn put(world: &mut World, who: PrincipalId, bucket: &[u8], key: &str) -> v1::CommandResult {
    let unix_ms = query::clock(&world.kv).unwrap().unix_ms;
    let kind = Some(put_inline(bucket, key, b"one"));
    let principal_id = who.to_vec().into();
    let result = world.command(v1::Command { principal_id, unix_ms, kind, ..Default::default() });
    assert_eq!(result.error, None);
    result
}

/// Here tags are not sealed: `a=1,b=2`.
struct Clear;

impl OpenTags for Clear {
    fn open_tags(&self, _: &v1::BucketRow, version: &v1::VersionRow) -> Option<Tags> {
        let text = std::str::from_utf8(&version.sealed_tags).ok()?;
        let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
        Some(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }
}

fn tag(file: &v1::CommandResult, tags: &'static str) -> Kind {
    let (file_id, version, sealed_tags) = (file.file_id.clone(), file.version, tags.into());
    Kind::SetTags(v1::SetTags { file_id, version, sealed_tags })
}

fn drafts_of(team: &str) -> Vec<v1::RuleTag> {
    [("kind", "draft"), ("team", team)]
        .map(|(name, value)| v1::RuleTag { name: name.into(), value: value.into() })
        .to_vec()
}

/// Goes over the bucket once, as the leader does. Returns how much was deleted.
pub(super) fn expire(world: &mut World, bucket: &[u8]) -> u64 {
    let id = BucketId::from_slice(bucket).unwrap();
    let Some(mut walk) = LifecycleWalk::new(&world.kv, id).unwrap() else { return 0 };
    let mut count = 0;
    while !walk.ended {
        let found = walk.step(&world.kv, &Clear).unwrap();
        assert!(found.inconsistent.is_empty(), "{found:?}");
        let proposed = (found.versions.len() + found.uploads.len()) as u64;
        if proposed > 0 {
            let upload_ids = found.uploads.iter().map(|id| id.to_vec().into()).collect();
            let bucket_id = bucket.to_vec().into();
            let rules_position = walk.position;
            let c = v1::ExpireObjects { bucket_id, versions: found.versions, upload_ids, rules_position };
            assert_eq!(
                world.ok(CLUSTER, Kind::ExpireObjects(c)).count,
                proposed,
                "apply sees it differently"
            );
        }
        count += proposed;
    }
    count
}

fn is_there(world: &World, bucket: &[u8], key: &str) -> bool {
    world.head(bucket, key).is_some_and(|head| !head.deleted)
}

#[test]
fn files_are_deleted_after_their_days_and_kept_for_a_while() {
    let (mut world, ann, photos) = world(Versioning::Off);
    world.ok(ann, set(vec![v1::LifecycleRule { prefix: "tmp/".into(), expire_days: 1, ..rule("a") }]));
    put(&mut world, ann, &photos, "tmp/a");
    put(&mut world, ann, &photos, "a");
    pass(&mut world, DAY_MS - 1);
    put(&mut world, ann, &photos, "tmp/b");
    assert_eq!(expire(&mut world, &photos), 0);
    // A wall clock that runs ahead deletes nothing.
    move_clocks(&mut world, 0, DAY_MS);
    assert_eq!(expire(&mut world, &photos), 0);
    move_clocks(&mut world, 1, 0);
    assert_eq!(expire(&mut world, &photos), 1);
    assert!(!is_there(&world, &photos, "tmp/a"));
    assert!(is_there(&world, &photos, "tmp/b") && is_there(&world, &photos, "a"));
    assert_eq!(world.counters().versions, 3, "it can be had back");
    pass(&mut world, 1000);
    world.expire_versions();
    assert_eq!(world.counters().versions, 2);

    world.ok(ann, set(Vec::new()));
    pass(&mut world, 9 * DAY_MS);
    assert_eq!(expire(&mut world, &photos), 0, "there are no rules any more");
}

/// Old files that somebody moved to a folder with such a rule were deleted within the hour.
#[test]
fn the_days_of_a_rule_begin_when_a_file_gets_its_name() {
    let (mut world, ann, photos) = world(Versioning::Off);
    world.ok(ann, set(vec![v1::LifecycleRule { prefix: "tmp/".into(), expire_days: 1, ..rule("a") }]));
    for key in ["a", "b"] {
        put(&mut world, ann, &photos, key);
    }
    pass(&mut world, 5 * DAY_MS);
    // One of the new names is free, and the other one is taken.
    put(&mut world, ann, &photos, "tmp/b");
    world.ok(ann, rename(&photos, "a", "tmp/a"));
    world.ok(ann, rename(&photos, "b", "tmp/b"));
    pass(&mut world, DAY_MS - 1);
    assert_eq!(expire(&mut world, &photos), 0);
    pass(&mut world, 1);
    assert_eq!(expire(&mut world, &photos), 2);
}

#[test]
fn old_versions_and_deletions_without_versions_go() {
    let (mut world, ann, photos) = world(Versioning::On);
    let past = v1::LifecycleRule { expire_days: 1, past_days: 2, past_kept: 1, ..rule("a") };
    world.ok(ann, set(vec![past.clone()]));
    let versions: Vec<u64> = (0..3).map(|_| put(&mut world, ann, &photos, "a").version).collect();
    pass(&mut world, DAY_MS);
    assert_eq!(expire(&mut world, &photos), 1);
    assert!(world.head(&photos, "a").unwrap().marker);
    assert_eq!(world.counters().versions, 4);
    // The first two were replaced two days ago, and the newest past version is spared.
    pass(&mut world, DAY_MS);
    assert_eq!(expire(&mut world, &photos), 2);
    pass(&mut world, 9 * DAY_MS);
    assert_eq!(expire(&mut world, &photos), 0);
    let left = query::find_by_path(
        &world.kv,
        &world.viewer(ann),
        &"/photos/a".parse().unwrap(),
        Some(versions[2]),
        crate::authz::Action::Read,
    );
    assert!(left.unwrap().row.is_some());

    // Without the last version, the delete marker is alone, and goes in the next walk.
    let markers = v1::LifecycleRule { past_kept: 0, expire_days: 0, expire_delete_markers: true, ..past };
    world.ok(ann, set(vec![markers]));
    assert_eq!((expire(&mut world, &photos), expire(&mut world, &photos)), (1, 1));
    assert_eq!(world.head(&photos, "a"), None);
}

#[test]
fn locked_versions_stay_until_their_time_is_over() {
    let (mut world, ann, photos) = world(Versioning::On);
    let object_lock = Some(v1::ObjectLock { mode: LockMode::Governance.into(), days: 10, years: 0 });
    world
        .ok(ann, Kind::SetBucket(v1::SetBucket { name: "photos".into(), object_lock, ..Default::default() }));
    world.ok(ann, set(vec![v1::LifecycleRule { expire_days: 1, past_days: 1, ..rule("a") }]));
    put(&mut world, ann, &photos, "a");
    pass(&mut world, 9 * DAY_MS);
    assert_eq!((expire(&mut world, &photos), expire(&mut world, &photos)), (1, 0), "it is only hidden");
    pass(&mut world, DAY_MS);
    // Then the delete marker is alone, and is old enough itself.
    assert_eq!((expire(&mut world, &photos), expire(&mut world, &photos)), (1, 1));
    assert_eq!(world.head(&photos, "a"), None);
}

#[test]
fn uploads_that_nobody_completes_end() {
    let (mut world, ann, photos) = world(Versioning::Off);
    let mut ids = Vec::new();
    for key in ["tmp/a", "b"] {
        let Kind::BeginUpload(c) = begin(&world, ann, &photos, key, 1) else { unreachable!() };
        let c = v1::BeginUpload { multipart: true, sealed_root: vec![6; 50].into(), ..c };
        ids.push(world.ok(ann, Kind::BeginUpload(c)).created_id);
    }
    world.ok(ann, set(vec![v1::LifecycleRule { prefix: "tmp/".into(), abort_days: 2, ..rule("a") }]));
    pass(&mut world, 2 * DAY_MS - 1);
    assert_eq!(expire(&mut world, &photos), 0);
    pass(&mut world, 1);
    assert_eq!(expire(&mut world, &photos), 1);
    world.fails(ann, abort(&ids[0]), ErrorCode::UploadNotFound);
    world.ok(ann, abort(&ids[1]));
}

/// One step finds no more than one command can take, and the next one goes on there.
/// Three deletes of a key made a rule that keeps two versions drop both.
#[test]
fn delete_markers_take_no_place_among_the_versions_that_are_kept() {
    let (mut world, ann, photos) = world(Versioning::On);
    world.raise_to(RELEASE_0_13);
    world.ok(ann, set(vec![v1::LifecycleRule { past_days: 1, past_kept: 2, ..rule("a") }]));
    let written: Vec<u64> = (0..3).map(|_| put(&mut world, ann, &photos, "a").version).collect();
    for _ in 0..4 {
        let Kind::DeleteFile(c) = delete(&photos, "a") else { unreachable!() };
        world.ok(ann, Kind::DeleteFile(v1::DeleteFile { mark_missing: true, ..c }));
    }
    pass(&mut world, DAY_MS);
    let due = |version: &u64| v1::DueVersion { key: "a".into(), version: *version, ..Default::default() };
    let versions = written[1..].iter().map(due).collect();
    let forced = v1::ExpireObjects { bucket_id: photos.clone(), versions, ..Default::default() };
    assert_eq!(world.ok(CLUSTER, Kind::ExpireObjects(forced)).count, 0);
    // The oldest content, and the oldest of three past markers.
    assert_eq!((expire(&mut world, &photos), expire(&mut world, &photos)), (2, 0));
    assert_eq!(world.counters().versions, 5);
    for version in &written[1..] {
        world.ok(ann, delete_version(&photos, "a", *version));
    }
}

#[test]
fn more_than_a_hundred_rules_need_level_13() {
    let (mut world, ann, _) = world(Versioning::Off);
    let numbered = |id: u32| v1::LifecycleRule { expire_days: 1, ..rule(&id.to_string()) };
    world.ok(ann, set((0..100).map(numbered).collect()));
    world.fails(ann, set((0..101).map(numbered).collect()), ErrorCode::FailedPrecondition);
    world.raise_to(RELEASE_0_13);
    world.ok(ann, set((0..1000).map(numbered).collect()));
}

#[test]
fn long_lists_are_worked_off_in_steps() {
    let (mut world, ann, photos) = world(Versioning::On);
    for _ in 0..70 {
        put(&mut world, ann, &photos, "a");
    }
    for name in 0..70 {
        put(&mut world, ann, &photos, &format!("b/{name}"));
    }
    let both = ["a", "b/", "b/1"].map(|prefix| {
        let prefix = prefix.to_owned();
        v1::LifecycleRule {
            prefix: prefix.clone(),
            expire_days: 1,
            past_days: 1,
            past_kept: 3,
            ..rule(&prefix)
        }
    });
    world.ok(ann, set(both.to_vec()));
    pass(&mut world, DAY_MS);
    // Of "a" 69 are past versions, of which 3 stay. Each current version gets a delete marker.
    assert_eq!(expire(&mut world, &photos), 66 + 1 + 70);
    // The former current version of "a" is one of those that stay now.
    assert_eq!((expire(&mut world, &photos), expire(&mut world, &photos)), (1, 0));
}

#[test]
fn the_leader_is_not_believed() {
    let (mut world, ann, photos) = world(Versioning::Off);
    let made = put(&mut world, ann, &photos, "a");
    let named = |version| {
        let (bucket_id, key) = (photos.clone(), "a".to_owned());
        let versions = vec![v1::DueVersion { key, version, ..Default::default() }];
        Kind::ExpireObjects(v1::ExpireObjects { bucket_id, versions, ..Default::default() })
    };
    assert_eq!(world.ok(CLUSTER, named(made.version)).count, 0, "the bucket has no rules");
    let date = v1::LifecycleRule { expire_unix_ms: NOW + 2 * DAY_MS, ..rule("a") };
    world.ok(ann, set(vec![date]));
    for (cluster_ms, unix_ms) in [(2 * DAY_MS, 0), (0, 2 * DAY_MS - 1)] {
        move_clocks(&mut world, cluster_ms, unix_ms);
        assert_eq!(world.ok(CLUSTER, named(made.version)).count, 0);
    }
    pass(&mut world, 1);
    assert_eq!(world.ok(CLUSTER, named(made.version + 1)).count, 0, "there is no such version");
    world.fails(ann, named(made.version), ErrorCode::PermissionDenied);
    assert_eq!(world.ok(CLUSTER, named(made.version)).count, 1);
    assert!(!is_there(&world, &photos, "a"));
}

#[test]
fn a_rule_with_tags_is_about_versions_that_have_all_of_them() {
    let (mut world, ann, photos) = world(Versioning::On);
    let tags = drafts_of("blue");
    world.ok(ann, set(vec![v1::LifecycleRule { expire_days: 1, past_days: 1, tags, ..rule("a") }]));
    for (key, tags) in [("all", "kind=draft,team=blue,x=y"), ("one", "kind=draft"), ("none", "")] {
        let made = put(&mut world, ann, &photos, key);
        world.ok(ann, tag(&made, tags));
    }
    pass(&mut world, DAY_MS);
    assert_eq!(expire(&mut world, &photos), 1);
    let left = ["all", "one", "none"].map(|key| is_there(&world, &photos, key));
    assert_eq!(left, [false, true, true]);
    assert_eq!(expire(&mut world, &photos), 0);
    // It was replaced by a delete marker, which has no tags and stays.
    pass(&mut world, DAY_MS);
    assert_eq!((expire(&mut world, &photos), expire(&mut world, &photos)), (1, 0));
}

/// Apply cannot open tags. So what the leader has compared counts only for these tags and these rules.
#[test]
fn tags_and_rules_that_have_changed_are_not_those_that_were_compared() {
    type Change = fn(&mut World, PrincipalId, &v1::CommandResult);
    let changes: [(Change, u64); 3] = [
        (|_, _, _| (), 1),
        (|world, ann, made| drop(world.ok(ann, tag(made, "kind=final,team=blue"))), 0),
        (
            |world, ann, _| {
                let tags = drafts_of("red");
                world.ok(ann, set(vec![v1::LifecycleRule { expire_days: 1, tags, ..rule("a") }]));
            },
            0,
        ),
    ];
    for (change, deleted) in changes {
        let (mut world, ann, photos) = world(Versioning::Off);
        let tags = drafts_of("blue");
        world.ok(ann, set(vec![v1::LifecycleRule { expire_days: 1, tags, ..rule("a") }]));
        let made = put(&mut world, ann, &photos, "a");
        world.ok(ann, tag(&made, "kind=draft,team=blue"));
        pass(&mut world, DAY_MS);
        let id = BucketId::from_slice(&photos).unwrap();
        let mut walk = LifecycleWalk::new(&world.kv, id).unwrap().unwrap();
        let versions = walk.step(&world.kv, &Clear).unwrap().versions;
        assert_eq!(versions.len(), 1);
        change(&mut world, ann, &made);
        let (bucket_id, rules_position) = (photos.clone(), walk.position);
        let c = v1::ExpireObjects { bucket_id, versions, rules_position, ..Default::default() };
        assert_eq!(world.ok(CLUSTER, Kind::ExpireObjects(c)).count, deleted);
    }
}

#[test]
fn only_who_manages_a_bucket_sets_its_rules() {
    let (mut world, ann, photos) = world(Versioning::Off);
    let bob = world.user("bob");
    let rules = || set(vec![v1::LifecycleRule { expire_days: 1, ..rule("a") }]);
    world.ok(ann, share("photos", bob, crate::authz::Actions::WRITE));
    world.fails(bob, rules(), ErrorCode::PermissionDenied);
    world.ok(ann, rules());
    let id = BucketId::from_slice(&photos).unwrap();
    assert_eq!(
        query::lifecycle(&world.kv, crate::authz::Authorized::system(id)).unwrap().unwrap().rules.len(),
        1
    );
    world.ok(ann, drop_bucket("photos"));
    assert_eq!(query::lifecycle(&world.kv, crate::authz::Authorized::system(id)).unwrap(), None);

    let mut old = World::at_level(RELEASE_0_4);
    let ann = old.user("ann");
    old.ok(ann, bucket("photos", 1, 0));
    old.fails(ann, rules(), ErrorCode::FailedPrecondition);
}
