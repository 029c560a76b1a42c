//! Whether a failed request is sent again. Throttling and an outage are waited for. A wrong endpoint, and one object that fails
//! on a healthy server, are not.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use dfs_types::{Entropy as _, OsEntropy};
use tokio::time::{Instant, sleep};

use super::backoff::backoff;
use super::{S3Client, S3Error};

pub(super) const DEFAULT_RETRY_TIME: Duration = Duration::from_secs(300);
/// What any transient failure gets: about five seconds.
const QUICK_RETRIES: u32 = 6;
/// Ends the quick retries early where each attempt runs into a time-out.
const FIRST_CONTACT: Duration = Duration::from_secs(15);
/// How long a file with expired credentials has to be renewed.
const RENEWAL: Duration = Duration::from_secs(30);
/// A request that has failed for so long is worth a notice.
const NOTICE_AFTER: Duration = Duration::from_secs(5);
const NOTICE_EVERY: Duration = Duration::from_secs(30);

/// A failed attempt.
pub(super) struct Failure {
    pub error: S3Error,
    pub cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    Permanent,
    /// Of the network, the server or this object.
    Transient,
    /// With the server's `Retry-After`.
    Throttled(Option<Duration>),
    /// The credentials were refused, and their file has others by now.
    Renewed,
    /// The credentials have expired, and their file may get others.
    Expired,
}

impl From<S3Error> for Failure {
    fn from(error: S3Error) -> Self {
        let cause = match error.retryable {
            true if error.is_throttling() => Cause::Throttled(None),
            true => Cause::Transient,
            false => Cause::Permanent,
        };
        Self { error, cause }
    }
}

pub(super) type Notice = Box<dyn Fn(&str) + Send + Sync>;

/// What all requests of a client know about its server.
#[derive(Default)]
pub(super) struct Health {
    has_responded: AtomicBool,
    /// The credentials were good once.
    has_succeeded: AtomicBool,
    /// A request has given up on the server as a whole. The others do not each wait as long again.
    is_down: AtomicBool,
    pub notice: OnceLock<Notice>,
    noticed: Mutex<Option<Instant>>,
}

impl Health {
    pub fn responded(&self) {
        self.has_responded.store(true, Relaxed);
        self.is_down.store(false, Relaxed);
    }

    pub fn succeeded(&self) {
        self.has_succeeded.store(true, Relaxed);
        self.responded();
    }

    pub fn throttled(&self) {
        self.has_responded.store(true, Relaxed);
    }

    pub fn has_responded(&self) -> bool {
        self.has_responded.load(Relaxed)
    }

    pub fn is_down(&self) -> bool {
        self.is_down.load(Relaxed)
    }

    fn notify(&self, error: &S3Error, left: Duration) {
        let mut noticed = self.noticed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(notice) = self.notice.get()
            && noticed.is_none_or(|last| last.elapsed() >= NOTICE_EVERY)
        {
            *noticed = Some(Instant::now());
            notice(&format!("{error}; trying again for up to {} s", left.as_secs()));
        }
    }
}

/// The retries of one request.
#[derive(Default)]
pub(super) struct Retries {
    first_failure: Option<Instant>,
    count: u32,
    /// Without those after throttling.
    quick: u32,
    /// The server responded to a probe just before the last attempt.
    server_was_up: bool,
}

#[derive(PartialEq, Eq, Debug)]
enum Next {
    Retry,
    /// A probe before the attempt tells an outage from a fault of this request.
    ProbeAndRetry,
    Fail,
    /// A probe tells whether the server is down.
    ProbeAndFail,
    FailAsDown,
}

impl Retries {
    /// Returns when the next attempt is due, or with the error if there is none.
    pub async fn wait(&mut self, client: &S3Client, bucket: &str, failure: Failure) -> Result<(), S3Error> {
        let Failure { error, cause } = failure;
        let (health, retry_time) = (&client.shared.health, client.shared.retry_time);
        let elapsed = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        let next = self.next(cause, elapsed, retry_time, health);
        if matches!(next, Next::Fail | Next::ProbeAndFail | Next::FailAsDown) {
            if next == Next::FailAsDown || (next == Next::ProbeAndFail && !client.probe(bucket).await) {
                health.is_down.store(true, Relaxed);
            }
            return Err(error);
        }
        tracing::debug!(%error, retry = self.count, "retrying an S3 request");
        let patience = if cause == Cause::Expired { retry_time.min(RENEWAL) } else { retry_time };
        let left = patience.saturating_sub(elapsed);
        let retry_after = if let Cause::Throttled(asked) = cause { asked } else { None };
        let [random] = OsEntropy.array::<1>();
        let pause = backoff(self.count, retry_after, random).min(left);
        if elapsed + pause >= NOTICE_AFTER && (cause != Cause::Transient || self.quick >= QUICK_RETRIES) {
            health.notify(&error, left);
        }
        sleep(pause).await;
        self.count += 1;
        self.quick += u32::from(matches!(cause, Cause::Transient | Cause::Renewed));
        self.server_was_up = next == Next::ProbeAndRetry && client.probe(bucket).await;
        Ok(())
    }

    fn next(&self, cause: Cause, elapsed: Duration, retry_time: Duration, health: &Health) -> Next {
        let (has_responded, has_succeeded) = (health.has_responded(), health.has_succeeded.load(Relaxed));
        match cause {
            Cause::Permanent => Next::Fail,
            Cause::Renewed if self.quick < QUICK_RETRIES => Next::Retry,
            Cause::Renewed => Next::Fail,
            _ if health.is_down() => Next::Fail,
            Cause::Expired if has_succeeded && elapsed < retry_time.min(RENEWAL) => Next::Retry,
            Cause::Expired => Next::FailAsDown,
            _ if elapsed >= retry_time => Next::ProbeAndFail,
            Cause::Throttled(_) => Next::Retry,
            Cause::Transient if self.server_was_up => Next::Fail,
            Cause::Transient
                if !has_responded && (self.quick >= QUICK_RETRIES || elapsed >= FIRST_CONTACT) =>
            {
                Next::FailAsDown
            }
            Cause::Transient if self.quick + 1 < QUICK_RETRIES => Next::Retry,
            Cause::Transient => Next::ProbeAndRetry,
        }
    }
}
