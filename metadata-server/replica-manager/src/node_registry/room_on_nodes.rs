//! How many bytes a node may still get: what it said to have free, without what is reserved there and what was written
//! since.

use std::collections::BTreeMap;

use dfs_types::limits::NODE_HEARTBEAT_MS;
use dfs_types::{ChunkId, MonotonicMillis, NodeId, PrincipalId, TaskId, UploadId};

use super::registry::{Known, NodeRegistry};
use super::reservations::{Owner, Reservation, Reserved};

impl Known {
    /// The bytes of ended reservations may be on the nodes' disks already, and in no heartbeat yet.
    fn count_written(&mut self, ended: Vec<Reservation>) {
        for Reservation { nodes, bytes, .. } in ended {
            for node in nodes {
                if let Some(life) = self.lives.get_mut(&node) {
                    life.written = life.written.saturating_add(bytes);
                }
            }
        }
    }
}

/// Room reserved for a copy from node to node.
pub struct ReservedCopy {
    registry: NodeRegistry,
    task: TaskId,
}

impl Drop for ReservedCopy {
    fn drop(&mut self) {
        self.registry.release(Owner::Task(self.task));
    }
}

impl NodeRegistry {
    /// Bytes that may still be planned onto the node for an upload of this user.
    pub fn plannable(&self, node: &NodeId, user: PrincipalId, now: MonotonicMillis) -> u64 {
        self.room(node, now, |reserved, room| reserved.for_plan_of(user, room))
    }

    /// Bytes of the node that nobody has reserved.
    pub fn unreserved(&self, node: &NodeId, now: MonotonicMillis) -> u64 {
        self.room(node, now, |reserved, _| reserved.sum())
    }

    /// Bytes that the node may take for copies that chunks lack. What is reserved for uploads does not count, because a
    /// stored file in danger comes before a new one: an upload that finds its room taken plans again, and one that was
    /// abandoned keeps its room until its grants expire.
    pub fn room_for_missing_copies(&self, node: &NodeId, now: MonotonicMillis) -> u64 {
        self.room(node, now, |reserved, _| reserved.copies())
    }

    /// `counts` says how much of the reserved bytes counts on a node with so much room.
    fn room(&self, node: &NodeId, now: MonotonicMillis, counts: impl Fn(&Reserved, u64) -> u64) -> u64 {
        let Known { lives, reservations, .. } = &mut *self.lock();
        let room = lives.get(node).map_or(0, |life| life.free.saturating_sub(life.written));
        let reserved = reservations.on(node, now).map_or(0, |reserved| counts(reserved, room));
        room.saturating_sub(reserved)
    }

    /// An upload's chunk is about to be planned again, so its room on the nodes of the last plan is free.
    pub fn plan_again(&self, upload: UploadId, chunk: ChunkId) {
        self.lock().reservations.end(Owner::Upload(upload), chunk);
    }

    /// A chunk that is stored and in no page yet counts twice: as reserved, and in its node's heartbeat. So an upload that finds no
    /// room gives up the reservations that a heartbeat has probably seen. If a chunk was not stored after all, its node may refuse it.
    pub fn end_stored_reservations(&self, upload: UploadId, now: MonotonicMillis) -> bool {
        self.lock()
            .reservations
            .end_older(Owner::Upload(upload), now.saturating_sub(NODE_HEARTBEAT_MS * 3 / 2))
    }

    /// Reserves room for a chunk of this user's upload on each of these nodes, until it is stored or the grants expire.
    pub fn reserve(
        &self,
        (upload, user): (UploadId, PrincipalId),
        chunk: ChunkId,
        nodes: &[NodeId],
        bytes: u64,
        now: MonotonicMillis,
    ) {
        self.lock().reservations.reserve((Owner::Upload(upload), user), chunk, nodes, bytes, now);
    }

    /// Counts a reserved chunk as load of its nodes, until its reservation ends.
    pub fn count_in_flight(&self, upload: UploadId, chunk: ChunkId) {
        self.lock().reservations.count_in_flight(Owner::Upload(upload), chunk);
    }

    /// The bytes of this user's chunks that count as load, by node.
    pub fn bytes_in_flight(&self, user: PrincipalId, now: MonotonicMillis) -> BTreeMap<NodeId, u64> {
        self.lock().reservations.bytes_in_flight(user, now)
    }

    /// The nodes of this chunk, if it is among them.
    pub fn nodes_in_flight(&self, user: PrincipalId, chunk: ChunkId) -> Vec<NodeId> {
        self.lock().reservations.nodes_in_flight(user, chunk).to_vec()
    }

    /// Reserves room for a copy until what this returns is dropped.
    pub fn reserve_copy(
        &self,
        task: TaskId,
        chunk: ChunkId,
        node: &NodeId,
        bytes: u64,
        now: MonotonicMillis,
    ) -> ReservedCopy {
        let nodes = std::slice::from_ref(node);
        let owner = (Owner::Task(task), PrincipalId::default());
        self.lock().reservations.reserve(owner, chunk, nodes, bytes, now);
        ReservedCopy { registry: self.clone(), task }
    }

    /// Chunks of an upload are stored: the nodes count them from their next heartbeat on.
    pub fn stored(&self, upload: UploadId, chunks: impl Iterator<Item = ChunkId>) {
        let mut known = self.lock();
        let ended = chunks.filter_map(|chunk| known.reservations.end(Owner::Upload(upload), chunk)).collect();
        known.count_written(ended);
    }

    /// The upload is over, however it ended.
    pub fn upload_over(&self, upload: UploadId) {
        self.release(Owner::Upload(upload));
        self.lock().confirmed.remove(&upload);
    }

    fn release(&self, owner: Owner) {
        let mut known = self.lock();
        let ended = known.reservations.end_all(owner);
        known.count_written(ended);
    }

    /// Uploads for which room is reserved, behind `after`.
    pub fn uploads_with_room(&self, after: Option<UploadId>, limit: usize) -> Vec<UploadId> {
        self.lock().reservations.uploads(after, limit)
    }
}
