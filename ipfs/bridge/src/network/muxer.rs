//! Many streams over one connection of TCP. The protocol is yamux, as in libp2p. Here a peer may send less before we have read
//! it.
//!
//! libp2p allows a peer more and more, the longer its answers take and the faster it sends. Helia sends all that it may in one
//! frame, and the library ends a connection when a frame is longer than 1 MiB. So the connection can end in the middle of a
//! large file, and all blocks that are under way are lost. Other programs send short frames.
//!
//! The price: with a round trip of 100 ms, one stream carries 10 MiB a second. Asking Helia for fewer blocks would not help,
//! because it decides how many go into one message, and one block can have 2 MiB.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::iter::{Once, once};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use dfs_types::limits::{KIB, MIB};
use futures::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo};
use yamux::{Connection, ConnectionError, Mode, Stream};

/// What a peer may always send on a stream before we have read it. The protocol says so.
const LEAST_AHEAD: usize = 256 * KIB as usize;
/// The most that it may send so. This is also the longest frame that the library takes.
const MOST_AHEAD: usize = MIB as usize;

/// Makes a connection ready for many streams.
#[derive(Clone, Debug)]
pub struct Upgrade(yamux::Config);

impl Upgrade {
    /// For connections with at most so many streams. A peer that opens more loses its connection.
    pub fn new(streams: usize) -> Self {
        let mut config = yamux::Config::default();
        config.set_max_num_streams(streams);
        // What is above the least is shared by all streams, and is enough for one that has the most.
        let ahead = streams * LEAST_AHEAD + MOST_AHEAD - LEAST_AHEAD;
        config.set_max_connection_receive_window(Some(ahead));
        Self(config)
    }
}

impl UpgradeInfo for Upgrade {
    type Info = &'static str;
    type InfoIter = Once<&'static str>;

    fn protocol_info(&self) -> Self::InfoIter {
        once("/yamux/1.0.0")
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for Upgrade {
    type Output = Muxer<C>;
    type Error = Infallible;
    type Future = Ready<Result<Muxer<C>, Infallible>>;

    fn upgrade_inbound(self, connection: C, _: Self::Info) -> Self::Future {
        ready(Ok(Muxer::new(Connection::new(connection, self.0, Mode::Server))))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for Upgrade {
    type Output = Muxer<C>;
    type Error = Infallible;
    type Future = Ready<Result<Muxer<C>, Infallible>>;

    fn upgrade_outbound(self, connection: C, _: Self::Info) -> Self::Future {
        ready(Ok(Muxer::new(Connection::new(connection, self.0, Mode::Client))))
    }
}

/// The streams of one connection.
pub struct Muxer<C> {
    connection: Connection<C>,
    /// Those that the peer has opened, and that nobody has taken yet. They count as streams of the connection, so they have a
    /// bound.
    arrived: VecDeque<Stream>,
    /// Who waits for the next one.
    waiting: Option<Waker>,
}

impl<C> Muxer<C> {
    fn new(connection: Connection<C>) -> Self {
        Self { connection, arrived: VecDeque::new(), waiting: None }
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = Stream;
    type Error = ConnectionError;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        let muxer = self.get_mut();
        if let Some(stream) = muxer.arrived.pop_front() {
            return Poll::Ready(Ok(stream));
        }
        muxer.waiting = Some(cx.waker().clone());
        Poll::Pending
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, ConnectionError>> {
        self.get_mut().connection.poll_new_outbound(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        self.get_mut().connection.poll_close(cx)
    }

    /// Everything that happens on the connection happens here, and libp2p always calls it.
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, ConnectionError>> {
        let muxer = self.get_mut();
        loop {
            let arrived = std::task::ready!(muxer.connection.poll_next_inbound(cx));
            muxer.arrived.push_back(arrived.ok_or(ConnectionError::Closed)??);
            if let Some(waiting) = muxer.waiting.take() {
                waiting.wake();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use futures::future::join;
    use futures::{AsyncReadExt as _, AsyncWriteExt as _};
    use libp2p::core::muxing::StreamMuxerExt as _;
    use libp2p::tcp::tokio::TcpStream;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
    use tokio::time::sleep;

    use super::*;

    /// Keeps a connection going until it ends. Returns the streams that the other side opens.
    fn run(mut muxer: Muxer<TcpStream>) -> UnboundedReceiver<Stream> {
        let (come, streams) = unbounded_channel();
        tokio::spawn(async move {
            loop {
                let next = poll_fn(|cx| {
                    let _ = muxer.poll_unpin(cx)?;
                    muxer.poll_inbound_unpin(cx)
                });
                let Ok(stream) = next.await else { return };
                let _ = come.send(stream);
            }
        });
        streams
    }

    /// Helia does that. The connection ended as soon as it was allowed more than the library takes at once.
    #[tokio::test]
    async fn a_peer_can_send_all_that_it_may_in_one_frame() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let theirs = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (ours, _) = listener.accept().await.unwrap();
        let mut streams = run(Upgrade::new(8).upgrade_inbound(TcpStream(ours), "").await.unwrap());
        // The library measures how long an answer takes. It allows more only if this is long.
        sleep(Duration::from_millis(200)).await;
        let mut config = yamux::Config::default();
        config.set_split_send_size(usize::MAX);
        let mut theirs = Upgrade(config).upgrade_outbound(TcpStream(theirs), "").await.unwrap();
        let mut giving = poll_fn(|cx| theirs.poll_outbound_unpin(cx)).await.unwrap();
        run(theirs);

        let content = vec![7; 8 * MOST_AHEAD];
        let give = async {
            giving.write_all(&content).await?;
            giving.close().await
        };
        let take = async {
            let (mut stream, mut taken) = (streams.recv().await.unwrap(), Vec::new());
            stream.read_to_end(&mut taken).await
        };
        let (given, taken) = join(give, take).await;
        assert_eq!(taken.unwrap(), content.len());
        given.unwrap();
    }
}
