//! Renames a folder in one step, and finds the names that it had.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::path::split_path;

use crate::{Client, RenameOptions, Result};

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
                ErrorCode::LimitExceeded | ErrorCode::FailedPrecondition => {
                    Ok(RenamedPrefix::NotAtomic(error.message))
                }
                ErrorCode::Unimplemented => {
                    Ok(RenamedPrefix::NotAtomic("a metadata server is older than release 0.10".to_owned()))
                }
                _ => Err(error),
            },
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
