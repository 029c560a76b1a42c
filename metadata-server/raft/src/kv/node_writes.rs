//! Tells each view the generation of the rows of nodes, by which the replica manager keeps them decoded.

use std::sync::atomic::{AtomicU64, Ordering};

use metadata_core::kv::WriteSet;
use metadata_core::rows::{self, nodes::Nodes};

/// Counts the writes to rows of nodes. Those of incarnations are left out, because each put writes them.
pub(super) struct NodeWrites {
    generation: AtomicU64,
}

/// The generation while rows of nodes are being written.
const CHANGING: u64 = 0;

/// No two databases of a process share a generation, because an installed snapshot takes the place of another database.
fn unused_generation() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(CHANGING + 1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// A write to rows of nodes is under way until this is dropped.
pub(super) struct WritingNodes<'a>(&'a NodeWrites);

impl Drop for WritingNodes<'_> {
    fn drop(&mut self) {
        self.0.generation.store(unused_generation(), Ordering::SeqCst);
    }
}

impl Default for NodeWrites {
    fn default() -> Self {
        Self { generation: AtomicU64::new(unused_generation()) }
    }
}

impl NodeWrites {
    /// The present generation. None while rows of nodes are being written.
    pub fn generation(&self) -> Option<u64> {
        Some(self.generation.load(Ordering::SeqCst)).filter(|generation| *generation != CHANGING)
    }

    /// To be called before `writes` are written. The result is held until they are. Only apply writes, so there is one
    /// write at a time.
    pub fn writing(&self, writes: &WriteSet) -> Option<WritingNodes<'_>> {
        rows::written::<Nodes>(writes).next()?;
        self.generation.store(CHANGING, Ordering::SeqCst);
        Some(WritingNodes(self))
    }
}
