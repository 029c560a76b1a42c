//! What chunk servers say in registrations and heartbeats, and what their silence means.

use dfs_proto::v1;
use dfs_types::{Incarnation, MonotonicMillis, NodeId};
use metadata_core::rows::ChunkKey;

use super::registry::{ASK_FOR_ALL, NodeLife, NodeRegistry};

/// When silence counts.
#[derive(Clone, Copy, Debug)]
pub struct LivenessTimes {
    pub suspect_ms: u64,
    pub down_ms: u64,
}

/// What silence says of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Up,
    Suspect,
    Down,
}

impl NodeRegistry {
    /// A registration: the only message with the build's version.
    pub fn registered(
        &self,
        node: &NodeId,
        request: &v1::RegisterNodeRequest,
        incarnation: Incarnation,
        now: (MonotonicMillis, u64),
    ) {
        let mut known = self.lock();
        let life = known.lives.entry(node.clone()).or_insert_with(|| NodeLife::new(incarnation));
        if life.incarnation != incarnation {
            *life = NodeLife::new(incarnation);
        }
        (life.heard, life.heard_unix_ms) = (Some(now.0), now.1);
        // A node that is still opening its store does not know its size. What was known of it stays true.
        life.index_rebuilding = request.capacity == 0;
        if !life.index_rebuilding {
            let free = request.capacity.saturating_sub(request.used);
            (life.capacity, life.used, life.free) = (request.capacity, request.used, free);
        }
        life.version.clone_from(&request.version);
        life.machine.clone_from(&request.machine);
        life.device.clone_from(&request.device);
        life.file_system.clone_from(&request.file_system);
        life.sure_after = ASK_FOR_ALL;
        life.no_questions_until = 0;
        life.scrub = None;
        // What it has after a restart need not be what it had.
        known.walk_wishes.insert(node.clone());
        known.confirmed.clear();
    }

    /// A heartbeat. False if this leader has no registration of that incarnation: the node must
    /// register again, and counts as silent until it did.
    pub fn heard(
        &self,
        node: &NodeId,
        heartbeat: &v1::HeartbeatRequest,
        incarnation: Incarnation,
        now: (MonotonicMillis, u64),
    ) -> bool {
        let mut known = self.lock();
        let registered = |life: &&mut NodeLife| life.incarnation == incarnation && life.heard.is_some();
        let Some(life) = known.lives.get_mut(node).filter(registered) else {
            return false;
        };
        (life.heard, life.heard_unix_ms) = (Some(now.0), now.1);
        if heartbeat.capacity > 0 {
            (life.capacity, life.used) = (heartbeat.capacity, heartbeat.used);
        }
        life.free = heartbeat.free;
        life.write_stalled_ms = heartbeat.write_stalled_ms;
        life.reclaimable = heartbeat.reclaimable;
        life.disk_state = match heartbeat.disk_state() {
            _ if heartbeat.index_rebuilding => v1::DiskState::Unspecified,
            // A chunk server of release 0.8.
            v1::DiskState::Unspecified => v1::DiskState::with_free(heartbeat.free),
            state => state,
        };
        // A missing chunk says nothing about the disk: a reader may have asked for one that was just moved.
        if let Some(fault) = heartbeat.faults.iter().find(|fault| fault.corrupt) {
            life.last_damaged = ChunkKey::from_slices(&fault.realm_id, &fault.chunk_id).ok();
        }
        life.written = 0;
        life.chunks = heartbeat.chunks;
        life.index_rebuilding = heartbeat.index_rebuilding;
        life.streams = heartbeat.streams;
        life.program_replaced = heartbeat.program_replaced;
        life.scrub.clone_from(&heartbeat.scrub);
        true
    }

    /// This leader has no quorum and refuses heartbeats, so silence up to now says nothing about a node.
    pub fn restart_listening(&self, now: MonotonicMillis) {
        self.lock().listening_since = now;
    }

    /// Whether every node that runs has had the time to register with this leader.
    pub fn has_listened(&self, times: LivenessTimes, now: MonotonicMillis) -> bool {
        now.saturating_sub(self.lock().listening_since) >= times.suspect_ms
    }

    /// What the silence of a node says now. Silence counts only while this leader has been listening.
    pub fn verdict(
        &self,
        node: &NodeId,
        incarnation: Incarnation,
        times: LivenessTimes,
        now: MonotonicMillis,
    ) -> Verdict {
        let known = self.lock();
        let life = known.lives.get(node).filter(|life| life.incarnation == incarnation);
        let heard = life.and_then(|life| life.heard).unwrap_or(0);
        let silent = now.saturating_sub(heard.max(known.listening_since));
        if silent >= times.down_ms {
            Verdict::Down
        } else if silent >= times.suspect_ms {
            Verdict::Suspect
        } else {
            Verdict::Up
        }
    }

    /// Whether this leader has heard this incarnation since it began to listen.
    pub fn was_heard(&self, node: &NodeId, incarnation: Incarnation) -> bool {
        let known = self.lock();
        let life = known.lives.get(node).filter(|life| life.incarnation == incarnation);
        life.and_then(|life| life.heard).is_some_and(|heard| heard >= known.listening_since)
    }

    /// The last heartbeat, for the status. A leader that regains its quorum presumes its nodes alive, as a new one does. Their
    /// earlier heartbeats would pass for evidence of that, so it shows 0 too.
    pub fn shown_heartbeat_unix_ms(&self, node: &NodeId, incarnation: Incarnation, is_alive: bool) -> u64 {
        if is_alive && !self.was_heard(node, incarnation) {
            return 0;
        }
        let known = self.lock();
        let life = known.lives.get(node).filter(|life| life.incarnation == incarnation);
        life.map_or(0, |life| life.heard_unix_ms)
    }

    /// Whether the node answers, as far as this leader can tell: heard in time, or up by the state and
    /// not a suspect interval silent since this leadership began.
    pub fn is_alive(
        &self,
        node: &NodeId,
        incarnation: Incarnation,
        times: LivenessTimes,
        now: MonotonicMillis,
    ) -> bool {
        let known = self.lock().lives.get(node).is_some_and(|life| life.incarnation == incarnation);
        known && self.verdict(node, incarnation, times, now) == Verdict::Up
    }
}
