//! Calls about imports, during which versions get the [`origin`](crate::PutOptions::origin) that they had on another server.

use dfs_proto::v1;

use crate::{Client, Result};

fn import_request(bucket: &str, source: &str, take_over: bool) -> v1::OpenImportRequest {
    let (bucket, import_source) = (bucket.to_owned(), source.to_owned());
    v1::OpenImportRequest { bucket, import_source, take_over, ..Default::default() }
}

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
        self.open_import_with(import_request(bucket, source, take_over)).await
    }

    /// Admin: like [`open_import`](Self::open_import), but from feature level 10 on it also opens a finished import again.
    pub async fn reopen_import(
        &self,
        bucket: &str,
        source: &str,
        take_over: bool,
    ) -> Result<v1::CommitPosition> {
        self.open_import_with(v1::OpenImportRequest {
            reopen: true,
            ..import_request(bucket, source, take_over)
        })
        .await
    }

    /// Admin: like [`open_import`](Self::open_import), with all that the request can say.
    pub async fn open_import_with(&self, request: v1::OpenImportRequest) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::OpenImportRequest { mutation: Some(mutation), ..request.clone() }).await
    }

    /// Admin: ends the import of a bucket.
    pub async fn finish_import(&self, bucket: &str) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::FinishImportRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
        })
        .await
    }

    /// Where the users, groups, keys and policies of imports from `source` came from, and the position at which the first page was
    /// read. For administrators.
    pub async fn import_origins(&self, source: &str) -> Result<(Vec<v1::ImportOriginInfo>, u64)> {
        let mut request =
            v1::ListImportOriginsRequest { import_source: source.to_owned(), ..Default::default() };
        let (mut all, mut position) = (Vec::new(), u64::MAX);
        loop {
            let page = self.ask(request.clone()).await?;
            all.extend(page.import_origins);
            position = position.min(page.position);
            if page.next_cursor.is_empty() {
                return Ok((all, position));
            }
            request.cursor = page.next_cursor;
        }
    }

    /// Says which access keys cannot be imported again, and which policy documents the cluster refuses. For administrators.
    pub async fn check_iam_import(
        &self,
        request: v1::CheckIamImportRequest,
    ) -> Result<v1::CheckIamImportResponse> {
        self.ask(request).await
    }

    /// Changes imported users, groups, keys and policies in one command, and records their origins. For administrators.
    ///
    /// # Errors
    /// `failed_precondition` with the reason `changed_meanwhile` if an entry has changed since it was read.
    pub async fn import_iam(
        &self,
        source: &str,
        entries: &[v1::IamImportEntry],
    ) -> Result<v1::ImportIamResponse> {
        let build = |mutation| v1::ImportIamRequest {
            mutation: Some(mutation),
            import_source: source.to_owned(),
            import_entries: entries.to_vec(),
        };
        self.change(build).await
    }
}
