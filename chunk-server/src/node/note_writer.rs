//! Writes what heartbeats bring into the data directory, in order. Heartbeats report a stalled disk, so they must not hang with it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_types::DfsError;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use super::identity::DataDir;
use crate::blocking::BlockingPool;

/// A node is suspect after five seconds of silence.
const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct NoteWriter {
    dir: Arc<Mutex<DataDir>>,
    pool: BlockingPool,
    /// A server that stops waits for these.
    writes: TaskTracker,
    /// Each write waits for the one before, so a disk that hangs takes one thread.
    last: Option<JoinHandle<()>>,
}

impl NoteWriter {
    pub fn new(dir: Arc<Mutex<DataDir>>, pool: BlockingPool, writes: TaskTracker) -> Self {
        Self { dir, pool, writes, last: None }
    }

    /// Returns when the write has ended, unless the disk is slow: then it goes on in the background. An error is logged as `failure`,
    /// because a full or read-only disk is no reason not to serve what is on it.
    pub async fn write(
        &mut self,
        failure: &'static str,
        note: impl FnOnce(&mut DataDir) -> Result<(), DfsError> + Send + 'static,
    ) {
        let before = self.last.take().filter(|last| !last.is_finished());
        let patience = if before.is_some() { Duration::ZERO } else { PATIENCE };
        let (dir, pool) = (self.dir.clone(), self.pool.clone());
        let mut writing = self.writes.spawn(async move {
            if let Some(before) = before {
                _ = before.await;
            }
            let write = move || note(&mut dir.lock().expect("no panic while the identity is held"));
            if let Err(error) = pool.run(write).await {
                tracing::warn!(error = %error.message, "{failure}");
            }
        });
        if tokio::time::timeout(patience, &mut writing).await.is_err() {
            self.last = Some(writing);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use dfs_types::{NodeId, OsEntropy, SystemClock};

    use super::*;

    #[tokio::test]
    async fn notes_behind_one_that_hangs_hold_up_nobody_and_keep_their_order() {
        let folder = tempfile::tempdir().unwrap();
        let node = NodeId::new("n1").unwrap();
        let dir = DataDir::open(folder.path(), &node, &SystemClock::new(), &OsEntropy).unwrap();
        let writes = TaskTracker::new();
        let mut writer = NoteWriter::new(Arc::new(Mutex::new(dir)), BlockingPool::new(), writes.clone());
        let (thaw, frozen) = mpsc::channel::<()>();
        let (done, written) = mpsc::channel();
        let hangs = move |_: &mut DataDir| {
            _ = frozen.recv();
            Err(DfsError::new(dfs_types::ErrorCode::Io, "the disk is full"))
        };
        writer.write("not noted", hangs).await;
        for number in 0..20 {
            let done = done.clone();
            let note = move |_: &mut DataDir| {
                done.send(number).unwrap();
                Ok(())
            };
            writer.write("not noted", note).await;
        }
        assert_eq!(written.try_iter().count(), 0);
        drop(thaw);
        drop(writer);
        writes.close();
        writes.wait().await;
        assert!(written.try_iter().eq(0..20));
    }
}
