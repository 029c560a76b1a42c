//! Tests of stripes, with a node that serves shards by the functions that a chunk server uses.

mod damage;
mod layout;
mod losses;
mod oracle;
mod ranges;
mod vectors;

use bytes::BytesMut;
use dfs_types::limits::FRAME_BYTES;

use super::*;
use crate::error::FormatError;
use crate::range::sent_groups;
use crate::seal::{ContentSecret, SealedChunk, seal};
use crate::tree::{self, GroupHash};
use crate::vectors::{pattern, secret_of};

const FRAME: usize = FRAME_BYTES;

fn code(text: &str) -> ErasureCode {
    text.parse().unwrap()
}

/// Lengths at which the last frame or the tail crosses the border of a group, in a chunk of `frames` frames.
fn border_lengths(frames: usize) -> [usize; 5] {
    let (full, tail) = (frames * FRAME, 16 * frames + 64);
    [full - FRAME + 1, full - tail, full - tail + 1, full - 1, full]
}

/// A chunk, and its shards as nodes have stored them.
struct StoredStripe {
    plain: Vec<u8>,
    secret: ContentSecret,
    chunk: SealedChunk,
    stripe: Stripe,
    shards: Vec<SealedChunk>,
}

impl StoredStripe {
    fn new(code: ErasureCode, length: usize) -> Self {
        Self::of(code, pattern(length))
    }

    fn of(code: ErasureCode, plain: Vec<u8>) -> Self {
        let secret = secret_of(&plain);
        let chunk = seal(&secret, &plain).unwrap();
        let set = ShardSet::split(&chunk, code).unwrap();
        assert_eq!(ShardSet::ids_of(&chunk, code).unwrap(), (set.stripe(), set.ids().collect::<Vec<_>>()));
        // As a put does: the length is a sealed length, and the bytes hash to the id.
        let store = |shard: &Shard| {
            let stored = SealedChunk::verify(&shard.id(), bytes_of(shard).into()).unwrap();
            assert_eq!(stored.groups, shard.groups());
            stored
        };
        Self { plain, secret, chunk, stripe: set.stripe(), shards: set.shards().iter().map(store).collect() }
    }

    /// What a chunk server sends for a request, and its proof.
    fn serve(&self, request: &ShardRequest) -> (BytesMut, Vec<GroupHash>) {
        let SealedChunk { bytes, groups, .. } = &self.shards[request.index()];
        let sent = sent_groups(bytes.len() as u64, request.first_group(), request.group_count()).unwrap();
        let offset = |group: u32| (group as usize * FRAME).min(bytes.len());
        let mut response = BytesMut::new();
        for range in &sent {
            response.extend_from_slice(&bytes[offset(range.start)..offset(range.end)]);
        }
        (response, tree::proof(groups, &sent))
    }

    fn fetch(&self, request: &ShardRequest) -> ShardRows {
        request.accept(self.serve(request).0).unwrap()
    }

    fn whole(&self, indices: impl IntoIterator<Item = usize>) -> Vec<ShardRows> {
        indices.into_iter().map(|index| self.fetch(&self.stripe.request(index).unwrap())).collect()
    }

    /// The part that is exactly one frame.
    fn frame(&self, frame: usize) -> ShardRange {
        let length = FRAME.min(self.plain.len() - frame * FRAME);
        self.stripe.plan_range((frame * FRAME) as u64, length as u64).unwrap().remove(0)
    }
}

fn bytes_of(shard: &Shard) -> Vec<u8> {
    shard.parts().collect::<Vec<_>>().concat()
}

/// Every way to choose `count` of the indices below `total`.
fn choices(total: usize, count: usize) -> impl Iterator<Item = Vec<usize>> {
    (0u32..1 << total)
        .filter(move |mask| mask.count_ones() as usize == count)
        .map(move |mask| (0..total).filter(|index| mask & (1 << index) != 0).collect())
}
