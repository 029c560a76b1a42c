//! Places for requests that ask other peers of IPFS. Each may wait for long, and what comes may be made to take memory. So there
//! are few, and the networks of strangers share them.

use std::task::{Context, Poll};
use std::time::Duration;

use admission::{FairLimiter, Permit};
use axum::body::Body;
use axum::response::Response;
use dfs_client::{DfsError, ErrorCode};
use dfs_types::limits::{MAX_FOREIGN_REQUESTS, RECALL_AFTER_MS};
use http::request::Parts;
use tokio::time::Instant;
use transport::body::{NextFrame, Observed};

use crate::telemetry;
use crate::web::strangers::network;

/// How long a request waits for a place.
const PATIENCE: Duration = Duration::from_millis(3 * RECALL_AFTER_MS);

pub struct Foreign(FairLimiter);

impl Default for Foreign {
    fn default() -> Self {
        Self(FairLimiter::new(MAX_FOREIGN_REQUESTS, "free slot to fetch from IPFS peers at this gateway"))
    }
}

impl Foreign {
    /// # Errors
    /// `overloaded` if there is none for too long.
    pub async fn place(&self, head: &Parts) -> Result<Permit, DfsError> {
        let place = self.0.acquire(network(head), 1, Instant::now() + PATIENCE).await;
        place.inspect_err(|_| telemetry::refused("places"))
    }
}

/// The answer keeps its place until it is sent. If others need it more, the answer ends.
pub fn with_place(response: Response, place: Permit) -> Response {
    let mut ends = Some(Box::pin(async move { place.recalled().await }));
    let hold = move |frame: NextFrame<axum::Error>, cx: &mut Context<'_>| {
        if ends.as_mut().is_some_and(|ends| ends.as_mut().poll(cx).is_ready()) {
            ends = None;
            telemetry::refused("places");
            let message = "request canceled to free its slot for other callers: retry later";
            return Poll::Ready(Some(Err(axum::Error::new(DfsError::new(ErrorCode::Overloaded, message)))));
        }
        frame
    };
    response.map(|body| Body::new(Observed::new(body, hold)))
}
