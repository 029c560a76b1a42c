//! Follower reads: batches a gateway's calls of Stat and OpenRead (`Gateway.ReadBatch`), because a follower needs a call to the
//! leader for each barrier, and the reads of a batch share one. Without follower reads nothing is batched.
//!
//! A read that finds no other under way is sent at once, as an ordinary call. Those that come meanwhile queue, and leave
//! together when that call has ended. So batches grow with the load, and a lone caller waits for nothing. No read joins a call
//! that has left: its response could be older than the read.
//!
//! A batch has one try. If it fails, its reads are sent alone, with all the retries of `rpc.rs`.
//!
//! Batches go to all configured members in turn. Lone reads stay with the leader, where they take one hop less.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_proto::status::from_status;
use dfs_proto::{Question as _, codec, v1};
use dfs_types::limits::{FOLLOWER_BACKOFF_MS, FOLLOWER_READ_MS, KIB, MAX_BATCHED_READS, READ_BATCH_WAIT_MS};
use dfs_types::{DfsError, ErrorCode};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::Result;
use crate::dial::Dials;
use crate::outgoing::{Encoded, new_call_id, outgoing};
use crate::retry::LATE;
use crate::servers::Servers;

/// A read whose request and credential are longer is sent alone. So a batch has about 1 MiB at most.
const MAX_READ_BYTES: usize = 16 * KIB as usize;
/// Reads are sent alone for so long after a batch has failed. Meanwhile they find a server that answers.
const BACKOFF: Duration = Duration::from_secs(2);
/// The same after a server of an older release, which counts each batch as a refused request.
const OLDER_SERVER_BACKOFF: Duration = Duration::from_secs(60);

/// One for a gateway, whoever its callers are.
pub(crate) struct ReadBatcher {
    servers: Arc<Servers>,
    dials: Arc<Dials>,
    follower_reads: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    queue: Vec<Queued>,
    /// How many calls have left. The number of the newest one.
    sent: u64,
    /// The newest call has not ended. Older ones hold up nobody.
    is_busy: bool,
    backoff_until: Option<Instant>,
    /// How many batches were spread over the members.
    turn: usize,
    /// By address: until when a member gets only the batches that it would get as the leader.
    follower_backoff: BTreeMap<String, Instant>,
}

struct Queued {
    read: v1::BatchedRead,
    /// Is dropped if the batch fails.
    outcome: oneshot::Sender<v1::BatchedOutcome>,
}

/// How a read goes on.
pub(crate) enum Route {
    /// The caller sends it, and holds this until the call has ended.
    Alone(Option<InFlight>),
    Answered(Box<v1::BatchedOutcome>),
}

/// A call behind which reads queue. Dropping it sends them.
pub(crate) struct InFlight {
    batcher: Arc<ReadBatcher>,
    number: u64,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.batcher.flush(self.batcher.state(), self.number);
    }
}

impl ReadBatcher {
    pub fn new(servers: Arc<Servers>, dials: Arc<Dials>) -> Arc<Self> {
        Arc::new(Self { servers, dials, follower_reads: AtomicBool::new(false), state: Mutex::default() })
    }

    pub fn use_followers(&self) {
        self.follower_reads.store(true, Ordering::Relaxed);
    }

    pub fn uses_followers(&self) -> bool {
        self.follower_reads.load(Ordering::Relaxed)
    }

    /// Whether this call may be part of a batch. While traces are sent none is, because each has a parent span of its own.
    pub fn takes(request: &Encoded, authorization: &str) -> bool {
        [v1::StatRequest::PATH, v1::OpenReadRequest::PATH].contains(&request.path)
            && request.message.len() + authorization.len() <= MAX_READ_BYTES
            && !traces::on()
    }

    /// Waits for the outcome if the read becomes part of a batch.
    pub async fn route(self: &Arc<Self>, read: impl FnOnce() -> v1::BatchedRead) -> Route {
        let (outcome, mut answered) = oneshot::channel();
        let behind = {
            let mut state = self.state();
            if state.backoff_until.is_some_and(|until| Instant::now() < until) {
                return Route::Alone(None);
            }
            if !state.is_busy {
                return Route::Alone(Some(self.begin(&mut state)));
            }
            state.queue.push(Queued { read: read(), outcome });
            let behind = state.sent;
            if state.queue.len() >= MAX_BATCHED_READS {
                self.flush(state, behind);
            }
            behind
        };
        let outcome = match timeout(Duration::from_millis(READ_BATCH_WAIT_MS), &mut answered).await {
            Ok(outcome) => outcome,
            Err(_) => {
                // The call before may be that of a user who waits for a permit.
                self.flush(self.state(), behind);
                answered.await
            }
        };
        outcome.map_or(Route::Alone(None), |outcome| Route::Answered(Box::new(outcome)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin(self: &Arc<Self>, state: &mut State) -> InFlight {
        state.sent += 1;
        state.is_busy = true;
        InFlight { batcher: Arc::clone(self), number: state.sent }
    }

    /// Sends the reads that queue behind the call with this number, unless they have left.
    fn flush(self: &Arc<Self>, mut state: MutexGuard<'_, State>, behind: u64) {
        if state.sent != behind {
            return;
        }
        state.is_busy = false;
        let mut batch = std::mem::take(&mut state.queue);
        batch.retain(|queued| !queued.outcome.is_closed());
        // A call may be dropped outside of its runtime.
        if let (false, Ok(runtime)) = (batch.is_empty(), Handle::try_current()) {
            let in_flight = self.begin(&mut state);
            // A runtime that ends drops the task at once, and `InFlight` then needs the lock.
            drop(state);
            runtime.spawn(async move {
                in_flight.batcher.serve(batch).await;
                drop(in_flight);
            });
        }
    }

    async fn serve(&self, batch: Vec<Queued>) {
        let (reads, callers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|queued| (queued.read, queued.outcome)).unzip();
        let follower = self.next_follower();
        let sent = match &follower {
            Some(address) => self.send(address, reads, Duration::from_millis(FOLLOWER_READ_MS)).await,
            None => self.send_to_leader(reads).await,
        };
        match sent {
            Ok(outcomes) => {
                for (caller, outcome) in callers.into_iter().zip(outcomes) {
                    // A caller that is gone has given up.
                    let _ = caller.send(outcome);
                }
            }
            Err(error) => {
                tracing::debug!(code = %error.code, error = %error.message, "a batch of reads failed");
                let is_older = error.code == ErrorCode::Unimplemented;
                let mut state = self.state();
                if let Some(address) = follower {
                    let now = Instant::now();
                    state.follower_backoff.retain(|_, until| *until > now);
                    state.follower_backoff.insert(address, now + Duration::from_millis(FOLLOWER_BACKOFF_MS));
                    return;
                }
                state.backoff_until =
                    Some(Instant::now() + if is_older { OLDER_SERVER_BACKOFF } else { BACKOFF });
                state.queue.clear();
            }
        }
    }

    /// Whose turn it is. None: that of the server which gets all other calls.
    fn next_follower(&self) -> Option<String> {
        let mut state = self.state();
        state.turn = state.turn.wrapping_add(1);
        let step = state.turn % self.servers.count();
        let address = self.servers.address(self.servers.next_place(&[]).wrapping_add(step));
        let has_failed = state.follower_backoff.get(&address).is_some_and(|until| Instant::now() < *until);
        (step != 0 && !has_failed).then_some(address)
    }

    async fn send_to_leader(&self, reads: Vec<v1::BatchedRead>) -> Result<Vec<v1::BatchedOutcome>> {
        let place = self.servers.next_place(&[]);
        let outcomes = self.send(&self.servers.address(place), reads, LATE).await;
        if outcomes.as_ref().is_err_and(|error| error.code == ErrorCode::Timeout) {
            // The reads have waited long enough for this server.
            self.servers.leave(place);
            self.servers.silence();
        }
        outcomes
    }

    async fn send(
        &self,
        address: &str,
        reads: Vec<v1::BatchedRead>,
        limit: Duration,
    ) -> Result<Vec<v1::BatchedOutcome>> {
        let request = Encoded::of(&v1::ReadBatchRequest { reads });
        let mut message = outgoing(request.message.clone(), &new_call_id());
        message.set_timeout(limit);
        let Ok(answer) = timeout(limit, request.send(self.dials.metadata(address)?, message)).await else {
            self.dials.suspect_metadata(address);
            return Err(DfsError::new(ErrorCode::Timeout, "no answer in time"));
        };
        let answer = answer.and_then(|answer| codec::decode::<v1::ReadBatchResponse>(answer.into_inner()));
        Ok(answer.map_err(|status| from_status(&status))?.outcomes)
    }
}
