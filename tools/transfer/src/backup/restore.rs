//! Reads a content backup: its snapshots, the state of one of them, and the chunks that the cluster has lost.

use std::cell::Cell;

use bytes::Bytes;
use chunk_format::keys::Masters;
use dfs_client::{Client, ErrorCode};
use dfs_types::ChunkKey;
use dfs_types::ids::from_hex;
use futures::stream::{self, LocalBoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;

use super::chunk_list;
use super::fault::{FaultKind, FaultStreak, ObjectFault, in_context};
use super::losses::Losses;
use super::manifest::StateFile;
use super::repository::{ObjectName as _, Repository};
use super::snapshot::{BackupKey, MAX_UNREADABLE_SNAPSHOTS, Snapshot, SnapshotName};
use super::state::read_piece;
use super::transfer::{CONCURRENT_REQUESTS, ChunkOutcome, transfer};
use tool_kit::{CliError, Exit, Reporter};

const GIVES_NO_CHUNKS: &str =
    "the restore has stopped, because the S3 server gives none of the chunks that were tried";

/// A snapshot whose MAC is checked, with its key.
pub struct OpenSnapshot<'a> {
    pub(super) repository: &'a Repository,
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
        Self::open_with(repository, name, async |id: &str| BackupKey::fetch(client, from_hex(id)).await).await
    }

    /// The same with the master keys at hand, in place of a cluster.
    pub async fn open_offline(
        repository: &'a Repository,
        name: Option<&str>,
        masters: &Masters,
    ) -> Result<Self, CliError> {
        let key_of = async |id: &str| {
            let master = from_hex::<16>(id).and_then(|id| masters.with_id(&id));
            master.map(|master| BackupKey { id: id.to_owned(), secret: master.backup_key() }).ok_or_else(
                || {
                    let message =
                        format!("the master key file lacks the key {id:?}, which this snapshot needs");
                    CliError { exit: Exit::Denied, ..CliError::failed(message) }
                        .with_hint("`dfsctl key ls FILE` shows the ids")
                },
            )
        };
        Self::open_with(repository, name, key_of).await
    }

    async fn open_with(
        repository: &'a Repository,
        name: Option<&str>,
        key_of: impl AsyncFnOnce(&str) -> Result<BackupKey, CliError>,
    ) -> Result<Self, CliError> {
        let names = existing_snapshots(repository).await?;
        let found = names
            .iter()
            .rfind(|known| name.is_none_or(|name| name.trim() == known.name()))
            .ok_or_else(|| {
                not_found(format!("{} has no snapshot {:?}", repository.url(), name.unwrap_or_default()))
                    .with_hint("--list shows the snapshots")
            })?;
        let unreadable = |fault: ObjectFault| {
            fault
                .error
                .with_hint("other snapshots do not need it: --list shows them, and --snapshot restores one")
        };
        let unchecked = repository.snapshot(found, None).await?.map_err(unreadable)?;
        let key = key_of(&unchecked.key_id).await?;
        let snapshot = repository.snapshot(found, Some(&key)).await?.map_err(unreadable)?;
        if snapshot.key_id != key.id {
            return Err(unreadable(repository.damaged(found)));
        }
        Ok(Self { repository, key, snapshot })
    }

    /// How many chunks its backup could not copy.
    pub fn missing_chunks(&self) -> u64 {
        self.snapshot.missing_chunks
    }

    pub fn read(&self, file: &StateFile) -> LocalBoxStream<'_, Result<Bytes, CliError>> {
        let pieces = stream::iter(self.snapshot.pieces.get(&file.blake3).into_iter().flatten());
        let with_hint = |error: CliError| {
            if error.hint.is_some() {
                return error;
            }
            error.with_hint(
                "another snapshot may not need this object: --list shows them, and --snapshot restores one",
            )
        };
        pieces
            .map(|piece| read_piece(self.repository, &self.key, *piece))
            .buffered(2)
            .map_err(with_hint)
            .boxed_local()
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

#[derive(Default, Serialize)]
pub struct SnapshotList {
    pub snapshots: Vec<SnapshotSummary>,
    /// The names of the others.
    pub unreadable: Vec<String>,
}

pub async fn list_snapshots(
    repository: &Repository,
    reporter: &dyn Reporter,
) -> Result<SnapshotList, CliError> {
    let names = existing_snapshots(repository).await?;
    let mut snapshots = stream::iter(&names)
        .map(|name| async move { (name.name(), repository.snapshot(name, None).await) })
        .buffered(CONCURRENT_REQUESTS);
    let mut list = SnapshotList::default();
    while let Some((name, snapshot)) = snapshots.next().await {
        match snapshot? {
            Ok(Snapshot { state, key_id, chunks, chunk_bytes, missing_chunks, .. }) => {
                let (taken, files, master_key_id) = (state.taken, state.user_files, key_id);
                list.snapshots.push(SnapshotSummary {
                    name,
                    taken,
                    files,
                    chunks,
                    chunk_bytes,
                    missing_chunks,
                    master_key_id,
                });
            }
            Err(fault) => {
                reporter.warning(&fault.error.message);
                list.unreadable.push(name);
            }
        }
    }
    Ok(list)
}

#[derive(Serialize)]
pub struct RestoreReport {
    pub restored_chunks: u64,
    pub restored_bytes: u64,
    /// The missing chunks that the server refused or failed to give. They may be whole.
    pub unreadable_chunks: u64,
    #[serde(flatten)]
    pub losses: Losses,
}

/// Puts back every chunk that the cluster has lost and the repository gives.
///
/// No number of bad chunks ends it by itself: a repeated run meets just those first, and would never get past them.
pub async fn restore_chunks(
    repository: &Repository,
    client: &Client,
    reporter: &dyn Reporter,
) -> Result<RestoreReport, CliError> {
    existing_snapshots(repository).await?;
    let (streak, unreadable, last_error) = (FaultStreak::default(), Cell::new(0_u64), Cell::new(None));
    let restore = async |key: ChunkKey| -> Result<ChunkOutcome, CliError> {
        let fault = match repository.get(&key).await? {
            Ok(sealed) => {
                streak.reset();
                return match client.restore_chunk(key, sealed).await {
                    Ok(()) => Ok(ChunkOutcome::Copied),
                    // Its files were purged meanwhile.
                    Err(error) if error.code == ErrorCode::ChunkNotFound => Ok(ChunkOutcome::Present),
                    Err(error) => Err(error.into()),
                };
            }
            Err(fault) => fault,
        };
        // Only these faults are slow enough to make a run hopeless.
        if fault.kind == FaultKind::Failing && streak.add() && !gives_chunks(repository).await? {
            return Err(in_context(GIVES_NO_CHUNKS, fault.error));
        }
        let why = fault.error.message.clone();
        if fault.kind != FaultKind::Damaged {
            unreadable.set(unreadable.get() + 1);
            last_error.set(Some(fault.error));
        }
        Ok(ChunkOutcome::missing(key, why))
    };
    let mut restored = transfer(client.lost_chunks().err_into(), 0, reporter, restore).await?;
    if restored.losses.missing_chunks > 0 {
        // No file is called lost because the server has gone or the key was revoked.
        existing_snapshots(repository).await?;
        if let Some(error) = last_error.take()
            && restored.chunks == 0
            && unreadable.get() > 1
            && !gives_chunks(repository).await?
        {
            return Err(in_context(GIVES_NO_CHUNKS, error));
        }
        restored.losses.find_files(client, reporter).await;
    }
    Ok(RestoreReport {
        restored_chunks: restored.chunks,
        restored_bytes: restored.bytes,
        unreadable_chunks: unreadable.get(),
        losses: restored.losses,
    })
}

/// False if no recent snapshot can be read, or no chunk of a sample from the newest that can.
async fn gives_chunks(repository: &Repository) -> Result<bool, CliError> {
    for name in repository.snapshots().await?.iter().rev().take(MAX_UNREADABLE_SNAPSHOTS) {
        let Ok(snapshot) = repository.snapshot(name, None).await? else { continue };
        let keys = chunk_list::sample(repository, &snapshot.chunk_list, CONCURRENT_REQUESTS).await?;
        let mut reads =
            stream::iter(&keys).map(|key| repository.get(key)).buffer_unordered(CONCURRENT_REQUESTS);
        while let Some(read) = reads.try_next().await? {
            if read.is_ok() {
                return Ok(true);
            }
        }
        // An empty sample proves nothing.
        return Ok(keys.is_empty());
    }
    Ok(false)
}
