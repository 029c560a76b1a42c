//! Renames a folder: in one step or in pages, and finds the names that it had.

use dfs_proto::v1;
use dfs_types::path::split_path;
use dfs_types::{Backoff, DfsError, ErrorCode};

use crate::{Client, Progress, RenameOptions, Result};

const POLL: Backoff = Backoff::from_millis(20, 500);

/// The result of [`Client::move_folder`].
#[derive(Clone, Debug)]
#[must_use = "the folder may not have moved"]
pub enum MovedFolder {
    Atomic(v1::RenamePrefixResponse),
    Paged(v1::FolderMove),
    /// At least so many files have moved, and each has one name. Both folders keep the grants that their files had.
    Stopped(v1::FolderMove, DfsError),
    /// Nothing has moved, for this reason: the cluster is below feature level 11. Rename the files one by one.
    Unsupported(String),
}

/// The result of [`Client::rename_prefix`].
#[derive(Clone, Debug)]
#[must_use = "the folder may not have moved"]
pub enum RenamedPrefix {
    Moved(v1::RenamePrefixResponse),
    /// Nothing has moved, for this reason. Rename the files one by one.
    NotAtomic(String),
}

impl Client {
    /// Renames all files of a folder atomically, each as [`rename`](Self::rename) does. `from` and `to` are paths in one bucket,
    /// with or without a closing slash. `to` may hold nothing but its own empty marker. Then call
    /// [`end_folder_links`](Self::end_folder_links) with the old name. Folder grants move along.
    ///
    /// One step takes up to 1,024 files. It needs feature level 10, and is not possible with publications or a bucket policy on
    /// tags.
    ///
    /// # Errors
    /// `not_found` if `from` has no file, `already_exists` if `to` has one, `invalid_argument` if one holds the other,
    /// `permission_denied` if the files would come under the grants of a folder that does not exist, and those of renaming any of
    /// the files.
    pub async fn rename_prefix(&self, from: &str, to: &str) -> Result<RenamedPrefix> {
        self.rename_prefix_with(from, to, RenameOptions::default()).await
    }

    /// The same with options. `ended_shares` of the response names the links that the rename has ended.
    pub async fn rename_prefix_with(
        &self,
        from: &str,
        to: &str,
        options: RenameOptions,
    ) -> Result<RenamedPrefix> {
        let build = |mutation| v1::RenamePrefixRequest {
            mutation: Some(mutation),
            from: from.to_owned(),
            to: to.to_owned(),
            replace_empty: true,
            keep_links: options.keep_links,
            keep_shares: options.keep_shares,
        };
        match self.change(build).await {
            Ok(moved) => Ok(RenamedPrefix::Moved(moved)),
            Err(error) => match error.code {
                ErrorCode::LimitExceeded | ErrorCode::FailedPrecondition
                    if error.reason() != "lease_revoked" =>
                {
                    Ok(RenamedPrefix::NotAtomic(error.message))
                }
                ErrorCode::Unimplemented => {
                    Ok(RenamedPrefix::NotAtomic("a metadata server is older than release 0.10".to_owned()))
                }
                _ => Err(error),
            },
        }
    }

    /// Renames a folder of any size with its grants, and waits for the end. It is [`rename_prefix`](Self::rename_prefix) where that
    /// fits. Otherwise the leader checks names, rights and quota, and then moves the files in pages, also if this future is dropped.
    /// A file that is written to `from` meanwhile moves along or stays. Writes to `to` wait for their page.
    ///
    /// Afterwards call [`end_folder_links`](Self::end_folder_links) with the old name, unless the move has stopped. `progress`
    /// counts the files of a move in pages.
    ///
    /// # Errors
    /// As `rename_prefix`; nothing has moved then. After a retryable one the move may go on.
    pub async fn move_folder(
        &self,
        from: &str,
        to: &str,
        options: RenameOptions,
        progress: &Progress,
    ) -> Result<MovedFolder> {
        let why = match self.rename_prefix_with(from, to, options).await? {
            RenamedPrefix::Moved(moved) => return Ok(MovedFolder::Atomic(moved)),
            RenamedPrefix::NotAtomic(why) => why,
        };
        let build = |mutation| v1::MoveFolderRequest {
            mutation: Some(mutation),
            from: from.to_owned(),
            to: to.to_owned(),
            replace_empty: true,
            keep_links: options.keep_links,
            keep_shares: options.keep_shares,
        };
        let mut state = match self.change(build).await {
            Err(error)
                if error.code == ErrorCode::Unimplemented || error.reason() == "feature_level_too_low" =>
            {
                return Ok(MovedFolder::Unsupported(why));
            }
            begun => begun?,
        };
        let request =
            v1::GetFolderMoveRequest { bucket: split_path(from)?.0.to_string(), move_id: state.move_id };
        let mut polls = 0;
        while !state.ended {
            tokio::time::sleep(POLL.delay(polls)).await;
            polls = polls.saturating_add(1);
            let now = match self.ask(request.clone()).await {
                Ok(now) => now,
                // The move runs with the same credential.
                Err(error) if error.code == ErrorCode::Unauthenticated => {
                    return Ok(MovedFolder::Stopped(state, error));
                }
                Err(error) => {
                    let message =
                        format!("the rename has begun, and how it ends is not known: {}", error.message);
                    return Err(
                        DfsError::new(ErrorCode::UnknownOutcome, message).with_reason(&error.reason())
                    );
                }
            };
            (state.files..now.files).for_each(|_| progress.add_file());
            state = now;
        }
        match state.error.take().map(DfsError::from) {
            None => Ok(MovedFolder::Paged(state)),
            Some(error) if state.files == 0 => Err(error),
            Some(error) => Ok(MovedFolder::Stopped(state, error)),
        }
    }

    /// The names that a folder had, newest first, for a caller who may see their history. A rename leaves the trash there, and
    /// with versioning the older versions. `folder` is `/bucket/key/`. Renames below feature level 11 are not known.
    pub async fn former_folders(&self, folder: &str) -> Result<Vec<v1::FormerFolder>> {
        let (bucket, prefix) = split_path(folder)?;
        let (bucket, prefix) = (bucket.to_string(), prefix.to_owned());
        let request =
            v1::ListRequest { bucket, prefix, limit: 1, include_deleted: true, ..Default::default() };
        Ok(self.ask(request).await?.former_folders)
    }
}
