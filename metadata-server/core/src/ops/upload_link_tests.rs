//! Upload links: visitors add files within the link's limits, and neither see nor replace what is there.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::AccessSetting;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, CredentialId, ErrorCode, PrincipalId};

use super::access_list_tests::set;
use crate::authz::{AccessRequest, Action, Actions, Viewer, authorize};
use crate::query;
use crate::rights::Operation;
use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
use crate::rules::usage::Account;
use crate::testing::*;

/// Ann has the bucket photos with the file in/a.txt. Bob may write there, and has made an upload link for `in/`.
struct Inbox {
    world: World,
    ann: PrincipalId,
    bob: PrincipalId,
    photos: Bytes,
    link: Bytes,
}

fn upload_link(bucket_id: &Bytes, key: &str, max_bytes: u64, max_files: u64) -> Kind {
    let link =
        v1::PutLink { link_id: fresh(), bucket_id: bucket_id.clone(), key: key.into(), ..Default::default() };
    let limits = Some(v1::UploadLimits { max_bytes, max_files });
    Kind::PutUploadLink(v1::PutUploadLink { link: Some(link), limits })
}

impl Inbox {
    fn new(max_bytes: u64, max_files: u64) -> Self {
        let (mut world, ann, photos) = World::at_level(RELEASE_0_10).and_nodes(&["a", "b"], 2);
        let bob = world.user("bob");
        world.ok(ann, put_inline(&photos, "in/a.txt", b"of ann"));
        world.ok(ann, share("photos", bob, Actions::WRITE));
        let link = world.ok(bob, upload_link(&photos, "in/", max_bytes, max_files)).created_id;
        Self { world, ann, bob, photos, link }
    }

    fn visit(&mut self, kind: Kind) -> Result<v1::CommandResult, ErrorCode> {
        self.world.by(self.bob, &self.link, kind)
    }

    fn put(&mut self, key: &str, content: &[u8]) -> Result<(), ErrorCode> {
        let put = put_inline(&self.photos, key, content);
        self.visit(put).map(drop)
    }

    /// The beginning of an upload with a realm of its own.
    fn beginning(&self, key: &str) -> v1::BeginUpload {
        let Kind::BeginUpload(c) = begin(&self.world, self.bob, &self.photos, key, 2) else { unreachable!() };
        v1::BeginUpload {
            realm: v1::RealmKind::None.into(),
            realm_id: c.upload_id.clone(),
            wrapped_realm_secret: vec![1; 66].into(),
            ..c
        }
    }

    /// An open upload of one chunk.
    fn send(&mut self, key: &str) -> Bytes {
        let beginning = Kind::BeginUpload(self.beginning(key));
        let upload = self.visit(beginning).unwrap().created_id;
        let at = [self.world.at("n1"), self.world.at("n2")];
        self.visit(page(&upload, 0, &[1], &at)).unwrap();
        upload
    }

    fn size(&self, key: &str) -> Option<u64> {
        self.world.head(&self.photos, key).filter(|head| !head.deleted).map(|head| head.size)
    }

    fn id(&self) -> CredentialId {
        CredentialId::from_slice(&self.link).unwrap()
    }

    fn row(&self) -> v1::LinkRow {
        query::link(&self.world.kv, self.id()).unwrap().unwrap()
    }
}

#[test]
fn only_a_writer_makes_one_with_limits_from_level_10_on() {
    let Inbox { mut world, ann, bob, photos, .. } = Inbox::new(9, 9);
    for (key, bytes, files) in [("in/", 0, 1), ("in/", 1, 0), ("in/a.txt", 1, 1)] {
        world.fails(bob, upload_link(&photos, key, bytes, files), ErrorCode::InvalidArgument);
    }
    world.ok(ann, share("photos", bob, Actions::READ));
    world.fails(bob, upload_link(&photos, "in/", 1, 1), ErrorCode::PermissionDenied);
    let (mut old, ann, photos) = World::at_level(RELEASE_0_9).and_nodes(&[], 2);
    old.fails(ann, upload_link(&photos, "in/", 1, 1), ErrorCode::FailedPrecondition);
}

#[test]
fn a_visitor_adds_files_to_one_folder_and_does_nothing_else() {
    let mut inbox = Inbox::new(99, 9);
    assert_eq!(inbox.put("in/b.txt", b"new"), Ok(()));
    assert_eq!(inbox.size("in/b.txt"), Some(3));
    for key in ["b.txt", "inner", "in/sub/b.txt"] {
        assert_eq!(inbox.put(key, b"new"), Err(ErrorCode::PermissionDenied), "{key}");
    }
    for key in ["in/", "in/..", "in/.profile", "in/a\nb"] {
        assert_eq!(inbox.put(key, b"new"), Err(ErrorCode::InvalidName), "{key}");
    }

    let kv = &inbox.world.kv;
    let visitor = Viewer::load(kv, inbox.bob, inbox.id()).unwrap();
    for operation in Operation::ALL {
        let may = authorize(kv, &visitor, AccessRequest::Operation(*operation)).unwrap().is_allowed();
        assert_eq!(may, operation.is_for_upload_links(), "{operation:?}");
    }
    assert!(query::listing(kv, &visitor, "photos", "in/", Action::List).is_err());
    let read = |path: &str| query::find_by_path(kv, &visitor, &path.parse().unwrap(), None, Action::Read);
    assert_eq!(read("/photos/in/a.txt").map(drop), read("/photos/in/none").map(drop));
    assert!(read("/photos/in/b.txt").is_err());
}

#[test]
fn a_condition_or_a_shared_realm_would_tell_what_is_there() {
    let mut inbox = Inbox::new(99, 9);
    for key in ["in/a.txt", "in/none"] {
        let Kind::PutInline(c) = put_inline(&inbox.photos, key, b"x") else { unreachable!() };
        let guarded = Kind::PutInline(v1::PutInline { if_version: Some(0), ..c });
        assert_eq!(inbox.visit(guarded), Err(ErrorCode::PermissionDenied));
    }
    let deduplicated = begin(&inbox.world, inbox.bob, &inbox.photos, "in/b", 2);
    assert_eq!(inbox.visit(deduplicated), Err(ErrorCode::PermissionDenied));
}

#[test]
fn a_taken_name_gets_another_one() {
    let mut inbox = Inbox::new(999, 99);
    let (ann, photos) = (inbox.ann, inbox.photos.clone());
    let keep = v1::SetBucket { name: "photos".into(), keep_ms: Some(1000), ..Default::default() };
    inbox.world.ok(ann, Kind::SetBucket(keep));
    for key in ["in/deleted", "in/folder/a"] {
        inbox.world.ok(ann, put_inline(&photos, key, b"of ann"));
    }
    inbox.world.ok(ann, delete(&photos, "in/deleted"));
    for (key, stored) in [
        ("in/a.txt", "in/a (2).txt"),
        ("in/a.txt", "in/a (3).txt"),
        ("in/deleted", "in/deleted (2)"),
        ("in/folder", "in/folder (2)"),
    ] {
        assert_eq!(inbox.put(key, b"x"), Ok(()));
        assert_eq!(inbox.size(stored), Some(1), "{stored}");
    }
    let files = inbox.world.counters().files;
    (0..25).for_each(|_| inbox.put("in/a.txt", b"x").unwrap());
    assert_eq!((inbox.world.counters().files, inbox.size("in/a.txt")), (files + 25, Some(6)));
}

#[test]
fn concurrent_visitors_pass_no_limit_and_replace_nothing() {
    let chunk = u64::from(CHUNK_BYTES);
    for (max_bytes, max_files) in [(3 * chunk - 1, 9), (9 * chunk, 2)] {
        let mut inbox = Inbox::new(max_bytes, max_files);
        let [one, two, three] = [(); 3].map(|()| inbox.send("in/b"));
        inbox.visit(commit(&one, 1)).unwrap();
        assert!(inbox.visit(commit(&one, 1)).unwrap().replayed);
        inbox.visit(commit(&two, 1)).unwrap();
        assert_eq!(inbox.visit(commit(&three, 1)), Err(ErrorCode::LimitExceeded));
        inbox.visit(abort(&three)).unwrap();
        assert_eq!(
            ["in/b", "in/b (2)", "in/b (3)"].map(|key| inbox.size(key)),
            [Some(chunk), Some(chunk), None]
        );
        assert_eq!(
            inbox.row().upload,
            Some(v1::LinkUploads { max_bytes, max_files, bytes: 2 * chunk, files: 2 })
        );
        assert_eq!(query::link_is_used_up(&inbox.row()), max_files == 2);
        let announced = v1::BeginUpload { expected_size: chunk, ..inbox.beginning("in/c") };
        assert_eq!(inbox.visit(Kind::BeginUpload(announced)), Err(ErrorCode::LimitExceeded));
    }
}

/// It took pages without end, which count for the bucket's quota, and only its commit was refused.
#[test]
fn an_open_upload_cannot_outgrow_the_link() {
    let mut inbox = Inbox::new(u64::from(CHUNK_BYTES), 9);
    let upload = inbox.send("in/b");
    let at = [inbox.world.at("n1"), inbox.world.at("n2")];
    assert_eq!(inbox.visit(page(&upload, 1, &[2], &at)), Err(ErrorCode::LimitExceeded));
    inbox.visit(commit(&upload, 1)).unwrap();
}

#[test]
fn a_quota_and_a_policy_refuse_taken_and_free_names_alike() {
    let mut inbox = Inbox::new(99, 9);
    let (admin, ann) = (inbox.world.admin, inbox.ann);
    let account = Account::Bucket(BucketId::from_slice(&inbox.photos).unwrap());
    inbox.world.ok(admin, set_quota(account, Some(8), None));
    for key in ["in/a.txt", "in/b.txt"] {
        let announced = v1::BeginUpload { expected_size: 3, ..inbox.beginning(key) };
        assert_eq!(inbox.visit(Kind::BeginUpload(announced)), Err(ErrorCode::QuotaExceeded), "{key}");
        assert_eq!(inbox.put(key, b"abc"), Err(ErrorCode::QuotaExceeded), "{key}");
    }
    let no_brackets = v1::PolicyStatement {
        denies: true,
        principals: vec![inbox.bob.to_vec().into()],
        actions: vec!["s3:putobject".into()],
        resources: vec!["photos/*(*".into()],
        conditions: Vec::new(),
    };
    let policy = v1::BucketPolicy { document: "{}".into(), statements: vec![no_brackets] };
    inbox.world.ok(ann, set(AccessSetting::Policy, |c| c.policy = Some(policy)));
    for key in ["in/a.txt", "in/b.txt"] {
        assert_eq!(inbox.put(key, b"x"), Err(ErrorCode::PermissionDenied), "{key}");
    }
    assert_eq!(inbox.row().upload.unwrap().files, 0);
}

#[test]
fn it_ends_with_the_right_of_its_maker_also_during_an_upload() {
    let mut inbox = Inbox::new(u64::MAX, 9);
    let upload = inbox.send("in/b");
    inbox.world.ok(inbox.ann, share("photos", inbox.bob, Actions::READ));
    assert_eq!(inbox.visit(commit(&upload, 1)), Err(ErrorCode::UploadNotFound));
    assert_eq!(inbox.put("in/c", b"x"), Err(ErrorCode::BucketNotFound));
    let (kv, bucket) = (&inbox.world.kv, inbox.world.bucket("photos"));
    let visitor = Viewer::load(kv, inbox.bob, inbox.id()).unwrap();
    assert!(!query::link_gives(kv, &visitor, &bucket, &inbox.row()).unwrap());
}
