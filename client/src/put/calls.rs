//! The calls that begin and end an upload. If there are too few nodes, both wait for a moment, because nodes that were
//! restarted may be about to register.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::{MAX_VERSION_BYTES, MIB};
use dfs_types::{DfsError, DfsPath, ErasureCode, ErrorCode, UploadId};
use tokio::time::{Instant, sleep};

use super::chunk::SHORTAGE;
use super::planner::{FirstPlan, Plaintext};
use crate::options::{Policy, PutOptions};
use crate::retry::Backoff;
use crate::{Client, Result};

/// Uploads up to this size need not be in the state before they end. Larger ones are, so that they can be listed and continued.
pub(crate) const MAX_DEFERRED_BYTES: u64 = 64 * MIB;

/// A new upload.
pub(crate) struct Begun {
    pub upload: UploadId,
    pub realm: Bytes,
    pub policy: Policy,
    /// Empty if the upload is in the state.
    pub deferral: Bytes,
    pub first: Option<FirstPlan>,
    pub compression: v1::Compression,
    /// With which long chunks will be kept.
    pub code: Option<ErasureCode>,
}

impl Begun {
    /// An upload that was begun earlier.
    pub fn of(upload: UploadId, info: &v1::UploadInfo) -> Self {
        Self {
            upload,
            realm: info.realm_id.clone(),
            policy: Policy::resolved(info.policy),
            deferral: Bytes::new(),
            first: None,
            compression: info.compression(),
            code: info.policy.and_then(|policy| policy.erasure()),
        }
    }
}

/// How an upload is to begin.
#[derive(Default)]
pub(crate) struct BeginOptions {
    /// A promise.
    pub size: Option<u64>,
    /// No promise: it only tells whether there is room in the quota. 0 if not known.
    pub expected: u64,
    pub policy: Option<Policy>,
    pub part_of: Option<UploadId>,
    pub may_defer: bool,
    /// It keeps chunks of the version that it replaces, so the quota may not need room for both.
    pub edit: bool,
    /// The cluster probably has much of the content, so the disks need not have space for all of it.
    pub shares_chunks: bool,
    /// The first chunk, if it is there already.
    pub first: Option<Plaintext>,
}

impl BeginOptions {
    /// For an upload of about so many bytes, which nobody will continue.
    pub fn expecting(expected: u64) -> Self {
        Self { expected, may_defer: (1..=MAX_DEFERRED_BYTES).contains(&expected), ..Self::default() }
    }
}

/// The content of an upload, over all its pages.
pub(crate) struct Content {
    pub chunks: u32,
    pub size: u64,
    /// BLAKE3 of the whole plaintext. Missing if the parts were not read in order.
    pub hash: Option<[u8; 32]>,
    /// Of all chunks, if some of them were appended by an earlier put. The leader compares it with the pages.
    pub chunk_list_hash: Option<[u8; 32]>,
}

pub(crate) async fn begin(client: &Client, path: &DfsPath, options: BeginOptions) -> Result<Begun> {
    let inner = &client.inner;
    let first_plan = |first: Plaintext| {
        let mut request =
            v1::PlanChunksRequest { exclude_nodes: inner.dials.shunned(), ..Default::default() };
        first.add_to(&mut request, 0);
        request
    };
    let build = |mutation| v1::InitUploadRequest {
        mutation: Some(mutation),
        path: path.to_text(),
        size: options.size,
        policy: options.policy.map(Into::into),
        expected_size: options.expected.min(MAX_VERSION_BYTES),
        part_of: options.part_of.map(|whole| whole.to_vec().into()).unwrap_or_default(),
        may_defer: options.may_defer,
        edit: options.edit,
        shares_chunks: options.shares_chunks,
        first_plan: options.first.map(first_plan),
        ..Default::default()
    };
    let _timing = inner.longest.time();
    let answer = through_a_shortage(client, |left| inner.rpc.mutate(&inner.dials, left, build)).await?;
    Ok(Begun {
        compression: answer.compression(),
        code: answer.policy.and_then(|policy| policy.erasure()),
        upload: UploadId::from_slice(&answer.upload_id)?,
        realm: answer.realm_id,
        policy: Policy::resolved(answer.policy),
        deferral: answer.deferral,
        first: options.first.zip(answer.first_plan).map(|(chunk, response)| FirstPlan { chunk, response }),
    })
}

/// What the leader knows of an open upload.
pub(crate) async fn upload_info(client: &Client, upload: UploadId) -> Result<v1::UploadInfo> {
    let request = v1::GetUploadRequest { upload_id: upload.to_vec().into(), reads_compressed: true };
    client.inner.rpc.read(&client.inner.dials, client.patience(), request).await
}

/// Makes the file visible. Repeating it for the same upload changes nothing.
pub(crate) async fn commit(
    client: &Client,
    upload: UploadId,
    content: &Content,
    options: &PutOptions,
    deferred: Option<v1::DeferredContent>,
) -> Result<v1::CommitUploadResponse> {
    let build = |mutation| v1::CommitUploadRequest {
        mutation: Some(client.fenced(mutation, options.lease)),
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
        origin: options.origin.clone(),
        edit: options.edit.clone(),
        deferred: deferred.clone(),
        chunk_list_hash: content.chunk_list_hash.map(|hash| hash.to_vec().into()).unwrap_or_default(),
        last_page: Vec::new(),
    };
    let inner = &client.inner;
    let _timing = inner.longest.time();
    through_a_shortage(client, |left| inner.rpc.mutate(&inner.dials, left, build)).await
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
