//! The highest log position that the cluster has told this node, in the file `POSITION` of the data directory. The node reports
//! it when it registers, so a leader whose disk was put back from a snapshot finds that out, also if all servers were stopped.
//!
//! Crash promise: none. The file changes with each heartbeat, so it is overwritten in place and never synced. If it is missing,
//! old or unreadable, the node remembers less.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_types::{DfsError, Position};

use super::identity::{DataDir, io_error, read, regular};
use crate::blocking::BlockingPool;

const FILE: &str = "POSITION";
/// The next heartbeat does not wait longer for a busy disk.
const WRITE_DEADLINE: Duration = Duration::from_millis(100);

pub struct SeenPosition {
    highest: Position,
    dir: Arc<Mutex<DataDir>>,
    /// Held during a write, so that a disk that hangs takes one thread.
    writing: Arc<tokio::sync::Mutex<()>>,
}

impl SeenPosition {
    /// Blocks on the disk.
    pub fn load(dir: Arc<Mutex<DataDir>>) -> Self {
        let highest = noted(dir.lock().expect("no panic while the identity is held").path());
        Self { highest: highest.unwrap_or(Position::ZERO), dir, writing: Arc::default() }
    }

    pub fn highest(&self) -> Position {
        self.highest
    }

    pub async fn raise(&mut self, position: Position, pool: &BlockingPool) {
        if position <= self.highest {
            return;
        }
        self.highest = position;
        let Ok(writing) = self.writing.clone().try_lock_owned() else { return };
        let dir = self.dir.clone();
        let write = move || {
            let _writing = writing;
            note(dir, position)
        };
        // A full or read-only disk is reported by the store.
        if let Ok(Err(error)) = tokio::time::timeout(WRITE_DEADLINE, pool.run(write)).await {
            tracing::debug!(error = %error.message, "the position of the cluster was not noted");
        }
    }
}

fn noted(dir: &Path) -> Option<Position> {
    let bytes = read(&dir.join(FILE)).ok()?;
    str::from_utf8(&bytes).ok()?.trim().parse().ok().map(Position)
}

fn note(dir: Arc<Mutex<DataDir>>, position: Position) -> Result<(), DfsError> {
    let path = {
        let dir = dir.lock().expect("no panic while the identity is held");
        dir.must_be_the_same()?;
        dir.path().join(FILE)
    };
    // A write that hangs must not keep the directory locked.
    drop(dir);
    regular(OpenOptions::new().create(true).truncate(false).write(true), &path)
        .and_then(|file| file.write_all_at(format!("{:020}\n", position.0).as_bytes(), 0))
        .map_err(|error| io_error(&path, error))
}
