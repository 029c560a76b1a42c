//! Erases from this member's files what its state does not have any more.
//!
//! A row that is replaced or deleted does not leave the disk at once. The log still has the command that wrote it, the
//! state's database has the old row in some table until that is merged with others, and exports share these
//! tables. For keys that is not good enough: after a rotation nothing may be left that the old master key opens, and a
//! deleted bucket's key must be gone within a bounded time.
//!
//! So each member does this by itself, whenever the state says that there is something to erase
//! (`metadata_core::query::to_erase`):
//!
//! 1. wait until no view sees the old rows;
//! 2. write the tables again that can have wrapped keys; they are few and small;
//! 3. make a snapshot, behind which the log can be cut, and remove those that are in transfer;
//! 4. cut the log up to the position in question, and write what is left of it again;
//! 5. note in the state's database how far it was erased. The leader asks for that with Hello.
//!
//! If it is interrupted, it begins again after the next start. The note names this raft id, so it does not count for a
//! member that gets this database as a snapshot.
//!
//! Owner: [`run`], one task per member.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::DISK_LOOK_MS;
use dfs_types::{DfsError, ErrorCode, Position};
use tokio::time::{Instant, sleep};

use crate::api::KeyReporter;
use crate::recovery::new_group::REPLACED;
use crate::storage::log_store::LogStore;
use crate::storage::open::DAMAGED;
use crate::storage::state_store::StateStore;
use crate::types::{Raft, RaftMetrics};

/// How long one step may wait for others before everything begins again.
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// How long a leader keeps its log for members that do not have it yet. Then they need a snapshot.
const FOR_OTHERS: Duration = Duration::from_secs(10);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// What this member tells others about its keys.
#[derive(Clone)]
pub struct OwnKeys {
    pub reporter: Option<Arc<dyn KeyReporter>>,
    pub state: Arc<StateStore>,
    pub data_dir: PathBuf,
}

impl OwnKeys {
    pub fn report(&self) -> v1::ServerKeys {
        let old = [DAMAGED, REPLACED].into_iter().filter(|folder| self.data_dir.join(folder).exists());
        v1::ServerKeys {
            // If the state cannot be read, nothing is known to be erased.
            erased_position: self.state.erased().unwrap_or_default().0,
            old_folders: old.map(str::to_owned).collect(),
            ..self.reporter.as_deref().map(KeyReporter::report).unwrap_or_default()
        }
    }
}

/// Erases what is due, as long as this member runs.
pub async fn run(raft: Raft, log: LogStore, state: Arc<StateStore>, delay: Duration) {
    // What was there to erase at the start may have waited for long already.
    let mut soon_since = Instant::now().checked_sub(delay);
    loop {
        sleep(Duration::from_millis(DISK_LOOK_MS)).await;
        let due = match due(&state, delay, &mut soon_since) {
            Ok(Some(due)) => due,
            Ok(None) => continue,
            Err(error) => {
                tracing::warn!(%error, "cannot read what is to be erased");
                continue;
            }
        };
        let began = Instant::now();
        match erase(&raft, &log, &state, due).await {
            Ok(()) => {
                tracing::info!(
                    position = due.0,
                    millis = began.elapsed().as_millis() as u64,
                    "old keys erased from the log and from older files"
                );
            }
            Err(error) => tracing::warn!(%error, position = due.0, "old keys are not erased yet"),
        }
    }
}

/// Up to where something has to be erased now. `soon_since` remembers since when something waits that has time.
fn due(
    state: &StateStore,
    delay: Duration,
    soon_since: &mut Option<Instant>,
) -> Result<Option<Position>, DfsError> {
    let (wanted, erased) = (state.to_erase()?, state.erased().map_err(io)?);
    let waits = wanted.soon > erased;
    let over = waits && soon_since.get_or_insert_with(Instant::now).elapsed() >= delay;
    if !waits {
        *soon_since = None;
    }
    // If one of the two is due, both are done with it.
    let all = wanted.now.max(wanted.soon);
    Ok((over || wanted.now > erased).then_some(all))
}

fn late(what: &str) -> DfsError {
    DfsError::new(ErrorCode::Timeout, format!("waited too long for {what}"))
}

fn io(error: impl std::fmt::Display) -> DfsError {
    DfsError::new(ErrorCode::Io, error.to_string())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DfsError> + Send + 'static,
) -> Result<T, DfsError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(DfsError::new(ErrorCode::Internal, panic.to_string())))
}

async fn erase(raft: &Raft, log: &LogStore, state: &Arc<StateStore>, upto: Position) -> Result<(), DfsError> {
    let stopped =
        |error: openraft::error::Fatal<u64>| DfsError::new(ErrorCode::Unavailable, error.to_string());
    let limit = Instant::now() + STEP_LIMIT;
    let old = state.old_rows();
    while !old.are_unseen().map_err(io)? {
        if Instant::now() > limit {
            return Err(late("somebody who still reads an old state"));
        }
        sleep(LOOK_AGAIN).await;
    }
    let old = blocking(move || old.rewrite().map_err(io)).await?;

    let index = |id: Option<crate::types::LogId>| id.map_or(0, |id| id.index);
    let last = upto.log_index();
    let limit = Instant::now() + STEP_LIMIT;
    while index(raft.metrics().borrow().snapshot) < last {
        if Instant::now() > limit {
            return Err(late("a new snapshot"));
        }
        raft.trigger().snapshot().await.map_err(stopped)?;
        sleep(LOOK_AGAIN).await;
    }

    let store = Arc::clone(state);
    blocking(move || store.exports.remove(|_| true).and_then(|()| store.clear_staging(u64::MAX)).map_err(io))
        .await?;

    let began = Instant::now();
    while !others_have(&raft.metrics().borrow(), last) && began.elapsed() < FOR_OTHERS {
        sleep(LOOK_AGAIN).await;
    }
    let limit = Instant::now() + STEP_LIMIT;
    while index(log.bounds().purged) < last {
        if Instant::now() > limit {
            return Err(late("the log to be cut"));
        }
        raft.trigger().purge_log(last).await.map_err(stopped)?;
        sleep(LOOK_AGAIN).await;
    }
    let log = log.clone();
    blocking(move || {
        log.rewrite().map_err(io)?;
        old.note_erased(upto).map_err(io)
    })
    .await
}

/// Whether all other members have the log up to this index; true for a member that does not lead.
fn others_have(metrics: &RaftMetrics, index: u64) -> bool {
    let Some(confirmed) = &metrics.replication else { return true };
    let mut others = confirmed.iter().filter(|(raft_id, _)| **raft_id != metrics.id);
    others.all(|(_, last)| last.is_some_and(|last| last.index >= index))
}
