//! SetLock: changes what keeps a version from being deleted. Whether the caller may do that is decided when the command is
//! applied (`rules/locks.rs` of metadata-core).

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::authz::{S3Action, ScopeRequest};

use crate::pipeline::session::{Session, deleted};

impl Session {
    pub(crate) async fn set_lock(
        &self,
        request: v1::SetLockRequest,
    ) -> Result<v1::SetLockResponse, DfsError> {
        let called = match request.retention {
            Some(_) => S3Action::PutObjectRetention,
            None => S3Action::PutObjectLegalHold,
        };
        let (found, _) = self.look_to_write(|view| self.find(view, &request.file, called)).await?;
        self.require_scope(ScopeRequest::BeginLock)?;
        if found.row.is_none() {
            return Err(deleted(&found));
        }
        if request.bypass_retention || request.legal_hold == Some(false) {
            self.require_scope(ScopeRequest::LiftLock(&found.bucket.name, &found.file.key))?;
        }
        let kind = Kind::SetLock(v1::SetLock {
            file_id: found.file_id.to_vec().into(),
            version: found.version,
            retention: request.retention,
            legal_hold: request.legal_hold,
            bypass_retention: request.bypass_retention,
        });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::SetLockResponse { version: result.version, position: result.position })
    }

    /// Refuses what a request says of locks if the caller has not signed that, and below feature level 5: there members ignore
    /// it in commands that they know.
    pub(crate) fn locks_are_there<T>(&self, asked: Option<&T>) -> Result<(), DfsError> {
        if asked.is_none() {
            return Ok(());
        }
        self.require_scope(ScopeRequest::BeginLock)?;
        let kind = Some(Kind::SetLock(v1::SetLock::default()));
        metadata_core::apply::permit(&self.local()?, &v1::Command { kind, ..Default::default() })
    }
}
