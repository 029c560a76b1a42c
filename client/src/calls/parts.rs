//! Multipart uploads whose parts any client may put, at any time. The list of parts is in the metadata service, so it
//! outlives the program that put them. `put/part.rs` puts a part.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{DfsError, DfsPath, ErrorCode, UploadId};

use crate::{Client, PutOptions, Result};

impl Client {
    /// Begins a multipart upload. It takes parts until it is completed or aborted, and never expires. Of the options it
    /// takes the content type, the metadata, the tags, the lock and the policy.
    pub async fn begin_multipart(&self, path: &str, options: &PutOptions) -> Result<UploadId> {
        let path: DfsPath = path.parse()?;
        let build = |mutation| v1::InitUploadRequest {
            mutation: Some(mutation),
            path: path.to_string(),
            policy: options.policy.map(Into::into),
            multipart: true,
            content_type: options.content_type.clone(),
            user_metadata: options.user_metadata.clone().into_iter().collect(),
            tags: options.tags.clone().into_iter().collect(),
            lock: options.lock,
            edit: options.edit.is_some(),
            ..Default::default()
        };
        let begun = self.change(build).await?;
        UploadId::from_slice(&begun.upload_id)
    }

    /// One page of the parts of a multipart upload: those with a higher number than `after`.
    pub async fn parts(&self, upload: UploadId, after: u32, limit: u32) -> Result<v1::ListPartsResponse> {
        self.ask(v1::ListPartsRequest { upload_id: upload.to_vec().into(), after, limit }).await
    }

    /// One page of the multipart uploads of a bucket that are not complete yet.
    pub async fn multiparts(&self, request: v1::ListMultipartsRequest) -> Result<v1::ListMultipartsResponse> {
        self.ask(request).await
    }

    /// Makes a file of these parts. Of the options it takes the condition, the ETag, and metadata in addition to what the
    /// upload began with.
    ///
    /// # Errors
    /// `upload_not_found`; `invalid_argument` if a part is missing or was replaced.
    pub async fn complete_multipart(
        &self,
        upload: UploadId,
        parts: &[v1::ChosenPart],
        options: &PutOptions,
    ) -> Result<v1::CompleteMultipartResponse> {
        let mut done = None;
        loop {
            let build = |mutation| v1::CompleteMultipartRequest {
                mutation: Some(mutation),
                upload_id: upload.to_vec().into(),
                parts: parts.to_vec(),
                if_version: options.if_version,
                etag: options.etag.clone(),
                user_metadata: options.user_metadata.clone().into_iter().collect(),
            };
            let answer = self.change(build).await?;
            if answer.version != 0 {
                return Ok(answer);
            }
            // Each call has to go on, or this would never end.
            if done.is_some_and(|before| answer.chunks_done <= before) {
                return Err(DfsError::new(
                    ErrorCode::Internal,
                    "the completion of the upload does not go on",
                ));
            }
            done = Some(answer.chunks_done);
        }
    }

    /// Drops an upload and all its parts.
    pub async fn abort_multipart(&self, upload: UploadId) -> Result<v1::CommitPosition> {
        let id: Bytes = upload.to_vec().into();
        let build = |mutation| v1::AbortUploadRequest {
            mutation: Some(mutation),
            upload_id: id.clone(),
            ..Default::default()
        };
        self.change(build).await
    }
}
