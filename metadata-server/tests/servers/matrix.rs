//! Every operation with every kind of caller. Each refusal stands beside the same request from somebody who may. After all
//! refusals nothing has changed, and the audit log has them. The routes of REST have the same test on a cluster of real
//! processes: `chaos/src/abuse/routes.rs`.
//!
//! `requests` has a function for each operation, so an operation without one does not compile.

use std::collections::BTreeSet;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::file_selector::By;
use dfs_types::ErrorCode;

use crate::published::{place_of, sha256};
use crate::support::uploads::{begin, bucket, by_path};
use crate::support::{Client, TestServer, code, mutation};

/// The block of a folder that is published. Nobody looks at what it says.
const FOLDER: &[u8] = b"names and CIDs";

/// What a caller needs for an operation.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Need {
    /// Any credential, also a restricted one.
    Anything,
    /// A credential that is not restricted.
    Whole,
    /// The role `user`.
    User,
    Admin,
    /// To be the user that is meant, or an administrator.
    Self_,
    /// To have begun the upload, or to be an administrator.
    OwnUpload,
    See,
    Read,
    List,
    Write,
    Delete,
    History,
    Manage,
    /// To read, with a credential that is not restricted.
    Share,
    /// A share link, which only gateways can show.
    Link,
}

/// Things of ann on which all operations are tried.
struct Things {
    bucket: String,
    /// The current version of /BUCKET/x; it has an older one too.
    file_id: Bytes,
    old: u64,
    upload: Bytes,
    /// A second API key of ann.
    key_id: Bytes,
    /// A share link of ann.
    link_id: Bytes,
    /// A publication of the folder, of which no data is there yet.
    publication: u64,
    /// A user and a group that nobody needs.
    user: String,
    group: String,
}

impl Things {
    async fn make(admin: &mut Client, ann: &mut Client, name: &str) -> Self {
        bucket(ann, name).await;
        let put = |content: &'static str| v1::PutInlineRequest {
            mutation: mutation(),
            path: format!("/{name}/x"),
            content: content.into(),
            ..Default::default()
        };
        let old = ann.put_inline(put("one")).await.unwrap().into_inner();
        ann.put_inline(put("two")).await.unwrap();
        let upload = begin(ann, &format!("/{name}/upload")).await.upload_id;
        let key = v1::CreateApiKeyRequest { mutation: mutation(), label: name.into(), ..Default::default() };
        let key_id = ann.create_api_key(key).await.unwrap().into_inner().credential_id;
        let link = v1::CreateLinkRequest {
            mutation: mutation(),
            link_id: new_link_id(),
            path: format!("/{name}/"),
            ..Default::default()
        };
        let link_id = ann.create_link(link).await.unwrap().into_inner().link_id;
        let folder = v1::PublishRequest {
            mutation: mutation(),
            path: format!("/{name}/"),
            folder: true,
            profile: v1::DagProfile::UnixfsV02015.into(),
            root: sha256(FOLDER),
            data_bytes: FOLDER.len() as u64,
            ..Default::default()
        };
        let publication = ann.publish(folder).await.unwrap().into_inner().publication;
        let (user, group) = (format!("{name}-user"), format!("{name}-group"));
        let create = v1::CreatePrincipalRequest {
            mutation: mutation(),
            name: user.clone(),
            role: v1::Role::User.into(),
        };
        admin.create_principal(create).await.unwrap();
        let create = v1::CreateGroupRequest { mutation: mutation(), name: group.clone() };
        admin.create_group(create).await.unwrap();
        for (with, actions) in [("reader", 3), ("writer", 15), ("manager", 63), ("readonly", 63)] {
            let share = v1::ShareBucketRequest {
                mutation: mutation(),
                bucket: name.into(),
                with: with.into(),
                actions,
            };
            ann.share_bucket(share).await.unwrap();
        }
        let (file_id, old) = (old.file_id, old.version);
        Self { bucket: name.into(), file_id, old, upload, key_id, link_id, publication, user, group }
    }

    fn x(&self) -> Option<v1::FileSelector> {
        by_path(&format!("/{}/x", self.bucket))
    }

    fn old(&self) -> Option<v1::FileSelector> {
        Some(v1::FileSelector { by: Some(By::FileId(self.file_id.clone())), version: Some(self.old) })
    }
}

/// Clients make it of the secret that they draw. Any 16 bytes are one.
fn new_link_id() -> Bytes {
    mutation().unwrap_or_default().request_id
}

/// For each operation what it needs, and a request with a good form.
mod requests {
    use super::*;

    fn a_chunk() -> v1::PageChunk {
        v1::PageChunk {
            chunk_id: vec![1; 32].into(),
            size: 1,
            secret: vec![1; 32].into(),
            receipts: Vec::new(),
        }
    }

    fn a_certificate() -> v1::ServerCertificate {
        v1::ServerCertificate { fingerprint: vec![1; 32].into(), ..Default::default() }
    }

    macro_rules! cases {
        ($($function:ident: $request:ident, $need:ident, |$t:ident| {$($field:ident: $value:expr),* $(,)?};)*) => {
            $(pub fn $function($t: &Things) -> (Need, v1::$request) {
                let _ = $t;
                #[allow(clippy::needless_update)]
                let request = v1::$request { $($field: $value,)* ..Default::default() };
                (Need::$need, request)
            })*
        };
    }

    cases! {
        create_bucket: CreateBucketRequest, User, |t| { mutation: mutation(), name: format!("{}-new", t.bucket) };
        get_bucket: GetBucketRequest, See, |t| { name: t.bucket.clone() };
        list_buckets: ListBucketsRequest, Anything, |t| {};
        set_bucket: SetBucketRequest, Manage, |t| { mutation: mutation(), name: t.bucket.clone(), keep_ms: Some(5) };
        delete_bucket: DeleteBucketRequest, Manage, |t| { mutation: mutation(), name: t.bucket.clone() };
        init_upload: InitUploadRequest, Write, |t| { mutation: mutation(), path: format!("/{}/y", t.bucket) };
        plan_chunks: PlanChunksRequest, OwnUpload, |t| { upload_id: t.upload.clone() };
        append_page: AppendPageRequest, OwnUpload, |t| {
            mutation: mutation(), upload_id: t.upload.clone(), chunks: vec![a_chunk()]
        };
        get_upload: GetUploadRequest, OwnUpload, |t| { upload_id: t.upload.clone() };
        commit_upload: CommitUploadRequest, OwnUpload, |t| { mutation: mutation(), upload_id: t.upload.clone() };
        abort_upload: AbortUploadRequest, OwnUpload, |t| { mutation: mutation(), upload_id: t.upload.clone() };
        put_inline: PutInlineRequest, Write, |t| { mutation: mutation(), path: format!("/{}/y", t.bucket) };
        put_part: PutPartRequest, OwnUpload, |t| { mutation: mutation(), upload_id: t.upload.clone(), number: 1 };
        list_parts: ListPartsRequest, OwnUpload, |t| { upload_id: t.upload.clone() };
        list_multiparts: ListMultipartsRequest, List, |t| { bucket: t.bucket.clone() };
        complete_multipart: CompleteMultipartRequest, OwnUpload, |t| {
            mutation: mutation(), upload_id: t.upload.clone()
        };
        stat: StatRequest, Read, |t| { file: t.x() };
        open_read: OpenReadRequest, History, |t| { file: t.old() };
        list: ListRequest, List, |t| { bucket: t.bucket.clone() };
        list_versions: ListVersionsRequest, History, |t| { file: t.x() };
        list_bucket_versions: ListBucketVersionsRequest, List, |t| { bucket: t.bucket.clone() };
        check_copies: CheckCopiesRequest, History, |t| { buckets: vec![t.bucket.clone()] };
        delete: DeleteRequest, Delete, |t| { mutation: mutation(), file: t.x() };
        rename: RenameRequest, Write, |t| {
            mutation: mutation(), from: format!("/{}/x", t.bucket), to: format!("/{}/z", t.bucket)
        };
        // Reading an old version and writing it somewhere: only who manages the bucket may do both.
        copy: CopyRequest, Manage, |t| { mutation: mutation(), from: t.old(), to: format!("/{}/z", t.bucket) };
        get_lifecycle: GetLifecycleRequest, Manage, |t| { bucket: t.bucket.clone() };
        set_lifecycle: SetLifecycleRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
        set_lock: SetLockRequest, Write, |t| { mutation: mutation(), file: t.x(), legal_hold: Some(true) };
        set_tags: SetTagsRequest, Write, |t| { mutation: mutation(), file: t.x() };
        get_bucket_tags: GetBucketTagsRequest, Manage, |t| { bucket: t.bucket.clone() };
        set_bucket_tags: SetBucketTagsRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
        get_cors: GetCorsRequest, Manage, |t| { bucket: t.bucket.clone() };
        set_cors: SetCorsRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
        report_replica: ReportReplicaRequest, Anything, |t| {
            realm_id: vec![1; 16].into(), chunk_id: vec![1; 32].into(), node_id: "n1".into(), problem: 1
        };
        get_chunk_locations: GetChunkLocationsRequest, Read, |t| { chunk_id: vec![1; 32].into(), file: t.x() };
        put_chunk_location: PutChunkLocationRequest, Admin, |t| {
            mutation: mutation(), chunk_id: vec![1; 32].into(), file: t.x(), node_id: "n1".into()
        };
        list_nodes: ListNodesRequest, Whole, |t| {};
        get_node: GetNodeRequest, Whole, |t| { node_id: "n1".into() };
        drain_node: DrainNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
        resume_node: ResumeNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
        confirm_loss: ConfirmLossRequest, Admin, |t| { node_id: "n1".into() };
        replace_node: ReplaceNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
        remove_node: RemoveNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
        allow_node: AllowNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
        list_certificates: ListCertificatesRequest, Admin, |t| {};
        revoke_certificate: RevokeCertificateRequest, Admin, |t| {
            mutation: mutation(), certificate: Some(a_certificate())
        };
        accept_certificate: AcceptCertificateRequest, Admin, |t| {
            mutation: mutation(), fingerprint: a_certificate().fingerprint
        };
        cluster_status: ClusterStatusRequest, Whole, |t| {};
        list_members: ListMembersRequest, Whole, |t| {};
        add_member: AddMemberRequest, Admin, |t| { mutation: mutation() };
        remove_member: RemoveMemberRequest, Admin, |t| { mutation: mutation(), name: "m9".into() };
        raise_feature_level: RaiseFeatureLevelRequest, Admin, |t| { mutation: mutation(), level: 99 };
        end_recovery: EndRecoveryRequest, Admin, |t| { mutation: mutation(), position: 1 };
        get_master_key: GetMasterKeyRequest, Whole, |t| {};
        rotate_master_key: RotateMasterKeyRequest, Admin, |t| {
            mutation: mutation(), generation: 9, key_id: vec![9; 16].into()
        };
        create_principal: CreatePrincipalRequest, Admin, |t| {
            mutation: mutation(), name: format!("{}-more", t.user), role: v1::Role::Admin.into()
        };
        list_principals: ListPrincipalsRequest, Admin, |t| {};
        who_am_i: WhoAmIRequest, Anything, |t| {};
        get_principal: GetPrincipalRequest, Self_, |t| { name: "ann".into() };
        set_principal: SetPrincipalRequest, Admin, |t| {
            mutation: mutation(), name: t.user.clone(), role: v1::Role::Admin.into()
        };
        remove_principal: RemovePrincipalRequest, Admin, |t| { mutation: mutation(), name: t.user.clone() };
        create_group: CreateGroupRequest, Admin, |t| { mutation: mutation(), name: format!("{}-more", t.group) };
        set_membership: SetMembershipRequest, Admin, |t| {
            mutation: mutation(), group: t.group.clone(), user: "bob".into(), member: true
        };
        create_api_key: CreateApiKeyRequest, Self_, |t| { mutation: mutation(), user: "ann".into() };
        list_api_keys: ListApiKeysRequest, Self_, |t| { user: "ann".into() };
        revoke_api_key: RevokeApiKeyRequest, Self_, |t| {
            mutation: mutation(), credential_id: t.key_id.clone()
        };
        create_s3_key: CreateS3KeyRequest, Self_, |t| { mutation: mutation(), user: "ann".into() };
        list_s3_keys: ListS3KeysRequest, Self_, |t| { user: "ann".into() };
        set_password: SetPasswordRequest, Self_, |t| {
            mutation: mutation(), user: "ann".into(), password: "correct horse battery".into()
        };
        logout: LogoutRequest, Whole, |t| { mutation: mutation(), everywhere: true };
        set_quota: SetQuotaRequest, Admin, |t| {
            mutation: mutation(), bucket: t.bucket.clone(), limits: Some(v1::Quota { bytes: None, files: Some(9) })
        };
        read_audit: ReadAuditRequest, Admin, |t| {};
        verify_audit: VerifyAuditRequest, Admin, |t| { member: "m1".into() };
        create_link: CreateLinkRequest, Share, |t| {
            mutation: mutation(), link_id: new_link_id(), path: format!("/{}/x", t.bucket)
        };
        list_links: ListLinksRequest, Self_, |t| { user: "ann".into() };
        remove_link: RemoveLinkRequest, Self_, |t| { mutation: mutation(), link_id: t.link_id.clone() };
        use_link: UseLinkRequest, Link, |t| { mutation: mutation() };
        publish: PublishRequest, Manage, |t| {
            mutation: mutation(),
            path: format!("/{}/x", t.bucket),
            profile: v1::DagProfile::UnixfsV02015.into(),
            root: vec![1; 32].into(),
            size: 3,
            data_bytes: 32,
            data: vec![1; 32].into()
        };
        add_published: AddPublishedRequest, Manage, |t| {
            mutation: mutation(), publication: t.publication, data: FOLDER.into(), blocks: vec![place_of(FOLDER)]
        };
        unpublish: UnpublishRequest, Manage, |t| { mutation: mutation(), path: format!("/{}/x", t.bucket) };
        list_publications: ListPublicationsRequest, List, |t| { prefix: format!("/{}/", t.bucket) };
        share_bucket: ShareBucketRequest, Manage, |t| {
            mutation: mutation(), bucket: t.bucket.clone(), with: "bob".into(), actions: 3
        };
        // A user who has any right in the bucket sees whose it is.
        get_bucket_access: GetBucketAccessRequest, See, |t| {
            name: t.bucket.clone(), setting: v1::AccessSetting::List.into()
        };
        set_bucket_access: SetBucketAccessRequest, Manage, |t| {
            mutation: mutation(), name: t.bucket.clone(), setting: v1::AccessSetting::List.into()
        };
        get_file_access: GetFileAccessRequest, See, |t| { file: t.x() };
        set_file_access: SetFileAccessRequest, Manage, |t| { mutation: mutation(), file: t.x() };
        forbid_strangers: ForbidStrangersRequest, Admin, |t| { mutation: mutation(), forbidden: false };
    }
}

/// A caller, and what it may do with the things of ann.
struct Caller {
    name: &'static str,
    client: Client,
    may: &'static [Need],
}

const READER: &[Need] =
    &[Need::Anything, Need::Whole, Need::User, Need::See, Need::Read, Need::List, Need::Share];

fn callers(server: &TestServer, keys: &[(&'static str, String)]) -> Vec<Caller> {
    let client = |name: &str| {
        let key = keys.iter().find(|(known, _)| *known == name).map(|(_, key)| key.as_str());
        server.client_with(key)
    };
    let caller = |name, may| Caller { name, client: client(name), may };
    vec![
        caller("nobody", &[]),
        caller("revoked", &[]),
        caller("bob", &[Need::Anything, Need::Whole, Need::User]),
        caller("reader", READER),
        caller(
            "writer",
            &[
                Need::Anything,
                Need::Whole,
                Need::User,
                Need::See,
                Need::Read,
                Need::List,
                Need::Write,
                Need::Delete,
                Need::Share,
            ],
        ),
        caller(
            "manager",
            &[
                Need::Anything,
                Need::Whole,
                Need::User,
                Need::See,
                Need::Read,
                Need::List,
                Need::Write,
                Need::Delete,
                Need::History,
                Need::Manage,
                Need::Share,
            ],
        ),
        // Everything was shared with this user, but the role allows only to read.
        caller(
            "readonly",
            &[Need::Anything, Need::Whole, Need::See, Need::Read, Need::List, Need::History, Need::Share],
        ),
        // A key of ann for reading alone.
        caller("restricted", &[Need::Anything, Need::See, Need::Read, Need::List]),
    ]
}

/// Errors that say no, and do not tell more than that.
fn is_refusal(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::BucketNotFound
            | ErrorCode::NotFound
            | ErrorCode::UploadNotFound
    )
}

macro_rules! tried {
    ($($name:ident, $function:ident, $request:ident, $response:ident;)*) => {
        /// Tries every operation, one after another. Returns operation, need, and the error if there was
        /// one.
        async fn try_all(client: &mut Client, things: &Things) -> Vec<(&'static str, Need, Option<ErrorCode>)> {
            let mut answers = Vec::new();
            $({
                let (need, request) = requests::$function(things);
                let answer = client.$function(request).await;
                let failed = answer.is_err().then(|| code(answer.map(drop)));
                answers.push((stringify!($name), need, failed));
            })*
            answers
        }

        /// Tries one operation.
        async fn try_one(client: &mut Client, things: &Things, name: &str) -> Option<ErrorCode> {
            $(if name == stringify!($name) {
                let answer = client.$function(requests::$function(things).1).await;
                return answer.is_err().then(|| code(answer.map(drop)));
            })*
            panic!("there is no operation {name}")
        }

        const OPERATIONS: &[(&str, fn(&Things) -> Need)] =
            &[$((stringify!($name), |things| requests::$function(things).0),)*];
    };
}
dfs_proto::metadata_methods!(tried);

/// All that users can see of the cluster.
async fn everything(admin: &mut Client, bucket: &str) -> String {
    let buckets = admin.list_buckets(v1::ListBucketsRequest::default()).await.unwrap().into_inner().buckets;
    let mut seen: Vec<String> =
        buckets.into_iter().map(|bucket| format!("{:?}", v1::Bucket { position: 0, ..bucket })).collect();
    let one = admin.get_bucket(v1::GetBucketRequest { name: bucket.into() }).await.unwrap().into_inner();
    seen.push(format!("{:?}", one.permissions));
    let list = v1::ListRequest { bucket: bucket.into(), include_deleted: true, ..Default::default() };
    let list = admin.list(list).await.unwrap().into_inner();
    seen.extend(list.entries.into_iter().map(|entry| match entry.kind {
        Some(v1::list_entry::Kind::File(file)) => format!("{:?}", v1::FileInfo { position: 0, ..file }),
        other => format!("{other:?}"),
    }));
    let users = admin.list_principals(v1::ListPrincipalsRequest::default()).await.unwrap().into_inner();
    seen.extend(
        users
            .principals
            .iter()
            .map(|one| format!("{} {} {} {:?}", one.name, one.role, one.disabled, one.groups)),
    );
    for user in ["ann", "bob"] {
        let keys = admin.list_api_keys(v1::ListApiKeysRequest { user: user.into() }).await.unwrap();
        seen.extend(keys.into_inner().keys.into_iter().map(|key| format!("{user} {}", key.label)));
    }
    seen.join("\n")
}

/// User and operation of every refusal in the audit log.
async fn recorded_refusals(admin: &mut Client) -> BTreeSet<(String, String)> {
    let filter = v1::AuditFilter { refused: true, ..Default::default() };
    let mut request =
        v1::ReadAuditRequest { member: "m1".into(), filter: Some(filter), ..Default::default() };
    let mut found = BTreeSet::new();
    loop {
        let page = admin.read_audit(request.clone()).await.unwrap().into_inner();
        for entry in page.entries {
            let asked = entry.record.unwrap_or_default().asked.unwrap_or_default();
            found.insert((entry.user, asked.operation));
        }
        if page.next >= page.end {
            return found;
        }
        (request.next, request.place) = (page.next, page.place);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_with_every_caller() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let mut keys = Vec::new();
    for name in ["ann", "bob", "reader", "writer", "manager"] {
        keys.push((name, server.principal(name, v1::Role::User).await));
    }
    keys.push(("readonly", server.principal("readonly", v1::Role::Readonly).await));
    let mut ann = server.client_with(Some(&keys[0].1));
    let key = v1::CreateApiKeyRequest { mutation: mutation(), actions: 3, ..Default::default() };
    keys.push(("restricted", ann.create_api_key(key).await.unwrap().into_inner().api_key));
    let key = v1::CreateApiKeyRequest { mutation: mutation(), ..Default::default() };
    let revoked = ann.create_api_key(key).await.unwrap().into_inner();
    keys.push(("revoked", revoked.api_key));
    let revoke =
        v1::RevokeApiKeyRequest { mutation: mutation(), credential_id: revoked.credential_id.clone() };
    ann.revoke_api_key(revoke).await.unwrap();

    // First all refusals, on the same things: nothing may change.
    let things = Things::make(&mut admin, &mut ann, "photos").await;
    let before = everything(&mut admin, "photos").await;
    let (mut allowed, mut refused) = (Vec::new(), BTreeSet::new());
    for Caller { name, mut client, may } in callers(&server, &keys) {
        for (operation, need) in OPERATIONS {
            let need = need(&things);
            if may.contains(&need) {
                allowed.push((name, *operation));
                continue;
            }
            let answer = try_one(&mut client, &things, operation).await;
            assert!(answer.is_some_and(is_refusal), "{operation} ({need:?}) by {name}: {answer:?}");
            // Without a good key nobody has a name.
            if answer != Some(ErrorCode::Unauthenticated) {
                let user = if name == "restricted" { "ann" } else { name };
                refused.insert((user.to_owned(), (*operation).to_owned()));
            }
        }
    }
    assert_eq!(everything(&mut admin, "photos").await, before, "a refused request had an effect");
    let recorded = recorded_refusals(&mut admin).await;
    let missing: Vec<_> = refused.difference(&recorded).collect();
    assert!(refused.len() > 100 && missing.is_empty(), "not in the audit log: {missing:?}");

    // Then those who may, each on things of their own.
    for (round, Caller { name, mut client, .. }) in callers(&server, &keys).into_iter().enumerate() {
        for (place, (_, operation)) in allowed.iter().enumerate().filter(|(_, (who, _))| *who == name) {
            let things = Things::make(&mut admin, &mut ann, &format!("t{round}-{place}")).await;
            let answer = try_one(&mut client, &things, operation).await;
            assert!(!answer.is_some_and(is_refusal), "{operation} by {name}: {answer:?}");
            // The number of ann's keys has a bound.
            let key = v1::RevokeApiKeyRequest { mutation: mutation(), credential_id: things.key_id };
            ann.revoke_api_key(key).await.unwrap();
        }
    }
    for (number, mut client) in [ann.clone(), admin.clone()].into_iter().enumerate() {
        let things = Things::make(&mut admin, &mut ann, &format!("own{number}")).await;
        for (operation, need, answer) in try_all(&mut client, &things).await {
            // What one operation took away, the next ones do not find.
            let gone = matches!(answer, Some(ErrorCode::UploadNotFound | ErrorCode::NotFound));
            if need != Need::Admin || number == 1 {
                assert!(gone || !answer.is_some_and(is_refusal), "{operation} of one's own: {answer:?}");
            } else {
                assert!(answer.is_some_and(is_refusal), "{operation} by ann: {answer:?}");
            }
        }
    }
    server.stop().await;
}
