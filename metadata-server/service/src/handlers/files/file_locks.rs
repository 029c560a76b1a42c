//! Advisory locks on whole files, and their leases. Object Lock is in `locks.rs`.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{FileLockMode, LeaseAction};
use dfs_types::{DfsError, DfsPath, ErrorCode, LeaseId};
use metadata_core::apply::{RELEASE_0_11, require_level};
use metadata_core::authz::S3Action;
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn set_lease(
        &self,
        request: v1::SetLeaseRequest,
    ) -> Result<v1::SetLeaseResponse, DfsError> {
        let lease_id = match request.action() {
            LeaseAction::Begin => {
                self.file_to_write(&request.path.parse()?, S3Action::PutObject).await?;
                // No caller can choose it, so no revoked lease begins again.
                self.id_of_mutation(&request.mutation, "lease")?.to_vec().into()
            }
            _ => request.lease_id,
        };
        self.must_have_locks()?;
        let command = v1::SetLease { lease_id: lease_id.clone(), action: request.action };
        let position = self.propose(&request.mutation, Kind::SetLease(command)).await?.position;
        Ok(v1::SetLeaseResponse { lease_id, position })
    }

    pub(crate) async fn lock_file(
        &self,
        request: v1::LockFileRequest,
    ) -> Result<v1::LockFileResponse, DfsError> {
        let v1::LockFileRequest { mutation, lease_id, lock_id, path, mode, epoch } = request;
        let wanted = FileLockMode::try_from(mode)
            .map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "a lock is shared or exclusive"))?;
        let mut command = v1::LockFile { lease_id, lock_id, mode, epoch, ..Default::default() };
        if wanted != FileLockMode::Unspecified {
            let path: DfsPath = path.parse()?;
            let (bucket, _) = self.file_to_write(&path, S3Action::PutObject).await?;
            self.must_have_locks()?;
            let lease =
                (!command.lease_id.is_empty()).then(|| LeaseId::from_slice(&command.lease_id)).transpose()?;
            // Waiters poll, which must not fill the log. A retry gets its first response.
            if lease.is_none() || self.first_result(&mutation)?.is_none() {
                let (view, name) = (self.view().await?, (path.bucket.as_str(), path.key.as_str()));
                let own = lease.map(|lease| (lease, lock_id));
                let conflict = query::lock_conflict(&view, self.viewer()?, name, own, wanted)?;
                if conflict.is_some() || lease.is_none() {
                    let conflict = conflict.unwrap_or_default().into();
                    return Ok(v1::LockFileResponse { conflict, position: view.position().0 });
                }
            }
            (command.bucket_id, command.key) = (bucket.bucket_id, path.key.to_string());
        }
        self.must_have_locks()?;
        let result = self.propose(&mutation, Kind::LockFile(command)).await?;
        Ok(v1::LockFileResponse { conflict: result.count as i32, position: result.position })
    }

    pub(crate) fn must_have_locks(&self) -> Result<(), DfsError> {
        require_level(&self.local()?, RELEASE_0_11).map_err(|error| error.context("locks on files"))
    }
}
