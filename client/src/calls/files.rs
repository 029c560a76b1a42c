//! Calls about files: look, list, delete, rename, copy.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::{ChunkId, ChunkKey, DfsError, DfsPath, ErrorCode};
use futures::Stream;

use crate::options::{Condition, CopyOptions, FileRef, ListPage, Listing, RenameOptions};
use crate::{Client, Result};

impl Client {
    pub async fn stat(&self, file: impl Into<FileRef>) -> Result<v1::FileInfo> {
        let file = Some(file.into().selector()?);
        self.ask(v1::StatRequest { file, ..Default::default() }).await
    }

    /// `stat` that also looks at the copies of every chunk and returns those of the worst one, and when the file
    /// was last verified (`verified_unix_ms`; 0: unknown). That takes several calls for a file of more than some ten GiB.
    pub async fn stat_with_copies(&self, file: impl Into<FileRef>) -> Result<v1::FileInfo> {
        let file = Some(file.into().selector()?);
        let mut info = self.ask(v1::StatRequest { file, with_copies: true, ..Default::default() }).await?;
        // Of this version, whatever the path names meanwhile.
        let by = Some(v1::file_selector::By::FileId(info.file_id.clone()));
        let file = Some(v1::FileSelector { by, version: Some(info.version) });
        while info.next_chunk != 0 {
            let first_chunk = info.next_chunk;
            let request =
                v1::StatRequest { file: file.clone(), with_copies: true, first_chunk, ..Default::default() };
            let more = self.ask(request).await?;
            if more.next_chunk != 0 && more.next_chunk <= first_chunk {
                return Err(DfsError::new(
                    ErrorCode::Internal,
                    "the metadata server answers a part of the file that it has answered before",
                ));
            }
            let present =
                |info: &v1::FileInfo| info.worst_chunk.as_ref().map_or(u32::MAX, |chunk| chunk.present);
            if present(&more) < present(&info) {
                info.worst_chunk = more.worst_chunk;
            }
            info.verified_unix_ms = info.verified_unix_ms.min(more.verified_unix_ms);
            info.next_chunk = more.next_chunk;
        }
        Ok(info)
    }

    /// One page of a listing. Each page shows one moment, but different pages show different moments.
    pub async fn list(&self, listing: Listing) -> Result<ListPage> {
        self.list_with_earlier(listing, None).await
    }

    /// The same, with what the files were at `restore_point` in `earlier`. Files with a long history are missing there, and
    /// with servers of release 0.8 all are: use [`Client::versions`] for them.
    pub async fn list_with_earlier(
        &self,
        listing: Listing,
        restore_point: Option<v1::RestorePoint>,
    ) -> Result<ListPage> {
        let request = v1::ListRequest {
            bucket: listing.bucket,
            prefix: listing.prefix,
            delimiter: listing.delimiter,
            cursor: listing.cursor,
            limit: listing.limit,
            include_deleted: listing.include_deleted,
            only_deleted: false,
            start_after: listing.start_after,
            with_metadata: listing.with_metadata,
            restore_point,
            with_hazards: false,
        };
        self.ask(request).await
    }

    /// A page of at most one entry that has `compares_tags` and `has_lost_chunks`, for programs that sync this prefix.
    pub async fn list_hazards(&self, bucket: &str, prefix: &str) -> Result<ListPage> {
        let (bucket, prefix) = (bucket.to_owned(), prefix.to_owned());
        self.ask(v1::ListRequest { bucket, prefix, limit: 1, with_hazards: true, ..Default::default() }).await
    }

    /// A whole listing, page after page, in byte order of the keys.
    ///
    /// ```no_run
    /// use dfs_client::{Client, Listing};
    /// use futures::TryStreamExt;
    ///
    /// # async fn example(client: Client) -> dfs_client::Result<()> {
    /// let entries: Vec<_> = client.list_all(Listing::under("photos", "2026/")).try_collect().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn list_all(&self, listing: Listing) -> impl Stream<Item = Result<v1::ListEntry>> + Send + use<> {
        let client = self.clone();
        let start = Some((listing, Vec::new().into_iter()));
        futures::stream::unfold(start, move |state| {
            let client = client.clone();
            async move {
                let (mut listing, mut entries): (Listing, std::vec::IntoIter<v1::ListEntry>) = state?;
                loop {
                    if let Some(entry) = entries.next() {
                        return Some((Ok(entry), Some((listing, entries))));
                    }
                    // This limit, which no caller uses, marks a listing that has ended.
                    if listing.limit == u32::MAX {
                        return None;
                    }
                    match client.list(listing.clone()).await {
                        Err(error) => return Some((Err(error), None)),
                        Ok(page) => {
                            entries = page.entries.into_iter();
                            if page.next_cursor.is_empty() {
                                listing.limit = u32::MAX;
                            }
                            listing.cursor = page.next_cursor;
                        }
                    }
                }
            }
        })
    }

    /// One page of a file's versions, newest first.
    pub async fn versions(&self, file: impl Into<FileRef>, cursor: &str) -> Result<v1::ListVersionsResponse> {
        let file = Some(file.into().selector()?);
        self.ask(v1::ListVersionsRequest { file, cursor: cursor.to_owned(), limit: 0 }).await
    }

    /// One page of all versions in a bucket, as S3 shows them.
    pub async fn bucket_versions(
        &self,
        request: v1::ListBucketVersionsRequest,
    ) -> Result<v1::ListBucketVersionsResponse> {
        self.ask(request).await
    }

    /// Checks how many copies the chunks of all files have, with old versions. `buckets` limits it to these buckets.
    /// Each call checks a part; give the `next_cursor` of the last part to get the next one, until it is empty.
    pub async fn check_copies(&self, buckets: &[String], cursor: &str) -> Result<v1::CheckCopiesResponse> {
        let request = v1::CheckCopiesRequest {
            buckets: buckets.to_vec(),
            cursor: cursor.to_owned(),
            with_chunks: false,
        };
        self.ask(request).await
    }

    /// Admin: [`Client::check_copies`] in smaller parts, each of which lists its chunks and their nodes.
    pub async fn list_copies(&self, buckets: &[String], cursor: &str) -> Result<v1::CheckCopiesResponse> {
        let request = v1::CheckCopiesRequest {
            buckets: buckets.to_vec(),
            cursor: cursor.to_owned(),
            with_chunks: true,
        };
        let part = self.ask(request).await?;
        if !part.with_chunks {
            let message =
                "a metadata server of an older release cannot list copies: upgrade all of them first";
            return Err(DfsError::new(ErrorCode::Unimplemented, message));
        }
        Ok(part)
    }

    /// Admin: has a node read and hash its copies of up to 256 chunks now, within the deadline of one call.
    pub async fn verify_copies(
        &self,
        node_id: &str,
        chunks: &[ChunkKey],
    ) -> Result<v1::VerifyCopiesResponse> {
        let chunks = chunks.iter().copied().map(Into::into).collect();
        self.ask(v1::VerifyCopiesRequest { node_id: node_id.to_owned(), chunks }).await
    }

    /// Deletes a file, or only one version if `file` names one. The bucket keeps it for its keep time, unless `purge`
    /// is set. In a bucket with versioning, all versions of a deleted file stay.
    pub async fn delete(
        &self,
        file: impl Into<FileRef>,
        condition: Condition,
        purge: bool,
    ) -> Result<v1::DeleteResponse> {
        let request = v1::DeleteRequest { if_version: condition.if_version, purge, ..Default::default() };
        self.delete_as(file, request).await
    }

    /// The same with all that a request can say, for gateways. It needs neither a mutation nor the file.
    pub async fn delete_as(
        &self,
        file: impl Into<FileRef>,
        request: v1::DeleteRequest,
    ) -> Result<v1::DeleteResponse> {
        let file = file.into().selector()?;
        let build = |mutation| v1::DeleteRequest {
            mutation: Some(mutation),
            file: Some(file.clone()),
            ..request.clone()
        };
        self.change(build).await
    }

    /// Purges a deleted file with all its versions, if `marker` is still the version of its delete marker, as a list with
    /// deleted files shows it. So what was written after that list stays, also if it is deleted again. The versions
    /// that a renamed file has left under this name stay too.
    ///
    /// # Errors
    /// `version_mismatch` if the file has changed, or has such versions below feature level 12. `failed_precondition` below
    /// feature level 10, and `unimplemented` from servers before release 0.10.
    pub async fn purge_deleted(&self, path: &str, marker: u64) -> Result<v1::DeleteResponse> {
        crate::restore::PurgeScope::Trash.purge(self, path, marker).await
    }

    /// Gives a file another key in the same bucket. It keeps its history. If there is a file at `to`, that one gets the
    /// content as a new version, unless `condition` forbids it. So it is too in a bucket with versioning, where all versions
    /// stay under their key, and where a bucket policy protects them.
    pub async fn rename(&self, from: &str, to: &str, condition: Condition) -> Result<v1::FileInfo> {
        self.rename_with(from, to, condition, RenameOptions::default()).await
    }

    /// The same for a temporary file that has the new content of `to`, which keeps its type, tags and ACL ([`v1::Edit`]). Those of
    /// the temporary file are lost. `attributes` are set in the same step, as by [`set_attributes`](Self::set_attributes). If the
    /// edit has the writer id with which that file was made, its name keeps no version.
    pub async fn rename_as_edit(
        &self,
        from: &str,
        to: &str,
        condition: Condition,
        edit: v1::Edit,
        attributes: &BTreeMap<String, String>,
    ) -> Result<v1::FileInfo> {
        let options = RenameOptions { keep_shares: true, ..Default::default() };
        self.rename_file(from, to, condition, options, Some((edit, attributes))).await
    }

    /// The same with options. `ended_shares` of the result names the links and grants that the rename has ended.
    pub async fn rename_with(
        &self,
        from: &str,
        to: &str,
        condition: Condition,
        options: RenameOptions,
    ) -> Result<v1::FileInfo> {
        self.rename_file(from, to, condition, options, None).await
    }

    async fn rename_file(
        &self,
        from: &str,
        to: &str,
        condition: Condition,
        options: RenameOptions,
        edit: Option<(v1::Edit, &BTreeMap<String, String>)>,
    ) -> Result<v1::FileInfo> {
        let (from, to): (DfsPath, DfsPath) = (from.parse()?, to.parse()?);
        let build = |mutation| v1::RenameRequest {
            mutation: Some(mutation),
            from: from.to_string(),
            to: to.to_string(),
            if_version: condition.if_version,
            if_to_version: condition.if_to_version,
            edit: edit.as_ref().map(|(edit, _)| edit.clone()),
            attributes: edit.iter().flat_map(|(_, attributes)| BTreeMap::clone(attributes)).collect(),
            keep_links: options.keep_links,
            keep_shares: options.keep_shares,
        };
        self.change(build).await
    }

    /// Copies a file. No content is sent, because the copy refers to the same chunks. `condition.if_to_version` is
    /// about the target.
    pub async fn copy(
        &self,
        from: impl Into<FileRef>,
        to: &str,
        condition: Condition,
    ) -> Result<v1::FileInfo> {
        self.copy_with(from, to, condition, &CopyOptions::default()).await
    }

    /// The same, but the copy has what `own` says, and not what the source has.
    pub async fn copy_with(
        &self,
        from: impl Into<FileRef>,
        to: &str,
        condition: Condition,
        own: &CopyOptions,
    ) -> Result<v1::FileInfo> {
        let (from, to) = (from.into().selector()?, to.parse::<DfsPath>()?);
        let (content_type, user_metadata) = own.metadata.clone().unwrap_or_default();
        let build = |mutation| v1::CopyRequest {
            mutation: Some(mutation),
            from: Some(from.clone()),
            to: to.to_string(),
            if_version: condition.if_to_version,
            replace_metadata: own.metadata.is_some(),
            content_type: content_type.clone(),
            user_metadata: user_metadata.clone().into_iter().collect(),
            replace_tags: own.tags.is_some(),
            tags: own.tags.clone().unwrap_or_default().into_iter().collect(),
            lock: own.lock,
            edit: own.edit.clone(),
            allow_shared: own.allow_shared,
        };
        self.change(build).await
    }

    /// Makes up to [`v1::BatchedCopy::MAX_PER_BATCH`] copies in one call, in no order and not atomically. Returns the new version
    /// or the error of each. Paths are `/BUCKET/KEY`.
    ///
    /// # Errors
    /// One that all copies have; `unimplemented` from servers of release 0.8.
    pub async fn copy_batch(&self, copies: &[v1::BatchedCopy]) -> Result<Vec<Result<u64>>> {
        let build = |mutation| v1::CopyBatchRequest { mutation: Some(mutation), copies: copies.to_vec() };
        let outcomes = self.change(build).await?.outcomes;
        if outcomes.len() != copies.len() {
            let message =
                format!("the metadata server reports {} of {} copies", outcomes.len(), copies.len());
            return Err(DfsError::new(ErrorCode::Internal, message));
        }
        Ok(outcomes
            .into_iter()
            .map(|one| one.error.map_or(Ok(one.version), |error| Err(error.into())))
            .collect())
    }

    /// Where the copies of a chunk are. `file` names a file that has the chunk, which all users but administrators must
    /// do.
    pub async fn chunk_locations(&self, chunk: ChunkId, file: Option<FileRef>) -> Result<v1::ChunkLocations> {
        let file = file.map(|file| file.selector()).transpose()?;
        let request = v1::GetChunkLocationsRequest { chunk_id: chunk.to_vec().into(), file };
        self.ask(request).await
    }

    /// Admin: asks a node whether it has a chunk, and counts its copy if so.
    pub async fn put_chunk_location(
        &self,
        chunk: ChunkId,
        file: Option<FileRef>,
        node_id: &str,
    ) -> Result<v1::ChunkLocations> {
        let file = file.map(|file| file.selector()).transpose()?;
        let build = |mutation| v1::PutChunkLocationRequest {
            mutation: Some(mutation),
            chunk_id: chunk.to_vec().into(),
            file: file.clone(),
            node_id: node_id.to_owned(),
        };
        self.change(build).await
    }

    /// The size with which an open upload began, if it was given one. For `dfsctl chunk put`.
    #[doc(hidden)]
    pub async fn upload_size(&self, upload: dfs_types::UploadId) -> Result<Option<u64>> {
        let request = v1::GetUploadRequest { upload_id: upload.to_vec().into(), reads_compressed: true };
        Ok(self.ask(request).await?.size)
    }

    /// Drops an upload with all its chunks. Uploads that nobody ends expire by themselves.
    pub async fn abort_upload(&self, upload: dfs_types::UploadId) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::AbortUploadRequest {
            mutation: Some(mutation),
            upload_id: upload.to_vec().into(),
            ..Default::default()
        };
        self.change(build).await
    }
}
