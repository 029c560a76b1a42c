//! Renames of folders: RenamePrefix in one command, and MoveFolder in pages. Apply finds the files, and authorizes each.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::path::split_path;
use dfs_types::{BucketId, BucketName, DfsError, DfsPath, ErrorCode};
use metadata_core::apply::{RELEASE_0_10, RELEASE_0_11, require_level};
use metadata_core::authz::{Action, S3Action};
use metadata_core::query;

use crate::pipeline::session::Session;
use crate::workers::FOLDER_MOVES;

impl Session {
    pub(crate) async fn rename_prefix(
        &self,
        request: v1::RenamePrefixRequest,
    ) -> Result<v1::RenamePrefixResponse, DfsError> {
        let (from, to) = folders(&request.from, &request.to)?;
        self.file_to_write(&from, S3Action::ListBucket).await?;
        let (bucket, view) = self.file_to_write(&to, Action::Write).await?;
        require_level(&view, RELEASE_0_10).map_err(|error| error.context("renaming a folder in one step"))?;
        let bucket_id = BucketId::from_slice(&bucket.bucket_id)?;
        let kind = Kind::RenamePrefix(v1::RenamePrefix {
            bucket_id: bucket.bucket_id,
            from: from.key.to_string(),
            to: to.key.to_string(),
            replace_empty: request.replace_empty,
            keep_links: request.keep_links,
            keep_shares: request.keep_shares,
        });
        let result = self.propose(&request.mutation, kind).await?;
        // The folder has moved, so the call must not fail any more.
        let renamed =
            self.local().and_then(|view| query::system::renamed_files(&view, bucket_id, result.position));
        Ok(v1::RenamePrefixResponse {
            files: result.count as u32,
            renamed: renamed.unwrap_or_default(),
            position: result.position,
            ended_shares: result.ended_shares.map(|ended| *ended),
        })
    }

    pub(crate) async fn move_folder(
        &self,
        request: v1::MoveFolderRequest,
    ) -> Result<v1::FolderMove, DfsError> {
        let (from, to) = folders(&request.from, &request.to)?;
        self.file_to_write(&from, S3Action::ListBucket).await?;
        let (bucket, view) = self.file_to_write(&to, Action::Write).await?;
        require_level(&view, RELEASE_0_11).map_err(|error| error.context("renaming a folder in pages"))?;
        let kind = Kind::MoveFolder(v1::MoveFolder {
            keep_links: request.keep_links,
            keep_shares: request.keep_shares,
            bucket_id: bucket.bucket_id,
            from: from.key.to_string(),
            to: to.key.to_string(),
            replace_empty: request.replace_empty,
        });
        let position = self.propose(&request.mutation, kind).await?.position;
        if let Some(workers) = &*self.parts().workers.leader() {
            workers.nudge(FOLDER_MOVES);
        }
        Ok(v1::FolderMove { move_id: position, position, ..Default::default() })
    }

    pub(crate) async fn get_folder_move(
        &self,
        request: v1::GetFolderMoveRequest,
    ) -> Result<v1::FolderMove, DfsError> {
        let bucket = BucketName::new(request.bucket.as_str())?;
        query::folder_move(&self.view().await?, self.viewer()?, bucket.as_str(), request.move_id)
    }
}

fn folders(from: &str, to: &str) -> Result<(DfsPath, DfsPath), DfsError> {
    let (from, to) = (folder(from)?, folder(to)?);
    if from.bucket != to.bucket {
        let message = "a rename stays in its bucket; copy and delete to move to another";
        return Err(DfsError::new(ErrorCode::InvalidArgument, message));
    }
    Ok((from, to))
}

/// The path with its closing slash.
fn folder(path: &str) -> Result<DfsPath, DfsError> {
    let (bucket, key) = split_path(path)?;
    if key.is_empty() {
        let message = format!("{path:?} is a whole bucket: name a folder in it");
        return Err(DfsError::new(ErrorCode::InvalidArgument, message));
    }
    format!("/{bucket}/{}/", key.strip_suffix('/').unwrap_or(key)).parse()
}
