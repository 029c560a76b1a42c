//! Shards that the state does not know, of chunks that files refer to.
//!
//! Mostly they are left from a conversion that failed. But a state that comes from a backup, or from a member that was
//! behind, lists replicas that have become shards since: then these shards are all that is left of the chunk. So an
//! inventory never takes such a shard for an orphan. It is deleted only after the nodes have confirmed the form that the
//! state lists. If that form is lost, the shards are decoded, checked against the chunk id, and listed where they are.
//! Each is verified on its disk first, because the decoder reads only k, and the command that lists a whole stripe may drop the replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use chunk_format::erasure::Stripe;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, NodeId};
use futures::future::join_all;
use metadata_core::apply::{RELEASE_0_10, require_level};
use metadata_core::query::{self, ChunkView, CopyView};
use metadata_core::repair::{ShardSource, StripeSources};
use metadata_core::rows::ChunkKey;

use super::confirm::confirm;
use super::copying::{copy_limit, stripe_sources};
use super::resting::Resting;
use super::split::{shard_ids, verify_shard, witness_request};
use crate::node_registry::stray_shards::StrayShard;
use crate::{GrantFor, NodeAt, NodeTable, ReceiptScope, ReplicaManager, Timing, View};

pub(crate) const STRAY_SHARDS_WORKER: &str = "stray-shards";
/// Chunks that are decoded at once.
const PAGE: usize = 8;
const DESCRIBE_LIMIT: Duration = Duration::from_secs(10);
const FIRST_BACKOFF_MS: u64 = 1_000;
const LONGEST_BACKOFF_MS: u64 = 60_000;

/// Of these chunks on a node, which have no row, those that are no orphans: stray shards, which are noted, damaged ones that
/// may belong to a lost chunk, and all that the node could not be asked about.
pub(super) async fn set_apart(
    manager: &ReplicaManager,
    at: &NodeAt,
    suspects: &[ChunkKey],
) -> Result<Vec<ChunkKey>, DfsError> {
    let mut kept = Vec::new();
    for keys in suspects.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        let chunks = keys.iter().copied().map(Into::into).collect();
        let request = v1::ProbeRequest { incarnation: at.incarnation.to_vec().into(), chunks, verify: false };
        let described = match manager.nodes.describe_shards(&at.target(), request, DESCRIBE_LIMIT).await {
            Ok(described) => described.shards,
            Err(error) => {
                tracing::info!(node = %at.node, code = %error.code, %error, "the node cannot say which chunks are shards, so they are kept");
                kept.extend(keys);
                continue;
            }
        };
        let view = manager.view()?;
        let mut named = BTreeSet::new();
        for shard in described {
            let key = shard.shard.unwrap_or_default();
            let key = ChunkKey::from_slices(&key.realm_id, &key.chunk_id)?;
            named.insert(key);
            let parent = query::chunk(&view, key.across_stripe(ChunkId::from_slice(&shard.chunk_id)?))?;
            if let Some(parent) =
                parent.filter(|parent| parent.wanted > 0 && parent.parent_stripe().is_none())
            {
                let code = (shard.data_shards, shard.parity_shards);
                let stray = StrayShard { code, index: shard.index, id: key.chunk, node: at.node.clone() };
                manager.strays.note(parent.key, stray);
                kept.push(key);
            }
        }
        // A shard whose trailer is damaged names no chunk, but its other groups may be the last ones.
        let unnamed: Vec<ChunkKey> = keys.iter().copied().filter(|key| !named.contains(key)).collect();
        for of_one_realm in unnamed.chunk_by(|a, b| a.realm == b.realm) {
            if may_be_of_lost_chunk(&view, of_one_realm[0])? {
                kept.extend(of_one_realm);
            }
        }
    }
    Ok(kept)
}

/// Whether any chunk is lost whose shards would be in the realm of this key.
fn may_be_of_lost_chunk(view: &View, shard: ChunkKey) -> Result<bool, DfsError> {
    let start = shard.across_stripe(ChunkId([0; 32]));
    Ok(query::lost_page(view, Some(start), 1)?.iter().any(|lost| lost.key.realm == start.realm))
}

pub struct StrayShardCheck {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    term: u64,
    backoff: Resting,
    after: Option<ChunkKey>,
}

impl StrayShardCheck {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing, term: u64) -> Self {
        Self {
            manager,
            timing,
            term,
            backoff: Resting::new(FIRST_BACKOFF_MS, LONGEST_BACKOFF_MS),
            after: None,
        }
    }

    /// True if nothing is left to do about these shards.
    async fn settle(
        &self,
        table: &NodeTable,
        key: ChunkKey,
        strays: &[StrayShard],
    ) -> Result<bool, DfsError> {
        let manager = &self.manager;
        let chunk = query::chunk(&manager.view()?, key)?;
        let Some(chunk) = chunk.filter(|chunk| chunk.wanted > 0) else { return Ok(true) };
        // A dead node that drains stays in that state, so its copies are listed as usable for good.
        let is_readable = |_, copy: &CopyView| {
            let node = NodeId::new(copy.holder.node_id.as_str()).ok();
            copy.is_usable() && node.and_then(|node| table.get(&node)).is_some_and(|at| at.alive)
        };
        let is_stranded =
            chunk.copies_where(is_readable) == 0 && require_level(&manager.view()?, RELEASE_0_10).is_ok();
        if chunk.present == 0 && (chunk.leaving() == 0 || is_stranded) {
            let mut failed = Ok(false);
            for of_one_code in strays.chunk_by(|a, b| a.code == b.code) {
                match self.adopt(table, &chunk, of_one_code).await {
                    Ok(true) => return Ok(true),
                    Ok(false) => {}
                    Err(error) => failed = Err(error),
                }
            }
            return failed;
        }
        let view = manager.view()?;
        let confirmed = confirm(manager, view, chunk.pieces().collect()).await?;
        if chunk.copies_where(|key, copy| confirmed.has(key, copy)) < chunk.wanted {
            return Ok(false);
        }
        let mut by_node = BTreeMap::<&NodeId, Vec<v1::ChunkKey>>::new();
        for stray in strays {
            by_node.entry(&stray.node).or_default().push(key.across_stripe(stray.id).into());
        }
        for (node, chunks) in by_node {
            let Some(at) = table.get(node) else { continue };
            let orphans = v1::PurgeOrphans {
                node_id: node.to_string(),
                incarnation: at.incarnation.to_vec().into(),
                chunks,
                touched_since: confirmed.epoch,
            };
            crate::telemetry::orphans_found(manager.propose(Kind::PurgeOrphans(orphans)).await?.count);
        }
        Ok(true)
    }

    /// Lists the good ones of these shards of one code as the stripe of a lost chunk. False if too few are on live nodes.
    async fn adopt(
        &self,
        table: &NodeTable,
        chunk: &ChunkView,
        strays: &[StrayShard],
    ) -> Result<bool, DfsError> {
        let manager = &self.manager;
        let code = ErasureCode::new(strays[0].code.0, strays[0].code.1)?;
        let live: Vec<(&StrayShard, &NodeAt)> = strays
            .iter()
            .filter_map(|stray| Some((stray, table.get(&stray.node).filter(|at| at.alive)?)))
            .collect();
        if one_of_each_index(&live).len() < code.data_shards() {
            return Ok(false);
        }
        let good = verified(manager, chunk, &live).await;
        let shards = one_of_each_index(&good);
        if shards.len() < code.data_shards() {
            // An error backs off exponentially, so the good shards are not read again every second.
            let message =
                format!("{} of the {} shards needed were verified", shards.len(), code.data_shards());
            return Err(DfsError::new(ErrorCode::Unavailable, message));
        }
        let (key, sealed_length) = (chunk.key, chunk.sealed_length);
        let decoder = table.must_get(&shards[usize::from(key.chunk.0[0]) % shards.len()].node)?;
        let grant_for = GrantFor::task(manager.draw16(), key.realm, &manager.view()?)?;
        let sources = StripeSources { chunk: key, sealed_length, code, make_shard: None, shards };
        let (mut order, request) = witness_request(key, sealed_length, code, &grant_for, self.term);
        order.stripe = Some(stripe_sources(manager, table, &grant_for, &sources)?);
        let request = v1::SplitRequest { chunk: Some(order), ..request };
        let computed = manager.nodes.split(&decoder.target(), request, 2 * copy_limit(sealed_length)).await?;
        let ids = shard_ids(code, &computed)?;

        let of = ReceiptScope { scope: grant_for.scope, realm: key.realm };
        let mut stripe =
            manager.new_stripe(table, of, Stripe::of_sealed(key.chunk, sealed_length, code)?, &ids, &[])?;
        for (stray, at) in good {
            let is_of_stripe = ids.get(stray.index as usize) == Some(&stray.id);
            if !is_of_stripe || stripe.stored.iter().any(|listed| listed.index == stray.index) {
                continue;
            }
            let view = manager.view()?;
            if let Ok(Some(touched)) = manager.touch(table, at, &key.across_stripe(stray.id), &view).await {
                stripe.stored.push(v1::StoredShard { index: stray.index, stored: touched.stored });
            }
        }
        let stripes = vec![v1::ChunkStripe { chunk: Some(key.into()), stripe: Some(stripe) }];
        if manager.propose(Kind::AddStripes(v1::AddStripes { stripes })).await?.count == 0 {
            return Err(DfsError::new(ErrorCode::Unavailable, "too few of its shards were confirmed"));
        }
        tracing::warn!(chunk = %key.chunk, %code, "found the shards of a lost chunk: they count again");
        Ok(true)
    }
}

/// Those of these shards that their nodes have read and hashed, in the same order. A node that does not answer verifies nothing.
async fn verified<'a>(
    manager: &ReplicaManager,
    chunk: &ChunkView,
    strays: &[(&'a StrayShard, &'a NodeAt)],
) -> Vec<(&'a StrayShard, &'a NodeAt)> {
    let mut checks = Vec::new();
    for &(stray, at) in strays {
        checks.push(verify_shard(manager, at, chunk.key.across_stripe(stray.id), chunk.sealed_length));
    }
    let outcomes = join_all(checks).await;
    let mut good = Vec::new();
    for (&(stray, at), outcome) in strays.iter().zip(outcomes) {
        match outcome.map_err(|failure| failure.error) {
            Ok(()) => good.push((stray, at)),
            Err(error) => {
                tracing::warn!(chunk = %chunk.key.chunk, node = %at.node, code = %error.code, %error, "a stray shard was not verified, so it is not listed");
            }
        }
    }
    good
}

/// The shards must be in the order of their indices.
fn one_of_each_index(strays: &[(&StrayShard, &NodeAt)]) -> Vec<ShardSource> {
    let mut shards: Vec<ShardSource> = strays
        .iter()
        .map(|(stray, _)| ShardSource { index: stray.index as usize, id: stray.id, node: stray.node.clone() })
        .collect();
    shards.dedup_by_key(|shard| shard.index);
    shards
}

impl Work for StrayShardCheck {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let strays = &self.manager.strays;
        let round = strays.round();
        let mut page = strays.page(self.after, self.manager.page(PAGE));
        self.after = page.last().filter(|_| page.len() == self.manager.page(PAGE)).map(|(key, _)| *key);
        let now = self.manager.now();
        page.retain(|(key, _)| self.backoff.is_over(key, now));
        let wants_more = strays.wants_more();
        if !page.is_empty() || wants_more {
            let table = NodeTable::load(&self.manager, &self.manager.view()?)?;
            table.iter().filter(|_| wants_more).for_each(|at| self.manager.registry.wish_walk(&at.node));
            let settled = join_all(page.iter().map(|(key, shards)| self.settle(&table, *key, shards))).await;
            for ((key, _), settled) in page.iter().zip(settled) {
                if let Err(error) = &settled {
                    tracing::warn!(chunk = %key.chunk, code = %error.code, %error, "shards that the state does not know are kept");
                }
                strays.tried(key, round);
                match settled {
                    Ok(true) => strays.forget(key),
                    Ok(false) => self.backoff.shortly(*key, now),
                    Err(_) => {
                        self.backoff.tried(*key, 0, now);
                    }
                }
            }
        }
        Ok(self.timing.again_if(self.after.is_some()))
    }
}
