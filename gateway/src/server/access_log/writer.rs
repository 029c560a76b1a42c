//! The thread that writes the access log, so that a stalled disk or a full pipe holds up no request. Lines that do not fit
//! into its queue are dropped and counted. A crash loses what is queued.

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use server_kit::LogFile;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// About 10,000 usual lines.
const QUEUED_LOG_BYTES: u32 = 4 << 20;

enum LogEvent {
    /// With its share of the queue.
    Line(Vec<u8>, OwnedSemaphorePermit),
    Reopen,
}

/// The thread ends when this is dropped.
pub struct LogWriter {
    events: mpsc::Sender<LogEvent>,
    free_bytes: Arc<Semaphore>,
    dropped: Arc<AtomicU64>,
}

impl LogWriter {
    /// None: standard output.
    pub fn start(file: Option<LogFile>) -> io::Result<Self> {
        let (events, queue) = mpsc::channel();
        let dropped = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&dropped);
        std::thread::Builder::new()
            .name("access-log".into())
            .spawn(move || write(file.as_ref(), queue, &counted))?;
        Ok(Self { events, free_bytes: Arc::new(Semaphore::new(QUEUED_LOG_BYTES as usize)), dropped })
    }

    pub fn append(&self, line: Vec<u8>) {
        let permit = Arc::clone(&self.free_bytes).try_acquire_many_owned(line.len() as u32);
        if !permit.is_ok_and(|permit| self.events.send(LogEvent::Line(line, permit)).is_ok()) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn reopen(&self) {
        let _ = self.events.send(LogEvent::Reopen);
    }

    /// Only for the end, because lines that come meanwhile are dropped.
    pub async fn flush(&self) {
        drop(self.free_bytes.acquire_many(QUEUED_LOG_BYTES).await);
    }
}

/// Trouble is logged from here, because the gateway's own log may be on the same disk.
fn write(file: Option<&LogFile>, queue: mpsc::Receiver<LogEvent>, dropped: &AtomicU64) {
    let mut is_failing = false;
    // Drops are reported once for each queue's worth of lines, and when the queue is empty.
    let mut unreported_bytes = 0;
    for event in queue {
        let LogEvent::Line(line, permit) = event else {
            file.into_iter().for_each(LogFile::reopen);
            continue;
        };
        let written = match file {
            Some(mut file) => file.write_all(&line),
            None => io::stdout().lock().write_all(&line),
        };
        if let (Err(error), false) = (&written, is_failing) {
            tracing::error!(%error, "requests are missing in the access log until it can be written again");
        }
        is_failing = written.is_err();
        unreported_bytes += line.len();
        if unreported_bytes + permit.semaphore().available_permits() >= QUEUED_LOG_BYTES as usize {
            unreported_bytes = 0;
            if let requests @ 1.. = dropped.swap(0, Ordering::Relaxed) {
                tracing::error!(
                    requests,
                    "requests are missing in the access log, because its disk or pipe is too slow"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;

    use super::*;

    #[test]
    fn a_stalled_log_keeps_a_bounded_queue_and_writes_it_later() {
        let (mut reader, pipe) = io::pipe().unwrap();
        let file = LogFile::open(format!("/proc/self/fd/{}", pipe.as_raw_fd()).as_ref()).unwrap();
        let writer = LogWriter::start(Some(file)).unwrap();
        // Each is longer than a pipe holds.
        for _ in 0..5 {
            writer.append(vec![b'x'; QUEUED_LOG_BYTES as usize / 2]);
        }
        assert_eq!(writer.dropped.load(Ordering::Relaxed), 3);
        drop((writer, pipe));
        assert_eq!(io::copy(&mut reader, &mut io::sink()).unwrap(), u64::from(QUEUED_LOG_BYTES));
    }
}
