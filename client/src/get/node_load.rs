//! Which replica a read asks first: the one whose node has the least in flight for this client.
//!
//! The leader's plan spreads reads too, but it does not see them end. With a few gets for each disk, some disks then queue while
//! others idle. The plan still says which nodes are healthy, and decides between equal loads.
//!
//! A node on this machine costs neither TLS nor the network, so it may have more in flight than others: what it delivers in
//! [`LOCAL_LEAD`]. From the page cache that is nearly everything, and from a hard disk a few chunks.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{MAX_NODES, MIB};
use tokio::time::Instant;

use super::receive::name_of;

/// Smaller differences in load do not count, so that a chunk is mostly read from the node that has it in its page cache.
const STEP_BYTES: u64 = 4 * MIB;
/// A shorter get counts as so many, which a hard disk reads in the time of a seek.
const LEAST_BYTES: u64 = MIB;
const LOCAL_LEAD: Duration = Duration::from_millis(100);
const MAX_LEAD_BYTES: u64 = 64 * MIB;

/// One for each client.
#[derive(Default)]
pub(crate) struct NodeLoad {
    nodes: Mutex<BTreeMap<String, Load>>,
}

/// Of one node, in bytes.
#[derive(Clone, Copy, Default)]
struct Load {
    in_flight: u64,
    delivered: u64,
    /// What it delivers in [`LOCAL_LEAD`]: an average in which the last gets count most.
    lead: u64,
}

/// The node with the lowest is asked first. The fields are compared in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    steps_beyond_lead: u64,
    is_remote: bool,
    steps: u64,
}

/// A get counts as its node's load until this is dropped.
pub(crate) struct InFlight<'a> {
    load: &'a NodeLoad,
    node: &'a str,
    bytes: u64,
    begun: Instant,
    delivered_before: u64,
}

impl NodeLoad {
    /// Sorts healthy replicas, the best first. With `stays_near` the plan has weighed distances, which a client does not know. Then
    /// only local nodes compete with the plan's first.
    pub fn order(
        &self,
        nodes: &mut [v1::PlannedNode],
        is_local: impl Fn(&v1::PlannedNode) -> bool,
        stays_near: bool,
    ) {
        let nearest = nodes.first().filter(|_| stays_near).map(|first| name_of(first).to_owned());
        nodes.sort_by_cached_key(|node| {
            let (name, is_local) = (name_of(node), is_local(node));
            let competes = is_local || nearest.as_ref().is_none_or(|nearest| nearest == name);
            (!competes, competes.then(|| self.rank(name, is_local)))
        });
    }

    pub fn rank(&self, node: &str, is_local: bool) -> Rank {
        let load = self.lock().get(node).copied().unwrap_or_default();
        let (steps, lead) = (load.in_flight / STEP_BYTES, if is_local { load.lead / STEP_BYTES } else { 0 });
        Rank { steps_beyond_lead: steps.saturating_sub(lead), is_remote: !is_local, steps }
    }

    pub fn begin<'a>(&'a self, node: &'a str, bytes: u64) -> InFlight<'a> {
        let (bytes, mut nodes) = (bytes.max(LEAST_BYTES), self.lock());
        // Then some have left the cluster.
        if nodes.len() > MAX_NODES {
            nodes.retain(|_, load| load.in_flight > 0);
        }
        let load = nodes.entry(node.to_owned()).or_default();
        load.in_flight += bytes;
        InFlight { load: self, node, bytes, begun: Instant::now(), delivered_before: load.delivered }
    }

    /// How many nodes have a get in flight.
    pub fn busy_nodes(&self) -> usize {
        self.lock().values().filter(|load| load.in_flight > 0).count()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Load>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl InFlight<'_> {
    /// All bytes have come. The node's throughput is what it has delivered meanwhile, for this get and for others.
    pub fn succeeded(self) {
        let took = self.begun.elapsed().max(Duration::from_micros(1));
        if let Some(load) = self.load.lock().get_mut(self.node) {
            load.delivered += self.bytes;
            let lead = (load.delivered - self.delivered_before) as f64 * LOCAL_LEAD.div_duration_f64(took);
            load.lead = (3 * load.lead + (lead as u64).min(MAX_LEAD_BYTES)) / 4;
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if let Some(load) = self.load.lock().get_mut(self.node) {
            load.in_flight -= self.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [&str; 3] = ["n1", "n2", "n3"];
    const CHUNK: u64 = 4 * MIB;

    /// How many of so many concurrent gets each node is asked for.
    fn shares(load: &NodeLoad, gets: usize, bytes: u64, local: &[&str], stays_near: bool) -> [usize; 3] {
        let (mut shares, mut in_flight) = ([0; 3], Vec::new());
        for _ in 0..gets {
            let mut nodes = NODES.map(|name| v1::PlannedNode {
                node: Some(v1::NodeAddress { node_id: name.into(), address: String::new() }),
                grant: Default::default(),
            });
            load.order(&mut nodes, |node| local.contains(&name_of(node)), stays_near);
            let first = NODES.iter().position(|name| *name == name_of(&nodes[0])).unwrap();
            shares[first] += 1;
            in_flight.push(load.begin(NODES[first], bytes));
        }
        shares
    }

    /// The node sends chunks one after the other, each in so many milliseconds.
    async fn deliver(load: &NodeLoad, node: &str, millis: u64) {
        for _ in 0..20 {
            let get = load.begin(node, CHUNK);
            tokio::time::advance(Duration::from_millis(millis)).await;
            get.succeeded();
        }
    }

    #[test]
    fn the_plan_decides_between_equal_loads() {
        let load = NodeLoad::default();
        assert_eq!(shares(&load, 7, CHUNK, &[], false), [3, 2, 2]);
        assert_eq!(load.busy_nodes(), 0, "gets that are given up count no longer");
        assert_eq!(shares(&load, 5, 100, &[], false), [4, 1, 0]);
    }

    #[test]
    fn a_reader_with_a_domain_leaves_the_plan_only_for_local_nodes() {
        let load = NodeLoad::default();
        assert_eq!(shares(&load, 6, CHUNK, &[], true), [6, 0, 0]);
        assert_eq!(shares(&load, 6, CHUNK, &["n3"], true), [3, 0, 3]);
        assert_eq!(shares(&load, 6, CHUNK, &NODES, true), [2, 2, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_local_node_leads_by_what_it_delivers() {
        let load = NodeLoad::default();
        for (millis, expected) in [(2, [0, 0, 15]), (30, [4, 4, 7]), (500, [5, 5, 5])] {
            deliver(&load, "n3", millis).await;
            assert_eq!(shares(&load, 15, CHUNK, &["n3"], false), expected, "{millis} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn local_nodes_share_the_load_within_their_leads() {
        let load = NodeLoad::default();
        for node in NODES {
            deliver(&load, node, 2).await;
        }
        assert_eq!(shares(&load, 6, CHUNK, &NODES, true), [2, 2, 2]);
    }
}
