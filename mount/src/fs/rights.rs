//! Refuses a writer who may not write before anything is spooled. Shells ignore the error of `close`, and the draft would be
//! committed once the user has the right.

use std::time::{Duration, Instant};

use dfs_client::ErrorCode;

use super::{FileSystem, lock, within};
use crate::error::Result;
use crate::path;

/// So long one permission stands for its whole directory. Refusals are not cached.
const LIFETIME: Duration = Duration::from_secs(1);
const PROBE_LIMIT: Duration = Duration::from_secs(5);

impl FileSystem {
    /// Begins an upload of one byte, which the cluster authorizes but does not log, and drops it. Any failure but a denial is left
    /// to the commit: a full quota must not stop a truncation.
    pub(super) async fn check_may_write(&self, path: &str) -> Result<()> {
        let directory = path::split(path).0;
        if lock(&self.writable).get(directory).is_some_and(|at| at.elapsed() < LIFETIME) {
            return Ok(());
        }
        if let Err(error) = within(PROBE_LIMIT.min(self.options.timeout), self.store.upload(path, 1)).await
            && matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unauthenticated)
        {
            return Err(error.into());
        }
        let mut writable = lock(&self.writable);
        writable.retain(|_, at| at.elapsed() < LIFETIME);
        writable.insert(directory.to_owned(), Instant::now());
        Ok(())
    }
}
