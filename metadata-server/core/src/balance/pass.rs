//! One pass over the chunks of all nodes that are above their shares. A run makes passes until the nodes are even, or until a
//! whole pass finds nothing to move.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::moves::{ChunkPage, Round};
use super::shares::BalancePlan;
use crate::rows::ChunkKey;

/// Nodes of which one round reads a page.
const NODES_PER_ROUND: usize = 32;

#[derive(Default, Debug)]
pub struct Pass {
    cursors: BTreeMap<String, NodeCursor>,
    rounds: u64,
    /// A move was planned, or the leader has another reason to think that a further pass would find one.
    pub repeat: bool,
}

#[derive(Clone, Copy, Default, Debug)]
struct NodeCursor {
    after: Option<ChunkKey>,
    finished: bool,
    /// The round in which it last advanced.
    round: u64,
}

impl Pass {
    /// The nodes to read in the next round, each with the chunk behind which its page begins. Those that have waited longest
    /// come first. Empty: the pass is over.
    pub fn next_pages<'p>(&self, plan: &'p BalancePlan) -> Vec<(&'p str, Option<ChunkKey>)> {
        let above = plan.nodes.iter().filter(|node| !node.usage.draining && node.excess() > 0);
        let mut open: Vec<_> = above
            .map(|node| (node, self.cursors.get(&node.usage.node).copied().unwrap_or_default()))
            .filter(|(_, cursor)| !cursor.finished)
            .collect();
        open.sort_by_key(|(node, cursor)| (cursor.round, Reverse(node.excess())));
        open.truncate(NODES_PER_ROUND);
        open.into_iter().map(|(node, cursor)| (node.usage.node.as_str(), cursor.after)).collect()
    }

    /// Moves the cursors behind what this round has examined. Moves that then fail are found by the next pass.
    pub fn advance(&mut self, pages: &[ChunkPage], round: &Round) {
        self.rounds += 1;
        self.repeat |= !round.moves.is_empty();
        for (page, examined) in pages.iter().zip(&round.examined) {
            let cursor = self.cursors.entry(page.node.clone()).or_default();
            cursor.finished = page.is_last && *examined == page.chunks.len();
            if let Some(last) = page.chunks[..*examined].last() {
                (cursor.after, cursor.round) = (Some(last.key), self.rounds);
            }
        }
    }
}
