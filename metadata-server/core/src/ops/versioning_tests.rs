//! Buckets with versioning: which versions there are after each command, and what S3 sees of them. At the end random
//! histories are compared with a simple model.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::Versioning;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, ErrorCode, NULL_VERSION, PrincipalId};
use proptest::prelude::*;

use crate::authz::Action;
use crate::query::{self, ListParams, ListedVersion};
use crate::rows::Tail;
use crate::rows::heads::Heads;
use crate::rules::features::{RELEASE_0_4, RELEASE_0_5, RELEASE_0_13};
use crate::rules::usage::Account;
use crate::testing::*;

const KEEP_MS: u64 = 1000;

/// The bucket "photos" of ann, which keeps what is deleted for a while.
fn world() -> (World, PrincipalId, Bytes) {
    let mut world = World::at_level(RELEASE_0_5);
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 1, KEEP_MS)).created_id;
    (world, ann, photos)
}

fn set(versioning: Versioning) -> Kind {
    let versioning = versioning.into();
    Kind::SetBucket(v1::SetBucket { name: "photos".into(), versioning, ..Default::default() })
}

/// Deletes as S3 does, also if the file does not exist.
fn mark(bucket: &[u8], key: &str) -> Kind {
    let Kind::DeleteFile(c) = delete(bucket, key) else { unreachable!() };
    Kind::DeleteFile(v1::DeleteFile { mark_missing: true, ..c })
}

/// A version that S3 shows.
#[derive(Clone, Debug, PartialEq)]
struct Shown {
    version: u64,
    own_id: bool,
    marker: bool,
}

/// All that S3 shows, in pages of this length.
fn listed(world: &World, bucket: &[u8], limit: u32) -> BTreeMap<String, Vec<Shown>> {
    let bucket = BucketId::from_slice(bucket).unwrap();
    let (mut found, mut cursor) = (BTreeMap::<String, Vec<Shown>>::new(), String::new());
    loop {
        let params = ListParams { cursor: &cursor, limit, ..Default::default() };
        let page = query::system::bucket_versions(&world.kv, bucket, &params, None).unwrap();
        assert!(page.entries.len() <= limit as usize);
        for entry in page.entries {
            let ListedVersion::Version { key, version, row, current, .. } = entry else {
                unreachable!("no delimiter")
            };
            let of_key = found.entry(key).or_default();
            assert_eq!(current, of_key.is_empty(), "the newest one is current");
            of_key.push(Shown { version, own_id: row.own_id, marker: row.marker });
        }
        cursor = page.next_cursor;
        if cursor.is_empty() {
            return found;
        }
    }
}

/// Numbers of the versions of "a", the newest first. Those without an id of their own are 0, and those of delete markers are negative.
fn of_a(world: &World, bucket: &[u8]) -> Vec<i64> {
    let shown = |one: &Shown| {
        let number = if one.own_id { one.version as i64 } else { 0 };
        if one.marker { -number } else { number }
    };
    listed(world, bucket, 2).get("a").map_or_else(Vec::new, |all| all.iter().map(shown).collect())
}

fn number(result: &v1::CommandResult) -> i64 {
    assert!(result.own_id, "it has no id of its own");
    result.version as i64
}

/// `mc rb --force` destroyed all versions.
#[test]
fn what_an_s3_key_deletes_by_its_id_stays_in_the_trash() {
    for order in [[0, 1, 2, 3], [3, 2, 1, 0], [1, 3, 0, 2]] {
        let (mut world, ann, photos) = world();
        world.raise_to(RELEASE_0_13);
        let key = v1::PutS3Key {
            credential_id: fresh(),
            principal_id: ann.to_vec().into(),
            wrapped_secret: vec![7; 66].into(),
            ..Default::default()
        };
        let key = world.ok(ann, Kind::PutS3Key(key)).created_id;
        let by_key = |world: &mut World, version| {
            let (principal_id, kind) = (ann.to_vec().into(), Some(delete_version(&photos, "a", version)));
            let command =
                v1::Command { principal_id, credential_id: key.clone(), kind, ..Default::default() };
            world.command(command).error.map(|error| DfsError::from(error).code)
        };
        world.ok(ann, put_inline(&photos, "a", b"before"));
        world.ok(ann, set(Versioning::On));
        let [one, two] = [b"one", b"two"].map(|body| world.ok(ann, put_inline(&photos, "a", body)).version);
        let versions = [NULL_VERSION, one, two, world.ok(ann, delete(&photos, "a")).version];
        for expected in [None, Some(ErrorCode::NotFound)] {
            assert_eq!(order.map(|index| by_key(&mut world, versions[index])), [expected; 4]);
        }
        assert_eq!((of_a(&world, &photos).len(), world.counters().versions), (0, 3));
        world.ok(ann, delete_version(&photos, "a", one));
        assert_eq!(world.counters().versions, 2);
        world.tick(2 * KEEP_MS);
        world.expire_versions();
        assert_eq!(world.counters().versions, 0);
    }
}

#[test]
fn each_version_stays_until_it_is_deleted_by_its_number() {
    let (mut world, ann, photos) = world();
    world.ok(ann, put_inline(&photos, "a", b"before"));
    world.ok(ann, set(Versioning::On));
    let one = world.ok(ann, put_inline(&photos, "a", b"one"));
    let two = world.ok(ann, put_inline(&photos, "a", b"two"));
    assert_eq!(of_a(&world, &photos), [number(&two), number(&one), 0]);
    let gone = world.ok(ann, delete(&photos, "a"));
    assert!(gone.marker && world.head(&photos, "a").unwrap().deleted);
    world.tick(2 * KEEP_MS);
    world.expire_versions();
    assert_eq!(of_a(&world, &photos), [-number(&gone), number(&two), number(&one), 0]);
    assert_eq!(world.counters().files, 0);

    // Without the delete marker the file is there again, and without its newest version it has the one before.
    let undone = world.ok(ann, delete_version(&photos, "a", gone.version));
    assert!(undone.marker);
    assert_eq!((world.head(&photos, "a").unwrap().version, world.counters().files), (two.version, 1));
    assert!(!world.ok(ann, delete_version(&photos, "a", two.version)).marker);
    assert_eq!(world.head(&photos, "a").unwrap().version, one.version);
    world.ok(ann, delete_version(&photos, "a", NULL_VERSION));
    world.fails(ann, delete_version(&photos, "a", NULL_VERSION), ErrorCode::NotFound);
    assert_eq!(of_a(&world, &photos), [number(&one)]);
    world.ok(ann, delete_version(&photos, "a", one.version));
    let counters = world.counters();
    assert_eq!((counters.files, counters.versions, counters.manifests), (0, 0, 0));
    world.ok(ann, drop_bucket("photos"));
}

/// S3 deletes names that have nothing, and each time there is one more delete marker.
#[test]
fn only_s3_marks_a_missing_file_as_deleted() {
    let (mut world, ann, photos) = world();
    world.fails(ann, mark(&photos, "a"), ErrorCode::NotFound);
    world.ok(ann, set(Versioning::On));
    world.fails(ann, delete(&photos, "a"), ErrorCode::NotFound);
    let one = world.ok(ann, mark(&photos, "a"));
    let two = world.ok(ann, mark(&photos, "a"));
    world.fails(ann, delete(&photos, "a"), ErrorCode::NotFound);
    assert_eq!(of_a(&world, &photos), [-number(&two), -number(&one)]);
    world.fails(ann, drop_bucket("photos"), ErrorCode::BucketNotEmpty);
    let fresh = world.ok(ann, put_inline(&photos, "a", b"one"));
    assert_eq!(fresh.file_id, one.file_id);
    assert_eq!(of_a(&world, &photos), [number(&fresh), -number(&two), -number(&one)]);
}

#[test]
fn a_suspended_bucket_has_one_version_without_an_id() {
    let (mut world, ann, photos) = world();
    world.ok(ann, set(Versioning::On));
    let one = world.ok(ann, put_inline(&photos, "a", b"one"));
    world.ok(ann, set(Versioning::Suspended));
    assert!(!world.ok(ann, put_inline(&photos, "a", b"two")).own_id);
    assert_eq!(of_a(&world, &photos), [0, number(&one)]);
    world.ok(ann, put_inline(&photos, "a", b"three"));
    assert_eq!(of_a(&world, &photos), [0, number(&one)]);
    // What was replaced can be had back for a while.
    assert_eq!(world.counters().versions, 3);
    let gone = world.ok(ann, delete(&photos, "a"));
    assert_eq!((gone.marker, gone.own_id), (true, false));
    assert_eq!(of_a(&world, &photos), [0, number(&one)]);
    assert!(world.head(&photos, "a").unwrap().deleted);

    world.ok(ann, set(Versioning::On));
    let two = world.ok(ann, put_inline(&photos, "a", b"four"));
    assert_eq!(of_a(&world, &photos), [number(&two), 0, number(&one)]);
    // It is in the middle now, and a write without an id still replaces it.
    world.ok(ann, set(Versioning::Suspended));
    world.ok(ann, put_inline(&photos, "a", b"five"));
    assert_eq!(of_a(&world, &photos), [0, number(&two), number(&one)]);
    // None of those that are kept for a while comes back by itself.
    for version in [one.version, two.version, NULL_VERSION] {
        world.ok(ann, delete_version(&photos, "a", version));
    }
    assert!(of_a(&world, &photos).is_empty() && world.head(&photos, "a").unwrap().deleted);
    world.tick(KEEP_MS);
    world.expire_versions();
    assert_eq!((world.head(&photos, "a"), world.counters().versions), (None, 0));
}

#[test]
fn versioning_is_not_turned_off_while_there_are_files() {
    let (mut world, ann, photos) = world();
    world.ok(ann, set(Versioning::Off));
    world.ok(ann, set(Versioning::On));
    let gone = world.ok(ann, mark(&photos, "a"));
    world.fails(ann, set(Versioning::Off), ErrorCode::FailedPrecondition);
    world.ok(ann, delete_version(&photos, "a", gone.version));
    world.ok(ann, set(Versioning::Off));
    world.ok(ann, put_inline(&photos, "a", b"one"));
    world.ok(ann, put_inline(&photos, "a", b"two"));
    assert_eq!(of_a(&world, &photos), [0]);
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, crate::authz::Actions::WRITE));
    world.fails(bob, set(Versioning::On), ErrorCode::PermissionDenied);
}

/// Where S3 shows no versions, the one that it calls `null` is the file.
#[test]
fn without_versioning_null_is_the_file_itself() {
    let (mut world, ann, photos) = world();
    let put = world.ok(ann, put_inline(&photos, "a", b"one"));
    let path = "/photos/a".parse().unwrap();
    let viewer = world.viewer(ann);
    let found = query::find_by_path(&world.kv, &viewer, &path, Some(NULL_VERSION), Action::Read).unwrap();
    assert_eq!((found.version, found.current, found.version_id()), (put.version, true, String::new()));
    let bob = world.user("bob");
    world.ok(ann, share("photos", bob, crate::authz::Actions::WRITE));
    let gone = world.ok(bob, delete_version(&photos, "a", NULL_VERSION));
    assert!(!gone.marker && world.head(&photos, "a").unwrap().deleted);
    assert_eq!(world.counters().versions, 1, "it is kept for a while");
}

/// Members of release 0.4 apply the same log until the level is raised, and do not know any of this.
#[test]
fn below_level_5_there_is_no_versioning() {
    let mut world = World::at_level(RELEASE_0_4);
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 1, KEEP_MS)).created_id;
    world.fails(ann, set(Versioning::On), ErrorCode::FailedPrecondition);
    let Kind::PutBucket(c) = bucket("other", 1, 0) else { unreachable!() };
    let versioned = v1::PutBucket { versioning: Versioning::On.into(), ..c };
    world.fails(ann, Kind::PutBucket(versioned), ErrorCode::FailedPrecondition);
    world.ok(ann, put_inline(&photos, "a", b"one"));
    world.fails(ann, delete_version(&photos, "a", NULL_VERSION), ErrorCode::NotFound);
    world.fails(ann, mark(&photos, "b"), ErrorCode::NotFound);
}

#[test]
fn past_versions_count_for_the_quota_and_deletions_are_always_possible() {
    let (mut world, ann, photos) = world();
    world.ok(ann, set(Versioning::On));
    let account = Account::Bucket(BucketId::from_slice(&photos).unwrap());
    let admin = world.admin;
    world.ok(admin, set_quota(account, Some(10), Some(2)));
    let stored = |world: &World| {
        let usage = query::bucket_usage(
            &world.kv,
            crate::authz::Authorized::system(BucketId::from_slice(&photos).unwrap()),
        )
        .unwrap();
        let stored = usage.unwrap().stored.unwrap();
        (stored.bytes, stored.files)
    };
    let one = world.ok(ann, put_inline(&photos, "a", b"12345"));
    world.fails(ann, put_inline(&photos, "a", b"123456"), ErrorCode::QuotaExceeded);
    world.ok(ann, put_inline(&photos, "a", b"12345"));
    assert_eq!(stored(&world), (10, 2));
    world.fails(ann, put_inline(&photos, "a", b""), ErrorCode::QuotaExceeded);
    world.ok(ann, delete(&photos, "a"));
    assert_eq!(stored(&world), (10, 3));
    // Delete markers of names that never had a file could fill the cluster.
    world.fails(ann, mark(&photos, "a"), ErrorCode::QuotaExceeded);
    world.fails(ann, mark(&photos, "b"), ErrorCode::QuotaExceeded);
    world.ok(ann, delete_version(&photos, "a", one.version));
    assert_eq!(stored(&world), (5, 2));
    world.ok(ann, purge(&photos, "a"));
    world.release_all();
    assert_eq!((stored(&world), world.counters().versions), ((0, 0), 0));
}

/// S3 names versions by key and number. A renamed file took them along.
#[test]
fn a_rename_leaves_all_versions_where_s3_shows_them() {
    let (mut world, ann, photos) = world();
    world.ok(ann, set(Versioning::On));
    let one = world.ok(ann, put_inline(&photos, "a", b"one"));
    let two = world.ok(ann, put_inline(&photos, "a", b"two"));
    for to in ["b", "b"] {
        let moved = world.ok(ann, rename(&photos, "a", to));
        assert_ne!(moved.file_id, one.file_id);
        assert_eq!(world.head(&photos, to).unwrap().version, moved.version);
        assert_eq!(of_a(&world, &photos), [-number(&moved), number(&two), number(&one)]);
        assert_eq!(world.counters().files, 1);
        world.ok(ann, delete_version(&photos, "a", moved.version));
    }
    assert_eq!(listed(&world, &photos, 9)["b"].len(), 2);
}

/// A gateway looks first, and then purges what is only kept for a while. A file that came and went in between lost its
/// history.
#[test]
fn a_purge_can_spare_what_stays() {
    let (mut world, ann, photos) = world();
    let only_kept = |key: &str| {
        let Kind::DeleteFile(c) = purge(&photos, key) else { unreachable!() };
        Kind::DeleteFile(v1::DeleteFile { only_kept: true, if_version: Some(0), ..c })
    };
    for key in ["a", "b"] {
        world.ok(ann, put_inline(&photos, key, b"one"));
        world.ok(ann, delete(&photos, key));
    }
    world.ok(ann, set(Versioning::On));
    world.ok(ann, put_inline(&photos, "b", b"two"));
    world.ok(ann, delete(&photos, "b"));
    world.ok(ann, only_kept("a"));
    world.fails(ann, only_kept("b"), ErrorCode::VersionMismatch);
    assert_eq!(world.head(&photos, "a"), None);
    assert_eq!(listed(&world, &photos, 9)["b"].len(), 2);
    world.ok(ann, purge(&photos, "b"));
    world.release_all();
    world.ok(ann, drop_bucket("photos"));
}

#[test]
fn deletions_have_no_content_to_read_or_copy() {
    let (mut world, ann, photos) = world();
    world.ok(ann, set(Versioning::On));
    world.ok(ann, put_inline(&photos, "a", b"one"));
    let gone = world.ok(ann, delete(&photos, "a"));
    world.ok(ann, put_inline(&photos, "a", b"two"));
    world.fails(ann, copy(&gone.file_id, gone.version, &photos, "b"), ErrorCode::NotFound);
    let path = "/photos/a".parse().unwrap();
    let viewer = world.viewer(ann);
    let found = query::find_by_path(&world.kv, &viewer, &path, Some(gone.version), Action::Read).unwrap();
    assert!(found.row.is_none() && !found.current);
    assert_eq!(found.version_id(), gone.version.to_string());
    let history = query::history(&world.kv, &world.viewer(world.admin), &found, None, 9).unwrap();
    assert_eq!(history.iter().map(|one| one.row.is_none()).collect::<Vec<_>>(), [false, true, false]);
    // Stored files get another number of copies, and delete markers have none.
    world.ok(ann, set_bucket("photos", 2));
    world.convert_all();
}

#[test]
fn folders_are_folded_and_pages_begin_anywhere() {
    let (mut world, ann, photos) = world();
    world.ok(ann, put_inline(&photos, "hidden/a", b"one"));
    world.ok(ann, delete(&photos, "hidden/a"));
    world.ok(ann, set(Versioning::On));
    let mut of_b = Vec::new();
    for key in ["a/1", "a/2", "b", "b", "b", "c/1"] {
        let put = world.ok(ann, put_inline(&photos, key, b"one"));
        if key == "b" {
            of_b.insert(0, put.version);
        }
    }
    world.ok(ann, delete(&photos, "c/1"));
    let bucket = BucketId::from_slice(&photos).unwrap();
    let page = |params: &ListParams<'_>, after| {
        let page = query::system::bucket_versions(&world.kv, bucket, params, after).unwrap();
        let word = |entry: &ListedVersion| match entry {
            ListedVersion::Version { key, version, .. } => {
                format!("{key}{}", of_b.iter().position(|known| known == version).unwrap_or(9))
            }
            ListedVersion::CommonPrefix(prefix) => prefix.clone(),
        };
        (page.entries.iter().map(word).collect::<Vec<_>>().join(" "), page.next_cursor)
    };
    let folded = ListParams { delimiter: "/", ..Default::default() };
    assert_eq!(page(&folded, None), ("a/ b0 b1 b2 c/".to_owned(), String::new()));
    let (mut words, mut cursor) = (Vec::new(), String::new());
    for _ in 0..5 {
        let (word, next) = page(&ListParams { cursor: &cursor, limit: 1, ..folded.clone() }, None);
        words.push(word);
        cursor = next;
    }
    assert_eq!((words.join(" ").as_str(), cursor.as_str()), ("a/ b0 b1 b2 c/", ""));
    let after = |start_after| ListParams { start_after, ..folded.clone() };
    assert_eq!(page(&after("b"), Some(of_b[1])).0, "b2 c/");
    assert_eq!(page(&after("b"), None).0, "c/");
    // It has none, so nobody knows where it was.
    assert_eq!(page(&after("b"), Some(NULL_VERSION)).0, "c/");
    let under = ListParams { prefix: "c/", ..folded.clone() };
    assert_eq!(page(&under, None).0, "c/19 c/19");
    for cursor in ["x.01", "7.0161ff", "7."] {
        let params = ListParams { cursor, ..Default::default() };
        let error = query::system::bucket_versions(&world.kv, bucket, &params, None).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidArgument, "{cursor}");
    }
}

/// If a page ended with it, there was an error instead of the next page.
#[test]
fn a_name_that_cannot_be_read_hides_no_versions_of_others() {
    let (mut world, ann, photos) = world();
    world.ok(ann, set(Versioning::On));
    for key in ["a", "b", "c"] {
        world.ok(ann, put_inline(&photos, key, b"one"));
    }
    let name = (BucketId::from_slice(&photos).unwrap(), Tail("b".to_owned()));
    world.plant::<Heads>(&name, Some(b"\x07"));
    assert_eq!(listed(&world, &photos, 1).into_keys().collect::<Vec<_>>(), ["a", "b", "c"]);
}

#[derive(Clone, Debug)]
enum Op {
    Put(u8),
    Delete { key: u8, as_s3: bool },
    DropVersion { key: u8, nth: usize },
    DropNull(u8),
    Purge(u8),
    Rename(u8, u8),
    Copy(u8, u8),
    Set(Versioning),
    Expire(u64),
    Release(u32),
}

fn op() -> impl Strategy<Value = Op> {
    let key = || 0u8..3;
    prop_oneof![
        5 => key().prop_map(Op::Put),
        4 => (key(), any::<bool>()).prop_map(|(key, as_s3)| Op::Delete { key, as_s3 }),
        4 => (key(), 0usize..4).prop_map(|(key, nth)| Op::DropVersion { key, nth }),
        1 => key().prop_map(Op::DropNull),
        1 => key().prop_map(Op::Purge),
        2 => (key(), key()).prop_map(|(from, to)| Op::Rename(from, to)),
        2 => (key(), key()).prop_map(|(from, to)| Op::Copy(from, to)),
        1 => Just(Op::Set(Versioning::On)),
        1 => Just(Op::Set(Versioning::Suspended)),
        1 => (1u64..900).prop_map(Op::Expire),
        1 => (1u32..9).prop_map(Op::Release),
    ]
}

/// What S3 should show: for each key its versions, the newest first.
struct Model {
    versions: BTreeMap<String, Vec<Shown>>,
    versioning: Versioning,
}

impl Model {
    fn of(&self, key: &str) -> &[Shown] {
        self.versions.get(key).map_or(&[][..], Vec::as_slice)
    }

    fn has_file(&self, key: &str) -> bool {
        self.of(key).first().is_some_and(|newest| !newest.marker)
    }

    /// A new version, which can be a delete marker.
    fn add(&mut self, key: &str, version: u64, marker: bool) {
        let own_id = self.versioning == Versioning::On;
        let all = self.versions.entry(key.to_owned()).or_default();
        // There is one `null` at most.
        all.retain(|one| own_id || one.own_id);
        all.insert(0, Shown { version, own_id, marker });
    }

    fn delete(&mut self, key: &str, version: u64) {
        if self.versioning == Versioning::Off {
            self.versions.remove(key);
        } else {
            self.add(key, version, true);
        }
    }
}

struct Run {
    world: World,
    ann: PrincipalId,
    photos: Bytes,
    model: Model,
}

fn name(key: u8) -> String {
    format!("k{key}")
}

impl Run {
    fn new() -> Self {
        let (mut world, ann, photos) = world();
        world.node("n1", "a");
        let model = Model { versions: BTreeMap::new(), versioning: Versioning::Off };
        Self { world, ann, photos, model }
    }

    /// The result, or None if there was nothing to do it with.
    fn found(&mut self, kind: Kind, expected: bool) -> Option<v1::CommandResult> {
        let result = self.world.run(self.ann, kind);
        let code = result.error.clone().map(|error| DfsError::from(error).code);
        assert_eq!(code, (!expected).then_some(ErrorCode::NotFound));
        expected.then_some(result)
    }

    fn step(&mut self, op: &Op) {
        let photos = self.photos.clone();
        let is_off = self.model.versioning == Versioning::Off;
        match op {
            Op::Put(key) => {
                let key = name(*key);
                let kind = if self.model.of(&key).len() % 3 == 1 {
                    // All of these have the same chunk, so its references have to be right.
                    let upload = self.world.upload_at(self.ann, &photos, &key, &[1], &["n1"], 1, false);
                    commit(&upload, 1)
                } else {
                    put_inline(&photos, &key, b"x")
                };
                let put = self.world.ok(self.ann, kind);
                self.model.add(&key, put.version, false);
            }
            Op::Delete { key, as_s3 } => {
                let key = name(*key);
                let kind = if *as_s3 { mark(&photos, &key) } else { delete(&photos, &key) };
                let expected = self.model.has_file(&key) || (*as_s3 && !is_off);
                if let Some(gone) = self.found(kind, expected) {
                    self.model.delete(&key, gone.version);
                }
            }
            // Without versioning this brings back what was kept, which the model does not know.
            Op::DropVersion { key, nth } if !is_off => {
                let key = name(*key);
                let Some(one) = self.model.of(&key).get(*nth).cloned() else { return };
                let dropped = self.world.ok(self.ann, delete_version(&photos, &key, one.version));
                assert_eq!((dropped.own_id, dropped.marker), (one.own_id, one.marker));
                self.model.versions.get_mut(&key).unwrap().remove(*nth);
            }
            Op::DropNull(key) if !is_off => {
                let key = name(*key);
                let place = self.model.of(&key).iter().position(|one| !one.own_id);
                self.found(delete_version(&photos, &key, NULL_VERSION), place.is_some());
                if let Some(place) = place {
                    self.model.versions.get_mut(&key).unwrap().remove(place);
                }
            }
            Op::DropVersion { .. } | Op::DropNull(_) => {}
            Op::Purge(key) => {
                // A deleted file that is kept can be purged too.
                let expected = self.world.head(&photos, &name(*key)).is_some();
                self.found(purge(&photos, &name(*key)), expected);
                self.model.versions.remove(&name(*key));
            }
            Op::Rename(from, to) => {
                let (from, to) = (name(*from), name(*to));
                let expected = self.model.has_file(&from);
                let moved = self.found(rename(&photos, &from, &to), expected);
                if let Some(moved) = moved.filter(|_| from != to) {
                    self.model.add(&to, moved.version, false);
                    self.model.delete(&from, moved.version);
                }
            }
            Op::Copy(from, to) => {
                let (from, to) = (name(*from), name(*to));
                if self.model.has_file(&from) {
                    let head = self.world.head(&photos, &from).unwrap();
                    let copied = self.world.ok(self.ann, copy(&head.file_id, head.version, &photos, &to));
                    self.model.add(&to, copied.version, false);
                }
            }
            Op::Set(versioning) => {
                self.world.ok(self.ann, set(*versioning));
                self.model.versioning = *versioning;
            }
            Op::Expire(millis) => {
                self.world.tick(*millis);
                self.world.expire_versions();
            }
            Op::Release(count) => {
                let release = v1::ReleaseReferences { count: *count };
                self.world.ok(CLUSTER, Kind::ReleaseReferences(release));
            }
        }
    }

    fn compare(&self, limit: u32) {
        let mut expected = self.model.versions.clone();
        expected.retain(|_, all| !all.is_empty());
        assert_eq!(listed(&self.world, &self.photos, limit), expected);
        let viewer = self.world.viewer(self.ann);
        for (key, all) in &expected {
            let path = format!("/photos/{key}").parse().unwrap();
            let find = |version| query::find_by_path(&self.world.kv, &viewer, &path, version, Action::Read);
            assert_eq!(find(None).unwrap().version, all[0].version);
            for one in all {
                let found = find(Some(one.version)).unwrap();
                assert_eq!((found.row.is_none(), found.version), (one.marker, one.version));
            }
            let null = all.iter().find(|one| !one.own_id).map(|one| one.version);
            assert_eq!(find(Some(NULL_VERSION)).ok().map(|found| found.version), null);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, max_shrink_iters: 2000, ..ProptestConfig::default() })]

    #[test]
    fn random_histories_show_what_s3_would(ops in prop::collection::vec(op(), 1..50), limit in 1u32..5) {
        let mut run = Run::new();
        for op in &ops {
            run.step(op);
            run.compare(limit);
        }
        // Nothing is left once all versions are deleted and what was kept has expired.
        run.step(&Op::Set(Versioning::On));
        for (key, all) in std::mem::take(&mut run.model.versions) {
            for one in all {
                run.world.ok(run.ann, delete_version(&run.photos, &key, one.version));
            }
        }
        run.world.release_all();
        run.world.tick(2 * KEEP_MS);
        run.world.expire_versions();
        run.world.release_all();
        while run.world.purge_trash() > 0 {}
        let counters = run.world.counters();
        prop_assert_eq!((counters.files, counters.versions, counters.manifests, counters.chunks), (0, 0, 0, 0));
        run.world.ok(run.ann, drop_bucket("photos"));
    }
}
