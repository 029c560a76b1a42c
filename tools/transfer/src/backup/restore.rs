//! Reads a content backup: its snapshots, the state of one of them, and the chunks that the cluster has lost.

use bytes::Bytes;
use dfs_client::Client;
use dfs_types::ids::from_hex;
use futures::stream::{self, LocalBoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;

use super::manifest::StateFile;
use super::repository::{ObjectName as _, Repository};
use super::snapshot::{BackupKey, Snapshot, SnapshotName};
use super::state::read_piece;
use super::transfer::{CONCURRENT_REQUESTS, ChunkOutcome, transfer};
use tool_kit::{CliError, Exit, Reporter};

/// A snapshot whose MAC is checked, with its key.
pub struct OpenSnapshot<'a> {
    repository: &'a Repository,
    key: BackupKey,
    pub(super) snapshot: Snapshot,
}

impl<'a> OpenSnapshot<'a> {
    /// The one with this name, or the newest.
    pub async fn open(
        repository: &'a Repository,
        name: Option<&str>,
        client: &Client,
    ) -> Result<Self, CliError> {
        let names = existing_snapshots(repository).await?;
        let found = names
            .iter()
            .rfind(|known| name.is_none_or(|name| name.trim() == known.name()))
            .ok_or_else(|| {
                not_found(format!("{} has no snapshot {:?}", repository.url(), name.unwrap_or_default()))
                    .with_hint("--list shows the snapshots")
            })?;
        let key = BackupKey::fetch(client, from_hex(&repository.snapshot(found, None).await?.key_id)).await?;
        let snapshot = repository.snapshot(found, Some(&key)).await?;
        if snapshot.key_id != key.id {
            return Err(repository.damaged(found));
        }
        Ok(Self { repository, key, snapshot })
    }

    pub fn read(&self, file: &StateFile) -> LocalBoxStream<'_, Result<Bytes, CliError>> {
        let pieces = stream::iter(self.snapshot.pieces.get(&file.blake3).into_iter().flatten());
        pieces.map(|piece| read_piece(self.repository, &self.key, *piece)).buffered(2).boxed_local()
    }
}

fn not_found(message: String) -> CliError {
    CliError { exit: Exit::NotFound, ..CliError::failed(message) }
}

async fn existing_snapshots(repository: &Repository) -> Result<Vec<SnapshotName>, CliError> {
    let names = repository.snapshots().await?;
    if names.is_empty() {
        return Err(not_found(format!("{} holds no backup", repository.url()))
            .with_hint("name the same bucket and prefix as for the backup"));
    }
    Ok(names)
}

#[derive(Serialize)]
pub struct SnapshotSummary {
    pub name: String,
    pub taken: String,
    pub files: u64,
    pub chunks: u64,
    pub chunk_bytes: u64,
    pub missing_chunks: u64,
    pub master_key_id: String,
}

pub async fn list_snapshots(
    repository: &Repository,
    reporter: &dyn Reporter,
) -> Result<Vec<SnapshotSummary>, CliError> {
    let names = existing_snapshots(repository).await?;
    let mut snapshots =
        stream::iter(&names).map(|name| repository.snapshot(name, None)).buffered(CONCURRENT_REQUESTS);
    let mut summaries = Vec::new();
    while let Some(snapshot) = snapshots.next().await {
        let snapshot = match snapshot {
            Err(error) if error.exit == Exit::Integrity => {
                reporter.warning(&error.message);
                continue;
            }
            snapshot => snapshot?,
        };
        let name = snapshot.name().name();
        let Snapshot { state, key_id, chunks, chunk_bytes, missing_chunks, .. } = snapshot;
        let (taken, files) = (state.taken, state.user_files);
        summaries.push(SnapshotSummary {
            name,
            taken,
            files,
            chunks,
            chunk_bytes,
            missing_chunks,
            master_key_id: key_id,
        });
    }
    Ok(summaries)
}

pub struct RestoreReport {
    pub restored_chunks: u64,
    pub restored_bytes: u64,
    pub missing_chunks: u64,
}

/// Puts back every chunk that the cluster has lost.
pub async fn restore_chunks(
    repository: &Repository,
    client: &Client,
    reporter: &dyn Reporter,
) -> Result<RestoreReport, CliError> {
    existing_snapshots(repository).await?;
    let restore = async |key| {
        let Some(sealed) = repository.get(&key).await? else {
            return Ok(ChunkOutcome::Missing(repository.damaged(&key).message));
        };
        client.restore_chunk(key, sealed).await?;
        Ok(ChunkOutcome::Copied)
    };
    let restored = transfer(client.lost_chunks().err_into(), 0, reporter, restore).await?;
    Ok(RestoreReport {
        restored_chunks: restored.chunks,
        restored_bytes: restored.bytes,
        missing_chunks: restored.missing,
    })
}
