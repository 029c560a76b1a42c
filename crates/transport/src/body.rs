//! A body of HTTP on its way through, with a look at each of its frames.

use std::pin::Pin;
use std::task::{Context, Poll};

use hyper::body::{Body, Bytes, Frame, SizeHint};

/// What a body answers when it is asked for its next frame.
pub type NextFrame<E> = Poll<Option<Result<Frame<Bytes>, E>>>;

/// Passes `body` on. What it answers goes through `look` first, which may change it, and which owns whatever has to stay
/// until the body is sent or given up.
pub struct Observed<B, L> {
    body: B,
    look: L,
}

impl<B, L> Observed<B, L> {
    pub fn new(body: B, look: L) -> Self {
        Self { body, look }
    }
}

impl<B, E, L> Body for Observed<B, L>
where
    B: Body<Data = Bytes> + Unpin,
    L: FnMut(NextFrame<B::Error>, &mut Context<'_>) -> NextFrame<E> + Unpin,
{
    type Data = Bytes;
    type Error = E;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame<E> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        (self.look)(frame, cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
