//! Every chunk and shard that a run can store. There are few chunks, so that puts meet deduplication and garbage collection.
//!
//! A piece is a label followed by zeros, and its id is the real hash of that. So it has a real length and passes real
//! challenges, and no run has to keep or move its bytes. Shards carry no parity: any k of a stripe stand for the chunk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::LazyLock;

use chunk_format::erasure::Stripe;
use chunk_format::range::sent_groups;
use chunk_format::seal::sealed_length;
use chunk_format::tree::{self, GroupHash, GroupHasher, bytes_of_groups};
use dfs_types::erasure::MIN_CODED_BYTES;
use dfs_types::{ChunkKey, DfsError, ErasureCode, RealmId};
use metadata_core::rows::chunks::Chunks;
use metadata_core::rows::key_bytes;
use model_check::REALM;
use replica_manager::RangeResponse;

/// Chunks are numbered from 0, and called `c0`, `c1` and so on.
pub const CHUNKS: usize = 24;
/// The first ones are too small for an erasure code.
const SMALL_CHUNKS: usize = 4;
const SMALL_BYTES: u64 = 20_000;
const CODES: [(u32, u32); 3] = [(2, 1), (2, 2), (3, 1)];

/// A replica or a shard.
pub struct Piece {
    pub chunk: usize,
    /// The code and the index. None: a replica.
    pub shard: Option<(ErasureCode, usize)>,
    pub key: ChunkKey,
    pub length: u64,
    label: String,
    groups: Vec<GroupHash>,
}

struct Catalog {
    /// The replicas come first, by number.
    pieces: Vec<Piece>,
    by_key: BTreeMap<ChunkKey, usize>,
    /// The number of the chunk, by the key of a row of it or of its shards.
    by_row: BTreeMap<Vec<u8>, usize>,
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let replica = |chunk| Piece::new(chunk, None, REALM, sealed_length(plain_length(chunk)));
    let mut pieces: Vec<Piece> = (0..CHUNKS).map(replica).collect();
    for chunk in SMALL_CHUNKS..CHUNKS {
        let id = pieces.get(chunk).expect("each chunk has a replica").key.chunk;
        for code in CODES.map(code) {
            let stripe = Stripe::new(id, plain_length(chunk), code).expect("a chunk can have this length");
            for index in 0..code.shards() {
                let length = stripe.shard_length(index).expect("the code has this shard");
                pieces.push(Piece::new(chunk, Some((code, index)), REALM.of_shards(), length));
            }
        }
    }
    Catalog {
        by_key: pieces.iter().enumerate().map(|(at, piece)| (piece.key, at)).collect(),
        by_row: pieces.iter().map(|piece| (key_bytes::<Chunks>(&piece.key), piece.chunk)).collect(),
        pieces,
    }
});

pub fn code((data, parity): (u32, u32)) -> ErasureCode {
    ErasureCode::new(data, parity).expect("a valid code")
}

pub fn plain_length(chunk: usize) -> u64 {
    if chunk < SMALL_CHUNKS { SMALL_BYTES } else { MIN_CODED_BYTES }
}

pub fn replica(chunk: usize) -> &'static Piece {
    &CATALOG.pieces[chunk]
}

pub fn piece(key: ChunkKey) -> &'static Piece {
    &CATALOG.pieces[*CATALOG.by_key.get(&key).expect("the leader names only pieces that were stored")]
}

/// By index.
pub fn shards(chunk: usize, code: ErasureCode) -> Vec<&'static Piece> {
    let is_wanted = |piece: &&Piece| piece.chunk == chunk && piece.shard.is_some_and(|(of, _)| of == code);
    CATALOG.pieces.iter().filter(is_wanted).collect()
}

pub fn chunk_of_row(row: &[u8]) -> Option<usize> {
    CATALOG.by_row.get(row).copied()
}

/// How many of these pieces of one chunk could be lost, in its better form. None: they do not give the chunk.
pub fn margin(pieces: impl Iterator<Item = ChunkKey>) -> Option<usize> {
    let (mut replicas, mut stripes) = (0_usize, BTreeMap::<(u32, u32), BTreeSet<usize>>::new());
    for key in pieces {
        match piece(key).shard {
            None => replicas += 1,
            Some((code, index)) => _ = stripes.entry(code.numbers()).or_default().insert(index),
        }
    }
    let spare_shards =
        stripes.iter().filter_map(|((data, _), found)| found.len().checked_sub(*data as usize));
    spare_shards.chain(replicas.checked_sub(1)).max()
}

impl Piece {
    fn new(chunk: usize, shard: Option<(ErasureCode, usize)>, realm: RealmId, length: u64) -> Self {
        let label = match shard {
            None => format!("c{chunk}"),
            Some((code, index)) => format!("c{chunk}/{code}/s{index}"),
        };
        let mut hasher = GroupHasher::with_length(length);
        hasher.update(label.as_bytes());
        hasher.update(&vec![0; length as usize - label.len()]);
        let (id, groups) = hasher.finish();
        Self { chunk, shard, key: ChunkKey::new(realm, id), length, label, groups }
    }

    /// What a node sends for these groups.
    pub fn range(&self, first_group: u32, group_count: u32) -> Result<RangeResponse, DfsError> {
        let sent = sent_groups(self.length, first_group, group_count)?;
        let length: u64 = sent.iter().map(|range| bytes_of_groups(self.length, range)).sum();
        let mut bytes = vec![0; length as usize];
        if sent.iter().any(|range| range.contains(&0)) {
            bytes[..self.label.len()].copy_from_slice(self.label.as_bytes());
        }
        Ok(RangeResponse { proof: tree::proof(&self.groups, &sent).concat().into(), bytes })
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.label)
    }
}
