//! What the leader knows of the copies that the state lists on each node: which are there for sure, which the node has to
//! be asked about, and how many its last inventory missed.

use dfs_types::{Incarnation, MonotonicMillis, NodeId, Position, UploadId};
use metadata_core::inventory::too_many_absent;
use metadata_core::rows::ChunkKey;

use super::registry::{ASK_FOR_ALL, NodeRegistry};

/// Chunks that nodes found damaged and nobody looked at yet.
const MAX_FAULTS: usize = 4096;

/// A node that did not answer whether it has its copies is not asked again for so long. Its disk may hang.
pub(super) const NO_QUESTIONS_MS: u64 = 10_000;
/// Open uploads of which the leader knows how many chunks were confirmed.
pub(super) const MAX_CONFIRMED_UPLOADS: usize = 1024;

/// Enough for 16 pages whose checks take several calls.
const MAX_CHECKED_SECRETS: usize = 16_384;

/// Listed chunks that a node's whole inventory did not show.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Absence {
    pub listed: u64,
    pub absent: u64,
    /// So many that none is struck off for being absent before an operator accepted the loss, or the
    /// chunks are back.
    pub held: bool,
    /// How many an operator accepted as lost.
    pub confirmed: u64,
}

impl NodeRegistry {
    /// Notes a chunk about which the node is to be asked. False if there is no room for it now.
    pub fn report_fault(&self, node: &NodeId, chunk: ChunkKey) -> bool {
        let mut known = self.lock();
        let has_room = known.faults.len() < MAX_FAULTS;
        if has_room {
            known.faults.insert((node.clone(), chunk));
        }
        has_room
    }

    /// Has the node's whole inventory looked at soon.
    pub fn wish_walk(&self, node: &NodeId) {
        self.lock().walk_wishes.insert(node.clone());
    }

    /// Takes up to `count` of the faults reported.
    pub fn take_faults(&self, count: usize) -> Vec<(NodeId, ChunkKey)> {
        let mut known = self.lock();
        std::iter::from_fn(|| known.faults.pop_first()).take(count).collect()
    }

    /// A whole inventory of this incarnation missed `absent` of `listed` chunks: what holds now. None
    /// if the node is another by now.
    pub fn inventoried(
        &self,
        node: &NodeId,
        incarnation: Incarnation,
        listed: u64,
        absent: u64,
    ) -> Option<Absence> {
        let mut known = self.lock();
        let life = known.lives.get_mut(node).filter(|life| life.incarnation == incarnation)?;
        let confirmed = if absent == 0 { 0 } else { life.absence.confirmed };
        let held = too_many_absent(listed, absent, confirmed);
        life.absence = Absence { listed, absent, held, confirmed };
        Some(life.absence)
    }

    /// The node has registered, and this position was read after it had asked to. So it stores whatever is planned at
    /// later positions in the data directory that it has now.
    pub fn sure_after(&self, node: &NodeId, incarnation: Incarnation, position: Position) {
        let mut known = self.lock();
        if let Some(life) = known.lives.get_mut(node).filter(|life| life.incarnation == incarnation) {
            life.sure_after = position.0;
        }
    }

    /// A walk over the node's inventory has ended. The copies that it missed are struck off, or they are held.
    pub fn compared(&self, node: &NodeId, incarnation: Incarnation) {
        let mut known = self.lock();
        // The node has registered again since the walk began, so there will be another one.
        let is_old = known.walk_wishes.contains(node);
        let Some(life) = known.lives.get_mut(node).filter(|life| life.incarnation == incarnation) else {
            return;
        };
        match life.absence.held {
            false if !is_old => life.sure_after = 0,
            true if life.sure_after == 0 => {
                life.sure_after = ASK_FOR_ALL;
                known.confirmed.clear();
            }
            _ => {}
        }
    }

    /// Whether a copy that is listed with this epoch is there, as far as anybody can know without asking the node.
    pub fn is_sure(&self, node: &NodeId, incarnation: Incarnation, epoch: u64) -> bool {
        let known = self.lock();
        let life = known.lives.get(node).filter(|life| life.incarnation == incarnation);
        life.is_some_and(|life| life.sure_after == 0 || epoch > life.sure_after)
    }

    /// The same for all copies on all nodes.
    pub fn is_sure_of_all(&self) -> bool {
        self.lock().lives.values().all(|life| life.sure_after == 0)
    }

    /// The node did not answer whether it has its copies.
    pub fn gave_no_answer(&self, node: &NodeId, now: MonotonicMillis) {
        if let Some(life) = self.lock().lives.get_mut(node) {
            life.no_questions_until = now + NO_QUESTIONS_MS;
        }
    }

    /// Whether the node can be asked that now.
    pub fn takes_questions(&self, node: &NodeId, now: MonotonicMillis) -> bool {
        self.lock().lives.get(node).is_some_and(|life| life.no_questions_until <= now)
    }

    /// Of how many chunks of this open upload the copies were confirmed since any node registered.
    pub fn confirmed_chunks(&self, upload: UploadId) -> u32 {
        self.lock().confirmed.get(&upload).copied().unwrap_or(0)
    }

    /// The copies of the upload's chunks `from..to` were confirmed. This has no effect if those before them need to be
    /// confirmed again, because a node has registered meanwhile.
    pub fn confirmed(&self, upload: UploadId, from: u32, to: u32) {
        let confirmed = &mut self.lock().confirmed;
        if confirmed.get(&upload).copied().unwrap_or(0) != from {
            return;
        }
        if confirmed.len() >= MAX_CONFIRMED_UPLOADS && !confirmed.contains_key(&upload) {
            // Ids begin with the time, so this is the oldest upload.
            confirmed.pop_first();
        }
        confirmed.insert(upload, to);
    }

    /// Whether a secret was found to open its chunk, in a call that could not check all of its page.
    pub fn is_secret_checked(&self, hash: &[u8; 32]) -> bool {
        self.lock().checked_secrets.contains(hash)
    }

    pub fn note_checked_secrets(&self, hashes: Vec<[u8; 32]>) {
        let checked = &mut self.lock().checked_secrets;
        if checked.len() + hashes.len() > MAX_CHECKED_SECRETS {
            checked.clear();
        }
        checked.extend(hashes);
    }

    /// Whether the node's word that it lacks a chunk is not acted on now.
    pub fn holds_absence(&self, node: &NodeId, incarnation: Incarnation) -> bool {
        let known = self.lock();
        known.lives.get(node).is_some_and(|life| life.incarnation == incarnation && life.absence.held)
    }

    /// An operator accepts the loss of what the last inventory missed. None: nothing is held.
    pub fn confirm_loss(&self, node: &NodeId) -> Option<Absence> {
        let mut known = self.lock();
        let life = known.lives.get_mut(node).filter(|life| life.absence.held)?;
        life.absence.held = false;
        life.absence.confirmed = life.absence.absent;
        let absence = life.absence;
        known.walk_wishes.insert(node.clone());
        Some(absence)
    }

    /// Whether somebody wants the node's inventory looked at now; forgets the wish.
    pub fn take_walk_wish(&self, node: &NodeId) -> bool {
        self.lock().walk_wishes.remove(node)
    }
}
