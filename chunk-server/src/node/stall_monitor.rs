//! Says in heartbeats and in the log when a write to this node's disk is stalled.
//!
//! A node that gets no chunks would not notice a frozen file system, so each heartbeat starts a write of no bytes. Linux makes it
//! wait for the thaw like any other, but it changes nothing and reaches no device: an idle disk stays asleep. A device that hangs
//! shows with the first real write.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use server_kit::write_stalls::WriteStalls;
use tokio::task::JoinHandle;

use super::identity::{LOCK, regular};

pub(super) struct StallMonitor {
    stalls: WriteStalls,
    probed_file: PathBuf,
    /// One at a time, so that a disk that hangs takes one thread.
    probe: Option<JoinHandle<()>>,
    was_stalled: bool,
}

impl StallMonitor {
    pub fn new(stalls: WriteStalls, data_dir: &Path) -> Self {
        Self { stalls, probed_file: data_dir.join(LOCK), probe: None, was_stalled: false }
    }

    /// The `write_stalled_ms` of a heartbeat. It never waits for the disk.
    pub fn poll(&mut self) -> u64 {
        if self.probe.as_ref().is_none_or(JoinHandle::is_finished) {
            let (stalls, path) = (self.stalls.clone(), self.probed_file.clone());
            self.probe = Some(tokio::task::spawn_blocking(move || {
                let _pending = stalls.begin();
                // An error is no stall, and the store reports it.
                _ = regular(OpenOptions::new().write(true), &path).and_then(|file| file.write_at(&[], 0));
            }));
        }
        let stalled_ms = self.stalls.stalled_ms();
        match (self.was_stalled, stalled_ms > 0) {
            (false, true) => tracing::warn!(stalled_ms, "a write to the disk does not return"),
            (true, false) => tracing::info!("the disk completes its writes again"),
            _ => {}
        }
        self.was_stalled = stalled_ms > 0;
        stalled_ms
    }
}
