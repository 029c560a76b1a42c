//! Compares the chunks that a request names with those that an upload has. A count of chunks or bytes says nothing about
//! content, so no request succeeds on the strength of pages that an earlier one left.

use chunk_format::page::{ChunkListHasher, PagesHasher, open_page};
use dfs_proto::v1;
use dfs_types::limits::MAX_PAGES_PER_VERSION;
use dfs_types::{DfsError, ErrorCode, FileId, Secret, UploadId, clear_list};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, UploadView};
use metadata_core::rows::{self, manifests::Manifests, pages::Pages};

use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Pages read from the state at a time.
const PAGES_AT_ONCE: usize = 16;

/// Totals and hashes over pages of an upload, in their order.
#[derive(Default)]
pub(super) struct ManifestDigest {
    pub chunks: u32,
    pub size: u64,
    pub pages: u32,
    /// Of the pages as they are stored. The root keeps it.
    pub pages_hash: PagesHasher,
    pub chunk_list: ChunkListHasher,
}

impl ManifestDigest {
    /// Adds a page that is about to be proposed, with the chunks from which it was made.
    pub fn add_new(&mut self, page: &v1::AppendPage, chunks: &[v1::PageChunk]) {
        self.pages += 1;
        self.pages_hash.page(&page.clear, &page.sealed);
        chunks.iter().for_each(|chunk| self.add_chunk(&chunk.chunk_id, chunk.size, &chunk.secret));
    }

    fn add_stored(
        &mut self,
        key: &Secret<32>,
        at: (UploadId, u32),
        page: &v1::PageRow,
    ) -> Result<(), DfsError> {
        self.pages += 1;
        self.pages_hash.page(&page.clear, &page.sealed);
        let secrets = open_page(key, &at.0, at.1, &page.clear, &page.sealed)?;
        for (entry, secret) in clear_list::decode(&page.clear).iter().flatten().zip(&secrets) {
            self.add_chunk(entry.chunk.as_bytes(), entry.content_size(), secret.expose());
        }
        Ok(())
    }

    fn add_chunk(&mut self, id: &[u8], size: u64, secret: &[u8]) {
        self.chunks += 1;
        self.size += size;
        self.chunk_list.chunk(id, size, secret);
    }

    /// # Errors
    /// `manifest_mismatch` if these are not the chunks with this hash.
    pub fn must_be(&self, named: &[u8; 32]) -> Result<(), DfsError> {
        if self.chunk_list.finish() == *named {
            return Ok(());
        }
        let message = "an earlier request has given this upload other chunks or secrets, which cannot be replaced: \
                       abort the upload and begin a new one";
        Err(DfsError::new(ErrorCode::ManifestMismatch, message))
    }
}

pub(super) fn hash_of_chunks(chunks: &[v1::PageChunk]) -> [u8; 32] {
    let mut hasher = ChunkListHasher::new();
    chunks.iter().for_each(|chunk| hasher.chunk(&chunk.chunk_id, chunk.size, &chunk.secret));
    hasher.finish()
}

/// The hash of the chunks that a commit names. None: it names only totals.
pub(super) fn named_by(request: &v1::CommitUploadRequest) -> Result<Option<[u8; 32]>, DfsError> {
    let invalid = |message: &str| DfsError::new(ErrorCode::InvalidArgument, message);
    if request.deferred.is_some() && !request.last_page.is_empty() {
        return Err(invalid("a commit has either deferred content or a last page"));
    }
    let all = match &request.deferred {
        Some(deferred) => &deferred.chunks[..],
        None if request.last_page.len() == request.chunks as usize => &request.last_page[..],
        None => &[],
    };
    let listed = (!all.is_empty()).then(|| hash_of_chunks(all));
    match <[u8; 32]>::try_from(&request.chunk_list_hash[..]) {
        Ok(given) if listed.is_none_or(|listed| listed == given) => Ok(Some(given)),
        Ok(_) => Err(invalid("chunk_list_hash is not the hash of the commit's chunks")),
        Err(_) if !request.chunk_list_hash.is_empty() => {
            Err(invalid("chunk_list_hash must be empty or 32 bytes"))
        }
        // A repetition could not be told from a commit with another last page.
        Err(_) if listed.is_none() && !request.last_page.is_empty() => {
            Err(invalid("a last page behind other pages needs chunk_list_hash"))
        }
        Err(_) => Ok(listed),
    }
}

impl Session {
    /// Reads all pages that the upload has. There can be 4,096 of them.
    pub(super) async fn digest_of(
        &self,
        view: &StateView,
        row: &UploadView,
        key: &Secret<32>,
    ) -> Result<ManifestDigest, DfsError> {
        let (id, pages) = (row.id, row.pages);
        if pages == 0 {
            return Ok(ManifestDigest::default());
        }
        let (view, key) = (view.clone(), key.clone());
        self.scan(move |_| digest_pages(&view, &key, id, pages)).await
    }

    /// Checks the repetition of a commit from below feature level 12, which left apply nothing to compare. The version is
    /// compared instead, if it is still there.
    pub(super) async fn must_repeat_version(
        &self,
        view: &StateView,
        row: &UploadView,
        totals: (u32, u64),
        named: Option<[u8; 32]>,
    ) -> Result<(), DfsError> {
        let Some(result) = row.result.as_ref().filter(|_| row.chunk_list_hash.is_empty()) else {
            return Ok(());
        };
        let version = query::system::version(view, FileId::from_slice(&result.file_id)?, result.version)?;
        let Some(version) = version.filter(|version| version.seal_upload == row.id.as_bytes()[..]) else {
            return Ok(());
        };
        let mut is_same = totals == (version.chunks, version.size);
        if let (true, Some(named), Some(manifest)) = (is_same, named, rows::get::<Manifests>(view, &row.id)?)
        {
            let (key, view, id) = (self.version_key(view, &version)?.0, view.clone(), row.id);
            is_same = self
                .scan(move |_| digest_pages(&view, &key, id, manifest.pages))
                .await?
                .must_be(&named)
                .is_ok();
        }
        let message = "the upload was committed with other chunks: begin a new upload to store these";
        if is_same { Ok(()) } else { Err(DfsError::new(ErrorCode::ManifestMismatch, message)) }
    }

    /// Checks a page that apply took for a repetition. Apply has compared the chunks, but cannot open their secrets.
    pub(super) async fn must_have_page(
        &self,
        id: UploadId,
        first_index: u32,
        chunks: &[v1::PageChunk],
    ) -> Result<(), DfsError> {
        let view = self.view().await?;
        let row = query::upload_for(&view, self.viewer()?, id)?;
        let page = rows::get::<Pages>(&view, &(id, first_index))?;
        let Some(page) = page.filter(|_| row.state() == v1::UploadState::Open) else {
            return Err(DfsError::new(
                ErrorCode::UploadNotFound,
                format!("upload {id} is not open any more"),
            ));
        };
        let mut stored = ManifestDigest::default();
        stored.add_stored(&self.upload_keys(&view, id, &row)?.key, (id, first_index), &page)?;
        stored.must_be(&hash_of_chunks(chunks))
    }
}

fn digest_pages(
    kv: &dyn KvRead,
    key: &Secret<32>,
    id: UploadId,
    pages: u32,
) -> Result<ManifestDigest, DfsError> {
    let (mut digest, mut after) = (ManifestDigest::default(), None);
    loop {
        let batch = rows::scan::<Pages>(kv, &id, after.as_ref(), PAGES_AT_ONCE)?;
        let Some((last, _)) = batch.last() else { break };
        after = Some(*last);
        batch.iter().try_for_each(|(at, page)| digest.add_stored(key, *at, page))?;
    }
    if digest.pages != pages || pages > MAX_PAGES_PER_VERSION {
        let message = format!("{} pages are there, {pages} were appended", digest.pages);
        return Err(DfsError::new(ErrorCode::ManifestMismatch, message));
    }
    Ok(digest)
}
