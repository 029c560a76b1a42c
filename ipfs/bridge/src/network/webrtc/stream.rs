//! The library reads a frame that has only a flag as the end of the stream. Helia sends STOP_SENDING before each Bitswap
//! message, so all of them would be lost.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};

pub(super) struct FlagSkippingStream<S>(pub S);

impl<S: AsyncRead + Unpin> AsyncRead for FlagSkippingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.0).poll_read(cx, buffer) {
            // Behind the real end, the next read fails.
            Poll::Ready(Ok(0)) => Pin::new(&mut self.0).poll_read(cx, buffer).map(|read| read.or(Ok(0))),
            other => other,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FlagSkippingStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_close(cx)
    }
}
