//! Compares the histories that a chunk server has followed with the one of this leader, and lets an operator give the lost ones up.
//! `chunk-server/src/node/histories.rs` is the other side.

use std::collections::BTreeMap;

use dfs_proto::history::{MAX_FOLLOWED_HISTORIES, Standing, skipped};
use dfs_proto::v1::{self, FollowedHistory, HistoryMark, LineageSpan};
use dfs_types::limits::{MAX_ADDRESS_BYTES, MAX_FORMER_MEMBERS};
use dfs_types::{DfsError, ErrorCode, NodeId, Position};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::node_registry::heartbeats::Verdict;
use crate::node_registry::nodes_ahead::{LogMark, LostHistory};
use crate::{ReplicaManager, View};

/// What a leader knows of its own history.
struct OwnHistory {
    lineage: Vec<LineageSpan>,
    /// The last recovery: the index of the older state, and the first one after it.
    recovery: Option<(u64, u64)>,
    /// See [`crate::node_registry::nodes_ahead::NodesAhead::most_known_to`].
    most_known: LogMark,
}

impl OwnHistory {
    /// Never [`Standing::Unknown`]: where the lineage cannot tell, a mark is lost only if there is another sign of that.
    fn standing(&self, history: &FollowedHistory) -> Standing {
        let mark = history.mark.unwrap_or_default();
        let by_lineage = mark.standing(&self.lineage);
        let was_skipped = self.recovery.is_some_and(|(from, to)| from < mark.index && mark.index < to);
        match by_lineage {
            Standing::Superseded => by_lineage,
            Standing::Contained | Standing::Lost if mark.has_author() => by_lineage,
            // Long ago, or the node's file was damaged.
            Standing::Unknown if history.is_lost || was_skipped => Standing::Superseded,
            _ if !history.is_lost && mark.index <= self.most_known.index => Standing::Contained,
            _ if mark.index == 0 || skipped(&self.lineage).any(|gap| gap.end > mark.index) => {
                Standing::Superseded
            }
            _ => Standing::Lost,
        }
    }
}

impl ReplicaManager {
    /// Returns what the node has heard of and this history lacks. `confirmed` is a linearizable view that was taken after the request came,
    /// so a leader that was merely replaced never gets here.
    pub(crate) fn compare_history(
        &self,
        node: &NodeId,
        request: &v1::RegisterNodeRequest,
        confirmed: &View,
    ) -> Result<LostHistory, DfsError> {
        if request.histories.len() > MAX_FOLLOWED_HISTORIES + 2 || !request.histories.iter().all(is_bounded) {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "the node's histories exceed their limits",
            ));
        }
        let now = LogMark { term: self.log.term(), index: confirmed.position().log_index() };
        let most_known = self.ahead.most_known_to(node, now);
        let lost = match (request.founding_id.is_empty(), request.histories.is_empty()) {
            (true, _) => LostHistory::default(),
            (false, true) => self.lost_by_position(node, request, most_known),
            (false, false) => {
                let index = |position| Position(position).log_index();
                let recovery = query::last_recovery(confirmed)?
                    .map(|row| (index(row.from_position), index(row.position)));
                self.lost_of(
                    node,
                    &request.histories,
                    &OwnHistory { lineage: self.log.lineage(), recovery, most_known },
                )
            }
        };
        if request.seeks_history && lost.marks.len() == request.histories.len() && !lost.members.is_empty() {
            let why = format!(
                "this leader lacks entries that node {node} has heard of, and members that may have them"
            );
            return Err(DfsError::new(ErrorCode::FailedPrecondition, why).with_reason("history_outlived"));
        }
        Ok(lost)
    }

    pub(crate) fn note_history(&self, node: &NodeId, lost: &LostHistory) {
        if self.ahead.registers(node, lost.clone()) {
            tracing::warn!(%node, marks = ?lost.marks, "the node has heard of entries that this metadata lacks, and deletes nothing");
            self.unclaimed.forget_node(node);
            self.registry.wish_walk(node);
        }
    }

    fn lost_of(&self, node: &NodeId, histories: &[FollowedHistory], own: &OwnHistory) -> LostHistory {
        let standing =
            |history: &FollowedHistory| match self.ahead.is_given_up(node, &history.mark.unwrap_or_default())
            {
                true => Standing::Contained,
                false => own.standing(history),
            };
        let has_authors = histories.iter().all(|history| history.mark.is_some_and(|mark| mark.has_author()));
        let is_guest = has_authors && standing(&histories[0]) == Standing::Contained;
        let mut lost = LostHistory { is_guest, ..Default::default() };
        for history in histories.iter().filter(|history| standing(history) != Standing::Contained) {
            let mark = history.mark.unwrap_or_default();
            lost.marks.push(mark);
            if standing(history) == Standing::Lost {
                // The terms of a new group follow its first index.
                lost.reached = lost.reached.max(Some(mark.index.max(mark.term)));
            }
            lost.members.extend(
                history.members.iter().filter(|member| !self.log.knows_member(&member.name)).cloned(),
            );
        }
        lost
    }

    /// Nodes up to release 1.0.0-rc.1 report only numbers, which the log passes. So what they showed once stays for this leadership.
    fn lost_by_position(
        &self,
        node: &NodeId,
        request: &v1::RegisterNodeRequest,
        most_known: LogMark,
    ) -> LostHistory {
        let seen = LogMark { term: request.seen_term, index: Position(request.seen_position).log_index() };
        let mark = HistoryMark { index: seen.index, ..Default::default() };
        if seen.exceeds(most_known) && !self.ahead.is_given_up(node, &mark) {
            return LostHistory {
                marks: vec![mark],
                reached: Some(seen.index.max(seen.term)),
                ..Default::default()
            };
        }
        // An operator can have it forget.
        self.ahead
            .get(node)
            .filter(|before| before.marks.iter().all(|had| had.index <= seen.index))
            .unwrap_or_default()
    }

    /// Those that an operator has given up stay in the list until they know of it.
    pub fn nodes_ahead(&self, nodes: &[query::NodeView]) -> Vec<v1::NodeAhead> {
        let of = |row: &v1::NodeRow| {
            let (name, node) = (&row.node_id, NodeId::new(row.node_id.as_str()).ok()?);
            let lost =
                self.ahead.get(&node).or_else(|| self.ahead.is_untold(&node).then(LostHistory::default))?;
            let kept = self.unclaimed.of(&node);
            // It cannot be counted or told, and shows its marks again when it is back.
            if lost.reached.is_none() && !self.node_at(row.clone()).ok()?.alive {
                return None;
            }
            Some(v1::NodeAhead {
                node_id: name.clone(),
                went_back: lost.reached.is_some(),
                counted: kept.is_some() || lost.marks.is_empty(),
                kept_copies: kept.unwrap_or_default().copies,
                kept_bytes: kept.unwrap_or_default().bytes,
            })
        };
        nodes.iter().filter_map(|node| of(&node.row)).collect()
    }

    /// Whether the node runs, and keeps chunks that `dfsctl cluster end-recovery` would count.
    pub(crate) fn keeps_lost_history(&self, kv: &dyn KvRead, name: &str) -> Result<bool, DfsError> {
        let Some(found) = query::node(kv, name)? else { return Ok(false) };
        let at = self.node_at(found.row)?;
        Ok(at.alive && self.ahead.contains(&at.node))
    }

    /// Addresses by name, of members that only chunk servers know. They may have newer metadata.
    pub fn unknown_members(&self) -> BTreeMap<String, String> {
        let mut members = self.ahead.members();
        members.retain(|name, _| !self.log.knows_member(name));
        members
    }

    /// Some if the metadata went back in time: a log index that most nodes have heard of.
    pub fn reached_by_most_nodes(&self, kv: &dyn KvRead) -> Result<Option<u64>, DfsError> {
        let mut nodes = Vec::new();
        for found in query::nodes_in_cluster(kv)? {
            let at = self.node_at(found.row)?;
            let verdict = self.registry.verdict(&at.node, at.incarnation, self.liveness, self.now());
            nodes.push((at.node, verdict == Verdict::Down));
        }
        Ok(self.ahead.reached_by_most(&nodes, query::open_recovery(kv)?.is_some()))
    }

    /// An operator has accepted the cost of these nodes. Those whose chunks are not counted go on keeping them.
    pub fn give_up_histories(
        &self,
        kv: &dyn KvRead,
        is_told: impl Fn(&v1::NodeAhead) -> bool,
    ) -> Result<(), DfsError> {
        let ahead = self.nodes_ahead(&query::nodes_in_cluster(kv)?);
        self.unclaimed.forget();
        for node in ahead {
            let id = NodeId::new(node.node_id.as_str())?;
            if node.counted && is_told(&node) {
                self.ahead.give_up(&id);
            }
            self.registry.wish_walk(&id);
        }
        Ok(())
    }
}

fn is_bounded(history: &FollowedHistory) -> bool {
    let is_member = |member: &v1::RejoiningMember| {
        NodeId::new(member.name.as_str()).is_ok() && member.address.len() <= MAX_ADDRESS_BYTES
    };
    history.members.len() <= MAX_FORMER_MEMBERS && history.members.iter().all(is_member)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_mark_is_not_forgiven_by_time() {
        let span = |term, first, last| LineageSpan { term, leader: 7, first, last, digest: term + 10 };
        let own = OwnHistory {
            lineage: vec![span(70, 1_000, 2_000)],
            recovery: Some((100, 900)),
            most_known: LogMark { term: 70, index: 1_500 },
        };
        for (index, term, is_lost, standing) in [
            (50, 2, false, Standing::Contained),
            (50, 2, true, Standing::Superseded),
            (200, 2, false, Standing::Superseded),
            (1_200, 70, true, Standing::Contained),
            (1_200, 0, false, Standing::Contained),
            (1_200, 0, true, Standing::Lost),
            (1_800, 0, false, Standing::Lost),
            (0, 0, true, Standing::Superseded),
        ] {
            let mark = Some(HistoryMark { index, term, leader: 7, digest: term + 10 });
            let history = FollowedHistory { mark, members: vec![], is_lost };
            assert_eq!(own.standing(&history), standing, "{history:?}");
        }
    }
}
