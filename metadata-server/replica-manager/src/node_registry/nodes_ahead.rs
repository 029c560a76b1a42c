//! Chunk servers that have heard of a position or a term which this cluster had not reached: evidence that the metadata went back in
//! time. It is in the leader's memory only, and each leadership collects it again from the registrations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::NodeId;
use tokio::sync::Notify;

/// How far a log has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogMark {
    pub term: u64,
    pub index: u64,
}

impl LogMark {
    fn exceeds(self, other: Self) -> bool {
        self.term > other.term || self.index > other.index
    }
}

#[derive(Default)]
pub struct NodesAhead {
    evidence: Mutex<Evidence>,
    found: Notify,
}

#[derive(Default)]
struct Evidence {
    /// When this leadership began.
    start: LogMark,
    registered: BTreeSet<NodeId>,
    ahead: BTreeMap<NodeId, LogMark>,
}

impl NodesAhead {
    /// No effect if the leadership of this term, or of a later one, has begun already.
    pub fn begin_leading(&self, start: LogMark) {
        let mut evidence = self.lock();
        if evidence.start.term < start.term {
            *evidence = Evidence { start, ..Evidence::default() };
        }
    }

    /// A node registers and has `seen` this. A quorum has confirmed since then that the log is at `now`. True if it is ahead.
    ///
    /// The log grows, and would soon pass a node that is a little ahead. But a node notes positions only from a leader with which
    /// it is registered, so at its first registration it cannot know more than the start of this leadership.
    pub fn registers(&self, node: &NodeId, seen: LogMark, now: LogMark) -> bool {
        let mut evidence = self.lock();
        let is_first = evidence.registered.insert(node.clone()) && evidence.start.term == now.term;
        let is_ahead = seen.exceeds(if is_first { evidence.start } else { now });
        if is_ahead {
            evidence.ahead.insert(node.clone(), seen);
            self.found.notify_one();
        } else if evidence.ahead.get(node).is_some_and(|before| before.exceeds(seen)) {
            // An operator had it forget.
            evidence.ahead.remove(node);
        }
        is_ahead
    }

    /// Returns when a node is ahead. For one task.
    pub async fn until_some(&self) {
        while self.is_empty() {
            self.found.notified().await;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.lock().ahead.is_empty()
    }

    pub fn contains(&self, node: &NodeId) -> bool {
        self.lock().ahead.contains_key(node)
    }

    /// Some if most of the nodes that are not down are ahead: an index that they have reached. `nodes` are all of the cluster, each
    /// with whether it is down. One node decides only if there is no other, and no minority chooses the index.
    pub fn reached_by_most(&self, nodes: &[(NodeId, bool)]) -> Option<u64> {
        let evidence = self.lock();
        let seen = nodes.iter().filter_map(|(node, _)| evidence.ahead.get(node));
        // The terms of a new group follow its first index.
        let mut reached: Vec<u64> = seen.map(|seen| seen.index.max(seen.term)).collect();
        reached.sort_unstable_by(|a, b| b.cmp(a));
        let voters =
            nodes.iter().filter(|(node, is_down)| !is_down || evidence.ahead.contains_key(node)).count();
        let needed = (voters / 2 + 1).max(nodes.len().min(2));
        reached.get(needed - 1).copied()
    }

    fn lock(&self) -> MutexGuard<'_, Evidence> {
        self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: usize) -> NodeId {
        NodeId::new(format!("n{number}").as_str()).unwrap()
    }

    fn mark(term: u64, index: u64) -> LogMark {
        LogMark { term, index }
    }

    #[test]
    fn most_nodes_decide_and_one_of_several_never_does() {
        // For each node: the index that it has seen, and whether it is down.
        for (nodes, reached) in [
            (&[(500, false), (90, false), (90, false)][..], None),
            (&[(500, false), (0, true), (0, true)], None),
            (&[(u64::MAX, false), (500, false), (90, false)], Some(500)),
            (&[(500, false), (500, false), (90, false), (90, false)], None),
            (&[(501, false), (500, false), (0, true), (0, true), (0, true)], Some(500)),
            (&[(500, false)], Some(500)),
            (&[], None),
        ] {
            let ahead = NodesAhead::default();
            ahead.begin_leading(mark(3, 100));
            let mut all = Vec::new();
            for (number, (index, is_down)) in nodes.iter().enumerate() {
                ahead.registers(&node(number), mark(0, *index), mark(3, 100));
                all.push((node(number), *is_down));
            }
            assert_eq!(ahead.reached_by_most(&all), reached, "{nodes:?}");
        }
    }

    #[test]
    fn only_what_no_leader_can_have_said_is_ahead() {
        let (ahead, now) = (NodesAhead::default(), mark(3, 200));
        ahead.begin_leading(mark(3, 100));
        assert!(ahead.registers(&node(1), mark(4, 0), now), "a later term");
        assert!(ahead.registers(&node(3), mark(3, 150), now), "the log has only passed it since");
        assert!(!ahead.registers(&node(3), mark(3, 200), now) && ahead.contains(&node(3)));
        assert!(!ahead.registers(&node(4), mark(2, 100), now));
        assert!(!ahead.registers(&node(4), mark(3, 200), now), "this leader has said it");
        assert!(!ahead.registers(&node(1), mark(0, 0), now) && !ahead.contains(&node(1)));
        ahead.begin_leading(mark(4, 300));
        assert!(ahead.is_empty());
    }
}
