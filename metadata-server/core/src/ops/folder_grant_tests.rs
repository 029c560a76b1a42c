//! What a folder grant gives, who sets it, and how it moves and ends.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_FOLDER_GRANTS;
use dfs_types::{ErrorCode, FileId, PrincipalId};

use super::access_list_tests::{Case, set};
use crate::authz::{ALL_USERS, Actions, S3Action};
use crate::rows::folder_grants::FolderGrants;
use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
use crate::testing::*;
use crate::{query, rows};

pub(super) fn grant(bucket: &[u8], prefix: &str, subject: PrincipalId, actions: Actions) -> Kind {
    Kind::SetFolderGrant(v1::SetFolderGrant {
        bucket_id: bucket.to_vec().into(),
        prefix: prefix.into(),
        subject_id: subject.to_vec().into(),
        actions: actions.bits(),
    })
}

fn rename_folder(bucket: &[u8], from: &str, to: &str) -> Kind {
    let (bucket_id, from, to) = (bucket.to_vec().into(), from.into(), to.into());
    Kind::RenamePrefix(v1::RenamePrefix { bucket_id, from, to, ..Default::default() })
}

/// Ann has `a`, `team/x`, `team/sub/y` and `teams/z`. Bob holds a grant of `team/`.
fn shared(actions: Actions) -> Case {
    let mut case = Case::at_level(RELEASE_0_10);
    for key in ["team/x", "team/sub/y", "teams/z"] {
        case.world.ok(case.ann, put_inline(&case.photos, key, b"one"));
    }
    case.world.ok(case.ann, grant(&case.photos, "team/", case.bob, actions));
    case
}

pub(super) fn held(case: &Case, who: PrincipalId) -> Vec<String> {
    let (page, _) = query::shared_folders(&case.world.kv, &case.viewer(who), "").unwrap();
    page.into_iter().map(|folder| folder.path).collect()
}

#[test]
fn a_holder_reads_below_the_prefix_and_finds_nothing_beside_it() {
    let mut case = shared(Actions::READ);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    for has_policy in [false, true] {
        assert_eq!([case.reads(bob, "team/x"), case.reads(bob, "team/sub/y")], [Ok(()); 2]);
        for key in ["a", "teams/z", "team", "never-there"] {
            assert_eq!(case.reads(bob, key), Err(ErrorCode::NotFound), "{key}, policy: {has_policy}");
        }
        let lists = ["team/", "team/s", "team", "teams/", ""].map(|prefix| case.lists(bob, prefix));
        assert_eq!(lists, [true, true, false, false, false]);
        let outside = FileId::from_slice(&case.world.head(&photos, "a").unwrap().file_id).unwrap();
        let found = query::find_by_id(&case.world.kv, &case.viewer(bob), outside, None, S3Action::GetObject);
        assert_eq!(found.unwrap_err().code, ErrorCode::NotFound);
        case.world.fails(bob, put_inline(&photos, "team/x", b"two"), ErrorCode::PermissionDenied);

        let statement = v1::PolicyStatement {
            denies: true,
            principals: vec![bob.to_vec().into()],
            actions: vec!["s3:getobject".into()],
            resources: vec!["photos/team/secret".into()],
            ..Default::default()
        };
        let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
        case.world.ok(ann, set(v1::AccessSetting::Policy, |c| c.policy = Some(policy)));
    }
    case.world.ok(ann, put_inline(&photos, "team/secret", b"one"));
    assert_eq!(case.reads(bob, "team/secret"), Err(ErrorCode::PermissionDenied));
}

#[test]
fn copy_and_rename_need_both_ends() {
    let mut case = shared(Actions::EDIT);
    let (bob, photos) = (case.bob, case.photos.clone());
    let [outside, inside] = ["a", "team/x"].map(|key| case.world.head(&photos, key).unwrap());
    for refused in [
        rename(&photos, "a", "team/a"),
        rename(&photos, "team/x", "x"),
        copy(&outside.file_id, outside.version, &photos, "team/a"),
        copy(&inside.file_id, inside.version, &photos, "x"),
        rename_folder(&photos, "team/", "mine/"),
        rename_folder(&photos, "teams/", "team/s/"),
        purge(&photos, "team/x"),
        grant(&photos, "team/sub/", ALL_USERS, Actions::READ),
    ] {
        case.world.fails(bob, refused, ErrorCode::PermissionDenied);
    }
    case.world.ok(bob, copy(&inside.file_id, inside.version, &photos, "team/copy"));
    case.world.ok(bob, rename_folder(&photos, "team/sub/", "team/other/"));
    case.world.ok(bob, delete(&photos, "team/x"));
    assert_eq!(case.reads(bob, "team/x"), Ok(()), "an editor finds it in the trash");
}

#[test]
fn a_rename_into_the_folder_shows_nothing_that_was_hidden() {
    let mut case = shared(Actions::EDIT);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, share("photos", bob, Actions::known(12)));
    case.world.fails(bob, rename(&photos, "a", "team/a"), ErrorCode::PermissionDenied);

    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    let old = case.world.head(&photos, "a").unwrap();
    case.world.ok(ann, put_inline(&photos, "a", b"two"));
    case.world.ok(bob, rename(&photos, "a", "team/a"));
    assert_ne!(case.world.head(&photos, "team/a").unwrap().file_id, old.file_id, "the history stays");

    case.world.ok(ann, delete(&photos, "teams/z"));
    case.world.fails(bob, rename_folder(&photos, "team/", "teams/"), ErrorCode::FailedPrecondition);
    case.world.ok(bob, rename_folder(&photos, "team/", "free/"));
}

/// The owner deleted a private folder and gave its name to a shared one. The editors of that one got the private trash.
#[test]
fn a_grant_to_edit_does_not_move_onto_the_trash_of_another_folder() {
    let mut case = shared(Actions::EDIT);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, delete(&photos, "teams/z"));
    case.world.fails(ann, rename_folder(&photos, "team/", "teams/"), ErrorCode::FailedPrecondition);
    assert_eq!(case.reads(bob, "teams/z"), Err(ErrorCode::NotFound));

    case.world.ok(ann, put_inline(&photos, "empty/", b""));
    let Kind::RenamePrefix(c) = rename_folder(&photos, "team/", "empty/") else { unreachable!() };
    case.world.ok(ann, Kind::RenamePrefix(v1::RenamePrefix { replace_empty: true, ..c }));
    assert_eq!(held(&case, bob), ["/photos/empty/"]);
}

/// An S3 tool emptied a shared folder. A private folder that was renamed to its name became shared.
#[test]
fn a_folder_is_not_renamed_to_a_vacant_name_that_is_shared() {
    let mut case = shared(Actions::READ);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    for key in ["team/x", "team/sub/y"] {
        case.world.ok(ann, delete(&photos, key));
    }
    case.world.ok(ann, put_inline(&photos, "teams/sub/y", b"private"));
    for folder in ["old/sub/", "free/other/"] {
        case.world.ok(ann, grant(&photos, folder, bob, Actions::READ));
    }
    for to in ["team/", "team/2027/", "old/"] {
        case.world.fails(ann, rename_folder(&photos, "teams/", to), ErrorCode::PermissionDenied);
    }
    case.world.ok(ann, rename_folder(&photos, "teams/", "free/"));
    assert_eq!(case.reads(bob, "free/sub/y"), Err(ErrorCode::NotFound));
}

#[test]
fn a_folder_is_renamed_into_or_onto_a_shared_one_that_exists() {
    let mut case = shared(Actions::READ);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, rename_folder(&photos, "teams/", "team/2027/"));
    assert_eq!(case.reads(bob, "team/2027/z"), Ok(()));

    case.world.ok(ann, put_inline(&photos, "empty/", b""));
    case.world.ok(ann, grant(&photos, "empty/", bob, Actions::READ));
    let Kind::RenamePrefix(c) = rename_folder(&photos, "team/2027/", "empty/") else { unreachable!() };
    case.world.ok(ann, Kind::RenamePrefix(v1::RenamePrefix { replace_empty: true, ..c }));
    assert_eq!(case.reads(bob, "empty/z"), Ok(()));
}

/// A holder moved the shared folder below another one of his, where he could end the grants of all other holders.
#[test]
fn a_holder_cannot_carry_away_the_grants_that_he_may_not_end() {
    let mut case = shared(Actions::WRITE);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let carl = case.world.user("carl");
    case.world.ok(ann, grant(&photos, "home/", bob, Actions::WRITE));
    for folder in ["team/", "team/sub/"] {
        case.world.ok(ann, grant(&photos, folder, carl, Actions::READ));
    }
    case.world.fails(bob, rename_folder(&photos, "team/", "home/team/"), ErrorCode::FailedPrecondition);
    case.world.ok(bob, rename_folder(&photos, "team/sub/", "team/other/"));
    assert_eq!(held(&case, carl), ["/photos/team/", "/photos/team/other/"]);
}

#[test]
fn grants_move_with_their_folder_and_hide_the_past_of_its_new_name() {
    let mut case = shared(Actions::WRITE);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    for folder in ["team/sub/", "teams/"] {
        case.world.ok(ann, grant(&photos, folder, ALL_USERS, Actions::READ));
    }
    let before = case.world.position();
    case.world.ok(ann, put_inline(&photos, "new/old-name", b"one"));
    case.world.ok(ann, delete(&photos, "new/old-name"));
    case.world.ok(ann, rename_folder(&photos, "team/", "new/"));
    assert_eq!(held(&case, bob), ["/photos/new/", "/photos/new/sub/", "/photos/teams/"]);
    case.world.ok(ann, put_inline(&photos, "team/x", b"private"));
    assert_eq!([case.reads(bob, "new/x"), case.reads(bob, "team/x")], [Ok(()), Err(ErrorCode::NotFound)]);

    let feed = query::change_feed(&case.world.kv, &case.viewer(bob), "photos", "new/").unwrap();
    assert_eq!(feed.page(&case.world.kv, Some(before), 10).unwrap_err().code, ErrorCode::CursorExpired);
}

#[test]
fn only_who_may_delete_in_the_folder_above_ends_a_grant() {
    let mut case = shared(Actions::WRITE);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let carl = case.world.user("carl");
    for folder in ["team/", "team/sub/"] {
        case.world.ok(ann, grant(&photos, folder, carl, Actions::READ));
    }
    let seen = query::folder_grants_below(&case.world.kv, &case.viewer(bob), "photos", "team/").unwrap();
    assert_eq!(Vec::from_iter(seen.iter().map(|grant| grant.prefix.as_str())), ["team/sub/"]);
    case.world.fails(bob, grant(&photos, "team/", carl, Actions::NONE), ErrorCode::PermissionDenied);
    for count in [1, 0] {
        assert_eq!(case.world.ok(bob, grant(&photos, "team/sub/", carl, Actions::NONE)).count, count);
    }
    case.world.ok(ann, grant(&photos, "team/", carl, Actions::NONE));
    assert_eq!(case.reads(carl, "team/x"), Err(ErrorCode::BucketNotFound));
}

#[test]
fn grants_end_with_their_bucket_and_their_subject() {
    let mut case = shared(Actions::READ);
    let (ann, bob) = (case.ann, case.bob);
    let empty = case.world.ok(ann, bucket("empty", 3, 0)).created_id;
    case.world.ok(ann, grant(&empty, "a/", bob, Actions::READ));
    case.world.ok(ann, drop_bucket("empty"));
    assert_eq!(held(&case, bob), ["/photos/team/"]);
    let remove = Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: bob.to_vec().into() });
    case.world.ok(case.world.admin, remove);
    assert!(rows::first::<FolderGrants>(&case.world.kv, &()).unwrap().is_none());
}

#[test]
fn rights_offer_sharing_a_folder_and_purging_from_level_10_on() {
    for (level, is_offered) in [(RELEASE_0_9, false), (RELEASE_0_10, true)] {
        let case = Case::at_level(level);
        let bucket = case.world.bucket("photos");
        let rights = query::rights_in(&case.world.kv, &case.viewer(case.ann), &bucket, "a/").unwrap();
        assert_eq!((rights.delete, rights.share, rights.purge), (true, is_offered, is_offered), "{level}");
    }
}

#[test]
fn grants_need_level_10_and_are_bounded() {
    let mut old = Case::at_level(RELEASE_0_9);
    old.world.fails(old.ann, grant(&old.photos, "a/", old.bob, Actions::READ), ErrorCode::FailedPrecondition);

    let mut case = shared(Actions::READ);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let command = |number: usize| v1::Command {
        principal_id: ann.to_vec().into(),
        kind: Some(grant(&photos, &format!("{number}/"), bob, Actions::READ)),
        ..Default::default()
    };
    for numbers in Vec::from_iter(1..MAX_FOLDER_GRANTS).chunks(50) {
        case.world.entry(numbers.iter().copied().map(command).collect());
    }
    case.world.fails(ann, grant(&photos, "more/", ALL_USERS, Actions::READ), ErrorCode::LimitExceeded);
    case.world.ok(ann, grant(&photos, "team/", bob, Actions::WRITE));

    let (mut paths, mut more) = (Vec::<String>::new(), true);
    while more {
        let after = paths.last().map_or("", String::as_str);
        let (page, follows) = query::shared_folders(&case.world.kv, &case.viewer(bob), after).unwrap();
        paths.extend(page.into_iter().map(|folder| folder.path));
        more = follows;
    }
    assert!(paths.len() == MAX_FOLDER_GRANTS && paths.is_sorted());
}
