//! One run of `dfsctl cluster backup --content`. Under a lease it copies the state, lists the chunks, sends those that
//! the repository lacks, writes the snapshot, and prunes. Until the snapshot is written, it only adds objects.

use std::future::ready;

use dfs_client::{Client, ErrorCode};
use futures::TryStreamExt as _;

use super::chunk_list;
use super::fetch::{fetch_state, not_continued};
use super::lease::Lease;
use super::manifest::Backup;
use super::prune::{PruneTotals, prune};
use super::repository::{ObjectName as _, Repository};
use super::snapshot::{BackupKey, FORMAT, Snapshot};
use super::state::MetadataWriter;
use super::transfer::{ChunkOutcome, TransferTotals, transfer};
use tool_kit::merge_join::merge_join;
use tool_kit::{CliError, Reporter};

#[derive(Clone, Copy, Default)]
pub struct BackupOptions {
    /// Read what the repository has already, and send again what is damaged.
    pub verify: bool,
    /// Prune all but so many complete snapshots.
    pub keep_last: Option<u16>,
}

/// A run that has written its snapshot.
pub struct BackupReport {
    pub snapshot: String,
    pub state: Backup,
    /// The bytes of the state that were new.
    pub fetched_bytes: u64,
    pub chunks: u64,
    pub chunk_bytes: u64,
    pub sent_chunks: u64,
    pub sent_bytes: u64,
    pub missing_chunks: u64,
    pub pruned_snapshots: u64,
    pub pruned_chunks: u64,
}

struct BackupRun<'a> {
    options: BackupOptions,
    client: &'a Client,
    repository: &'a Repository,
    key: &'a BackupKey,
    lease: &'a Lease<'a>,
    reporter: &'a dyn Reporter,
}

pub async fn back_up(
    client: &Client,
    repository: &Repository,
    options: BackupOptions,
    reporter: &dyn Reporter,
) -> Result<BackupReport, CliError> {
    let key = &BackupKey::fetch(client, None).await?;
    let lease = &Lease::take(client, repository.id(), reporter).await?;
    let run = BackupRun { options, client, repository, key, lease, reporter };
    lease.hold_during(Box::pin(run.run())).await
}

impl BackupRun<'_> {
    async fn run(&self) -> Result<BackupReport, CliError> {
        let Self { repository, key, lease, .. } = *self;
        let (mut snapshot, fetched) = self.send_metadata().await?;
        let sent = self.send_chunks(&snapshot).await?;
        snapshot.missing_chunks = sent.missing;
        // The lease does not keep out another cluster.
        if let Some(last) = self.last().await?.filter(|last| !snapshot.state.may_replace(&last.state)) {
            return Err(not_continued(&repository.url(), &last.state));
        }
        lease.renew().await?;
        repository.put(&snapshot.name(), snapshot.encode(key)).await?;
        let pruned = match self.options.keep_last {
            Some(keep) if sent.missing == 0 => {
                prune(repository, key, lease, keep).await.map_err(|error| CliError {
                    message: format!(
                        "snapshot {} is complete, but pruning failed: {}",
                        snapshot.name().name(),
                        error.message
                    ),
                    ..error
                })?
            }
            _ => PruneTotals::default(),
        };
        Ok(BackupReport {
            snapshot: snapshot.name().name(),
            state: snapshot.state,
            fetched_bytes: fetched,
            chunks: snapshot.chunks,
            chunk_bytes: snapshot.chunk_bytes,
            sent_chunks: sent.chunks,
            sent_bytes: sent.bytes,
            missing_chunks: sent.missing,
            pruned_snapshots: pruned.snapshots,
            pruned_chunks: pruned.chunks,
        })
    }

    async fn last(&self) -> Result<Option<Snapshot>, CliError> {
        let Some(name) = self.repository.snapshots().await?.pop() else { return Ok(None) };
        self.repository.snapshot(&name, Some(self.key)).await.map(Some)
    }

    /// Sends the state and the list of its chunks. Also returns how many bytes of the state were new.
    async fn send_metadata(&self) -> Result<(Snapshot, u64), CliError> {
        let last = self.last().await?;
        let mut writer = MetadataWriter::open(self.repository, self.key, self.options.verify).await?;
        let have = match &last {
            Some(last) if last.key_id == self.key.id => writer.reuse(&last.pieces).await?,
            _ => Vec::new(),
        };
        let last = last.as_ref().map(|last| &last.state);
        let (state, fetched) =
            fetch_state(self.client, &mut writer, &self.repository.url(), last, &have, self.reporter).await?;
        let pieces = state.files.iter().filter_map(|file| writer.files.remove_entry(&file.blake3)).collect();
        let mut snapshot =
            Snapshot { format: FORMAT, state, key_id: self.key.id.clone(), pieces, ..Snapshot::default() };
        chunk_list::write(self.client, self.lease.position, &writer, &mut snapshot).await?;
        Ok((snapshot, fetched))
    }

    async fn send_chunks(&self, snapshot: &Snapshot) -> Result<TransferTotals, CliError> {
        let repository = self.repository;
        let jobs = merge_join(chunk_list::read(repository, &snapshot.chunk_list), repository.list())
            .try_filter_map(|(key, (wanted, stored))| {
                ready(Ok(wanted.map(|length| ((key, stored == wanted), length))))
            });
        let send = async |(key, is_listed)| {
            if is_listed && (!self.options.verify || repository.get(&key).await?.is_some()) {
                return Ok(ChunkOutcome::Present);
            }
            match self.client.read_sealed_chunk(key).await {
                Err(error) if error.code == ErrorCode::ChunkNotFound => {
                    Ok(ChunkOutcome::Missing(error.message))
                }
                sealed => repository.put(&key, sealed?).await.map(|()| ChunkOutcome::Copied),
            }
        };
        transfer(jobs, snapshot.chunk_bytes, self.reporter, send).await
    }
}
