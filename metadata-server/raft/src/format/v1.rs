//! The records of format 1, and their conversions. The order of fields and variants here is the order of the bytes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Frozen;
use crate::members::rollback_guard::Acknowledged;

use crate::network::append::Append;
use crate::network::client::AskVote;
use crate::storage::identity::Identity;
use crate::storage::state_rows::Fence;
use crate::storage::witness::Witness;
use crate::types::{
    AppendRequest, AppendResponse, Entry, EntryData, LeaderId, LogId, Membership, Node, Payload,
    SnapshotMeta, SnapshotResponse, StoredMembership, Vote, VoteRequest, VoteResponse, membership_of,
};

/// Declares the record of each struct whose fields are public. A struct that gains a field does not compile until its
/// conversion is written by hand.
macro_rules! records {
    ($($type:ident as $record:ident { $($field:ident: $of:ty),+ })+) => {$(
        #[derive(Serialize, Deserialize)]
        pub struct $record {
            $($field: <$of as Frozen>::Record),+
        }

        impl Frozen for $type {
            type Record = $record;

            fn to_record(&self) -> $record {
                $record { $($field: self.$field.to_record()),+ }
            }

            fn from_record(record: $record) -> Self {
                Self { $($field: <$of>::from_record(record.$field)),+ }
            }
        }
    )+};
}

// On disk, and inside RPCs.
records! {
    LeaderId as LeaderIdV1 { term: u64, node_id: u64 }
    LogId as LogIdV1 { leader_id: LeaderId, index: u64 }
    Vote as VoteV1 { leader_id: LeaderId, committed: bool }
    Entry as EntryV1 { log_id: LogId, payload: Payload }
    Identity as IdentityV1 { name: String, cluster: [u8; 16], raft_id: u64 }
    Witness as WitnessV1 { raft_id: u64, vote: Option<Vote>, last: Option<LogId> }
    Fence as FenceV1 { since: Option<LogId>, raft_ids: BTreeSet<u64> }
    Acknowledged as AcknowledgedV1 { vote: Option<Vote>, committed: Option<LogId> }
}

// RPCs.
records! {
    Append as AppendV1 { acknowledged: Option<LogId>, request: AppendRequest }
    AppendRequest as AppendRequestV1 {
        vote: Vote, prev_log_id: Option<LogId>, entries: Vec<Entry>, leader_commit: Option<LogId>
    }
    AskVote as AskVoteV1 { remembered: Option<Acknowledged>, handed_by: Option<Vote>, request: VoteRequest }
    VoteResponse as VoteResponseV1 { vote: Vote, vote_granted: bool, last_log_id: Option<LogId> }
    SnapshotResponse as SnapshotResponseV1 { vote: Vote }
}

/// The order of a hand-off travels beside it, in `AskVote::handed_by`.
#[derive(Serialize, Deserialize)]
pub struct VoteRequestV1 {
    vote: VoteV1,
    last_log_id: Option<LogIdV1>,
}

impl Frozen for VoteRequest {
    type Record = VoteRequestV1;

    fn to_record(&self) -> VoteRequestV1 {
        VoteRequestV1 { vote: self.vote.to_record(), last_log_id: self.last_log_id.to_record() }
    }

    fn from_record(record: VoteRequestV1) -> Self {
        Self::new(Vote::from_record(record.vote), record.last_log_id.map(LogId::from_record))
    }
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotMetaV1 {
    last_log_id: Option<LogIdV1>,
    last_membership: StoredMembershipV1,
    /// No release decides anything by it. Written empty.
    snapshot_id: String,
}

impl Frozen for SnapshotMeta {
    type Record = SnapshotMetaV1;

    fn to_record(&self) -> SnapshotMetaV1 {
        SnapshotMetaV1 {
            last_log_id: self.last_log_id.to_record(),
            last_membership: self.last_membership.to_record(),
            snapshot_id: String::new(),
        }
    }

    fn from_record(record: SnapshotMetaV1) -> Self {
        Self {
            last_log_id: record.last_log_id.map(LogId::from_record),
            last_membership: StoredMembership::from_record(record.last_membership),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub enum PayloadV1 {
    Blank,
    Normal(EntryData),
    Membership(MembershipV1),
}

impl Frozen for Payload {
    type Record = PayloadV1;

    fn to_record(&self) -> PayloadV1 {
        match self {
            Self::Blank => PayloadV1::Blank,
            Self::Normal(data) => PayloadV1::Normal(data.clone()),
            Self::Membership(membership) => PayloadV1::Membership(membership.to_record()),
        }
    }

    fn from_record(record: PayloadV1) -> Self {
        match record {
            PayloadV1::Blank => Self::Blank,
            PayloadV1::Normal(data) => Self::Normal(data),
            PayloadV1::Membership(membership) => Self::Membership(Membership::from_record(membership)),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct MembershipV1 {
    /// One set of voters, or two during joint consensus.
    configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    nodes: BTreeMap<u64, Node>,
}

impl Frozen for Membership {
    type Record = MembershipV1;

    fn to_record(&self) -> MembershipV1 {
        let nodes = self.nodes().map(|(raft_id, node)| (*raft_id, node.clone())).collect();
        MembershipV1 { configs: self.get_joint_config().clone(), nodes }
    }

    fn from_record(record: MembershipV1) -> Self {
        membership_of(record.configs, record.nodes)
    }
}

#[derive(Serialize, Deserialize)]
pub struct StoredMembershipV1 {
    log_id: Option<LogIdV1>,
    membership: MembershipV1,
}

impl Frozen for StoredMembership {
    type Record = StoredMembershipV1;

    fn to_record(&self) -> StoredMembershipV1 {
        StoredMembershipV1 { log_id: self.log_id().to_record(), membership: self.membership().to_record() }
    }

    fn from_record(record: StoredMembershipV1) -> Self {
        Self::new(record.log_id.map(LogId::from_record), Membership::from_record(record.membership))
    }
}

#[derive(Serialize, Deserialize)]
pub enum AppendResponseV1 {
    Success,
    PartialSuccess(Option<LogIdV1>),
    Conflict,
    HigherVote(VoteV1),
}

impl Frozen for AppendResponse {
    type Record = AppendResponseV1;

    fn to_record(&self) -> AppendResponseV1 {
        match self {
            Self::Success => AppendResponseV1::Success,
            Self::PartialSuccess(upto) => AppendResponseV1::PartialSuccess(upto.to_record()),
            Self::Conflict => AppendResponseV1::Conflict,
            Self::HigherVote(vote) => AppendResponseV1::HigherVote(vote.to_record()),
        }
    }

    fn from_record(record: AppendResponseV1) -> Self {
        match record {
            AppendResponseV1::Success => Self::Success,
            AppendResponseV1::PartialSuccess(upto) => Self::PartialSuccess(upto.map(LogId::from_record)),
            AppendResponseV1::Conflict => Self::Conflict,
            AppendResponseV1::HigherVote(vote) => Self::HigherVote(Vote::from_record(vote)),
        }
    }
}
