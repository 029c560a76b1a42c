//! There is a file for each command. Its `check` looks at the form of the command, and its `apply` has the
//! rules. This file says which command belongs to which file. `entry.rs` runs them.

mod accept_certificate;
mod add_locations;
mod add_published;
mod add_stripes;
mod advance_notifications;
mod allow_node;
mod append_page;
mod apply_claims;
mod approve_join;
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
mod distrust_node;
mod doubt_locations;
#[cfg(test)]
mod doubt_tests;
mod drop_bucket;
mod drop_forms;
mod drop_join_token;
mod drop_node;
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
#[cfg(test)]
mod import_tests;
mod link_identity;
mod open_import;
mod pause_rebalancing;
mod pause_worker;
mod publish;
mod purge_chunks;
mod purge_done;
mod purge_orphans;
mod purge_versions;
mod put_bucket;
mod put_credential;
mod put_group;
mod put_inline;
mod put_issuer;
mod put_join_token;
mod put_link;
mod put_part;
mod put_principal;
mod put_s3_key;
mod put_signing_key;
mod queue_node_deficits;
mod raise_epoch_floor;
mod raise_feature_level;
mod record_proof;
mod register_node;
mod release_references;
mod remove_link;
mod remove_principal;
mod rename_file;
mod renew_session;
mod replace_node;
mod revoke_certificate;
mod revoke_credential;
mod rewrap_keys;
mod rotate_master_key;
mod scrub_state;
mod set_aside;
mod set_backup_lease;
mod set_bucket;
mod set_bucket_access;
mod set_bucket_tags;
mod set_cors;
mod set_file_access;
mod set_lifecycle;
mod set_lock;
mod set_membership;
mod set_node_state;
mod set_notifications;
mod set_password;
mod set_permission;
mod set_principal;
mod set_quota;
mod set_tags;
mod settle_chunks;
mod spend_join_token;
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
mod allowance_tests;
#[cfg(test)]
mod enrollment_tests;
#[cfg(test)]
mod erasure_model;
#[cfg(test)]
mod erasure_tests;
#[cfg(test)]
mod feed_tests;
#[cfg(test)]
mod lifecycle_tests;
#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod lock_tests;
#[cfg(test)]
mod policy_tests;
#[cfg(test)]
mod published_data_tests;
#[cfg(test)]
mod published_tests;
#[cfg(test)]
mod quota_model;
#[cfg(test)]
mod quota_tests;
#[cfg(test)]
mod session_tests;
#[cfg(test)]
mod tests;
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

pub(crate) use entry::{apply_entry, dry_run};

macro_rules! operations {
    ($(level $level:literal { $($variant:ident => $module:ident,)* })*) => {
        fn check_kind(kind: &Kind) -> Check {
            match kind { $($(Kind::$variant(c) => $module::check(c),)*)* }
        }

        fn apply_kind(ctx: &mut Ctx<'_>, kind: &Kind) -> OpResult {
            match kind { $($(Kind::$variant(c) => $module::apply(ctx, c),)*)* }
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
operations! {
  level 0 {
    Bootstrap => bootstrap,
    RaiseFeatureLevel => raise_feature_level,
  }
  level 1 {
    Tick => tick,
    RaiseEpochFloor => raise_epoch_floor,
    PutPrincipal => put_principal,
    PutBucket => put_bucket,
    SetBucket => set_bucket,
    DropBucket => drop_bucket,
    BeginUpload => begin_upload,
    AppendPage => append_page,
    CommitUpload => commit_upload,
    EndUpload => end_upload,
    PutInline => put_inline,
    DeleteFile => delete_file,
    RenameFile => rename_file,
    CopyFile => copy_file,
    PurgeVersions => purge_versions,
    ReleaseReferences => release_references,
    PurgeChunks => purge_chunks,
    PurgeDone => purge_done,
    PurgeOrphans => purge_orphans,
    ForgetResults => forget_results,
    RegisterNode => register_node,
    SetNodeState => set_node_state,
    QueueNodeDeficits => queue_node_deficits,
    AddLocations => add_locations,
    StrikeLocations => strike_locations,
    DoubtLocations => doubt_locations,
    TrimLocations => trim_locations,
    DropNode => drop_node,
  }
  level 2 {
    ConvertVersions => convert_versions,
    ConvertReferences => convert_references,
    ReplaceNode => replace_node,
    SetAside => set_aside,
    BeginRecovery => begin_recovery,
    EndRecovery => end_recovery,
  }
  level 3 {
    PutGroup => put_group,
    SetPrincipal => set_principal,
    RemovePrincipal => remove_principal,
    SetMembership => set_membership,
    PutCredential => put_credential,
    RevokeCredential => revoke_credential,
    SetPermission => set_permission,
    RotateMasterKey => rotate_master_key,
    RewrapKeys => rewrap_keys,
    PutSigningKey => put_signing_key,
    BeginSession => begin_session,
    RenewSession => renew_session,
    EndSessions => end_sessions,
    SetPassword => set_password,
    SetQuota => set_quota,
    CountUsage => count_usage,
    RevokeCertificate => revoke_certificate,
    AcceptCertificate => accept_certificate,
    AllowNode => allow_node,
    ForgetChanges => forget_changes,
  }
  level 4 {
    PutS3Key => put_s3_key,
    PutPart => put_part,
  }
  level 5 {
    SetLock => set_lock,
    SetLifecycle => set_lifecycle,
    ExpireObjects => expire_objects,
    SetBucketAccess => set_bucket_access,
    SetFileAccess => set_file_access,
    ForbidStrangers => forbid_strangers,
    SetTags => set_tags,
    SetBucketTags => set_bucket_tags,
    SetCors => set_cors,
    PutLink => put_link,
    RemoveLink => remove_link,
    UseLink => use_link,
  }
  level 6 {
    Publish => publish,
    AddPublished => add_published,
    Unpublish => unpublish,
  }
  level 9 {
    ApproveJoin => approve_join,
    DropJoinToken => drop_join_token,
    EnrollServer => enroll_server,
    PutIssuer => put_issuer,
    PutJoinToken => put_join_token,
    SpendJoinToken => spend_join_token,
    ApplyClaims => apply_claims,
    LinkIdentity => link_identity,
    AddStripes => add_stripes,
    BeginDeferred => begin_deferred,
    DropForms => drop_forms,
    HashRows => hash_rows,
    TrimFeed => trim_feed,
    SetNotifications => set_notifications,
    AdvanceNotifications => advance_notifications,
    SetBackupLease => set_backup_lease,
    OpenImport => open_import,
    FinishImport => finish_import,
    SettleChunks => settle_chunks,
    PauseRebalancing => pause_rebalancing,
    PauseWorker => pause_worker,
    ScrubState => scrub_state,
    DistrustNode => distrust_node,
    TrustNode => trust_node,
    RecordProof => record_proof,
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
