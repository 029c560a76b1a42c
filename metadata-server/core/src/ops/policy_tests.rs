//! Bucket policies: what a statement allows and forbids, to whom, and under which conditions.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, PolicyTest};
use dfs_types::{ErrorCode, PrincipalId, Tags};

use super::access_list_tests::{Case, by_s3, code, set};
use crate::authz::{
    AccessRequest, Actions, Decision, EVERYONE, OpenTags, S3Action, Target, Viewer, authorize, name_of_tags,
};
use crate::query;
use crate::rules::features::{
    RELEASE_0_6, RELEASE_0_7, RELEASE_0_8, RELEASE_0_9, RELEASE_0_12, RELEASE_0_13,
};
use crate::testing::*;

pub(super) fn statement(denies: bool, who: PrincipalId, action: &str, resource: &str) -> v1::PolicyStatement {
    v1::PolicyStatement {
        denies,
        principals: vec![who.to_vec().into()],
        actions: vec![action.to_owned()],
        resources: vec![resource.to_owned()],
        conditions: Vec::new(),
    }
}

pub(super) fn only_if(
    statement: v1::PolicyStatement,
    fact: &str,
    test: PolicyTest,
    value: &str,
) -> v1::PolicyStatement {
    let condition = v1::PolicyCondition {
        test: test.into(),
        if_exists: false,
        fact: fact.to_owned(),
        values: vec![value.to_owned()],
    };
    v1::PolicyStatement { conditions: vec![condition], ..statement }
}

pub(super) fn policy(statements: Vec<v1::PolicyStatement>) -> Kind {
    let policy = v1::BucketPolicy { document: "{}".into(), statements };
    set(AccessSetting::Policy, |c| c.policy = Some(policy))
}

fn answer(case: &Case, viewer: &Viewer, key: &str, called: S3Action) -> Decision {
    let bucket = case.world.bucket("photos");
    authorize(&case.world.kv, viewer, AccessRequest::Target(Target::file(&bucket, key), called)).unwrap()
}

#[test]
fn a_statement_allows_what_it_names_and_nothing_else() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, put_inline(&photos, "open/x", b"one"));
    case.world.ok(ann, policy(vec![statement(false, EVERYONE, "s3:getobject", "photos/open/*")]));
    assert!(case.reads(EVERYONE, "open/x").is_ok() && case.reads(bob, "open/x").is_ok());
    assert!(case.reads(EVERYONE, "a").is_err() && !case.lists(EVERYONE, "open/"));
    let refused = Some(ErrorCode::PermissionDenied);
    assert_eq!(case.s3(EVERYONE, "", put_inline(&photos, "open/x", b"two")), refused);

    case.world.ok(ann, policy(vec![statement(false, bob, "s3:*", "photos*")]));
    assert!(case.reads(EVERYONE, "open/x").is_err());
    assert_eq!(case.s3(bob, "", put_inline(&photos, "b", b"two")), None);
    // The policy is the owner's, and so is the bucket.
    assert_eq!(case.s3(bob, "", policy(vec![statement(true, ann, "s3:*", "photos*")])), refused);
    assert_eq!(case.s3(bob, "", drop_bucket("photos")), refused);
    assert_eq!(case.s3(bob, "", set_bucket("photos", 1)), refused);
    case.world.ok(ann, set(AccessSetting::Policy, |_| {}));
    assert!(case.reads(bob, "a").is_err());
}

#[test]
fn what_is_forbidden_nobody_may_do_and_the_owner_can_take_it_back() {
    let mut case = Case::new();
    let (ann, bob, admin, photos) = (case.ann, case.bob, case.world.admin, case.photos.clone());
    case.world.ok(ann, share("photos", bob, Actions::ALL));
    case.world.ok(ann, policy(vec![statement(true, EVERYONE, "s3:deleteobject", "photos/a")]));
    let refused = Some(ErrorCode::PermissionDenied);
    let version = case.world.head(&photos, "a").unwrap().version;
    for who in [ann, bob, admin] {
        // Neither with S3 nor without it, and not for good either.
        assert_eq!(case.s3(who, "", delete(&photos, "a")), refused);
        case.world.fails(who, delete(&photos, "a"), ErrorCode::PermissionDenied);
        case.world.fails(who, purge(&photos, "a"), ErrorCode::PermissionDenied);
        case.world.fails(who, delete_version(&photos, "a", version), ErrorCode::PermissionDenied);
        case.world.fails(who, rename(&photos, "a", "b"), ErrorCode::PermissionDenied);
    }
    case.world.ok(ann, policy(vec![statement(true, EVERYONE, "s3:*", "photos*")]));
    assert!(case.reads(ann, "a").is_err() && case.reads(admin, "a").is_err());
    case.world.fails(ann, drop_bucket("photos"), ErrorCode::PermissionDenied);
    case.world.fails(ann, share("photos", bob, Actions::READ), ErrorCode::PermissionDenied);
    assert!(query::bucket_seen(&case.world.kv, &case.viewer(ann), "photos").is_ok());
    case.world.ok(ann, set(AccessSetting::Policy, |_| {}));
    case.world.ok(ann, delete(&photos, "a"));
}

#[test]
fn a_file_that_may_not_be_read_cannot_be_read_under_another_name() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let own = case.world.ok(bob, bucket("bobs", 3, 0)).created_id;
    case.world.ok(ann, share("photos", bob, Actions::ALL));
    case.world.ok(ann, policy(vec![statement(true, bob, "s3:getobject*", "photos/a")]));
    let file = case.world.head(&photos, "a").unwrap();
    case.world.fails(bob, rename(&photos, "a", "b"), ErrorCode::PermissionDenied);
    case.world.fails(bob, copy(&file.file_id, file.version, &own, "x"), ErrorCode::PermissionDenied);
    case.world.fails(bob, copy(&file.file_id, file.version, &photos, "b"), ErrorCode::PermissionDenied);
    case.world.ok(ann, rename(&photos, "a", "b"));
    case.world.ok(bob, copy(&file.file_id, file.version, &own, "x"));
}

/// Where no versions stay, the history of a file goes with its name.
#[test]
fn older_versions_that_may_not_be_read_stay_under_their_name() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let old = case.world.head(&photos, "a").unwrap();
    case.world.ok(ann, put_inline(&photos, "a", b"two"));
    case.world.ok(ann, share("photos", bob, Actions::ALL));
    case.world.ok(ann, policy(vec![statement(true, bob, "s3:getobjectversion", "photos/a")]));
    case.world.ok(bob, rename(&photos, "a", "b"));
    let older = |case: &Case, who, key: &str| {
        let path = format!("/photos/{key}").parse().unwrap();
        query::find_by_path(&case.world.kv, &case.viewer(who), &path, Some(old.version), S3Action::GetObject)
            .is_ok()
    };
    assert!(case.reads(bob, "b").is_ok() && !older(&case, bob, "b") && !older(&case, bob, "a"));
    assert!(older(&case, ann, "a"));
    case.world.ok(ann, rename(&photos, "b", "c"));
    assert!(case.reads(bob, "c").is_ok());
}

/// Whether a version can be read under this name.
fn has_version(case: &Case, who: PrincipalId, key: &str, version: u64) -> bool {
    let (path, viewer) =
        (format!("/photos/{key}").parse().unwrap(), case.viewer(who).with_tags(Arc::new(Clear)));
    query::find_by_path(&case.world.kv, &viewer, &path, Some(version), S3Action::GetObject).is_ok()
}

/// Bob wrote over a file whose tag closed it to him, renamed it, and read the older version under the new name.
#[test]
fn from_level_7_on_older_versions_stay_where_their_tags_can_protect_them() {
    for level in [RELEASE_0_6, RELEASE_0_7] {
        let mut case = Case::at_level(level);
        let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
        let v1::HeadRow { file_id, version, .. } = case.world.head(&photos, "a").unwrap();
        case.world.ok(ann, Kind::SetTags(v1::SetTags { file_id, version, sealed_tags: "red".into() }));
        case.world.ok(ann, share("photos", bob, Actions::ALL));
        let deny = statement(true, bob, "s3:getobject*", "photos/a");
        case.world
            .ok(ann, policy(vec![only_if(deny, "s3:ExistingObjectTag/team", PolicyTest::Equals, "red")]));
        case.world.ok(bob, put_inline(&photos, "a", b"two"));
        case.world.ok(bob, rename(&photos, "a", "b"));
        assert!(case.reads(bob, "b").is_ok() && !has_version(&case, bob, "a", version));
        assert_eq!(has_version(&case, bob, "b", version), level < RELEASE_0_7);
        assert_eq!(has_version(&case, ann, "a", version), level >= RELEASE_0_7);
    }
}

#[test]
fn from_level_7_on_what_may_not_be_deleted_for_good_is_kept_under_its_name() {
    for level in [RELEASE_0_6, RELEASE_0_7] {
        let mut case = Case::at_level(level);
        let (ann, photos) = (case.ann, case.photos.clone());
        let old = case.world.head(&photos, "a").unwrap().version;
        let current = case.world.ok(ann, put_inline(&photos, "a", b"two")).version;
        case.world.ok(ann, policy(vec![statement(true, EVERYONE, "s3:deleteobjectversion", "photos/a")]));
        let moved = case.world.ok(ann, rename(&photos, "a", "b"));
        // Names that the policy is not about are renamed as in other buckets.
        assert_eq!(case.world.ok(ann, rename(&photos, "b", "c")).file_id, moved.file_id);
        case.world.ok(ann, purge(&photos, "c"));
        assert!(case.world.head(&photos, "a").is_none_or(|head| head.deleted));
        for version in [old, current] {
            assert_eq!(
                has_version(&case, ann, "a", version),
                level >= RELEASE_0_7,
                "{version} at level {level}"
            );
        }
    }
}

/// Programs write to a second name and then rename it. If each time a version were kept, that would use up the quota.
#[test]
fn a_policy_about_other_things_does_not_keep_what_is_renamed() {
    let mut case = Case::at_level(RELEASE_0_7);
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let version = case.world.head(&photos, "a").unwrap().version;
    let allowed = ["s3:getobject", "s3:putobject", "s3:deleteobject"];
    case.world.ok(ann, policy(allowed.map(|action| statement(false, bob, action, "photos/*")).into()));
    case.world.ok(bob, rename(&photos, "a", "b"));
    assert!(case.reads(bob, "b").is_ok() && !has_version(&case, ann, "a", version));
}

#[test]
fn conditions_about_the_request() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let allow = |action, resource| statement(false, EVERYONE, action, resource);
    let by_prefix = only_if(allow("s3:listbucket", "photos"), "s3:prefix", PolicyTest::Like, "open/*");
    let at_home =
        only_if(allow("s3:getobject", "photos/*"), "aws:SourceIp", PolicyTest::InNetwork, "10.0.0.0/8");
    case.world.ok(ann, policy(vec![by_prefix, at_home]));
    assert!(case.lists(EVERYONE, "open/x") && !case.lists(EVERYONE, "") && !case.lists(EVERYONE, "a"));
    assert_eq!(case.reads(EVERYONE, "open/x"), Err(ErrorCode::NotFound));
    assert!(!matches!(case.reads(EVERYONE, "never"), Err(ErrorCode::NotFound)));
    for (address, expected) in [(&[10, 1, 1, 1][..], true), (&[11, 1, 1, 1], false), (&[], false)] {
        let from = v1::RequestFacts { address: address.to_vec().into(), ..Default::default() };
        let viewer = case.viewer(EVERYONE).with_facts(from);
        assert_eq!(answer(&case, &viewer, "a", S3Action::GetObject).is_allowed(), expected, "{address:?}");
    }

    // No file without a word about encryption, and none that everybody may read.
    let write = statement(false, bob, "s3:putobject", "photos/*");
    let sse = "s3:x-amz-server-side-encryption";
    let deny =
        |fact, test, value| only_if(statement(true, EVERYONE, "s3:putobject", "photos/*"), fact, test, value);
    case.world.ok(
        ann,
        policy(vec![
            write,
            deny(sse, PolicyTest::Absent, "true"),
            deny("s3:x-amz-acl", PolicyTest::Like, "public*"),
        ]),
    );
    let mut put = |headers: &[(&str, &str)]| {
        code(&case.world.command(by_s3(bob, headers, put_inline(&photos, "b", b"x"))))
    };
    let encrypted = ("x-amz-server-side-encryption", "AES256");
    assert_eq!(put(&[]), Some(ErrorCode::PermissionDenied));
    assert_eq!(put(&[encrypted]), None);
    assert_eq!(put(&[encrypted, ("x-amz-acl", "public-read")]), Some(ErrorCode::PermissionDenied));
    // Without S3 all content is encrypted, and nobody has to say so.
    case.world.ok(bob, put_inline(&photos, "b", b"x"));
}

/// `aws:SecureTransport` was true for every request, so a policy that demands TLS never refused one.
#[test]
fn a_policy_can_demand_tls() {
    let plain = v1::RequestFacts { plain_http: true, ..Default::default() };
    let when = |statement, value| only_if(statement, "aws:SecureTransport", PolicyTest::Equals, value);
    for (level, applied) in [(RELEASE_0_8, None), (RELEASE_0_9, Some(ErrorCode::PermissionDenied))] {
        let mut case = Case::at_level(level);
        let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
        let denies = when(statement(true, EVERYONE, "s3:*", "photos*"), "false");
        let allows = when(statement(false, bob, "s3:*", "photos*"), "true");
        for (who, statement, [with_tls, without]) in [(ann, denies, ["b", "c"]), (bob, allows, ["d", "e"])] {
            case.world.ok(ann, policy(vec![statement]));
            assert!(answer(&case, &case.viewer(who), "a", S3Action::GetObject).is_allowed());
            let viewer = case.viewer(who).with_facts(plain.clone());
            let Decision::Deny(refusal) = answer(&case, &viewer, "a", S3Action::GetObject) else {
                panic!("a read without TLS is not refused at level {level}")
            };
            assert!(refusal.message.contains("X-Forwarded-Proto"), "{refusal}");

            let put = |key| by_s3(who, &[], put_inline(&photos, key, b"x"));
            assert_eq!(code(&case.world.command(put(with_tls))), None);
            let put = v1::Command { facts: Some(plain.clone()), ..put(without) };
            assert_eq!(code(&case.world.command(put)), applied, "level {level}");
        }
    }
}

/// Releases up to 1.0.0-rc.2 stored these, and they protected nothing.
#[test]
fn from_level_13_on_a_stored_deny_binds_as_it_is_meant() {
    let plain = v1::RequestFacts { plain_http: true, ..Default::default() };
    let all = || statement(true, EVERYONE, "s3:putobject", "photos/*");
    for (level, expected) in [(RELEASE_0_12, None), (RELEASE_0_13, Some(ErrorCode::PermissionDenied))] {
        for deny in [
            statement(true, EVERYONE, "s3:putobject", "photos/hr"),
            only_if(all(), "aws:SecureTransport", PolicyTest::Equals, "FALSE"),
            only_if(all(), "aws:username", PolicyTest::Like, "An*"),
        ] {
            let mut case = Case::at_level(level);
            case.world.ok(case.ann, policy(vec![deny.clone()]));
            let put = by_s3(case.ann, &[], put_inline(&case.photos, "hr/pay", b"x"));
            let put = v1::Command { facts: Some(plain.clone()), ..put };
            assert_eq!(code(&case.world.command(put)), expected, "level {level}: {deny:?}");
        }
    }
}

/// Reads tags that are not sealed: the value of `team`.
struct Clear;

impl OpenTags for Clear {
    fn open_tags(&self, _: &v1::BucketRow, version: &v1::VersionRow) -> Option<Tags> {
        let team = String::from_utf8(version.sealed_tags.to_vec()).ok()?;
        Some([("team".to_owned(), team)].into())
    }
}

#[test]
fn a_policy_can_look_at_the_tags_of_a_file() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let own = case.world.ok(bob, bucket("bobs", 3, 0)).created_id;
    let file = case.world.head(&photos, "a").unwrap();
    let tag = |team: &'static str| {
        let (file_id, version) = (file.file_id.clone(), file.version);
        Kind::SetTags(v1::SetTags { file_id, version, sealed_tags: team.into() })
    };
    let red = |statement| only_if(statement, "s3:ExistingObjectTag/team", PolicyTest::Equals, "red");
    let reads = |case: &Case, viewer: Viewer| {
        let path = "/photos/a".parse().unwrap();
        query::find_by_path(&case.world.kv, &viewer, &path, None, S3Action::GetObject).is_ok()
    };
    let server = || Arc::new(Clear);

    case.world.ok(ann, policy(vec![red(statement(false, bob, "s3:getobject", "photos/*"))]));
    let copied = || copy(&file.file_id, file.version, &own, "x");
    for (team, expected) in [("", false), ("blue", false), ("red", true)] {
        case.world.ok(ann, tag(team));
        assert_eq!(reads(&case, case.viewer(bob).with_tags(server())), expected, "{team:?}");
        assert!(!reads(&case, case.viewer(bob)), "nobody can open the tags");
    }
    // The leader has compared them, and somebody changes them before the command is applied.
    let compared = |kind| v1::Command {
        principal_id: bob.to_vec().into(),
        facts: Some(v1::RequestFacts { compared_tags: vec![name_of_tags(b"red")], ..Default::default() }),
        kind: Some(kind),
        ..Default::default()
    };
    assert_eq!(code(&case.world.command(compared(copied()))), None);
    case.world.ok(ann, tag("blue"));
    assert_eq!(code(&case.world.command(compared(copied()))), Some(ErrorCode::PermissionDenied));
    case.world.ok(ann, tag(""));
    case.world.fails(bob, copied(), ErrorCode::PermissionDenied);

    case.world.ok(ann, policy(vec![red(statement(true, EVERYONE, "s3:getobject*", "photos/*"))]));
    for (team, expected) in [("", true), ("blue", true), ("red", false)] {
        case.world.ok(ann, tag(team));
        assert_eq!(reads(&case, case.viewer(ann).with_tags(server())), expected, "{team:?}");
    }
    assert!(!reads(&case, case.viewer(ann)));
    // A file that is written now has no tags yet.
    let write = red(statement(true, bob, "s3:putobject", "photos/*"));
    case.world.fails(ann, policy(vec![write]), ErrorCode::InvalidArgument);
}

#[test]
fn a_policy_can_forbid_to_give_files_tags() {
    let mut case = Case::new();
    let (ann, photos) = (case.ann, case.photos.clone());
    case.world.ok(ann, policy(vec![statement(true, EVERYONE, "s3:putobjecttagging", "photos/open/*")]));
    let put = |key: &str, tags: &'static str| {
        let Kind::PutInline(c) = put_inline(&photos, key, b"x") else { unreachable!() };
        Kind::PutInline(v1::PutInline { sealed_tags: tags.into(), ..c })
    };
    case.world.fails(ann, put("open/b", "red"), ErrorCode::PermissionDenied);
    case.world.ok(ann, put("open/b", ""));
    // A file takes its tags along.
    case.world.ok(ann, put("c", "red"));
    case.world.fails(ann, rename(&photos, "c", "open/c"), ErrorCode::PermissionDenied);
    case.world.ok(ann, rename(&photos, "c", "d"));
}

#[test]
fn from_level_7_on_a_policy_can_forbid_access_lists_that_come_with_a_write() {
    for (level, expected) in [(RELEASE_0_6, None), (RELEASE_0_7, Some(ErrorCode::PermissionDenied))] {
        let mut case = Case::at_level(level);
        let (ann, photos) = (case.ann, case.photos.clone());
        let file = case.world.head(&photos, "a").unwrap();
        case.world.ok(ann, policy(vec![statement(true, EVERYONE, "s3:putobjectacl", "photos/closed/*")]));
        assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "closed/b", b"x")), expected);
        assert_eq!(
            case.s3(ann, "public-read", copy(&file.file_id, file.version, &photos, "closed/c")),
            expected
        );
        // Many programs send this with each write.
        assert_eq!(case.s3(ann, "private", put_inline(&photos, "closed/d", b"x")), None);
        // A file takes its list along.
        assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "e", b"x")), None);
        assert_eq!(case.s3(ann, "", rename(&photos, "e", "closed/e")), expected);
        assert_eq!(case.reads(EVERYONE, "closed/e").is_ok(), expected.is_none());
    }
}

/// Later requests of an upload do not repeat the headers of the first one.
#[test]
fn an_upload_is_looked_at_when_it_begins() {
    let (world, ann, photos) = World::at_level(crate::rules::features::RELEASE_0_5).and_nodes(&["a", "b"], 2);
    let mut case = Case { bob: ann, world, ann, photos: photos.clone() };
    let sse = "s3:x-amz-server-side-encryption";
    let deny = statement(true, EVERYONE, "s3:putobject", "photos/*");
    case.world.ok(ann, policy(vec![only_if(deny.clone(), sse, PolicyTest::Absent, "true")]));
    let begun = begin(&case.world, ann, &photos, "film", 2);
    assert_eq!(case.s3(ann, "", begun.clone()), Some(ErrorCode::PermissionDenied));
    let headers = [("x-amz-server-side-encryption", "AES256")];
    let upload = case.world.command(by_s3(ann, &headers, begun)).created_id;
    let at = [case.world.at("n1"), case.world.at("n2")];
    assert_eq!(case.s3(ann, "", page(&upload, 0, &[1], &at)), None);
    // What is forbidden now stops an upload that began before.
    case.world.ok(ann, policy(vec![deny]));
    assert_eq!(case.s3(ann, "", commit(&upload, 1)), Some(ErrorCode::PermissionDenied));
    case.world.ok(ann, set(AccessSetting::Policy, |_| {}));
    assert_eq!(case.s3(ann, "", commit(&upload, 1)), None);
}

#[test]
fn a_policy_that_cannot_be_read_is_not_stored() {
    let mut case = Case::new();
    let ann = case.ann;
    let good = statement(false, EVERYONE, "s3:getobject", "photos/*");
    for bad in [
        v1::PolicyStatement { principals: Vec::new(), ..good.clone() },
        v1::PolicyStatement { actions: Vec::new(), ..good.clone() },
        v1::PolicyStatement { principals: vec![vec![1].into()], ..good.clone() },
        v1::PolicyStatement { resources: vec!["photos/*".into(); 600], ..good.clone() },
        only_if(good.clone(), "aws:UserAgent", PolicyTest::Equals, "x"),
        only_if(good.clone(), "aws:SourceIp", PolicyTest::InNetwork, "home"),
        only_if(good.clone(), "s3:prefix", PolicyTest::Unspecified, "x"),
    ] {
        case.world.fails(ann, policy(vec![bad]), ErrorCode::InvalidArgument);
    }
    case.world.fails(ann, policy(Vec::new()), ErrorCode::InvalidArgument);
    case.world.ok(ann, policy(vec![good]));
}
