//! The highest log position that the cluster has told this node, in the file `POSITION` of the data directory. The node reports
//! it when it registers, so a leader whose disk was put back from a snapshot finds that out, also if all servers were stopped.
//!
//! Ticks move the position in an idle cluster too, and the file follows those only now and then ([`is_due`]).
//!
//! Crash promise: none. In a busy cluster the file changes with each heartbeat, so it is overwritten in place and never synced. If
//! it is missing, old or unreadable, the node remembers less.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_types::{DfsError, Position};

use super::identity::{DataDir, io_error, read, regular};
use crate::blocking::BlockingPool;

const FILE: &str = "POSITION";
/// The next heartbeat does not wait longer for a busy disk.
const WRITE_DEADLINE: Duration = Duration::from_millis(100);
/// In log entries, of which an idle cluster makes one a second.
const FIRST_MARGIN: u64 = 4;
const MARGIN_GROWTH: u64 = 16;
const MAX_LAG: u64 = 3_600;

/// A cheap handle.
#[derive(Clone)]
pub struct SeenPosition {
    highest: Arc<AtomicU64>,
    /// What the file has. Held during a write, so that a disk that hangs takes one thread.
    noted: Arc<tokio::sync::Mutex<Position>>,
    dir: Arc<Mutex<DataDir>>,
    pool: BlockingPool,
}

impl SeenPosition {
    /// Blocks on the disk.
    pub fn load(dir: Arc<Mutex<DataDir>>, pool: BlockingPool) -> Self {
        let noted = noted(dir.lock().expect("no panic while the identity is held").path());
        let noted = noted.unwrap_or(Position::ZERO);
        Self { highest: Arc::new(noted.0.into()), noted: Arc::new(noted.into()), dir, pool }
    }

    pub fn highest(&self) -> Position {
        Position(self.highest.load(Ordering::Relaxed))
    }

    /// Takes both from the response to a heartbeat.
    pub async fn raise(&self, position: Position, idle_since: Position) {
        self.highest.fetch_max(position.0, Ordering::Relaxed);
        self.write_if(|noted| is_due(noted.log_index(), position.log_index(), idle_since.log_index())).await;
    }

    /// For a node that stops.
    pub async fn flush(&self) {
        self.write_if(|_| true).await;
    }

    async fn write_if(&self, is_due: impl FnOnce(Position) -> bool) {
        let Ok(mut noted) = self.noted.clone().try_lock_owned() else { return };
        let position = self.highest();
        if position <= *noted || !is_due(*noted) {
            return;
        }
        let dir = self.dir.clone();
        let write = move || note(dir, position).map(|()| *noted = position);
        // A full or read-only disk is reported by the store.
        if let Ok(Err(error)) = tokio::time::timeout(WRITE_DEADLINE, self.pool.run(write)).await {
            tracing::debug!(error = %error.message, "the position of the cluster was not noted");
        }
    }
}

/// Every change is noted at once. But a log that was put back to just before it grows again, and could pass the note before this node
/// registers. So a few more writes put a growing margin behind the change. All three are log indexes.
fn is_due(noted: u64, now: u64, idle_since: u64) -> bool {
    if idle_since == 0 || noted < idle_since {
        return true;
    }
    let margin = match noted - idle_since {
        ..FIRST_MARGIN => FIRST_MARGIN,
        margin => margin * MARGIN_GROWTH,
    };
    now >= (idle_since + margin).min(noted + MAX_LAG)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The indexes up to `last` at which the file is written.
    fn writes(last: u64, idle_since: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut written = vec![];
        for now in 1..=last {
            if is_due(written.last().copied().unwrap_or(0), now, idle_since(now)) {
                written.push(now);
            }
        }
        written
    }

    #[test]
    fn every_change_is_noted_and_ticks_hardly_ever() {
        assert_eq!(writes(9_000, |_| 1), [1, 5, 65, 1_025, 4_625, 8_225]);
        assert_eq!(writes(110, |now| if now < 100 { 1 } else { 100 }), [1, 5, 65, 100, 104]);
        assert_eq!(writes(3, |now| now), [1, 2, 3]);
        assert_eq!(writes(3, |_| 0), [1, 2, 3], "an older leader does not say what has changed");
    }
}
