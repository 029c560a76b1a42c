//! The second half of a `serve --restore` onto folders that are all new: they take the places of the lost disks, and get the chunks.
//!
//! Each step can be repeated. A plain start is refused until all are done.

use dfs_client::v1::{self, ServerRole};
use dfs_client::{Client, ErrorCode};
use dfs_transfer::backup::{RestoreReport, await_chunk_servers, restore_chunks};
use futures::TryStreamExt as _;

use super::instance::Instance;
use super::manifest::DiskRecord;
use super::start::PATIENCE;
use crate::CliError;
use crate::machine::restore::source::Source;

/// In place of the path of a lost disk that no folder replaces.
const UNKNOWN_PATH: &str = "a path that the backup does not have";

impl Instance {
    /// None for a backup of the metadata alone.
    pub async fn refill(&mut self, source: &Source<'_>) -> Result<Option<RestoreReport>, CliError> {
        self.await_leader().await?;
        let client = self.admin_client().await?;
        self.inherit_disks(&client).await?;
        self.assign_ports()?;
        self.certify()?;
        self.save()?;
        self.run_servers(ServerRole::Chunk)?;
        self.output.note("each chunk server is refused once, until it has replaced its lost disk");
        let lost: Vec<_> = self.missing_disks().map(|(number, _)| self.manifest.node_name(number)).collect();
        if !lost.is_empty() {
            self.output.note(format!(
                "no folder replaces {}, so the wait for them lasts to its limit",
                lost.join(", ")
            ));
        }
        // Only chunk servers on these folders can wait to be accepted. An old disk that turns up is still a server of its own.
        await_chunk_servers(&client, true, &self.output).await?;
        self.await_nodes(&client, false, PATIENCE).await?;
        match source.repository() {
            Some(repository) => Ok(Some(restore_chunks(repository, &client, &self.output).await?)),
            None => Ok(None),
        }
    }

    pub async fn has_lost_chunks(&self) -> Result<bool, CliError> {
        let client = self.connect(&self.manifest.admin_key).await?;
        let first = client.lost_chunks().try_next().await?;
        Ok(first.is_some())
    }

    /// Gives each node of the backup a record, so that no folder gets the name of a removed one, now or later.
    async fn inherit_disks(&mut self, client: &Client) -> Result<(), CliError> {
        // An earlier run has saved only some labels, and may have numbered a folder twice.
        self.manifest.disks.retain(|number, record| {
            self.disks.contains_key(number) || self.disks.values().all(|disk| disk.path != record.path)
        });
        for number in 1.. {
            let after_last = self.manifest.next_number(false);
            let removed = match client.node(&self.manifest.node_name(number)).await {
                Ok(node) => node.state() == v1::NodeState::Removed,
                Err(error) if error.code != ErrorCode::NodeNotFound => return Err(error.into()),
                Err(_) if number >= after_last => break,
                Err(_) => continue,
            };
            if removed && let Some(disk) = self.disks.remove(&number) {
                let record = self.manifest.disks.remove(&number).unwrap_or_default();
                self.manifest.disks.insert(after_last, DiskRecord { removed: false, ..record });
                self.disks.insert(after_last, disk);
            }
            let lost = || DiskRecord { path: UNKNOWN_PATH.into(), ..DiskRecord::default() };
            self.manifest.disks.entry(number).or_insert_with(lost).removed = removed;
        }
        Ok(())
    }
}
