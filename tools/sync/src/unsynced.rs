//! A file in the destination that has no baseline entry was never seen in the source, and may be the only copy. These checks keep a
//! sync from destroying it on a guess. `--overwrite` turns them off.

use dfs_client::ErrorCode;
use tool_kit::batch::files;
use tool_kit::{CliError, Exit};

use crate::plan::{Direction, Plan, Task};
use crate::transfer::Transfers;

impl Transfers<'_> {
    /// Whether the file that this update replaces must become a conflict copy. A local disk has no trash, so a download keeps each.
    /// An upload keeps what was stored after the local file's last change, so that a fresh checkout replaces its predecessor.
    pub async fn keeps_unsynced(&self, Task { key, pair, .. }: &Task) -> Result<bool, CliError> {
        let (Some(local), Some(remote), true) = (pair.local, pair.remote, self.guards(key)) else {
            return Ok(false);
        };
        if self.direction == Direction::Download {
            return Ok(true);
        }
        match self.client.stat(self.remote_file(key, remote)).await {
            Ok(info) => Ok(i128::from(info.updated_unix_ms) * 1_000_000 > local.mtime_ns),
            // Who may not read it cannot copy it. It goes to the trash.
            Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::NotFound) => {
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The source may be a download, by any program, that was denied this file.
    pub async fn check_remote_delete(&self, key: &str) -> Result<(), CliError> {
        if !self.guards(key) {
            return Ok(());
        }
        match self.client.stat(self.remote.join(key).path()).await {
            Err(error) if error.code == ErrorCode::PermissionDenied => Err(CliError::failed(
                "you may not read it, so SRC may never have had it, and it is not deleted",
            )
            .with_hint("exclude it, or delete it with `dfsctl rm` or --overwrite")),
            found => Ok(found.map(drop)?),
        }
    }

    /// For a download without a baseline.
    pub fn check_first_deletes(&self, plan: &Plan) -> Result<(), CliError> {
        if self.overwrite || plan.deletions() == 0 {
            return Ok(());
        }
        let message = format!(
            "this is the first sync into {}, and --delete would remove {} that the cluster may never have had, so nothing was changed",
            self.local.display(),
            files(plan.deletions() as u64)
        );
        let error = CliError { exit: Exit::Conflict, code: "too_many_deletes", ..CliError::failed(message) };
        Err(error.with_hint("--force allows it, and with --dry-run lists them"))
    }

    fn guards(&self, key: &str) -> bool {
        !self.overwrite && self.baseline.get(key).is_none()
    }
}
