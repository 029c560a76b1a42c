//! PurgeDeleted: takes one file out of the trash. A history can be too long for one command, so the search for its moved marker is
//! made here, and the versions above that go in steps.

use dfs_proto::v1;
use dfs_types::{DfsError, DfsPath, ErrorCode, RequestId};
use metadata_core::apply::{RELEASE_0_12, require_level};
use metadata_core::authz::S3Action;
use metadata_core::query::{self, MovedMarkerSearch};

use super::namespace::delete_response;
use crate::pipeline::session::Session;

/// A delete marker that the caller has seen.
#[derive(Clone, Copy)]
pub(super) struct ListedMarker {
    pub version: u64,
    /// The versions up to this one stay. 0: none does.
    pub moved_marker: u64,
}

impl Session {
    pub(crate) async fn purge_deleted(
        &self,
        request: v1::PurgeDeletedRequest,
    ) -> Result<v1::DeleteResponse, DfsError> {
        let v1::PurgeDeletedRequest { mutation, path, version, with_moved } = request;
        let moved_marker = if with_moved { 0 } else { self.moved_marker(path.parse()?, version).await? };
        // Not `failed_precondition`, after which dfsctl of 1.0.0-rc.2 purges all.
        if moved_marker != 0 && require_level(&self.local()?, RELEASE_0_12).is_err() {
            let message = "it has versions of a file that was moved, and sparing them needs feature level 12, so it stays";
            return Err(DfsError::new(ErrorCode::VersionMismatch, message));
        }
        let file = v1::FileSelector { by: Some(v1::file_selector::By::Path(path)), version: None };
        let mut purge = v1::DeleteRequest { mutation, file: Some(file), purge: true, ..Default::default() };
        loop {
            let result =
                self.delete_file(purge.clone(), Some(ListedMarker { version, moved_marker })).await?;
            match &mut purge.mutation {
                Some(mutation) if result.count > 0 => next_request_id(mutation)?,
                _ => return Ok(delete_response(result)),
            }
        }
    }

    /// The newest one up to the delete marker `version`, or 0. Later changes do not matter, because the command names that marker.
    async fn moved_marker(&self, path: DfsPath, version: u64) -> Result<u64, DfsError> {
        let (bucket, local) = self.file_to_write(&path, S3Action::DeleteObjectVersion).await?;
        let view = if local.position().0 < version { self.view().await? } else { local };
        let step = move |below| query::find_moved_marker(&view, &bucket, path.key.as_str(), below);
        // Most histories are short, and a trash is emptied by more calls at once than there are permits to scan.
        let mut below = match step(version.saturating_add(1))? {
            MovedMarkerSearch::Found(marker) => return Ok(marker),
            MovedMarkerSearch::Below(version) => version,
        };
        self.scan(move |_| {
            loop {
                match step(below)? {
                    MovedMarkerSearch::Found(marker) => return Ok(marker),
                    MovedMarkerSearch::Below(version) => below = version,
                }
            }
        })
        .await
    }
}

/// A retry derives the same ids, so it passes the steps that are done.
fn next_request_id(mutation: &mut v1::Mutation) -> Result<(), DfsError> {
    let id = u128::from_be_bytes(RequestId::from_slice(&mutation.request_id)?.0);
    mutation.request_id = id.wrapping_add(1 << 32).to_be_bytes().to_vec().into();
    Ok(())
}
