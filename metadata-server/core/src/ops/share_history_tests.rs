//! A bound grant sees history only from its own beginning, and a move is not a deletion.

use dfs_proto::v1::Versioning;
use dfs_types::{ErrorCode, PrincipalId};

use super::share_testing::Team;
use crate::authz::{Action, Actions};
use crate::query;
use crate::testing::*;

const NOTHING: [&str; 0] = [];

fn former(team: &Team, who: PrincipalId, prefix: &str) -> Vec<String> {
    let (kv, viewer) = (&team.world.kv, team.world.viewer(who));
    let listing = query::listing(kv, &viewer, "photos", prefix, Action::History).unwrap();
    listing.former_folders(kv, &viewer).unwrap().into_iter().map(|rename| rename.from).collect()
}

/// The colleague restored the old files from the trash of the new, empty folder.
#[test]
fn an_editor_does_not_read_what_the_owner_moved_away_before() {
    let mut team = Team::new().with_versioning(Versioning::On);
    let (bob, old) = (team.bob, team.put("Current/plan", 1));
    team.rename("Current/", "2026/", false);
    team.put("Current/", 0);
    team.grant("Current/", bob, Actions::EDIT);
    assert_eq!(team.deleted(bob, "Current/", false), NOTHING);
    assert_eq!(team.listed_versions(bob, "Current/"), [0]);
    let viewer = team.world.viewer(bob);
    let path = "/photos/Current/plan".parse().unwrap();
    assert!(query::find_by_path(&team.world.kv, &viewer, &path, None, Action::Read).is_err());
    assert_eq!(team.reads_version(&viewer, &old.file_id, old.version), Err(ErrorCode::NotFound));
    team.world.fails(bob, copy(&old.file_id, old.version, &team.photos, "Current/mine"), ErrorCode::NotFound);
    let feed = query::change_feed(&team.world.kv, &viewer, "photos", "Current/").unwrap();
    assert_eq!(
        feed.page(&team.world.kv, Some(old.position - 1), 9).unwrap_err().code,
        ErrorCode::CursorExpired
    );

    let new = team.world.ok(bob, put_inline(&team.photos, "Current/plan", b"22"));
    team.delete("Current/plan");
    assert_eq!(team.deleted(bob, "Current/", true), ["Current/plan"]);
    assert_eq!(
        (team.history(bob, "Current/plan"), team.history(team.ann, "Current/plan")),
        (vec![2], vec![2, 1])
    );
    team.world.ok(bob, copy(&new.file_id, new.version, &team.photos, "Current/plan"));
}

#[test]
fn a_file_that_is_moved_in_brings_no_drafts() {
    let mut team = Team::new();
    team.put("team/", 0);
    team.grant("team/", team.bob, Actions::EDIT);
    for (from, to, key) in [("draft", "team/final", "team/final"), ("drafts/", "team/all/", "team/all/x")] {
        let private = if from.ends_with('/') { "drafts/x" } else { from };
        team.put(private, 1);
        team.put(private, 2);
        team.rename(from, to, false);
        team.put(key, 3);
        assert_eq!((team.history(team.bob, key), team.history(team.ann, key)), (vec![3, 2], vec![3, 2, 1]));
    }
}

#[test]
fn history_stays_visible_through_renames_inside_and_of_the_folder() {
    let mut team = Team::new();
    team.put("team/x", 1);
    team.grant("team/", team.bob, Actions::READ);
    team.put("team/x", 2);
    team.grant("team/", team.bob, Actions::EDIT);
    team.rename("team/x", "team/sub/y", false);
    team.rename("team/", "crew/", false);
    assert_eq!(team.history(team.bob, "crew/sub/y"), [2, 1]);
}

#[test]
fn a_grant_that_moves_does_not_show_the_trash_of_its_new_name() {
    let mut team = Team::new();
    team.put("team/x", 1);
    team.grant("team/", team.bob, Actions::EDIT);
    team.put("crew/secret", 2);
    team.delete("crew/secret");
    team.rename("team/", "crew/", false);
    assert_eq!(team.deleted(team.bob, "crew/", false), NOTHING);
    assert!(team.history(team.bob, "crew/secret").is_empty());
}

#[test]
fn hidden_versions_do_not_go_along_to_where_the_caller_sees_all() {
    let mut team = Team::released();
    team.grant("own/", team.bob, Actions::EDIT);
    team.upgrade();
    team.put("team/x", 1);
    team.put("team/x", 2);
    team.grant("team/", team.bob, Actions::EDIT);
    team.world.ok(team.bob, team.renaming("team/x", "own/x", false));
    assert_eq!((team.history(team.bob, "own/x"), team.history(team.ann, "team/x")), (vec![2], vec![1]));
}

#[test]
fn a_permission_for_the_bucket_is_not_narrowed_by_a_grant() {
    let mut team = Team::new();
    team.put("team/x", 1);
    team.put("team/x", 2);
    team.grant("team/", team.bob, Actions::EDIT);
    team.by_ann(share("photos", team.bob, Actions::READ));
    assert_eq!(team.history(team.bob, "team/x"), [2]);
    team.by_ann(share("photos", team.bob, Actions::EDIT));
    assert_eq!(team.history(team.bob, "team/x"), [2, 1]);
}

#[test]
fn the_trash_has_no_file_that_was_only_moved() {
    for versioning in [Versioning::Off, Versioning::On] {
        let mut team = Team::new().with_versioning(versioning);
        for key in ["a", "a", "b", "c"] {
            team.put(key, 1);
        }
        team.rename("a", "b", false);
        team.delete("c");
        assert_eq!(team.deleted(team.ann, "", true), ["c"]);
        assert_eq!(team.deleted(team.ann, "", false), ["a", "c"]);
        team.put("a", 2);
        team.delete("a");
        assert_eq!(team.deleted(team.ann, "", true), ["a", "c"]);
    }
}

#[test]
fn a_folder_knows_its_former_names() {
    let mut team = Team::new();
    let (ann, bob) = (team.ann, team.bob);
    team.put("a/sub/x", 1);
    team.grant("a/", bob, Actions::EDIT);
    team.rename("a/", "b/", false);
    team.rename("b/sub/", "b/part/", false);
    assert_eq!(former(&team, ann, "b/part/"), ["b/sub/", "a/sub/"]);
    assert_eq!(former(&team, bob, "b/part/"), ["b/sub/"]);
    assert_eq!(former(&team, ann, "b/sub/"), NOTHING);
    team.rename("b/", "a/", false);
    assert_eq!(former(&team, ann, "a/"), ["b/"]);
}
