//! IAM policies of users, groups and S3 keys, with whole commands and questions.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{PolicyTest, Versioning};
use dfs_types::limits::{DEFAULT_KEEP_MS, MAX_ATTACHED_POLICIES};
use dfs_types::{CredentialId, ErrorCode, FileId, PrincipalId};

use super::access_list_tests::{by_s3, code};
use super::policy_tests::{only_if, policy, statement};
use super::share_testing::Team;
use crate::authz::explain::{EXPLAINED, Explainer};
use crate::authz::{
    Actions, EVERYONE, S3Action, SessionRequest, Target, Viewer, copies_tags, session_refusal,
};
use crate::query;
use crate::rules::features::{RELEASE_0_11, RELEASE_0_12, RELEASE_0_13};
use crate::testing::*;

const DENIED: ErrorCode = ErrorCode::PermissionDenied;

fn allow(actions: &str, resources: &str) -> v1::PolicyStatement {
    let texts = |all: &str| all.split(' ').map(str::to_owned).collect();
    v1::PolicyStatement { actions: texts(actions), resources: texts(resources), ..Default::default() }
}

fn deny(actions: &str, resources: &str) -> v1::PolicyStatement {
    v1::PolicyStatement { denies: true, ..allow(actions, resources) }
}

fn document(statements: Vec<v1::PolicyStatement>) -> v1::IamDocument {
    v1::IamDocument { json: "{}".into(), statements }
}

fn attach(name: &str, to: PrincipalId, attached: bool) -> Kind {
    Kind::AttachIamPolicy(v1::AttachIamPolicy {
        name: name.into(),
        principal_id: to.to_vec().into(),
        attached,
    })
}

fn managed(user: PrincipalId, aws_username: Option<&str>) -> Kind {
    let (principal_id, aws_username) = (user.to_vec().into(), aws_username.map(str::to_owned));
    Kind::SetManagedUser(v1::SetManagedUser { principal_id, managed: true, aws_username })
}

/// As S3 creates it.
fn usual_bucket(name: &str) -> Kind {
    let Kind::PutBucket(c) = bucket(name, 3, DEFAULT_KEEP_MS) else { unreachable!() };
    Kind::PutBucket(v1::PutBucket { default_policy: true, ..c })
}

fn team() -> Team {
    let mut team = Team::at_level(RELEASE_0_12);
    team.put("open/a", 1);
    team.put("secret/b", 2);
    team
}

impl Team {
    fn by_admin(&mut self, kind: Kind) -> v1::CommandResult {
        self.world.ok(self.world.admin, kind)
    }

    /// A policy that reaches the buckets of ann.
    fn new_policy(&self, name: &str, statements: Vec<v1::PolicyStatement>) -> v1::PutIamPolicy {
        let owner = self.ann.to_vec().into();
        v1::PutIamPolicy {
            name: name.into(),
            content: Some(document(statements)),
            owner,
            ..Default::default()
        }
    }

    fn give(&mut self, name: &str, to: PrincipalId, statements: Vec<v1::PolicyStatement>) {
        self.by_admin(Kind::PutIamPolicy(self.new_policy(name, statements)));
        self.by_admin(attach(name, to, true));
    }

    fn group_of_bob(&mut self) -> PrincipalId {
        let group_id = fresh();
        self.by_admin(Kind::PutGroup(v1::PutGroup { principal_id: group_id.clone(), name: "staff".into() }));
        let (group, principal_id) = (PrincipalId::from_slice(&group_id).unwrap(), self.bob.to_vec().into());
        self.by_admin(Kind::SetMembership(v1::SetMembership { group_id, principal_id, member: true }));
        group
    }

    /// An imported S3 key of ann.
    fn key_with(&mut self, statements: Vec<v1::PolicyStatement>) -> Bytes {
        let key = Kind::PutS3Key(v1::PutS3Key {
            credential_id: fresh(),
            principal_id: self.ann.to_vec().into(),
            wrapped_secret: vec![7; 66].into(),
            restriction: Some(v1::Restriction {
                iam_policy: Some(Box::new(document(statements))),
                ..Default::default()
            }),
            imported: Some(v1::ImportedKeyPair {
                access_key: "key".into(),
                sealed_secret_key: fresh(),
                root: false,
            }),
            ..Default::default()
        });
        self.by_admin(key).created_id
    }

    fn by_key(&mut self, key: &Bytes, kind: Kind) -> Option<ErrorCode> {
        code(&self.world.command(v1::Command { credential_id: key.clone(), ..by_s3(self.ann, &[], kind) }))
    }

    fn bob_reads(&self, path: &str) -> bool {
        let viewer = self.world.viewer(self.bob);
        query::find_by_path(&self.world.kv, &viewer, &path.parse().unwrap(), None, S3Action::GetObject)
            .is_ok()
    }

    fn buckets_of(&self, viewer: &Viewer) -> Vec<String> {
        let page = query::buckets_page(&self.world.kv, viewer, None, 99).unwrap();
        page.buckets.into_iter().map(|row| row.name).collect()
    }

    /// Bob with the ticket of a request that the bucket's row answers.
    fn bob_asking(&self, iam_action: &str, actions: Actions, setting: &str) -> Viewer {
        let (iam_action, setting) = (iam_action.into(), setting.into());
        let bucket = if iam_action == "s3:ListAllMyBuckets" { "" } else { "photos" }.into();
        let place =
            v1::ScopePlace { bucket, actions: actions.bits(), iam_action, setting, ..Default::default() };
        self.world.viewer(self.bob).within(v1::Scope { places: vec![place] })
    }
}

#[test]
fn an_allow_gives_what_it_names_until_it_is_detached() {
    let mut team = team();
    let (bob, photos) = (team.bob, team.photos.clone());
    team.give("open", bob, vec![allow("s3:getobject s3:putobject", "photos/open/*")]);
    assert!(team.bob_reads("/photos/open/a") && !team.bob_reads("/photos/secret/b"));
    team.world.ok(bob, put_inline(&photos, "open/new", b"x"));
    assert_eq!(team.world.fails(bob, put_inline(&photos, "new", b"x"), DENIED).reason(), "outside_policy");
    team.world.fails(bob, delete(&photos, "open/a"), DENIED);
    // The bucket's policy is another's to replace.
    team.by_ann(policy(vec![statement(false, EVERYONE, "s3:getobject", "photos/www/*")]));
    assert!(team.bob_reads("/photos/open/a"));

    let drop = || Kind::DropIamPolicy(v1::DropIamPolicy { name: "open".into() });
    team.world.fails(team.world.admin, drop(), ErrorCode::FailedPrecondition);
    team.by_admin(attach("open", bob, false));
    assert!(!team.bob_reads("/photos/open/a"));
    team.by_admin(drop());
}

#[test]
fn only_administrators_change_policies_and_only_from_level_12_on() {
    let mut team = team();
    let put = Kind::PutIamPolicy(team.new_policy("all", vec![allow("*", "*")]));
    team.give("all", team.bob, vec![allow("*", "*")]);
    for kind in [put.clone(), attach("all", team.ann, true), managed(team.bob, None)] {
        team.world.fails(team.bob, kind, DENIED);
    }
    for n in 1..=MAX_ATTACHED_POLICIES {
        team.by_admin(Kind::PutIamPolicy(team.new_policy(&format!("p{n}"), Vec::new())));
        let refusal = code(&team.world.run(team.world.admin, attach(&format!("p{n}"), team.bob, true)));
        assert_eq!(refusal, (n == MAX_ATTACHED_POLICIES).then_some(ErrorCode::LimitExceeded));
    }
    let mut older = Team::at_level(RELEASE_0_11);
    older.world.fails(older.world.admin, put, ErrorCode::FailedPrecondition);
}

#[test]
fn an_allow_reaches_only_the_buckets_of_its_owner_and_a_deny_all() {
    let mut team = team();
    let (bob, eve) = (team.bob, team.world.user("eve"));
    let home = team.world.ok(eve, bucket("eves", 3, 0)).created_id;
    team.world.ok(eve, put_inline(&home, "diary", b"x"));
    team.give("readwrite", bob, vec![allow("s3:*", "*")]);
    assert!(team.bob_reads("/photos/open/a") && !team.bob_reads("/eves/diary"));
    assert_eq!(team.buckets_of(&team.world.viewer(bob)), ["photos"]);
    team.world.ok(eve, share("eves", bob, Actions::READ));
    assert!(team.bob_reads("/eves/diary"));
    team.give("no-diary", bob, vec![deny("s3:getobject", "*/diary")]);
    assert!(!team.bob_reads("/eves/diary"));
}

#[test]
fn an_imported_policy_reaches_its_buckets_and_later_ones() {
    let mut team = team();
    let new_bucket = |team: &mut Team, name: &str| team.by_ann(bucket(name, 3, 0));
    new_bucket(&mut team, "older");
    let reach = Some(v1::PolicyReach { bucket_ids: team.photos.clone() });
    team.by_admin(Kind::PutIamPolicy(v1::PutIamPolicy {
        reach,
        ..team.new_policy("rw", vec![allow("s3:*", "*")])
    }));
    new_bucket(&mut team, "between");
    team.by_admin(attach("rw", team.bob, true));
    new_bucket(&mut team, "later");
    // Neither a repeated attachment nor a new document changes the reach.
    team.give("rw", team.bob, vec![allow("s3:get*", "*")]);
    assert_eq!(team.buckets_of(&team.world.viewer(team.bob)), ["later", "photos"]);
}

/// A later import showed a new bucket to the holders of `readwrite` while it was copied, before their Denies had arrived.
#[test]
fn no_allow_reaches_a_bucket_until_its_first_import_is_finished() {
    let mut team = team();
    team.world.ok(CLUSTER, Kind::Tick(v1::Tick { millis: 1, unix_ms: 1 << 40, ..Default::default() }));
    team.give("rw", team.bob, vec![allow("s3:*", "*")]);
    team.by_ann(bucket("payroll", 3, 0));
    let mut run = |kind: Kind| {
        let (principal_id, unix_ms) = (team.world.admin.to_vec().into(), 1 << 40);
        let command = v1::Command { principal_id, unix_ms, kind: Some(kind), ..Default::default() };
        assert_eq!(team.world.command(command).error, None);
        team.buckets_of(&team.world.viewer(team.bob))
    };
    let open = v1::OpenImport { name: "payroll".into(), source: "minio".into(), ..Default::default() };
    assert_eq!(run(Kind::OpenImport(open.clone())), ["photos"]);
    assert_eq!(run(Kind::FinishImport(v1::FinishImport { name: "payroll".into() })), ["payroll", "photos"]);
    assert_eq!(run(Kind::OpenImport(v1::OpenImport { reopen: true, ..open })), ["payroll", "photos"]);
}

#[test]
fn the_policies_of_a_group_count_until_it_is_removed() {
    let mut team = team();
    let staff = team.group_of_bob();
    team.give("read", team.bob, vec![allow("s3:getobject", "photos/*")]);
    team.give("closed", staff, vec![deny("s3:*", "photos/secret/*")]);
    assert!(team.bob_reads("/photos/open/a") && !team.bob_reads("/photos/secret/b"));
    team.by_admin(Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: staff.to_vec().into() }));
    assert!(team.bob_reads("/photos/secret/b"));
    team.by_admin(Kind::DropIamPolicy(v1::DropIamPolicy { name: "closed".into() }));
}

#[test]
fn a_variable_is_the_name_from_the_import_and_an_unknown_address_allows_nothing() {
    let mut team = team();
    team.put("Bob/x", 3);
    team.put("bob/x", 3);
    let from_office =
        only_if(allow("s3:getobject", "photos/open/*"), "aws:SourceIp", PolicyTest::InNetwork, "10.0.0.0/8");
    team.give("home", team.bob, vec![allow("s3:getobject", "photos/${aws:username}/*"), from_office]);
    team.by_admin(managed(team.bob, Some("Bob")));
    assert!(
        team.bob_reads("/photos/Bob/x")
            && !team.bob_reads("/photos/bob/x")
            && !team.bob_reads("/photos/open/a")
    );
    team.world.fails(team.world.admin, managed(team.bob, Some("*")), ErrorCode::InvalidArgument);
}

#[test]
fn what_may_not_be_read_cannot_be_read_under_another_name() {
    for by_share in [false, true] {
        let mut team = team();
        let (bob, photos) = (team.bob, team.photos.clone());
        let mut statements = vec![deny("s3:getobject", "photos/secret/*")];
        match by_share {
            true => drop(team.by_ann(share("photos", bob, Actions::ALL))),
            false => statements.push(allow("s3:*", "photos*")),
        }
        team.give("some", bob, statements);
        let file = team.world.head(&photos, "secret/b").unwrap();
        team.world.fails(bob, rename(&photos, "secret/b", "open/b"), DENIED);
        team.world.fails(bob, team.renaming("secret/", "mine/", false), DENIED);
        team.world.fails(bob, copy(&file.file_id, file.version, &photos, "open/b"), DENIED);
        assert_eq!(team.reads_version(&team.world.viewer(bob), &file.file_id, file.version), Err(DENIED));
    }
}

#[test]
fn a_rename_does_not_bring_versions_to_where_they_can_be_purged() {
    let mut team = team();
    let (bob, photos) = (team.bob, team.photos.clone());
    team.put("secret/b", 3);
    team.by_ann(share("photos", bob, Actions::ALL));
    team.give("keep", bob, vec![deny("s3:deleteobjectversion", "photos/secret/*")]);
    team.world.ok(bob, rename(&photos, "secret/b", "tmp"));
    team.world.ok(bob, purge(&photos, "tmp"));
    assert_eq!(team.history(team.ann, "secret/b"), [3, 2]);
}

#[test]
fn no_allow_opens_the_trash() {
    for source in ["user", "bucket", "key"] {
        let mut team = team();
        let (bob, photos, all) = (team.bob, team.photos.clone(), || vec![allow("s3:*", "photos*")]);
        let old = team.world.head(&photos, "open/a").unwrap();
        let current = team.put("open/a", 3).version;
        team.delete("secret/b");
        let (who, credential) = match source {
            "key" => (team.ann, team.key_with(all())),
            _ => (bob, bob.to_vec().into()),
        };
        match source {
            "user" => team.give("all", bob, all()),
            "bucket" => drop(team.by_ann(policy(vec![statement(false, bob, "s3:*", "photos*")]))),
            _ => {}
        }
        let viewer =
            Viewer::load(&team.world.kv, who, CredentialId::from_slice(&credential).unwrap()).unwrap();
        assert_eq!(team.reads_version(&viewer, &old.file_id, current), Ok(()), "{source}");
        assert_eq!(
            team.reads_version(&viewer, &old.file_id, old.version),
            Err(ErrorCode::NotFound),
            "{source}"
        );
        if who == bob {
            assert_eq!(team.history(bob, "open/a"), [3], "{source}");
            assert_eq!(team.deleted(bob, "", false), [""; 0], "{source}");
        }
        for kind in [
            purge(&photos, "open/a"),
            purge(&photos, "secret/b"),
            delete_version(&photos, "open/a", old.version),
            delete_version(&photos, "open/a", current),
            copy(&old.file_id, old.version, &photos, "copy"),
        ] {
            let command = v1::Command { credential_id: credential.clone(), ..by_s3(who, &[], kind.clone()) };
            assert!(team.world.command(command).error.is_some(), "{source}: {kind:?}");
        }
        assert_eq!(team.history(team.ann, "open/a"), [3, 1]);
        assert_eq!(team.deleted(team.ann, "", true), ["secret/b"]);
    }
}

#[test]
fn version_actions_reach_what_s3_lists_and_a_deny_has_its_version_form() {
    let mut team = team().with_versioning(Versioning::On);
    let (bob, photos) = (team.bob, team.photos.clone());
    let [first, second, _] = [3, 4, 5].map(|length| team.put("open/v", length));
    let reads = |team: &Team| team.reads_version(&team.world.viewer(bob), &first.file_id, first.version);
    team.give("p", bob, vec![allow("s3:getobject s3:deleteobject", "photos/*")]);
    assert_eq!(reads(&team), Err(DENIED));
    team.world.fails(bob, delete_version(&photos, "open/v", second.version), DENIED);
    team.give("p", bob, vec![allow("s3:*", "photos*"), deny("s3:deleteobject", "photos/*")]);
    assert_eq!((reads(&team), team.listed_versions(bob, "open/v")), (Ok(()), vec![5, 4, 3]));
    team.world.fails(bob, delete_version(&photos, "open/v", second.version), DENIED);
    team.give("p", bob, vec![allow("s3:*", "photos*")]);
    team.world.ok(bob, delete_version(&photos, "open/v", second.version));

    let session = v1::SessionPolicy { statements: vec![allow("s3:*", "*"), deny("s3:deleteobject", "*")] };
    let request =
        SessionRequest { action: "s3:DeleteObjectVersion", bucket: "photos", key: "a", goes_on: false };
    assert!(session_refusal(&session, &team.world.viewer(bob), request).is_some());
}

#[test]
fn the_policy_of_a_key_only_narrows() {
    let mut team = team();
    let (photos, other) = (team.photos.clone(), team.world.ok(team.bob, bucket("bobs", 3, 0)).created_id);
    let key = team.key_with(vec![allow("s3:putobject", "*/open/*"), allow("s3:createbucket", "new-*")]);
    assert_eq!(team.by_key(&key, put_inline(&photos, "open/x", b"x")), None);
    assert_eq!(team.by_key(&key, usual_bucket("new-one")), None);
    assert!(team.by_key(&key, put_inline(&other, "open/x", b"x")).is_some());
    for kind in [
        put_inline(&photos, "x", b"x"),
        delete(&photos, "open/x"),
        share("photos", team.bob, Actions::READ),
        policy(vec![statement(false, EVERYONE, "s3:getobject", "photos/*")]),
        usual_bucket("another"),
        put_key(team.ann, &fresh(), None),
    ] {
        assert_eq!(team.by_key(&key, kind.clone()), Some(DENIED), "{kind:?}");
    }
}

#[test]
fn an_imported_key_gets_a_new_secret_and_policy_unless_it_was_revoked() {
    let mut team = team();
    let (photos, key) = (team.photos.clone(), team.key_with(vec![allow("s3:getobject", "*")]));
    let replace = |user: PrincipalId| {
        Kind::ReplaceS3Key(v1::ReplaceS3Key {
            credential_id: key.clone(),
            principal_id: user.to_vec().into(),
            wrapped_secret: vec![8; 66].into(),
            imported: Some(v1::ImportedKeyPair {
                access_key: "key".into(),
                sealed_secret_key: fresh(),
                root: false,
            }),
            iam_policy: Some(document(vec![allow("s3:putobject", "*")])),
            lifetime_ms: 0,
        })
    };
    team.world.fails(team.ann, replace(team.ann), DENIED);
    team.world.fails(team.world.admin, replace(team.bob), ErrorCode::NotFound);
    team.by_admin(replace(team.ann));
    assert_eq!(team.by_key(&key, put_inline(&photos, "x", b"x")), None);
    let row = query::credential(&team.world.kv, CredentialId::from_slice(&key).unwrap()).unwrap().unwrap();
    assert_eq!(row.wrapped_secret, vec![8; 66]);
    team.by_admin(revoke(&key));
    team.world.fails(team.world.admin, replace(team.ann), ErrorCode::NotFound);
}

#[test]
fn a_managed_user_creates_buckets_only_for_the_owner_of_a_policy() {
    let mut team = team();
    let (ann, bob, admin) = (team.ann, team.bob, team.world.admin);
    for owner in [ann, admin] {
        team.world.fails(admin, managed(owner, None), ErrorCode::FailedPrecondition);
    }
    team.by_admin(managed(bob, None));
    team.world.fails(bob, usual_bucket("app-1"), DENIED);
    team.give("app", bob, vec![allow("s3:createbucket", "app-*")]);
    team.world.fails(bob, usual_bucket("other"), DENIED);
    // One copy without a trash is not bob's to choose.
    team.world.fails(bob, bucket("app-1", 1, 0), DENIED);
    assert_eq!(
        code(&team.world.command(by_s3(bob, &[("x-amz-acl", "public-read")], usual_bucket("app-1")))),
        None
    );
    let made = team.world.bucket("app-1");
    let rules = query::bucket_rules(&team.world.kv, &made).unwrap().unwrap();
    assert!(made.owner == ann.to_vec() && rules.block().ignore_lists && rules.0.list.is_none());
    team.world.fails(bob, put_inline(&made.bucket_id, "x", b"x"), DENIED);
    let give = v1::SetBucket { name: "app-1".into(), owner: bob.to_vec().into(), ..Default::default() };
    team.world.fails(admin, Kind::SetBucket(give), ErrorCode::FailedPrecondition);
    team.by_admin(attach("app", bob, false));
    team.world.fails(bob, usual_bucket("app-2"), DENIED);
}

#[test]
fn the_acl_headers_of_a_managed_user_need_an_allow() {
    let mut team = team();
    let (bob, photos) = (team.bob, team.photos.clone());
    team.by_admin(managed(bob, None));
    for (actions, is_public) in
        [("s3:putobject", false), ("s3:*", false), ("s3:putobject s3:putobjectacl", true)]
    {
        team.give("app", bob, vec![allow(actions, "photos/*")]);
        let put = by_s3(bob, &[("x-amz-acl", "public-read")], put_inline(&photos, "x", b"x"));
        assert_eq!(code(&team.world.command(put)), None);
        let anonymous = Viewer::load(&team.world.kv, EVERYONE, CredentialId(EVERYONE.0)).unwrap();
        let file = team.world.head(&photos, "x").unwrap();
        assert_eq!(team.reads_version(&anonymous, &file.file_id, file.version).is_ok(), is_public);
    }
}

#[test]
fn each_setting_goes_by_its_name_and_widens_no_bucket_policy() {
    let mut team = team();
    let bob = team.bob;
    let cors = || Kind::SetCors(v1::SetCors { name: "photos".into(), rules: Vec::new() });
    let versioning = |keep_ms| {
        Kind::SetBucket(v1::SetBucket {
            name: "photos".into(),
            versioning: Versioning::On.into(),
            keep_ms,
            ..Default::default()
        })
    };
    team.by_ann(policy(vec![statement(false, bob, "s3:*", "photos*")]));
    team.world.fails(bob, cors(), DENIED);
    team.give("p", bob, vec![allow("s3:putbucketcors s3:putbucketversioning", "photos")]);
    team.world.ok(bob, cors());
    team.world.ok(bob, versioning(None));
    team.world.fails(bob, versioning(Some(0)), DENIED);
    team.world.fails(bob, share("photos", bob, Actions::ALL), DENIED);
    team.give("p", bob, vec![allow("s3:putbucketpolicy", "photos")]);
    team.world.fails(bob, cors(), DENIED);
    team.world.ok(bob, share("photos", bob, Actions::READ));
}

#[test]
fn who_may_delete_the_bucket_is_not_stopped_by_its_trash() {
    let mut team = team();
    team.delete("open/a");
    team.delete("secret/b");
    team.give(
        "p",
        team.bob,
        vec![allow("s3:deletebucket", "photos"), deny("s3:deleteobject", "pho*/secret/*")],
    );
    team.world.fails(team.bob, drop_bucket_with_trash("photos"), ErrorCode::BucketNotEmpty);
    team.give("p", team.bob, vec![allow("s3:deletebucket", "photos"), deny("s3:deleteobject", "other/*")]);
    team.world.ok(team.bob, drop_bucket_with_trash("photos"));
}

#[test]
fn requests_that_the_row_answers_go_by_their_names() {
    let mut team = team();
    let (list, manage) =
        (Actions::NONE.with(dfs_types::Action::List), Actions::NONE.with(dfs_types::Action::Manage));
    let seen = |team: &Team| {
        let sees = |viewer: Viewer| query::bucket_seen(&team.world.kv, &viewer, "photos").is_ok();
        [
            !team.buckets_of(&team.bob_asking("s3:ListAllMyBuckets", list, "")).is_empty(),
            sees(team.bob_asking("s3:ListBucket", list, "")),
            sees(team.bob_asking("s3:GetBucketLocation", list, "s3:GetBucketLocation")),
            sees(team.bob_asking("s3:CreateBucket", manage, "create")),
        ]
    };
    for (statements, expected) in [
        (vec![allow("s3:getobject", "photos/*")], [false; 4]),
        (vec![allow("s3:listallmybuckets", "*")], [false; 4]),
        (
            vec![allow("s3:putobject", "photos/in/*"), allow("s3:listallmybuckets", "*")],
            [true, false, false, true],
        ),
        (vec![allow("s3:listbucket", "photos")], [true, true, true, false]),
        (vec![allow("s3:listbucket", "*"), deny("s3:getbucketlocation", "*")], [true, true, false, false]),
    ] {
        team.give("p", team.bob, statements.clone());
        assert_eq!(seen(&team), expected, "{statements:?}");
    }
    team.by_admin(attach("p", team.bob, false));
    team.by_ann(share("photos", PrincipalId::ALL_USERS, Actions::WRITE));
    assert!(!seen(&team)[3]);
    team.by_ann(share("photos", team.bob, Actions::WRITE));
    assert!(seen(&team)[3]);
}

#[test]
fn a_deny_suspends_a_link_and_a_lost_allow_ends_it() {
    let mut team = team();
    let (staff, reads) = (team.group_of_bob(), || allow("s3:getobject", "photos/*"));
    team.give("p", staff, vec![reads()]);
    let link = team.link(team.bob, "open/a");
    team.give("p", staff, vec![reads(), deny("s3:getobject", "photos/open/*")]);
    assert_eq!(team.gives(link, "open/a"), None);
    team.give("p", staff, vec![reads()]);
    assert_eq!(team.gives(link, "open/a"), Some(1));
    team.by_admin(attach("p", staff, false));
    team.by_admin(attach("p", staff, true));
    assert_eq!(team.gives(link, "open/a"), None);
}

#[test]
fn the_feed_begins_where_a_policy_lets_the_caller_in() {
    let mut team = team();
    let (bob, staff) = (team.bob, team.group_of_bob());
    let start = |team: &Team| {
        query::change_feed(&team.world.kv, &team.world.viewer(bob), "photos", "").unwrap().visible_after
    };
    team.give("p", bob, vec![allow("s3:getobject", "photos/*")]);
    team.give("closed", staff, vec![deny("s3:*", "photos")]);
    let deleted = team.delete("secret/b").position;
    team.give("p", bob, vec![allow("s3:*", "photos*")]);
    let written = team.put("later", 1).position;
    team.by_admin(attach("closed", staff, false));
    assert!(deleted < written && start(&team) > written);
}

#[test]
fn a_link_ends_with_an_allow_that_has_a_condition() {
    let mut team = team();
    let (bob, reads) = (team.bob, || allow("s3:getobject", "photos/*"));
    team.give("p", bob, vec![reads()]);
    let link = team.link(bob, "open/a");
    team.give("p", bob, vec![only_if(reads(), "aws:SourceIp", PolicyTest::InNetwork, "10.0.0.0/8")]);
    assert!(team.link_row(link).is_some());
    team.by_admin(attach("p", bob, false));
    team.give("p", bob, vec![reads()]);
    assert_eq!(team.gives(link, "open/a"), None);
}

#[test]
fn a_refusal_does_not_name_the_key_of_a_file_id() {
    let mut team = team();
    team.give("p", team.bob, vec![allow("s3:getobject", "photos/open/*")]);
    let file = FileId::from_slice(&team.world.head(&team.photos, "secret/b").unwrap().file_id).unwrap();
    let refusal =
        query::find_by_id(&team.world.kv, &team.world.viewer(team.bob), file, None, S3Action::GetObject);
    assert!(!refusal.unwrap_err().message.contains("secret"));
}

#[test]
fn only_a_policy_that_allows_reading_takes_hidden_tags_along() {
    let mut team = team();
    let bob = team.bob;
    team.by_ann(policy(vec![statement(false, bob, "s3:getobject", "photos/*")]));
    for (statements, expected) in [
        (vec![allow("s3:*", "other*")], false),
        (vec![allow("s3:getobject", "photos/*")], true),
        (vec![allow("s3:getobject", "photos/*"), deny("s3:getobjecttagging", "*")], false),
    ] {
        team.give("p", bob, statements);
        let photos = team.world.bucket("photos");
        let copies = copies_tags(&team.world.kv, &team.world.viewer(bob), Target::file(&photos, "open/a"));
        assert_eq!(copies.unwrap(), expected);
    }
}

#[test]
fn what_a_deny_keeps_from_being_purged_is_not_pushed_out_by_a_quota() {
    let mut team = team();
    team.give("keep", team.ann, vec![deny("s3:deleteobjectversion", "photos/secret/*")]);
    let old = team.world.head(&team.photos, "secret/b").unwrap();
    team.put("secret/b", 3);
    let row = query::system::version(&team.world.kv, FileId::from_slice(&old.file_id).unwrap(), old.version);
    assert!(row.unwrap().unwrap().protected);
}

#[test]
fn a_session_policy_does_not_open_the_trash_of_its_user() {
    let mut team = team();
    let old = team.world.head(&team.photos, "open/a").unwrap();
    team.put("open/a", 3);
    let photos = team.world.bucket("photos");
    for narrowed in [false, true] {
        let place = v1::ScopePlace { actions: Actions::ALL.bits(), narrowed, ..Default::default() };
        let viewer = team.world.viewer(team.ann).within(v1::Scope { places: vec![place] });
        assert_eq!(team.reads_version(&viewer, &old.file_id, old.version).is_err(), narrowed);
        let file = Target::file(&photos, "open/a");
        let deletes =
            query::check_trash_delete(&team.world.kv, &viewer, file, &old.file_id, Some(old.version));
        assert_eq!(deletes.is_err(), narrowed);
    }
}

#[test]
fn the_report_names_who_deletes_by_version_or_can_grant_themselves_access() {
    use v1::AccessVerdict::{Conditional, No};
    let mut team = team().with_versioning(Versioning::On);
    for (statement, expected) in [
        (allow("s3:deleteobjectversion", "photos/*"), [No, No, No, Conditional]),
        (allow("s3:putobjectacl", "photos/*"), [Conditional, No, No, No]),
        (allow("s3:putbucketpolicy", "photos"), [Conditional, No, Conditional, Conditional]),
    ] {
        team.give("p", team.bob, vec![statement]);
        let photos = team.world.bucket("photos");
        let mut explainer = Explainer::new(&team.world.kv, &photos).unwrap();
        let access = explainer.explain(&team.world.viewer(team.bob), ("open/a", None), &EXPLAINED).unwrap();
        assert_eq!(access.verdicts, expected);
    }
}

#[test]
fn a_managed_user_does_not_read_its_uploads_by_the_entry_of_their_writer() {
    let mut team = team();
    let (bob, photos) = (team.bob, team.photos.clone());
    team.by_ann(policy(vec![statement(false, bob, "s3:putobject", "photos/*")]));
    assert_eq!(
        code(&team.world.command(by_s3(bob, &[("x-amz-acl", "private")], put_inline(&photos, "in", b"x")))),
        None
    );
    assert!(team.bob_reads("/photos/in"));
    team.by_admin(managed(bob, None));
    assert!(!team.bob_reads("/photos/in"));
}

fn policies_of(team: &Team, user: PrincipalId) -> Vec<String> {
    let row = query::principal(&team.world.kv, user).unwrap().unwrap();
    row.attachments.into_iter().map(|one| one.name).collect()
}

fn with_policies(user: PrincipalId, names: &[&str]) -> v1::SetRights {
    let policies = Some(v1::NameList { names: names.iter().map(|name| (*name).to_owned()).collect() });
    v1::SetRights { principal_id: user.to_vec().into(), policies, ..Default::default() }
}

fn import(kind: v1::ImportedKind, entry_id: Bytes, change: v1::ImportedChange) -> Kind {
    let origin = v1::ImportOrigin { kind: kind.into(), source_name: "there".into(), ..Default::default() };
    let changes = vec![v1::ImportedChange { origin: Some(origin), entry_id, ..change }];
    Kind::ImportIam(v1::ImportIam { source: "http://minio".into(), changes })
}

#[test]
fn the_rights_of_a_user_are_replaced_as_a_whole_or_not_at_all() {
    let mut former = team();
    let unchanged = Kind::SetRights(with_policies(former.bob, &[]));
    former.world.fails(former.world.admin, unchanged, ErrorCode::FailedPrecondition);

    let mut team = Team::at_level(RELEASE_0_13);
    let (bob, admin) = (team.bob, team.world.admin);
    team.group_of_bob();
    for n in 0..MAX_ATTACHED_POLICIES {
        team.give(&format!("p{n}"), bob, Vec::new());
    }
    team.by_admin(Kind::PutIamPolicy(team.new_policy("new", Vec::new())));
    let row = |team: &Team| query::principal(&team.world.kv, bob).unwrap().unwrap();
    let wanted = |policy: &str| {
        let (role, groups) = (v1::Role::Admin.into(), Some(v1::GroupIds::default()));
        Kind::SetRights(v1::SetRights { role, groups, ..with_policies(bob, &["p1", policy]) })
    };
    let before = row(&team);
    team.world.fails(bob, wanted("new"), DENIED);
    team.world.fails(admin, wanted("mistyped"), ErrorCode::NotFound);
    assert_eq!(row(&team), before);
    team.by_admin(wanted("new"));
    assert_eq!((row(&team).role(), row(&team).groups.len()), (v1::Role::Admin, 0));
    assert_eq!(policies_of(&team, bob), ["p1", "new"]);
    assert_eq!(
        row(&team).attachments[0],
        before.attachments[1],
        "its position decides what a policy reaches"
    );
}

#[test]
fn an_import_changes_no_user_that_has_changed_since_its_plan() {
    let mut team = Team::at_level(RELEASE_0_13);
    let (bob, admin) = (team.bob, team.world.admin);
    team.give("p", bob, Vec::new());
    let planned = query::principal(&team.world.kv, bob).unwrap().unwrap().position;
    let give = |read_position: u64| {
        let change = v1::ImportedChange {
            rights: Some(with_policies(bob, &["p"])),
            read_position,
            ..Default::default()
        };
        import(v1::ImportedKind::User, bob.to_vec().into(), change)
    };
    team.by_admin(attach("p", bob, false));
    team.world.fails(admin, give(planned), ErrorCode::FailedPrecondition);
    assert!(policies_of(&team, bob).is_empty());
    team.by_admin(give(u64::MAX));
    assert_eq!(policies_of(&team, bob), ["p"]);

    // Another user cannot take the place of one that was removed.
    team.by_admin(Kind::RemovePrincipal(v1::RemovePrincipal { principal_id: bob.to_vec().into() }));
    let other = import(v1::ImportedKind::User, team.ann.to_vec().into(), v1::ImportedChange::default());
    team.world.fails(admin, other, ErrorCode::FailedPrecondition);
    assert!(query::import_origins(&team.world.kv, "http://minio", None, 9).unwrap()[0].1.removed);
}

#[test]
fn an_import_replaces_only_a_secret_that_an_import_has_set() {
    let mut team = Team::at_level(RELEASE_0_13);
    let (ann, admin, key) = (team.ann, team.world.admin, team.key_with(Vec::new()));
    let new_secret = || v1::ReplaceS3Key {
        credential_id: key.clone(),
        principal_id: ann.to_vec().into(),
        wrapped_secret: vec![8; 66].into(),
        imported: Some(v1::ImportedKeyPair {
            access_key: "key".into(),
            sealed_secret_key: fresh(),
            root: false,
        }),
        ..Default::default()
    };
    let row = |team: &Team| {
        query::credential(&team.world.kv, CredentialId::from_slice(&key).unwrap()).unwrap().unwrap()
    };
    let run = |team: &Team, new: Option<v1::ReplaceS3Key>| {
        let read_mark = query::secret_mark(&row(team));
        let change = v1::ImportedChange { key: new, only_secret: true, read_mark, ..Default::default() };
        import(v1::ImportedKind::Key, key.clone(), change)
    };
    let (unrecorded, before) = (run(&team, Some(new_secret())), row(&team));
    team.world.fails(admin, unrecorded, ErrorCode::FailedPrecondition);
    team.by_admin(run(&team, None));
    team.by_admin(run(&team, Some(new_secret())));
    assert!(row(&team).imported != before.imported && row(&team).restriction == before.restriction);

    team.by_admin(Kind::ReplaceS3Key(new_secret()));
    // Recording the origin again forgets nothing.
    team.by_admin(run(&team, None));
    let reviving = run(&team, Some(new_secret()));
    team.world.fails(admin, reviving, ErrorCode::FailedPrecondition);
    assert!(query::import_origins(&team.world.kv, "http://minio", None, 9).unwrap()[0].1.replaced);
}

/// A Deny of `s3:*` on `BUCKET/*` left the bucket's listing and its lifecycle rules open.
#[test]
fn a_deny_on_all_objects_names_the_bucket_from_level_13() {
    for level in [RELEASE_0_12, RELEASE_0_13] {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        world.ok(ann, usual_bucket("secret"));
        let content = Some(document(vec![deny("s3:*", "secret/*")]));
        let put = v1::PutIamPolicy { name: "closed".into(), content, ..Default::default() };
        world.ok(world.admin, Kind::PutIamPolicy(put));
        world.ok(world.admin, attach("closed", ann, true));
        let lists = query::listing(&world.kv, &world.viewer(ann), "secret", "", S3Action::ListBucket).is_ok();
        let rules = Kind::SetLifecycle(v1::SetLifecycle { name: "secret".into(), ..Default::default() });
        let sets_rules = code(&world.command(by_s3(ann, &[], rules))).is_none();
        assert_eq!([lists, sets_rules], [level == RELEASE_0_12; 2], "level {level}");
    }
}

#[test]
fn stored_policies_of_users_and_keys_are_searched() {
    let mut team = team();
    team.give("sound", team.bob, vec![deny("s3:getobject", "photos/hr/*")]);
    team.give("slip", team.bob, vec![deny("s3:getobject", "photos/hr/")]);
    team.key_with(vec![deny("s3:getobject", "photos/pay/")]);
    let find = |statements: &[v1::PolicyStatement], _: Option<&str>| {
        statements.iter().flat_map(|one| &one.resources).find(|pattern| pattern.ends_with('/')).cloned()
    };
    let found = |limit| query::system::search_policies(&team.world.kv, limit, &find).unwrap();
    let expected =
        ["the IAM policy \"slip\": photos/hr/", "the policy of the S3 key \"\" of ann: photos/pay/"];
    assert_eq!(found(9), expected);
    assert_eq!(found(1), expected[..1]);
}
