//! How full each node is by the state's byte counts. A surplus copy leaves the fullest node, so that trimming never undoes a
//! move.

use std::collections::BTreeMap;

use crate::query::NodeView;

/// Stored bytes and capacity by incarnation number.
#[derive(Clone, Default, Debug)]
pub struct FillLevels(BTreeMap<u32, (u64, u64)>);

impl FillLevels {
    pub fn of(nodes: &[NodeView]) -> Self {
        let entry =
            |node: &NodeView| (node.row.incarnation_number, (node.incarnation.bytes, node.row.capacity));
        Self(nodes.iter().map(entry).collect())
    }

    /// Only for comparisons. An unknown node is empty.
    pub fn level(&self, number: u32) -> u128 {
        self.0.get(&number).map_or(0, |(stored, capacity)| level(*stored, *capacity))
    }

    /// A copy of so many bytes is about to leave the node.
    pub fn remove(&mut self, number: u32, bytes: u64) {
        if let Some((stored, _)) = self.0.get_mut(&number) {
            *stored = stored.saturating_sub(bytes);
        }
    }
}

/// A node that has not reported its capacity counts as empty.
pub(super) fn level(stored: u64, capacity: u64) -> u128 {
    (u128::from(stored) << 64).checked_div(u128::from(capacity)).unwrap_or(0)
}
