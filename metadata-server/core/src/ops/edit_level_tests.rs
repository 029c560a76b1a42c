//! The access level `edit`: it sees and restores older versions, and destroys none.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{ErrorCode, FileId};

use super::access_list_tests::{Case, code, set};
use crate::authz::{Action, Actions, EVERYONE};
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
use crate::testing::*;
use crate::{apply, query, rows};

/// Bob has these actions, and has written over the file a. Also gives its older version.
fn overwritten(level: u32, actions: Actions) -> (Case, v1::HeadRow) {
    let mut case = Case::at_level(level);
    let old = case.world.head(&case.photos, "a").unwrap();
    case.world.ok(case.ann, share("photos", case.bob, actions));
    case.world.ok(case.bob, put_inline(&case.photos, "a", b"two"));
    (case, old)
}

fn restriction(actions: Actions) -> Option<v1::Restriction> {
    Some(v1::Restriction { actions: actions.bits(), ..Default::default() })
}

#[test]
fn an_editor_restores_and_destroys_nothing() {
    let (mut case, old) = overwritten(RELEASE_0_10, Actions::EDIT);
    let (bob, photos) = (case.bob, case.photos.clone());
    let path = "/photos/a".parse().unwrap();
    query::find_by_path(&case.world.kv, &case.viewer(bob), &path, Some(old.version), Action::Read).unwrap();
    query::listing(&case.world.kv, &case.viewer(bob), "photos", "", Action::History).unwrap();
    let untag = v1::SetTags { file_id: old.file_id.clone(), version: old.version, ..Default::default() };
    for kind in [purge(&photos, "a"), delete_version(&photos, "a", old.version), Kind::SetTags(untag)] {
        case.world.fails(bob, kind, ErrorCode::PermissionDenied);
    }
    case.world.ok(bob, delete(&photos, "a"));
    case.world.ok(bob, copy(&old.file_id, old.version, &photos, "a"));
}

/// Versions that are not protected go early when the quota is full.
#[test]
fn an_editor_cannot_push_versions_out() {
    for (actions, protected) in [(Actions::EDIT, true), (Actions::WRITE.with(Action::History), false)] {
        let (case, old) = overwritten(RELEASE_0_10, actions);
        let key = (FileId::from_slice(&old.file_id).unwrap(), Newest(old.version));
        assert_eq!(rows::must_get::<Versions>(&case.world.kv, &key).unwrap().protected, protected);
    }
}

#[test]
fn a_key_for_editing_cannot_purge_whatever_a_policy_allows() {
    let (mut case, old) = overwritten(RELEASE_0_10, Actions::WRITE);
    let (ann, photos, key) = (case.ann, case.photos.clone(), fresh());
    let statement = v1::PolicyStatement {
        principals: vec![ann.to_vec().into()],
        actions: vec!["s3:*".into()],
        resources: vec!["photos*".into()],
        ..Default::default()
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
    case.world.ok(ann, set(v1::AccessSetting::Policy, |c| c.policy = Some(policy)));
    case.world.ok(ann, put_key(ann, &key, restriction(Actions::EDIT)));
    let mut run = |kind| {
        let (principal_id, credential_id) = (ann.to_vec().into(), key.clone());
        code(&case.world.command(v1::Command {
            principal_id,
            credential_id,
            kind: Some(kind),
            ..Default::default()
        }))
    };
    assert_eq!(run(copy(&old.file_id, old.version, &photos, "a")), None);
    assert_eq!(run(purge(&photos, "a")), Some(ErrorCode::PermissionDenied));
}

#[test]
fn history_still_purges_and_write_still_sees_no_versions() {
    for level in [RELEASE_0_9, RELEASE_0_10] {
        let (mut case, _) = overwritten(level, Actions::WRITE.with(Action::History));
        case.world.ok(case.bob, purge(&case.photos, "a"));
        let (case, _) = overwritten(level, Actions::WRITE);
        let refusal = query::listing(&case.world.kv, &case.viewer(case.bob), "photos", "", Action::History);
        let advice = if level == RELEASE_0_9 { "--manage`" } else { "--edit`" };
        assert!(refusal.unwrap_err().message.ends_with(advice));
    }
}

#[test]
fn edit_needs_level_10_and_is_not_for_everyone() {
    let mut case = Case::at_level(RELEASE_0_9);
    let s3_key = v1::PutS3Key { restriction: restriction(Actions::EDIT), ..Default::default() };
    let command = v1::Command { kind: Some(Kind::PutS3Key(s3_key)), ..Default::default() };
    assert_eq!(apply::permit(&case.world.kv, &command).unwrap_err().code, ErrorCode::FailedPrecondition);
    for kind in
        [share("photos", case.bob, Actions::EDIT), put_key(case.ann, &fresh(), restriction(Actions::EDIT))]
    {
        case.world.fails(case.ann, kind, ErrorCode::FailedPrecondition);
    }
    let mut case = Case::at_level(RELEASE_0_10);
    case.world.fails(case.ann, share("photos", EVERYONE, Actions::EDIT), ErrorCode::InvalidArgument);
}
