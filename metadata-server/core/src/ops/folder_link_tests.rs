//! Who finds and ends the share links of a folder.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_LIST_ENTRIES, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{CredentialId, ErrorCode, PrincipalId};

use super::access_list_tests::{Case, set};
use crate::authz::Actions;
use crate::kv::Overlay;
use crate::rows::links::Links;
use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
use crate::testing::*;
use crate::{query, rows};

/// Ann shares this key. Returns the link's id.
fn link(case: &mut Case, bucket_id: &Bytes, key: &str) -> Bytes {
    let file_id = case.world.head(bucket_id, key).map(|head| head.file_id).unwrap_or_default();
    let link = v1::PutLink {
        link_id: fresh(),
        bucket_id: bucket_id.clone(),
        key: key.into(),
        file_id,
        ..Default::default()
    };
    case.world.ok(case.ann, Kind::PutLink(link)).created_id
}

fn end(link_id: &Bytes) -> Kind {
    Kind::EndFolderLink(v1::EndFolderLink { link_id: link_id.clone() })
}

fn found(case: &Case, who: PrincipalId, folder: &str) -> Result<Vec<String>, ErrorCode> {
    let page = query::folder_links(&case.world.kv, &case.viewer(who), "photos", folder, false, None);
    let mut keys: Vec<_> =
        page.map_err(|error| error.code)?.links.into_iter().map(|(_, row)| row.key).collect();
    keys.sort();
    Ok(keys)
}

#[test]
fn a_user_who_may_delete_a_folder_finds_and_ends_its_links() {
    let mut case = Case::at_level(RELEASE_0_10);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, put_inline(&photos, "sub/b", b"one"));
    let [folder, file, ..] =
        ["sub/", "sub/b", "sub/deep/", "suburb/", ""].map(|key| link(&mut case, &photos, key));
    let others = case.world.ok(ann, bucket("others", 3, 0)).created_id;
    link(&mut case, &others, "sub/");

    assert_eq!(found(&case, bob, "sub/"), Err(ErrorCode::BucketNotFound));
    case.world.fails(bob, end(&folder), ErrorCode::NotFound);
    case.world.ok(ann, share("photos", bob, Actions::READ));
    assert_eq!(found(&case, bob, "sub/"), Err(ErrorCode::PermissionDenied));
    case.world.fails(bob, end(&folder), ErrorCode::PermissionDenied);

    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    assert_eq!(found(&case, bob, "sub"), Err(ErrorCode::InvalidArgument));
    assert_eq!(found(&case, bob, "sub/").unwrap(), ["sub/", "sub/deep/"]);
    case.world.fails(bob, end(&file), ErrorCode::NotFound);
    case.world.ok(bob, end(&folder));
    assert_eq!(found(&case, bob, "").unwrap(), ["", "sub/deep/", "suburb/"]);
    // Its URL cannot be taken over.
    let again = v1::PutLink { link_id: folder, bucket_id: photos, ..Default::default() };
    case.world.fails(bob, Kind::PutLink(again), ErrorCode::AlreadyExists);
}

#[test]
fn a_folder_that_a_policy_protects_keeps_its_link() {
    let mut case = Case::at_level(RELEASE_0_10);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let [open, guarded] = ["sub/", "sub/legal/"].map(|key| link(&mut case, &photos, key));
    let statement = v1::PolicyStatement {
        denies: true,
        principals: vec![bob.to_vec().into()],
        actions: vec!["s3:deleteobject".into()],
        resources: vec!["photos/sub/legal/*".into()],
        ..Default::default()
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![statement] };
    case.world.ok(ann, set(v1::AccessSetting::Policy, |c| c.policy = Some(policy)));
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    case.world.ok(bob, end(&open));
    case.world.fails(bob, end(&guarded), ErrorCode::PermissionDenied);
}

#[test]
fn at_level_9_links_are_found_and_the_command_is_refused() {
    let mut case = Case::at_level(RELEASE_0_9);
    let photos = case.photos.clone();
    let folder = link(&mut case, &photos, "sub/");
    assert_eq!(found(&case, case.ann, "sub/").unwrap(), ["sub/"]);
    case.world.fails(case.ann, end(&folder), ErrorCode::FailedPrecondition);
}

#[test]
fn pages_are_bounded_and_miss_no_link() {
    let case = Case::at_level(RELEASE_0_10);
    let mut kv = Overlay::new(&case.world.kv);
    let (elsewhere, inside) = (MAX_LIST_ROWS_EXAMINED + 1, MAX_LIST_ENTRIES + 1);
    for number in 0..elsewhere + inside {
        let key = if number < elsewhere { "other/" } else { "sub/" };
        let row = v1::LinkRow { bucket_id: case.photos.clone(), key: key.into(), ..Default::default() };
        rows::put::<Links>(&mut kv, &CredentialId(u128::from(number).to_be_bytes()), &row);
    }
    let (mut after, mut lengths) = (None, Vec::new());
    while lengths.is_empty() || after.is_some() {
        let page = query::folder_links(&kv, &case.viewer(case.ann), "photos", "sub/", false, after).unwrap();
        lengths.push(page.links.len());
        after = page.next;
    }
    assert_eq!(lengths, [0, MAX_LIST_ENTRIES as usize, 1]);
}
