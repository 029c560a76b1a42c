//! Asks the metadata service for secrets of chunks and for places. One call is made at a time. Questions that come
//! meanwhile wait and go together into the next call. So a slow answer makes fewer and larger calls.

use dfs_proto::v1;
use dfs_types::limits::MAX_PLAN_CHUNKS;
use dfs_types::{ChunkId, DfsError, ErrorCode, Secret, UploadId};
use tokio::sync::{mpsc, oneshot};
use tracing::Instrument;

use crate::{Client, Result};

enum Ask {
    Secret { chunk: v1::PlainChunk, answer: oneshot::Sender<Result<Secret<32>>> },
    Place { chunk: v1::SealedChunk, answer: oneshot::Sender<Result<v1::ChunkPlan>> },
}

/// A cheap handle to the planner of an upload. The planner ends when the last handle is dropped.
#[derive(Clone)]
pub(crate) struct Planner {
    asks: mpsc::Sender<Ask>,
}

impl Planner {
    pub fn start(client: Client, upload: UploadId) -> Self {
        let (asks, waiting) = mpsc::channel(2 * MAX_PLAN_CHUNKS);
        tokio::spawn(serve(client, upload, waiting).in_current_span());
        Self { asks }
    }

    /// The secret for a plaintext, by its hash.
    pub async fn secret(&self, plain_hash: &[u8; 32]) -> Result<Secret<32>> {
        let (answer, answered) = oneshot::channel();
        let chunk = v1::PlainChunk { index: 0, plain_hash: plain_hash.to_vec().into() };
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
        self.asks.send(ask).await.map_err(|_| gone())
    }
}

fn gone() -> DfsError {
    DfsError::new(ErrorCode::Internal, "the upload's planner ended")
}

async fn serve(client: Client, upload: UploadId, mut waiting: mpsc::Receiver<Ask>) {
    let mut batch = Vec::with_capacity(MAX_PLAN_CHUNKS);
    while waiting.recv_many(&mut batch, MAX_PLAN_CHUNKS).await > 0 {
        // A task that was cancelled needs no answer.
        batch.retain(|ask| match ask {
            Ask::Secret { answer, .. } => !answer.is_closed(),
            Ask::Place { answer, .. } => !answer.is_closed(),
        });
        if !batch.is_empty() {
            let failed = answer(&client, upload, std::mem::take(&mut batch)).await;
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
async fn answer(client: &Client, upload: UploadId, mut batch: Vec<Ask>) -> Option<DfsError> {
    // The index only tells the chunks of one call apart. It is not the place in the file, because two parts of a file
    // can both begin with chunk 0.
    for (index, ask) in (0..).zip(&mut batch) {
        match ask {
            Ask::Secret { chunk, .. } => chunk.index = index,
            Ask::Place { chunk, .. } => chunk.index = index,
        }
    }
    let mut request = v1::PlanChunksRequest {
        upload_id: upload.to_vec().into(),
        exclude_nodes: client.inner.dials.shunned(),
        ..Default::default()
    };
    for ask in &batch {
        match ask {
            Ask::Secret { chunk, .. } => request.hashes.push(chunk.clone()),
            Ask::Place { chunk, .. } => request.sealed.push(chunk.clone()),
        }
    }
    let mut response = plan(client, request.clone()).await;
    // A node that failed a moment ago is better than none.
    if !request.exclude_nodes.is_empty() && is_shortage(&response) {
        request.exclude_nodes.clear();
        response = plan(client, request.clone()).await;
    }
    // Only the chunks that need nodes fail if there are too few. The others still get their secrets.
    let secrets = if is_shortage(&response) && !request.hashes.is_empty() {
        request.sealed.clear();
        plan(client, request).await.map(|response| response.secrets)
    } else {
        response.as_ref().map(|response| response.secrets.clone()).map_err(Clone::clone)
    };
    let plans = response.map(|response| response.plans);
    for ask in batch {
        // If the channel is closed, the task that asked was cancelled.
        let _ = match ask {
            Ask::Secret { chunk, answer } => answer.send(secret_of(&secrets, chunk.index)).map_err(|_| ()),
            Ask::Place { chunk, answer } => answer.send(plan_of(&plans, chunk.index)).map_err(|_| ()),
        };
    }
    plans.err()
}

fn is_shortage<T>(response: &Result<T>) -> bool {
    matches!(response, Err(error) if matches!(error.code, ErrorCode::NotEnoughNodes | ErrorCode::NoSpace))
}

fn secret_of(secrets: &Result<Vec<v1::ChunkSecret>>, index: u32) -> Result<Secret<32>> {
    let secrets = secrets.as_ref().map_err(Clone::clone)?;
    let found = secrets.iter().find(|secret| secret.index == index);
    found.and_then(|found| Secret::from_slice(&found.secret)).ok_or_else(incomplete)
}

fn plan_of(plans: &Result<Vec<v1::ChunkPlan>>, index: u32) -> Result<v1::ChunkPlan> {
    let plans = plans.as_ref().map_err(Clone::clone)?;
    plans.iter().find(|plan| plan.index == index).cloned().ok_or_else(incomplete)
}

async fn plan(client: &Client, request: v1::PlanChunksRequest) -> Result<v1::PlanChunksResponse> {
    client.inner.rpc.read(&client.inner.dials, client.patience(), request).await
}

fn incomplete() -> DfsError {
    DfsError::new(ErrorCode::Internal, "the plan lacks a chunk that was asked for")
}
