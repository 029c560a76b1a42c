//! The other members as this one knows them: the channels to each, what each acknowledged to this leader, and
//! which of them lost what they had acknowledged and are quarantined.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::limits::MAX_GRPC_MESSAGE_BYTES;
use dfs_types::{DfsError, NodeId};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use transport::{ChannelPool, Expect, PeerAddress, Role};

use super::append::TRANSFER_DEADLINE;
use super::client::Failed;
use super::lane::Lane;
use crate::storage::lineage::SharedLineage;
use crate::types::{LogId, Node, Vote};

/// A heartbeat without a response for so long has failed, and the next one goes on a new stream.
const HEARTBEAT_DEADLINE: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Peers {
    pool: ChannelPool,
    /// Only for AppendEntries with entries (`append.rs`).
    entries: ChannelPool,
    peers: Arc<Mutex<BTreeMap<u64, Arc<Peer>>>>,
    closed: CancellationToken,
    /// This member's, as soon as its state is open.
    pub lineage: Arc<OnceLock<SharedLineage>>,
}

/// One raft id.
#[derive(Default)]
pub struct Peer {
    /// The highest log id it acknowledged to the leader with this vote.
    acknowledged: Mutex<Option<(Vote, LogId)>>,
    quarantined: AtomicBool,
    /// From its last response to AppendEntries; 0 after a failure, because it may have started on another disk.
    pub known_span: AtomicU64,
    /// Shared by openraft's heartbeats and those of reads; and where it leads.
    heartbeats: Mutex<Option<(Node, Arc<Lane>)>>,
    /// A commit index that waits for the next entry shall leave now.
    pub commit_wanted: Notify,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Peers {
    pub fn new(pool: ChannelPool) -> Self {
        let entries = ChannelPool::new(pool.dialer().clone());
        Self {
            entries,
            pool,
            peers: Arc::default(),
            closed: CancellationToken::new(),
            lineage: Arc::default(),
        }
    }

    /// Ends all AppendEntries for good. openraft waits for their responses even after its shutdown, and holds the log meanwhile.
    pub fn close_lanes(&self) {
        self.closed.cancel();
    }

    pub fn peer(&self, raft_id: u64) -> Arc<Peer> {
        Arc::clone(lock(&self.peers).entry(raft_id).or_default())
    }

    /// Forgets raft ids that belong to no member any more.
    pub fn keep_only(&self, members: &std::collections::BTreeSet<u64>) {
        lock(&self.peers).retain(|raft_id, _| members.contains(raft_id));
    }

    /// The member known as `address` has called from `peer`. All channels share one dialer.
    pub fn note_caller(&self, address: &str, peer: PeerAddress) {
        self.pool.dialer().note_caller(address, peer);
    }

    /// Makes the next call to the member open a new connection.
    pub fn renew(&self, name: &str, address: &str) {
        if let Ok(id) = NodeId::new(name) {
            self.pool.discard(address, &Expect::server(Role::MetadataServer, id));
        }
    }

    /// A client over the channel that short calls to the member share. Does not connect yet.
    pub fn client(&self, name: &str, address: &str) -> Result<RaftClient<Channel>, DfsError> {
        client_from(&self.pool, name, address)
    }

    /// A new lane on the channel that carries log entries to the member.
    pub fn entries_lane(&self, node: &Node) -> Lane {
        Lane::start(self.entries.clone(), node.clone(), TRANSFER_DEADLINE, self.closed.clone())
    }

    pub fn heartbeat_lane(&self, peer: &Peer, node: &Node) -> Arc<Lane> {
        let mut lane = lock(&peer.heartbeats);
        lane.take_if(|(known, _)| *known != *node);
        let start = || {
            Arc::new(Lane::start(self.pool.clone(), node.clone(), HEARTBEAT_DEADLINE, self.closed.clone()))
        };
        Arc::clone(&lane.get_or_insert_with(|| (node.clone(), start())).1)
    }

    /// Tells all followers the commit index now, because one of them may wait for it to serve a read.
    pub fn announce_commit(&self) {
        for peer in lock(&self.peers).values() {
            peer.commit_wanted.notify_waiters();
        }
    }

    /// A client with a connection of its own, for a snapshot. On the shared one many calls are cancelled, and h2 closes a
    /// connection after too many resets.
    pub fn dedicated_client(&self, name: &str, address: &str) -> Result<RaftClient<Channel>, DfsError> {
        let expect = Expect::server(Role::MetadataServer, NodeId::new(name)?);
        Ok(client_over(self.pool.dialer().channel(address, expect)?))
    }
}

pub fn client_from(pool: &ChannelPool, name: &str, address: &str) -> Result<RaftClient<Channel>, DfsError> {
    let expect = Expect::server(Role::MetadataServer, NodeId::new(name)?);
    Ok(client_over(pool.get(address, &expect)?))
}

fn client_over(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES)
}

impl Peer {
    /// The member told the leader with `vote` that it has everything up to `upto`.
    pub fn acknowledge(&self, vote: Vote, upto: Option<LogId>) {
        let Some(upto) = upto else { return };
        let mut acknowledged = lock(&self.acknowledged);
        match &mut *acknowledged {
            Some((same, highest)) if *same == vote => *highest = upto.max(*highest),
            other => *other = Some((vote, upto)),
        }
    }

    /// What it acknowledged to the leader with `vote`.
    pub fn acknowledged(&self, vote: Vote) -> Option<LogId> {
        lock(&self.acknowledged).filter(|(same, _)| *same == vote).map(|(_, upto)| upto)
    }

    /// Returns true the first time.
    pub fn quarantine(&self) -> bool {
        !self.quarantined.swap(true, Ordering::AcqRel)
    }

    pub fn usable(&self) -> Result<(), Failed> {
        match self.is_quarantined() {
            true => Err(Failed::new("quarantined: it lost entries it had acknowledged")),
            false => Ok(()),
        }
    }

    pub fn is_quarantined(&self) -> bool {
        self.quarantined.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[test]
    fn acknowledgements_are_per_leader_and_never_fall() {
        let id = |index| crate::types::log_id(1, 1, index);
        let (first, second) = (Vote::new_committed(1, 1), Vote::new_committed(2, 1));
        let peer = Peer::default();
        assert_eq!(peer.acknowledged(first), None);
        peer.acknowledge(first, Some(id(5)));
        peer.acknowledge(first, Some(id(3)));
        peer.acknowledge(first, None);
        assert_eq!(peer.acknowledged(first), Some(id(5)));
        assert_eq!(peer.acknowledged(second), None);
        peer.acknowledge(second, Some(id(2)));
        assert_eq!((peer.acknowledged(first), peer.acknowledged(second)), (None, Some(id(2))));
    }
}
