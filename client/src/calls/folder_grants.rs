//! Folder grants, which share one folder of a bucket with a user or a group. A folder is `/bucket/key/`, with a slash at its end.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::buckets::older_servers;
use crate::{Client, Result};

impl Client {
    /// Shares a folder with a user, a group or `authenticated` (all users). `actions` are the bits of `Actions::READ`, `WRITE` or
    /// `EDIT`, and 0 ends the grant.
    ///
    /// # Errors
    /// `failed_precondition` below feature level 10, `limit_exceeded` above 1,000 grants of a bucket or of a holder.
    pub async fn share_folder(
        &self,
        folder: &str,
        with: &str,
        actions: u32,
    ) -> Result<v1::ShareFolderResponse> {
        let build = |mutation| v1::ShareFolderRequest {
            mutation: Some(mutation),
            path: folder.to_owned(),
            with: with.to_owned(),
            actions,
        };
        self.change(build).await.map_err(|error| match error.code {
            ErrorCode::Unimplemented => older_servers("the cluster cannot share folders"),
            _ => error,
        })
    }

    /// The grants of a folder, or of `/bucket/`, and of all folders below it. A caller who does not manage the bucket gets only
    /// those of folders that it may delete.
    pub async fn folder_grants(&self, folder: &str) -> Result<Vec<v1::FolderGrant>> {
        let response = self.ask(v1::ListFolderGrantsRequest { path: folder.to_owned() }).await;
        Ok(or_none_yet(response)?.grants)
    }

    /// The folders that are shared with the caller, by path. [`buckets`](Self::buckets) does not list their buckets.
    pub async fn shared_folders(&self) -> Result<Vec<v1::SharedFolder>> {
        let (mut all, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = or_none_yet(self.ask(v1::ListSharedFoldersRequest { cursor }).await)?;
            all.extend(page.folders);
            cursor = page.next_cursor;
            if cursor.is_empty() {
                return Ok(all);
            }
        }
    }

    /// Users and groups to offer to a caller who shares something of this bucket. Administrators get all whose names begin with
    /// `prefix`. Others get the one of that name, their own groups, and those with whom they share already.
    pub async fn grantees(&self, bucket: &str, prefix: &str) -> Result<v1::ListGranteesResponse> {
        self.ask(v1::ListGranteesRequest { bucket: bucket.to_owned(), prefix: prefix.to_owned() }).await
    }
}

/// A cluster with a server that lacks the method is below feature level 10, so it has no grants.
fn or_none_yet<T: Default>(response: Result<T>) -> Result<T> {
    match response {
        Err(error) if error.code == ErrorCode::Unimplemented => Ok(T::default()),
        response => response,
    }
}
