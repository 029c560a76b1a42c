//! WebRTC-direct, version 1: the certificate, and a listener that bounds handshakes. [`connection`]: one connection.
//! [`stream`]: one stream.
//!
//! It is a Cargo feature because its library is an alpha release, adds about 80 crates, and speaks a protocol version that
//! Chrome plans to end. The library keeps memory for each failed handshake, so the port closes after a fixed number, to
//! protect the other transports. Any peer that reaches the port can cause that.

mod connection;
mod stream;

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use dfs_types::{DfsError, ErrorCode};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::identity::Keypair;
use libp2p::{Multiaddr, PeerId, Transport};
use libp2p_webrtc::tokio::Certificate;
use server_kit::secret_file;
use tokio::sync::Semaphore;

use super::browsers::PeerTransport;
use crate::identity;

/// One datagram with any source address begins a handshake, so these must not be able to fill the gate.
const MAX_WEBRTC_HANDSHAKES: usize = 16;
/// The library keeps something of each handshake that did not succeed. After so many the port is closed.
const MAX_FAILED_HANDSHAKES: usize = 1000;

/// Adds WebRTC-direct to `others`. Its address has the hash of the certificate, which is therefore made once and kept in `file`.
///
/// # Errors
/// If the file cannot be made or used.
pub fn beside(others: PeerTransport, keys: &Keypair, file: &Path) -> Result<PeerTransport, DfsError> {
    // The DTLS library asks rustls for the default provider, which panics if two are linked and none is installed.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    identity::make_once(file, || {
        Ok(Certificate::generate(&mut rand::rng()).map_err(io::Error::other)?.serialize_pem())
    })?;
    let listener = BoundedListener {
        inner: libp2p_webrtc::tokio::Transport::new(keys.clone(), load_certificate(file)?),
        handshakes: Arc::new(Semaphore::new(MAX_WEBRTC_HANDSHAKES)),
        unfinished: Arc::default(),
    };
    Ok(others.or_transport(listener).map(|either, _| either.into_inner()).boxed())
}

/// # Errors
/// `failed_precondition` if others may read the file, or it has something else.
pub fn load_certificate(file: &Path) -> Result<Certificate, DfsError> {
    let text = secret_file::read_text(file)?;
    // The library does not recognize an empty line that ends in CRLF.
    let text = text.replace('\r', "");
    Certificate::from_pem(&text).map_err(|_| {
        let message = format!(
            "webrtc_listen: {} has no WebRTC certificate: restore it, or remove it to get a new one and a new address",
            file.display()
        );
        DfsError::new(ErrorCode::FailedPrecondition, message)
    })
}

struct BoundedListener {
    inner: libp2p_webrtc::tokio::Transport,
    handshakes: Arc<Semaphore>,
    /// Handshakes that were refused, have failed, or are under way.
    unfinished: Arc<AtomicUsize>,
}

impl Transport for BoundedListener {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<Self::Output>>;
    type Dial = Self::ListenerUpgrade;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address).map_err(|error| error.map(io::Error::other))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(address))
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        loop {
            let event = ready!(Pin::new(&mut self.inner).poll(cx));
            let permit = Arc::clone(&self.handshakes).try_acquire_owned();
            if let TransportEvent::Incoming { listener_id, .. } = &event {
                if self.unfinished.fetch_add(1, Relaxed) >= MAX_FAILED_HANDSHAKES {
                    tracing::error!(
                        limit = MAX_FAILED_HANDSHAKES,
                        "too many WebRTC handshakes have failed: restart the bridge to open the port again"
                    );
                    self.inner.remove_listener(*listener_id);
                    continue;
                }
                if permit.is_err() {
                    continue;
                }
            }
            let unfinished = Arc::clone(&self.unfinished);
            return Poll::Ready(event.map_err(io::Error::other).map_upgrade(|handshake| {
                async move {
                    let connected = connection::accept(handshake).await;
                    drop(permit);
                    unfinished.fetch_sub(usize::from(connected.is_ok()), Relaxed);
                    connected
                }
                .boxed()
            }));
        }
    }
}
