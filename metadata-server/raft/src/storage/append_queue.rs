//! Entries that the log has accepted and not synced yet. One writer at a time takes all that waits, so they share an fsync,
//! and reach the disk in the order in which they came. After a failed write, every later one fails too.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;
use tokio::sync::watch;

use crate::types::{Entry, LogId, TypeConfig};

/// What a leader has in flight bounds it: `proposer.rs` for its own log, `network/append.rs` for that of a follower.
#[derive(Default)]
pub(super) struct AppendQueue {
    waiting: Mutex<Waiting>,
    written: watch::Sender<Written>,
}

#[derive(Default)]
struct Waiting {
    entries: Vec<Entry>,
    callbacks: Vec<IOFlushed<TypeConfig>>,
    committed: Option<LogId>,
    /// Counts all that was ever queued.
    submitted: u64,
    has_writer: bool,
    /// When the write that runs now began.
    writing_since: Option<Instant>,
}

#[derive(Default)]
struct Written {
    /// In the count of `Waiting::submitted`.
    upto: u64,
    failure: Option<String>,
}

impl AppendQueue {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True: the caller must run [`Self::write_all`].
    #[must_use]
    pub(super) fn push(&self, entries: Vec<Entry>, callback: IOFlushed<TypeConfig>) -> bool {
        let mut waiting = self.waiting();
        if waiting.entries.is_empty() {
            waiting.entries = entries;
        } else {
            waiting.entries.extend(entries);
        }
        waiting.callbacks.push(callback);
        waiting.submitted += 1;
        !std::mem::replace(&mut waiting.has_writer, true)
    }

    /// The same for the commit index.
    #[must_use]
    pub(super) fn push_committed(&self, committed: LogId) -> bool {
        let mut waiting = self.waiting();
        waiting.committed = Some(committed);
        waiting.submitted += 1;
        !std::mem::replace(&mut waiting.has_writer, true)
    }

    /// Writes until nothing waits. Blocks.
    pub(super) fn write_all(&self, mut write: impl FnMut(&[Entry], Option<LogId>) -> io::Result<()>) {
        loop {
            let mut waiting = self.waiting();
            if waiting.callbacks.is_empty() && waiting.committed.is_none() {
                waiting.has_writer = false;
                waiting.writing_since = None;
                return;
            }
            let entries = std::mem::take(&mut waiting.entries);
            let callbacks = std::mem::take(&mut waiting.callbacks);
            let (committed, upto) = (waiting.committed.take(), waiting.submitted);
            waiting.writing_since = Some(Instant::now());
            drop(waiting);
            let earlier = self.written.borrow().failure.clone();
            let failure = earlier.or_else(|| {
                // Nobody joins this thread, so a panic would leave all callers waiting.
                match catch_unwind(AssertUnwindSafe(|| write(&entries, committed))) {
                    Ok(written) => written.err().map(|error| error.to_string()),
                    Err(_) => Some("the writer of the log panicked".to_owned()),
                }
            });
            self.written.send_replace(Written { upto, failure: failure.clone() });
            for callback in callbacks {
                callback.io_completed(outcome(failure.as_deref()));
            }
        }
    }

    /// For how long the current write has run. None: there is none.
    pub(super) fn writing_for(&self) -> Option<Duration> {
        self.waiting().writing_since.map(|since| since.elapsed())
    }

    /// Returns when all that was queued before this call is written, or sooner if a write makes `is_enough` true.
    pub(super) async fn written(&self, is_enough: impl Fn() -> bool) -> io::Result<()> {
        let submitted = self.waiting().submitted;
        let mut written = self.written.subscribe();
        let reached = written.wait_for(|written| written.upto >= submitted || is_enough()).await;
        outcome(reached.map_err(io::Error::other)?.failure.as_deref())
    }
}

fn outcome(failure: Option<&str>) -> io::Result<()> {
    failure.map_or(Ok(()), |why| Err(io::Error::other(why.to_owned())))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use openraft::EntryPayload;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;
    use crate::types::log_id;

    fn entry(index: u64) -> Entry {
        Entry { log_id: log_id(1, 1, index), payload: EntryPayload::Blank }
    }

    #[test]
    fn what_comes_during_a_write_shares_the_next_one() {
        let queue = AppendQueue::default();
        assert!(queue.push(vec![entry(1)], IOFlushed::noop()));
        let mut writes = Vec::new();
        queue.write_all(|entries, committed| {
            if writes.is_empty() {
                assert!(!queue.push(vec![entry(2)], IOFlushed::noop()));
                assert!(!queue.push_committed(entry(1).log_id));
                assert!(!queue.push(vec![entry(3)], IOFlushed::noop()));
            }
            assert!(queue.written(|| false).now_or_never().is_none());
            assert!(queue.writing_for().is_some());
            let indexes: Vec<u64> = entries.iter().map(|entry| entry.log_id.index).collect();
            writes.push((indexes, committed.map(|id| id.index)));
            Ok(())
        });
        assert_eq!(writes, [(vec![1], None), (vec![2, 3], Some(1))]);
        assert_eq!(queue.writing_for(), None);
        queue.written(|| false).now_or_never().unwrap().unwrap();
        assert!(queue.push_committed(entry(3).log_id), "the writer has ended");
    }

    #[tokio::test]
    async fn nothing_is_written_or_acknowledged_after_a_failure() {
        let (queue, mut writes) = (AppendQueue::default(), 0);
        for index in [1, 2] {
            let (flushed, outcome) = TypeConfig::oneshot();
            assert!(queue.push(vec![entry(index)], IOFlushed::signal(flushed)));
            queue.write_all(|_, _| {
                writes += 1;
                if index == 1 { Err(io::Error::other("the disk failed")) } else { Ok(()) }
            });
            assert!(outcome.await.unwrap().is_err());
            assert!(queue.written(|| true).await.is_err());
        }
        assert_eq!(writes, 1);
    }
}
