//! The types that openraft works with. Log entries contain a `v1::Entry` in its protobuf encoding, which openraft does
//! not look into. How all of them are stored and sent is in `format/`.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use dfs_proto::v1;
use prost::Message;
use serde::de::{Error as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use super::format::{CodecError, Frozen, decode, encode};
use super::storage::snapshot::SnapshotHandle;

openraft::declare_raft_types!(
    pub TypeConfig:
        D = EntryData,
        R = Results,
        NodeId = u64,
        Node = Node,
        SnapshotData = SnapshotHandle,
);

pub type LogId = openraft::LogId<u64>;
pub type Vote = openraft::Vote<u64>;
pub type Entry = openraft::Entry<TypeConfig>;
pub type Raft = openraft::Raft<TypeConfig>;
pub type StoredMembership = openraft::StoredMembership<u64, Node>;
pub type SnapshotMeta = openraft::SnapshotMeta<u64, Node>;
pub type StorageError = openraft::StorageError<u64>;
pub type StorageIOError = openraft::StorageIOError<u64>;
pub type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub type AppendResponse = openraft::raft::AppendEntriesResponse<u64>;
pub type VoteRequest = openraft::raft::VoteRequest<u64>;
pub type VoteResponse = openraft::raft::VoteResponse<u64>;
pub type SnapshotResponse = openraft::raft::SnapshotResponse<u64>;
pub type RaftMetrics = openraft::RaftMetrics<u64, Node>;

/// What the membership says of a member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    pub address: String,
}

/// An encoded `v1::Entry`.
#[derive(Clone)]
pub struct EntryData {
    pub bytes: Bytes,
    /// Set by the log store when it is about to write the entry, so that the proposer can tell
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

/// One result per command of an entry, in order; none for blank and membership entries. Never
/// stored and never sent by openraft; it asks for serde all the same.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Results(pub Vec<v1::CommandResult>);

impl Serialize for Results {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|result| result.encode_to_vec()))
    }
}

impl<'de> Deserialize<'de> for Results {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let encoded = Vec::<Vec<u8>>::deserialize(deserializer)?;
        let decode = |bytes: &Vec<u8>| v1::CommandResult::decode(bytes.as_slice()).map_err(D::Error::custom);
        encoded.iter().map(decode).collect::<Result<_, _>>().map(Self)
    }
}
