//! Room on nodes that plans have set aside, so that two plans do not count on the same bytes.
//!
//! Each reservation is for one chunk of one upload or one copying task. It ends as soon as the chunk is stored, is
//! planned again, or is not wanted any more. At the latest it ends when its grants expire. The table is in memory and
//! bounded. If it is full, the oldest reservation of the user who has most is forgotten.
//!
//! One user could reserve all room with chunks that never come. So what others have reserved counts only up to an equal
//! share of the room. Then two plans may count on the same bytes, and the node refuses one of the chunks.

mod in_flight;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use dfs_types::limits::{GRANT_LIFETIME_MS, MAX_RESERVATIONS};
use dfs_types::{ChunkId, MonotonicMillis, NodeId, PrincipalId, TaskId, UploadId};

use in_flight::InFlight;

/// Whose room it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Owner {
    Upload(UploadId),
    Task(TaskId),
}

/// What one chunk takes on each of these nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reservation {
    pub nodes: Vec<NodeId>,
    pub bytes: u64,
    /// Who uploads; zero for a copy.
    user: PrincipalId,
    until: MonotonicMillis,
}

/// Bytes reserved on one node, by who uploads. Those of copies are the cluster's own, which has the id zero.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reserved {
    by_user: BTreeMap<PrincipalId, u64>,
}

impl Reserved {
    const COPIES: PrincipalId = PrincipalId([0; 16]);

    pub fn copies(&self) -> u64 {
        self.by_user.get(&Self::COPIES).copied().unwrap_or(0)
    }

    /// What is reserved in all.
    pub fn sum(&self) -> u64 {
        self.by_user.values().fold(0, |sum, bytes| sum.saturating_add(*bytes))
    }

    /// What counts when this user plans another chunk on a node with so much room: all of the user's own and of copies,
    /// and of the others each an equal share of the room at most.
    pub fn for_plan_of(&self, user: PrincipalId, room: u64) -> u64 {
        let is_other = |other: &PrincipalId| *other != user && *other != Self::COPIES;
        let others = self.by_user.keys().filter(|other| is_other(other)).count() as u64;
        let share = room.saturating_sub(self.copies()) / (others + 1);
        let counted =
            self.by_user.iter().map(|(of, bytes)| if is_other(of) { share.min(*bytes) } else { *bytes });
        counted.fold(0, u64::saturating_add)
    }
}

#[derive(Default)]
pub struct Reservations {
    all: BTreeMap<(Owner, ChunkId), Reservation>,
    /// The same, oldest first.
    by_end: BTreeSet<ByEnd>,
    /// Sums of the above.
    on_nodes: BTreeMap<NodeId, Reserved>,
    /// Those of each user, oldest first.
    of: BTreeMap<PrincipalId, BTreeSet<ByEnd>>,
    in_flight: InFlight,
}

type ByEnd = (MonotonicMillis, Owner, ChunkId);

impl Reservations {
    /// Reserves room for one grant lifetime. What the same owner had reserved for the same chunk ends. `user` is zero
    /// for a copy.
    pub fn reserve(
        &mut self,
        (owner, user): (Owner, PrincipalId),
        chunk: ChunkId,
        nodes: &[NodeId],
        bytes: u64,
        now: MonotonicMillis,
    ) {
        self.expire(now);
        self.end(owner, chunk);
        if self.all.len() >= MAX_RESERVATIONS
            && let Some((owner, chunk)) = self.least_needed()
        {
            self.end(owner, chunk);
        }
        for node in nodes {
            let sum = self.on_nodes.entry(node.clone()).or_default().by_user.entry(user).or_default();
            *sum = sum.saturating_add(bytes);
        }
        let until = now + GRANT_LIFETIME_MS;
        self.by_end.insert((until, owner, chunk));
        self.of.entry(user).or_default().insert((until, owner, chunk));
        self.all.insert((owner, chunk), Reservation { nodes: nodes.to_vec(), bytes, user, until });
    }

    /// From now until its end, this reservation counts as load of its nodes.
    pub fn count_in_flight(&mut self, owner: Owner, chunk: ChunkId) {
        if let Some(reservation) = self.all.get(&(owner, chunk)) {
            self.in_flight.add(owner, chunk, reservation);
        }
    }

    pub fn bytes_in_flight(&mut self, user: PrincipalId, now: MonotonicMillis) -> BTreeMap<NodeId, u64> {
        self.expire(now);
        self.in_flight.bytes(user)
    }

    /// Where the user has this chunk in flight.
    pub fn nodes_in_flight(&self, user: PrincipalId, chunk: ChunkId) -> &[NodeId] {
        let found = self.in_flight.owner_of(user, chunk).and_then(|owner| self.all.get(&(owner, chunk)));
        found.map_or(&[], |reservation| reservation.nodes.as_slice())
    }

    /// The oldest one of the user who has most.
    fn least_needed(&self) -> Option<(Owner, ChunkId)> {
        let most = self.of.values().max_by_key(|reserved| reserved.len())?;
        most.first().map(|(_, owner, chunk)| (*owner, *chunk))
    }

    /// Ends one reservation; what it was.
    pub fn end(&mut self, owner: Owner, chunk: ChunkId) -> Option<Reservation> {
        let ended = self.all.remove(&(owner, chunk))?;
        self.by_end.remove(&(ended.until, owner, chunk));
        self.in_flight.remove(owner, chunk, &ended);
        let user = ended.user;
        if let Some(reserved) = self.of.get_mut(&user) {
            reserved.remove(&(ended.until, owner, chunk));
            if reserved.is_empty() {
                self.of.remove(&user);
            }
        }
        for node in &ended.nodes {
            let Some(reserved) = self.on_nodes.get_mut(node) else { continue };
            let left = reserved.by_user.get(&user).map_or(0, |sum| sum.saturating_sub(ended.bytes));
            match left {
                0 => reserved.by_user.remove(&user),
                left => reserved.by_user.insert(user, left),
            };
            if reserved.by_user.is_empty() {
                self.on_nodes.remove(node);
            }
        }
        Some(ended)
    }

    /// Ends all that is reserved for `owner`.
    pub fn end_all(&mut self, owner: Owner) -> Vec<Reservation> {
        let from = (owner, ChunkId([0; 32]));
        let of_owner = self.all.range(from..).map(|(key, _)| *key).take_while(|(of, _)| *of == owner);
        let chunks: Vec<ChunkId> = of_owner.map(|(_, chunk)| chunk).collect();
        chunks.into_iter().filter_map(|chunk| self.end(owner, chunk)).collect()
    }

    /// Ends those of `owner` that were made before this time. Says whether there were any.
    pub fn end_older(&mut self, owner: Owner, made_before: MonotonicMillis) -> bool {
        let of_owner = self.all.range((owner, ChunkId([0; 32]))..=(owner, ChunkId([0xff; 32])));
        let older = of_owner.filter(|(_, reserved)| reserved.until < made_before + GRANT_LIFETIME_MS);
        let chunks: Vec<ChunkId> = older.map(|((_, chunk), _)| *chunk).collect();
        for chunk in &chunks {
            self.end(owner, *chunk);
        }
        !chunks.is_empty()
    }

    /// Bytes reserved on a node, if there are any.
    pub fn on(&mut self, node: &NodeId, now: MonotonicMillis) -> Option<&Reserved> {
        self.expire(now);
        self.on_nodes.get(node)
    }

    /// Uploads that have reservations, in the order of their ids, behind `after`, at most `limit`.
    pub fn uploads(&self, after: Option<UploadId>, limit: usize) -> Vec<UploadId> {
        let mut found = Vec::new();
        let mut from = match after {
            Some(after) => behind(after),
            None => Bound::Included((Owner::Upload(UploadId([0; 16])), ChunkId([0; 32]))),
        };
        while found.len() < limit {
            let next = self.all.range((from, Bound::Unbounded)).next();
            let Some(((Owner::Upload(upload), _), _)) = next else { break };
            found.push(*upload);
            from = behind(*upload);
        }
        found
    }

    fn expire(&mut self, now: MonotonicMillis) {
        while let Some((until, owner, chunk)) = self.by_end.first().copied()
            && until <= now
        {
            self.end(owner, chunk);
        }
    }
}

fn behind(upload: UploadId) -> Bound<(Owner, ChunkId)> {
    Bound::Excluded((Owner::Upload(upload), ChunkId([0xff; 32])))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn chunk(number: u64) -> ChunkId {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&number.to_be_bytes());
        ChunkId(id)
    }

    const ANN: PrincipalId = PrincipalId([0xaa; 16]);
    const UPLOAD: (Owner, PrincipalId) = (Owner::Upload(UploadId([1; 16])), ANN);
    const TASK: (Owner, PrincipalId) = (Owner::Task(TaskId([1; 16])), Reserved::COPIES);

    /// A put that was refused planned its chunk again and again, and each plan took room of its own for a minute:
    /// a node with 28 MB free had none for the copy that another chunk lacked.
    #[test]
    fn a_chunk_planned_again_takes_its_room_once() {
        let mut reservations = Reservations::default();
        let (n1, n2, n3) = (node("n1"), node("n2"), node("n3"));
        for now in 0..20 {
            reservations.reserve(UPLOAD, chunk(1), &[n1.clone(), n2.clone()], 3, now);
        }
        reservations.reserve(UPLOAD, chunk(1), &[n2.clone(), n3.clone()], 3, 20);
        reservations.reserve(TASK, chunk(1), std::slice::from_ref(&n2), 3, 20);
        let on = |reservations: &mut Reservations, now| {
            [&n1, &n2, &n3].map(|node| {
                let on = reservations.on(node, now).cloned().unwrap_or_default();
                (on.by_user.get(&ANN).copied().unwrap_or(0), on.copies())
            })
        };
        assert_eq!(on(&mut reservations, 20), [(0, 0), (3, 3), (3, 0)]);
        assert_eq!(reservations.end_all(UPLOAD.0).len(), 1);
        assert_eq!(reservations.end_all(UPLOAD.0), []);
        assert_eq!(on(&mut reservations, 20), [(0, 0), (0, 3), (0, 0)]);
        assert_eq!(on(&mut reservations, 20 + GRANT_LIFETIME_MS), [(0, 0); 3]);
        assert!(reservations.all.is_empty() && reservations.by_end.is_empty() && reservations.of.is_empty());
    }

    #[test]
    fn load_is_of_one_user_and_ends_with_its_reservation() {
        let mut reservations = Reservations::default();
        let (n1, n2, bob) = (node("n1"), node("n2"), PrincipalId([0xbb; 16]));
        let both = [n2.clone(), n1.clone()];
        reservations.reserve(UPLOAD, chunk(1), &both, 3, 0);
        reservations.reserve(UPLOAD, chunk(2), &both[1..], 4, 1);
        reservations.reserve(UPLOAD, chunk(3), &both, 100, 1);
        for counted in [1, 1, 2, 9] {
            reservations.count_in_flight(UPLOAD.0, chunk(counted));
        }
        assert_eq!(reservations.nodes_in_flight(ANN, chunk(1)), both);
        for (user, other) in [(bob, 1), (ANN, 0), (ANN, 3)] {
            assert!(reservations.nodes_in_flight(user, chunk(other)).is_empty());
        }
        reservations.end(UPLOAD.0, chunk(3));
        assert_eq!(reservations.bytes_in_flight(ANN, 1), BTreeMap::from([(n1.clone(), 7), (n2, 3)]));
        assert!(reservations.bytes_in_flight(bob, 1).is_empty());
        assert_eq!(reservations.bytes_in_flight(ANN, GRANT_LIFETIME_MS), BTreeMap::from([(n1, 4)]));
        reservations.end_all(UPLOAD.0);
        assert!(reservations.bytes_in_flight(ANN, GRANT_LIFETIME_MS).is_empty());
    }

    #[test]
    fn a_full_table_forgets_the_oldest() {
        let mut reservations = Reservations::default();
        for n in 0..MAX_RESERVATIONS as u64 + 10 {
            reservations.reserve(UPLOAD, chunk(n), &[node("n1")], 1, n / 1000);
        }
        assert_eq!((reservations.all.len(), reservations.by_end.len()), (MAX_RESERVATIONS, MAX_RESERVATIONS));
        assert_eq!(reservations.on(&node("n1"), 0).unwrap().by_user[&ANN], MAX_RESERVATIONS as u64);
        assert_eq!(reservations.end(UPLOAD.0, chunk(0)), None);
        assert!(reservations.end(UPLOAD.0, chunk(10)).is_some());
        // Those of others stay, although they are older.
        let bobs = (Owner::Upload(UploadId([2; 16])), PrincipalId([0xbb; 16]));
        reservations.reserve(bobs, chunk(1), &[node("n1")], 1, 0);
        for n in 0..100 {
            reservations.reserve(UPLOAD, chunk(n + 1_000_000), &[node("n1")], 1, 1_000);
        }
        assert!(reservations.end(bobs.0, chunk(1)).is_some());
    }

    /// A user planned chunks that never came, and nobody else could put anything for a minute.
    #[test]
    fn what_others_reserve_counts_up_to_an_equal_share() {
        let (greedy, ann, bob) = (PrincipalId([1; 16]), PrincipalId([2; 16]), PrincipalId([3; 16]));
        let reserved = |sums: &[(PrincipalId, u64)]| Reserved { by_user: sums.iter().copied().collect() };
        let one = reserved(&[(greedy, 100)]);
        assert_eq!((one.for_plan_of(greedy, 100), one.for_plan_of(ann, 100)), (100, 50));
        let two = reserved(&[(greedy, 100), (ann, 10)]);
        assert_eq!(two.for_plan_of(ann, 100), 60);
        assert_eq!(two.for_plan_of(bob, 100), 43, "33 of the greedy one, and all of ann's");
        // Copies are not the greedy one's loss alone: they come first.
        let with_copies = reserved(&[(Reserved::COPIES, 20), (greedy, 100)]);
        assert_eq!((with_copies.copies(), with_copies.for_plan_of(ann, 100)), (20, 60));
        assert_eq!(Reserved::default().for_plan_of(ann, 100), 0);
    }

    #[test]
    fn uploads_are_listed_once_each_and_tasks_are_not() {
        let mut reservations = Reservations::default();
        for n in [3, 1, 2] {
            for number in 0..3 {
                let upload = (Owner::Upload(UploadId([n; 16])), ANN);
                reservations.reserve(upload, chunk(number), &[node("n1")], 1, 0);
            }
        }
        reservations.reserve(TASK, chunk(1), &[node("n1")], 1, 0);
        let upload = |n| UploadId([n; 16]);
        assert_eq!(reservations.uploads(None, 2), [upload(1), upload(2)]);
        assert_eq!(reservations.uploads(Some(upload(2)), 2), [upload(3)]);
        assert_eq!(reservations.uploads(Some(upload(3)), 2), []);
    }
}
