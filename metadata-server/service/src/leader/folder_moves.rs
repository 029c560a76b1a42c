//! Carries out the renames of large folders, a page of each in turn. The state says how far each is, so the next leader goes on.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, DfsPath, ErrorCode};
use metadata_core::authz::S3Action;
use metadata_core::query;
use metadata_core::rows::folder_moves::MoveKey;
use server_kit::{Next, Work};
use tokio::time::Instant;

use super::{Timing, propose};
use crate::pipeline::Operations;
use crate::pipeline::session::Session;

/// The call that begins a move nudges the worker. This is for one whose call has ended before.
const PAUSE: Duration = Duration::from_secs(5);

pub struct FolderMover {
    operations: Operations,
    timing: Timing,
    last: Option<MoveKey>,
}

impl FolderMover {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        Self { operations, timing, last: None }
    }

    async fn advance(&self, (bucket_id, move_id): MoveKey, row: &v1::FolderMoveRow) -> Result<(), DfsError> {
        let deadline = Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS);
        let facts = row.facts.clone().unwrap_or_default();
        let session = Session::of_cluster(&self.operations, deadline).for_user(
            &row.principal_id,
            &row.credential_id,
            facts,
        )?;
        let view = session.local()?;
        let mut compared_key = String::new();
        // Apply cannot read tags, and relies on the leader to compare them with the policy.
        if let Some(bucket) =
            query::system::bucket_by_id(&view, bucket_id)?.filter(|bucket| bucket.has_access_row)
            && let Some(key) = query::system::next_to_move(&view, bucket_id, row)?
        {
            let path: DfsPath = format!("/{}/{key}", bucket.name).parse()?;
            let found = query::find_by_path(&view, session.viewer()?, &path, None, S3Action::GetObject);
            found.map_err(|error| match error.code.is_not_found() {
                true => DfsError::new(ErrorCode::PermissionDenied, "you may not read a file of the folder"),
                false => error,
            })?;
            compared_key = key;
        }
        drop(view);
        let command = v1::AdvanceFolderMove {
            bucket_id: bucket_id.to_vec().into(),
            move_id,
            compared_key,
            keep_shares: row.keep_shares,
        };
        session
            .propose(&Some(self.operations.new_mutation()), Kind::AdvanceFolderMove(command))
            .await
            .map(drop)
    }
}

impl Work for FolderMover {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let next = query::system::next_move(&self.operations.parts.consensus.local_view()?, self.last)?;
        let Some((key, row)) = next else { return Ok(self.timing.pause_at_least(PAUSE)) };
        self.last = Some(key);
        match self.advance(key, &row).await {
            Ok(()) => {}
            // Another leader may be able to read what this one cannot.
            Err(error) if error.is_retryable() || error.code == ErrorCode::Io => return Err(error),
            Err(error) => {
                let (bucket, moved) = (key.0, row.files);
                if moved > 0 {
                    tracing::warn!(%bucket, moved, code = %error.code, %error, "the rename of a folder stops halfway");
                }
                let error = Some((&error).into());
                let stop = v1::StopFolderMove { bucket_id: bucket.to_vec().into(), move_id: key.1, error };
                propose(&self.operations, Kind::StopFolderMove(stop)).await?;
            }
        }
        Ok(Next::Now)
    }
}
