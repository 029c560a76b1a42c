//! The bytes of each record as release 0.8 writes them. Disks and members of that release exist, so none may change.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::EntryPayload;

use super::{CodecError, Frozen, decode, encode};
use crate::members::rollback_guard::Acknowledged;
use crate::network::append::Append;
use crate::network::client::AskVote;
use crate::storage::identity::Identity;
use crate::storage::state_rows::Fence;
use crate::storage::witness::Witness;
use crate::types::{
    AppendRequest, AppendResponse, Entry, EntryData, LogId, Membership, Node, SnapshotMeta, SnapshotResponse,
    StoredMembership, Vote, VoteRequest, VoteResponse, membership_of,
};

/// Term 3, raft id 9, index 300, as varints.
const LOG_ID: &[u8] = &[3, 9, 0xac, 2];
/// Term 3, raft id 9, index 7.
const EARLIER: &[u8] = &[3, 9, 7];
/// Term 4, the highest raft id, committed.
const VOTE: &[u8] = &[4, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1];
/// The voters {1} and {1, 2}; then the nodes 1, 2 and the learner 5, each with name and address.
const MEMBERSHIP: &[u8] = b"\x02\x01\x01\x02\x01\x02\x03\x01\x02m1\x03h:1\x02\x02m2\x03h:2\x05\x02m5\x03h:5";
const NONE: &[u8] = &[0];
const SOME: &[u8] = &[1];

fn log_id(index: u64) -> LogId {
    crate::types::log_id(3, 9, index)
}

fn vote() -> Vote {
    Vote::new_committed(4, u64::MAX)
}

fn membership() -> Membership {
    let node = |id: u64| (id, Node::new(format!("m{id}"), format!("h:{id}")));
    membership_of(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], BTreeMap::from([1, 2, 5].map(node)))
}

fn normal_entry() -> Entry {
    let data = EntryData { bytes: Bytes::from_static(b"abc"), reached_log: None };
    Entry { log_id: log_id(300), payload: EntryPayload::Normal(data) }
}

/// `parts` follow the version byte.
#[track_caller]
fn check<T: Frozen>(value: T, parts: &[&[u8]]) {
    let golden = [&[1][..], &parts.concat()].concat();
    assert_eq!(encode(&value), golden);
    assert_eq!(encode(&decode::<T>(&golden).unwrap()), golden);
}

#[test]
fn the_log_keeps_its_bytes() {
    check(log_id(300), &[LOG_ID]);
    check(vote(), &[VOTE]);
    check(Vote::new(5, 2), &[&[5, 2, 0]]);
    check(Entry { log_id: log_id(300), payload: EntryPayload::Blank }, &[LOG_ID, &[0]]);
    check(normal_entry(), &[LOG_ID, &[1, 3], b"abc"]);
    let change = Entry { log_id: log_id(300), payload: EntryPayload::Membership(membership()) };
    check(change, &[LOG_ID, &[2], MEMBERSHIP]);
}

#[test]
fn rows_and_files_keep_their_bytes() {
    check(StoredMembership::new(Some(log_id(7)), membership()), &[SOME, EARLIER, MEMBERSHIP]);
    check(StoredMembership::default(), &[NONE, &[0, 0]]);
    check(Fence { since: Some(log_id(300)), raft_ids: [8, 6].into() }, &[SOME, LOG_ID, &[2, 6, 8]]);
    check(BTreeMap::from([("m4".to_owned(), "h:4".to_owned())]), &[b"\x01\x02m4\x03h:4"]);
    check((9u64, 300u64), &[&[9, 0xac, 2]]);
    check(Identity { name: "m1".into(), cluster: [6; 16], raft_id: 9 }, &[b"\x02m1", &[6; 16], &[9]]);
    let witness = Witness { raft_id: 9, vote: Some(vote()), last: Some(log_id(300)) };
    check(witness, &[&[9], SOME, VOTE, SOME, LOG_ID]);
    let marks = BTreeMap::from([(8u64, Acknowledged { vote: Some(vote()), committed: Some(log_id(7)) })]);
    check(marks, &[&[1, 8], SOME, VOTE, SOME, EARLIER]);
}

#[test]
fn append_entries_keeps_its_bytes() {
    let request = AppendRequest {
        vote: vote(),
        prev_log_id: Some(log_id(299)),
        entries: vec![normal_entry()],
        leader_commit: Some(log_id(7)),
    };
    check(
        Append { acknowledged: Some(log_id(8)), request },
        &[SOME, &[3, 9, 8], VOTE, SOME, &[3, 9, 0xab, 2], &[1], LOG_ID, &[1, 3], b"abc", SOME, EARLIER],
    );
    check(AppendResponse::Success, &[&[0]]);
    check(AppendResponse::PartialSuccess(Some(log_id(7))), &[&[1], SOME, EARLIER]);
    check(AppendResponse::Conflict, &[&[2]]);
    check(AppendResponse::HigherVote(vote()), &[&[3], VOTE]);
}

#[test]
fn votes_and_snapshots_keep_their_bytes() {
    let ask = AskVote {
        remembered: Some(Acknowledged { vote: None, committed: Some(log_id(7)) }),
        handed_by: Some(vote()),
        request: VoteRequest::new(Vote::new(5, 2), Some(log_id(300))),
    };
    check(ask, &[SOME, NONE, SOME, EARLIER, SOME, VOTE, &[5, 2, 0], SOME, LOG_ID]);
    let refused = VoteResponse { vote: vote(), vote_granted: false, last_log_id: Some(log_id(7)) };
    check(refused, &[VOTE, &[0], SOME, EARLIER]);
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(300)),
        last_membership: StoredMembership::new(Some(log_id(7)), membership()),
    };
    let with_id: &[&[u8]] = &[&[1], SOME, LOG_ID, SOME, EARLIER, MEMBERSHIP, b"\x02id"];
    assert_eq!(decode::<SnapshotMeta>(&with_id.concat()).unwrap(), meta);
    check(meta, &[SOME, LOG_ID, SOME, EARLIER, MEMBERSHIP, &[0]]);
    check(SnapshotResponse { vote: vote() }, &[VOTE]);
}

#[test]
fn damage_is_an_error() {
    assert_eq!(decode::<u64>(&[]), Err(CodecError::Empty));
    assert_eq!(decode::<u64>(&[2, 1]), Err(CodecError::Format(2)));
    assert!(matches!(decode::<u64>(&[1, 1, 1]), Err(CodecError::Damaged(_))));
    assert!(matches!(decode::<Entry>(&[1, 3, 9]), Err(CodecError::Damaged(_))));
    assert!(matches!(decode::<Entry>(&[1, 3, 9, 7, 3]), Err(CodecError::Damaged(_))));
}
