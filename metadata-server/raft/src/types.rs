//! The types that openraft works with. Log entries contain a `v1::Entry` in its protobuf encoding, which openraft does
//! not look into. How all of them are stored and sent is in `format/`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use dfs_proto::v1;
use openraft::EntryPayload;
use prost::Message;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use super::format::{CodecError, Frozen, decode, encode};
pub use super::handle::Raft;
use super::storage::snapshot::SnapshotHandle;

openraft::declare_raft_types!(
    pub TypeConfig:
        D = EntryData,
        R = Results,
        NodeId = u64,
        Node = Node,
        LeaderId = LeaderId,
);

/// Ordered by term and then by raft id, so a term may have several leaders in turn. All releases order votes this way.
pub type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
pub type LogId = openraft::LogId<LeaderId>;
pub type Vote = openraft::Vote<LeaderId>;
pub type Membership = openraft::Membership<u64, Node>;
pub type Payload = EntryPayload<EntryData, Membership>;
pub type Entry = openraft::Entry<LeaderId, Payload>;
pub type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
pub type Snapshot = openraft::Snapshot<LeaderId, Membership, SnapshotHandle>;
pub type Fatal = openraft::errors::Fatal<TypeConfig>;
pub type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;
pub type SnapshotResponse = openraft::raft::SnapshotResponse<TypeConfig>;
pub type RaftMetrics = openraft::RaftMetrics<TypeConfig>;

pub fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id }, index)
}

/// A voter that `nodes` lacks gets an empty name and address.
pub fn membership_of(configs: Vec<BTreeSet<u64>>, mut nodes: BTreeMap<u64, Node>) -> Membership {
    for voter in configs.iter().flatten() {
        nodes.entry(*voter).or_default();
    }
    Membership::new(configs, nodes).expect("each voter has a node")
}

pub fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(data) => data.bytes.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// A follower's response to AppendEntries, as it is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendResponse {
    Success,
    /// It has the entries up to this one.
    PartialSuccess(Option<LogId>),
    /// It lacks the entry before the first one.
    Conflict,
    HigherVote(Vote),
}

/// What the membership says of a member. Clones share it, because a follower's core clones the leader's several times for
/// each message.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "NodeFields", into = "NodeFields")]
pub struct Node(Arc<NodeFields>);

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeFields {
    pub name: String,
    pub address: String,
}

impl Node {
    pub fn new(name: impl Into<String>, address: impl Into<String>) -> Self {
        NodeFields { name: name.into(), address: address.into() }.into()
    }
}

impl Deref for Node {
    type Target = NodeFields;

    fn deref(&self) -> &NodeFields {
        &self.0
    }
}

impl From<NodeFields> for Node {
    fn from(fields: NodeFields) -> Self {
        Self(Arc::new(fields))
    }
}

impl From<Node> for NodeFields {
    fn from(node: Node) -> Self {
        Arc::unwrap_or_clone(node.0)
    }
}

/// An encoded `v1::Entry`.
#[derive(Clone)]
pub struct EntryData {
    pub bytes: Bytes,
    /// Set by the log store when it accepts the entry, so that the proposer can tell
    /// "never proposed" from "proposed, then lost the lead". Stays in the process that proposed.
    pub reached_log: Option<Arc<AtomicBool>>,
}

impl EntryData {
    pub fn new(entry: &v1::Entry, reached_log: Arc<AtomicBool>) -> Self {
        Self { bytes: entry.encode_to_vec().into(), reached_log: Some(reached_log) }
    }
}

impl std::fmt::Debug for EntryData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EntryData({} bytes)", self.bytes.len())
    }
}

impl std::fmt::Display for EntryData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(self, f)
    }
}

impl PartialEq for EntryData {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Serialize for EntryData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for EntryData {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(BytesVisitor).map(|bytes| Self { bytes, reached_log: None })
    }
}

struct BytesVisitor;

impl Visitor<'_> for BytesVisitor {
    type Value = Bytes;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}

/// One result per command of an entry, in order; none for blank and membership entries.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Results(pub Vec<v1::CommandResult>);
