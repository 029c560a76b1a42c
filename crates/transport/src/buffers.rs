//! Large buffers for TLS connections that move much content.
//!
//! rustls reads one record from its socket at a time, and writes few of them at once. Each call to the system costs about as
//! much as encrypting a record. A large buffer saves most of these calls, but thousands of connections cannot each have one.
//! So a process has a few. A connection takes one for reading or for writing, and only while there are bytes in it. If it gets
//! none, it does not wait, and goes on with short reads and writes. Peers that hold all of them only slow others down a little.
//!
//! The price is up to 8 MiB in each process, or 1 MiB for each core of a large server, and one more copy of what is read ahead.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Once;
use std::task::{Context, Poll, ready};

use dfs_types::limits::KIB;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::coop;

/// A connection that moves much content reads or writes so many bytes with one call to the system, if it gets a large buffer.
const LARGE_BUFFER_BYTES: usize = 256 * KIB as usize;
/// The large buffers of all connections of one process, unless it asks for more.
const MAX_LARGE_BUFFERS: usize = 32;
/// A core reads or writes one buffer at a time. The others wait for their sockets.
const LARGE_BUFFERS_PER_CORE: usize = 4;

/// One permit for each large buffer that this process may have.
static LARGE_BUFFERS: Semaphore = Semaphore::const_new(MAX_LARGE_BUFFERS);

/// Allows as many large buffers as so many cores keep busy. Only the first call of a process counts.
pub fn allow_large_buffers_for(cores: usize) {
    static ALLOWED: Once = Once::new();
    let more = (cores * LARGE_BUFFERS_PER_CORE).saturating_sub(MAX_LARGE_BUFFERS);
    ALLOWED.call_once(|| LARGE_BUFFERS.add_permits(more));
}

/// The socket below TLS. While the peer sends much, it reads many records with one call.
#[derive(Debug)]
pub struct ReadAhead {
    socket: TcpStream,
    buffers: &'static Semaphore,
    /// The last call brought at least as much as TLS had asked for, so more is probably coming.
    is_busy: bool,
    ahead: Option<Ahead>,
}

/// Bytes that were read, and of which TLS has not taken all yet.
#[derive(Debug)]
struct Ahead {
    bytes: Vec<u8>,
    taken: usize,
    _permit: SemaphorePermit<'static>,
}

impl ReadAhead {
    pub(crate) fn new(socket: TcpStream) -> Self {
        Self { socket, buffers: &LARGE_BUFFERS, is_busy: false, ahead: None }
    }

    #[cfg(feature = "server")]
    pub(crate) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Reads into a large buffer, if one is free. `asked` is how much TLS wants now.
    fn poll_fill(&mut self, cx: &mut Context<'_>, asked: usize) -> Poll<io::Result<()>> {
        ready!(self.socket.poll_read_ready(cx))?;
        if let Ok(permit) = self.buffers.try_acquire() {
            let mut bytes = Vec::with_capacity(LARGE_BUFFER_BYTES);
            let length = ready!(pin!(self.socket.read_buf(&mut bytes)).poll(cx))?;
            self.is_busy = length >= asked;
            self.ahead = Some(Ahead { bytes, taken: 0, _permit: permit });
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.ahead.is_none() && self.is_busy {
            ready!(self.poll_fill(cx, buffer.remaining()))?;
        }
        let Some(ahead) = &mut self.ahead else {
            ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
            self.is_busy = buffer.remaining() == 0;
            return Poll::Ready(Ok(()));
        };
        // This counts like a read from the socket, so other tasks get their turn as often as without the buffer.
        ready!(coop::poll_proceed(cx)).made_progress();
        let left = &ahead.bytes[ahead.taken..];
        let length = left.len().min(buffer.remaining());
        buffer.put_slice(&left[..length]);
        ahead.taken += length;
        if ahead.taken == ahead.bytes.len() {
            self.ahead = None;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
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
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// Decides how much TLS may encrypt at once for one connection. It keeps as much if the peer does not take it.
#[cfg(feature = "server")]
pub(crate) struct Batch {
    usual: usize,
    buffers: &'static Semaphore,
    large: Option<SemaphorePermit<'static>>,
}

#[cfg(feature = "server")]
impl Batch {
    pub fn new(usual: usize) -> Self {
        Self { usual, buffers: &LARGE_BUFFERS, large: None }
    }

    /// The limit for a write of so many bytes. Only a write that fills two large buffers gets one. A frame of HTTP/2 is a
    /// little longer than one buffer, and would need a second call for its last few bytes.
    pub fn limit_for(&mut self, offered: usize) -> usize {
        if self.large.is_none() && offered >= 2 * LARGE_BUFFER_BYTES {
            self.large = self.buffers.try_acquire().ok();
        }
        if self.large.is_some() { LARGE_BUFFER_BYTES } else { self.usual }
    }

    /// The system has taken everything, and TLS keeps nothing.
    pub fn flushed(&mut self) {
        self.large = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    /// What TLS asks for.
    const RECORD: usize = 4096;

    async fn connected(buffers: &'static Semaphore) -> (TcpStream, ReadAhead) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (peer, ReadAhead { buffers, ..ReadAhead::new(listener.accept().await.unwrap().0) })
    }

    fn content(length: usize) -> Vec<u8> {
        (0..length).map(|at| (at % 251) as u8).collect()
    }

    #[tokio::test]
    async fn all_bytes_come_in_order_with_and_without_a_large_buffer() {
        static NONE: Semaphore = Semaphore::const_new(0);
        static ONE: Semaphore = Semaphore::const_new(1);
        for buffers in [&NONE, &ONE] {
            for length in [0, 1, RECORD, 2 * RECORD, 2 * RECORD + 1, 9 * LARGE_BUFFER_BYTES + 7] {
                let (mut peer, mut socket) = connected(buffers).await;
                tokio::spawn(async move { peer.write_all(&content(length)).await.unwrap() });
                let (mut came, mut record) = (Vec::new(), [0; RECORD]);
                while let read @ 1.. = socket.read(&mut record).await.unwrap() {
                    came.extend_from_slice(&record[..read]);
                }
                assert!(came == content(length), "{} bytes of {length} came", came.len());
            }
        }
    }

    #[tokio::test]
    async fn a_connection_has_a_large_buffer_only_while_bytes_are_in_it() {
        static ONE: Semaphore = Semaphore::const_new(1);
        let (mut first_peer, mut first) = connected(&ONE).await;
        let (mut second_peer, mut second) = connected(&ONE).await;
        let mut record = [0; RECORD];
        for (peer, socket) in [(&mut first_peer, &mut first), (&mut second_peer, &mut second)] {
            peer.write_all(&content(3 * RECORD)).await.unwrap();
            socket.read_exact(&mut record).await.unwrap();
            socket.read_exact(&mut record).await.unwrap();
        }
        assert!(first.ahead.is_some() && second.ahead.is_none());
        first.read_exact(&mut record).await.unwrap();
        assert!(first.read(&mut record).now_or_never().is_none(), "nothing more was sent");
        assert_eq!(ONE.available_permits(), 1);
    }

    #[test]
    fn a_long_write_has_a_large_buffer_until_all_is_sent() {
        static ONE: Semaphore = Semaphore::const_new(1);
        let [mut first, mut second] = [(); 2].map(|()| Batch { buffers: &ONE, ..Batch::new(RECORD) });
        let long = 2 * LARGE_BUFFER_BYTES;
        assert_eq!(first.limit_for(long - 1), RECORD);
        assert_eq!((first.limit_for(long), first.limit_for(1)), (LARGE_BUFFER_BYTES, LARGE_BUFFER_BYTES));
        assert_eq!(second.limit_for(long), RECORD);
        first.flushed();
        assert_eq!((first.limit_for(1), second.limit_for(long)), (RECORD, LARGE_BUFFER_BYTES));
    }
}
