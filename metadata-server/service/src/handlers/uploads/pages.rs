//! AppendPage: checks the receipts of a page of chunks, seals their secrets, and proposes the command that
//! references the chunks.

use std::collections::BTreeMap;

use chunk_format::page::seal_page;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::clear_list::{self, Entry};
use dfs_types::error::{ChunkNeed, Need};
use dfs_types::limits::{MAX_CHUNK_BYTES, MAX_PAGE_CHUNKS, MAX_RECEIPTS_PER_CHUNK};
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, RealmId, Secret, UploadId};
use replica_manager::{NodeTable, ReceiptScope, VerifiedReceipt};

use super::deferred::UploadTarget;
use super::stripes::direct_code;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// One chunk of a page, its receipts checked.
struct CheckedChunk {
    entry: Entry,
    secret: Secret<32>,
    /// Where it is stored: one location for each node. Empty if no node that took it is still there.
    locations: v1::StoredAtList,
}

/// Checks the receipts of one page. A receipt may cover many chunks, and is verified once.
pub(super) struct ReceiptCheck<'a> {
    operations: &'a Operations,
    table: NodeTable,
    upload: UploadId,
    realm: RealmId,
    /// With which the upload may write shards.
    pub code: Option<ErasureCode>,
    verified: BTreeMap<&'a [u8], Option<VerifiedReceipt>>,
}

impl<'a> ReceiptCheck<'a> {
    pub fn new(operations: &'a Operations, table: NodeTable, upload: UploadId, realm: RealmId) -> Self {
        Self { operations, table, upload, realm, code: None, verified: BTreeMap::new() }
    }

    fn chunk(&mut self, chunk: &'a v1::PageChunk) -> Result<CheckedChunk, DfsError> {
        let secret = Secret::from_slice(&chunk.secret)
            .ok_or_else(|| DfsError::new(ErrorCode::InvalidArgument, "the secret must be 32 bytes"))?;
        let (entry, locations) = self.locations(chunk)?;
        Ok(CheckedChunk { entry, secret, locations })
    }

    /// # Errors
    /// `receipt_refused` if a receipt is forged, or about other chunks.
    pub fn locations(&mut self, chunk: &'a v1::PageChunk) -> Result<(Entry, v1::StoredAtList), DfsError> {
        let chunk_id = ChunkId::from_slice(&chunk.chunk_id)?;
        if !(1..=MAX_CHUNK_BYTES).contains(&chunk.size) {
            let text = format!("size {} is not 1 to {MAX_CHUNK_BYTES}", chunk.size);
            return Err(DfsError::new(ErrorCode::InvalidArgument, text));
        }
        if chunk.receipts.len() > MAX_RECEIPTS_PER_CHUNK {
            let text = format!("at most {MAX_RECEIPTS_PER_CHUNK} receipts");
            return Err(DfsError::new(ErrorCode::LimitExceeded, text));
        }
        let entry = match chunk.block_index()? {
            Some(index) => Entry::compressed(chunk_id, index),
            None => Entry::raw(chunk_id, chunk.size as u32),
        };
        let mut stored: Vec<v1::StoredAt> = Vec::with_capacity(chunk.receipts.len());
        for bytes in &chunk.receipts {
            let Some(receipt) = self.verify(bytes)? else { continue };
            if !receipt.chunks.contains(&(chunk_id, entry.sealed_length())) {
                let text = format!("the receipt of {} is about other chunks", receipt.stored.node_id);
                return Err(DfsError::new(ErrorCode::ReceiptRefused, text));
            }
            match stored.binary_search_by(|at| at.node_id.cmp(&receipt.stored.node_id)) {
                Ok(place) => stored[place] = receipt.stored.clone(),
                Err(place) => stored.insert(place, receipt.stored.clone()),
            }
        }
        let of = ReceiptScope { scope: self.upload.0, realm: self.realm };
        let stripe = match &chunk.stripe {
            Some(written) => {
                self.operations.replicas().written_stripe(&self.table, of, self.code, chunk, written)?
            }
            None => None,
        };
        Ok((entry, v1::StoredAtList { stored, stripe }))
    }

    /// None if the data directory that gave the receipt is gone.
    fn verify(&mut self, bytes: &'a [u8]) -> Result<Option<&VerifiedReceipt>, DfsError> {
        if !self.verified.contains_key(bytes) {
            let receipt =
                self.operations.replicas().check_receipt(&self.table, bytes, self.upload.0, self.realm)?;
            self.verified.insert(bytes, receipt);
        }
        Ok(self.verified[bytes].as_ref())
    }
}

impl Session {
    pub(crate) async fn append_page(
        &self,
        request: v1::AppendPageRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        check_length(&request.chunks)?;
        let target = self.upload_target(id, &request.deferral).await?;
        if target.row.state() != v1::UploadState::Open {
            let text = format!("upload {id} is not open any more");
            return Err(DfsError::new(ErrorCode::UploadNotFound, text));
        }
        let page = self.page_of(&target, request.first_index, &request.chunks)?;
        if request.check_secrets {
            self.check_secrets(&target, &page, &request.chunks).await?;
        }
        let kind = match target.deferred {
            Some(deferred) => Kind::BeginDeferred(v1::BeginDeferred { page: Some(page), ..deferred }),
            None => Kind::AppendPage(page),
        };
        let result = self.propose(&request.mutation, kind).await?;
        if result.replayed {
            self.must_have_page(id, request.first_index, &request.chunks).await?;
        }
        let chunks = request.chunks.iter().filter_map(|chunk| ChunkId::from_slice(&chunk.chunk_id).ok());
        self.parts().registry.stored(id, chunks);
        Ok(v1::CommitPosition { position: result.position })
    }

    /// The page that comes with the end of an upload, behind those that it has. None if there are no chunks.
    pub(super) fn last_page(
        &self,
        target: &UploadTarget,
        chunks: &[v1::PageChunk],
    ) -> Result<Option<v1::AppendPage>, DfsError> {
        if chunks.is_empty() {
            return Ok(None);
        }
        check_length(chunks)?;
        self.page_of(target, target.row.chunks, chunks).map(Some)
    }

    fn page_of(
        &self,
        target: &UploadTarget,
        first_index: u32,
        chunks: &[v1::PageChunk],
    ) -> Result<v1::AppendPage, DfsError> {
        let id = target.row.id;
        self.must_have_begun(id, &target.row)?;
        let chunks = self.check_page(id, &target.row, &target.view, first_index, chunks)?;
        let key = self.keys_of(target)?.key;
        let (mut entries, mut secrets, mut locations) = (Vec::new(), Vec::new(), Vec::new());
        for CheckedChunk { entry, secret, locations: shown } in chunks {
            entries.push(entry);
            secrets.push(secret);
            locations.push(shown);
        }
        let clear = clear_list::encode(&entries);
        let sealed = seal_page(&key, &id, first_index, &clear, &secrets, self.parts().keyring.entropy())?;
        Ok(v1::AppendPage {
            upload_id: id.to_vec().into(),
            first_index,
            clear: clear.into(),
            sealed: sealed.into(),
            locations,
            ..Default::default()
        })
    }

    /// # Errors
    /// `chunks_missing` names the chunks that must be sent again, because all nodes that took them were formatted since.
    fn check_page(
        &self,
        id: UploadId,
        row: &v1::UploadRow,
        view: &StateView,
        first_index: u32,
        page: &[v1::PageChunk],
    ) -> Result<Vec<CheckedChunk>, DfsError> {
        let (table, realm) = (NodeTable::load(self.replicas(), view)?, RealmId::from_slice(&row.realm_id)?);
        let mut check =
            ReceiptCheck { code: direct_code(row), ..ReceiptCheck::new(&self.operations, table, id, realm) };
        let (mut chunks, mut gone) = (Vec::with_capacity(page.len()), Vec::new());
        for (place, chunk) in page.iter().enumerate() {
            let index = first_index.saturating_add(place as u32);
            let checked = check.chunk(chunk).map_err(|error| error.context(format!("chunk {index}")))?;
            if checked.locations.stored.is_empty() && !chunk.receipts.is_empty() {
                gone.push(ChunkNeed { index, need: Need::Send });
            }
            chunks.push(checked);
        }
        if !gone.is_empty() {
            let text = "the nodes that took these chunks have new, empty data directories";
            return Err(DfsError::chunks_missing(text, gone));
        }
        Ok(chunks)
    }
}

fn check_length(page: &[v1::PageChunk]) -> Result<(), DfsError> {
    if page.is_empty() || page.len() > MAX_PAGE_CHUNKS {
        let text = format!("a page has 1 to {MAX_PAGE_CHUNKS} chunks");
        return Err(DfsError::new(ErrorCode::LimitExceeded, text));
    }
    Ok(())
}
