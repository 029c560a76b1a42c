//! Asks the metadata service for secrets of chunks and for places. One call is made at a time. Questions that come
//! meanwhile wait and go together into the next call. So a slow answer makes fewer and larger calls.

use std::sync::{Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use chunk_format::seal::sealed_length;
use dfs_proto::v1;
use dfs_types::limits::MAX_PLAN_CHUNKS;
use dfs_types::{ChunkId, DfsError, ErrorCode, Secret, UploadId};
use tokio::sync::{mpsc, oneshot};
use tracing::Instrument;

use crate::{Client, Result};

enum Ask {
    Secret { chunk: Plaintext, answer: oneshot::Sender<Result<Prepared>> },
    Place { chunk: v1::SealedChunk, answer: oneshot::Sender<Result<v1::ChunkPlan>> },
}

/// A chunk that is not sealed yet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Plaintext {
    pub hash: [u8; 32],
    /// Its length, if it is to be placed at once. That saves a call, and it is sent also if the cluster has it.
    pub place: Option<u64>,
}

impl Plaintext {
    pub fn add_to(&self, request: &mut v1::PlanChunksRequest, index: u32) {
        request.hashes.push(v1::PlainChunk { index, plain_hash: self.hash.to_vec().into() });
        request.unsealed.extend(self.place.map(|length| v1::SealedChunk {
            index,
            sealed_length: sealed_length(length),
            may_stripe: true,
            ..Default::default()
        }));
    }
}

/// The secret of a chunk, and its nodes if they came along.
pub(crate) struct Prepared {
    pub secret: Secret<32>,
    pub plan: Option<v1::ChunkPlan>,
}

/// The plan that came with the beginning of an upload.
pub(crate) struct FirstPlan {
    pub chunk: Plaintext,
    pub response: v1::PlanChunksResponse,
}

/// The planner of an upload. Its task begins with the first question, which a short upload never asks, and ends when this is
/// dropped.
pub(crate) struct Planner {
    client: Client,
    upload: UploadId,
    deferral: Bytes,
    asks: OnceLock<mpsc::Sender<Ask>>,
    first: Mutex<Option<FirstPlan>>,
}

impl Planner {
    pub fn new(client: Client, upload: UploadId, deferral: Bytes, first: Option<FirstPlan>) -> Self {
        Self { client, upload, deferral, asks: OnceLock::new(), first: Mutex::new(first) }
    }

    /// The secret for a plaintext, by its hash.
    pub async fn secret(&self, hash: &[u8; 32]) -> Result<Secret<32>> {
        Ok(self.prepare(Plaintext { hash: *hash, place: None }).await?.secret)
    }

    pub async fn prepare(&self, chunk: Plaintext) -> Result<Prepared> {
        let first =
            self.first.lock().unwrap_or_else(PoisonError::into_inner).take_if(|first| first.chunk == chunk);
        if let Some(first) = first {
            let v1::PlanChunksResponse { secrets, plans, .. } = first.response;
            return Ok(Prepared {
                secret: secret_of(&secrets, 0)?,
                plan: plans.into_iter().find(|plan| plan.index == 0),
            });
        }
        let (answer, answered) = oneshot::channel();
        self.ask(Ask::Secret { chunk, answer }).await?;
        answered.await.map_err(|_| gone())?
    }

    /// The nodes for a sealed chunk, or the answer that the cluster has it already.
    pub async fn place(
        &self,
        id: ChunkId,
        sealed_length: u64,
        must_send: bool,
        may_stripe: bool,
    ) -> Result<v1::ChunkPlan> {
        let (answer, answered) = oneshot::channel();
        let chunk =
            v1::SealedChunk { index: 0, chunk_id: id.to_vec().into(), sealed_length, must_send, may_stripe };
        self.ask(Ask::Place { chunk, answer }).await?;
        answered.await.map_err(|_| gone())?
    }

    async fn ask(&self, ask: Ask) -> Result<()> {
        self.asks.get_or_init(|| self.start()).send(ask).await.map_err(|_| gone())
    }

    fn start(&self) -> mpsc::Sender<Ask> {
        let (asks, waiting) = mpsc::channel(2 * MAX_PLAN_CHUNKS);
        let (upload_id, deferral) = (self.upload.to_vec().into(), self.deferral.clone());
        let about = v1::PlanChunksRequest { upload_id, deferral, ..Default::default() };
        tokio::spawn(serve(self.client.clone(), about, waiting).in_current_span());
        asks
    }
}

fn gone() -> DfsError {
    DfsError::new(ErrorCode::Internal, "the upload's planner ended")
}

/// `about` names the upload.
async fn serve(client: Client, about: v1::PlanChunksRequest, mut waiting: mpsc::Receiver<Ask>) {
    let mut batch = Vec::with_capacity(MAX_PLAN_CHUNKS);
    while waiting.recv_many(&mut batch, MAX_PLAN_CHUNKS).await > 0 {
        // A task that was cancelled needs no answer.
        batch.retain(|ask| match ask {
            Ask::Secret { answer, .. } => !answer.is_closed(),
            Ask::Place { answer, .. } => !answer.is_closed(),
        });
        if !batch.is_empty() {
            let failed = answer(&client, about.clone(), std::mem::take(&mut batch)).await;
            // The others have waited as long, so another try would not help them either.
            if let Some(error) = failed.filter(DfsError::is_retryable) {
                while let Ok(ask) = waiting.try_recv() {
                    let _ = match ask {
                        Ask::Secret { answer, .. } => answer.send(Err(error.clone())).map_err(|_| ()),
                        Ask::Place { answer, .. } => answer.send(Err(error.clone())).map_err(|_| ()),
                    };
                }
            }
        }
    }
}

/// Answers several questions with one call. Returns the error if the call failed.
async fn answer(client: &Client, mut request: v1::PlanChunksRequest, batch: Vec<Ask>) -> Option<DfsError> {
    request.exclude_nodes = client.inner.dials.shunned();
    // The index only tells the chunks of one call apart. It is not the place in the file, because two parts of a file
    // can both begin with chunk 0.
    for (index, ask) in (0..).zip(&batch) {
        match ask {
            Ask::Secret { chunk, .. } => chunk.add_to(&mut request, index),
            Ask::Place { chunk, .. } => request.sealed.push(v1::SealedChunk { index, ..chunk.clone() }),
        }
    }
    let mut response = plan(client, request.clone()).await;
    // A node that failed a moment ago is better than none.
    if !request.exclude_nodes.is_empty() && is_shortage(&response) {
        request.exclude_nodes.clear();
        response = plan(client, request.clone()).await;
    }
    // Only the chunks that need nodes fail if there are too few. The others still get their secrets.
    let without_nodes = if is_shortage(&response) && !request.hashes.is_empty() {
        request.sealed.clear();
        request.unsealed.clear();
        Some(plan(client, request).await)
    } else {
        None
    };
    let with_secrets = without_nodes.as_ref().unwrap_or(&response);
    for (index, ask) in (0..).zip(batch) {
        // If the channel is closed, the task that asked was cancelled.
        let _ = match ask {
            Ask::Secret { answer, .. } => answer.send(prepared(with_secrets, index)).map_err(|_| ()),
            Ask::Place { answer, .. } => answer.send(plan_of(&response, index)).map_err(|_| ()),
        };
    }
    response.err()
}

fn is_shortage<T>(response: &Result<T>) -> bool {
    matches!(response, Err(error) if matches!(error.code, ErrorCode::NotEnoughNodes | ErrorCode::NoSpace))
}

fn prepared(response: &Result<v1::PlanChunksResponse>, index: u32) -> Result<Prepared> {
    let secret = secret_of(&response.as_ref().map_err(Clone::clone)?.secrets, index)?;
    Ok(Prepared { secret, plan: plan_of(response, index).ok() })
}

fn secret_of(secrets: &[v1::ChunkSecret], index: u32) -> Result<Secret<32>> {
    let found = secrets.iter().find(|secret| secret.index == index);
    found.and_then(|found| Secret::from_slice(&found.secret)).ok_or_else(incomplete)
}

fn plan_of(response: &Result<v1::PlanChunksResponse>, index: u32) -> Result<v1::ChunkPlan> {
    let plans = &response.as_ref().map_err(Clone::clone)?.plans;
    plans.iter().find(|plan| plan.index == index).cloned().ok_or_else(incomplete)
}

async fn plan(client: &Client, request: v1::PlanChunksRequest) -> Result<v1::PlanChunksResponse> {
    client.inner.rpc.read(&client.inner.dials, client.patience(), request).await
}

fn incomplete() -> DfsError {
    DfsError::new(ErrorCode::Internal, "the plan lacks a chunk that was asked for")
}
