//! A bucket is deleted together with its trash: what still refuses, and what happens to the rows that outlive it.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{PolicyTest, Versioning};
use dfs_types::{BucketId, ErrorCode, FileId, PrincipalId};

use super::policy_tests::{only_if, policy, statement};
use crate::apply::{ENTRY_FORMAT, apply_entry};
use crate::authz::policies::SECURE_TRANSPORT;
use crate::authz::{AccessRequest, Action, Actions, EVERYONE, authorize};
use crate::query;
use crate::rows;
use crate::rows::dropping::Dropping;
use crate::rows::heads::Heads;
use crate::rows::usage::BucketUsage;
use crate::rules::features::{RELEASE_0_11, RELEASE_0_12};
use crate::testing::*;

const KEEP_MS: u64 = 1000;

/// Ann's bucket "photos", whose trash has "a" in three versions, and "b" and "c" in one.
struct Trashed {
    world: World,
    ann: PrincipalId,
    photos: Bytes,
}

impl Trashed {
    fn new() -> Self {
        Self::at_level(RELEASE_0_12)
    }

    fn at_level(level: u32) -> Self {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 1, KEEP_MS)).created_id;
        for key in ["a", "a", "a", "b", "c"] {
            world.ok(ann, put_inline(&photos, key, b"one"));
        }
        for key in ["a", "b", "c"] {
            world.ok(ann, delete(&photos, key));
        }
        Self { world, ann, photos }
    }

    fn run(&mut self, kind: Kind) -> v1::CommandResult {
        self.world.ok(self.ann, kind)
    }

    fn refuses(&mut self, caller: PrincipalId, kind: Kind, why: &str) {
        let error = self.world.fails(caller, kind, ErrorCode::BucketNotEmpty);
        assert!(error.message.contains(why), "{error}");
    }

    fn release(&mut self, count: u32) -> u64 {
        self.world.ok(CLUSTER, Kind::ReleaseReferences(v1::ReleaseReferences { count })).count
    }

    fn names(&self) -> usize {
        rows::scan::<Heads>(&self.world.kv, &(), None, usize::MAX).unwrap().len()
    }

    fn set_versioning(&mut self) {
        let (name, versioning) = ("photos".into(), Versioning::On.into());
        self.run(Kind::SetBucket(v1::SetBucket { name, versioning, ..Default::default() }));
    }
}

fn with_trash() -> Kind {
    drop_bucket_with_trash("photos")
}

#[test]
fn the_name_and_the_key_go_at_once_and_the_rows_in_bounded_steps() {
    for step in [1, 2, 3, 5] {
        let mut case = Trashed::new();
        let dropped = case.run(with_trash()).position;
        assert_eq!(query::to_erase(&case.world.kv).unwrap().soon.0, dropped);
        assert_eq!((case.world.counters().buckets, case.names()), (0, 3));
        let mut versions = 5u64;
        while case.release(step) > 0 {
            versions = versions.saturating_sub(step.into());
            assert_eq!(case.world.counters().versions, versions);
        }
        assert_eq!(
            (case.names(), case.world.counters().manifests, case.world.counters().dropping),
            (0, 0, 0)
        );
    }
}

#[test]
fn a_purge_holds_up_no_other_work() {
    let mut case = Trashed::new();
    let other = case.run(bucket("other", 1, KEEP_MS)).created_id;
    case.run(put_inline(&other, "x", b"two"));
    case.run(delete(&other, "x"));
    case.run(with_trash());
    case.run(drop_bucket_with_trash("other"));
    let first = |case: &Trashed| rows::first::<Dropping>(&case.world.kv, &()).unwrap().unwrap().1.id;
    assert_eq!(first(&case), case.photos);
    case.release(1);
    assert_eq!(first(&case), other);
    case.world.release_all();
    assert_eq!((case.names(), case.world.counters().dropping), (0, 0));
}

#[test]
fn a_file_refuses_also_if_the_usage_of_its_bucket_is_lost() {
    let mut case = Trashed::new();
    case.run(put_inline(&case.photos.clone(), "z", b"live"));
    case.world.plant::<BucketUsage>(&BucketId::from_slice(&case.photos).unwrap(), None);
    // Not through the world, which checks the invariants.
    let principal_id = case.ann.to_vec().into();
    let command = v1::Command { principal_id, kind: Some(with_trash()), ..Default::default() };
    let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command] };
    let applied = apply_entry(&case.world.kv, case.world.log_index + 1, &entry).unwrap();
    let refusal = applied.results[0].error.clone().expect("the bucket has a file");
    assert!(refusal.message.contains("still has files"), "{refusal:?}");
}

#[test]
fn a_trash_stays_unless_the_caller_gives_it_up_at_level_12() {
    let mut case = Trashed::new();
    case.refuses(case.ann, drop_bucket("photos"), "purge them first");

    let mut older = Trashed::at_level(RELEASE_0_11);
    let [plain, asked] = [drop_bucket("photos"), with_trash()]
        .map(|kind| older.world.fails(older.ann, kind, ErrorCode::BucketNotEmpty).message);
    assert_eq!(plain, asked, "members of level 11 do not know the field");
    let admin = older.world.admin;
    older.world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    older.run(with_trash());
}

#[test]
fn a_file_behind_the_trash_refuses_also_if_it_is_restored_or_empty() {
    let mut case = Trashed::new();
    let (ann, photos) = (case.ann, case.photos.clone());
    let written = case.run(put_inline(&photos, "z", b""));
    case.refuses(ann, with_trash(), "still has files");
    case.run(delete(&photos, "z"));
    case.run(copy(&written.file_id, written.version, &photos, "z"));
    case.refuses(ann, with_trash(), "still has files");
    case.run(delete(&photos, "z"));
    case.run(with_trash());
    case.world.fails(ann, put_inline(&photos, "z", b"late"), ErrorCode::BucketNotFound);
    let other = case.run(bucket("other", 1, 0)).created_id;
    case.world.fails(ann, copy(&written.file_id, written.version, &other, "z"), ErrorCode::NotFound);
}

#[test]
fn past_versions_delete_markers_and_locks_refuse() {
    let mut case = Trashed::new();
    let (ann, photos) = (case.ann, case.photos.clone());
    case.set_versioning();
    let object_lock = Some(v1::ObjectLock::default());
    case.run(Kind::SetBucket(v1::SetBucket { name: "photos".into(), object_lock, ..Default::default() }));
    let written = case.run(put_inline(&photos, "z", b"one"));
    let hold = |legal_hold| {
        let (file_id, version) = (written.file_id.clone(), written.version);
        Kind::SetLock(v1::SetLock { file_id, version, legal_hold: Some(legal_hold), ..Default::default() })
    };
    case.run(hold(true));
    let marker = case.run(delete(&photos, "z")).version;
    case.refuses(case.world.admin, with_trash(), "past versions");
    case.run(hold(false));
    case.refuses(ann, with_trash(), "past versions");
    case.run(delete_version(&photos, "z", written.version));
    case.refuses(ann, with_trash(), "delete markers");
    case.run(delete_version(&photos, "z", marker));
    case.run(with_trash());
}

#[test]
fn what_was_deleted_after_the_caller_looked_stays() {
    let mut case = Trashed::new();
    let since = |unchanged_since| {
        Kind::DropBucket(v1::DropBucket { name: "photos".into(), purge_trash: true, unchanged_since })
    };
    let (seen, photos) = (case.world.position(), case.photos.clone());
    case.run(put_inline(&photos, "z", b"one"));
    let deleted = case.run(delete(&photos, "z")).position;
    case.refuses(case.ann, since(seen), "has changed");
    case.run(since(deleted));
}

#[test]
fn only_a_caller_who_may_purge_every_key_gives_up_the_trash() {
    let mut case = Trashed::new();
    let (ann, bob) = (case.ann, case.world.user("bob"));
    let actions = Actions::WRITE.with(Action::Manage);
    assert!(!actions.has(Action::History));
    case.run(share("photos", bob, actions));
    case.refuses(bob, with_trash(), "may not purge");

    let forbids = statement(true, EVERYONE, "s3:deleteobjectversion", "photos/b");
    case.run(policy(vec![forbids.clone()]));
    case.refuses(ann, with_trash(), "may not purge");
    let without_tls = only_if(forbids, SECURE_TRANSPORT, PolicyTest::Equals, "false");
    case.run(policy(vec![without_tls, statement(true, bob, "s3:*", "photos/*")]));
    case.run(with_trash());
}

#[test]
fn an_open_import_keeps_its_trash() {
    let case = Trashed::new();
    let import = Some(v1::BucketImport { credential_id: fresh(), ..Default::default() });
    let (viewer, plain) = (case.world.viewer(case.ann), case.world.bucket("photos"));
    let allowed = [v1::BucketRow { import, ..plain.clone() }, plain]
        .map(|row| authorize(&case.world.kv, &viewer, AccessRequest::PurgeTrash(&row)).unwrap().is_allowed());
    assert_eq!(allowed, [false, true]);
}

#[test]
fn a_new_bucket_of_the_name_sees_nothing_and_keeps_shared_chunks() {
    let mut case = Trashed::new();
    let (ann, old) = (case.ann, case.photos.clone());
    let nodes = ["n1", "n2", "n3"];
    nodes.iter().for_each(|name| case.world.node(name, name));
    let file = case.world.file(ann, &old, "z", &[1, 2], &nodes);
    case.run(delete(&old, "z"));
    let open = case.world.upload(ann, &old, "late", &[3], &nodes);
    case.run(with_trash());

    let new = case.run(bucket("photos", 3, KEEP_MS)).created_id;
    case.world.fails(ann, commit(&open, 1), ErrorCode::BucketNotFound);
    let (viewer, file) = (case.world.viewer(ann), FileId::from_slice(&file.file_id).unwrap());
    let found = query::find_by_id(&case.world.kv, &viewer, file, None, Action::History);
    assert_eq!(found.err().map(|error| error.code), Some(ErrorCode::NotFound));
    case.release(2);
    assert_eq!(case.world.head(&new, "z"), None);
    case.world.file(ann, &new, "z", &[1], &nodes);
    case.run(put_inline(&new, "b", b"two"));
    case.run(delete(&new, "b"));
    case.world.release_all();

    assert_eq!((case.names(), case.world.counters().versions), (2, 2));
    assert_eq!([1, 2].map(|n| case.world.chunk(ann, n).unwrap().wanted), [3, 0]);
    let usage = query::owner_usage(&case.world.kv, ann).unwrap().unwrap();
    assert_eq!([usage.stored, usage.kept].map(|amount| amount.unwrap_or_default().files), [1, 1]);
}

#[test]
fn the_purge_outlasts_the_owner_and_shares_its_work_with_expiry() {
    let mut case = Trashed::new();
    case.run(with_trash());
    case.release(1);
    let (admin, principal_id) = (case.world.admin, case.ann.to_vec().into());
    case.world.ok(admin, Kind::RemovePrincipal(v1::RemovePrincipal { principal_id }));
    case.release(2);
    case.world.tick(KEEP_MS);
    case.world.expire_versions();
    assert_eq!(case.names(), 0);
    case.world.release_all();
    assert_eq!((case.world.counters().versions, case.world.counters().dropping), (0, 0));
}
