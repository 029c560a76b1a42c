//! The rows that Raft keeps for itself in the database of the state: what is applied, who the members are and were. They
//! are written in one batch with what an entry changes.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::limits::MAX_FORMER_MEMBERS;
use metadata_core::kv::{KvError, KvRead, WriteSet};
use openraft::EntryPayload;
use prost::Message;

use super::lineage::{self, Lineage};
use super::machine::Machine;
use super::spans;
use super::state_store::StateError;
use crate::idle::{self, Effect};
use crate::kv::StateDb;
use crate::types::{Entry, Frozen, LogId, Membership, Results, StoredMembership, decode, encode};

pub(super) const APPLIED: &[u8] = b"applied";
const MEMBERSHIP: &[u8] = b"membership";
pub(super) const RAFT_ID: &[u8] = b"raft-id";
/// Raft ids of groups that this state had before it was recovered ([`crate::recovery::new_group`]).
const FENCED: &[u8] = b"fenced";
/// Name and address of servers that were members before (`members/former.rs`).
const FORMER: &[u8] = b"former";
/// Up to which position old keys were erased, and by which raft id (`members/erase.rs`).
pub(super) const ERASED: &[u8] = b"erased";
/// How far old keys were erased when a transfer made the next erasure wait, and the wall clock then.
pub(super) const POSTPONED: &[u8] = b"erasure-postponed";

pub(super) fn row<T: Frozen>(bytes: Option<Vec<u8>>, what: &str) -> Result<Option<T>, KvError> {
    let Some(bytes) = bytes else { return Ok(None) };
    decode(&bytes).map(Some).map_err(|error| KvError::new(format!("Raft's row {what} is {error}"), true))
}

/// The last entry that a database has applied, and the membership at that time.
pub fn applied_state(db: &StateDb) -> Result<(Option<LogId>, StoredMembership), KvError> {
    Ok((row(db.row(APPLIED)?, "applied")?, row(db.row(MEMBERSHIP)?, "membership")?.unwrap_or_default()))
}

/// The same as of the last flush.
pub(super) fn flushed_state(db: &StateDb) -> Result<(Option<LogId>, StoredMembership), KvError> {
    let membership = row(db.flushed_row(MEMBERSHIP)?, "membership")?.unwrap_or_default();
    Ok((row(db.flushed_row(APPLIED)?, "applied")?, membership))
}

pub(super) fn former_members(db: &StateDb) -> Result<BTreeMap<String, String>, KvError> {
    Ok(row(db.row(FORMER)?, "former")?.unwrap_or_default())
}

/// Who will have been a member and is none, once `members` are the members.
fn left_behind(db: &StateDb, members: &Membership) -> Result<BTreeMap<String, String>, KvError> {
    let (_, before) = applied_state(db)?;
    let mut former = former_members(db)?;
    former.extend(before.nodes().map(|(_, node)| (node.name.clone(), node.address.clone())));
    former.retain(|name, _| members.nodes().all(|(_, node)| node.name != *name));
    while former.len() > MAX_FORMER_MEMBERS {
        former.pop_first();
    }
    Ok(former)
}

/// Makes a state that no running member has the state of `raft_id`, in the group `members`.
pub fn found(
    db: &StateDb,
    raft_id: u64,
    members: &StoredMembership,
    fence: &Fence,
) -> Result<(), StateError> {
    let former = left_behind(db, members.membership())?;
    let rows = [
        (RAFT_ID, encode(&raft_id)),
        (MEMBERSHIP, encode(members)),
        (FENCED, encode(fence)),
        (FORMER, encode(&former)),
    ];
    db.commit(&WriteSet::default(), &rows)?;
    Ok(db.make_durable()?)
}

/// Raft ids that must never vote or lead again, and from which log id on the state went on without them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fence {
    pub since: Option<LogId>,
    pub raft_ids: BTreeSet<u64>,
}

pub fn fence(db: &StateDb) -> Result<Fence, KvError> {
    Ok(row(db.row(FENCED)?, "fenced")?.unwrap_or_default())
}

pub struct AppliedEntry {
    pub results: Results,
    pub effect: Effect,
}

/// Applies one entry as one atomic batch. `lineage` is that of `db`, before and after.
pub fn apply_entry(
    db: &StateDb,
    machine: &dyn Machine,
    lineage: &mut Lineage,
    entry: &Entry,
) -> Result<AppliedEntry, StateError> {
    let mut effect = Effect::Edits;
    let mut rows = vec![(APPLIED, encode(&entry.log_id))];
    let mut spans = Vec::new();
    let (writes, results) = match &entry.payload {
        EntryPayload::Blank => Default::default(),
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
            rows.push((MEMBERSHIP, encode(&stored)));
            rows.push((FORMER, encode(&left_behind(db, membership)?)));
            Default::default()
        }
        EntryPayload::Normal(data) => {
            let index = entry.log_id.index;
            let decoded = v1::Entry::decode(data.bytes.clone())
                .map_err(|error| StateError::Apply(format!("entry {index}: {error}")))?;
            spans = spans::of_entry(index, &decoded);
            effect = idle::effect(&decoded);
            let kv: &dyn KvRead = db;
            let applied = machine.apply(kv, index, &decoded).map_err(StateError::Apply)?;
            for what in &applied.inconsistent {
                tracing::error!(index, what, "inconsistent metadata: the cluster goes on without this row");
            }
            if applied.results.len() != decoded.commands.len() {
                return Err(StateError::Apply(format!("entry {index}: results are missing")));
            }
            (applied.writes, applied.results)
        }
    };
    let changed = lineage.changed_by(entry);
    rows.extend(changed.as_ref().map(|changed| (lineage::ROW, changed.to_row())));
    db.commit(&writes, &rows)?;
    match changed {
        Some(changed) => *lineage = changed,
        None => lineage.extend_to(entry.log_id.index),
    }
    drop(spans);
    Ok(AppliedEntry { results: Results(results), effect })
}
