//! Answers that are made while they are sent, such as archives of a whole folder. Nobody knows before how long they are.

use axum::body::Body;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode};
use futures::{StreamExt as _, future, stream};
use tokio::sync::mpsc;

use crate::telemetry;

/// What `write` sends. It runs as long as somebody takes what it makes, and ends with the body. If it cannot go on to its
/// end, the connection is cut, so that nobody takes a part for the whole. `what` names the answer in the log. It stands
/// there only at the level `debug`, because strangers can cause it as often as they like.
pub fn body<W, F>(what: &'static str, write: W) -> Body
where
    W: FnOnce(mpsc::Sender<Bytes>) -> F,
    F: Future<Output = Result<(), DfsError>> + Send + 'static,
{
    let (out, mut parts) = mpsc::channel(1);
    let work = write(out);
    let work = async move {
        let written = work.await;
        if let Err(error) = &written {
            tracing::debug!(what, code = %error.code, error = %error.message, "an answer ends in the middle");
        }
        written
    };
    let parts = stream::poll_fn(move |cx| parts.poll_recv(cx)).map(Ok);
    let failure = stream::once(work).filter_map(|written| future::ready(written.err().map(Err)));
    let all = stream::select(parts, failure);
    Body::from_stream(all.inspect(|part: &Result<Bytes, DfsError>| {
        if let Ok(bytes) = part {
            telemetry::went_out(bytes.len() as u64);
        }
    }))
}

/// Hands over a part.
///
/// # Errors
/// If nobody takes the answer any more.
pub async fn send(out: &mpsc::Sender<Bytes>, bytes: Bytes) -> Result<(), DfsError> {
    let gone = |_| DfsError::new(ErrorCode::Unavailable, "the client stopped reading the response");
    out.send(bytes).await.map_err(gone)
}
