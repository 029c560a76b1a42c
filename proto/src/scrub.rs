//! What a node's scrub progress says about one of its copies.

use dfs_types::ChunkKey;

use crate::v1;

impl v1::ScrubProgress {
    /// The start of the last pass that covered this key; 0 if none has. The node has checked its copy since then: in that
    /// pass, or when it received the copy.
    pub fn verified_unix_ms(&self, key: &ChunkKey) -> u64 {
        let parse = |key: &v1::ChunkKey| ChunkKey::from_slices(&key.realm_id, &key.chunk_id).ok();
        let (origin, cursor) = (self.origin.as_ref().and_then(parse), self.cursor.as_ref().and_then(parse));
        // Keys up to the origin come last in a pass.
        let is_covered = origin
            .zip(cursor)
            .is_some_and(|(origin, cursor)| (*key <= origin, *key) <= (cursor <= origin, cursor));
        if is_covered { self.started_unix_ms } else { self.previous_started_unix_ms }
    }
}
