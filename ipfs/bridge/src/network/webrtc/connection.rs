//! One WebRTC connection. The library spawns tasks that end only when the connection is closed, but libp2p just drops a
//! connection that is idle or broken, or whose handshake has failed. So each has a runtime of its own, whose tasks end with it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use libp2p::PeerId;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, StreamMuxerExt as _};
use libp2p_webrtc::tokio::{Connection, Error};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::timeout;

use super::stream::FlagSkippingStream;

/// How long a connection may take to close in good order.
const CLOSE: Duration = Duration::from_secs(5);

type Handshake = BoxFuture<'static, Result<(PeerId, Connection), Error>>;

pub(super) async fn accept(handshake: Handshake) -> io::Result<(PeerId, StreamMuxerBox)> {
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("webrtc").enable_all().build()?;
    let handshake = runtime.spawn(handshake);
    let tasks = ConnectionTasks(Some(runtime));
    let (peer, connection) = handshake.await?.map_err(io::Error::other)?;
    Ok((peer, StreamMuxerBox::new(CloseOnDrop(Some((connection, tasks))))))
}

struct ConnectionTasks(Option<Runtime>);

impl Drop for ConnectionTasks {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

struct CloseOnDrop(Option<(Connection, ConnectionTasks)>);

impl CloseOnDrop {
    fn connection(&mut self) -> &mut Connection {
        &mut self.0.as_mut().expect("only drop takes the connection").0
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        if let (Some((connection, tasks)), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move {
                let _ = timeout(CLOSE, connection.close()).await;
                drop(tasks);
            });
        }
    }
}

impl StreamMuxer for CloseOnDrop {
    type Substream = FlagSkippingStream<<Connection as StreamMuxer>::Substream>;
    type Error = Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Self::Substream, Error>> {
        self.get_mut().connection().poll_inbound_unpin(cx).map_ok(FlagSkippingStream)
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Self::Substream, Error>> {
        self.get_mut().connection().poll_outbound_unpin(cx).map_ok(FlagSkippingStream)
    }

    /// Drop does it, with a time limit.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, Error>> {
        self.get_mut().connection().poll_unpin(cx)
    }
}
