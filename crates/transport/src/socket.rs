//! What carries the bytes of a connection that a peer opened to us: TLS, a bare socket where a proxy in front has the
//! TLS, or a Unix socket.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;

use crate::buffers::{Batch, ReadAhead};
use crate::certificate::Certificate;
use crate::identity::PeerIdentity;
use crate::listen::unix::OnBytes;
use crate::tls::identity_of;

pub(crate) enum Socket {
    Tls(Box<TlsStream<ReadAhead>>, Batch),
    Plain(TcpStream),
    Unix(UnixStream, OnBytes),
}

/// Does the same with any of them.
macro_rules! either {
    ($socket:expr, $stream:ident => $work:expr) => {
        match $socket {
            Socket::Tls($stream, _) => $work,
            Socket::Plain($stream) => $work,
            Socket::Unix($stream, _) => $work,
        }
    };
}

impl Socket {
    /// Whether the peer has a certificate, which only servers of the cluster have.
    pub fn is_of_server(&self) -> bool {
        matches!(self, Self::Tls(stream, _) if stream.get_ref().1.peer_certificates().is_some())
    }

    pub fn peer(&self) -> (PeerIdentity, Option<Certificate>) {
        let Self::Tls(stream, _) = self else { return (PeerIdentity(None), None) };
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        (PeerIdentity(shown.and_then(identity_of)), shown.and_then(Certificate::of))
    }

    pub fn peer_chain(&self) -> Vec<Certificate> {
        let Self::Tls(stream, _) = self else { return Vec::new() };
        stream
            .get_ref()
            .1
            .peer_certificates()
            .unwrap_or_default()
            .iter()
            .filter_map(Certificate::of)
            .collect()
    }

    pub fn is_http2(&self) -> bool {
        match self {
            Self::Tls(stream, _) => stream.get_ref().1.alpn_protocol() == Some(b"h2"),
            Self::Plain(_) => false,
            Self::Unix(..) => true,
        }
    }

    /// Ends the connection when the peer has taken nothing for so long of what we send. The system does that. We could
    /// not see it, because a slow peer empties the system's buffer only now and then.
    pub fn limit_stall(&self, most: Duration) -> io::Result<()> {
        let socket = match self {
            Self::Tls(stream, _) => stream.get_ref().0.socket(),
            Self::Plain(socket) => socket,
            Self::Unix(..) => return Err(io::ErrorKind::Unsupported.into()),
        };
        let milliseconds = u32::try_from(most.as_millis()).unwrap_or(u32::MAX);
        Ok(rustix::net::sockopt::set_tcp_user_timeout(socket, milliseconds)?)
    }

    fn count(&self, received: usize, sent: usize) {
        if let Self::Unix(_, on_bytes) = self {
            on_bytes(received, sent);
        }
    }

    /// Says how much TLS may encrypt of a write of so many bytes.
    fn limit_batch(&mut self, offered: usize) {
        if let Self::Tls(stream, batch) = self {
            stream.get_mut().1.set_buffer_limit(Some(batch.limit_for(offered)));
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(either!(&mut *self, stream => Pin::new(stream).poll_read(cx, buffer)))?;
        self.count(buffer.filled().len() - before, 0);
        Poll::Ready(Ok(()))
    }
}

/// Vectored writes are passed on. Without them every frame would be copied once more.
impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.limit_batch(bytes.len());
        let sent = ready!(either!(&mut *self, stream => Pin::new(stream).poll_write(cx, bytes)))?;
        self.count(0, sent);
        Poll::Ready(Ok(sent))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.limit_batch(slices.iter().map(|slice| slice.len()).sum());
        let sent = ready!(either!(&mut *self, stream => Pin::new(stream).poll_write_vectored(cx, slices)))?;
        self.count(0, sent);
        Poll::Ready(Ok(sent))
    }

    fn is_write_vectored(&self) -> bool {
        either!(self, stream => stream.is_write_vectored())
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(either!(&mut *self, stream => Pin::new(stream).poll_flush(cx)))?;
        if let Self::Tls(_, batch) = &mut *self {
            batch.flushed();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(&mut *self, stream => Pin::new(stream).poll_shutdown(cx))
    }
}
