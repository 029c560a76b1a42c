//! Packs all commands that wait into one log entry, because each entry costs a message and a batch of the state. Only
//! few entries are under way at once, so that commands gather meanwhile. Each caller gets the result of its own
//! command. Near the index at which a recovery would begin, entries are paced (`recovery/index_line.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use dfs_proto::v1;
use dfs_types::limits::{
    MAX_COMMAND_BYTES, MAX_COMMANDS_PER_ENTRY, MAX_ENTRIES_IN_FLIGHT, MAX_ENTRY_BYTES, MAX_WAITING_BYTES,
    MAX_WAITING_COMMANDS,
};
use dfs_types::{DfsError, ErrorCode};
use openraft::ServerState;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::ProgressResponder;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::members::hand_off::Leaving;
use super::members::wall_clocks::WallClocks;
use super::recovery::index_line::EntryPacer;
use super::types::{EntryData, Raft, Results, TypeConfig};

/// Entries that are proposed and not applied yet. While one is being synced, the next one is on its way.
/// More than two would only make entries smaller.
const ENTRIES_UNDER_WAY: usize = 2;
const _: () = assert!(ENTRIES_UNDER_WAY <= MAX_ENTRIES_IN_FLIGHT);
/// Bytes of an entry beside its commands, and of each command beside its own encoding.
const ENTRY_OVERHEAD: usize = 16;
const COMMAND_OVERHEAD: usize = 8;
const ENTRY_FORMAT: u32 = metadata_core::apply::ENTRY_FORMAT;

/// The stages of a waiting command.
const WAITING: u8 = 0;
const TAKEN: u8 = 1;
const GIVEN_UP: u8 = 2;

type Answer = Result<v1::CommandResult, DfsError>;

struct Waiting {
    command: v1::Command,
    bytes: usize,
    stage: Arc<AtomicU8>,
    answer: oneshot::Sender<Answer>,
}

/// The proposing side. Cheap to clone.
#[derive(Clone)]
pub struct Proposer {
    queue: mpsc::Sender<Waiting>,
    waiting: Arc<Backlog>,
    leaving: Leaving,
}

/// What waits for the log writer.
#[derive(Default)]
struct Backlog {
    commands: AtomicU64,
    bytes: AtomicU64,
}

impl Backlog {
    /// False if too many bytes wait already.
    fn enter(&self, bytes: usize) -> bool {
        if self.bytes.fetch_add(bytes as u64, Ordering::AcqRel) + bytes as u64 > MAX_WAITING_BYTES {
            self.bytes.fetch_sub(bytes as u64, Ordering::AcqRel);
            return false;
        }
        self.commands.fetch_add(1, Ordering::AcqRel);
        true
    }

    fn leave(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes as u64, Ordering::AcqRel);
        self.commands.fetch_sub(1, Ordering::AcqRel);
    }
}

pub fn not_leader() -> DfsError {
    DfsError::new(ErrorCode::Unavailable, "this server does not lead the cluster")
}

fn unknown() -> DfsError {
    DfsError::new(
        ErrorCode::UnknownOutcome,
        "the write was proposed, but whether it was committed is not known: retry with the same request id",
    )
}

impl Proposer {
    /// The handle, and the task to run.
    pub fn new(
        raft: Raft,
        leaving: Leaving,
        clocks: WallClocks,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (queue, commands) = mpsc::channel(MAX_WAITING_COMMANDS);
        let waiting = Arc::new(Backlog::default());
        let writing = write(raft, commands, Arc::clone(&waiting), leaving.clone(), clocks);
        (Self { queue, waiting, leaving }, writing)
    }

    pub fn waiting(&self) -> u64 {
        self.waiting.commands.load(Ordering::Relaxed)
    }

    pub fn waiting_bytes(&self) -> u64 {
        self.waiting.bytes.load(Ordering::Relaxed)
    }

    /// Commands reach the log in the order of these calls. Nobody can take this one back.
    pub fn submit(&self, command: v1::Command) -> Result<impl Future<Output = Answer> + use<>, DfsError> {
        let (_, answered) = self.enqueue(command)?;
        Ok(async { answered.await.unwrap_or_else(|_| Err(unknown())) })
    }

    fn enqueue(&self, command: v1::Command) -> Result<(Arc<AtomicU8>, oneshot::Receiver<Answer>), DfsError> {
        let bytes = command.encoded_len();
        if bytes > MAX_COMMAND_BYTES {
            return Err(DfsError::new(
                ErrorCode::LimitExceeded,
                format!("the command has {bytes} bytes, at most {MAX_COMMAND_BYTES} are allowed"),
            ));
        }
        if self.leaving.is_set() {
            return Err(not_leader());
        }
        let overloaded = || DfsError::new(ErrorCode::Overloaded, "too many commands wait for the log");
        if !self.waiting.enter(bytes) {
            return Err(overloaded());
        }
        let stage = Arc::new(AtomicU8::new(WAITING));
        let (answer, answered) = oneshot::channel();
        let queued = self.queue.try_send(Waiting { command, bytes, stage: Arc::clone(&stage), answer });
        if let Err(error) = queued {
            self.waiting.leave(bytes);
            return Err(match error {
                mpsc::error::TrySendError::Full(_) => overloaded(),
                mpsc::error::TrySendError::Closed(_) => not_leader(),
            });
        }
        Ok((stage, answered))
    }

    pub async fn propose(&self, command: v1::Command, deadline: Instant) -> Answer {
        let (stage, answered) = self.enqueue(command)?;
        // This also works when the future is dropped: a command that nobody waits for is not proposed.
        let give_up = GiveUp(Arc::clone(&stage));
        match timeout_at(deadline, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) if stage.load(Ordering::Acquire) == WAITING => Err(not_leader()),
            Ok(Err(_)) => Err(unknown()),
            Err(_) if give_up.now() => {
                Err(DfsError::new(ErrorCode::Timeout, "the deadline passed before the write was proposed"))
            }
            Err(_) => Err(unknown()),
        }
    }
}

struct GiveUp(Arc<AtomicU8>);

impl GiveUp {
    /// True if the command was still waiting. It will never be proposed then.
    fn now(&self) -> bool {
        self.0.compare_exchange(WAITING, GIVEN_UP, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

impl Drop for GiveUp {
    fn drop(&mut self) {
        self.now();
    }
}

async fn write(
    raft: Raft,
    mut commands: mpsc::Receiver<Waiting>,
    waiting: Arc<Backlog>,
    leaving: Leaving,
    clocks: WallClocks,
) {
    let under_way = Arc::new(Semaphore::new(ENTRIES_UNDER_WAY));
    let metrics = raft.metrics();
    let mut pacer = EntryPacer::default();
    let mut left_over: Option<Waiting> = None;
    loop {
        let first = match left_over.take() {
            Some(first) => first,
            None => match commands.recv().await {
                Some(first) => first,
                None => return,
            },
        };
        // While this waits, more commands gather.
        let Ok(permit) = Arc::clone(&under_way).acquire_owned().await else { return };
        let last_index = metrics.borrow().last_log_index.unwrap_or(0);
        // A leader whose clock is ahead must not see the line higher than the others do.
        pacer.wait(last_index, clocks.own().min(clocks.median().unwrap_or(u64::MAX))).await;
        let mut batch = Vec::new();
        let mut bytes = ENTRY_OVERHEAD;
        let mut next = Some(first);
        while let Some(command) = next {
            if batch.len() == MAX_COMMANDS_PER_ENTRY
                || bytes + command.bytes + COMMAND_OVERHEAD > MAX_ENTRY_BYTES
            {
                left_over = Some(command);
                break;
            }
            waiting.leave(command.bytes);
            let taken =
                command.stage.compare_exchange(WAITING, TAKEN, Ordering::AcqRel, Ordering::Acquire).is_ok();
            if taken {
                bytes += command.bytes + COMMAND_OVERHEAD;
                batch.push(command);
            }
            next = commands.try_recv().ok();
        }
        if batch.is_empty() {
            continue;
        }
        if leaving.is_set() || metrics.borrow().state != ServerState::Leader {
            for command in batch {
                // A receiver that is gone has given up.
                let _ = command.answer.send(Err(not_leader()));
            }
            continue;
        }
        propose_entry(&raft, batch, permit).await;
    }
}

async fn propose_entry(raft: &Raft, batch: Vec<Waiting>, permit: OwnedSemaphorePermit) {
    let mut answers = Vec::with_capacity(batch.len());
    let mut entry = v1::Entry { format: ENTRY_FORMAT, commands: Vec::with_capacity(batch.len()) };
    for waiting in batch {
        entry.commands.push(waiting.command);
        answers.push(waiting.answer);
    }
    let reached_log = Arc::new(AtomicBool::new(false));
    let data = EntryData::new(&entry, Arc::clone(&reached_log));
    // Awaited here, so that entries are proposed in the order in which they were packed.
    let (responder, response) = ProgressResponder::complete_only();
    let proposed = raft.client_write_ff(data, Some(responder)).await;
    tokio::spawn(async move {
        let failure = match proposed {
            Err(_) => not_leader(),
            Ok(()) => match response.await {
                Ok(Ok(done)) => {
                    answer_all(answers, done.data);
                    drop(permit);
                    return;
                }
                Ok(Err(error)) => refused(&error, reached_log.load(Ordering::Acquire)),
                // openraft stopped.
                Err(_) => unknown(),
            },
        };
        drop(permit);
        for answer in answers {
            let _ = answer.send(Err(failure.clone()));
        }
    });
}

/// If the entry was in the log when this server stopped leading, the next leader may still commit it.
fn refused(error: &ClientWriteError<TypeConfig>, reached_log: bool) -> DfsError {
    match error {
        _ if reached_log => unknown(),
        ClientWriteError::LogEntryDiscarded(_) => unknown(),
        ClientWriteError::ForwardToLeader(_) => not_leader(),
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
            DfsError::new(ErrorCode::Internal, error.to_string())
        }
    }
}

fn answer_all(answers: Vec<oneshot::Sender<Answer>>, results: Results) {
    // There is one result per command, or none at all if the entry was not applied here. Then its outcome is not known.
    for (answer, mut result) in answers.into_iter().zip(results.0) {
        let result = match result.error.take() {
            None => Ok(result),
            Some(error) => Err(DfsError::from(error)),
        };
        let _ = answer.send(result);
    }
}

/// The error of a change of the membership.
pub fn membership_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> DfsError {
    use openraft::errors::ChangeMembershipError as C;
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => not_leader(),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            C::InProgress(_) => {
                DfsError::new(ErrorCode::FailedPrecondition, "another membership change is under way")
            }
            C::EmptyMembership(_) => {
                DfsError::new(ErrorCode::FailedPrecondition, "the last member cannot be removed")
            }
            C::UncommittedLeaderLog(_) => not_leader(),
            other => DfsError::new(ErrorCode::Internal, other.to_string()),
        },
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => DfsError::new(
            ErrorCode::UnknownOutcome,
            "the leader changed during the membership change: ask for it again",
        ),
        RaftError::APIError(ClientWriteError::PreconditionFailed(error)) => {
            DfsError::new(ErrorCode::Internal, error.to_string())
        }
        RaftError::Fatal(error) => DfsError::new(ErrorCode::Unavailable, error.to_string()),
    }
}
