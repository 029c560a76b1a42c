//! Decides when a call is tried again. Pauses grow from 25 ms to 500 ms and are partly random, so that not all clients
//! ask at the same moment after the cluster has lost its leader.

use std::time::Duration;

use dfs_proto::status::{ERROR_TRAILER, from_status, is_connection_overload};
use dfs_types::{DfsError, Entropy, ErrorCode, OsEntropy};
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Status};

const BACKOFF: dfs_types::Backoff = dfs_types::Backoff::from_millis(25, 500);
/// After this time without an answer another server is asked too. So a server that hangs costs only seconds, and a call
/// that really takes long can still end.
pub(crate) const LATE: Duration = Duration::from_secs(3);
/// The same for a server of which nobody knows whether it can be reached from here.
pub(crate) const DOUBTFUL: Duration = Duration::from_millis(500);

/// Pauses between attempts.
#[derive(Default)]
pub(crate) struct Backoff {
    attempts: u32,
}

impl Backoff {
    pub fn new() -> Self {
        Self::default()
    }

    /// The pause before the next attempt.
    pub fn pause(&mut self) -> Duration {
        let [random] = OsEntropy.array();
        let pause = BACKOFF.jittered(self.attempts, random);
        self.attempts = self.attempts.saturating_add(1);
        pause
    }
}

/// What one attempt may take when `remaining` of the call's time is left. Another one may be needed afterwards.
pub(crate) fn attempt_time(remaining: Duration) -> Duration {
    LATE.max(remaining / 2).min(remaining)
}

/// Returns when it is time for an attempt. One that is due does not wait for a timer: tokio rounds each up to the next
/// millisecond, which is longer than a whole call takes.
pub(crate) async fn due(at: Instant) {
    if at > Instant::now() {
        sleep_until(at).await;
    }
}

/// What a failed attempt means for the call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The answer is final.
    Final(DfsError),
    /// Nothing was done; another server or a later moment may do it.
    NotRun(DfsError),
    /// It may have been done; only the same request id may be tried again.
    Ambiguous(DfsError),
}

/// Whether a server has given this status, and not the connection to it.
fn is_answer(status: &Status) -> bool {
    status.metadata().get_bin(ERROR_TRAILER).is_some()
}

/// Whether the call has reached no member: no server, or one that has lost its data or was taken out. Such a server never finds
/// the leader, however long one waits.
pub(crate) fn found_no_member(status: &Status) -> bool {
    !is_answer(status) || from_status(status).reason() == "no_cluster_yet"
}

/// Marks the last error of a call that no metadata server has served, unless a leader has given a reason of its own.
pub(crate) fn unserved(error: DfsError) -> DfsError {
    let is_outage = error.code != ErrorCode::Overloaded
        && matches!(error.advice().reason.as_str(), "" | "no_cluster_yet");
    if is_outage { error.with_reason("metadata_unavailable") } else { error }
}

/// Judges a status. If it has our trailer, it comes from a server that knows what it did. Otherwise the connection
/// broke or was closed, unless the code says that the call was refused.
pub(crate) fn judge(status: &Status) -> Verdict {
    let error = from_status(status);
    if is_answer(status) {
        return match error.code {
            ErrorCode::Unavailable | ErrorCode::Overloaded => Verdict::NotRun(error),
            ErrorCode::UnknownOutcome | ErrorCode::Timeout => Verdict::Ambiguous(error),
            _ => Verdict::Final(error),
        };
    }
    match status.code() {
        Code::Unavailable
        | Code::Unknown
        | Code::Internal
        | Code::Cancelled
        | Code::Aborted
        | Code::DeadlineExceeded => {
            Verdict::Ambiguous(DfsError::new(ErrorCode::Unavailable, describe(status)))
        }
        _ if is_connection_overload(status) => {
            Verdict::Ambiguous(DfsError::new(ErrorCode::Unavailable, describe(status)))
        }
        _ => Verdict::Final(error),
    }
}

/// The message of a transport error with its innermost cause, because that says what happened.
fn describe(status: &Status) -> String {
    let mut cause: Option<&dyn std::error::Error> = std::error::Error::source(status);
    let mut text = status.message().to_owned();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_proto::status::to_status;
    use futures::FutureExt as _;

    #[test]
    fn pauses_grow_to_a_bound() {
        let bound = |retry| BACKOFF.delay(retry);
        let bounds: Vec<u128> = (0..12).map(|n| bound(n).as_millis()).collect();
        assert_eq!(bounds[..6], [25, 50, 100, 200, 400, 500]);
        assert_eq!(bounds[11], 500);
        let mut backoff = Backoff::new();
        for n in 0..40 {
            let pause = backoff.pause();
            assert!(pause <= bound(n) && pause >= bound(n) / 2 - Duration::from_micros(1), "{n}: {pause:?}");
        }
    }

    /// The first attempt of every call waited for the next tick of the timer.
    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_is_due_waits_for_no_timer() {
        tokio::time::advance(Duration::from_micros(100)).await;
        let now = Instant::now();
        assert_eq!(due(now).now_or_never(), Some(()));
        assert_eq!(due(now + BACKOFF.first).now_or_never(), None);
    }

    #[test]
    fn attempts_fit_the_deadline() {
        let seconds = Duration::from_secs;
        assert_eq!(attempt_time(seconds(30)), seconds(15));
        assert_eq!(attempt_time(seconds(4)), seconds(3));
        assert_eq!(attempt_time(seconds(1)), seconds(1));
    }

    /// With 256 puts under way at a starved server, one failed for good with `limit_exceeded`, although it may have been done.
    #[test]
    fn a_connection_that_is_closed_for_too_many_resets_is_retried() {
        let closed = Status::from_error(Box::new(h2::Error::from(h2::Reason::ENHANCE_YOUR_CALM)));
        assert_eq!(closed.code(), Code::ResourceExhausted);
        assert!(matches!(judge(&closed), Verdict::Ambiguous(_)));
        assert!(from_status(&closed).is_retryable());
        assert!(matches!(judge(&Status::resource_exhausted("too long")), Verdict::Final(_)));
    }

    #[test]
    fn only_a_server_that_says_so_did_nothing() {
        let ours = |code| judge(&to_status(&DfsError::new(code, "x")));
        assert!(matches!(ours(ErrorCode::Unavailable), Verdict::NotRun(_)));
        assert!(matches!(ours(ErrorCode::UnknownOutcome), Verdict::Ambiguous(_)));
        assert!(matches!(ours(ErrorCode::VersionMismatch), Verdict::Final(_)));
        assert!(matches!(ours(ErrorCode::Internal), Verdict::Final(_)));
        assert!(matches!(judge(&Status::unavailable("reset")), Verdict::Ambiguous(_)));
        assert!(matches!(judge(&Status::internal("h2 error")), Verdict::Ambiguous(_)));
        assert!(matches!(judge(&Status::unauthenticated("no")), Verdict::Final(_)));
    }
}
