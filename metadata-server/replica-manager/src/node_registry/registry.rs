//! What the leader knows of its chunk servers from their heartbeats: memory only, never proposed.
//!
//! Owner: [`NodeRegistry`], one for each server. Every leadership begins with an empty one. That loses nothing, because
//! a new leader hears every live node within one heartbeat. It judges no node before it has listened for a whole
//! interval. Until then it treats the nodes that are up in the state as alive.
//!
//! What it can be asked and told stands in three more files: `heartbeats.rs`, `known_copies.rs` and `room_on_nodes.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use dfs_proto::v1;
use dfs_types::{Incarnation, MonotonicMillis, NodeId, UploadId};
use metadata_core::rows::ChunkKey;

use super::census::Census;
use super::health::NodeHealth;
use super::known_copies::Absence;
use super::put_again::PlanTimes;
use super::read_load::{ChunkToRead, ReadLoad, ReaderLocation};
use super::reservations::Reservations;

/// Behind the nodes that drain or are suspect, and before doubted copies.
const DEGRADED_RELUCTANCE: u8 = 3;
/// No copy has such an epoch.
pub(super) const ASK_FOR_ALL: u64 = u64::MAX;

/// A node that is up in the state when a leadership begins: the new leader could not hear it yet.
#[derive(Clone, Debug)]
pub struct KnownNode {
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub capacity: u64,
    /// Sealed bytes of the chunks it is listed with.
    pub used: u64,
}

/// The last heartbeat of a node, and what plans took of its space since.
#[derive(Clone, Debug)]
pub struct NodeLife {
    pub incarnation: Incarnation,
    /// None: known from the state alone, not heard under this leadership yet.
    pub heard: Option<MonotonicMillis>,
    pub heard_unix_ms: u64,
    pub capacity: u64,
    pub used: u64,
    pub chunks: u64,
    /// Bytes the node is willing to take.
    pub free: u64,
    /// The part of `used` that compaction can reclaim.
    pub reclaimable: u64,
    /// Unspecified until a heartbeat has said it.
    pub disk_state: v1::DiskState,
    /// As in its last heartbeat.
    pub write_stalled_ms: u64,
    /// The chunk that it last reported as damaged.
    pub last_damaged: Option<ChunkKey>,
    /// Its store is being opened, or its index made again: it takes nothing yet, and what it has room for is not known.
    pub index_rebuilding: bool,
    pub version: String,
    /// Its program was replaced on disk since it started.
    pub program_replaced: bool,
    /// Its host name. Empty: not known.
    pub machine: String,
    /// These two as in `NodeInfo`.
    pub device: String,
    pub file_system: String,
    /// Users' streams it was serving at its last heartbeat.
    pub streams: u32,
    /// None: it has not reported any since it registered.
    pub scrub: Option<v1::ScrubProgress>,
    /// What the last inventory missed.
    pub absence: Absence,
    /// Copies that are listed with a higher epoch are there, because the node stored them after it had registered. Older
    /// ones may be gone, if the server was started with an older data directory. 0: its inventory was compared since,
    /// so all are there. [`ASK_FOR_ALL`] until it has registered.
    pub(super) sure_after: u64,
    /// What ended reservations may have written, until the next heartbeat counts it.
    pub(super) written: u64,
    /// Until when it is not asked whether it has its copies.
    pub(super) no_questions_until: MonotonicMillis,
}

#[derive(Default)]
pub(super) struct Known {
    /// The term of the leadership in which this was heard; 0: none yet.
    term: u64,
    /// The beginning of this leadership, or the last time at which it had no quorum.
    pub(super) listening_since: MonotonicMillis,
    pub(super) lives: BTreeMap<NodeId, NodeLife>,
    pub(super) faults: BTreeSet<(NodeId, ChunkKey)>,
    pub(super) walk_wishes: BTreeSet<NodeId>,
    pub(super) reservations: Reservations,
    reads: ReadLoad,
    pub(super) health: NodeHealth,
    redundancy: Option<v1::Redundancy>,
    pub(super) census: Option<Census>,
    /// Of how many chunks of an open upload, from its beginning on, the copies were confirmed.
    pub(super) confirmed: BTreeMap<UploadId, u32>,
    /// Hashes of an upload, a chunk and a secret that opens it.
    pub(super) checked_secrets: BTreeSet<[u8; 32]>,
    /// By the position at which the chunk got into the trash.
    pub(super) put_again: BTreeMap<(u64, ChunkKey), PlanTimes>,
}

/// Cheap to clone; all clones share what is known.
#[derive(Clone, Default)]
pub struct NodeRegistry {
    known: Arc<Mutex<Known>>,
}

impl NodeRegistry {
    pub(super) fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().expect("the node registry is never left half written")
    }

    /// The term of the leadership in which this was heard.
    pub fn term(&self) -> u64 {
        self.lock().term
    }

    /// Forgets what was heard under an earlier leadership, because it may be wrong by now. `up`: nodes that count as
    /// live until one suspect interval is over, so that there are enough nodes right after a change of leaders. No
    /// effect if the leadership of this term, or of a later one, has begun already.
    pub fn begin_leading(&self, term: u64, now: MonotonicMillis, up: Vec<KnownNode>) {
        let mut known = self.lock();
        if known.term >= term {
            return;
        }
        let lives = up.into_iter().map(|known| {
            let life = NodeLife {
                capacity: known.capacity,
                used: known.used,
                free: known.capacity.saturating_sub(known.used),
                index_rebuilding: known.capacity == 0,
                ..NodeLife::new(known.incarnation)
            };
            (known.node, life)
        });
        *known = Known { term, listening_since: now, lives: lives.collect(), ..Known::default() };
    }

    pub(crate) fn listening_since(&self) -> MonotonicMillis {
        self.lock().listening_since
    }

    pub fn life(&self, node: &NodeId) -> Option<NodeLife> {
        self.lock().lives.get(node).cloned()
    }

    pub fn forget(&self, node: &NodeId) {
        let mut known = self.lock();
        known.lives.remove(node);
        known.health.forget(node);
        known.walk_wishes.remove(node);
    }

    /// Puts the copies of each chunk in the order in which this reader should ask for them.
    pub fn order_reads(
        &self,
        chunks: &mut [ChunkToRead<'_>],
        reader: ReaderLocation<'_>,
        now: MonotonicMillis,
    ) {
        let Known { lives, reads, health, .. } = &mut *self.lock();
        let degraded = health.degraded();
        for copy in chunks.iter_mut().flat_map(|chunk| &mut chunk.copies) {
            if degraded.contains(copy.node) {
                copy.reluctance = copy.reluctance.max(DEGRADED_RELUCTANCE);
            }
        }
        let streams = |node: &NodeId| lives.get(node).map_or(0, |life| life.streams);
        reads.order(chunks, reader, streams, now);
    }

    /// What the leader counted last; heartbeats are answered with it.
    pub fn redundancy(&self) -> Option<v1::Redundancy> {
        self.lock().redundancy
    }

    pub fn counted(&self, redundancy: v1::Redundancy) {
        self.lock().redundancy = Some(redundancy);
    }
}

impl NodeLife {
    /// Whether the disk itself has no space for a chunk of this length, whatever is reserved. A node that is read-only or
    /// shuts down offers no space either, and is not full.
    pub fn is_too_full_for(&self, sealed_length: u64) -> bool {
        self.free < sealed_length && (self.free > 0 || self.disk_state == v1::DiskState::Full)
    }

    pub(super) fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            heard: None,
            heard_unix_ms: 0,
            capacity: 0,
            used: 0,
            chunks: 0,
            free: 0,
            reclaimable: 0,
            disk_state: v1::DiskState::Unspecified,
            write_stalled_ms: 0,
            last_damaged: None,
            index_rebuilding: false,
            version: String::new(),
            program_replaced: false,
            machine: String::new(),
            device: String::new(),
            file_system: String::new(),
            streams: 0,
            scrub: None,
            absence: Absence::default(),
            sure_after: ASK_FOR_ALL,
            written: 0,
            no_questions_until: 0,
        }
    }
}
