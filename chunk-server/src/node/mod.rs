//! What one chunk server knows about itself: its ids, which never change while it runs, and what the metadata service
//! answered to heartbeats. Only the heartbeat worker writes the latter.

pub mod clock;
mod disk_state;
pub mod domain;
pub mod faults;
mod following;
pub mod heartbeat;
mod histories;
pub(crate) mod history_file;
pub mod identity;
pub mod metadata_servers;
mod note_writer;
pub mod refusals;
pub mod revoked;
pub mod scrub_state;
mod spare;
mod stall_monitor;
pub mod workers;

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use chunk_format::grant::NodeKeys;
use chunk_format::receipt::Receipt;
use dfs_proto::v1::{DiskState, HistoryMark};
use dfs_types::{
    ChunkId, Clock, ClusterId, DfsError, ErrorCode, Incarnation, MonotonicMillis, NodeId, Position, RealmId,
};
use server_kit::write_stalls::WriteStalls;

use crate::store::ChunkStore;
use clock::ClusterClock;
use faults::Faults;
use refusals::Refusals;

pub struct Node {
    pub id: NodeId,
    pub incarnation: Incarnation,
    pub cluster: ClusterId,
    pub faults: Faults,
    pub stalls: WriteStalls,
    /// The listener shares them. It must not hold the node, or a slow handshake would keep the store from closing.
    pub refusals: Arc<Refusals>,
    clock: ClusterClock,
    /// The keys of grants and receipts. They come with the registration and are never written to disk.
    keys: RwLock<Option<Arc<NodeKeys>>>,
    epoch_floor: AtomicU64,
    term: AtomicU64,
    deletes: RwLock<Deletes>,
    /// A receipt was signed since the heartbeat worker last asked.
    has_signed: AtomicBool,
    draining: AtomicBool,
    /// What the last write probe found. Probes are made only while the store is stopped.
    probed: RwLock<DiskState>,
    /// Users' puts and gets under way.
    streams: AtomicU32,
    /// A user's stream has begun since the last heartbeat.
    was_used: AtomicBool,
    /// None while the index is opened or rebuilt.
    store: RwLock<Option<Arc<dyn ChunkStore>>>,
}

/// Whose orders to delete the node takes (`histories.rs`).
#[derive(Clone, Copy)]
enum Deletes {
    /// None: a leader that does not name its history.
    OfLeader(Option<HistoryMark>),
    Refused,
}

impl Node {
    pub fn new(id: NodeId, incarnation: Incarnation, cluster: ClusterId, clock: Arc<dyn Clock>) -> Self {
        Self {
            id,
            incarnation,
            cluster,
            faults: Faults::default(),
            stalls: WriteStalls::default(),
            refusals: Arc::default(),
            clock: ClusterClock::new(clock),
            keys: RwLock::new(None),
            epoch_floor: AtomicU64::new(0),
            term: AtomicU64::new(0),
            deletes: RwLock::new(Deletes::OfLeader(None)),
            has_signed: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            probed: RwLock::new(DiskState::Ok),
            streams: AtomicU32::new(0),
            was_used: AtomicBool::new(false),
            store: RwLock::new(None),
        }
    }

    /// Makes the store known, once its index is open.
    pub fn open_store(&self, store: Arc<dyn ChunkStore>) {
        *self.store.write().expect("no panic while the store is held") = Some(store);
    }

    /// Takes the store away, because it has to be opened again. Calls that use it can still finish.
    pub fn close_store(&self) {
        *self.store.write().expect("no panic while the store is held") = None;
    }

    /// # Errors
    /// `unavailable` while the index is being opened or rebuilt.
    pub fn store(&self) -> Result<Arc<dyn ChunkStore>, DfsError> {
        self.opened_store().ok_or_else(|| {
            DfsError::new(ErrorCode::Unavailable, format!("node {} is still opening its index", self.id))
        })
    }

    pub fn opened_store(&self) -> Option<Arc<dyn ChunkStore>> {
        self.store.read().expect("no panic while the store is held").clone()
    }

    pub fn registered(&self, keys: NodeKeys) {
        *self.keys.write().expect("no panic while keys are held") = Some(Arc::new(keys));
    }

    /// # Errors
    /// `unavailable` before the first registration: without keys no grant can be checked.
    pub fn keys(&self) -> Result<Arc<NodeKeys>, DfsError> {
        let keys = self.keys.read().expect("no panic while keys are held").clone();
        keys.ok_or_else(|| {
            DfsError::new(ErrorCode::Unavailable, format!("node {} is not registered yet", self.id))
        })
    }

    pub fn note_write_probe(&self, found: DiskState) {
        *self.probed.write().expect("no panic while the disk's state is held") = found;
    }

    pub fn write_probe(&self) -> DiskState {
        *self.probed.read().expect("no panic while the disk's state is held")
    }

    /// From here on heartbeats offer no room for new chunks.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// A user's put or get begins; it is over when what this returns is dropped.
    pub fn serves_user(self: &Arc<Self>) -> UserStream {
        self.streams.fetch_add(1, Ordering::Relaxed);
        self.was_used.store(true, Ordering::Relaxed);
        UserStream(self.clone())
    }

    /// Users' puts and gets under way: copying for repair yields to them.
    pub fn user_streams(&self) -> u32 {
        self.streams.load(Ordering::Relaxed)
    }

    /// The same for a heartbeat. It is at least 1 if a stream began since the last one, because short ones fall between two.
    pub(crate) fn take_user_streams(&self) -> u32 {
        self.user_streams().max(self.was_used.swap(false, Ordering::Relaxed).into())
    }

    pub fn asking(&self) -> MonotonicMillis {
        self.clock.asking()
    }

    /// What an answer of the metadata service says of the cluster, asked for at `asked_at`.
    pub fn learn(&self, asked_at: MonotonicMillis, cluster_ms: u64, epoch_floor: u64, position: Position) {
        self.clock.learn(asked_at, cluster_ms, position);
        self.epoch_floor.fetch_max(epoch_floor, Ordering::Relaxed);
    }

    /// Cluster milliseconds now.
    ///
    /// # Errors
    /// `unavailable` before the first registration.
    pub fn cluster_now_ms(&self) -> Result<u64, DfsError> {
        self.clock.now_ms().ok_or_else(|| {
            DfsError::new(ErrorCode::Unavailable, format!("node {} knows no cluster time yet", self.id))
        })
    }

    pub fn epoch_floor(&self) -> Position {
        Position(self.epoch_floor.load(Ordering::Relaxed))
    }

    /// Positions and terms of one history mean nothing in another.
    fn leave_history(&self) {
        self.clock.forget_position();
        self.epoch_floor.store(0, Ordering::Relaxed);
        self.term.store(0, Ordering::Release);
    }

    fn take_deletes(&self, deletes: Deletes) {
        *self.deletes.write().expect("no panic while the history is held") = deletes;
    }

    /// # Errors
    /// Unless the sender of an order to delete has all that this node has heard of.
    pub fn check_history(&self, sender: Option<HistoryMark>) -> Result<(), DfsError> {
        let why = match *self.deletes.read().expect("no panic while the history is held") {
            Deletes::Refused => "keeps chunks of a history that the leader lacks",
            Deletes::OfLeader(own)
                if sender.is_some_and(|sender| own.is_none_or(|own| !own.has_author_of(&sender))) =>
            {
                "has not registered with this leader"
            }
            Deletes::OfLeader(_) => return Ok(()),
        };
        Err(DfsError::new(ErrorCode::Unavailable, format!("node {} {why}, and deletes nothing", self.id)))
    }

    /// The highest term of an order since this server started.
    pub fn term(&self) -> u64 {
        self.term.load(Ordering::Acquire)
    }

    /// Notes the term of an order.
    ///
    /// # Errors
    /// `failed_precondition` if a higher term was seen before, because then another leader has taken over.
    pub fn enter_term(&self, term: u64) -> Result<(), DfsError> {
        let highest = self.term.fetch_max(term, Ordering::AcqRel);
        if term < highest {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!("the order is of term {term}, node {} has seen term {highest}", self.id),
            ));
        }
        Ok(())
    }

    /// # Errors
    /// `node_conflict` if the message is for another formatted directory than this one.
    pub fn check_incarnation(&self, bytes: &[u8]) -> Result<(), DfsError> {
        if Incarnation::from_slice(bytes)? == self.incarnation {
            return Ok(());
        }
        Err(DfsError::new(
            ErrorCode::NodeConflict,
            format!("node {} is incarnation {}, not the one asked for", self.id, self.incarnation),
        ))
    }

    /// A signed statement that this node stores a chunk durably. Call it only after the chunk's bytes and an epoch of at
    /// least `epoch` were fsynced.
    pub fn receipt(
        &self,
        realm: RealmId,
        scope: [u8; 16],
        epoch: Position,
        chunk: ChunkId,
        sealed_length: u64,
    ) -> Result<Vec<u8>, DfsError> {
        self.has_signed.store(true, Ordering::Relaxed);
        let receipt = Receipt {
            cluster: self.cluster,
            realm,
            node: self.id.clone(),
            incarnation: self.incarnation,
            scope,
            epoch,
            chunks: vec![(chunk, sealed_length)],
        };
        Ok(receipt.encode(&self.keys()?.receipt)?)
    }
}

/// One of [`Node::user_streams`].
pub struct UserStream(Arc<Node>);

impl Drop for UserStream {
    fn drop(&mut self) {
        self.0.streams.fetch_sub(1, Ordering::Relaxed);
    }
}
