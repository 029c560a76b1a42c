//! There is a file for each command. Its `check` looks at the form of the command, and its `apply` has the
//! rules. This file says which command belongs to which file. `entry.rs` runs them.

mod accept_certificate;
mod add_locations;
mod add_published;
mod add_stripes;
mod adds_data;
mod advance_folder_move;
mod advance_notifications;
mod allow_node;
mod append_page;
mod apply_claims;
mod approve_join;
mod attach_iam_policy;
mod begin_deferred;
mod begin_recovery;
mod begin_session;
mod begin_upload;
mod bootstrap;
mod commit_upload;
mod convert_references;
pub(crate) mod convert_versions;
mod copy_file;
mod count_usage;
pub(crate) mod ctx;
mod delete_file;
mod discard_chunks;
mod distrust_node;
mod doubt_locations;
#[cfg(test)]
mod doubt_tests;
mod drop_bucket;
#[cfg(test)]
mod drop_bucket_tests;
mod drop_forms;
mod drop_iam_policy;
mod drop_join_token;
mod drop_lease;
mod drop_node;
mod end_folder_link;
mod end_recovery;
mod end_sessions;
mod end_upload;
mod enroll_server;
mod entry;
mod expire_objects;
mod finish_import;
mod forbid_strangers;
mod forget_changes;
mod forget_results;
mod hash_rows;
#[cfg(test)]
mod identity_tests;
mod import_iam;
#[cfg(test)]
mod import_tests;
pub(crate) mod index_names;
mod link_identity;
mod lock_file;
mod move_folder;
#[cfg(test)]
mod name_index_tests;
mod open_import;
mod pause_rebalancing;
mod pause_worker;
mod publish;
mod purge_bucket;
mod purge_chunks;
mod purge_done;
mod purge_orphans;
mod purge_versions;
mod put_bucket;
mod put_credential;
mod put_group;
mod put_iam_policy;
mod put_inline;
mod put_invitation;
mod put_issuer;
mod put_join_token;
mod put_link;
mod put_part;
mod put_principal;
mod put_s3_key;
mod put_signing_key;
mod put_upload_link;
mod queue_node_deficits;
mod raise_copies;
mod raise_epoch_floor;
mod raise_feature_level;
mod record_backup;
mod record_kit;
mod record_proof;
mod register_node;
mod release_references;
mod remove_link;
mod remove_principal;
mod rename_file;
mod rename_prefix;
mod renew_session;
mod replace_node;
mod replace_s3_key;
mod restore_bucket;
mod revoke_certificate;
mod revoke_credential;
mod rewrap_keys;
mod rotate_master_key;
mod scrub_state;
mod set_aside;
mod set_assignees;
mod set_attributes;
mod set_backup_lease;
mod set_bucket;
mod set_bucket_access;
mod set_bucket_tags;
mod set_cors;
mod set_default_redundancy;
mod set_file_access;
mod set_folder_grant;
mod set_lease;
mod set_lifecycle;
mod set_link;
mod set_link_policy;
mod set_lock;
mod set_maintenance;
mod set_managed_user;
mod set_membership;
mod set_node_state;
mod set_notifications;
mod set_password;
mod set_permission;
mod set_principal;
mod set_public_acls;
mod set_quota;
mod set_rights;
mod set_tags;
mod set_website;
mod settle_chunks;
mod spend_join_token;
mod stop_folder_move;
mod strike_locations;
mod tick;
mod trim_feed;
mod trim_locations;
mod trust_node;
mod unpublish;
mod use_link;

#[cfg(test)]
mod access_list_tests;
#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod adds_data_tests;
#[cfg(test)]
mod allowance_tests;
#[cfg(test)]
mod compression_tests;
#[cfg(test)]
mod deleted_bucket_tests;
#[cfg(test)]
mod edit_level_tests;
#[cfg(test)]
mod edit_tests;
#[cfg(test)]
mod enrollment_tests;
#[cfg(test)]
mod erasure_model;
#[cfg(test)]
mod erasure_tests;
#[cfg(test)]
mod exposure_tests;
#[cfg(test)]
mod feed_tests;
#[cfg(test)]
mod file_lock_tests;
#[cfg(test)]
mod folder_grant_tests;
#[cfg(test)]
mod folder_link_tests;
#[cfg(test)]
mod folder_move_tests;
#[cfg(test)]
mod iam_tests;
#[cfg(test)]
mod invitation_tests;
#[cfg(test)]
mod lifecycle_tests;
#[cfg(test)]
mod link_control_tests;
#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod lock_tests;
#[cfg(test)]
mod new_reader_tests;
#[cfg(test)]
mod policy_tests;
#[cfg(test)]
mod precondition_tests;
#[cfg(test)]
mod published_data_tests;
#[cfg(test)]
mod published_reach_tests;
#[cfg(test)]
mod published_tests;
#[cfg(test)]
mod quota_model;
#[cfg(test)]
mod quota_tests;
#[cfg(test)]
mod rename_prefix_tests;
#[cfg(test)]
mod serial_tests;
#[cfg(test)]
mod session_tests;
#[cfg(test)]
mod share_history_tests;
#[cfg(test)]
mod share_model;
#[cfg(test)]
mod share_testing;
#[cfg(test)]
mod share_tests;
#[cfg(test)]
mod shared_bytes_tests;
#[cfg(test)]
mod stripe_spread_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod trash_tests;
#[cfg(test)]
mod upload_link_tests;
#[cfg(test)]
mod version_time_tests;
#[cfg(test)]
mod versioning_tests;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_COMMAND_BYTES;
use dfs_types::{DfsError, ErrorCode};
use prost::Message;

use crate::rules::forms::{self, Check, invalid};
use ctx::{Ctx, OpResult};

pub(crate) use adds_data::Proposal;
pub(crate) use entry::{apply_entry, dry_run};

macro_rules! operations {
    ($(level $level:literal { $($variant:ident => $module:ident: $adds_data:ident,)* })*) => {
        fn check_kind(kind: &Kind) -> Check {
            match kind { $($(Kind::$variant(c) => $module::check(c),)*)* }
        }

        fn apply_kind(ctx: &mut Ctx<'_>, kind: &Kind) -> OpResult {
            match kind { $($(Kind::$variant(c) => $module::apply(ctx, c),)*)* }
        }

        /// The column "adds data".
        pub(crate) fn kind_adds_data(proposal: &Proposal<'_>, kind: &Kind) -> Result<bool, DfsError> {
            match kind { $($(Kind::$variant(c) => adds_data::$adds_data(proposal, c),)*)* }
        }

        /// The command's name for logs and metrics.
        pub fn name(kind: &Kind) -> &'static str {
            match kind { $($(Kind::$variant(_) => stringify!($module),)*)* }
        }

        /// The feature level that introduced this kind.
        pub(crate) fn introduced(kind: &Kind) -> u32 {
            match kind { $($(Kind::$variant(_) => $level,)*)* }
        }
    };
}

// Every kind of command, below the feature level that introduced it (`rules/features.rs`). A kind that comes
// after a release belongs to the next level. Lines of a released level never move.
//
// A line is `Kind => file: adds data`. The last column is `always`, `never`, or another function of `adds_data.rs`. A
// command that adds data is refused while a metadata disk is down to its reserve.
operations! {
  level 0 {
    Bootstrap => bootstrap: never,
    RaiseFeatureLevel => raise_feature_level: never,
  }
  level 1 {
    Tick => tick: never,
    RaiseEpochFloor => raise_epoch_floor: never,
    PutPrincipal => put_principal: always,
    PutBucket => put_bucket: always,
    SetBucket => set_bucket: if_new_code,
    DropBucket => drop_bucket: never,
    BeginUpload => begin_upload: always,
    AppendPage => append_page: always,
    CommitUpload => commit_upload: if_last_page,
    EndUpload => end_upload: never,
    PutInline => put_inline: always,
    DeleteFile => delete_file: if_only_a_marker,
    RenameFile => rename_file: if_versioned,
    CopyFile => copy_file: always,
    PurgeVersions => purge_versions: never,
    ReleaseReferences => release_references: never,
    PurgeChunks => purge_chunks: never,
    PurgeDone => purge_done: never,
    PurgeOrphans => purge_orphans: never,
    ForgetResults => forget_results: never,
    RegisterNode => register_node: never,
    SetNodeState => set_node_state: never,
    QueueNodeDeficits => queue_node_deficits: never,
    AddLocations => add_locations: never,
    StrikeLocations => strike_locations: never,
    DoubtLocations => doubt_locations: never,
    TrimLocations => trim_locations: never,
    DropNode => drop_node: never,
  }
  level 2 {
    ConvertVersions => convert_versions: never,
    ConvertReferences => convert_references: never,
    ReplaceNode => replace_node: never,
    SetAside => set_aside: never,
    BeginRecovery => begin_recovery: never,
    EndRecovery => end_recovery: never,
  }
  level 3 {
    PutGroup => put_group: always,
    SetPrincipal => set_principal: never,
    RemovePrincipal => remove_principal: never,
    SetMembership => set_membership: if_joining,
    PutCredential => put_credential: always,
    RevokeCredential => revoke_credential: never,
    SetPermission => set_permission: if_new_grantee,
    RotateMasterKey => rotate_master_key: never,
    RewrapKeys => rewrap_keys: never,
    PutSigningKey => put_signing_key: never,
    BeginSession => begin_session: never,
    RenewSession => renew_session: never,
    EndSessions => end_sessions: never,
    SetPassword => set_password: never,
    SetQuota => set_quota: never,
    CountUsage => count_usage: never,
    RevokeCertificate => revoke_certificate: never,
    AcceptCertificate => accept_certificate: never,
    AllowNode => allow_node: never,
    ForgetChanges => forget_changes: never,
  }
  level 4 {
    PutS3Key => put_s3_key: always,
    PutPart => put_part: never,
  }
  level 5 {
    SetLock => set_lock: never,
    SetLifecycle => set_lifecycle: if_more_lifecycle,
    ExpireObjects => expire_objects: never,
    SetBucketAccess => set_bucket_access: if_more_bucket_access,
    SetFileAccess => set_file_access: if_more_file_access,
    ForbidStrangers => forbid_strangers: never,
    SetTags => set_tags: if_more_tags,
    SetBucketTags => set_bucket_tags: if_more_bucket_tags,
    SetCors => set_cors: if_more_cors,
    PutLink => put_link: always,
    RemoveLink => remove_link: never,
    UseLink => use_link: never,
  }
  level 6 {
    Publish => publish: always,
    AddPublished => add_published: always,
    Unpublish => unpublish: never,
  }
  level 9 {
    ApproveJoin => approve_join: never,
    DropJoinToken => drop_join_token: never,
    EnrollServer => enroll_server: never,
    PutIssuer => put_issuer: never,
    PutJoinToken => put_join_token: never,
    SpendJoinToken => spend_join_token: never,
    ApplyClaims => apply_claims: if_new_user,
    LinkIdentity => link_identity: if_linking,
    AddStripes => add_stripes: never,
    BeginDeferred => begin_deferred: always,
    DropForms => drop_forms: never,
    HashRows => hash_rows: never,
    TrimFeed => trim_feed: never,
    SetNotifications => set_notifications: if_more_notifications,
    AdvanceNotifications => advance_notifications: never,
    SetBackupLease => set_backup_lease: never,
    OpenImport => open_import: always,
    FinishImport => finish_import: never,
    SettleChunks => settle_chunks: never,
    PauseRebalancing => pause_rebalancing: never,
    PauseWorker => pause_worker: never,
    ScrubState => scrub_state: never,
    DistrustNode => distrust_node: never,
    TrustNode => trust_node: never,
    RecordProof => record_proof: never,
  }
  level 10 {
    EndFolderLink => end_folder_link: never,
    PutInvitation => put_invitation: always,
    PutUploadLink => put_upload_link: always,
    RecordBackup => record_backup: never,
    RecordKit => record_kit: never,
    RenamePrefix => rename_prefix: if_folder_versioned,
    SetFolderGrant => set_folder_grant: if_new_folder_grant,
    SetMaintenance => set_maintenance: never,
  }
  level 11 {
    AdvanceFolderMove => advance_folder_move: if_page_versioned,
    DropLease => drop_lease: never,
    LockFile => lock_file: never,
    MoveFolder => move_folder: if_move_versioned,
    SetLease => set_lease: never,
    StopFolderMove => stop_folder_move: never,
    SetLink => set_link: never,
    SetLinkPolicy => set_link_policy: never,
    RaiseCopies => raise_copies: never,
    SetAttributes => set_attributes: if_longer_root,
    SetWebsite => set_website: if_longer_website,
  }
  level 12 {
    IndexNames => index_names: always,
    PutIamPolicy => put_iam_policy: if_longer_policy,
    DropIamPolicy => drop_iam_policy: never,
    AttachIamPolicy => attach_iam_policy: never,
    SetManagedUser => set_managed_user: never,
    ReplaceS3Key => replace_s3_key: never,
    SetDefaultRedundancy => set_default_redundancy: never,
  }
  level 13 {
    DiscardChunks => discard_chunks: never,
    SetRights => set_rights: never,
    ImportIam => import_iam: always,
    SetPublicAcls => set_public_acls: never,
    RestoreBucket => restore_bucket: never,
    PurgeBucket => purge_bucket: never,
    SetAssignees => set_assignees: if_any_joins,
  }
}

/// Checks the form and the bounds of a whole command.
pub(crate) fn check(command: &v1::Command) -> Check {
    forms::id(&command.principal_id, "principal id")?;
    if !command.request_id.is_empty() {
        forms::id(&command.request_id, "request id")?;
    }
    if !command.credential_id.is_empty() {
        forms::id(&command.credential_id, "credential id")?;
    }
    if !command.lease_id.is_empty() {
        forms::id(&command.lease_id, "lease id")?;
    }
    let length = command.encoded_len();
    if length > MAX_COMMAND_BYTES {
        let message = format!("the command has {length} bytes, at most {MAX_COMMAND_BYTES} are allowed");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    match &command.kind {
        Some(kind) => check_kind(kind),
        None => Err(invalid("the command says nothing")),
    }
}
