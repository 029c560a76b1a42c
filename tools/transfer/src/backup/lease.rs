//! Holds the lease that keeps a backup's chunks from garbage collection, and other runs away from its repository.
//!
//! The lease is taken before the snapshot and keeps what is deleted after it. So a later listing of the running cluster has
//! every chunk of the snapshot, and survives a change of leader. Listing the snapshot itself would put RocksDB into dfsctl,
//! or pin a checkpoint on one server. A lock object in the repository would need conditional puts and a wall clock.

use std::time::{Duration, Instant};

use dfs_client::{Client, ErrorCode};
use dfs_types::limits::BACKUP_LEASE_MS;
use tokio::time::sleep;

use tool_kit::{CliError, Exit, Reporter};

const RENEW_EVERY: Duration = Duration::from_millis(BACKUP_LEASE_MS / 4);
/// Long enough for the lease of a killed run to lapse.
const WAIT_LIMIT: Duration = Duration::from_millis(BACKUP_LEASE_MS * 3 / 2);
const POLL: Duration = Duration::from_secs(3);

pub(super) struct Lease<'a> {
    client: &'a Client,
    target: [u8; 16],
    pub position: u64,
}

impl<'a> Lease<'a> {
    pub async fn take(
        client: &'a Client,
        target: [u8; 16],
        reporter: &dyn Reporter,
    ) -> Result<Self, CliError> {
        let mut waiting_since: Option<Instant> = None;
        loop {
            match client.take_backup_lease(target).await {
                Err(error)
                    if error.code == ErrorCode::AlreadyExists
                        && waiting_since.is_none_or(|since| since.elapsed() < WAIT_LIMIT) =>
                {
                    if waiting_since.is_none() {
                        reporter.note(&format!(
                            "{}, or was just interrupted; waiting up to {} s",
                            error.message,
                            WAIT_LIMIT.as_secs()
                        ));
                        waiting_since = Some(Instant::now());
                    }
                    sleep(POLL).await;
                }
                position => return Ok(Self { client, target, position: position? }),
            }
        }
    }

    /// Success proves that the lease has held since it was taken.
    pub async fn renew(&self) -> Result<(), CliError> {
        Ok(self.client.renew_backup_lease(self.target, self.position).await?)
    }

    /// Renews the lease while `work` runs, and then releases it. Stops `work` if the lease is lost.
    pub async fn hold_during<T>(
        &self,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        let outcome = tokio::select! {
            outcome = work => outcome,
            error = self.renew_until_lost() => Err(error),
        };
        if let Err(error) = self.client.release_backup_lease(self.target, self.position).await {
            tracing::debug!(%error, "the lease is left to lapse");
        }
        outcome
    }

    async fn renew_until_lost(&self) -> CliError {
        loop {
            sleep(RENEW_EVERY).await;
            // Cluster time stands still without a leader, so an outage need not cost the lease.
            if let Err(error) = self.renew().await
                && error.exit != Exit::Unavailable
            {
                return error;
            }
        }
    }
}
