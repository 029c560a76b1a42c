//! The transports on which browsers connect. They only listen: a WebSocket address has a path, so dialing one would let a peer
//! choose an HTTP request that the bridge sends.
//!
//! These ports have no default: an upgrade must not open a port, and WebSocket is of little use without a TLS proxy.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use dfs_types::limits::MIB;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::{Multiaddr, PeerId, Transport, noise, tcp, websocket};

use super::muxer::Upgrade;

/// A WebSocket message is buffered whole, and the library would take 256 MiB. Helia puts up to one yamux frame of 1 MiB into
/// one, encrypted.
const MAX_WEBSOCKET_BYTES: usize = 2 * MIB as usize;

pub type PeerTransport = Boxed<(PeerId, StreamMuxerBox)>;

/// WebSocket without TLS. Noise encrypts the connection, as over TCP.
pub fn websocket(keys: &Keypair, streams: Upgrade) -> Result<PeerTransport, Box<dyn Error>> {
    let mut sockets = websocket::Config::new(tcp::tokio::Transport::new(tcp::Config::default()));
    sockets.set_max_data_size(MAX_WEBSOCKET_BYTES);
    Ok(sockets.upgrade(Version::V1).authenticate(noise::Config::new(keys)?).multiplex(streams).boxed())
}

/// A transport that dials no address.
pub struct ListenOnly<T>(pub T);

impl<T: Transport + Unpin> Transport for ListenOnly<T> {
    type Output = T::Output;
    type Error = T::Error;
    type ListenerUpgrade = T::ListenerUpgrade;
    type Dial = T::Dial;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<T::Error>> {
        self.0.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.0.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<T::Dial, TransportError<T::Error>> {
        Err(TransportError::MultiaddrNotSupported(address))
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<T::ListenerUpgrade, T::Error>> {
        Pin::new(&mut self.0).poll(cx)
    }
}
