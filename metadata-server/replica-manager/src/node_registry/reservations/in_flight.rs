//! Those reservations that count as load of their nodes. Each user has sums of their own, so nobody can steer another user's
//! chunks by planning some that never come.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::{ChunkId, NodeId, PrincipalId, UploadId};

use super::{Owner, Reservation};

#[derive(Default)]
pub(super) struct InFlight {
    by_user: BTreeMap<PrincipalId, OfUser>,
}

#[derive(Default)]
struct OfUser {
    chunks: BTreeSet<(ChunkId, Owner)>,
    bytes: BTreeMap<NodeId, u64>,
}

impl InFlight {
    pub fn add(&mut self, owner: Owner, chunk: ChunkId, reservation: &Reservation) {
        let of_user = self.by_user.entry(reservation.user).or_default();
        if of_user.chunks.insert((chunk, owner)) {
            for node in &reservation.nodes {
                let sum = of_user.bytes.entry(node.clone()).or_default();
                *sum = sum.saturating_add(reservation.bytes);
            }
        }
    }

    /// Does nothing for a reservation that was not added.
    pub fn remove(&mut self, owner: Owner, chunk: ChunkId, reservation: &Reservation) {
        let Some(of_user) = self.by_user.get_mut(&reservation.user) else { return };
        if of_user.chunks.remove(&(chunk, owner)) {
            for node in &reservation.nodes {
                match of_user.bytes.get_mut(node) {
                    Some(sum) if *sum > reservation.bytes => *sum -= reservation.bytes,
                    _ => _ = of_user.bytes.remove(node),
                }
            }
        }
        if of_user.chunks.is_empty() {
            self.by_user.remove(&reservation.user);
        }
    }

    pub fn bytes(&self, user: PrincipalId) -> BTreeMap<NodeId, u64> {
        self.by_user.get(&user).map(|of_user| of_user.bytes.clone()).unwrap_or_default()
    }

    /// One of the user's uploads that has this chunk in flight.
    pub fn owner_of(&self, user: PrincipalId, chunk: ChunkId) -> Option<Owner> {
        let from = (chunk, Owner::Upload(UploadId([0; 16])));
        let (found, owner) = self.by_user.get(&user)?.chunks.range(from..).next()?;
        (*found == chunk).then_some(*owner)
    }
}
