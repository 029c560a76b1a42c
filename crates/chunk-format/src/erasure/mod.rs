//! Erasure coding: a sealed chunk as a stripe of k data shards and m parity shards, of which any k give the chunk back.
//! docs/reference/formats.md has the format.
//!
//! | to | use |
//! |---|---|
//! | make shards and their ids | [`ShardSet::split`] |
//! | fetch a whole shard | [`Stripe::request`], [`ShardRequest::accept`] |
//! | make a lost shard or the chunk, without a key | [`Stripe::rebuild_shard`], [`Stripe::rebuild_chunk`] |
//! | read a whole chunk | [`Stripe::open`] |
//! | read a range | [`Stripe::plan_range`], then [`ShardRange::open`] or [`ShardRange::open_degraded`] |
//! | find the damaged shard after one of these failed | [`ShardRows::verify`] |
//! | learn what an unlisted shard belongs to | [`ShardTrailer::parse`] |
//!
//! Results are checked against an id, and inputs are not: so a damaged shard gives an error and never wrong bytes, and a
//! read hashes each byte once.

mod codec;
mod fetch;
mod read;
mod rebuild;
mod self_test;
mod split;
mod stripe;
mod trailer;

pub use dfs_types::{ErasureCode, ErasureCodeError};
pub use fetch::{ShardRequest, ShardRows};
pub use read::ShardRange;
pub use self_test::self_test;
pub use split::{Shard, ShardSet};
pub use stripe::Stripe;
pub use trailer::ShardTrailer;

#[cfg(test)]
mod tests;
