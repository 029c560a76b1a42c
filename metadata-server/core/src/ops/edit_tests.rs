//! Attributes that change in place, and what an edit inherits.

use bytes::Bytes;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{self, FileChangeCause, FileChangeKind, Versioning};
use dfs_types::{BucketId, ErrorCode, FileId};

use super::access_list_tests::{Case, code};
use super::lifecycle_tests::pass;
use super::policy_tests::{only_if, policy, statement};
use crate::authz::{Action, Actions, EVERYONE};
use crate::query;
use crate::rows;
use crate::rows::feed::FeedEntries;
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::{RELEASE_0_10, RELEASE_0_11, RELEASE_0_12, RELEASE_0_13};
use crate::testing::*;

fn opened(world: &World, bucket: &[u8], key: &str) -> Option<v1::OpenedVersion> {
    query::system::opened_version(&world.kv, BucketId::from_slice(bucket).unwrap(), key).ok()
}

fn resealed(world: &World, bucket: &[u8], key: &str, byte: u8) -> Option<v1::ResealedRoot> {
    Some(v1::ResealedRoot {
        of: opened(world, bucket, key),
        sealed_root: vec![byte; 50].into(),
        sealed_tags: None,
    })
}

fn chmod(case: &Case, key: &str, byte: u8) -> Kind {
    Kind::SetAttributes(v1::SetAttributes {
        root: resealed(&case.world, &case.photos, key, byte),
        if_version: None,
    })
}

/// As the leader makes it for a caller who may read the file.
pub(super) fn edit_of(world: &World, bucket: &[u8], key: &str) -> v1::EditFacts {
    v1::EditFacts { replaced: opened(world, bucket, key), inherits: true, ..Default::default() }
}

pub(super) fn marked(mut kind: Kind, facts: v1::EditFacts) -> Kind {
    let (Kind::PutInline(v1::PutInline { edit, .. })
    | Kind::CommitUpload(v1::CommitUpload { edit, .. })
    | Kind::CopyFile(v1::CopyFile { edit, .. })
    | Kind::RenameFile(v1::RenameFile { edit, .. })) = &mut kind
    else {
        unreachable!()
    };
    *edit = Some(Box::new(facts));
    kind
}

/// An edit of the file `a`.
fn edit(case: &Case) -> Kind {
    marked(put_inline(&case.photos, "a", b"new"), edit_of(&case.world, &case.photos, "a"))
}

fn current(case: &Case, key: &str) -> v1::VersionRow {
    let head = case.world.head(&case.photos, key).unwrap();
    let name = (FileId::from_slice(&head.file_id).unwrap(), Newest(head.version));
    rows::must_get::<Versions>(&case.world.kv, &name).unwrap()
}

/// Ann's file `a` is public and has tags. Bob may write.
fn public_file(level: u32) -> Case {
    let mut case = Case::at_level(level);
    let Kind::PutInline(put) = put_inline(&case.photos, "a", b"page") else { unreachable!() };
    let tagged = Kind::PutInline(v1::PutInline { sealed_tags: "web".into(), ..put });
    assert_eq!(case.s3(case.ann, "public-read", tagged), None);
    case.world.ok(case.ann, share("photos", case.bob, Actions::WRITE));
    case
}

#[test]
fn attributes_change_nothing_else_and_are_in_the_feed() {
    let mut case = public_file(RELEASE_0_11);
    let (before, versions) = (current(&case, "a"), case.world.counters().versions);
    let set = case.world.ok(case.bob, chmod(&case, "a", 1));
    let wanted =
        v1::VersionRow { sealed_root: vec![1; 50].into(), attributes_position: set.position, ..before };
    assert_eq!((current(&case, "a"), case.world.counters().versions), (wanted, versions));
    assert_eq!(case.world.head(&case.photos, "a").unwrap().attributes_position, set.position);
    assert_eq!(case.reads(EVERYONE, "a"), Ok(()));

    let key = (BucketId::from_slice(&case.photos).unwrap(), set.position);
    let entry = rows::must_get::<FeedEntries>(&case.world.kv, &key).unwrap();
    assert_eq!((entry.cause(), entry.events.len()), (FileChangeCause::Attributes, 0));
    assert_eq!(
        (entry.changes[0].kind(), entry.changes[0].version),
        (FileChangeKind::Attributes, set.version)
    );

    let head = case.world.head(&case.photos, "a").unwrap();
    case.world.ok(case.ann, copy(&head.file_id, head.version, &case.photos, "b"));
    assert_eq!(current(&case, "b").attributes_position, 0);
}

#[test]
fn attributes_need_the_right_to_write_a_current_file_and_level_11() {
    let mut case = public_file(RELEASE_0_10);
    let (ann, bob) = (case.ann, case.bob);
    let error = case.world.fails(ann, chmod(&case, "a", 1), ErrorCode::FailedPrecondition);
    assert_eq!(error.reason(), "feature_level_too_low");
    case.world.ok(case.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_11 }));
    case.world.ok(ann, share("photos", bob, Actions::READ));
    case.world.fails(bob, chmod(&case, "a", 1), ErrorCode::PermissionDenied);
    let Kind::SetAttributes(c) = chmod(&case, "a", 1) else { unreachable!() };
    case.world.fails(
        ann,
        Kind::SetAttributes(v1::SetAttributes { if_version: Some(1), ..c }),
        ErrorCode::VersionMismatch,
    );
    case.world.ok(ann, delete(&case.photos, "a"));
    case.world.fails(ann, chmod(&case, "a", 1), ErrorCode::NotFound);
}

#[test]
fn a_locked_version_keeps_its_attributes() {
    let mut case = Case::at_level(RELEASE_0_11);
    let (versioning, object_lock) = (Versioning::On.into(), Some(v1::ObjectLock::default()));
    let locks = v1::SetBucket { name: "photos".into(), versioning, object_lock, ..Default::default() };
    case.world.ok(case.ann, Kind::SetBucket(locks));
    let v1::CommandResult { file_id, version, .. } = case.world.ok(case.ann, chmod(&case, "a", 1));
    let hold = v1::SetLock { file_id, version, legal_hold: Some(true), ..Default::default() };
    case.world.ok(case.ann, Kind::SetLock(hold));
    let error = case.world.fails(case.ann, chmod(&case, "a", 2), ErrorCode::FailedPrecondition);
    assert_eq!(error.reason(), "needs_new_version");
}

#[test]
fn a_command_from_an_outdated_root_is_not_run_and_can_be_repeated() {
    let mut case = public_file(RELEASE_0_11);
    let (ann, seen_position) = (case.ann, case.world.position());
    let request = |request_id: &Bytes, kind| v1::Command {
        principal_id: ann.to_vec().into(),
        request_id: request_id.clone(),
        seen_position,
        kind: Some(kind),
        ..Default::default()
    };
    let (id, outdated) = (fresh(), [chmod(&case, "a", 2), edit(&case)]);
    case.world.ok(ann, chmod(&case, "a", 1));
    for kind in outdated {
        assert_eq!(code(&case.world.command(request(&id, kind))), Some(ErrorCode::Unavailable));
    }
    assert_eq!(current(&case, "a").sealed_root, vec![1; 50]);
    assert_eq!(code(&case.world.command(request(&id, chmod(&case, "a", 2)))), None);
}

#[test]
fn a_put_a_copy_and_a_rename_inherit_tags_and_acl_as_edits() {
    let mut case = public_file(RELEASE_0_11);
    let (ann, photos) = (case.ann, case.photos.clone());
    let other = case.world.ok(ann, put_inline(&photos, "tmp", b"other"));
    let Kind::RenameFile(c) = rename(&photos, "tmp", "a") else { unreachable!() };
    let renamed = Kind::RenameFile(v1::RenameFile { root: resealed(&case.world, &photos, "tmp", 1), ..c });
    for kind in [put_inline(&photos, "a", b"new"), copy(&other.file_id, other.version, &photos, "a"), renamed]
    {
        case.world.ok(ann, marked(kind, edit_of(&case.world, &photos, "a")));
        assert_eq!((current(&case, "a").sealed_tags, case.reads(EVERYONE, "a")), ("web".into(), Ok(())));
    }
    assert_eq!(current(&case, "a").sealed_root, vec![1; 50]);
}

#[test]
fn a_rename_takes_its_tags_and_a_conflict_copy_its_deny_from_level_13() {
    for level in [RELEASE_0_12, RELEASE_0_13] {
        let mut case = Case::at_level(level);
        let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
        let copy = "a.conflict-20261226T143005Z-9f3c.txt";
        case.world.ok(ann, share("photos", bob, Actions::WRITE));
        case.world.ok(ann, policy(vec![statement(true, bob, "s3:getobject", "photos/a.txt")]));
        case.world.ok(ann, put_inline(&photos, "tmp", b"draft"));
        let root = resealed(&case.world, &photos, "tmp", 1)
            .map(|root| v1::ResealedRoot { sealed_tags: Some("draft".into()), ..root });
        let Kind::RenameFile(c) = rename(&photos, "tmp", copy) else { unreachable!() };
        case.world.ok(ann, Kind::RenameFile(v1::RenameFile { root, ..c }));
        assert_eq!(current(&case, copy).sealed_tags == "draft", level == RELEASE_0_13);
        assert_eq!(case.reads(bob, copy).is_err(), level == RELEASE_0_13);
    }
}

#[test]
fn an_edit_gives_no_right_that_the_writer_lacks() {
    let mut case = public_file(RELEASE_0_11);
    let (ann, bob) = (case.ann, case.bob);
    case.world.ok(bob, edit(&case));
    assert_eq!(current(&case, "a").sealed_tags, "web");
    assert!(case.reads(EVERYONE, "a").is_err(), "only a manager makes content public");

    case.world.ok(ann, policy(vec![statement(true, bob, "s3:putobjecttagging", "photos/*")]));
    case.world.fails(bob, edit(&case), ErrorCode::PermissionDenied);
    let blind = v1::EditFacts { inherits: false, ..edit_of(&case.world, &case.photos, "a") };
    case.world.ok(bob, marked(put_inline(&case.photos, "a", b"new"), blind));
    assert!(current(&case, "a").sealed_tags.is_empty());
}

#[test]
fn an_edit_does_not_pass_a_policy_that_forbids_the_acl_by_its_header() {
    let mut case = public_file(RELEASE_0_11);
    let no_put = statement(true, EVERYONE, "s3:putobject", "photos/*");
    case.world.ok(case.ann, policy(vec![only_if(no_put, "s3:x-amz-acl", v1::PolicyTest::Like, "public*")]));
    case.world.ok(case.ann, edit(&case));
    assert!(case.reads(EVERYONE, "a").is_err());
}

/// Bob has uploaded `b` with the ACL that rclone sends.
fn uploaded_by_bob(level: u32) -> Case {
    let mut case = public_file(level);
    assert_eq!(case.s3(case.bob, "private", put_inline(&case.photos, "b", b"his")), None);
    case
}

/// A colleague who was removed kept what he had uploaded, and made links to it.
#[test]
fn the_entry_of_a_writer_holds_only_while_the_writer_may_put_the_key() {
    let mut case = uploaded_by_bob(RELEASE_0_11);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, share("photos", bob, Actions::NONE));
    assert_eq!(case.reads(bob, "b"), Ok(()), "members of level 11 apply it so");
    case.world.ok(case.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    assert!(case.reads(bob, "b").is_err());
    let v1::HeadRow { file_id, version, .. } = case.world.head(&photos, "b").unwrap();
    let set =
        v1::SetFileAccess { bucket_id: photos, key: "b".into(), file_id, version, ..Default::default() };
    assert!(case.s3(bob, "private", Kind::SetFileAccess(set)).is_some());

    for (resource, holds) in [("photos/a", false), ("photos/b", true)] {
        case.world.ok(ann, policy(vec![statement(false, bob, "s3:putobject", resource)]));
        assert_eq!(case.reads(bob, "b").is_ok(), holds, "{resource}");
    }
}

/// The version is then the manager's, which made a plain grant of the entry.
#[test]
fn the_entry_of_a_writer_stays_one_if_a_manager_completes_the_upload() {
    for (level, outlasts) in [(RELEASE_0_11, true), (RELEASE_0_12, false)] {
        let mut case = public_file(level);
        let (ann, bob) = (case.ann, case.bob);
        let Kind::BeginUpload(c) = begin(&case.world, bob, &case.photos, "film", 3) else { unreachable!() };
        let (film, sealed_root) = (c.upload_id.clone(), vec![6; 50].into());
        let begun = Kind::BeginUpload(v1::BeginUpload { multipart: true, sealed_root, ..c });
        assert_eq!(case.s3(bob, "private", begun), None);
        assert_eq!(case.s3(ann, "", commit(&film, 0)), None);
        case.world.ok(ann, share("photos", bob, Actions::NONE.with(Action::Write)));
        assert_eq!(case.reads(bob, "film"), Ok(()));
        case.world.ok(ann, share("photos", bob, Actions::NONE));
        assert_eq!(case.reads(bob, "film").is_ok(), outlasts);
    }
}

#[test]
fn the_entry_of_a_writer_does_not_outlast_the_edit_of_another() {
    let mut case = uploaded_by_bob(RELEASE_0_12);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, share("photos", bob, Actions::NONE.with(Action::Write)));
    for (editor, holds) in [(bob, true), (ann, false)] {
        case.world.ok(editor, marked(put_inline(&photos, "b", b"new"), edit_of(&case.world, &photos, "b")));
        assert_eq!(case.reads(bob, "b").is_ok(), holds);
    }
}

/// Ann's public file `a` has been renamed to its backup by a mount.
fn backed_up(level: u32, keep_ms: u64, versioning: Versioning) -> Case {
    let mut case = public_file(level);
    let (name, versioning) = ("photos".into(), versioning.into());
    let set = v1::SetBucket { name, keep_ms: Some(keep_ms), versioning, ..Default::default() };
    case.world.ok(case.ann, Kind::SetBucket(set));
    let Kind::RenameFile(c) = rename(&case.photos, "a", "a~") else { unreachable!() };
    case.world.ok(case.ann, Kind::RenameFile(v1::RenameFile { keep_shares: true, ..c }));
    case
}

/// Whether `a` has its tags, and whether it is public.
fn labels(case: &Case) -> (bool, bool) {
    (current(case, "a").sealed_tags == "web", case.reads(EVERYONE, "a").is_ok())
}

/// A save in vim dropped the tag that hid a draft.
#[test]
fn a_save_inherits_the_tags_at_once_and_the_acl_when_the_backup_goes() {
    for (keep_ms, versioning) in [(0, Versioning::Off), (1000, Versioning::Off), (0, Versioning::On)] {
        for by_temporary_file in [false, true] {
            let mut case = backed_up(RELEASE_0_12, keep_ms, versioning);
            let (ann, photos) = (case.ann, case.photos.clone());
            case.world.ok(ann, put_inline(&photos, "tmp", b"new"));
            let renamed = marked(rename(&photos, "tmp", "a"), edit_of(&case.world, &photos, "a"));
            case.world.ok(ann, if by_temporary_file { renamed } else { edit(&case) });
            assert_eq!(labels(&case), (true, false));
            case.world.ok(ann, edit(&case));
            case.world.ok(ann, delete(&photos, "a~"));
            assert_eq!(labels(&case), (true, true));
        }
    }
}

#[test]
fn what_is_no_save_gets_no_acl_from_a_backup() {
    let outcome = |level: u32, steps: &dyn Fn(&mut Case)| {
        let mut case = backed_up(level, 0, Versioning::Off);
        steps(&mut case);
        case.world.ok(case.ann, delete(&case.photos, "a~"));
        labels(&case)
    };
    let by_ann = |case: &mut Case, kind: Kind| drop(case.world.ok(case.ann, kind));
    let edits = |case: &mut Case| drop(case.world.ok(case.ann, edit(case)));
    assert_eq!(outcome(RELEASE_0_11, &edits), (false, false));
    let late = |case: &mut Case| {
        pass(&mut case.world, 61_000);
        edits(case);
    };
    assert_eq!(outcome(RELEASE_0_12, &late), (true, false));
    let by_another = |case: &mut Case| drop(case.world.ok(case.bob, edit(case)));
    assert_eq!(outcome(RELEASE_0_12, &by_another), (true, false));
    let replaced = |case: &mut Case| {
        edits(case);
        by_ann(case, put_inline(&case.photos.clone(), "a", b"secret"));
    };
    assert_eq!(outcome(RELEASE_0_12, &replaced), (false, false));
    let made_again = |case: &mut Case| {
        edits(case);
        by_ann(case, delete(&case.photos.clone(), "a"));
        edits(case);
    };
    assert_eq!(outcome(RELEASE_0_12, &made_again), (false, false));
    let renamed_again = |case: &mut Case| {
        for (from, to) in [("a~", "b"), ("b", "a~")] {
            by_ann(case, rename(&case.photos.clone(), from, to));
        }
        edits(case);
    };
    assert_eq!(outcome(RELEASE_0_12, &renamed_again), (false, false));
}

#[test]
fn an_edit_is_not_run_if_the_leader_has_seen_another_backup() {
    let mut case = backed_up(RELEASE_0_12, 0, Versioning::Off);
    let outdated = edit(&case);
    case.world.ok(case.ann, chmod(&case, "a~", 1));
    case.world.fails(case.ann, outdated, ErrorCode::Unavailable);
}

/// Members of release 0.10 do not know the field.
#[test]
fn below_level_11_an_edit_is_a_put() {
    let mut case = public_file(RELEASE_0_10);
    case.world.ok(case.ann, edit(&case));
    assert!(current(&case, "a").sealed_tags.is_empty() && case.reads(EVERYONE, "a").is_err());
}

/// `rsync -a` left its temporary name a version with the whole content.
#[test]
fn a_temporary_file_keeps_no_version_if_one_open_has_made_it() {
    let Case { mut world, ann, photos, .. } = Case::at_level(RELEASE_0_11);
    let on = v1::SetBucket { name: "photos".into(), versioning: Versioning::On.into(), ..Default::default() };
    world.ok(ann, Kind::SetBucket(on));
    let (own, other) = (fresh(), fresh());
    let cases = [
        ([(&own, ""), (&own, "new")], &own, false),
        ([(&own, ""), (&own, "new")], &other, true),
        ([(&other, ""), (&own, "new")], &own, true),
        ([(&own, "synced"), (&own, "new")], &own, true),
    ];
    for (index, (writes, renamer, is_kept)) in cases.into_iter().enumerate() {
        let temporary = format!(".a.{index}");
        for (writer, content) in writes {
            let edit = v1::EditFacts { writer_id: writer.clone(), ..edit_of(&world, &photos, &temporary) };
            world.ok(ann, marked(put_inline(&photos, &temporary, content.as_bytes()), edit));
        }
        let edit = v1::EditFacts { writer_id: renamer.clone(), ..edit_of(&world, &photos, "a") };
        let before = world.counters().versions;
        world.ok(ann, marked(rename(&photos, &temporary, "a"), edit));
        assert_eq!(world.head(&photos, &temporary).is_some(), is_kept, "case {index}");
        assert_eq!(world.counters().versions, if is_kept { before + 2 } else { before - 1 }, "case {index}");
        assert_eq!(world.head(&photos, "a").unwrap().size, 3);
    }
}

#[test]
fn a_save_takes_no_content_from_a_name_whose_versions_may_not_be_deleted() {
    for (protected, is_kept) in [("photos/logs/*", true), ("photos/*", false)] {
        let Case { mut world, ann, photos, .. } = Case::at_level(RELEASE_0_13);
        let v1::HeadRow { file_id, version, .. } = world.head(&photos, "a").unwrap();
        world.ok(ann, Kind::SetTags(v1::SetTags { file_id, version, sealed_tags: "draft".into() }));
        world.ok(ann, policy(vec![statement(true, EVERYONE, "s3:deleteobjectversion", protected)]));
        let writer_id = fresh();
        let edit = v1::EditFacts { writer_id: writer_id.clone(), ..edit_of(&world, &photos, "logs/x") };
        world.ok(ann, marked(put_inline(&photos, "logs/x", b"new"), edit));
        let edit = v1::EditFacts { writer_id, ..edit_of(&world, &photos, "a") };
        world.ok(ann, marked(rename(&photos, "logs/x", "a"), edit));
        assert_eq!(world.head(&photos, "logs/x").is_some(), is_kept, "{protected}");
    }
}
