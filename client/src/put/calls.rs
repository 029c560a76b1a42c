//! The calls that begin and end an upload. If there are too few nodes, both wait for a moment, because nodes that were
//! restarted may be about to register.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_VERSION_BYTES;
use dfs_types::{DfsError, DfsPath, ErrorCode, UploadId};
use tokio::time::{Instant, sleep};

use super::chunk::SHORTAGE;
use super::{PutResult, put_result};
use crate::options::{Policy, PutOptions};
use crate::retry::Backoff;
use crate::{Client, Result};

/// How long a put that failed keeps its caller waiting while it drops its upload. If that does not work, the upload expires.
const ABORT_TIME: Duration = Duration::from_secs(2);

/// A new upload.
pub(crate) struct Begun {
    pub upload: UploadId,
    pub realm: Bytes,
    pub policy: Policy,
}

/// The content of an upload, over all its pages.
pub(crate) struct Content {
    pub chunks: u32,
    pub size: u64,
    /// BLAKE3 of the whole plaintext. Missing if the parts were not read in order.
    pub hash: Option<[u8; 32]>,
}

/// `size` is a promise, and `expected` (0 if not known) is not: it only tells whether there is room in the quota.
pub(crate) async fn begin(
    client: &Client,
    path: &DfsPath,
    size: Option<u64>,
    expected: u64,
    policy: Option<Policy>,
) -> Result<Begun> {
    let request = v1::InitUploadRequest {
        path: path.to_string(),
        size,
        policy: policy.map(Into::into),
        expected_size: expected.min(MAX_VERSION_BYTES),
        ..Default::default()
    };
    begin_as(client, request).await
}

/// The upload of a part of a multipart upload.
pub(crate) async fn begin_part(
    client: &Client,
    path: &DfsPath,
    of: UploadId,
    expected: u64,
) -> Result<Begun> {
    let request = v1::InitUploadRequest {
        path: path.to_string(),
        expected_size: expected.min(MAX_VERSION_BYTES),
        part_of: of.to_vec().into(),
        ..Default::default()
    };
    begin_as(client, request).await
}

async fn begin_as(client: &Client, request: v1::InitUploadRequest) -> Result<Begun> {
    let build = |mutation| v1::InitUploadRequest { mutation: Some(mutation), ..request.clone() };
    let inner = &client.inner;
    let _timing = inner.longest.time();
    let answer = through_a_shortage(client, |left| inner.rpc.mutate(&inner.dials, left, build)).await?;
    Ok(Begun {
        upload: UploadId::from_slice(&answer.upload_id)?,
        realm: answer.realm_id,
        policy: Policy::resolved(answer.policy),
    })
}

/// Makes the file visible. Repeating it for the same upload changes nothing.
pub(crate) async fn commit(
    client: &Client,
    upload: UploadId,
    content: Content,
    options: &PutOptions,
) -> Result<PutResult> {
    put_result(&commit_in_full(client, upload, &content, options).await?, content.size)
}

pub(crate) async fn commit_in_full(
    client: &Client,
    upload: UploadId,
    content: &Content,
    options: &PutOptions,
) -> Result<v1::CommitUploadResponse> {
    let build = |mutation| v1::CommitUploadRequest {
        mutation: Some(mutation),
        upload_id: upload.to_vec().into(),
        chunks: content.chunks,
        size: content.size,
        content_hash: content.hash.map(|hash| hash.to_vec().into()).unwrap_or_default(),
        if_version: options.if_version,
        content_type: options.content_type.clone(),
        user_metadata: options.user_metadata.clone().into_iter().collect(),
        etag: options.etag.clone(),
        tags: options.tags.clone().into_iter().collect(),
        lock: options.lock,
    };
    let inner = &client.inner;
    let _timing = inner.longest.time();
    through_a_shortage(client, |left| inner.rpc.mutate(&inner.dials, left, build)).await
}

/// Tries for a moment to drop an upload. If that fails, it expires.
pub(crate) async fn abort(client: &Client, upload: UploadId) {
    let dropped = tokio::time::timeout(ABORT_TIME, client.abort_upload(upload)).await;
    if !matches!(dropped, Ok(Ok(_))) {
        tracing::debug!(%upload, "the upload was not dropped and will expire");
    }
}

/// Drops an upload whose owner is gone. Nobody waits for that, so it tries for as long as any call may.
pub(crate) async fn abort_in_background(client: Client, upload: UploadId) {
    if let Err(error) = client.abort_upload(upload).await {
        tracing::debug!(%upload, %error, "the upload was not dropped");
    }
}

async fn through_a_shortage<T, F>(client: &Client, call: impl Fn(Duration) -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let start = Instant::now();
    let deadline = client.inner.awake.deadline(client.patience());
    let mut backoff = Backoff::new();
    loop {
        let pause = backoff.pause();
        match call(deadline.remaining()).await {
            Err(DfsError { code: ErrorCode::NotEnoughNodes, .. })
                if start.elapsed() < SHORTAGE && pause < deadline.remaining() =>
            {
                sleep(pause).await;
            }
            answer => return answer,
        }
    }
}
