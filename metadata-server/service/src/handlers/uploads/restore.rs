//! Puts a lost chunk back from a content backup. It is placed like a chunk of an upload, and listed like one that repair
//! has made. Nodes check the bytes against the id, so a restore cannot change what a file contains.

use std::collections::BTreeMap;
use std::sync::Arc;

use chunk_format::seal::plain_length;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_RECEIPTS_PER_CHUNK;
use dfs_types::{ChunkKey, DfsError, ErasureCode, ErrorCode};
use metadata_core::placement::NodeOrder;
use metadata_core::query::{self, ChunkView};
use replica_manager::{GrantFor, NodeTable, ReceiptScope};

use super::plan::{SHORT_GRANT_LIFETIME_MS, excluded};
use super::stripes::StripePlanning;
use crate::handlers::cluster::content_backup::named_chunk;
use crate::handlers::nodes::seam::view_of;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Stands where the grants and receipts of an upload have its id.
const SCOPE: [u8; 16] = *b"restore a chunk\0";

impl Session {
    /// Those that live nodes cannot give. A restored state lists copies that were purged since, so nodes are asked.
    pub(crate) async fn lost_among(
        &self,
        view: &StateView,
        chunks: Vec<(ChunkKey, u64)>,
    ) -> Result<Vec<(ChunkKey, u64)>, DfsError> {
        let scanned = view.clone();
        let chunks: Vec<ChunkView> = self
            .scan(move |_| {
                chunks.iter().filter_map(|(key, _)| query::chunk(&scanned, *key).transpose()).collect()
            })
            .await?;
        let table = Arc::new(NodeTable::load(self.replicas(), view)?);
        let unconfirmed = self.replicas().confirm_copies(&table, &view_of(view), &chunks, 1).await;
        let lost = chunks.iter().filter(|chunk| unconfirmed.present(&table, chunk) == 0);
        Ok(lost.map(|chunk| (chunk.key, chunk.sealed_length)).collect())
    }

    pub(crate) async fn plan_chunk_restore(
        &self,
        request: v1::PlanChunkRestoreRequest,
    ) -> Result<v1::ChunkPlan, DfsError> {
        let exclude = excluded(&request.exclude_nodes)?;
        let view = self.view().await?;
        let chunk = named_chunk(&view, request.key)?;
        if chunk.wanted == 0 {
            return Ok(v1::ChunkPlan { stored: true, ..Default::default() });
        }
        let ChunkView { key, sealed_length, .. } = chunk;
        let table = NodeTable::load(self.replicas(), &view)?;
        let (seed, planned) = ([key.realm.to_vec(), key.chunk.to_vec()].concat(), BTreeMap::new());
        let order = NodeOrder::by_hash(&seed);
        let mut stripe = None;
        // AddStripes takes shards only for a chunk that the state knows to be lost.
        if let Some(code) = chunk.erasure.filter(|_| chunk.present + chunk.leaving() == 0) {
            let domains_in_cluster = query::domains_in_cluster(&view)?;
            let planning = StripePlanning { code, table: &table, exclude: &exclude, domains_in_cluster };
            let sealed =
                v1::SealedChunk { sealed_length, may_stripe: request.may_stripe, ..Default::default() };
            stripe = self.choose_stripe(&planning, &sealed, &planned, order)?;
        }
        let (code, realm, nodes, bytes) = match stripe {
            Some((nodes, bytes)) => (chunk.erasure, key.realm.of_shards(), nodes, bytes),
            None => {
                // One copy is better than none, and repair makes the others.
                let policy = v1::Policy { target: chunk.wanted, min_ack: 1, ..Default::default() };
                let nodes = self.choose(&table, &policy, sealed_length, &exclude, &planned, order)?;
                (None, key.realm, nodes, sealed_length)
            }
        };
        let grant_for = GrantFor::caller(self.principal()?, SCOPE, realm, &view_of(&view))?;
        // Nodes keep only so many grants of a user, and small chunks use them up fastest.
        let grant_for =
            if sealed_length < 1 << 20 { grant_for.lasting(SHORT_GRANT_LIFETIME_MS) } else { grant_for };
        let mut grants =
            self.put_grants(&table, &grant_for, &nodes.iter().map(|node| (node.clone(), bytes)).collect())?;
        let nodes = nodes.iter().filter_map(|node| grants.remove(node)).collect();
        let (data_shards, parity_shards) = code.map_or((0, 0), ErasureCode::numbers);
        // The audit log has the ListChunks. A record for each chunk would push out all others.
        self.noted.continues();
        Ok(v1::ChunkPlan { nodes, data_shards, parity_shards, ..Default::default() })
    }

    pub(crate) async fn commit_chunk_restore(
        &self,
        request: v1::CommitChunkRestoreRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let v1::CommitChunkRestoreRequest { key, receipts, shape, witness } = request;
        let view = self.view().await?;
        let chunk = named_chunk(&view, key)?;
        let table = NodeTable::load(self.replicas(), &view)?;
        let kind = match shape {
            Some(_) => self.restored_stripe(&table, &chunk, &v1::PageStripe { shape, receipts, witness })?,
            None => self.restored_replicas(&table, &chunk, &receipts)?,
        };
        let result = self.propose_as_cluster(kind).await?;
        // Apply skips receipts that are too old, and those that a repeated request has shown before.
        let is_lost = |now: ChunkView| now.wanted > 0 && now.present == 0;
        if result.count == 0 && query::chunk(&self.local()?, chunk.key)?.is_some_and(is_lost) {
            return Err(send_again());
        }
        self.noted.continues();
        Ok(v1::CommitPosition { position: result.position })
    }

    fn restored_stripe(
        &self,
        table: &NodeTable,
        chunk: &ChunkView,
        written: &v1::PageStripe,
    ) -> Result<Kind, DfsError> {
        let (chunk_id, size) = (chunk.key.chunk.to_vec().into(), plain_length(chunk.sealed_length)?);
        let named = v1::PageChunk { chunk_id, size, ..Default::default() };
        let of = ReceiptScope { scope: SCOPE, realm: chunk.key.realm };
        let stripe = self
            .replicas()
            .written_stripe(table, of, chunk.erasure, &named, written)?
            .ok_or_else(send_again)?;
        let stripes = vec![v1::ChunkStripe { chunk: Some(chunk.key.into()), stripe: Some(stripe) }];
        Ok(Kind::AddStripes(v1::AddStripes { stripes }))
    }

    fn restored_replicas(
        &self,
        table: &NodeTable,
        chunk: &ChunkView,
        receipts: &[bytes::Bytes],
    ) -> Result<Kind, DfsError> {
        if !(1..=MAX_RECEIPTS_PER_CHUNK).contains(&receipts.len()) {
            let message = format!("a restored chunk has 1 to {MAX_RECEIPTS_PER_CHUNK} receipts");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let mut changes = Vec::new();
        for receipt in receipts {
            let receipt = self
                .replicas()
                .check_receipt(table, receipt, SCOPE, chunk.key.realm)?
                .ok_or_else(send_again)?;
            if !receipt.chunks.contains(&(chunk.key.chunk, chunk.sealed_length)) {
                let message = format!("the receipt of {} is about other chunks", receipt.stored.node_id);
                return Err(DfsError::new(ErrorCode::ReceiptRefused, message));
            }
            changes.push(v1::LocationChange { chunk: Some(chunk.key.into()), stored: Some(receipt.stored) });
        }
        Ok(Kind::AddLocations(v1::AddLocations { changes }))
    }
}

fn send_again() -> DfsError {
    DfsError::new(ErrorCode::ReceiptRefused, "the receipts do not count any more: send the chunk again")
}
