//! Opens the store, and opens it again when that is needed, so that no operator has to restart the server.
//!
//! - The index is damaged: it is rebuilt from the segments. Meanwhile the server is not ready, and heartbeats say why.
//! - The disk failed, is full or read-only: the store can still be read, and is opened again once the disk takes writes.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_proto::v1::DiskState;
use dfs_types::{DfsError, ErrorCode};
use server_kit::{Health, Shutdown};
use tokio::sync::watch;
use tokio::time::Instant;

use super::reopening::Reopening;
use super::writable::writable;
use super::{OpenStore, Opened, STORE, failed};
use crate::node::Node;
use crate::node::identity::DataDir;
use crate::store::Usage;
use crate::store::disk::is_no_space;
use crate::store::watched::{Trouble, Watch, WatchedStore};
use crate::telemetry;

/// Between two looks at a disk that took no writes, or that was not mounted.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// True of a new node and of one whose disk is not mounted. Which of them it is, and what to do, is the cluster's
/// answer, and stands under `registration`.
const EMPTY: &str = "the data directory is empty: the cluster has not confirmed yet that this node is new";

pub(super) struct Keeper {
    pub open: OpenStore,
    pub path: PathBuf,
    pub data_dir: Arc<Mutex<DataDir>>,
    /// Whether the data directory is formatted; the heartbeat worker sees to it.
    pub formatted: watch::Receiver<bool>,
    pub node: Arc<Node>,
    pub health: Health,
    pub shutdown: Shutdown,
}

impl Keeper {
    /// Runs until shutdown. If the store cannot even be read at the start, the server ends, because an operator must look.
    /// A store that was open before is tried again.
    pub async fn run(mut self) -> Result<(), DfsError> {
        match self.until_formatted().await {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(error) => {
                self.health.failed("the data directory is another one now");
                self.shutdown.trigger();
                return Err(error);
            }
        }
        let (mut reopening, mut was_open) = (Reopening::default(), false);
        loop {
            let begun = Instant::now();
            let Some(opened) = self.opened().await else { return Ok(()) };
            let (since, took) = (Instant::now(), begun.elapsed());
            let earliest = since + reopening.pause_after(took);
            match opened {
                Ok(opened) => {
                    was_open = true;
                    if !self.keep(opened, earliest).await {
                        return Ok(());
                    }
                }
                Err(error) if was_open && error.code != ErrorCode::FailedPrecondition => {
                    tracing::error!(error = %error.message, "the store cannot be opened again for now");
                }
                Err(error) => {
                    self.health.failed("the store cannot be opened");
                    self.shutdown.trigger();
                    return Err(error.context(self.path.display()));
                }
            }
            tokio::select! {
                () = self.shutdown.wait() => return Ok(()),
                () = tokio::time::sleep_until(earliest) => {}
            }
            reopening.failed(took, since.elapsed());
        }
    }

    /// Serves with this store until it has to be opened again, and closes it. False if the server stops.
    async fn keep(&self, opened: Opened, earliest: Instant) -> bool {
        let watch = self.publish(opened);
        let Some(trouble) = self.until_trouble(&watch, earliest).await else { return false };
        let reason = match trouble {
            Trouble::Damaged => "the chunk index is being rebuilt",
            Trouble::Stopped => "the store is being opened again, because the disk takes writes",
        };
        self.health.not_ready(STORE, reason);
        watch.close();
        self.node.close_store();
        tokio::select! {
            () = self.shutdown.wait() => false,
            () = watch.gone() => true,
        }
    }

    /// Waits while the data directory is empty. False if the server stops meanwhile.
    ///
    /// # Errors
    /// If the disk was mounted meanwhile. This process then has another identity than the disk, and must start again.
    async fn until_formatted(&mut self) -> Result<bool, DfsError> {
        while !*self.formatted.borrow_and_update() {
            self.health.not_ready(STORE, EMPTY);
            let data_dir = self.data_dir.clone();
            let look =
                move || data_dir.lock().expect("no panic while the directory is held").must_be_the_same();
            tokio::task::spawn_blocking(look)
                .await
                .map_err(|_| failed("looking at the data directory panicked: see the log"))??;
            tokio::select! {
                () = self.shutdown.wait() => return Ok(false),
                _ = self.formatted.changed() => {}
                () = tokio::time::sleep(LOOK_AGAIN) => {}
            }
        }
        self.health.not_ready(STORE, "starting");
        Ok(true)
    }

    /// Waits until opening the store again can help, and says why. A store that can still be read is not closed before
    /// `earliest`. None if the server stops.
    async fn until_trouble(&self, watch: &Watch, earliest: Instant) -> Option<Trouble> {
        loop {
            let trouble = tokio::select! {
                () = self.shutdown.wait() => return None,
                trouble = watch.trouble() => trouble,
            };
            if trouble == Trouble::Damaged {
                return Some(trouble);
            }
            // The store can be read meanwhile.
            tokio::select! {
                () = self.shutdown.wait() => return None,
                () = tokio::time::sleep_until(earliest) => {}
            }
            if self.is_replaced().await {
                return Some(trouble);
            }
            if self.can_heal().await {
                tracing::warn!("the disk takes writes again: the store is opened again");
                return Some(trouble);
            }
            tokio::select! {
                () = self.shutdown.wait() => return None,
                () = tokio::time::sleep(LOOK_AGAIN) => {}
            }
        }
    }

    /// Whether another disk has taken the place of the failed one. Opening the store then ends the server, which starts on that disk.
    async fn is_replaced(&self) -> bool {
        let data_dir = self.data_dir.clone();
        let check = move || data_dir.lock().expect("no panic while the directory is held").must_be_the_same();
        matches!(tokio::task::spawn_blocking(check).await, Ok(Err(error)) if error.code == ErrorCode::FailedPrecondition)
    }

    /// Whether the disk takes writes, while the store still refuses them.
    async fn can_heal(&self) -> bool {
        let Some(store) = self.node.opened_store() else { return false };
        let path = self.path.clone();
        let looking = tokio::task::spawn_blocking(move || {
            // This comes first, because the answer wakes the watch again if the disk takes no writes yet.
            let stopped = store.usage().is_ok_and(|usage| usage.stopped);
            writable(&path).map(|()| stopped)
        });
        match looking.await {
            Ok(Ok(stopped)) => {
                self.node.note_write_probe(DiskState::Ok);
                stopped
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "the disk takes no writes yet");
                let found = if is_no_space(&error) { DiskState::Full } else { DiskState::ReadOnly };
                self.node.note_write_probe(found);
                false
            }
            Err(_) => false,
        }
    }

    /// Opens the store. None if the server stops meanwhile: a scan is not waited for, and begins again at the next start.
    async fn opened(&self) -> Option<Result<Opened, DfsError>> {
        let (open, path, incarnation) = (self.open.clone(), self.path.clone(), self.node.incarnation);
        let data_dir = self.data_dir.clone();
        let opening = tokio::task::spawn_blocking(move || {
            // Otherwise a new store would begin on the mount point of a disk that was taken away.
            data_dir.lock().expect("no panic while the directory is held").must_be_the_same()?;
            open(&path, incarnation).map_err(DfsError::from)
        });
        let opened = tokio::select! {
            biased;
            opened = opening => opened,
            () = self.shutdown.wait() => return None,
        };
        Some(opened.unwrap_or_else(|_| Err(failed("opening the store panicked: see the log"))))
    }

    fn publish(&self, opened: Opened) -> Watch {
        let Opened { store, report } = opened;
        if report.index_damaged.is_some() {
            telemetry::index_rebuilt();
        }
        if report.lost > 0 || report.damaged > 0 || !report.faults.is_empty() {
            tracing::error!(
                lost = report.lost,
                damaged = report.damaged,
                voided = report.voided,
                reported = report.faults.len(),
                "chunks are missing or damaged: the metadata service hears of them and has new copies made"
            );
        }
        telemetry::opened(report.lost, report.damaged);
        for fault in &report.faults {
            telemetry::fault_found(fault.damaged);
            self.node.faults.report(fault.key, fault.damaged);
        }
        match store.usage() {
            Ok(usage) => warn_of_tight_room(&usage),
            Err(error) => tracing::warn!(%error, "the store does not say its usage"),
        }
        let lock = self.data_dir.lock().expect("no panic while the directory is held").lock();
        let (store, watch) = WatchedStore::new(store, lock, self.node.stalls.clone());
        self.node.open_store(Arc::new(store));
        self.health.ready(STORE);
        watch
    }
}

/// Logged at every opening, while there is time to do something.
fn warn_of_tight_room(usage: &Usage) {
    if let Some(advice) = tight_room(usage) {
        tracing::warn!(
            "to move chunks out of one segment may take {} bytes, and new chunks leave {} free, so that the space of \
             deleted ones comes back slowly: {advice}",
            usage.upkeep_wanted,
            usage.upkeep
        );
    }
}

/// What to do, if the room for compaction is too small.
fn tight_room(usage: &Usage) -> Option<String> {
    let Usage { upkeep, upkeep_wanted, capacity, .. } = *usage;
    if upkeep >= upkeep_wanted {
        None
    } else if capacity / 4 < upkeep_wanted {
        // The store keeps a quarter free at most.
        let (least, most) = (upkeep_wanted.saturating_mul(4), capacity / 4);
        Some(format!(
            "give it a disk (and a capacity) of at least {least} bytes, or set segment_bytes to at most {most}"
        ))
    } else {
        let lacking = upkeep_wanted - upkeep;
        Some(format!("make {lacking} bytes of room on its disk, or raise its capacity by as much"))
    }
}

#[cfg(test)]
mod tests;
