//! Which node a gateway calls first in a put, if chunk servers run on its machine. Bytes to those need neither TLS nor the
//! network. Only the order changes: which nodes hold a chunk, and which shard each one gets, is the leader's plan. For gets, see
//! `get/node_load.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use dfs_proto::v1;
use dfs_types::limits::MIB;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A local node is busy while so many MiB are in flight to it because it was preferred. This is the memory that
/// a node has for puts at one position of a chain. Each transfer counts at least 1 MiB.
const BUSY_MIB: u64 = 64;

/// The node to call first. The transfer counts as its load until this is dropped.
pub(crate) struct LocalChoice {
    pub index: usize,
    _load: OwnedSemaphorePermit,
}

impl LocalChoice {
    /// The others keep their order.
    pub fn move_to_front(&self, nodes: &mut [v1::PlannedNode]) {
        nodes[..=self.index].rotate_right(1);
    }
}

/// What is in flight with each local node.
#[derive(Default)]
pub(crate) struct LocalLoad {
    free: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl LocalLoad {
    /// The first of `nodes` that is local and not busy.
    pub fn choose(
        &self,
        nodes: &[v1::PlannedNode],
        is_local: impl Fn(&v1::NodeAddress) -> bool,
        bytes: u64,
    ) -> Option<LocalChoice> {
        let mib = bytes.div_ceil(MIB).clamp(1, BUSY_MIB) as u32;
        nodes.iter().enumerate().find_map(|(index, planned)| {
            let node = planned.node.as_ref().filter(|node| is_local(node))?;
            let mut all = self.free.lock().unwrap_or_else(PoisonError::into_inner);
            let free = all.entry(node.node_id.clone());
            let free = free.or_insert_with(|| Arc::new(Semaphore::new(BUSY_MIB as usize)));
            Some(LocalChoice { index, _load: Arc::clone(free).try_acquire_many_owned(mib).ok()? })
        })
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::ids::hex;

    use super::*;

    fn planned(names: &[&str]) -> Vec<v1::PlannedNode> {
        let node = |name: &&str| v1::PlannedNode {
            node: Some(v1::NodeAddress { node_id: (*name).into(), address: "h:1".into() }),
            grant: hex(name.as_bytes()).into(),
        };
        names.iter().map(node).collect()
    }

    fn is_n1(node: &v1::NodeAddress) -> bool {
        node.node_id == "n1"
    }

    #[test]
    fn a_chain_keeps_its_nodes_and_their_grants() {
        for (plan, chain) in [
            (["n1", "n2", "n3"], ["n1", "n2", "n3"]),
            (["n3", "n1", "n2"], ["n1", "n3", "n2"]),
            (["n3", "n2", "n1"], ["n1", "n3", "n2"]),
            (["n4", "n2", "n3"], ["n4", "n2", "n3"]),
        ] {
            let mut nodes = planned(&plan);
            if let Some(local) = LocalLoad::default().choose(&nodes, is_n1, MIB) {
                local.move_to_front(&mut nodes);
            }
            assert_eq!(nodes, planned(&chain));
        }
    }

    #[test]
    fn a_busy_node_is_not_preferred_until_a_transfer_ends() {
        let (load, nodes) = (LocalLoad::default(), planned(&["n2", "n1"]));
        let choose = |bytes| load.choose(&nodes, is_n1, bytes);
        assert!(choose(100 * MIB).is_some(), "any size fits");
        let mut puts: Vec<_> = (0..100).filter_map(|_| choose(4 * MIB)).collect();
        assert_eq!(puts.len(), 16);
        assert!(choose(1).is_none());
        puts.pop();
        assert_eq!(choose(4 * MIB).map(|local| local.index), Some(1));
    }
}
