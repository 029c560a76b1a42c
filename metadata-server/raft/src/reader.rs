//! Linearizable reads. All reads that wait share the next round, and there is one round at a time. A round asks a
//! quorum whether this server still leads (`read_index.rs`), and then waits until the state has applied
//! everything that was committed by then. All reads of the round get the same view. No read joins a round that has begun.
//!
//! A member that is alone is its own quorum. While no write is under way, its reads need no round.

use std::sync::Arc;
use std::time::Duration;

use dfs_types::limits::MAX_WAITING_COMMANDS;
use dfs_types::{DfsError, ErrorCode};
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LogIdOptionExt, ReadPolicy};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use super::lead::{Lead, LeadCache};
use super::proposer::not_leader;
use super::read_index::ReadIndex;
use super::storage::state_store::{Progress, StateStore};
use super::types::{LogId, Raft};
use crate::kv::StateView;

/// Time until the next round if no majority answered.
const RETRY: Duration = Duration::from_millis(20);

struct Waiting {
    deadline: Instant,
    answer: oneshot::Sender<Result<StateView, DfsError>>,
}

/// The asking side. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    queue: mpsc::Sender<Waiting>,
    lead: Arc<LeadCache>,
    state: Arc<StateStore>,
}

fn no_majority() -> DfsError {
    DfsError::new(ErrorCode::Unavailable, "no majority of the members confirmed that this server leads")
}

impl Reader {
    /// The handle, and the task to run.
    pub fn new(
        raft: Raft,
        lead: Arc<LeadCache>,
        read_index: ReadIndex,
        state: Arc<StateStore>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (queue, waiting) = mpsc::channel(MAX_WAITING_COMMANDS);
        (Self { queue, lead, state: Arc::clone(&state) }, rounds(raft, read_index, state, waiting))
    }

    pub async fn read(&self, deadline: Instant) -> Result<StateView, DfsError> {
        if self.needs_no_round() {
            return view(&self.state);
        }
        let (answer, answered) = oneshot::channel();
        self.queue.try_send(Waiting { deadline, answer }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => DfsError::new(ErrorCode::Overloaded, "too many reads wait"),
            mpsc::error::TrySendError::Closed(_) => not_leader(),
        })?;
        match timeout_at(deadline, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(not_leader()),
            Err(_) => Err(no_majority()),
        }
    }

    fn needs_no_round(&self) -> bool {
        let Some(lead) = self.lead.unchanged().filter(Lead::is_alone) else { return false };
        let progress: Progress = *self.state.progress().borrow();
        progress.goes_on() && progress.applied.next_index() > lead.committed.index
    }
}

async fn rounds(
    raft: Raft,
    mut read_index: ReadIndex,
    state: Arc<StateStore>,
    mut queue: mpsc::Receiver<Waiting>,
) {
    let mut waiting: Vec<Waiting> = Vec::new();
    loop {
        if waiting.is_empty() {
            match queue.recv().await {
                Some(first) => waiting.push(first),
                None => return,
            }
        }
        // All reads that are in the queue by now share this round.
        while waiting.len() < MAX_WAITING_COMMANDS
            && let Ok(next) = queue.try_recv()
        {
            waiting.push(next);
        }
        let index = match read_index.confirm().await {
            Some(index) => Ok(Some(index)),
            None => raft.get_read_log_id(ReadPolicy::ReadIndex).await.map(|(read, _)| Some(*read.log_id())),
        };
        match index {
            Ok(index) => {
                let answer = view_at(&state, index, &waiting).await;
                for reader in waiting.drain(..) {
                    // A receiver that is gone has given up.
                    let _ = reader.answer.send(answer.clone());
                }
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                let now = Instant::now();
                waiting.retain(|reader| reader.deadline > now && !reader.answer.is_closed());
                sleep(RETRY).await;
            }
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) | RaftError::Fatal(_)) => {
                for reader in waiting.drain(..) {
                    let _ = reader.answer.send(Err(not_leader()));
                }
            }
        }
    }
}

async fn view_at(
    state: &StateStore,
    index: Option<LogId>,
    waiting: &[Waiting],
) -> Result<StateView, DfsError> {
    let latest = waiting.iter().map(|reader| reader.deadline).max().unwrap_or_else(Instant::now);
    let mut progress = state.progress();
    let reached = progress
        .wait_for(|progress| !progress.goes_on() || progress.applied.next_index() >= index.next_index());
    match timeout_at(latest, reached).await {
        Ok(Ok(progress)) if progress.goes_on() => {}
        Ok(_) => return Err(not_leader()),
        Err(_) => return Err(no_majority()),
    }
    view(state)
}

fn view(state: &StateStore) -> Result<StateView, DfsError> {
    state.view().map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))
}
