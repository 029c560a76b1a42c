//! Copies of chunks that no file refers to, and that chunk servers keep while a recovery is open or they are ahead. The inventory
//! counts them. The count is in the leader's memory only, so a new leader counts again.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use dfs_types::NodeId;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Unclaimed {
    pub copies: u64,
    pub bytes: u64,
}

impl Unclaimed {
    pub fn add(&mut self, more: Unclaimed) {
        self.copies = self.copies.saturating_add(more.copies);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

/// By node, of those whose whole inventory was seen.
#[derive(Default)]
pub struct UnclaimedByNode(Mutex<BTreeMap<NodeId, Unclaimed>>);

impl UnclaimedByNode {
    pub fn note(&self, node: &NodeId, unclaimed: Unclaimed) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(node.clone(), unclaimed);
    }

    pub fn is_counted(&self, node: &NodeId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(node)
    }

    pub fn of(&self, node: &NodeId) -> Option<Unclaimed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(node).copied()
    }

    pub fn forget_node(&self, node: &NodeId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(node);
    }

    /// A new leadership, or the recovery is over.
    pub fn forget(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Of how many nodes, and all that they keep.
    pub fn sum(&self) -> (u32, Unclaimed) {
        let by_node = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut sum = Unclaimed::default();
        by_node.values().for_each(|unclaimed| sum.add(*unclaimed));
        (by_node.len() as u32, sum)
    }
}
