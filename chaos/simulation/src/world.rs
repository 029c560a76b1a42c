//! All that exists in a run, behind one lock. There is one thread, so the lock only satisfies the seam's `Send + Sync`.
//!
//! The replica manager takes the lock for each view and each look at the clock. So nothing calls the manager from inside [`World::with`].

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_types::{ChunkKey, DfsError, ErrorCode, Incarnation, Position};
use futures::FutureExt as _;
use metadata_core::query::{self, ChunkView, CopyView};
use replica_manager::{ReplicaManager, View};
use tokio::time::Instant;

use crate::catalog::{self, CHUNKS};
use crate::faults::Backup;
use crate::history::{ALL_CHUNKS, Branch, History, Subjects, Violation};
use crate::log::Log;
use crate::node::{Node, StoredCopy};
use crate::profile::Profile;
use crate::random::Random;
use crate::users::File;

const MAX_CALLS_AT_ONE_INSTANT: u32 = 100_000;

/// A cheap handle.
#[derive(Clone)]
pub struct World(Arc<Mutex<State>>);

pub struct State {
    start: Instant,
    /// An instant, and how often the manager has asked for a view or the time in it.
    calls: (u64, u32),
    pub random: Random,
    pub profile: Profile,
    pub history: History,
    /// Faults are on.
    pub is_stormy: bool,
    pub log: Log,
    /// None during an election.
    pub leader: Option<Leadership>,
    /// `n1` comes first. Those that are gone keep their place.
    pub nodes: Vec<Node>,
    /// The files that were acknowledged and not deleted, by number.
    pub files: BTreeMap<u64, File>,
    pub chunks: [ChunkRecord; CHUNKS],
    pub backup: Option<Backup>,
    pub restores: u32,
}

/// The present leader, and what it has been told.
pub struct Leadership {
    pub manager: Arc<ReplicaManager>,
    pub since_ms: u64,
    pub heard_ms: BTreeMap<Incarnation, u64>,
    /// How many inventories in a row have lacked a copy that was listed and not doubted.
    pub missed: BTreeMap<(Incarnation, ChunkKey), u32>,
}

/// What only the simulation knows of a chunk.
#[derive(Default)]
pub struct ChunkRecord {
    /// When faults destroyed pieces of it.
    pub hits_ms: Vec<u64>,
    pub puts_under_way: u32,
    /// The last log index that left it without a reference.
    pub unreferenced_at: u64,
    /// A restore has brought back a reference to it after it was given up, so it may be lost.
    pub is_forfeit: bool,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let profile = Profile::draw(&mut random);
        Self(Arc::new(Mutex::new(State {
            start: Instant::now(),
            calls: (0, 0),
            random,
            profile,
            history: History::default(),
            is_stormy: false,
            log: Log::new(),
            leader: None,
            nodes: Vec::new(),
            files: BTreeMap::new(),
            chunks: Default::default(),
            backup: None,
            restores: 0,
        })))
    }

    pub fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// A panic of the task is a violation.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let world = self.clone();
        tokio::spawn(async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                world.with(|state| state.fail(None, "a task panicked".to_owned()));
            }
        });
    }

    pub fn now_ms(&self) -> u64 {
        self.with(|state| state.now_ms())
    }

    /// Waits for a time that is drawn from this range.
    pub async fn pause(&self, millis: RangeInclusive<u64>) {
        sleep_ms(self.with(|state| state.random.within(millis))).await;
    }

    pub fn manager(&self) -> Result<Arc<ReplicaManager>, DfsError> {
        let manager = self.with(|state| state.leader.as_ref().map(|leader| Arc::clone(&leader.manager)));
        manager.ok_or_else(|| unavailable("there is no leader"))
    }

    pub fn view(&self) -> View {
        self.with(|state| state.log.view.clone())
    }
}

impl State {
    pub fn now_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }

    /// Virtual time stands still while a task can run, so a worker that never waits would hang the run. The panic ends it.
    pub fn must_not_spin(&mut self) {
        let (now, (instant, calls)) = (self.now_ms(), self.calls);
        self.calls = (now, if instant == now { calls + 1 } else { 1 });
        if self.calls.1 > MAX_CALLS_AT_ONE_INSTANT {
            self.calls = (now, 0);
            panic!("a worker spins: it takes step after step, and never waits");
        }
    }

    pub fn note(&mut self, subjects: Subjects, text: String) {
        self.history.note(self.now_ms(), subjects, text);
    }

    /// Notes what belongs to the story of every chunk.
    pub fn announce(&mut self, text: String) {
        self.note(ALL_CHUNKS, text);
    }

    pub fn reach(&mut self, branch: Branch) {
        self.history.reach(branch);
    }

    pub fn fail(&mut self, chunk: Option<usize>, text: String) {
        self.history.fail(self.now_ms(), Violation { chunk, text });
    }

    /// As the state lists it.
    pub fn chunk(&self, chunk: usize) -> Option<ChunkView> {
        query::chunk(&self.log.rows, catalog::replica(chunk).key).expect("rows decode")
    }

    /// What is on the disk where the state lists this copy.
    pub fn stored(&self, key: ChunkKey, listed: &CopyView) -> Option<StoredCopy> {
        let node = self.nodes.iter().find(|node| node.incarnation == listed.holder.incarnation)?;
        node.disk.get(&key).copied()
    }

    pub fn node_named(&self, name: &str) -> usize {
        self.nodes.iter().position(|node| node.name.as_str() == name).expect("a node of this run")
    }
}

pub async fn sleep_ms(millis: u64) {
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

pub fn unavailable(why: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::Unavailable, why)
}

/// A position as the history shows it. Each entry has one command, so the log index says all.
pub fn shown(position: u64) -> String {
    format!("@{}", Position(position).log_index())
}
