//! Emptying the trash once destroyed the earlier versions of live files that had been renamed.

use bytes::Bytes;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, Versioning};
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{ErrorCode, FileId, PrincipalId};

use crate::query::{self, MovedMarkerSearch};
use crate::rules::features::{RELEASE_0_11, RELEASE_0_12};
use crate::testing::{World, bucket, delete, purge, put_inline, rename};

struct Case {
    world: World,
    ann: PrincipalId,
    id: Bytes,
}

impl Case {
    fn new(level: u32, versioning: Versioning) -> Self {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("photos", 3, 1_000_000)).created_id;
        let mut case = Self { world, ann, id };
        case.set(versioning);
        case
    }

    fn run(&mut self, kind: Kind) -> v1::CommandResult {
        self.world.ok(self.ann, kind)
    }

    fn set(&mut self, versioning: Versioning) {
        let versioning = versioning.into();
        self.run(Kind::SetBucket(v1::SetBucket { name: "photos".into(), versioning, ..Default::default() }));
    }

    fn put(&mut self, key: &str) -> u64 {
        self.run(put_inline(&self.id, key, b"content")).version
    }

    /// Onto a taken name, so that `a` keeps a version with and without versioning. Returns that version.
    fn move_away(&mut self) -> u64 {
        let [earlier, ..] = ["a", "a", "b"].map(|key| self.put(key));
        self.run(rename(&self.id, "a", "b"));
        earlier
    }

    /// Of `a`, as the service sends it.
    fn purge_deleted(&self) -> Kind {
        let marker = self.world.head(&self.id, "a").unwrap().version;
        let (bucket, mut below) = (self.world.bucket("photos"), marker + 1);
        let moved_marker = loop {
            match query::find_moved_marker(&self.world.kv, &bucket, "a", below).unwrap() {
                MovedMarkerSearch::Found(version) => break version,
                MovedMarkerSearch::Below(version) => below = version,
            }
        };
        let Kind::DeleteFile(c) = purge(&self.id, "a") else { unreachable!() };
        Kind::DeleteFile(v1::DeleteFile { if_marker: Some(marker), moved_marker, ..c })
    }

    /// The versions of `a` that have content.
    fn versions(&self) -> Vec<u64> {
        let Some(head) = self.world.head(&self.id, "a") else { return Vec::new() };
        let file = FileId::from_slice(&head.file_id).unwrap();
        let page = query::system::versions_page(&self.world.kv, file, None, 1000).unwrap();
        page.into_iter().filter(|(_, row)| !row.marker).map(|(version, _)| version).collect()
    }

    fn is_moved(&self) -> bool {
        self.world.head(&self.id, "a").is_some_and(|head| head.deleted && head.moved)
    }
}

#[test]
fn a_name_that_is_used_again_loses_only_what_came_after_the_move() {
    use Versioning::{Off, On, Suspended};
    for (before, after) in [(Off, Off), (On, On), (Off, On), (On, Suspended), (Suspended, Suspended)] {
        let mut case = Case::new(RELEASE_0_12, before);
        let earlier = case.move_away();
        let spared = case.versions();
        assert!(spared.contains(&earlier));
        case.run(case.purge_deleted());
        assert_eq!(case.versions(), spared);
        case.set(after);
        for _ in 0..2 {
            case.put("a");
            case.put("a");
            case.run(delete(&case.id, "a"));
            assert_eq!(case.run(case.purge_deleted()).count, 0);
            assert_eq!((case.versions(), case.is_moved()), (spared.clone(), true), "{before:?} {after:?}");
        }
    }
}

#[test]
fn a_long_history_from_level_11_is_searched_and_purged_in_steps() {
    let mut case = Case::new(RELEASE_0_11, Versioning::On);
    case.move_away();
    let spared = case.versions();
    for _ in 0..=MAX_CHUNKS_PER_BACKGROUND_COMMAND {
        case.put("a");
    }
    case.run(delete(&case.id, "a"));
    case.world.fails(case.ann, case.purge_deleted(), ErrorCode::FailedPrecondition);
    case.world.ok(case.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    assert_eq!((case.run(case.purge_deleted()).count, case.is_moved()), (1, false));
    assert_eq!((case.run(case.purge_deleted()).count, case.is_moved()), (0, true));
    assert_eq!(case.versions(), spared);
}

#[test]
fn a_marker_on_a_moved_one_is_moved_from_level_12() {
    for level in [RELEASE_0_11, RELEASE_0_12] {
        let mut case = Case::new(level, Versioning::On);
        case.move_away();
        let Kind::DeleteFile(c) = delete(&case.id, "a") else { unreachable!() };
        case.run(Kind::DeleteFile(v1::DeleteFile { mark_missing: true, ..c }));
        assert_eq!(case.is_moved(), level == RELEASE_0_12);
    }
}

#[test]
fn a_file_that_an_editor_has_saved_is_purged_whole() {
    for versioning in [Versioning::Off, Versioning::On] {
        let mut case = Case::new(RELEASE_0_12, versioning);
        case.put("a");
        let Kind::RenameFile(c) = rename(&case.id, "a", "a~") else { unreachable!() };
        case.run(Kind::RenameFile(v1::RenameFile { keep_shares: true, ..c }));
        case.put("a");
        case.run(delete(&case.id, "a~"));
        case.run(delete(&case.id, "a"));
        case.run(case.purge_deleted());
        assert_eq!(case.world.head(&case.id, "a"), None, "{versioning:?}");
    }
}

#[test]
fn a_file_that_was_moved_to_the_name_of_a_backup_keeps_its_versions() {
    let mut case = Case::new(RELEASE_0_12, Versioning::On);
    let versions = ["a", "a"].map(|key| case.put(key));
    case.run(rename(&case.id, "a", "a~"));
    case.put("a");
    case.run(delete(&case.id, "a"));
    case.run(case.purge_deleted());
    assert_eq!(case.versions(), [versions[1], versions[0]]);
}
