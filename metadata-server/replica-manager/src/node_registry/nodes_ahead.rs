//! Chunk servers that have heard of entries which this cluster lacks. They delete nothing until an operator gives those entries up,
//! and they are evidence that the metadata went back in time. It is in the leader's memory only, and each leadership collects it again
//! from the registrations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_proto::v1::{HistoryMark, RejoiningMember};
use dfs_types::NodeId;
use tokio::sync::Notify;

/// How far a log has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogMark {
    pub term: u64,
    pub index: u64,
}

impl LogMark {
    pub fn exceeds(self, other: Self) -> bool {
        self.term > other.term || self.index > other.index
    }
}

/// What one node has heard of, and the cluster lacks.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct LostHistory {
    pub marks: Vec<HistoryMark>,
    /// Some if no recovery accounts for the marks: an index that the lost history has reached.
    pub reached: Option<u64>,
    /// The node has its first history here, and was only a guest of the others. So this one has lost nothing.
    pub is_guest: bool,
    /// The members of those histories that the cluster did not know.
    pub members: Vec<RejoiningMember>,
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
    ahead: BTreeMap<NodeId, LostHistory>,
    /// Marks that an operator has given up, until their node has registered without them.
    given_up: BTreeMap<NodeId, Vec<HistoryMark>>,
    /// Nodes that have not heard of that yet.
    untold: BTreeSet<NodeId>,
    given_up_members: BTreeSet<String>,
    /// An operator takes the word of any node.
    is_believed: bool,
}

impl NodesAhead {
    /// No effect if the leadership of this term, or of a later one, has begun already.
    pub fn begin_leading(&self, start: LogMark) {
        let mut evidence = self.lock();
        if evidence.start.term < start.term {
            *evidence = Evidence { start, ..Evidence::default() };
        }
    }

    /// The most that a node which registers can have heard of in this history, for marks that name no author. A quorum has confirmed
    /// that the log is at `now`.
    ///
    /// The log grows, and would soon pass a node that is a little ahead. But a node notes positions only from a leader with which
    /// it is registered, so at its first registration it cannot know more than the start of this leadership.
    pub fn most_known_to(&self, node: &NodeId, now: LogMark) -> LogMark {
        let mut evidence = self.lock();
        let is_first = evidence.registered.insert(node.clone()) && evidence.start.term == now.term;
        if is_first { evidence.start } else { now }
    }

    pub fn is_given_up(&self, node: &NodeId, mark: &HistoryMark) -> bool {
        self.lock().given_up.get(node).is_some_and(|marks| marks.contains(mark))
    }

    /// A node registers. Returns whether that is news.
    pub fn registers(&self, node: &NodeId, lost: LostHistory) -> bool {
        let mut evidence = self.lock();
        evidence.untold.remove(node);
        if lost.marks.is_empty() {
            evidence.ahead.remove(node);
            return false;
        }
        self.found.notify_one();
        let marks = lost.marks.clone();
        evidence.ahead.insert(node.clone(), lost).is_none_or(|before| before.marks != marks)
    }

    /// The node is told at its next registration.
    pub fn give_up(&self, node: &NodeId) {
        let mut evidence = self.lock();
        if let Some(lost) = evidence.ahead.remove(node) {
            evidence.given_up.insert(node.clone(), lost.marks);
            evidence.untold.insert(node.clone());
        }
    }

    pub fn is_untold(&self, node: &NodeId) -> bool {
        self.lock().untold.contains(node)
    }

    pub fn believe_any(&self) {
        self.lock().is_believed = true;
        self.found.notify_one();
    }

    /// Returns when a node shows a rollback. For one task.
    pub async fn until_some(&self) {
        while !self.shows_rollback() {
            self.found.notified().await;
        }
    }

    pub fn shows_rollback(&self) -> bool {
        let evidence = self.lock();
        evidence.ahead.values().any(|lost| lost.reached.is_some() && (!lost.is_guest || evidence.is_believed))
    }

    pub fn get(&self, node: &NodeId) -> Option<LostHistory> {
        self.lock().ahead.get(node).cloned()
    }

    pub fn contains(&self, node: &NodeId) -> bool {
        self.lock().ahead.contains_key(node)
    }

    /// Addresses by name, of the members of lost histories that no operator has given up.
    pub fn members(&self) -> BTreeMap<String, String> {
        let evidence = self.lock();
        let all = evidence.ahead.values().flat_map(|lost| &lost.members);
        let left = all.filter(|member| !evidence.given_up_members.contains(&member.name));
        left.map(|member| (member.name.clone(), member.address.clone())).collect()
    }

    pub fn give_up_member(&self, name: &str) {
        self.lock().given_up_members.insert(name.to_owned());
    }

    /// Some if at least half of the nodes that are not down show a rollback: an index that they have reached. `nodes` are all of the
    /// cluster, each with whether it is down. One of several nodes never chooses the index. It decides only among two, and not while
    /// a recovery is open, because a false mark would open one after the other.
    pub fn reached_by_most(&self, nodes: &[(NodeId, bool)], is_recovery_open: bool) -> Option<u64> {
        let evidence = self.lock();
        let reached_by = |node: &NodeId| evidence.ahead.get(node).filter(|lost| !lost.is_guest)?.reached;
        let mut reached: Vec<u64> = nodes.iter().filter_map(|(node, _)| reached_by(node)).collect();
        reached.sort_unstable_by(|a, b| b.cmp(a));
        let voters = nodes.iter().filter(|(node, is_down)| !is_down || reached_by(node).is_some()).count();
        let needed = voters.div_ceil(2).max(nodes.len().clamp(1, 2));
        let is_believed = evidence.is_believed && evidence.ahead.values().any(|lost| lost.reached.is_some());
        let is_one_of_two = nodes.len() == 2 && !reached.is_empty() && !is_recovery_open;
        reached.get(needed - 1).copied().or((is_believed || is_one_of_two).then_some(0))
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

    fn lost(index: u64) -> LostHistory {
        let marks = vec![HistoryMark { index, ..Default::default() }];
        LostHistory { marks, reached: Some(index), ..Default::default() }
    }

    #[test]
    fn half_of_the_nodes_decide_and_one_of_three_only_with_an_operator() {
        // For each node: the lost index that it has seen, and whether it is down.
        for (nodes, reached) in [
            (&[(500, false), (0, false), (0, false)][..], None),
            (&[(500, false), (0, true), (0, true)], None),
            (&[(u64::MAX, false), (500, false), (0, false)], Some(500)),
            (&[(500, false), (500, false), (0, false), (0, false)], Some(500)),
            (&[(500, false), (500, false), (0, false), (0, false), (0, false)], None),
            (&[(501, false), (500, false), (0, true), (0, true), (0, true)], Some(500)),
            (&[(u64::MAX, false), (0, false)], Some(0)),
            (&[(500, false)], Some(500)),
        ] {
            let ahead = NodesAhead::default();
            let mut all = Vec::new();
            for (number, (index, is_down)) in nodes.iter().enumerate() {
                ahead
                    .registers(&node(number), if *index > 0 { lost(*index) } else { LostHistory::default() });
                all.push((node(number), *is_down));
            }
            assert_eq!(ahead.reached_by_most(&all, false), reached, "{nodes:?}");
            ahead.believe_any();
            assert_eq!(ahead.reached_by_most(&all, false), reached.or(Some(0)), "{nodes:?}");
        }
        assert_eq!(NodesAhead::default().reached_by_most(&[], false), None);
    }

    #[test]
    fn an_operator_gives_up_only_the_marks_that_the_node_had_then() {
        let ahead = NodesAhead::default();
        assert!(ahead.registers(&node(1), lost(500)) && !ahead.registers(&node(1), lost(500)));
        ahead.give_up(&node(1));
        assert!(ahead.is_untold(&node(1)) && !ahead.shows_rollback());
        let is_given_up = |number, index| ahead.is_given_up(&node(number), &lost(index).marks[0]);
        assert_eq!([is_given_up(1, 500), is_given_up(1, 501), is_given_up(2, 500)], [true, false, false]);
        ahead.begin_leading(LogMark { term: 4, index: 300 });
        assert!(!is_given_up(1, 500));
    }

    #[test]
    fn at_its_first_registration_a_node_knows_only_the_start_of_the_leadership() {
        let (ahead, start, now) =
            (NodesAhead::default(), LogMark { term: 3, index: 100 }, LogMark { term: 3, index: 200 });
        ahead.begin_leading(start);
        assert_eq!([(); 2].map(|()| ahead.most_known_to(&node(1), now)), [start, now]);
    }
}
