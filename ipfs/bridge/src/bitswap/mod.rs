//! Bitswap 1.2: exchanges blocks with peers, both ways. `OVERVIEW.md` beside this crate explains it.
//!
//! - [`message`], [`frames`]: what goes over a stream. [`streams`]: how streams come and are opened.
//! - [`wants`], [`budget`], `answer`: what peers want of us, and what they get.
//! - [`search`], [`sources`], `overdue`, `own_wants`, `fetch`, `unsent_entries`: blocks that we want of them.
//! - `listen`: takes their messages. [`bounds`]: what a peer may cost.

mod answer;
pub mod bounds;
pub mod budget;
mod fetch;
pub mod frames;
mod listen;
pub mod message;
mod overdue;
mod own_wants;
mod peer;
pub mod search;
pub mod sources;
pub mod streams;
mod unsent_entries;
pub mod wants;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use admission::ConcurrencyLimiter;
use bytes::Bytes;
use cid::Cid;
use dfs_types::DfsError;
use libp2p::PeerId;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::bounds::{EXPECTED_MESSAGES, LOOKUPS_AT_ONCE, MAX_FETCHES, UNEXPECTED_MESSAGES};
use self::budget::Budget;
use self::own_wants::OwnWants;
use self::peer::Peer;
use self::search::Heard;
use self::sources::Sources;
use self::streams::Incoming;
use crate::network::Network;

/// The blocks that others may have. `from` is the address of the peer that asks, of 4 or 16 bytes.
pub trait OwnBlocks: Send + Sync + 'static {
    fn has(&self, cid: Cid, from: Bytes) -> impl Future<Output = Result<bool, DfsError>> + Send;
    fn block(&self, cid: Cid, from: Bytes) -> impl Future<Output = Result<Option<Bytes>, DfsError>> + Send;
}

/// All peers with whom blocks are exchanged. A cheap handle.
pub struct Exchange<B> {
    shared: Arc<Shared<B>>,
}

struct Shared<B> {
    blocks: B,
    network: Network,
    peers: Mutex<BTreeMap<PeerId, Arc<Peer>>>,
    budget: Budget,
    lookups: Semaphore,
    expected: Semaphore,
    unexpected: Semaphore,
    fetches: ConcurrencyLimiter,
    wanted: Mutex<OwnWants>,
    sources: Mutex<Sources>,
    /// When the log last said that a block cannot be served.
    complained: Mutex<Option<Instant>>,
}

impl<B> Clone for Exchange<B> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<B: OwnBlocks> Exchange<B> {
    pub fn new(blocks: B, network: Network) -> Self {
        let shared = Shared {
            blocks,
            network,
            peers: Mutex::default(),
            budget: Budget::default(),
            lookups: Semaphore::new(LOOKUPS_AT_ONCE),
            expected: Semaphore::new(EXPECTED_MESSAGES),
            unexpected: Semaphore::new(UNEXPECTED_MESSAGES),
            fetches: ConcurrencyLimiter::new(
                MAX_FETCHES,
                "too many gateways wait for blocks of others: try again later",
            ),
            wanted: Mutex::default(),
            sources: Mutex::default(),
            complained: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// A peer has connected. Its connections count as one.
    pub fn joined(&self, id: PeerId, address: Option<IpAddr>) {
        let peer = Arc::new(Peer::new(id, address));
        let before = lock(&self.shared.peers).insert(id, Arc::clone(&peer));
        if let Some(before) = before {
            before.leave();
        }
        tokio::spawn(answer::speak(self.clone(), peer));
    }

    /// The last connection of a peer has ended.
    pub fn left(&self, id: PeerId) {
        let peer = lock(&self.shared.peers).remove(&id);
        if let Some(peer) = peer {
            peer.leave();
        }
        lock(&self.shared.wanted).hear_of_all(id, Heard::Left);
    }

    /// One of several connections of a peer has broken off, and what was under way on it is lost.
    pub fn lost(&self, id: PeerId) {
        lock(&self.shared.wanted).hear_of_all(id, Heard::Lost);
    }

    /// A peer has opened a stream.
    pub fn take(&self, incoming: Incoming) {
        if let Some(peer) = self.peer(incoming.peer) {
            tokio::spawn(listen::listen(self.clone(), peer, incoming));
        }
    }

    /// The bytes of blocks that came from a peer, and that went to it.
    pub fn traffic(&self, id: PeerId) -> (u64, u64) {
        self.peer(id).map_or((0, 0), |peer| peer.traffic())
    }

    /// The one of these peers with which no block was exchanged for longest.
    pub fn idlest(&self, among: &[PeerId]) -> Option<PeerId> {
        let peers = lock(&self.shared.peers);
        let known = among.iter().filter_map(|id| peers.get(id));
        known.min_by_key(|peer| peer.last_used()).map(|peer| peer.id)
    }

    fn peer(&self, id: PeerId) -> Option<Arc<Peer>> {
        lock(&self.shared.peers).get(&id).cloned()
    }
}

/// Locks it, also after a thread has panicked with the lock. What is locked is whole even then.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The CID of a block that is content and nothing else.
#[cfg(test)]
pub fn raw_cid(content: &[u8]) -> Cid {
    Cid::new_v1(ipfs_format::RAW, ipfs_format::hash_with(0x12, content).unwrap())
}
