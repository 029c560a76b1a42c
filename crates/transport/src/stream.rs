//! A connection that a peer opened to us, after its handshake.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dfs_types::limits::HEADER_READ_DEADLINE_MS;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::certificate::Certificate;
use crate::connections::Connection;
use crate::heads::{Heads, SPOILED};
use crate::identity::{Identity, PeerIdentity};
use crate::socket::Socket;

/// Who is at the other end. Under [`crate::serve`](fn@crate::serve) every request has [`PeerIdentity`] and axum's
/// `ConnectInfo<SocketAddr>` as extensions, and the [`Certificate`] if there is one.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    pub identity: PeerIdentity,
    pub certificate: Option<Certificate>,
    pub remote: SocketAddr,
}

/// The stream. It looks at the heads of HTTP/1 requests (`heads.rs`).
pub struct PeerStream {
    socket: Socket,
    info: PeerInfo,
    http2: bool,
    heads: Heads,
    /// The number of the last head for whose rest we have waited, and its deadline.
    slow_head: Option<(u64, Pin<Box<Sleep>>)>,
    /// After a head was refused: what the parser still gets to read instead.
    spoiled: Option<&'static [u8]>,
    connection: Arc<Connection>,
    farewell: Farewell,
}

/// What happens between our last byte and the end of the connection.
enum Farewell {
    /// It ends at once.
    None,
    /// For so long we still read what the peer sends, and throw it away.
    Listen(Duration),
    Listening(Pin<Box<Sleep>>),
}

impl PeerStream {
    pub(crate) fn new(socket: Socket, remote: SocketAddr, connection: Arc<Connection>) -> Self {
        let (identity, certificate) = socket.peer();
        let info = PeerInfo { identity, certificate, remote };
        let http2 = socket.is_http2();
        let heads = Heads::new(http2);
        Self {
            socket,
            info,
            http2,
            heads,
            slow_head: None,
            spoiled: None,
            connection,
            farewell: Farewell::None,
        }
    }

    pub(crate) fn is_unix(&self) -> bool {
        matches!(self.socket, Socket::Unix(..))
    }

    /// After an upgrade. What follows has no lines, and a bare LF is an ordinary byte.
    pub(crate) fn leave_http1(&mut self) {
        self.heads = Heads::new(true);
    }

    pub fn identity(&self) -> Option<&Identity> {
        self.info.identity.0.as_ref()
    }

    pub fn info(&self) -> &PeerInfo {
        &self.info
    }

    pub(crate) fn peer_chain(&self) -> Vec<Certificate> {
        self.socket.peer_chain()
    }

    pub(crate) fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    /// Whether the two sides agreed on HTTP/2. Otherwise it is HTTP/1.1: also where the client named no protocol at
    /// all, as wget and the HTTPS clients of most languages do. (One that names only protocols we do not speak gets
    /// no further than the handshake.)
    pub fn is_http2(&self) -> bool {
        self.http2
    }

    /// Ends the connection when the peer has taken nothing for so long of what we send.
    pub(crate) fn limit_stall(&self, most: Duration) {
        if let Err(error) = self.socket.limit_stall(most) {
            tracing::warn!(remote = %self.info.remote, %error, "the system does not watch for a peer that takes nothing");
        }
    }

    /// A peer may still be sending a body that we have refused. If its bytes met a closed socket, its system would throw
    /// our answer away, and the peer would see a broken connection instead. So we go on reading for so long at most.
    pub(crate) fn listen_after_the_end(&mut self, most: Duration) {
        self.farewell = Farewell::Listen(most);
    }

    /// Ready when an unfinished head has taken too long.
    fn poll_head_deadline(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(head) = self.heads.unfinished() else { return Poll::Pending };
        self.slow_head.take_if(|(number, _)| *number != head);
        let begin = || (head, Box::pin(sleep(Duration::from_millis(HEADER_READ_DEADLINE_MS))));
        self.slow_head.get_or_insert_with(begin).1.as_mut().poll(cx)
    }

    /// Ready when the peer has ended too, or its time is over.
    fn poll_farewell(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Farewell::Listen(most) = self.farewell {
            self.farewell = Farewell::Listening(Box::pin(sleep(most)));
        }
        let Farewell::Listening(over) = &mut self.farewell else { return Poll::Ready(()) };
        let mut thrown_away = [0; 4096];
        while over.as_mut().poll(cx).is_pending() {
            let mut buffer = ReadBuf::new(&mut thrown_away);
            let read = ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(())
    }
}

/// For `tonic`'s own server.
impl tonic::transport::server::Connected for PeerStream {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.info.clone()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        if this.spoiled.is_none() {
            if this.connection.poll_may_read(cx).is_pending()
                || Pin::new(&mut this.socket).poll_read(cx, buffer)?.is_pending()
            {
                ready!(this.poll_head_deadline(cx));
                return Poll::Ready(Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the head of a request is too slow",
                )));
            }
            this.connection.received(buffer.filled().len() - before);
            if let Some(at) = this.heads.check(&buffer.filled()[before..]) {
                buffer.set_filled(before + at);
                this.spoiled = Some(SPOILED);
            }
        }
        if let Some(left) = &mut this.spoiled {
            // This takes the place of everything that came. The end of the stream follows.
            let (now, later) = left.split_at(left.len().min(buffer.remaining()));
            buffer.put_slice(now);
            *left = later;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !matches!(self.farewell, Farewell::Listening(_)) {
            ready!(Pin::new(&mut self.socket).poll_shutdown(cx))?;
        }
        self.poll_farewell(cx).map(Ok)
    }
}
