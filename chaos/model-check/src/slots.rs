//! The one chunk of the model, its shards, and the places where they can be stored.

use std::fmt;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{ChunkId, ChunkKey, ErasureCode, RealmId};

pub const CHUNK: ChunkKey = ChunkKey { realm: RealmId([0xad; 16]), chunk: ChunkId([0; 32]) };
const NAMES: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// Piece 0 is the replica. The others are the shards of [`code`].
pub const PIECES: u8 = 4;
pub const SLOTS: usize = NAMES.len() * PIECES as usize;

pub fn code() -> ErasureCode {
    ErasureCode::new(2, 1).expect("2+1 is a code")
}

pub fn piece_key(piece: u8) -> ChunkKey {
    if piece == 0 { CHUNK } else { CHUNK.across_stripe(ChunkId([piece; 32])) }
}

/// A chunk server, by its incarnation number, which begins at 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Node(pub u8);

impl Node {
    pub fn named(name: &str) -> Self {
        Self(NAMES.iter().position(|known| *known == name).expect("a node of the model") as u8 + 1)
    }

    pub fn name(self) -> &'static str {
        NAMES[usize::from(self.0 - 1)]
    }

    pub fn incarnation(self) -> Bytes {
        vec![self.0; 16].into()
    }

    pub fn slots(self) -> SlotSet {
        (0..PIECES).map(|piece| Slot { node: self, piece }).collect()
    }
}

/// One piece on one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Slot {
    pub node: Node,
    pub piece: u8,
}

impl Slot {
    pub fn of(node: &str, key: ChunkKey) -> Self {
        Self::numbered(Node::named(node).0.into(), key)
    }

    pub fn numbered(number: u32, key: ChunkKey) -> Self {
        Self { node: Node(number as u8), piece: key.chunk.0[0] }
    }

    pub fn index(self) -> usize {
        usize::from((self.node.0 - 1) * PIECES + self.piece)
    }

    pub fn key(self) -> ChunkKey {
        piece_key(self.piece)
    }

    pub fn stored(self, epoch: u64) -> v1::StoredAt {
        v1::StoredAt { node_id: self.node.name().into(), incarnation: self.node.incarnation(), epoch }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct SlotSet(u16);

impl SlotSet {
    pub const ALL: Self = Self(u16::MAX);
    pub const REPLICAS: Self = Self(0x1111);

    pub fn iter(mut self) -> impl Iterator<Item = Slot> {
        std::iter::from_fn(move || {
            let index = self.0.trailing_zeros() as u8;
            self.0 &= self.0.checked_sub(1)?;
            Some(Slot { node: Node(index / PIECES + 1), piece: index % PIECES })
        })
    }

    pub fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn and(self, other: impl Into<Self>) -> Self {
        Self(self.0 & other.into().0)
    }

    pub fn with(self, other: impl Into<Self>) -> Self {
        Self(self.0 | other.into().0)
    }

    pub fn without(self, other: impl Into<Self>) -> Self {
        Self(self.0 & !other.into().0)
    }

    /// Whether a piece can be copied or computed from these.
    pub fn yields(self, piece: u8) -> bool {
        let has = |piece: &u8| self.0 & (Self::REPLICAS.0 << piece) != 0;
        has(&piece) || has(&0) || (1..PIECES).filter(has).count() >= code().data_shards()
    }
}

impl From<Slot> for SlotSet {
    fn from(slot: Slot) -> Self {
        Self(1 << slot.index())
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        slots.into_iter().fold(Self(0), Self::with)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.piece {
            0 => f.write_str(self.node.name()),
            piece => write!(f, "{}/s{}", self.node.name(), piece - 1),
        }
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}]", self.iter().map(|slot| slot.to_string()).collect::<Vec<_>>().join(" "))
    }
}
