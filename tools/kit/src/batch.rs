//! Runs a command on many files: how many at once, and what is reported at the end.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Display;
use std::future::Future;
use std::time::{Duration, Instant};

use dfs_client::Client;
use futures::StreamExt;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::{CliError, Exit, format};

/// How many files run at once. Small ones spend most of their time waiting for an answer.
const TOGETHER: usize = 24;
/// The same where no content moves. Calls that arrive together share a log entry and its fsync.
const CALLS_TOGETHER: usize = 128;
/// How many of them may be larger than [`LARGE_BYTES`], because each of those already sends several chunks at once.
const LARGE_TOGETHER: usize = 2;
pub const LARGE_BYTES: u64 = 8 << 20;
/// With fewer bytes no rate is shown, because it would say nothing.
const MIN_RATED_BYTES: u64 = 1 << 20;

/// The memory limit is for the whole command, so transfers that run together share it.
pub fn share_memory(client: &Client, file_bytes: u64) -> Client {
    let all = client.config().memory_bytes;
    if file_bytes > LARGE_BYTES {
        client.with_memory_bytes(all / LARGE_TOGETHER as u64)
    } else {
        client.with_memory_bytes((all / TOGETHER as u64).max(LARGE_BYTES * 2))
    }
}

/// For the reports of put and get; see [`Client::longest_operation`].
pub fn longest_call_ms(client: &Client) -> u64 {
    client.longest_operation().as_millis() as u64
}

/// A file with which the command failed.
#[derive(Debug, Serialize)]
pub struct Failure {
    pub path: String,
    pub code: &'static str,
    pub message: String,
    #[serde(skip)]
    pub exit: Exit,
    #[serde(skip)]
    pub hint: Option<String>,
    #[serde(skip)]
    pub advice: Option<Box<dfs_types::Advice>>,
}

impl Failure {
    pub fn new(path: impl Into<String>, error: CliError) -> Self {
        let CliError { exit, code, message, hint, advice } = error;
        Self { path: path.into(), code, message, exit, hint, advice }
    }

    /// The error of a command that had only this file.
    pub fn into_error(self) -> CliError {
        CliError {
            exit: self.exit,
            code: self.code,
            message: self.message,
            hint: self.hint,
            advice: self.advice,
        }
    }
}

/// The result for many files.
#[derive(Debug, Serialize)]
pub struct Report<F = Value> {
    /// For each file that was done, what the command reports about it.
    pub files: Vec<F>,
    pub failed: Vec<Failure>,
    /// Files that were done and are only counted, because the list would take too much memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub more_files: Option<usize>,
    /// The same for failures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub more_failed: Option<usize>,
    pub bytes: u64,
    pub seconds: f64,
    /// The longest single call. Missing for commands that transfer nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_call_ms: Option<u64>,
}

impl<F> Default for Report<F> {
    fn default() -> Self {
        let (files, failed) = (Vec::new(), Vec::new());
        Self {
            files,
            failed,
            more_files: None,
            more_failed: None,
            bytes: 0,
            seconds: 0.0,
            longest_call_ms: None,
        }
    }
}

/// Refuses two sources that would get the same name, because one of them would be written over. Each source comes after
/// its name.
pub fn check_names<'n, S: Display>(all: impl Iterator<Item = (&'n str, S)>) -> Result<(), CliError> {
    let mut taken = BTreeMap::new();
    for (name, source) in all {
        match taken.entry(name) {
            Entry::Vacant(free) => {
                free.insert(source);
            }
            Entry::Occupied(first) => {
                let message = format!("{} and {source} would both become {name}", first.get());
                return Err(CliError::usage(message).with_hint("copy them one by one, to different names"));
            }
        }
    }
    Ok(())
}

/// Runs `work` on all jobs. `size` gives the bytes of a job; `work` returns what to report about it.
pub async fn run_all<J, T, F>(jobs: Vec<J>, size: impl Fn(&J) -> u64, work: impl Fn(J) -> F) -> Report<T>
where
    F: Future<Output = Result<T, Failure>>,
{
    run(TOGETHER, jobs, size, work).await
}

/// The same for jobs that only change metadata.
pub async fn run_calls<J, T>(jobs: Vec<J>, work: impl AsyncFn(J) -> Result<T, Failure>) -> Report<T> {
    run(CALLS_TOGETHER, jobs, |_| 0, |job| work(job)).await
}

async fn run<J, T, F>(
    together: usize,
    jobs: Vec<J>,
    size: impl Fn(&J) -> u64,
    work: impl Fn(J) -> F,
) -> Report<T>
where
    F: Future<Output = Result<T, Failure>>,
{
    let start = Instant::now();
    let large = Semaphore::new(LARGE_TOGETHER);
    let mut report = Report::default();
    let mut running = futures::stream::iter(jobs)
        .map(|job| {
            let (bytes, large, work) = (size(&job), &large, &work);
            async move {
                let _permit = if bytes > LARGE_BYTES { large.acquire().await.ok() } else { None };
                (bytes, work(job).await)
            }
        })
        .buffer_unordered(together);
    while let Some((bytes, result)) = running.next().await {
        match result {
            Ok(value) => {
                report.bytes += bytes;
                report.files.push(value);
            }
            Err(failure) => report.failed.push(failure),
        }
    }
    report.seconds = start.elapsed().as_secs_f64();
    report
}

impl<F> Report<F> {
    pub fn done(&self) -> usize {
        self.files.len() + self.more_files.unwrap_or(0)
    }

    /// One line about what was done. Empty if nothing was, because then the failures are printed.
    pub fn summary(&self, verb: &str) -> String {
        if self.done() == 0 && !self.failed.is_empty() {
            return String::new();
        }
        let mut line = format!("{} {verb}", files(self.done() as u64));
        if self.longest_call_ms.is_some() {
            line += &format!(", {} in {:.1} s", format::size(self.bytes), self.seconds);
        }
        if self.bytes >= MIN_RATED_BYTES {
            line += &format!(" ({})", format::rate(self.bytes, Duration::from_secs_f64(self.seconds)));
        }
        line
    }
}

pub fn files(count: u64) -> String {
    format!("{count} {}", if count == 1 { "file" } else { "files" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_says_what_was_done() {
        let mut report: Report = Report { seconds: 2.0, longest_call_ms: Some(1), ..Report::default() };
        report.files = vec![Value::Null];
        report.bytes = 5;
        assert_eq!(report.summary("put"), "1 file put, 5 B in 2.0 s");
        report.files.push(Value::Null);
        report.bytes = 10 << 20;
        assert_eq!(report.summary("fetched"), "2 files fetched, 10.00 MiB in 2.0 s (5.2 MB/s)");
        let deleted = Report { files: report.files.clone(), ..Report::default() };
        assert_eq!(deleted.summary("deleted"), "2 files deleted");
        let nothing: Report =
            Report { failed: vec![Failure::new("x", CliError::failed("no"))], ..Report::default() };
        assert_eq!(nothing.summary("put"), "");
    }

    #[tokio::test]
    async fn all_jobs_run_and_failures_are_kept() {
        let report = run_all(
            (0..100u64).collect(),
            |n| n << 20,
            |n| async move {
                if n % 10 == 3 {
                    Err(Failure::new(format!("f{n}"), CliError::failed("no")))
                } else {
                    Ok(Value::from(n))
                }
            },
        )
        .await;
        assert_eq!((report.files.len(), report.failed.len()), (90, 10));
    }
}
