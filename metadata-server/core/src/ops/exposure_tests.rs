//! What users are told about links and public files: who sees them, and with what a link will end.

use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, LinkBinding};
use dfs_types::{CredentialId, ErrorCode, PrincipalId, Tags};

use super::access_list_tests::{Case, set};
use super::session_tests::password;
use crate::authz::{Actions, EVERYONE, OpenTags, Viewer};
use crate::query;
use crate::rules::features::RELEASE_0_10;
use crate::testing::*;

struct NoTags;

impl OpenTags for NoTags {
    fn open_tags(&self, _: &v1::BucketRow, _: &v1::VersionRow) -> Option<Tags> {
        None
    }
}

/// All pages.
fn public(case: &Case, who: PrincipalId, folder: &str, recursive: bool) -> Result<Vec<String>, ErrorCode> {
    let (viewer, mut keys, mut cursor) = (case.viewer(who), Vec::new(), String::new());
    loop {
        let tags = Arc::new(NoTags);
        let page = query::public_files(&case.world.kv, &viewer, tags, ("photos", folder), recursive, &cursor);
        let page = page.map_err(|error| error.code)?;
        keys.extend(page.entries.into_iter().filter(|(_, access)| access.reads_all()).map(|(key, _)| key));
        if page.next_cursor.is_empty() {
            return Ok(keys);
        }
        cursor = page.next_cursor;
    }
}

#[test]
fn managers_learn_which_files_and_folders_are_public() {
    let mut case = Case::at_level(RELEASE_0_10);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    assert!(public(&case, ann, "", true).unwrap().is_empty());
    for key in ["open/a", "open/deep/b", "opener", "sub/c"] {
        case.world.ok(ann, put_inline(&photos, key, b"x"));
    }
    for key in ["b", "sub/d"] {
        assert_eq!(case.s3(ann, "public-read", put_inline(&photos, key, b"x")), None);
    }
    let open = v1::PolicyStatement {
        principals: vec![EVERYONE.to_vec().into()],
        actions: vec!["s3:getobject".into()],
        resources: vec!["photos/open/*".into()],
        ..Default::default()
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![open] };
    case.world.ok(ann, set(AccessSetting::Policy, |c| c.policy = Some(policy)));
    assert_eq!(public(&case, ann, "", true).unwrap(), ["b", "open/", "sub/d"]);
    assert_eq!(public(&case, ann, "", false).unwrap(), ["b", "open/"]);
    assert_eq!(public(&case, ann, "open/deep/", false).unwrap(), ["open/deep/"]);

    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    assert_eq!(public(&case, bob, "", true), Err(ErrorCode::PermissionDenied));
    case.world.ok(case.world.admin, Kind::ForbidStrangers(v1::ForbidStrangers { forbidden: true }));
    assert!(public(&case, ann, "", true).unwrap().is_empty());
}

#[test]
fn the_links_of_others_are_seen_where_one_may_delete() {
    let mut case = Case::at_level(RELEASE_0_10);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let bobs = case.world.ok(bob, bucket("bobs", 3, 0)).created_id;
    for (who, bucket_id, key) in [(ann, &photos, "a"), (ann, &photos, "sub/"), (bob, &bobs, "own/")] {
        let file_id = case.world.head(bucket_id, key).map(|head| head.file_id).unwrap_or_default();
        let (link_id, bucket_id, key) = (fresh(), bucket_id.clone(), key.to_owned());
        case.world
            .ok(who, Kind::PutLink(v1::PutLink { link_id, bucket_id, key, file_id, ..Default::default() }));
    }
    let seen = |case: &Case, with_files| {
        let page = query::visible_links(&case.world.kv, &case.viewer(bob), with_files, None).unwrap();
        page.links.into_iter().map(|(_, row)| row.key).collect::<Vec<_>>()
    };
    case.world.ok(ann, share("photos", bob, Actions::READ));
    assert_eq!(seen(&case, true), ["own/"]);
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    assert_eq!(seen(&case, true), ["a", "sub/", "own/"]);
    assert_eq!(seen(&case, false), ["sub/", "own/"]);
    case.world.ok(ann, delete(&photos, "a"));
    assert_eq!(seen(&case, true), ["sub/", "own/"]);
    // Without its delete marker the link would work again, and a manager had no id by which to remove it.
    case.world.ok(ann, share("photos", bob, Actions::ALL));
    assert_eq!(seen(&case, true), ["a", "sub/", "own/"]);
    case.world.ok(ann, put_inline(&photos, "a", b"another"));
    assert_eq!(seen(&case, true), ["sub/", "own/"]);
}

/// The console offered "Never" to a key that ends after 7 days, and a new password ended links without a warning.
#[test]
fn a_user_learns_beforehand_when_and_with_what_a_link_ends() {
    let mut world = World::at_level(RELEASE_0_10);
    let (ann, secret) = (world.user("ann"), fresh());
    world.ok(ann, password(ann, &secret));
    let Kind::PutCredential(key) = put_key(ann, &fresh(), None) else { unreachable!() };
    let key = world.ok(ann, Kind::PutCredential(v1::PutCredential { lifetime_ms: 7000, ..key })).created_id;
    let (first_key, session) = (Bytes::from(ann.to_vec()), world.logs_in(ann, &secret));
    for (credential, terms) in [
        (first_key, (LinkBinding::ApiKey, 0)),
        (key, (LinkBinding::ApiKey, 7000)),
        (session, (LinkBinding::Password, 0)),
    ] {
        let id = |bytes: &Bytes| CredentialId::from_slice(bytes).unwrap();
        let told =
            query::longest_link(&world.kv, &Viewer::load(&world.kv, ann, id(&credential)).unwrap()).unwrap();
        let made = world.shares(ann, &credential);
        for link in [told, query::link(&world.kv, id(&made)).unwrap().unwrap()] {
            assert_eq!((query::link_binding(&world.kv, &link).unwrap(), link.expires_ms), terms);
        }
    }
}
