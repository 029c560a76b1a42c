//! Access lists, everybody, and callers without a credential, with whole commands and questions.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{AccessSetting, ListedRight, ObjectOwnership, Versioning};
use dfs_types::limits::MAX_FILES_OF_STRANGERS;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};

use crate::authz::{ALL_USERS, AccessRequest, Actions, EVERYONE, S3Action, Viewer, authorize};
use crate::query;
use crate::rights::Operation;
use crate::rows::bucket_access::FilesOfStrangers;
use crate::rules::features::RELEASE_0_5;
use crate::testing::*;

/// What a request to S3 with these headers says.
fn facts(headers: &[(&str, &str)]) -> v1::RequestFacts {
    let header =
        |(name, value): &(&str, &str)| v1::RequestHeader { name: (*name).into(), value: (*value).into() };
    v1::RequestFacts { by_s3: true, headers: headers.iter().map(header).collect(), ..Default::default() }
}

/// A command as a gateway sends it.
pub(super) fn by_s3(who: PrincipalId, headers: &[(&str, &str)], kind: Kind) -> v1::Command {
    v1::Command {
        principal_id: who.to_vec().into(),
        facts: Some(facts(headers)),
        kind: Some(kind),
        ..Default::default()
    }
}

pub(super) fn code(result: &v1::CommandResult) -> Option<ErrorCode> {
    result.error.clone().map(|error| DfsError::from(error).code)
}

pub(super) fn set(setting: AccessSetting, change: impl FnOnce(&mut v1::SetBucketAccess)) -> Kind {
    let mut c = v1::SetBucketAccess { name: "photos".into(), setting: setting.into(), ..Default::default() };
    change(&mut c);
    Kind::SetBucketAccess(c)
}

fn forbid(forbidden: bool) -> Kind {
    Kind::ForbidStrangers(v1::ForbidStrangers { forbidden })
}

const ACL: &str = "x-amz-acl";

pub(super) struct Case {
    pub world: World,
    pub ann: PrincipalId,
    pub bob: PrincipalId,
    pub photos: Bytes,
}

impl Case {
    /// Ann has the bucket photos with the file a; bob has nothing.
    pub fn new() -> Self {
        Self::at_level(RELEASE_0_5)
    }

    pub fn at_level(level: u32) -> Self {
        let mut world = World::at_level(level);
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let photos = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        world.ok(ann, put_inline(&photos, "a", b"one"));
        Self { world, ann, bob, photos }
    }

    /// Runs it as a request to S3, with this access list if it is not empty.
    pub fn s3(&mut self, who: PrincipalId, acl: &str, kind: Kind) -> Option<ErrorCode> {
        let headers = [(ACL, acl)];
        let headers = if acl.is_empty() { &[][..] } else { &headers[..] };
        code(&self.world.command(by_s3(who, headers, kind)))
    }

    pub fn viewer(&self, who: PrincipalId) -> Viewer {
        Viewer::load(&self.world.kv, who, CredentialId(who.0)).unwrap()
    }

    pub fn reads(&self, who: PrincipalId, key: &str) -> Result<(), ErrorCode> {
        let path = format!("/photos/{key}").parse().unwrap();
        let found = query::find_by_path(&self.world.kv, &self.viewer(who), &path, None, S3Action::GetObject);
        found.map(drop).map_err(|error| error.code)
    }

    pub fn lists(&self, who: PrincipalId, prefix: &str) -> bool {
        let (kv, viewer) = (&self.world.kv, self.viewer(who));
        query::bucket_for_key(kv, &viewer, "photos", prefix, S3Action::ListBucket).is_ok()
    }
}

#[test]
fn a_private_bucket_is_nothing_for_strangers() {
    let mut case = Case::new();
    assert_eq!(case.reads(EVERYONE, "a"), Err(ErrorCode::BucketNotFound));
    assert!(!case.lists(EVERYONE, ""));
    let photos = case.photos.clone();
    let error = case.s3(EVERYONE, "", put_inline(&photos, "b", b"x"));
    assert_eq!(error, Some(ErrorCode::BucketNotFound));
    case.world.fails(EVERYONE, bucket("theirs", 3, 0), ErrorCode::PermissionDenied);
    assert!(query::buckets_page(&case.world.kv, &case.viewer(EVERYONE), None, 9).unwrap().buckets.is_empty());
    for operation in Operation::ALL {
        let answer =
            authorize(&case.world.kv, &case.viewer(EVERYONE), AccessRequest::Operation(*operation)).unwrap();
        assert_eq!(answer.is_allowed(), operation.is_for_strangers(), "{operation:?}");
    }
}

#[test]
fn the_access_list_of_a_file_opens_that_file_and_no_other() {
    let mut case = Case::new();
    let Case { ann, bob, photos, .. } = &case;
    let (ann, bob, photos) = (*ann, *bob, photos.clone());
    for (acl, by_bob, by_stranger) in
        [("public-read", true, true), ("authenticated-read", true, false), ("private", false, false)]
    {
        assert_eq!(case.s3(ann, acl, put_inline(&photos, "b", b"two")), None, "{acl}");
        assert_eq!(case.reads(bob, "b").is_ok(), by_bob, "{acl}");
        assert_eq!(case.reads(EVERYONE, "b").is_ok(), by_stranger, "{acl}");
        // What is there and what is not look the same.
        assert_eq!(case.reads(EVERYONE, "a"), case.reads(EVERYONE, "never"));
        assert!(case.reads(EVERYONE, "a").is_err() && !case.lists(EVERYONE, "") && !case.lists(bob, ""));
        assert!(case.s3(bob, "", put_inline(&photos, "b", b"x")).is_some());
    }
    // An older version keeps its list, and is for those who may see the history.
    assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "c", b"old")), None);
    let old = case.world.head(&photos, "c").unwrap().version;
    case.world.ok(ann, put_inline(&photos, "c", b"new"));
    assert!(case.reads(EVERYONE, "c").is_err(), "a list is not inherited");
    let path = "/photos/c".parse().unwrap();
    for who in [bob, EVERYONE] {
        let viewer = case.viewer(who);
        let found = query::find_by_path(&case.world.kv, &viewer, &path, Some(old), S3Action::GetObject);
        assert!(found.is_err());
    }
    // A copy begins with a list of its own, and so does a file that was renamed onto another one.
    case.world.ok(ann, bucket("other", 3, 0));
    assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "d", b"four")), None);
    let open = case.world.head(&photos, "d").unwrap();
    assert_eq!(case.s3(ann, "", copy(&open.file_id, open.version, &photos, "e")), None);
    assert!(case.reads(EVERYONE, "d").is_ok() && case.reads(EVERYONE, "e").is_err());
}

#[test]
fn a_public_bucket_can_be_listed_and_written_as_its_list_says() {
    let mut case = Case::new();
    let (ann, photos) = (case.ann, case.photos.clone());
    let list = || set(AccessSetting::List, |_| {});
    assert_eq!(case.s3(ann, "public-read", list()), None);
    assert!(case.lists(EVERYONE, "") && case.reads(EVERYONE, "a").is_err());
    assert_eq!(case.reads(EVERYONE, "never"), Err(ErrorCode::NotFound), "who may list may know");
    assert!(case.s3(EVERYONE, "", put_inline(&photos, "b", b"x")).is_some());

    assert_eq!(case.s3(ann, "public-read-write", list()), None);
    assert_eq!(case.s3(EVERYONE, "", put_inline(&photos, "b", b"x")), None);
    assert!(case.reads(EVERYONE, "b").is_err(), "the next stranger is somebody else");
    assert!(case.reads(ann, "b").is_ok());
    assert_eq!(case.s3(EVERYONE, "public-read", put_inline(&photos, "c", b"x")), None);
    assert!(case.reads(EVERYONE, "c").is_ok());
    assert_eq!(case.s3(EVERYONE, "", delete(&photos, "c")), None);
    assert!(case.s3(EVERYONE, "", purge(&photos, "b")).is_some(), "what they delete can be had back");
    for kind in [
        begin(&case.world, ann, &photos, "d", 3),
        rename(&photos, "b", "d"),
        set(AccessSetting::Policy, |_| {}),
        share("photos", ALL_USERS, Actions::READ),
    ] {
        assert_eq!(case.s3(EVERYONE, "", kind.clone()), Some(ErrorCode::PermissionDenied), "{kind:?}");
    }
    // They cannot fill the cluster either.
    let id = dfs_types::BucketId::from_slice(&photos).unwrap();
    let count = v1::Amount { files: MAX_FILES_OF_STRANGERS, bytes: 0 };
    let row: &'static [u8] = crate::rows::encode(&count).to_vec().leak();
    case.world.plant::<FilesOfStrangers>(&id, Some(row));
    assert_eq!(case.s3(EVERYONE, "", put_inline(&photos, "e", b"x")), Some(ErrorCode::QuotaExceeded));
    assert_eq!(case.s3(ann, "public-read", list()), None);
    assert_eq!(case.s3(ann, "public-read-write", list()), None);
    assert_eq!(case.s3(EVERYONE, "", put_inline(&photos, "e", b"x")), None);
    // The bucket goes with everything that was said about it.
    for key in ["a", "b", "c", "e"] {
        case.world.ok(ann, purge(&photos, key));
    }
    case.world.release_all();
    case.world.ok(ann, drop_bucket("photos"));
}

#[test]
fn who_only_writes_in_a_bucket_cannot_open_it_to_many() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    let put = |case: &mut Case, acl: &str| case.s3(bob, acl, put_inline(&photos, "b", b"x"));
    assert_eq!(put(&mut case, "public-read"), Some(ErrorCode::PermissionDenied));
    assert_eq!(put(&mut case, "bucket-owner-full-control"), None);
    // A policy or a list for somebody else changes nothing of that.
    let carol = case.world.user("carol");
    let for_carol = v1::AccessList {
        grants: vec![v1::ListedGrant {
            grantee: carol.to_vec().into(),
            right: ListedRight::Read.into(),
            name: String::new(),
        }],
        ..Default::default()
    };
    case.world.ok(ann, set(AccessSetting::List, |c| c.list = Some(for_carol.clone())));
    assert!(case.lists(carol, "") && !case.lists(EVERYONE, ""));
    assert_eq!(put(&mut case, "public-read"), Some(ErrorCode::PermissionDenied));
    assert_eq!(put(&mut case, ""), None);
    let file = case.world.head(&photos, "b").unwrap();
    let open = |list| {
        Kind::SetFileAccess(v1::SetFileAccess {
            bucket_id: photos.clone(),
            key: "b".into(),
            file_id: file.file_id.clone(),
            version: file.version,
            list,
        })
    };
    assert_eq!(case.s3(bob, "public-read", open(None)), Some(ErrorCode::PermissionDenied));
    assert_eq!(case.s3(carol, "", open(None)), Some(ErrorCode::PermissionDenied));
    assert_eq!(case.s3(bob, "", open(Some(for_carol))), None, "it is bob's file");
    assert!(case.reads(carol, "b").is_ok() && case.reads(carol, "a").is_err());
    assert_eq!(case.s3(ann, "public-read", open(None)), None);
    assert!(case.reads(EVERYONE, "b").is_ok());
}

/// The list of a public bucket names its owner too, as in S3. Who had the bucket before could still change everything there.
#[test]
fn the_access_list_of_a_bucket_is_for_its_new_owner() {
    let mut case = Case::new();
    let (ann, bob, photos, admin) = (case.ann, case.bob, case.photos.clone(), case.world.admin);
    assert_eq!(case.s3(ann, "public-read", set(AccessSetting::List, |_| {})), None);
    let owner = bob.to_vec().into();
    let give = Kind::SetBucket(v1::SetBucket { name: "photos".into(), owner, ..Default::default() });
    case.world.ok(admin, give);
    let refused = Some(ErrorCode::PermissionDenied);
    assert_eq!(case.s3(ann, "", put_inline(&photos, "a", b"two")), refused);
    assert_eq!(case.s3(ann, "private", set(AccessSetting::List, |_| {})), refused);
    assert_eq!(case.s3(bob, "private", set(AccessSetting::List, |_| {})), None);
}

/// Multipart uploads never expire, so the bucket can have been closed long before one becomes a file.
#[test]
fn an_upload_that_began_before_opens_nothing_in_a_closed_bucket() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    let list = || set(AccessSetting::List, |_| {});
    assert_eq!(case.s3(ann, "public-read", list()), None);
    let Kind::BeginUpload(c) = begin(&case.world, bob, &photos, "film", 3) else { unreachable!() };
    let (film, sealed_root) = (c.upload_id.clone(), vec![6; 50].into());
    let begun = Kind::BeginUpload(v1::BeginUpload { multipart: true, sealed_root, ..c });
    assert_eq!(case.s3(bob, "public-read", begun), None);
    assert_eq!(case.s3(ann, "private", list()), None);
    assert_eq!(case.s3(bob, "", commit(&film, 0)), Some(ErrorCode::PermissionDenied));
    assert_eq!(case.s3(ann, "public-read", list()), None);
    assert_eq!(case.s3(bob, "", commit(&film, 0)), None);
    assert!(case.reads(EVERYONE, "film").is_ok());
}

#[test]
fn a_block_and_an_administrator_close_what_was_open() {
    let mut case = Case::new();
    let (ann, photos, admin) = (case.ann, case.photos.clone(), case.world.admin);
    let everyone = || share("photos", EVERYONE, Actions::READ);
    case.world.ok(ann, everyone());
    assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "b", b"x")), None);
    assert!(case.reads(EVERYONE, "a").is_ok() && case.lists(EVERYONE, ""));
    case.world.fails(ann, share("photos", EVERYONE, Actions::ALL), ErrorCode::InvalidArgument);

    let block = |block| set(AccessSetting::PublicAccessBlock, move |c| c.block = Some(block));
    case.world.ok(ann, block(v1::PublicAccessBlock { restrict_bucket: true, ..Default::default() }));
    assert!(case.reads(EVERYONE, "a").is_err() && case.reads(EVERYONE, "b").is_ok());
    case.world.ok(ann, block(v1::PublicAccessBlock { ignore_lists: true, ..Default::default() }));
    assert!(case.reads(EVERYONE, "a").is_ok());
    let all = v1::PublicAccessBlock {
        refuse_lists: true,
        ignore_lists: true,
        refuse_policy: true,
        restrict_bucket: true,
    };
    case.world.ok(ann, block(all));
    assert!(case.reads(EVERYONE, "a").is_err() && case.reads(EVERYONE, "b").is_err());
    assert!(case.reads(ann, "b").is_ok());
    let refused = Some(ErrorCode::PermissionDenied);
    assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "c", b"x")), refused);
    assert_eq!(case.s3(ann, "authenticated-read", set(AccessSetting::List, |_| {})), refused);
    case.world.fails(ann, everyone(), ErrorCode::PermissionDenied);
    case.world.ok(ann, set(AccessSetting::PublicAccessBlock, |_| {}));
    assert!(case.reads(EVERYONE, "b").is_ok());

    case.world.fails(ann, forbid(true), ErrorCode::PermissionDenied);
    case.world.ok(admin, forbid(true));
    let stranger = Viewer::load(&case.world.kv, EVERYONE, CredentialId(EVERYONE.0));
    assert_eq!(stranger.unwrap_err().code, ErrorCode::PermissionDenied);
    assert_eq!(case.s3(EVERYONE, "", put_inline(&photos, "c", b"x")), refused);
    assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "c", b"x")), refused);
    case.world.fails(ann, everyone(), ErrorCode::PermissionDenied);
    case.world.ok(ann, share("photos", EVERYONE, Actions::NONE));
    case.world.ok(admin, forbid(false));
    assert!(case.reads(EVERYONE, "b").is_ok() && case.reads(EVERYONE, "a").is_err());
}

#[test]
fn without_access_lists_files_belong_to_the_owner_of_the_bucket() {
    let mut case = Case::new();
    let (ann, bob, photos) = (case.ann, case.bob, case.photos.clone());
    let own = |ownership: ObjectOwnership| {
        set(AccessSetting::ObjectOwnership, move |c| c.ownership = ownership.into())
    };
    assert_eq!(case.s3(ann, "public-read", set(AccessSetting::List, |_| {})), None);
    case.world.fails(ann, own(ObjectOwnership::BucketOwnerEnforced), ErrorCode::FailedPrecondition);
    assert_eq!(case.s3(ann, "private", set(AccessSetting::List, |_| {})), None);
    assert_eq!(case.s3(ann, "public-read", put_inline(&photos, "b", b"x")), None);
    case.world.ok(ann, own(ObjectOwnership::BucketOwnerEnforced));
    assert!(case.reads(EVERYONE, "b").is_err());
    let off = Some(ErrorCode::AccessListsOff);
    assert_eq!(case.s3(ann, "private", put_inline(&photos, "b", b"x")), off);
    assert_eq!(case.s3(ann, "private", set(AccessSetting::List, |_| {})), off);
    assert_eq!(case.s3(ann, "bucket-owner-full-control", put_inline(&photos, "b", b"x")), None);
    case.world.ok(ann, share("photos", bob, Actions::WRITE));
    case.world.ok(ann, own(ObjectOwnership::BucketOwnerPreferred));
    assert_eq!(case.s3(bob, "", put_inline(&photos, "c", b"x")), None);
    case.world.ok(ann, share("photos", bob, Actions::NONE));
    assert!(case.reads(bob, "c").is_ok(), "bob has written it");
    assert!(case.reads(bob, "b").is_err());
}

#[test]
fn a_new_bucket_can_be_public_at_once() {
    let mut case = Case::new();
    let ann = case.ann;
    assert_eq!(case.s3(ann, "public-read", bucket("open", 3, 0)), None);
    assert_eq!(case.s3(ann, "public", bucket("wrong", 3, 0)), Some(ErrorCode::InvalidArgument));
    let row = case.world.bucket("open");
    let rules = query::bucket_rules(&case.world.kv, &row).unwrap().unwrap();
    assert!(rules.open_to(&row, &[EVERYONE]));
    assert_eq!(query::bucket_rules(&case.world.kv, &case.world.bucket("photos")).unwrap(), None);
}

/// Members of release 0.4 apply the same log, and know nothing of all this.
#[test]
fn below_level_5_nobody_is_let_in_without_a_credential() {
    let mut world = World::at_level_4();
    let ann = world.user("ann");
    let photos = world.ok(ann, bucket("photos", 3, 0)).created_id;
    let put = world.command(by_s3(ann, &[(ACL, "public-read")], put_inline(&photos, "a", b"one")));
    assert_eq!(code(&put), None);
    assert!(!world.bucket("photos").has_access_row);
    let error = Viewer::load(&world.kv, EVERYONE, CredentialId(EVERYONE.0)).unwrap_err();
    assert_eq!(error.code, ErrorCode::Unauthenticated);
    world.fails(ann, share("photos", EVERYONE, Actions::READ), ErrorCode::PrincipalNotFound);
    world.fails(ann, set(AccessSetting::List, |_| {}), ErrorCode::FailedPrecondition);
}

/// Each time somebody deletes a name without a file there would be one more delete marker, and nobody could be asked about
/// them.
#[test]
fn strangers_leave_no_deletions_where_nothing_is() {
    let mut case = Case::new();
    let (ann, photos) = (case.ann, case.photos.clone());
    case.world.ok(ann, share("photos", EVERYONE, Actions::WRITE));
    let versioning = Versioning::On.into();
    let set = v1::SetBucket { name: "photos".into(), versioning, ..Default::default() };
    case.world.ok(ann, Kind::SetBucket(set));
    let mark = |key: &str| {
        let Kind::DeleteFile(c) = delete(&photos, key) else { unreachable!() };
        Kind::DeleteFile(v1::DeleteFile { mark_missing: true, ..c })
    };
    assert_eq!(case.s3(EVERYONE, "", mark("a")), None);
    for key in ["a", "b"] {
        assert_eq!(case.s3(EVERYONE, "", mark(key)), Some(ErrorCode::NotFound), "{key}");
        assert_eq!(case.s3(ann, "", mark(key)), None, "{key}");
    }
}
