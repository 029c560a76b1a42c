//! Calls about imports, during which versions get the [`origin`](crate::PutOptions::origin) that they had on another server.

use dfs_proto::v1;

use crate::{Client, Result};

impl Client {
    /// Admin: until [`finish_import`](Self::finish_import), only this client's credential changes files in the bucket, and its
    /// lifecycle rules wait. `source` is a label. Calling it again changes nothing.
    ///
    /// # Errors
    /// `failed_precondition` if the bucket is not empty, if its import is finished, or if that has another credential or
    /// source and `take_over` is not set.
    pub async fn open_import(
        &self,
        bucket: &str,
        source: &str,
        take_over: bool,
    ) -> Result<v1::CommitPosition> {
        self.request_import(bucket, source, take_over, false).await
    }

    /// Admin: like [`open_import`](Self::open_import), but from feature level 10 on it also opens a finished import again.
    pub async fn reopen_import(
        &self,
        bucket: &str,
        source: &str,
        take_over: bool,
    ) -> Result<v1::CommitPosition> {
        self.request_import(bucket, source, take_over, true).await
    }

    async fn request_import(
        &self,
        bucket: &str,
        source: &str,
        take_over: bool,
        reopen: bool,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::OpenImportRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
            import_source: source.to_owned(),
            take_over,
            reopen,
        };
        self.change(build).await
    }

    /// Admin: ends the import of a bucket.
    pub async fn finish_import(&self, bucket: &str) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::FinishImportRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
        })
        .await
    }
}
