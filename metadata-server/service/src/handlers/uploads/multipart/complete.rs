//! CompleteMultipart: the chunks of the chosen parts get into pages of the whole, and then the whole becomes a file. No
//! content moves.
//!
//! A large file has many pages, and nobody waits so long for an answer. So one call does about a second of this work. The
//! next one, which may come to another leader, goes on where the pages of the whole end. Apply takes pages of one list of
//! parts only, so several calls at once do no harm: the file is that of one list, or there is none.

use std::collections::HashMap;
use std::time::Duration;

use chunk_format::page::seal_page;
use chunk_format::root::open_root;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, FileId, UploadId};
use metadata_core::authz::Authorized;
use metadata_core::query::{self, UploadView};
use tokio::time::Instant;

use super::chosen::{Chosen, NAMES_HASH_BYTES, hash_of_names};
use super::takes_parts;
use crate::handlers::files::labels::check_etag;
use crate::handlers::uploads::transaction::{Facts, check_compression, check_metadata};
use crate::pipeline::session::{Session, UploadKeys};
use crate::raft::StateView;

/// A call that has worked for so long answers how far it got. A member that passed it on waits at least 4 s.
const STEP: Duration = Duration::from_secs(1);

/// The answer after the commit.
fn done(view: &StateView, result: &v1::CommandResult) -> Result<v1::CompleteMultipartResponse, DfsError> {
    let file = FileId::from_slice(&result.file_id)?;
    // By now the version may be gone, if its bucket keeps nothing.
    let version = query::system::version(view, file, result.version)?.unwrap_or_default();
    Ok(v1::CompleteMultipartResponse {
        version: result.version,
        file_id: result.file_id.clone(),
        size: version.size,
        copies: result.copies,
        target: result.target,
        chunks_done: version.chunks,
        position: result.position,
        own_id: result.own_id,
        expiration: None,
    })
}

/// The answer to a call that comes after the commit of an earlier one, if that had the same list of parts.
fn done_before(
    view: &StateView,
    row: &v1::UploadRow,
    names: &[u8; NAMES_HASH_BYTES],
) -> Result<v1::CompleteMultipartResponse, DfsError> {
    match &row.result {
        // Before feature level 8 an empty file did not say from which list it came.
        Some(result) if row.parts_hash.is_empty() || row.parts_hash.starts_with(names) => done(view, result),
        _ => {
            let message = "the upload was completed with another list of parts, or ended";
            Err(DfsError::new(ErrorCode::UploadNotFound, message))
        }
    }
}

/// Refuses a file that would not take the place of the version that the caller means. The commit decides that. But once the
/// whole has pages, no part can be replaced any more.
fn check_version(
    view: &StateView,
    row: &Authorized<UploadView>,
    expected: Option<u64>,
) -> Result<(), DfsError> {
    let Some(expected) = expected else { return Ok(()) };
    let head = query::upload_head(view, row)?;
    let current = head.filter(|head| !head.deleted).map_or(0, |head| head.version);
    if current == expected {
        return Ok(());
    }
    let message = format!("the file should have version {expected}, it has {current} (0: there is none)");
    Err(DfsError::new(ErrorCode::VersionMismatch, message))
}

impl Session {
    pub(crate) async fn complete_multipart(
        &self,
        request: v1::CompleteMultipartRequest,
    ) -> Result<v1::CompleteMultipartResponse, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        let names = hash_of_names(&request.parts);
        let (row, view) = self.upload_to_write(id).await?;
        if row.result.is_some() {
            return done_before(&view, &row, &names);
        }
        match self.go_on(id, &row, view, request).await {
            Ok(done) if done.version > 0 => {
                let expiration = self.new_expiration(&row.bucket_id, &row.key, &done.file_id, done.version);
                Ok(v1::CompleteMultipartResponse { expiration, ..done })
            }
            Err(error) if error.code == ErrorCode::UploadNotFound => {
                // Another call may have completed it meanwhile.
                let view = self.local()?;
                match query::upload_now(&view, &row)? {
                    Some(row) if row.result.is_some() => done_before(&view, &row, &names),
                    _ => Err(error),
                }
            }
            answer => answer,
        }
    }

    /// Appends pages for about a second, and makes the file when all are there.
    async fn go_on(
        &self,
        id: UploadId,
        row: &Authorized<UploadView>,
        view: StateView,
        request: v1::CompleteMultipartRequest,
    ) -> Result<v1::CompleteMultipartResponse, DfsError> {
        takes_parts(id, row)?;
        let began = Instant::now();
        let UploadKeys { kek, key, bound } = self.upload_keys(&view, id, row)?;
        check_etag(request.etag.as_ref())?;
        // Everything that the commit could refuse is looked at first.
        let root = open_root(&key, &bound, &row.sealed_root)?;
        let mut user_metadata: HashMap<String, String> = root.user_metadata.into_iter().collect();
        user_metadata.extend(request.user_metadata);
        let user_metadata = check_metadata(&root.content_type, &user_metadata)?;
        if row.chunks == 0 {
            check_version(&view, row, request.if_version)?;
        }
        let (wanted, before, parts_replaced) = (request.parts, row.chunks, row.parts_replaced);
        let names = hash_of_names(&wanted);
        let mut chosen = self
            .scan(move |session| {
                let keyring = session.parts().keyring.clone();
                let mut chosen = Chosen::find(view, keyring, (bound.bucket, kek), id, &wanted)?;
                chosen.skip(before)?;
                Ok(chosen)
            })
            .await?;
        if before > 0 && row.parts_hash != chosen.hash[..] {
            return Err(another_list());
        }

        check_compression(chosen.saved_bytes, &user_metadata)?;

        let mut next = before;
        let mut position = 0;
        while next < chosen.chunks {
            if next > before && began.elapsed() >= STEP {
                return Ok(v1::CompleteMultipartResponse {
                    chunks_done: next,
                    position,
                    ..Default::default()
                });
            }
            let (page, rest) = self
                .scan(move |_| {
                    let page = chosen.next_page()?;
                    Ok((page, chosen))
                })
                .await?;
            chosen = rest;
            let clear = dfs_types::clear_list::encode(&page.entries);
            let entropy = self.parts().keyring.entropy();
            let kind = Kind::AppendPage(v1::AppendPage {
                upload_id: id.to_vec().into(),
                first_index: next,
                sealed: seal_page(&key, &id, next, &clear, &page.secrets, entropy)?.into(),
                clear: clear.into(),
                locations: vec![v1::StoredAtList::default(); page.entries.len()],
                referenced: true,
                parts_hash: chosen.hash.to_vec().into(),
                parts_replaced,
            });
            // A page that was refused because a part had been replaced is another request when it is made again.
            let step = self.step_of(&request.mutation, &format!("page {next} after {parts_replaced}"))?;
            position = self.propose(&step, kind).await?.position;
            next += page.entries.len() as u32;
        }

        let view = self.local()?;
        let row = query::upload_for(&view, self.viewer()?, id)?;
        if row.result.is_some() {
            return done_before(&view, &row, &names);
        }
        // If this list has no chunks at all, no page has shown yet that another one is under way.
        if (row.chunks, row.bytes) != (chosen.chunks, chosen.size) {
            return Err(another_list());
        }
        let content_type = root.content_type;
        let facts = Facts { content_hash: None, content_type, user_metadata, etag: request.etag };
        let commit = self.commit_of(view, id, &row, facts).await?;
        let (if_version, sealed_tags) = (request.if_version, row.sealed_tags.clone());
        let parts_hash = chosen.hash.to_vec().into();
        let kind = Kind::CommitUpload(v1::CommitUpload {
            if_version,
            sealed_tags,
            parts_hash,
            parts_replaced,
            ..commit
        });
        let result = self.propose(&request.mutation, kind).await?;
        let view = self.local()?;
        match query::upload_now(&view, &row)? {
            // A call with another list may have been faster.
            Some(row) if result.replayed => done_before(&view, &row, &names),
            _ => done(&view, &result),
        }
    }
}

fn another_list() -> DfsError {
    let message = "the upload is being completed with another list of parts: repeat that one, or abort it";
    DfsError::new(ErrorCode::FailedPrecondition, message)
}
