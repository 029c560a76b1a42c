//! Decides when the leader looks at which node's inventory.
//!
//! Each node is asked for its chunks page by page, independently of the others. After a page the node rests for
//! as long as the page took, and nine times as long while it serves users. So a look at a hundred nodes takes
//! as long as one at the largest of them. For large clusters the leader is the limit, because it reads its own
//! list for every page and may use half of one core for that.
//!
//! A walk counts only when it is whole, and the next leader begins it anew. So the leader finishes walks instead of advancing
//! all: the one that began first goes on first, and another begins only while none that has begun is due.

use std::collections::BTreeMap;

use dfs_types::limits::MAX_INVENTORIES_AT_ONCE;
use dfs_types::{Incarnation, MonotonicMillis, NodeId};

/// How many times as long as it worked a node rests.
const IDLE_REST: u64 = 1;
const BUSY_REST: u64 = 9;
/// The leader uses one part in so many of one core's time.
const LEADER_PARTS: u64 = 2;
/// The expected cost of a page for the leader before one was compared.
const FIRST_PAGE_MICROS: u64 = 10_000;

pub struct Walks {
    /// Pause between two looks at all that a node has.
    interval_ms: u64,
    nodes: BTreeMap<NodeId, NodeWalk>,
    under_way: usize,
    /// How many walks have begun.
    begun: u64,
    /// How long the leader worked on the last page. The next one is expected to take as long.
    page_micros: u64,
    /// When the leader may begin the next page.
    leader_due_micros: u64,
}

#[derive(Clone, Copy)]
struct NodeWalk {
    incarnation: Incarnation,
    is_able: bool,
    due_micros: u64,
    state: State,
    /// How long the leader was expected to work on the page under way.
    expected_micros: u64,
    /// Its next walk begins before those of other nodes.
    is_wanted: bool,
    /// The number of its last walk among all that have begun. 0: it had none.
    turn: u64,
    priority: Priority,
}

/// Orders the nodes whose first walk has not begun, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Priority {
    /// When it last passed a round of challenges, if the next one is due. Otherwise `u64::MAX`.
    pub proved_ms: u64,
    /// Each leader draws another one, so that leaders which change often leave out no node.
    pub lot: u64,
}

impl NodeWalk {
    /// Of the nodes that are due, the least is asked.
    fn rank(&self) -> (bool, bool, u64, Priority) {
        (self.state == State::Waiting, !self.is_wanted, self.turn, self.priority)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// No walk has begun.
    Waiting,
    /// Between two pages.
    Resting,
    Asked,
}

/// What one page took.
#[derive(Clone, Copy, Debug)]
pub struct PageCost {
    /// How long the node took to answer.
    pub node_micros: u64,
    /// How long the leader took to compare.
    pub leader_micros: u64,
}

impl Walks {
    pub fn new(interval_ms: u64) -> Self {
        Self {
            interval_ms,
            nodes: BTreeMap::new(),
            under_way: 0,
            begun: 0,
            page_micros: FIRST_PAGE_MICROS,
            leader_due_micros: 0,
        }
    }

    /// Begins to go through the nodes of the cluster. Nodes that are not named again with [`Walks::able`] are
    /// not asked, and nodes that are gone are forgotten.
    pub fn look(&mut self, still_there: impl Fn(&NodeId) -> bool) {
        self.nodes.retain(|node, walk| {
            walk.is_able = false;
            walk.state == State::Asked || still_there(node)
        });
    }

    /// A node can be asked. It is due at once if its data directory is a new one, or if somebody wants it
    /// looked at and it is not being looked at already. Such a node goes before others that wait.
    pub fn able(&mut self, node: &NodeId, incarnation: Incarnation, wanted: bool) {
        match self.nodes.get_mut(node) {
            Some(walk) if walk.incarnation == incarnation => {
                walk.is_able = true;
                if wanted && walk.state == State::Waiting {
                    (walk.due_micros, walk.is_wanted) = (0, true);
                }
            }
            // The answer of the directory before is still to come.
            Some(walk) if walk.state == State::Asked => {}
            known => {
                let walk = NodeWalk {
                    incarnation,
                    is_able: true,
                    due_micros: 0,
                    state: State::Waiting,
                    expected_micros: 0,
                    is_wanted: wanted || known.is_some(),
                    turn: 0,
                    priority: Priority::default(),
                };
                self.nodes.insert(node.clone(), walk);
            }
        }
    }

    /// Whether the node was named with [`Walks::able`].
    pub fn knows(&self, node: &NodeId) -> bool {
        self.nodes.contains_key(node)
    }

    pub fn set_priority(&mut self, node: &NodeId, priority: Priority) {
        if let Some(walk) = self.nodes.get_mut(node) {
            walk.priority = priority;
        }
    }

    /// Whether the node would be looked at now if somebody wanted it.
    pub fn hears_wishes(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_none_or(|walk| walk.state == State::Waiting)
    }

    /// The node whose next page is to be asked for now, if there is one, and its data directory.
    pub fn next(&mut self, now: MonotonicMillis) -> Option<(NodeId, Incarnation)> {
        let now = now * 1000;
        if self.under_way >= MAX_INVENTORIES_AT_ONCE || self.leader_due_micros > now {
            return None;
        }
        let waiting = self.nodes.iter_mut().filter(|(_, walk)| walk.is_able && walk.state != State::Asked);
        let due = waiting.filter(|(_, walk)| walk.due_micros <= now);
        let (node, walk) = due.min_by_key(|(_, walk)| walk.rank())?;
        if walk.state == State::Waiting {
            self.begun += 1;
            (walk.turn, walk.is_wanted) = (self.begun, false);
        }
        (walk.state, walk.expected_micros) = (State::Asked, self.page_micros);
        self.under_way += 1;
        self.leader_due_micros = self.leader_due_micros.max(now) + LEADER_PARTS * self.page_micros;
        Some((node.clone(), walk.incarnation))
    }

    /// How many milliseconds to wait until [`Walks::next`] may have something. None: until an answer comes.
    pub fn wait(&self, now: MonotonicMillis) -> Option<u64> {
        if self.under_way >= MAX_INVENTORIES_AT_ONCE {
            return None;
        }
        let waiting = self.nodes.values().filter(|walk| walk.is_able && walk.state != State::Asked);
        let due = waiting.map(|walk| walk.due_micros).min()?.max(self.leader_due_micros);
        Some(due.saturating_sub(now * 1000).div_ceil(1000))
    }

    /// A page was compared, and the walk goes on.
    pub fn page_done(&mut self, node: &NodeId, cost: PageCost, is_busy: bool, now: MonotonicMillis) {
        self.page_micros = cost.leader_micros;
        let rest = if is_busy { BUSY_REST } else { IDLE_REST };
        self.answered(node, cost.leader_micros, State::Resting, now * 1000 + rest * cost.node_micros);
    }

    /// The node's whole inventory was seen.
    pub fn walk_done(&mut self, node: &NodeId, cost: PageCost, now: MonotonicMillis) {
        self.answered(node, cost.leader_micros, State::Waiting, (now + self.interval_ms) * 1000);
    }

    /// The node did not answer: its walk begins again after `retry_ms`.
    pub fn given_up(&mut self, node: &NodeId, retry_ms: u64, now: MonotonicMillis) {
        self.answered(node, 0, State::Waiting, (now + retry_ms.min(self.interval_ms)) * 1000);
    }

    fn answered(&mut self, node: &NodeId, leader_micros: u64, state: State, due_micros: u64) {
        let Some(walk) = self.nodes.get_mut(node).filter(|walk| walk.state == State::Asked) else { return };
        self.under_way -= 1;
        self.leader_due_micros = (self.leader_due_micros + LEADER_PARTS * leader_micros)
            .saturating_sub(LEADER_PARTS * walk.expected_micros);
        (walk.state, walk.due_micros) = (state, due_micros);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Incarnation = Incarnation([1; 16]);
    const COST: PageCost = PageCost { node_micros: 10_000, leader_micros: 1_000 };

    fn name(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    fn asked(walks: &mut Walks, now: MonotonicMillis) -> Vec<String> {
        std::iter::from_fn(|| walks.next(now)).map(|(node, _)| node.to_string()).collect()
    }

    #[test]
    fn nodes_are_walked_over_side_by_side_and_rest_after_each_page() {
        let mut walks = Walks::new(60_000);
        for node in ["n1", "n2", "n3"] {
            walks.able(&name(node), A, false);
        }
        assert_eq!((asked(&mut walks, 0), walks.wait(0)), (vec!["n1".to_owned()], Some(20)));
        assert_eq!([asked(&mut walks, 20), asked(&mut walks, 40)].concat(), ["n2", "n3"]);
        assert_eq!(walks.wait(60), None, "until one answers");
        walks.page_done(&name("n1"), COST, false, 60);
        walks.page_done(&name("n2"), COST, true, 60);
        assert_eq!((asked(&mut walks, 69).len(), walks.wait(69)), (0, Some(1)));
        assert_eq!(asked(&mut walks, 70), ["n1"]);
        walks.walk_done(&name("n1"), COST, 80);
        assert_eq!(asked(&mut walks, 149), [""; 0]);
        assert_eq!(asked(&mut walks, 150), ["n2"]);
        // n3 does not answer, and the others do not wait for it.
        walks.given_up(&name("n3"), 10_000, 10_000);
        assert_eq!(asked(&mut walks, 19_999), [""; 0]);
        assert_eq!(asked(&mut walks, 20_000), ["n3"]);
        assert_eq!(asked(&mut walks, 60_080), ["n1"]);
    }

    #[test]
    fn the_leader_spends_half_its_time_at_most() {
        let mut walks = Walks::new(1);
        for n in 0..200 {
            walks.able(&name(&format!("n{n}")), A, false);
        }
        let (mut pages, mut now) = (0, 0);
        while now < 10_000 {
            for node in asked(&mut walks, now) {
                pages += 1;
                let cost = PageCost { node_micros: 1_000, leader_micros: 20_000 };
                walks.page_done(&name(&node), cost, false, now);
            }
            now += walks.wait(now).unwrap().max(1);
        }
        assert!((240..=252).contains(&pages), "{pages} pages of 20 ms in 10 s");
    }

    #[test]
    fn wishes_and_new_directories_are_due_at_once() {
        let mut walks = Walks::new(60_000);
        let n1 = name("n1");
        walks.able(&n1, A, true);
        assert_eq!(asked(&mut walks, 0), ["n1"]);
        assert!(!walks.hears_wishes(&n1));
        walks.walk_done(&n1, COST, 10);
        walks.able(&n1, A, false);
        assert_eq!(asked(&mut walks, 20), [""; 0]);
        assert!(walks.hears_wishes(&n1));
        walks.able(&n1, A, true);
        assert_eq!(asked(&mut walks, 20), ["n1"]);
        // Its directory is another one now, so that one is looked at next.
        walks.able(&n1, Incarnation([2; 16]), false);
        walks.given_up(&n1, 10_000, 30);
        walks.able(&n1, Incarnation([2; 16]), false);
        assert_eq!(walks.next(30), Some((n1.clone(), Incarnation([2; 16]))));
        walks.walk_done(&n1, COST, 40);
        walks.look(|_| true);
        assert_eq!(walks.wait(40), None, "it does not answer now");
        walks.able(&n1, Incarnation([2; 16]), false);
        assert_eq!(walks.wait(40), Some(60_000));
        walks.look(|_| false);
        assert!(walks.nodes.is_empty());
    }

    /// One leadership over 40 nodes of 20 pages, for which the leader is the limit: all would take 32 s. Returns the nodes
    /// whose walks ended within `millis`, in that order.
    fn lead(millis: u64, priority: impl Fn(usize) -> Priority) -> Vec<usize> {
        let (mut walks, mut pages, mut done) = (Walks::new(3_600_000), [0; 40], Vec::new());
        for n in 0..pages.len() {
            walks.able(&name(&format!("n{n}")), A, false);
            walks.set_priority(&name(&format!("n{n}")), priority(n));
        }
        let (cost, mut now) = (PageCost { node_micros: 50_000, leader_micros: 20_000 }, 0);
        while now < millis {
            for node in asked(&mut walks, now) {
                let n: usize = node[1..].parse().unwrap();
                pages[n] += 1;
                if pages[n] < 20 {
                    walks.page_done(&name(&node), cost, false, now);
                } else {
                    walks.walk_done(&name(&node), cost, now);
                    done.push(n);
                }
            }
            now += walks.wait(now).unwrap().max(1);
        }
        done
    }

    #[test]
    fn the_oldest_proofs_come_first_and_are_finished_before_others_begin() {
        let done = lead(4_000, |n| Priority { proved_ms: 100 - n as u64, lot: n as u64 });
        assert_eq!(done, [39, 38, 37, 36]);
    }

    /// With all nodes advancing side by side, no walk ended within a leadership of an eighth of the whole time.
    #[test]
    fn every_node_completes_an_inventory_although_leaders_change() {
        let (mut proved, mut drawn) = ([0; 40], std::collections::BTreeSet::new());
        for term in 1..=10 {
            for n in lead(4_000, |n| Priority { proved_ms: proved[n], lot: 0 }) {
                proved[n] = term;
            }
        }
        assert!(!proved.contains(&0), "{proved:?}");
        // While no round is due, nothing in the state says whose turn it is.
        for term in 0..150 {
            let lot =
                |n: usize| blake3::hash(&[term, n as u8]).as_bytes()[..8].try_into().map(u64::from_le_bytes);
            drawn.extend(lead(4_000, |n| Priority { proved_ms: u64::MAX, lot: lot(n).unwrap() }));
        }
        assert_eq!(drawn.len(), 40);
    }

    #[test]
    fn a_node_that_has_just_registered_goes_before_those_that_wait() {
        let mut walks = Walks::new(60_000);
        for (node, wanted) in [("n1", false), ("n2", true)] {
            walks.able(&name(node), A, wanted);
        }
        assert_eq!(asked(&mut walks, 0), ["n2"]);
    }
}
