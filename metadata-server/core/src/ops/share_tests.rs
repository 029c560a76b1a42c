//! Bound links and grants end with their folder, and follow its rename. Those of release 0.10 keep their rules.

use dfs_proto::v1;
use dfs_proto::v1::Versioning;
use dfs_proto::v1::command::Kind;
use dfs_types::{CredentialId, ErrorCode, FileId};

use super::folder_move_tests::{advance, move_folder};
use super::lifecycle_tests::pass;
use super::rename_prefix_tests::command;
use super::share_testing::{Team, ended};
use crate::authz::{Action, Actions};
use crate::query;
use crate::rules::features::RELEASE_0_12;
use crate::rules::folder_shares;
use crate::testing::*;

const BOTH: [Versioning; 2] = [Versioning::Off, Versioning::On];

/// After `aws s3 rm --recursive`, a later folder of that name was shared.
#[test]
fn the_shares_of_a_folder_end_with_its_last_file() {
    for versioning in BOTH {
        let mut team = Team::new().with_versioning(versioning);
        for key in ["team/", "team/sub/y", "team/x", "teams"] {
            team.put(key, 0);
        }
        team.grant("team/", team.bob, Actions::EDIT);
        let (outer, inner) = (team.link(team.ann, "team/"), team.link(team.ann, "team/sub/"));
        assert_eq!(team.delete("team/").ended_shares, None, "the marker of a folder with files");
        assert_eq!(ended(&team.delete("team/sub/y")), ["/photos/team/sub/"]);
        assert!(team.link_row(inner).is_none() && team.link_row(outer).is_some());
        let last = team.by_ann(purge(&team.photos, "team/x"));
        assert_eq!(ended(&last), ["/photos/team/"; 2]);
        assert_eq!(last.ended_shares.unwrap().grants[0].name, "bob");
        team.put("team/later", 1);
        assert_eq!((team.gives(outer, "team/later"), team.held(team.bob).len()), (None, 0));
    }
}

#[test]
fn holders_end_nothing_and_neither_does_a_request_to_keep_the_shares() {
    let mut team = Team::new();
    team.put("team/x", 1);
    team.grant("team/", team.bob, Actions::WRITE);
    team.world.ok(team.bob, delete(&team.photos, "team/x"));
    team.put("team/x", 1);
    let Kind::DeleteFile(c) = delete(&team.photos, "team/x") else { unreachable!() };
    team.by_ann(Kind::DeleteFile(v1::DeleteFile { keep_shares: true, ..c }));
    team.put("team/x", 1);
    team.rename("team/x", "team/y", false);
    assert_eq!(team.held(team.bob), ["team/"]);
    assert_eq!(ended(&team.rename("team/y", "elsewhere", false)), ["/photos/team/"]);
}

#[test]
fn an_emptied_inbox_stays_until_its_folder_is_removed() {
    let mut team = Team::new();
    let link = team.upload_link(team.ann, "in/");
    let sent =
        team.world.by(team.ann, &link.to_vec().into(), put_inline(&team.photos, "in/a", b"1")).unwrap();
    assert!(team.world.head(&team.photos, "in/a").unwrap().by_link);
    team.by_ann(copy(&sent.file_id, sent.version, &team.photos, "own"));
    assert!(!team.world.head(&team.photos, "own").unwrap().by_link);
    team.delete("in/a");
    assert!(team.visitor(link).is_some());
    for key in ["in/", "in/b"] {
        team.put(key, 0);
    }
    team.delete("in/");
    team.put("in/c", 1);
    team.delete("in/b");
    assert_eq!(team.delete("in/c").ended_shares, None, "it was in use after its marker went");
    team.put("in/", 0);
    team.put("in/b", 1);
    team.delete("in/");
    assert_eq!(ended(&team.delete("in/b")), ["/photos/in/"]);
}

#[test]
fn ticks_look_through_more_trash_than_a_command_can() {
    for has_file_left in [false, true] {
        let mut team = Team::new();
        let command = |kind| v1::Command {
            principal_id: team.ann.to_vec().into(),
            kind: Some(kind),
            ..Default::default()
        };
        for hundred in 0..12 {
            let keys = (0..100).map(|n| format!("team/{hundred:02}{n:02}"));
            let pair = |key: String| [put_inline(&team.photos, &key, b"1"), delete(&team.photos, &key)];
            team.world.entry(keys.flat_map(pair).map(command).collect());
        }
        team.put("team/x", 1);
        if has_file_left {
            team.put("team/y", 1);
        }
        team.grant("team/", team.bob, Actions::READ);
        team.delete("team/x");
        team.world.tick(1);
        assert_eq!(team.held(team.bob), ["team/"]);
        team.world.tick(1);
        assert_eq!(team.held(team.bob).len(), usize::from(has_file_left));
    }
}

#[test]
fn links_follow_a_rename_only_if_it_asks() {
    for versioning in BOTH {
        let mut team = Team::new().with_versioning(versioning);
        team.put("a", 1);
        team.put("taken", 2);
        let link = team.link(team.ann, "a");
        for (from, to) in [("a", "b"), ("b", "taken"), ("taken", "a")] {
            assert_eq!(team.rename(from, to, true).ended_shares, None);
            assert_eq!(team.gives(link, to), Some(1), "{to}");
        }
        assert_eq!(ended(&team.rename("a", "b", false)), ["/photos/a"]);
        team.rename("b", "a", true);
        assert_eq!(team.link_row(link), None);
    }
}

#[test]
fn the_link_of_another_user_does_not_follow_onto_a_file() {
    let mut team = Team::new().with_versioning(Versioning::On);
    team.put("flyer", 1);
    team.put("salaries", 2);
    team.by_ann(share("photos", team.bob, Actions::EDIT));
    let link = team.link(team.ann, "flyer");
    for (from, to) in [("flyer", "new"), ("new", "flyer")] {
        team.world.ok(team.bob, team.renaming(from, to, true));
        assert_eq!(team.gives(link, to), Some(1));
    }
    let onto = team.world.ok(team.bob, team.renaming("flyer", "salaries", true));
    assert_eq!(ended(&onto), ["/photos/flyer"]);
}

/// After a Replace, Undo brought the replaced file back under the link of the user who had moved.
#[test]
fn from_level_12_on_a_link_follows_only_to_a_name_that_no_other_file_had() {
    let uses: [fn(&mut Team); 3] =
        [|_| {}, |team| drop(team.delete("b")), |team| drop(team.rename("b", "elsewhere", false))];
    for (versioning, use_name) in BOTH.into_iter().flat_map(|one| uses.map(|used| (one, used))) {
        let mut team = Team::at_level(RELEASE_0_12).with_versioning(versioning);
        team.put("a", 1);
        team.put("b", 2);
        use_name(&mut team);
        let link = team.link(team.ann, "a");
        for (from, to) in [("a", "free"), ("free", "a")] {
            assert_eq!(team.rename(from, to, true).ended_shares, None);
            assert_eq!(team.gives(link, to), Some(1));
        }
        let has_history = team.world.head(&team.photos, "b").is_some();
        let onto = team.rename("a", "b", true);
        assert_eq!(
            (ended(&onto) == ["/photos/a"], team.link_row(link).is_none()),
            (has_history, has_history)
        );
    }
}

#[test]
fn a_link_of_level_11_follows_its_file_there_and_back_after_the_upgrade() {
    let mut team = Team::new().with_versioning(Versioning::On);
    team.put("a", 1);
    let link = team.link(team.ann, "a");
    team.world.ok(team.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    for (from, to) in [("a", "b"), ("b", "a"), ("a", "b")] {
        team.rename(from, to, true);
        assert_eq!(team.gives(link, to), Some(1));
    }
}

#[test]
fn a_lapsed_link_stays_behind() {
    let mut team = Team::new();
    team.put("a", 1);
    let link = team.link(team.ann, "a");
    team.delete("a");
    team.put("a", 2);
    assert_eq!(team.rename("a", "b", true).ended_shares, None);
    assert_eq!((team.gives(link, "a"), team.gives(link, "b")), (None, None));
}

#[test]
fn grants_follow_their_folder_and_its_links_if_asked() {
    for versioning in BOTH {
        let mut team = Team::new().with_versioning(versioning);
        team.put("team/sub/x", 1);
        team.grant("team/", team.bob, Actions::EDIT);
        let links = [(team.ann, "team/"), (team.bob, "team/sub/"), (team.bob, "team/sub/x")];
        let links = links.map(|(maker, key)| team.link(maker, key));
        for (from, to) in [("team/", "crew/"), ("crew/", "team/")] {
            assert_eq!(team.rename(from, to, true).ended_shares, None);
            assert_eq!(links.map(|link| team.gives(link, &format!("{to}sub/x"))), [Some(1); 3]);
            assert_eq!(team.held(team.bob), [to]);
        }
        let result = team.rename("team/", "crew/", false);
        assert_eq!(ended(&result), ["/photos/team/sub/x", "/photos/team/", "/photos/team/sub/"]);
        assert_eq!(ended(&team.delete("crew/sub/x")), ["/photos/crew/"]);
    }
}

#[test]
fn a_link_follows_only_to_where_its_maker_and_the_caller_may_read() {
    let mut team = Team::new();
    team.put("team/", 0);
    team.put("team/x", 1);
    team.grant("team/", team.bob, Actions::EDIT);
    team.link(team.bob, "team/x");
    assert_eq!(ended(&team.rename("team/x", "private", true)), ["/photos/team/x"]);

    team.put("team/y", 2);
    let link = team.link(team.ann, "team/y");
    team.by_ann(share("photos", team.bob, Actions::NONE.with(Action::Write)));
    team.world.ok(team.bob, team.renaming("team/y", "closed", true));
    assert_eq!(team.link_row(link), None);
}

/// One save in vim broke the link of a file, and cut off its history.
#[test]
fn a_save_by_rename_keeps_history_and_links() {
    for versioning in BOTH {
        let mut team = Team::new().with_versioning(versioning);
        team.put("a", 1);
        let link = team.link(team.ann, "a");
        for content in [2, 3] {
            team.by_ann(team.backing_up("a"));
            team.put("a", content);
            assert_eq!((team.gives(link, "a"), team.gives(link, "a~")), (None, None));
            team.delete("a~");
            assert_eq!(team.gives(link, "a"), Some(content as u64));
        }
        assert_eq!(team.history(team.ann, "a"), [3, 2, 1]);

        // The save has failed.
        team.by_ann(team.backing_up("a"));
        team.rename("a~", "a", false);
        assert_eq!(team.gives(link, "a"), Some(3));

        // This was no save.
        team.by_ann(team.backing_up("a"));
        team.put("a", 4);
        pass(&mut team.world, 61_000);
        team.delete("a~");
        assert_eq!(team.gives(link, "a"), None);

        // Nor was this, because the backup lives on.
        let link = team.link(team.ann, "a");
        team.by_ann(team.backing_up("a"));
        team.put("a", 5);
        team.rename("a~", "old", false);
        assert_eq!(team.gives(link, "a"), None);

        // Nor this, because another user has written the file.
        let link = team.link(team.ann, "a");
        team.by_ann(team.backing_up("a"));
        team.world.ok(team.world.admin, put_inline(&team.photos, "a", b"secret"));
        team.delete("a~");
        assert_eq!(team.gives(link, "a"), None);

        // `dfsctl mv` means a rename.
        team.link(team.ann, "a");
        assert_eq!(ended(&team.rename("a", "a~", false)), ["/photos/a"]);
    }
}

#[test]
fn a_bucket_takes_its_links_and_renames_along() {
    let mut team = Team::new();
    team.put("a/x", 1);
    team.rename("a/", "b/", false);
    let links = [team.link(team.ann, ""), team.upload_link(team.ann, "in/")];
    team.by_ann(purge(&team.photos, "b/x"));
    assert!(team.visitor(links[0]).is_some());
    team.by_ann(drop_bucket("photos"));
    assert_eq!(links.map(|link| team.link_row(link)), [None, None]);
}

#[test]
fn shares_of_release_0_10_keep_their_rules() {
    let mut team = Team::released();
    team.put("team/old", 1);
    team.delete("team/old");
    team.put("team/x", 2);
    team.grant("team/", team.bob, Actions::READ);
    let (of_file, of_folder) = (team.link(team.ann, "team/x"), team.link(team.bob, "team/"));
    team.upgrade();
    let carl = team.world.user("carl");
    team.grant("team/", carl, Actions::EDIT);

    team.grant("team/", team.bob, Actions::EDIT);
    assert_eq!((team.history(team.bob, "team/old"), team.history(carl, "team/old")), (vec![1], vec![]));
    assert_eq!(team.rename("team/x", "team/y", true).ended_shares, None);
    assert_eq!(team.gives(of_file, "team/y"), None);
    team.rename("team/y", "team/x", false);
    assert_eq!(team.gives(of_file, "team/x"), Some(2));

    team.delete("team/x");
    team.put("team/later", 3);
    assert_eq!((team.held(team.bob).len(), team.held(carl).len()), (1, 0));
    assert_eq!(team.gives(of_folder, "team/later"), Some(3));
    team.put("crew/secret", 4);
    team.delete("crew/secret");
    team.world.fails(team.ann, team.renaming("team/", "crew/", false), ErrorCode::FailedPrecondition);

    team.grant("team/", team.bob, Actions::NONE);
    let for_ever = v1::SetLink { link_id: of_folder.to_vec().into(), label: None, lifetime_ms: Some(0) };
    team.world.fails(team.bob, Kind::SetLink(for_ever), ErrorCode::PermissionDenied);
    assert_eq!(team.gives(of_folder, "team/later"), None);
    team.grant("team/", team.bob, Actions::READ);
    assert_eq!(team.gives(of_folder, "team/later"), Some(3));
}

/// Members of release 0.10 ignore the new fields, and all members must write the same.
#[test]
fn below_level_11_nothing_new_is_written() {
    let mut team = Team::released().with_versioning(Versioning::On);
    let first = team.put("team/x", 1);
    team.grant("team/", team.bob, Actions::EDIT);
    let details = Some(Box::new(v1::LinkDetails { label: "x".into(), ..Default::default() }));
    let link = v1::PutLink { details, ..team.new_link("team/x") };
    let link = CredentialId::from_slice(&team.by_ann(Kind::PutLink(link)).created_id).unwrap();
    let was = team.link_row(link).unwrap();
    assert!(!was.bound && was.details.is_none() && !team.world.bucket("photos").has_bound_shares);
    assert_eq!(team.rename("team/", "crew/", true).ended_shares, None);
    assert_eq!(team.link_row(link), Some(was));
    assert!(!team.world.head(&team.photos, "team/x").unwrap().moved);
    let file = FileId::from_slice(&first.file_id).unwrap();
    let old = query::system::version(&team.world.kv, file, first.version).unwrap().unwrap();
    assert_eq!(old.replaced_position, 0);
    assert_eq!(folder_shares::noted(&team.world.kv, team.bucket_id()).unwrap(), []);
}

#[test]
fn grants_links_and_history_go_along_in_a_move_of_several_pages() {
    for (keep_links, is_target_shared) in [(true, false), (false, false), (true, true)] {
        let mut team = Team::new();
        let (ann, bob, cid) = (team.ann, team.bob, team.world.user("cid"));
        let puts = (0..200).map(|n| command(ann, put_inline(&team.photos, &format!("team/a/{n}"), b"1")));
        team.world.entry(puts.collect());
        team.put("team/z/x", 1);
        team.grant("team/", bob, Actions::EDIT);
        team.grant("team/z/", cid, Actions::READ);
        if is_target_shared {
            team.put("crew/", 0);
            team.grant("crew/", cid, Actions::EDIT);
        }
        team.put("team/z/x", 2);
        let links = [team.link(ann, "team/"), team.link(cid, "team/z/"), team.link(cid, "team/z/x")];

        let Kind::MoveFolder(c) = move_folder(&team.photos, "team/", "crew/") else { unreachable!() };
        let id = team.by_ann(Kind::MoveFolder(v1::MoveFolder { keep_links, ..c })).position;
        while advance(&mut team.world) {}
        let moved = query::folder_move(&team.world.kv, &team.world.viewer(ann), "photos", id).unwrap();
        let ended = moved.ended_shares.unwrap_or_default();
        assert_eq!(
            (moved.error, ended.links.len(), ended.grants.len()),
            (None, if keep_links { 0 } else { 3 }, 0)
        );
        assert_eq!(links.map(|link| team.gives(link, "crew/z/x").is_some()), [keep_links; 3]);
        assert_eq!(team.held(bob), ["crew/"]);
        match is_target_shared {
            true => assert_eq!(team.history(cid, "crew/z/x"), [2], "who had the new name gets no drafts"),
            false => assert_eq!(team.history(bob, "crew/z/x"), [2, 1]),
        }
    }
}
