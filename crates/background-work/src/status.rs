//! What a worker is doing, for listings and as metrics.

use std::sync::Mutex;

use dfs_types::{Clock as _, SystemClock};
use metrics::{Counter, Gauge, counter, gauge};
use tokio::sync::Notify;

use super::{Next, lock};

/// Of an error's text, so that the listing of a whole cluster has a bound.
const MAX_ERROR_BYTES: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum WorkerState {
    #[default]
    Working,
    Waiting,
    Paused,
    /// A unit failed and is tried again after the backoff.
    Retrying,
    /// A unit panicked; only a restart of the server helps.
    Failed,
    Done,
}

impl WorkerState {
    /// The word in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Working => "working",
            Self::Waiting => "waiting",
            Self::Paused => "paused",
            Self::Retrying => "retrying",
            Self::Failed => "failed",
            Self::Done => "done",
        }
    }
}

/// Since the worker was started. Times are by this server's wall clock, and 0 for never.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WorkerStatus {
    pub name: String,
    pub state: WorkerState,
    /// Units done without an error, also those that found nothing to do. None is counted during a pause.
    pub runs: u64,
    pub last_run_unix_ms: u64,
    pub errors: u64,
    /// It stays after later units have succeeded. Empty: there was none.
    pub last_error: String,
    pub last_error_unix_ms: u64,
}

/// What a worker's task shares with its [`super::Workers`].
pub(super) struct Control {
    pub nudged: Notify,
    status: Mutex<WorkerStatus>,
    clock: SystemClock,
    runs: Counter,
    errors: Counter,
    paused: Gauge,
    failing: Gauge,
}

impl Control {
    pub fn new(name: &str) -> Self {
        let label = [("worker", name.to_owned())];
        Self {
            nudged: Notify::new(),
            status: Mutex::new(WorkerStatus { name: name.to_owned(), ..Default::default() }),
            clock: SystemClock::new(),
            runs: counter!("fs_worker_runs_total", &label),
            errors: counter!("fs_worker_errors_total", &label),
            paused: gauge!("fs_worker_paused", &label),
            failing: gauge!("fs_worker_failing", &label),
        }
    }

    pub fn status(&self) -> WorkerStatus {
        lock(&self.status).clone()
    }

    pub fn set(&self, state: WorkerState) {
        self.paused.set(u8::from(state == WorkerState::Paused));
        self.failing.set(u8::from(matches!(state, WorkerState::Retrying | WorkerState::Failed)));
        lock(&self.status).state = state;
    }

    /// A worker that failed is retrying until a unit succeeds, and a paused one stays so while it polls.
    pub fn began(&self, paused: bool) {
        let state = lock(&self.status).state;
        if state == WorkerState::Waiting || (state == WorkerState::Paused && !paused) {
            self.set(WorkerState::Working);
        }
    }

    pub fn succeeded(&self, paused: bool, next: Next) {
        if !paused {
            self.runs.increment(1);
            let mut status = lock(&self.status);
            status.runs += 1;
            status.last_run_unix_ms = self.clock.unix_millis();
        }
        self.set(match next {
            Next::Now => WorkerState::Working,
            _ if paused => WorkerState::Paused,
            _ => WorkerState::Waiting,
        });
    }

    pub fn failed(&self, error: &str, state: WorkerState) {
        self.errors.increment(1);
        {
            let mut status = lock(&self.status);
            status.errors += 1;
            status.last_error = error[..error.floor_char_boundary(MAX_ERROR_BYTES)].to_owned();
            status.last_error_unix_ms = self.clock.unix_millis();
        }
        self.set(state);
    }
}
