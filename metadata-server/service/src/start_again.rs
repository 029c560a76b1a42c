//! Ends the server so that it can start again in the same process, because the files in its data directory were replaced.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use dfs_proto::v1::RejoiningMember;
use server_kit::Shutdown;

/// Cheap to clone; all clones are about one server.
#[derive(Clone)]
pub struct StartAgain {
    wanted: Arc<AtomicBool>,
    rejoin: Arc<OnceLock<Vec<RejoiningMember>>>,
    shutdown: Shutdown,
}

impl StartAgain {
    pub fn new(shutdown: Shutdown) -> Self {
        Self { wanted: Arc::default(), rejoin: Arc::default(), shutdown }
    }

    pub fn now(&self) {
        self.wanted.store(true, Ordering::Release);
        self.shutdown.trigger();
    }

    /// The same after a restore: the next server adds these members.
    pub fn and_add(&self, members: Vec<RejoiningMember>) {
        self.rejoin.get_or_init(|| members);
        self.now();
    }

    /// The members that the next server is to add.
    pub fn rejoin(&self) -> Vec<RejoiningMember> {
        self.rejoin.get().cloned().unwrap_or_default()
    }

    /// Whether the server that ended is to start again.
    pub fn is_wanted(&self) -> bool {
        self.wanted.load(Ordering::Acquire)
    }
}
