//! Ends an upload without a file. Its abort hands in the receipts of the chunks that no page names, so that garbage collection
//! frees them within minutes. Without their receipts they are orphans, which stay for a day.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use chunk_format::seal::plain_length;
use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, ErrorCode, UploadId};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::chunk::{DoneChunk, Upload};
use crate::{Client, Result};

/// How long a put that failed keeps its caller waiting. The abort goes on in the background after that.
const ABORT_TIME: Duration = Duration::from_secs(2);
/// How long an abort waits for the receipts of chunks that are being sent.
const FIRST_WAIT: Duration = Duration::from_secs(1);
/// Those that come within this time afterwards go in another call.
const LAST_WAIT: Duration = Duration::from_secs(10);
/// As `AbortUploadRequest.unpaged` allows.
const CHUNKS_PER_CALL: usize = 64;

static OPEN_UPLOADS: LazyLock<TaskTracker> = LazyLock::new(|| {
    let tracker = TaskTracker::new();
    tracker.close();
    tracker
});

/// Waits up to two seconds until the puts that this process has dropped are aborted. A program that exits without this leaves
/// their chunks on the disks for a day.
pub async fn finish_aborts() {
    let _ = timeout(ABORT_TIME, OPEN_UPLOADS.wait()).await;
}

/// The receipts of an upload that no page has shown yet.
#[derive(Default)]
pub(crate) struct Unpaged {
    chunks: Mutex<Vec<(ChunkId, v1::PageChunk)>>,
    is_aborted: AtomicBool,
}

impl Unpaged {
    pub fn add(&self, id: ChunkId, sealed: &Bytes, receipts: Vec<Bytes>, stripe: Option<v1::PageStripe>) {
        let Ok(size) = plain_length(sealed.len() as u64) else { return };
        let chunk =
            v1::PageChunk { chunk_id: id.to_vec().into(), size, receipts, stripe, ..Default::default() };
        self.lock().push((id, chunk));
    }

    pub fn remove(&self, page: &[DoneChunk]) {
        let paged: BTreeSet<ChunkId> = page.iter().map(|chunk| chunk.id).collect();
        self.lock().retain(|(id, _)| !paged.contains(id));
    }

    /// Fails once nothing more is to be sent.
    pub fn check_open(&self) -> Result<()> {
        match self.is_aborted.load(Ordering::Relaxed) {
            true => Err(DfsError::new(ErrorCode::UploadNotFound, "the upload was aborted")),
            false => Ok(()),
        }
    }

    fn take_batch(&self) -> Vec<v1::PageChunk> {
        let mut chunks = self.lock();
        let count = chunks.len().min(CHUNKS_PER_CALL);
        chunks.drain(..count).map(|(_, chunk)| chunk).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(ChunkId, v1::PageChunk)>> {
        self.chunks.lock().expect("the list is never left half written")
    }
}

/// Owns the tasks that send the chunks of an upload, and aborts the upload when it is dropped.
pub(crate) struct UploadGuard {
    upload: Arc<Upload>,
    pub sending: JoinSet<Result<DoneChunk>>,
    /// None: a drop leaves the upload as it is.
    armed: Option<TaskTrackerToken>,
}

impl UploadGuard {
    pub fn new(upload: &Arc<Upload>) -> Self {
        Self { upload: Arc::clone(upload), sending: JoinSet::new(), armed: Some(OPEN_UPLOADS.token()) }
    }

    /// For an upload that has ended, or that another put may continue.
    pub fn disarm(&mut self) {
        self.armed = None;
    }

    /// Aborts the upload, also if the guard is disarmed, and waits a moment for that.
    pub async fn abort(mut self) {
        self.disarm();
        let _ = timeout(ABORT_TIME, self.spawn_abort(&Handle::current())).await;
    }

    fn spawn_abort(&mut self, runtime: &Handle) -> JoinHandle<()> {
        let (upload, mut sending) = (Arc::clone(&self.upload), std::mem::take(&mut self.sending));
        upload.unpaged.is_aborted.store(true, Ordering::Relaxed);
        let aborting = async move {
            for wait in [FIRST_WAIT, LAST_WAIT] {
                // A task that was canceled could leave a copy without a receipt.
                let _ = timeout(wait, async { while sending.join_next().await.is_some() {} }).await;
                let mut must_call = wait == FIRST_WAIT;
                loop {
                    let unpaged = upload.unpaged.take_batch();
                    if !std::mem::take(&mut must_call) && unpaged.is_empty() {
                        break;
                    }
                    let (deferral, realm_id) = (upload.deferral.clone(), upload.realm.clone());
                    let request =
                        v1::AbortUploadRequest { deferral, realm_id, unpaged, ..Default::default() };
                    send_abort(&upload.client, upload.id, request).await;
                }
            }
        };
        OPEN_UPLOADS.spawn_on(aborting, runtime)
    }
}

impl Drop for UploadGuard {
    fn drop(&mut self) {
        // Without a runtime the program is going down, and the upload expires.
        if self.armed.is_some()
            && let Ok(runtime) = Handle::try_current()
        {
            drop(self.spawn_abort(&runtime));
        }
    }
}

/// Tries for a moment to abort an upload of an earlier run. If that fails, it expires.
pub(crate) async fn abort_earlier(client: &Client, upload: UploadId) {
    let _ = timeout(ABORT_TIME, send_abort(client, upload, Default::default())).await;
}

/// Aborts an upload that has no chunks of its own, and whose owner is gone.
pub(crate) fn abort_in_background(client: Client, upload: UploadId, runtime: &Handle) {
    OPEN_UPLOADS.spawn_on(async move { send_abort(&client, upload, Default::default()).await }, runtime);
}

async fn send_abort(client: &Client, upload: UploadId, request: v1::AbortUploadRequest) {
    let build = |mutation| v1::AbortUploadRequest {
        mutation: Some(mutation),
        upload_id: upload.to_vec().into(),
        ..request.clone()
    };
    if let Err(error) = client.inner.rpc.mutate(&client.inner.dials, client.patience(), build).await {
        tracing::debug!(%upload, %error, "the upload was not aborted");
    }
}
