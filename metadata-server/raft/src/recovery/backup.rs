//! Copies the whole state for a backup, and makes a new group out of a backup.
//!
//! The copy is a checkpoint, like a snapshot for a new member. It consists of hard links to tables that never change,
//! so it takes little room, and it is removed with its handle. Every block is read and checked before the first byte
//! is sent. The files are sent as they lie on the disk, so what is sealed there is sealed in the backup too.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::backup_part::Part;
use dfs_proto::v1::{BackupFile, BackupPart, SnapshotPart};
use dfs_types::limits::DATA_MESSAGE_BYTES;
use dfs_types::{DfsError, ErrorCode, Position};
use metadata_core::kv::KvRead;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::lost_majority::Recovered;
use super::new_group::{Founder, NewGroup, NewGroupError};
use crate::kv::{StateDb, StoreOptions};
use crate::members::hand_off::FOR_GOOD;
use crate::network::service::Local;
use crate::network::state_files::{STALL, receive_files};
use crate::storage::files;
use crate::storage::snapshot::SnapshotHandle;

/// A copy of the state at one moment.
pub struct StateCopy {
    handle: SnapshotHandle,
    /// The copy has everything up to this position.
    pub position: Position,
    pub total_bytes: u64,
}

/// Copies the state once it has everything up to `least`.
pub async fn copy(
    local: &Local,
    options: &StoreOptions,
    least: Position,
    deadline: Instant,
) -> Result<StateCopy, DfsError> {
    let mut progress = local.state.progress();
    let reached =
        progress.wait_for(|now| now.applied.is_some_and(|applied| applied.index >= least.log_index()));
    if !matches!(timeout_at(deadline, reached).await, Ok(Ok(_))) {
        let why = "this server is behind the others: ask another, or again later";
        return Err(DfsError::new(ErrorCode::Unavailable, why));
    }
    let failed = |error: &dyn std::fmt::Display| DfsError::new(ErrorCode::Io, error.to_string());
    let state = Arc::clone(&local.state);
    let made = tokio::task::spawn_blocking(move || {
        let (meta, handle) = state.checkpoint()?;
        let (_, total_bytes) = files::list(handle.path())?;
        Ok::<_, crate::storage::state_store::StateError>((meta, handle, total_bytes))
    });
    let (meta, handle, total_bytes) =
        made.await.map_err(|panic| failed(&panic))?.map_err(|error| failed(&error))?;
    verify(&handle, options).await.map_err(|error| failed(&error))?;
    let position = meta.last_log_id.map_or(Position::ZERO, |id| Position::new(id.index, u16::MAX));
    Ok(StateCopy { handle, position, total_bytes })
}

/// Compares every checksum. A large state takes minutes, so this ends when the caller stops waiting.
async fn verify(copy: &SnapshotHandle, options: &StoreOptions) -> io::Result<()> {
    let (copy, options) = (copy.clone(), options.clone());
    let given_up = CancellationToken::new();
    let _waiting = given_up.clone().drop_guard();
    let looked = move || {
        let read = StateDb::open_read_only(copy.path(), &options)
            .and_then(|db| db.verify(|| given_up.is_cancelled()));
        read.inspect_err(|error| options.damage.note(error))
    };
    tokio::task::spawn_blocking(looked).await?.map_err(io::Error::other)
}

impl StateCopy {
    /// Sends every file, without the content of those whose hash `have` knows. Ends early if nobody takes them. Blocks.
    pub fn send(
        &self,
        have: impl Fn(&[u8]) -> bool,
        parts: &mpsc::Sender<Result<BackupPart, Status>>,
    ) -> io::Result<()> {
        let runtime = tokio::runtime::Handle::current();
        // The copy keeps old tables on the disk, so a caller that takes nothing more must not hold it for ever.
        let send = |part| {
            let sent = parts.send(Ok(BackupPart { part: Some(part) }));
            matches!(runtime.block_on(async { timeout(STALL, sent).await }), Ok(Ok(())))
        };
        for (name, path) in files::list(self.handle.path())?.0 {
            let (length, hash) = files::hash(&path)?;
            let (blake3, omitted) = (hash.as_bytes().to_vec().into(), have(hash.as_bytes()));
            if !send(Part::File(BackupFile { name, length, blake3, omitted })) {
                return Ok(());
            }
            let mut left = if omitted { 0 } else { length };
            let mut file = File::open(&path)?;
            while left > 0 {
                let mut data = vec![0; left.min(DATA_MESSAGE_BYTES as u64) as usize];
                file.read_exact(&mut data)?;
                left -= data.len() as u64;
                if !send(Part::Data(data.into())) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// The files of a backup, complete and checked.
pub struct ReceivedBackup(SnapshotHandle);

pub async fn receive(
    local: &Local,
    total_bytes: u64,
    stream: &mut Streaming<SnapshotPart>,
) -> Result<ReceivedBackup, DfsError> {
    if let Some(room) = local.space.room()
        && room.free < total_bytes.saturating_add(room.reserve)
    {
        let why = format!("the backup has {total_bytes} bytes, and the disk has {} free", room.free);
        return Err(DfsError::new(ErrorCode::NoSpace, why));
    }
    let received = receive_files(&local.state, total_bytes, stream).await;
    received.map(ReceivedBackup).map_err(|status| dfs_proto::status::from_status(&status))
}

/// Makes a group of this member alone out of the state of a backup. `accept` looks at the state, and returns the first
/// entry of the new history or refuses. `may_go` looks at the state that the backup replaces.
pub async fn restore(
    local: &Arc<Local>,
    received: ReceivedBackup,
    accept: impl FnOnce(&dyn KvRead) -> Result<v1::Entry, DfsError> + Send + 'static,
    may_go: impl FnOnce(&dyn KvRead) -> Result<(), DfsError> + Send + 'static,
    unix_ms: u64,
) -> Result<Recovered, DfsError> {
    // What was written from now on would be lost.
    local.leaving.set(FOR_GOOD);
    let restored = replace_state(Arc::clone(local), received, accept, may_go, unix_ms).await;
    if restored.is_err() {
        local.leaving.end(FOR_GOOD);
    }
    restored
}

async fn replace_state(
    local: Arc<Local>,
    ReceivedBackup(handle): ReceivedBackup,
    accept: impl FnOnce(&dyn KvRead) -> Result<v1::Entry, DfsError> + Send + 'static,
    may_go: impl FnOnce(&dyn KvRead) -> Result<(), DfsError> + Send + 'static,
    unix_ms: u64,
) -> Result<Recovered, DfsError> {
    let failed = |error: &dyn std::fmt::Display| DfsError::new(ErrorCode::Io, error.to_string());
    let made = tokio::task::spawn_blocking(move || {
        let founder = Founder::of(&local, unix_ms);
        let group = NewGroup::begin(&founder, |path| Ok(std::fs::rename(handle.path(), path)?))?;
        group
            .db()
            .verify(|| false)
            .map_err(crate::storage::state_store::StateError::from)
            .map_err(NewGroupError::from)?;
        let first = accept(group.db())?;
        // The last commands that this server took before may still be on their way into the state.
        let (last, mut progress) = (local.log.bounds().last, local.state.progress());
        let applied = progress.wait_for(|now| !now.goes_on() || now.applied >= last);
        drop(tokio::runtime::Handle::current().block_on(applied));
        may_go(&local.state.view().map_err(|error| failed(&error))?)?;
        Ok::<_, DfsError>(group.finish(&founder, local.state.machine(), &first)?.into())
    });
    made.await.map_err(|panic| DfsError::new(ErrorCode::Internal, panic.to_string()))?
}
