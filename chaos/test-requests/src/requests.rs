//! For each operation what it needs, and a request with a good form.

use dfs_proto::v1;

use crate::things::{FOLDER, POLICY, SECRET_KEY, folder_place, new_link_id};
use crate::{Need, Things, mutation};

fn a_chunk() -> v1::PageChunk {
    v1::PageChunk {
        chunk_id: vec![1; 32].into(),
        size: 1,
        secret: vec![1; 32].into(),
        receipts: Vec::new(),
        ..Default::default()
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
    list_deleted_buckets: ListDeletedBucketsRequest, Whole, |t| {};
    restore_bucket: RestoreBucketRequest, Self_, |t| {
        mutation: mutation(), bucket: t.bucket.clone(), bucket_id: t.bucket_id.clone()
    };
    purge_bucket: PurgeBucketRequest, Self_, |t| {
        mutation: mutation(), bucket: t.bucket.clone(), bucket_id: t.bucket_id.clone()
    };
    open_import: OpenImportRequest, Admin, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    finish_import: FinishImportRequest, Admin, |t| { mutation: mutation(), bucket: t.bucket.clone() };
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
    find_names: FindNamesRequest, List, |t| { bucket: t.bucket.clone(), text: "x".into() };
    list_changes: ListChangesRequest, List, |t| { bucket: t.bucket.clone() };
    list_versions: ListVersionsRequest, History, |t| { file: t.x() };
    list_bucket_versions: ListBucketVersionsRequest, List, |t| { bucket: t.bucket.clone() };
    check_copies: CheckCopiesRequest, History, |t| { buckets: vec![t.bucket.clone()] };
    verify_copies: VerifyCopiesRequest, Admin, |t| { node_id: "n1".into() };
    delete: DeleteRequest, Delete, |t| { mutation: mutation(), file: t.x() };
    purge_deleted: PurgeDeletedRequest, Manage, |t| {
        mutation: mutation(), path: format!("/{}/x", t.bucket), version: 1
    };
    rename: RenameRequest, Write, |t| {
        mutation: mutation(), from: format!("/{}/x", t.bucket), to: format!("/{}/z", t.bucket)
    };
    rename_prefix: RenamePrefixRequest, Write, |t| {
        mutation: mutation(), from: format!("/{}/folder", t.bucket), to: format!("/{}/moved", t.bucket)
    };
    move_folder: MoveFolderRequest, Write, |t| {
        mutation: mutation(), from: format!("/{}/folder", t.bucket), to: format!("/{}/moved-in-pages", t.bucket)
    };
    get_folder_move: GetFolderMoveRequest, Write, |t| { bucket: t.bucket.clone(), move_id: 1 };
    set_lease: SetLeaseRequest, Write, |t| {
        mutation: mutation(), action: v1::LeaseAction::Begin.into(), path: format!("/{}/x", t.bucket)
    };
    lock_file: LockFileRequest, Write, |t| { path: format!("/{}/x", t.bucket), mode: v1::FileLockMode::Shared.into() };
    // Reading an old version and writing it somewhere: only who manages the bucket may do both.
    copy: CopyRequest, Manage, |t| { mutation: mutation(), from: t.old(), to: format!("/{}/z", t.bucket) };
    copy_batch: CopyBatchRequest, Manage, |t| {
        mutation: mutation(),
        copies: vec![v1::BatchedCopy {
            from: format!("/{}/x", t.bucket),
            from_version: t.old().and_then(|old| old.version),
            to: format!("/{}/z", t.bucket),
            ..Default::default()
        }]
    };
    get_lifecycle: GetLifecycleRequest, Manage, |t| { bucket: t.bucket.clone() };
    set_lifecycle: SetLifecycleRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    set_lock: SetLockRequest, Write, |t| { mutation: mutation(), file: t.x(), legal_hold: Some(true) };
    set_attributes: SetAttributesRequest, Write, |t| {
        mutation: mutation(), path: format!("/{}/x", t.bucket), attributes: [("uid".into(), "7".into())].into()
    };
    set_tags: SetTagsRequest, Write, |t| { mutation: mutation(), file: t.x() };
    get_bucket_tags: GetBucketTagsRequest, Manage, |t| { bucket: t.bucket.clone() };
    set_bucket_tags: SetBucketTagsRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    get_cors: GetCorsRequest, Manage, |t| { bucket: t.bucket.clone() };
    set_cors: SetCorsRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    get_website: GetWebsiteRequest, Manage, |t| { bucket: t.bucket.clone() };
    set_website: SetWebsiteRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    get_notifications: GetNotificationsRequest, Manage, |t| { bucket: t.bucket.clone() };
    set_notifications: SetNotificationsRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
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
    trust_node: TrustNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
    replace_node: ReplaceNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
    remove_node: RemoveNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
    allow_node: AllowNodeRequest, Admin, |t| { mutation: mutation(), node_id: "n1".into() };
    set_maintenance: SetMaintenanceRequest, Admin, |t| { mutation: mutation(), node_ids: vec!["n1".into()] };
    get_balance: GetBalanceRequest, Whole, |t| {};
    set_balance: SetBalanceRequest, Admin, |t| { mutation: mutation(), paused: Some(false) };
    list_workers: ListWorkersRequest, Admin, |t| {};
    set_worker: SetWorkerRequest, Admin, |t| { mutation: mutation(), name: "repair".into(), paused: false };
    list_certificates: ListCertificatesRequest, Admin, |t| {};
    revoke_certificate: RevokeCertificateRequest, Admin, |t| {
        mutation: mutation(), certificate: Some(a_certificate())
    };
    accept_certificate: AcceptCertificateRequest, Admin, |t| {
        mutation: mutation(), fingerprint: a_certificate().fingerprint
    };
    get_enrollment: GetEnrollmentRequest, Admin, |t| {};
    create_join_token: CreateJoinTokenRequest, Admin, |t| { mutation: mutation(), secret_hash: vec![1; 32].into() };
    remove_join_token: RemoveJoinTokenRequest, Admin, |t| { mutation: mutation() };
    approve_join: ApproveJoinRequest, Admin, |t| { mutation: mutation(), fingerprint: vec![1; 16].into() };
    set_issuer: SetIssuerRequest, Admin, |t| { mutation: mutation() };
    cluster_status: ClusterStatusRequest, Whole, |t| {};
    list_members: ListMembersRequest, Whole, |t| {};
    add_member: AddMemberRequest, Admin, |t| { mutation: mutation() };
    remove_member: RemoveMemberRequest, Admin, |t| { mutation: mutation(), name: "m9".into() };
    raise_feature_level: RaiseFeatureLevelRequest, Admin, |t| { mutation: mutation(), level: 99 };
    end_recovery: EndRecoveryRequest, Admin, |t| { mutation: mutation(), position: 1 };
    set_backup_lease: SetBackupLeaseRequest, Admin, |t| {
        mutation: mutation(), target_id: vec![1; 16].into(), release: true
    };
    record_backup: RecordBackupRequest, Admin, |t| { mutation: mutation() };
    record_kit: RecordKitRequest, Admin, |t| { mutation: mutation() };
    get_backup_key: GetBackupKeyRequest, Admin, |t| {};
    list_chunks: ListChunksRequest, Admin, |t| {};
    open_sealed_chunk: OpenSealedChunkRequest, Admin, |t| {};
    plan_chunk_restore: PlanChunkRestoreRequest, Admin, |t| {};
    commit_chunk_restore: CommitChunkRestoreRequest, Admin, |t| {};
    get_master_key: GetMasterKeyRequest, Whole, |t| {};
    rotate_master_key: RotateMasterKeyRequest, Admin, |t| {
        mutation: mutation(), generation: 9, key_id: vec![9; 16].into()
    };
    create_principal: CreatePrincipalRequest, Admin, |t| {
        mutation: mutation(), name: format!("{}-more", t.user), role: v1::Role::Admin.into()
    };
    invite_user: InviteUserRequest, Admin, |t| { mutation: mutation(), user: "bob".into(), reset: true };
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
    link_identity: LinkIdentityRequest, Admin, |t| { mutation: mutation(), user: "bob".into(), clear: true };
    create_api_key: CreateApiKeyRequest, Self_, |t| { mutation: mutation(), user: "ann".into() };
    list_api_keys: ListApiKeysRequest, Self_, |t| { user: "ann".into() };
    revoke_api_key: RevokeApiKeyRequest, Self_, |t| {
        mutation: mutation(), credential_id: t.key_id.clone()
    };
    create_s3_key: CreateS3KeyRequest, Self_, |t| { mutation: mutation(), user: "ann".into() };
    list_s3_keys: ListS3KeysRequest, Self_, |t| { user: "ann".into() };
    create_s3_key_with_policy: CreateS3KeyWithPolicyRequest, Self_, |t| {
        mutation: mutation(), user: "ann".into(), document: POLICY.into()
    };
    replace_s3_key: ReplaceS3KeyRequest, Admin, |t| {
        mutation: mutation(), user: t.user.clone(), imported_access_key: format!("{}-key", t.user),
        imported_secret_key: SECRET_KEY.into()
    };
    put_iam_policy: PutIamPolicyRequest, Admin, |t| {
        mutation: mutation(), name: t.bucket.clone(), document: POLICY.into()
    };
    get_iam_policy: GetIamPolicyRequest, Admin, |t| { name: t.bucket.clone() };
    list_iam_policies: ListIamPoliciesRequest, Admin, |t| {};
    delete_iam_policy: DeleteIamPolicyRequest, Admin, |t| { mutation: mutation(), name: t.bucket.clone() };
    attach_iam_policy: AttachIamPolicyRequest, Admin, |t| {
        mutation: mutation(), name: t.bucket.clone(), with: t.group.clone()
    };
    set_managed_user: SetManagedUserRequest, Admin, |t| { mutation: mutation(), user: t.user.clone() };
    set_rights: SetRightsRequest, Admin, |t| { mutation: mutation(), name: t.user.clone() };
    list_import_origins: ListImportOriginsRequest, Admin, |t| {};
    check_iam_import: CheckIamImportRequest, Admin, |t| {};
    import_iam: ImportIamRequest, Admin, |t| { mutation: mutation() };
    set_assignees: SetAssigneesRequest, Admin, |t| { mutation: mutation(), group: t.group.clone() };
    preview_change: PreviewChangeRequest, Manage, |t| {
        change: Some(v1::preview_change_request::Change::ShareBucket(share_bucket(t).1))
    };
    explain_access: ExplainAccessRequest, Manage, |t| { path: format!("/{}/x", t.bucket) };
    set_password: SetPasswordRequest, Self_, |t| {
        mutation: mutation(), user: "ann".into(), password: "correct horse battery".into()
    };
    logout: LogoutRequest, Whole, |t| { mutation: mutation(), everywhere: true };
    set_quota: SetQuotaRequest, Admin, |t| {
        mutation: mutation(), bucket: t.bucket.clone(), limits: Some(v1::Quota { bytes: None, files: Some(9) })
    };
    read_audit: ReadAuditRequest, Admin, |t| {};
    list_audit_operations: ListAuditOperationsRequest, Admin, |t| {};
    get_history: GetHistoryRequest, Admin, |t| {};
    list_machines: ListMachinesRequest, Whole, |t| {};
    verify_audit: VerifyAuditRequest, Admin, |t| { member: "m1".into() };
    create_link: CreateLinkRequest, Share, |t| {
        mutation: mutation(), link_id: new_link_id(), path: format!("/{}/x", t.bucket)
    };
    create_upload_link: CreateUploadLinkRequest, Write, |t| {
        mutation: mutation(),
        link_id: new_link_id(),
        path: format!("/{}/", t.bucket),
        upload: Some(v1::UploadLimits { max_bytes: 1, max_files: 1 }),
    };
    list_public_files: ListPublicFilesRequest, Manage, |t| { path: format!("/{}/", t.bucket) };
    list_links: ListLinksRequest, Self_, |t| { user: "ann".into() };
    remove_link: RemoveLinkRequest, Manage, |t| { mutation: mutation(), link_id: t.link_id.clone() };
    set_link: SetLinkRequest, Self_, |t| { mutation: mutation(), link_id: t.link_id.clone(), label: Some("x".into()) };
    set_link_policy: SetLinkPolicyRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    list_folder_links: ListFolderLinksRequest, Delete, |t| { path: format!("/{}/", t.bucket) };
    end_folder_link: EndFolderLinkRequest, Delete, |t| { mutation: mutation(), link_id: t.link_id.clone() };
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
        mutation: mutation(), publication: t.publication, data: FOLDER.into(), blocks: vec![folder_place()]
    };
    unpublish: UnpublishRequest, Manage, |t| { mutation: mutation(), path: format!("/{}/x", t.bucket) };
    list_publications: ListPublicationsRequest, List, |t| { prefix: format!("/{}/", t.bucket) };
    share_bucket: ShareBucketRequest, Manage, |t| {
        mutation: mutation(), bucket: t.bucket.clone(), with: "bob".into(), actions: 3
    };
    share_folder: ShareFolderRequest, Manage, |t| {
        mutation: mutation(), path: format!("/{}/folder/", t.bucket), with: "bob".into(), actions: 3
    };
    list_folder_grants: ListFolderGrantsRequest, List, |t| { path: format!("/{}/", t.bucket) };
    list_shared_folders: ListSharedFoldersRequest, Anything, |t| {};
    new_readers: NewReadersRequest, See, |t| {
        arrivals: vec![v1::Arrival { from: format!("/{}/x", t.bucket), to: format!("/{}/y", t.bucket), ..Default::default() }]
    };
    list_grantees: ListGranteesRequest, Manage, |t| { bucket: t.bucket.clone() };
    // A user who has any right in the bucket sees whose it is.
    get_bucket_access: GetBucketAccessRequest, See, |t| {
        name: t.bucket.clone(), setting: v1::AccessSetting::List.into()
    };
    set_bucket_access: SetBucketAccessRequest, Manage, |t| {
        mutation: mutation(), name: t.bucket.clone(), setting: v1::AccessSetting::List.into()
    };
    get_file_access: GetFileAccessRequest, See, |t| { file: t.x() };
    set_file_access: SetFileAccessRequest, Manage, |t| { mutation: mutation(), file: t.x() };
    set_public_acls: SetPublicAclsRequest, Manage, |t| { mutation: mutation(), bucket: t.bucket.clone() };
    forbid_strangers: ForbidStrangersRequest, Admin, |t| { mutation: mutation(), forbidden: false };
    set_default_redundancy: SetDefaultRedundancyRequest, Admin, |t| { mutation: mutation() };
}
