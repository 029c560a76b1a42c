//! Which commands are taken during a rollback, and how they reach the log afterwards. `raft/src/recovery/revocations.rs` holds them
//! meanwhile.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use metadata_core::query;
use tokio::time::Instant;

use super::Operations;
use super::session::Session;

/// Whether the command takes access away, in whichever state it is applied. Detaching a policy is none, because it can end a Deny.
fn is_revocation(kind: &Kind) -> bool {
    match kind {
        Kind::RevokeCredential(_)
        | Kind::EndSessions(_)
        | Kind::RemoveLink(_)
        | Kind::EndFolderLink(_)
        | Kind::Unpublish(_)
        | Kind::RemovePrincipal(_) => true,
        Kind::SetPrincipal(set) => set.disabled == Some(true) && set.role() == v1::Role::Unspecified,
        Kind::SetMembership(set) => !set.member,
        Kind::SetAssignees(set) => !set.group_id.is_empty() && set.added_ids.is_empty(),
        Kind::SetPermission(set) => set.actions == 0,
        Kind::SetFolderGrant(set) => set.actions == 0,
        Kind::ForbidStrangers(set) => set.forbidden,
        _ => false,
    }
}

/// What works in place of a command that may be meant to take access away, and is not held.
fn alternative(kind: &Kind) -> Option<&'static str> {
    match kind {
        Kind::SetPrincipal(_)
        | Kind::SetPassword(_)
        | Kind::LinkIdentity(_)
        | Kind::PutInvitation(_)
        | Kind::PutCredential(_)
        | Kind::PutS3Key(_)
        | Kind::ReplaceS3Key(_)
        | Kind::PutIamPolicy(_)
        | Kind::AttachIamPolicy(_)
        | Kind::SetManagedUser(_)
        | Kind::SetRights(_)
        | Kind::ImportIam(_)
        | Kind::SetMembership(_)
        | Kind::SetAssignees(_)
        | Kind::ForbidStrangers(_)
        | Kind::SetPermission(_)
        | Kind::SetFolderGrant(_)
        | Kind::SetBucket(_)
        | Kind::SetBucketAccess(_)
        | Kind::SetFileAccess(_)
        | Kind::SetPublicAcls(_)
        | Kind::SetWebsite(_)
        | Kind::SetLink(_)
        | Kind::SetLinkPolicy(_) => Some(
            "Until then, access can only be ended altogether: with `dfsctl apikey revoke`, `dfsctl s3key revoke`, `dfsctl user disable`, \
             `dfsctl bucket unshare`, `dfsctl share rm`, `dfsctl ipfs unpublish` or `dfsctl cluster public-access forbid`",
        ),
        Kind::RevokeCertificate(_) | Kind::DropJoinToken(_) => Some(
            "Until then, only a firewall keeps a machine out. Keys, users, links and publications can be revoked",
        ),
        _ => None,
    }
}

impl Session {
    /// What becomes of a command while a rollback keeps the log from taking writes. None: it is to be proposed as usual.
    pub(super) async fn despite_rollback(
        &self,
        command: &v1::Command,
    ) -> Option<Result<v1::CommandResult, DfsError>> {
        let kind = command.kind.as_ref()?;
        let alternative = alternative(kind);
        if !is_revocation(kind) && alternative.is_none() {
            return None;
        }
        let consensus = &self.parts().consensus;
        let Err(refusal) = consensus.ensure_no_rollback() else {
            // Held revocations come first. They would undo this command, or it could end their callers' credentials.
            loop {
                match Box::pin(self.operations.log_held_revocation()).await {
                    Ok(true) => {}
                    Ok(false) => return None,
                    Err(error) => {
                        let why = format!(
                            "the revocations from a rollback are not in the log yet: {}",
                            error.message
                        );
                        return Some(Err(DfsError::new(ErrorCode::Unavailable, why)));
                    }
                }
            }
        };
        if !is_revocation(kind) {
            return Some(Err(refusal.with_remedy(format!(". {}", alternative?), [])));
        }
        // A lease and a position are of one history.
        let command = v1::Command {
            lease_id: Default::default(),
            unchanged_since: 0,
            trace_parent: Default::default(),
            ..command.clone()
        };
        Some(Box::pin(consensus.hold_revocation(command, self.is_admin(), self.deadline)).await)
    }
}

impl Operations {
    /// Leader only: proposes the next held revocation, once writes are taken again. Returns whether it did.
    pub(crate) async fn log_held_revocation(&self) -> Result<bool, DfsError> {
        let consensus = &self.parts.consensus;
        let Some((id, mut command)) = consensus.next_held_revocation() else { return Ok(false) };
        let deadline = Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS);
        let view = consensus.read(deadline).await?;
        if consensus.ensure_no_rollback().is_err() || self.has_pending_rollback(&view)? {
            return Ok(false);
        }
        command.seen_position = view.position().0;
        if let Some(Kind::RemovePrincipal(v1::RemovePrincipal { principal_id })) = command.kind.clone() {
            // In the newer state the user may own buckets, which must not lose their owner.
            let user = PrincipalId::from_slice(&principal_id)?;
            let owned = tokio::task::spawn_blocking(move || query::first_bucket_of(&view, user)).await;
            if let Some(bucket) =
                owned.map_err(|panic| DfsError::new(ErrorCode::Internal, panic.to_string()))??
            {
                tracing::warn!(%user, bucket, "a user who was removed during a rollback owns a bucket, and is disabled instead");
                let disable = v1::SetPrincipal { principal_id, disabled: Some(true), ..Default::default() };
                command.kind = Some(Kind::SetPrincipal(disable));
            }
        }
        let v1::Asked { operation, path, details, .. } = command.asked.clone().unwrap_or_default();
        match consensus.propose(command, deadline).await {
            Ok(_) => tracing::info!(operation, path, details, "a revocation from a rollback is in the log"),
            // Usually this state had it already.
            Err(error) if error.code.is_not_found() => {
                tracing::info!(operation, path, details, %error, "a revocation from a rollback finds nothing to end");
            }
            Err(error) if is_refusal(&error) && consensus.ensure_no_rollback().is_ok() => tracing::error!(
                operation,
                path,
                details,
                %error,
                "the state that was kept refuses a revocation from a rollback: repeat it if it is still wanted"
            ),
            Err(error) => return Err(error),
        }
        consensus.release_revocation(id, self.position()).await.map(|()| true)
    }
}

/// Whether another try would end alike.
fn is_refusal(error: &DfsError) -> bool {
    use ErrorCode::{
        AlreadyExists, FailedPrecondition, InvalidArgument, LimitExceeded, PermissionDenied, Unauthenticated,
    };
    matches!(
        error.code,
        Unauthenticated
            | PermissionDenied
            | FailedPrecondition
            | InvalidArgument
            | AlreadyExists
            | LimitExceeded
    )
}
