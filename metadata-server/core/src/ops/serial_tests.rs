//! Serials with versioning, in folders, in the feed and in lists. `model.rs` has random histories without versioning.

use dfs_proto::serials::of_history;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, FileChangeKind, Versioning};
use dfs_types::BucketId;

use super::access_list_tests::Case;
use super::edit_tests::{edit_of, marked};
use super::folder_move_tests::{advance, move_folder};
use crate::query::{self, ListParams, Listed};
use crate::rows;
use crate::rows::feed::FeedEntries;
use crate::rules::features::{RELEASE_0_11, RELEASE_0_12};
use crate::testing::*;

const MODES: [Versioning; 3] = [Versioning::Off, Versioning::On, Versioning::Suspended];

/// The bucket has the file `a`.
fn case(level: u32, versioning: Versioning) -> Case {
    let mut case = Case::at_level(level);
    let set = v1::SetBucket { name: "photos".into(), versioning: versioning.into(), ..Default::default() };
    case.world.ok(case.ann, Kind::SetBucket(set));
    case
}

fn put(case: &mut Case, key: &str) -> (u64, u64) {
    case.world.ok(case.ann, put_inline(&case.photos, key, b"x"));
    file(case, key)
}

/// An edit of `to`, by a put or by a rename.
fn edit(case: &mut Case, from: Option<&str>, to: &str, serial: u64) -> (u64, u64) {
    let facts = v1::EditFacts { serial, ..edit_of(&case.world, &case.photos, to) };
    let kind = match from {
        Some(from) => rename(&case.photos, from, to),
        None => put_inline(&case.photos, to, b"new"),
    };
    case.world.ok(case.ann, marked(kind, facts));
    file(case, to)
}

/// Serial and birth time.
fn file(case: &Case, key: &str) -> (u64, u64) {
    let head = case.world.head(&case.photos, key).unwrap();
    (head.serial(), head.born_unix_ms())
}

fn feed(case: &Case, after: u64) -> Vec<v1::FeedEntryRow> {
    let bucket = BucketId::from_slice(&case.photos).unwrap();
    let entries = rows::scan::<FeedEntries>(&case.world.kv, &bucket, Some(&(bucket, after)), 99).unwrap();
    entries.into_iter().map(|(_, entry)| entry).collect()
}

fn is_new(file: (u64, u64), before: (u64, u64)) -> bool {
    file.0 != before.0 && file.1 > before.1
}

#[test]
fn a_put_and_a_copy_begin_a_file_and_an_edit_continues_it() {
    for versioning in MODES {
        let mut case = case(RELEASE_0_12, versioning);
        let first = file(&case, "a");
        assert_eq!(edit(&mut case, None, "a", 0), first);
        let second = put(&mut case, "a");
        assert!(is_new(second, first));
        let head = case.world.head(&case.photos, "a").unwrap();
        for key in ["b", "a"] {
            let copied = case.world.ok(case.ann, copy(&head.file_id, head.version, &case.photos, key));
            assert!(is_new(file(&case, key), second));
            assert_eq!(copied.serial, file(&case, key).0);
        }
        let deleted = file(&case, "a");
        case.world.ok(case.ann, delete(&case.photos, "a"));
        assert_eq!(file(&case, "a"), deleted, "the marker");
        assert!(is_new(edit(&mut case, None, "a", 0), deleted));
    }
}

#[test]
fn a_seed_names_the_file_whatever_it_replaces() {
    for versioning in MODES {
        let mut case = case(RELEASE_0_12, versioning);
        let replaced = file(&case, "a");
        let seeded = edit(&mut case, None, "a", 77);
        assert!(seeded.0 == 77 && is_new(seeded, replaced));
        assert_eq!(edit(&mut case, None, "a", 77), seeded);
        put(&mut case, "staged");
        assert_eq!(edit(&mut case, Some("staged"), "a", 77), seeded);
        put(&mut case, "staged");
        assert_eq!(edit(&mut case, Some("staged"), "free", 78).0, 78);
    }
}

#[test]
fn a_save_has_the_serial_of_its_source() {
    for versioning in MODES {
        let mut case = case(RELEASE_0_12, versioning);
        let saved = put(&mut case, "a.tmp");
        assert_eq!(edit(&mut case, Some("a.tmp"), "a", 0), saved);
    }
}

#[test]
fn the_marker_and_both_changes_of_a_rename_have_the_serial() {
    for versioning in MODES {
        let mut case = case(RELEASE_0_12, versioning);
        put(&mut case, "taken");
        let moved = put(&mut case, "a");
        for (from, to) in [("a", "taken"), ("taken", "free")] {
            let before = case.world.position();
            assert_eq!(case.world.ok(case.ann, rename(&case.photos, from, to)).serial, moved.0);
            assert_eq!(file(&case, to), moved);
            let [entry] = &feed(&case, before)[..] else { panic!("one entry") };
            let changes: Vec<_> = entry.changes.iter().map(|one| (one.serial, one.born_unix_ms)).collect();
            assert_eq!((changes, entry.from_folder_bytes), (vec![moved; 2], 0));
        }
        assert!(case.world.head(&case.photos, "a").unwrap().moved);
        assert_eq!(file(&case, "a"), moved);
    }
}

#[test]
fn a_version_that_is_current_again_is_not_the_file_that_has_moved_on() {
    for level in [RELEASE_0_11, RELEASE_0_12] {
        let mut case = case(level, Versioning::On);
        put(&mut case, "a");
        raise(&mut case, level);
        let marker = case.world.ok(case.ann, rename(&case.photos, "a", "b")).version;
        case.world.ok(case.ann, delete_version(&case.photos, "a", marker));
        assert!(is_new(file(&case, "a"), file(&case, "b")));
    }
}

#[test]
fn the_files_of_a_folder_keep_their_serials_and_the_feed_has_both_prefixes() {
    for (versioning, is_paged) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let mut case = case(RELEASE_0_12, versioning);
        let names = ["", "x", "y/z"];
        let files = names.map(|name| put(&mut case, &format!("d/{name}")));
        let before = case.world.position();
        let (bucket_id, from, to) = (case.photos.clone(), "d/".into(), "far/e/".into());
        let at_once = Kind::RenamePrefix(v1::RenamePrefix { bucket_id, from, to, ..Default::default() });
        case.world.ok(case.ann, if is_paged { move_folder(&case.photos, "d/", "far/e/") } else { at_once });
        while advance(&mut case.world) {}
        assert_eq!(names.map(|name| file(&case, &format!("far/e/{name}"))), files);
        let mut folders = Vec::new();
        for entry in feed(&case, before) {
            let folder =
                |change: &v1::HeadChange| change.key[..entry.folder_bytes(change.kind()) as usize].to_owned();
            folders.extend(entry.changes.iter().map(folder));
        }
        assert_eq!(folders, ["d/", "d/", "d/", "far/e/", "far/e/", "far/e/"]);
    }
}

#[test]
fn a_common_prefix_has_the_serial_of_its_live_marker() {
    let mut case = case(RELEASE_0_12, Versioning::Off);
    let [marker, ..] = ["d/", "d/x", "e/x", "f/", "f/x"].map(|key| put(&mut case, key));
    case.world.ok(case.ann, delete(&case.photos, "f/"));
    for include_deleted in [false, true] {
        let params = ListParams { delimiter: "/", start_after: "a", include_deleted, ..Default::default() };
        let bucket = BucketId::from_slice(&case.photos).unwrap();
        let folder = |(prefix, marker_serial): (&str, u64)| Listed::CommonPrefix {
            prefix: prefix.into(),
            marker_serial,
        };
        let page = query::system::list(&case.world.kv, bucket, &params).unwrap();
        assert_eq!(page.entries, [("d/", marker.0), ("e/", 0), ("f/", 0)].map(folder));
    }
}

fn raise(case: &mut Case, from: u32) {
    if from < RELEASE_0_12 {
        case.world
            .ok(case.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    }
}

#[test]
fn level_11_stores_no_serial_and_its_files_keep_the_derived_one_afterwards() {
    for versioning in MODES {
        let mut case = case(RELEASE_0_11, versioning);
        edit(&mut case, None, "d/x", 77);
        let (bucket_id, from, to) = (case.photos.clone(), "d/".into(), "e/".into());
        case.world
            .ok(case.ann, Kind::RenamePrefix(v1::RenamePrefix { bucket_id, from, to, ..Default::default() }));
        assert_eq!(case.world.ok(case.ann, rename(&case.photos, "e/x", "a")).serial, 0);
        for entry in feed(&case, 0) {
            assert_eq!(
                entry.folder_bytes(FileChangeKind::Delete) + entry.folder_bytes(FileChangeKind::Put),
                0
            );
            assert!(entry.changes.iter().all(|change| (change.serial, change.born_unix_ms) == (0, 0)));
        }
        let head = case.world.head(&case.photos, "a").unwrap();
        assert_eq!((head.serial, head.born_unix_ms), (0, 0));

        raise(&mut case, RELEASE_0_11);
        let derived = (of_history(&head.file_id), head.created_unix_ms);
        assert_eq!(file(&case, "a"), derived);
        put(&mut case, "taken");
        case.world.ok(case.ann, rename(&case.photos, "a", "taken"));
        assert_eq!(edit(&mut case, None, "taken", 0), derived);
        assert!(is_new(put(&mut case, "a"), derived));
    }
}
