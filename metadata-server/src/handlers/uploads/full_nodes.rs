//! Tells a full cluster from one with too few nodes, when a chunk cannot be placed.

use dfs_types::{DfsError, ErrorCode};

use crate::handlers::nodes::grants::NodeTable;
use crate::pipeline::session::Session;

/// Full nodes that an error names.
const MAX_NAMED: usize = 16;

impl Session {
    /// Reservations do not count here: they end by themselves, and clients wait for that after `not_enough_nodes`.
    ///
    /// # Errors
    /// `no_space` if fewer than `needed` nodes have space for the chunk, and the full ones would make up for that.
    pub(super) fn must_have_space(
        &self,
        table: &NodeTable,
        needed: usize,
        sealed_length: u64,
    ) -> Result<(), DfsError> {
        let (mut with_space, mut full) = (0, Vec::new());
        for at in table.iter().filter(|at| at.takes_chunks()) {
            match self.parts().registry.life(&at.node) {
                Some(life) if life.is_too_full_for(sealed_length) => full.push(at.node.as_str()),
                Some(life) if life.free >= sealed_length => with_space += 1,
                _ => {}
            }
        }
        if with_space >= needed || with_space + full.len() < needed {
            return Ok(());
        }
        let mut names = full[..full.len().min(MAX_NAMED)].join(", ");
        if full.len() > MAX_NAMED {
            names += &format!(" and {} more", full.len() - MAX_NAMED);
        }
        Err(DfsError::new(
            ErrorCode::NoSpace,
            format!(
                "a chunk of {sealed_length} bytes needs space on {needed} nodes and finds it on {with_space} (full: \
                 {names}): delete files or add chunk servers"
            ),
        ))
    }
}
