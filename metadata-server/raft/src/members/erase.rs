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
//! 3. make a snapshot, behind which the log can be cut, and remove the exports that can have the keys;
//! 4. cut the log up to the position in question, and write what is left of it again;
//! 5. note in the state's database how far it was erased. The leader asks for that with Hello.
//!
//! Steps 3 and 4 would make a member that catches up begin again. So an export is made from tables that were written again
//! first, and buckets that are deleted later wait for that member, at most [`MAX_ERASE_POSTPONEMENT_MS`]. A rotation does not wait.
//!
//! If it is interrupted, it begins again after the next start. The note names this raft id, so it does not count for a
//! member that gets this database as a snapshot.
//!
//! Owner: [`run`], one task per member.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{DISK_LOOK_MS, MAX_ERASE_POSTPONEMENT_MS};
use dfs_types::{Clock as _, DfsError, ErrorCode, Position, SystemClock};
use metadata_core::query::ToErase;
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
/// The largest step back of the wall clock that counts as a correction.
const CLOCK_STEP_MS: u64 = 10_000;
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
        let began = Instant::now();
        let due = match due(&state, delay, &mut soon_since).await {
            Ok(Some(due)) => due,
            Ok(None) => continue,
            Err(error) => {
                tracing::warn!(%error, "cannot read what is to be erased");
                continue;
            }
        };
        match erase(&raft, &log, &state, due.upto).await {
            Ok(()) => {
                // If all that waited is erased, later deletions have their own time.
                if due.is_all {
                    soon_since = Some(began);
                }
                tracing::info!(
                    position = due.upto.0,
                    millis = began.elapsed().as_millis() as u64,
                    "old keys erased from the log and from older files"
                );
            }
            Err(error) => tracing::warn!(%error, position = due.upto.0, "old keys are not erased yet"),
        }
    }
}

/// An erasure that is due.
#[derive(PartialEq, Eq, Debug)]
struct Erasure {
    upto: Position,
    /// False: later deletions wait for a member that catches up.
    is_all: bool,
}

#[derive(PartialEq, Eq, Debug)]
enum Decision {
    Wait,
    Erase(Erasure),
    /// Due, but not before a member has caught up or its time is over.
    Postpone(Erasure),
}

/// What decides about the next erasure.
#[derive(Clone, Copy)]
struct Backlog {
    wanted: ToErase,
    erased: Position,
    /// Deleted keys have waited for their delay.
    is_over: bool,
    ceiling: Option<Position>,
    has_export: bool,
}

impl Backlog {
    fn decide(self) -> Decision {
        let Self { wanted, erased, is_over, ceiling, has_export } = self;
        // If one of the two is due, both are done with it.
        let all = Erasure { upto: wanted.now.max(wanted.soon), is_all: true };
        // The leader's ceiling may be a deletion that is not applied here yet.
        match ceiling.map(|ceiling| ceiling.min(all.upto)) {
            _ if wanted.now > erased => Decision::Erase(all),
            _ if wanted.soon <= erased => Decision::Wait,
            // The source of a transfer does this at once, because after a restart it does not know the ceiling.
            Some(upto) if upto > erased && (is_over || has_export) => {
                Decision::Erase(Erasure { upto, is_all: upto >= all.upto })
            }
            _ if !is_over => Decision::Wait,
            Some(_) => Decision::Postpone(all),
            None => Decision::Erase(all),
        }
    }
}

/// What has to be erased now. `soon_since` remembers since when something waits that has time.
async fn due(
    state: &Arc<StateStore>,
    delay: Duration,
    soon_since: &mut Option<Instant>,
) -> Result<Option<Erasure>, DfsError> {
    let (wanted, erased) = (state.to_erase()?, state.erased().map_err(io)?);
    let waits = wanted.soon > erased;
    let is_over = waits && soon_since.get_or_insert_with(Instant::now).elapsed() >= delay;
    if !waits {
        *soon_since = None;
    }
    let (ceiling, has_export) = (state.erase_ceiling(), !state.exports.all().is_empty());
    let postponed = match (Backlog { wanted, erased, is_over, ceiling, has_export }).decide() {
        Decision::Wait => return Ok(None),
        Decision::Erase(erasure) => return Ok(Some(erasure)),
        Decision::Postpone(erasure) => erasure,
    };
    let now = SystemClock::new().unix_millis();
    let Some(since) = state.erasure_postponed_since().map_err(io)? else {
        tracing::info!("keys of deleted buckets are erased when a member has caught up, and within a day");
        let state = Arc::clone(state);
        return blocking(move || state.note_erasure_postponed(now).map_err(io)).await.map(|()| None);
    };
    Ok(has_waited_enough(since, now).then_some(postponed))
}

/// A clock that went back by more than a correction ends the wait too.
fn has_waited_enough(since_unix_ms: u64, unix_ms: u64) -> bool {
    unix_ms >= since_unix_ms.saturating_add(MAX_ERASE_POSTPONEMENT_MS)
        || since_unix_ms.saturating_sub(unix_ms) > CLOCK_STEP_MS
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
    let stopped = |error: crate::types::Fatal| DfsError::new(ErrorCode::Unavailable, error.to_string());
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
    blocking(move || {
        store.exports.remove(|export| export.erased < upto).map_err(io)?;
        // A later snapshot that this member fetches was made without the deleted keys.
        let is_rotation = store.to_erase()?.now > store.erased().map_err(io)?;
        store.clear_staging(if is_rotation { u64::MAX } else { last }).map_err(io)
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    fn erasure(upto: u64, is_all: bool) -> Erasure {
        Erasure { upto: Position(upto), is_all }
    }

    #[test]
    fn only_deletions_during_a_transfer_wait_for_it() {
        let wanted = ToErase { now: Position(1), soon: Position(9) };
        let idle = Backlog { wanted, erased: Position(2), is_over: true, ceiling: None, has_export: false };
        assert_eq!(idle.decide(), Decision::Erase(erasure(9, true)));
        assert_eq!(Backlog { is_over: false, ..idle }.decide(), Decision::Wait);

        let held = Backlog { ceiling: Some(Position(5)), ..idle };
        assert_eq!(held.decide(), Decision::Erase(erasure(5, false)));
        assert_eq!(Backlog { is_over: false, ..held }.decide(), Decision::Wait);
        assert_eq!(
            Backlog { is_over: false, has_export: true, ..held }.decide(),
            Decision::Erase(erasure(5, false))
        );
        assert_eq!(Backlog { erased: Position(5), ..held }.decide(), Decision::Postpone(erasure(9, true)));
        assert_eq!(Backlog { erased: Position(9), ..held }.decide(), Decision::Wait);

        assert_eq!(
            Backlog { ceiling: Some(Position(12)), ..idle }.decide(),
            Decision::Erase(erasure(9, true))
        );

        let rotated = ToErase { now: Position(7), ..wanted };
        assert_eq!(
            Backlog { wanted: rotated, is_over: false, ..held }.decide(),
            Decision::Erase(erasure(9, true))
        );
    }

    #[test]
    fn an_erasure_waits_for_at_most_a_day() {
        let (since, day) = (1_000_000, 86_400_000);
        let times = [0, since - 1, since, since + day - 1, since + day];
        assert_eq!(times.map(|now| has_waited_enough(since, now)), [true, false, false, false, true]);
    }
}
