//! The rest of a request's body, if a handler has answered before the end of it. With HTTP/1, the next request of the
//! connection comes behind that rest. hyper reads what has come already, and otherwise closes the connection without saying so.
//! Clients that send the head and the body one after the other used the connection again, and saw it break.
//!
//! So a short rest is read before the answer is sent. Otherwise the answer has to say that the connection ends.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dfs_types::limits::KIB;
use hyper::body::{Body, Bytes, Frame, SizeHint};
use tokio::time::timeout;

use crate::expectation::Expectation;

/// How much of a body that no handler wants is read with HTTP/1, and for how long. The next request comes behind that body.
const MAX_UNREAD_BODY_BYTES: u64 = 64 * KIB;
const UNREAD_BODY_DEADLINE_MS: u64 = 1_000;

/// The body of one request. The handler has one of these, and the connection keeps another.
pub(crate) struct Shared<B>(Arc<Mutex<Inner<B>>>);

struct Inner<B> {
    body: B,
    /// The handler has asked for content. Some clients wait for that before they send any.
    asked: bool,
    /// The body has yielded a frame or its end, so hyper has sent any `100 Continue` that it will send.
    begun: bool,
    ended: bool,
}

impl<B: Body<Data = Bytes> + Unpin> Shared<B> {
    /// Two handles to the same body.
    pub fn twice(body: B) -> (Self, Self) {
        let inner = Arc::new(Mutex::new(Inner { body, asked: false, begun: false, ended: false }));
        (Self(Arc::clone(&inner)), Self(inner))
    }

    /// Call this when the handler has answered. Returns whether another request can follow on this connection.
    pub async fn read_rest(self, expectation: Expectation) -> bool {
        let waits = match expectation {
            Expectation::None => false,
            Expectation::Continue => !self.lock().begun,
            Expectation::Unmet => return false,
        };
        let Some(inner) = Arc::into_inner(self.0) else {
            // The answer still reads the body, for example to send it back. No 100 can follow the response's head.
            return !waits;
        };
        let mut inner = inner.into_inner().unwrap_or_else(PoisonError::into_inner);
        if inner.ended || inner.body.is_end_stream() {
            return true;
        }
        if (waits && !inner.asked) || inner.body.size_hint().lower() > MAX_UNREAD_BODY_BYTES {
            return false;
        }
        let rest = async {
            let mut read = 0;
            while let Some(frame) = poll_fn(|cx| Pin::new(&mut inner.body).poll_frame(cx)).await {
                let Ok(frame) = frame else { return false };
                read += frame.data_ref().map_or(0, Bytes::len) as u64;
                if read > MAX_UNREAD_BODY_BYTES {
                    return false;
                }
            }
            true
        };
        timeout(Duration::from_millis(UNREAD_BODY_DEADLINE_MS), rest).await.unwrap_or(false)
    }
}

impl<B> Shared<B> {
    fn lock(&self) -> MutexGuard<'_, Inner<B>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Shared<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let mut inner = self.lock();
        inner.asked = true;
        let frame = ready!(Pin::new(&mut inner.body).poll_frame(cx));
        inner.begun = true;
        inner.ended |= frame.is_none();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.lock().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.lock().body.size_hint()
    }
}
