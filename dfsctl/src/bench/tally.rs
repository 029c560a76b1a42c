//! What became of a stream's requests. A request that gets `SlowDown` is repeated, as SDKs do it, and its latency includes
//! the backoff. A request that fails is counted, and adds nothing to a rate. Only a wrong response ends the benchmark.

use std::time::{Duration, Instant};

use dfs_types::{Backoff, DfsError, ErrorCode};

use crate::CliError;

const BACKOFF: Backoff = Backoff::from_millis(25, 1_000);
const MAX_ATTEMPTS: u32 = 10;
/// A stream gives up after so many failed requests in a row.
const MAX_ERRORS_IN_A_ROW: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Responses, of which one request can get several.
    pub slow_downs: u64,
    /// Requests that did not succeed in the end.
    pub errors: u64,
    pub first_error: Option<CliError>,
}

impl Failures {
    pub fn add(&mut self, other: Self) {
        self.slow_downs += other.slow_downs;
        self.errors += other.errors;
        self.first_error = self.first_error.take().or(other.first_error);
    }

    pub fn require_no_error(self) -> Result<(), CliError> {
        self.first_error.map_or(Ok(()), Err)
    }
}

/// The error for a response that contradicts what the server has acknowledged.
pub(super) fn wrong_response(message: String) -> CliError {
    DfsError::new(ErrorCode::Integrity, message).into()
}

/// One request, through its attempts.
pub(super) struct Attempts {
    start: Instant,
    made: u32,
}

impl Attempts {
    pub fn begin() -> Self {
        Self { start: Instant::now(), made: 0 }
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Done,
    Retry,
    Failed,
}

#[derive(Default)]
pub(super) struct Tally {
    /// Of the requests that succeeded.
    pub latencies: Vec<Duration>,
    pub failures: Failures,
    errors_in_a_row: u32,
}

impl Tally {
    /// Counts the result of an attempt, and waits out the backoff after a bad one.
    pub async fn count(
        &mut self,
        attempts: &mut Attempts,
        result: Result<(), CliError>,
    ) -> Result<Verdict, CliError> {
        let Err(error) = result else {
            self.latencies.push(attempts.start.elapsed());
            self.errors_in_a_row = 0;
            return Ok(Verdict::Done);
        };
        let code = ErrorCode::from_word(error.code);
        if code == Some(ErrorCode::Integrity) {
            return Err(error);
        }
        let is_slow_down = code == Some(ErrorCode::Overloaded);
        self.failures.slow_downs += u64::from(is_slow_down);
        tokio::time::sleep(BACKOFF.delay(attempts.made)).await;
        attempts.made += 1;
        if is_slow_down && attempts.made < MAX_ATTEMPTS {
            return Ok(Verdict::Retry);
        }
        self.errors_in_a_row += 1;
        self.failures.add(Failures { slow_downs: 0, errors: 1, first_error: Some(error) });
        Ok(Verdict::Failed)
    }

    pub fn has_given_up(&self) -> bool {
        self.errors_in_a_row >= MAX_ERRORS_IN_A_ROW
    }
}
