//! Erasure-coded chunks with their shards, and the chunks that wait for another form.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_NODES;
use dfs_types::{DfsError, ErasureCode, RealmId};

use super::chunks::{ChunkView, CopyView, copies, view_chunk};
use crate::coding_obstacles::RecodeDemand;
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::chunks::Chunks;
use crate::rows::nodes::Nodes;
use crate::rows::recodings::Recodings;
use crate::rows::{self, ChunkKey, RowError};
use crate::rules::roster::Roster;
use crate::rules::stripes::{parent_of, shards_of};

const SAMPLED_CHUNKS: usize = 256;
const SAMPLED_BUCKETS: usize = 1_000;

/// The shards of a chunk, and the nodes that have them.
#[derive(Clone, Debug, PartialEq)]
pub struct StripeView {
    pub chunk: ChunkKey,
    /// Of the chunk.
    pub sealed_length: u64,
    pub code: ErasureCode,
    /// By index.
    pub shards: Vec<ShardView>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ShardView {
    pub key: ChunkKey,
    pub sealed_length: u64,
    pub copies: Vec<CopyView>,
}

/// The stripe of a chunk, or that of which a shard is a part.
pub(super) fn view(
    kv: &dyn KvRead,
    roster: &mut Roster,
    key: ChunkKey,
    row: &v1::ChunkRow,
) -> Result<Option<StripeView>, RowError> {
    let parent = parent_of(key, row)?;
    let parent_row = parent.map(|parent| rows::must_get::<Chunks>(kv, &parent)).transpose()?;
    let (chunk, row) = (parent.unwrap_or(key), parent_row.as_ref().unwrap_or(row));
    let Some((code, keys)) = shards_of(chunk, row)? else { return Ok(None) };
    let mut shards = Vec::with_capacity(keys.len());
    for key in keys {
        let shard = rows::must_get::<Chunks>(kv, &key)?;
        shards.push(ShardView {
            key,
            sealed_length: shard.sealed_length,
            copies: copies(kv, roster, &shard)?,
        });
    }
    Ok(Some(StripeView { chunk, sealed_length: row.sealed_length, code, shards }))
}

/// Up to `limit` chunks that are not in the form that their references want, behind `after`.
pub fn recodings_page(
    kv: &dyn KvRead,
    after: Option<ChunkKey>,
    limit: usize,
) -> Result<Vec<ChunkView>, DfsError> {
    let mut roster = Roster::default();
    let page = rows::scan::<Recodings>(kv, &(), after.as_ref(), limit)?;
    let view =
        |(key, ())| Ok(view_chunk(kv, &mut roster, key).map_err(|error| error.through::<Recodings>(&key))?);
    page.into_iter().map(view).collect()
}

/// What the first chunks that wait for another form need, and the codes of the first buckets. Inconsistent rows are left
/// out, because the status must work with them.
pub fn recode_demand(kv: &dyn KvRead) -> Result<RecodeDemand, DfsError> {
    let (mut demand, mut roster) = (RecodeDemand::default(), Roster::default());
    let domains = domains_in_cluster(kv)?;
    for (key, _) in rows::scan_each::<Recodings>(kv, &(), None, SAMPLED_CHUNKS)? {
        if let Ok(chunk) = view_chunk(kv, &mut roster, key) {
            demand.add_chunk(&chunk, domains);
        }
    }
    let buckets = rows::scan_each::<Buckets>(kv, &(), None, SAMPLED_BUCKETS)?;
    for code in buckets.into_iter().filter_map(|(_, row)| row.ok()?.policy?.erasure()) {
        demand.add_code(code);
    }
    Ok(demand)
}

/// Whether any chunk of this realm has a row.
pub fn realm_has_chunks(kv: &dyn KvRead, realm: RealmId) -> Result<bool, DfsError> {
    Ok(rows::first::<Chunks>(kv, &realm)?.is_some())
}

/// How many failure domains have a node that is to stay. Nodes that are down count: otherwise an outage of all domains
/// but one would let whole stripes into that one.
pub fn domains_in_cluster(kv: &dyn KvRead) -> Result<usize, RowError> {
    let nodes = rows::scan::<Nodes>(kv, &(), None, MAX_NODES)?;
    Ok(domains_that_stay(nodes.iter().map(|(_, node)| node)))
}

/// [`domains_in_cluster`] for rows that are decoded already.
pub fn domains_that_stay<'a>(nodes: impl Iterator<Item = &'a v1::NodeRow>) -> usize {
    let stays =
        |node: &&v1::NodeRow| !matches!(node.state(), v1::NodeState::Draining | v1::NodeState::Removed);
    nodes.filter(stays).map(|node| &node.domain).collect::<BTreeSet<_>>().len()
}
