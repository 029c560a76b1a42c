//! One port, usually with TLS. It accepts connections, makes their handshakes beside the accept loop, and hands over those
//! that succeeded and got a place (`connections.rs`). A peer that is slow, does not speak TLS or shows a wrong certificate
//! costs one task until the deadline for handshakes, and takes no place. A failed accept never ends the loop.
//!
//! A port without TLS is for servers behind a proxy that has the certificate. It has the same places and limits, and
//! nobody there is a server of the cluster.

mod plain_http;
pub(crate) mod unix;

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use admission::{bindable_address, network_of};
use dfs_types::limits;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::buffers::{Batch, ReadAhead};
use crate::certificate::Revoked;
use crate::connections::Connections;
use crate::error::TransportError;
use crate::socket::Socket;
use crate::stream::PeerStream;
use crate::tls::Tls;

/// TLS handshakes under way at once.
const MAX_HANDSHAKES: usize = 1024;
const HANDSHAKE_DEADLINE_MS: u64 = 5_000;

/// Connections that may wait between their handshake and their first request.
const READY_CONNECTIONS: usize = 64;
/// The pause after an accept that failed because there were no file descriptors or no memory.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// How many connections a port holds, and how long a handshake may take.
#[derive(Clone, Copy, Debug)]
pub struct ListenLimits {
    /// All connections whose handshake is done.
    pub connections: usize,
    /// Of them, only servers of the cluster may use the last so many.
    pub for_servers: usize,
    /// Connections that have shown no credential yet; an old one makes room for the next.
    pub strangers: usize,
    /// Of them, so many from one address.
    pub strangers_per_address: usize,
    /// Handshakes under way; the oldest makes room for the next.
    pub handshakes: usize,
    pub handshake: Duration,
    /// Bytes that TLS encrypts at once for a connection, and keeps if the peer does not take them. A few connections at a time
    /// have more (`buffers.rs`).
    pub tls_batch: usize,
    /// Bytes of answers that may wait for callers, all together (`answers.rs`). None: the server itself bounds them.
    pub answer_bytes: Option<usize>,
}

impl Default for ListenLimits {
    fn default() -> Self {
        Self {
            connections: limits::MAX_CONNECTIONS,
            for_servers: limits::CONNECTIONS_FOR_SERVERS,
            strangers: limits::MAX_STRANGERS,
            strangers_per_address: limits::STRANGERS_PER_ADDRESS,
            handshakes: MAX_HANDSHAKES,
            handshake: Duration::from_millis(HANDSHAKE_DEADLINE_MS),
            tls_batch: 64 * limits::KIB as usize,
            answer_bytes: None,
        }
    }
}

impl ListenLimits {
    /// The usual limits, but with at most half of the files that the process may open. The server needs the other half
    /// for its own files.
    pub fn with_open_files(open_files: u64) -> Self {
        let usual = Self::default();
        let most = usize::try_from(open_files / 2).unwrap_or(usize::MAX);
        let handshakes = usual.handshakes.min(most / 4).max(1);
        let connections = usual.connections.min(most - most.min(handshakes));
        Self {
            connections,
            for_servers: usual.for_servers.min(connections / 2),
            strangers: usual.strangers.min(connections / 4).max(1),
            handshakes,
            ..usual
        }
    }
}

/// A bound port. [`crate::serve`](fn@crate::serve) serves an axum router (gRPC routes included) on it.
/// Dropping it closes the port.
pub struct TlsListener {
    address: SocketAddr,
    ready: mpsc::Receiver<PeerStream>,
    accepting: AbortHandle,
    pub(crate) revoked: Revoked,
    pub(crate) on_refusal: OnRefusal,
    _file: Option<unix::SocketFile>,
}

/// Who hears of refused connections, if anybody does.
#[derive(Clone, Default)]
pub(crate) struct OnRefusal(Arc<OnceLock<Callback>>);

type Callback = Box<dyn Fn(IpAddr) + Send + Sync>;

impl OnRefusal {
    pub fn call(&self, remote: SocketAddr) {
        if let Some(callback) = self.0.get() {
            callback(remote.ip());
        }
    }
}

/// How connections of a port begin.
#[derive(Clone)]
enum Opening {
    Tls { tls: Tls, http1_only: bool },
    Plain,
}

impl TlsListener {
    /// Binds `address` (`ip:port`; port 0 picks a free one) and starts accepting.
    /// `tls` must be a server's.
    pub async fn bind(address: &str, tls: Tls, limits: ListenLimits) -> Result<Self, TransportError> {
        Self::open(address, Opening::Tls { tls, http1_only: false }, limits).await
    }

    /// The same, but peers are offered HTTP/1.1 only. For servers that hold content of many slow clients, because the
    /// windows of HTTP/2 would hold more of it.
    pub async fn bind_http1(address: &str, tls: Tls, limits: ListenLimits) -> Result<Self, TransportError> {
        Self::open(address, Opening::Tls { tls, http1_only: true }, limits).await
    }

    /// A port without TLS, with HTTP/1.1 only.
    pub async fn bind_plain(address: &str, limits: ListenLimits) -> Result<Self, TransportError> {
        Self::open(address, Opening::Plain, limits).await
    }

    async fn open(address: &str, opening: Opening, limits: ListenLimits) -> Result<Self, TransportError> {
        let revoked = match &opening {
            Opening::Tls { tls, .. } if tls.identity().is_none() => {
                return Err(TransportError::Credentials(
                    "a listener needs a server's certificate".to_owned(),
                ));
            }
            Opening::Tls { tls, .. } => tls.revoked().clone(),
            Opening::Plain => Revoked::default(),
        };
        let failed = |source| TransportError::Bind { address: address.to_owned(), source };
        let listener = TcpListener::bind(bindable_address(address)).await.map_err(failed)?;
        let bound = listener.local_addr().map_err(failed)?;
        let (sender, ready) = mpsc::channel(READY_CONNECTIONS);
        let on_refusal = OnRefusal::default();
        let accepting = accept_loop(listener, opening, limits, sender, on_refusal.clone());
        let accepting = tokio::spawn(accepting).abort_handle();
        Ok(Self { address: bound, ready, accepting, revoked, on_refusal, _file: None })
    }

    /// From now on `callback` gets the address of each peer that is refused where no router sees it: its handshake fails,
    /// there is no place for it, or the head of its request is no good HTTP. A peer that leaves without having sent a byte, as
    /// health probes do, was not refused. The callback must not block. Only the first one that is given counts.
    pub fn on_refusal(&self, callback: impl Fn(IpAddr) + Send + Sync + 'static) {
        drop(self.on_refusal.0.set(Box::new(callback)));
    }

    /// The address in use, with the port the system picked.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The next connection whose handshake is done. Cancel safe.
    pub async fn accept(&mut self) -> Option<PeerStream> {
        self.ready.recv().await
    }
}

/// For `tonic`'s own server.
impl futures::Stream for TlsListener {
    type Item = io::Result<PeerStream>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.ready.poll_recv(cx).map(|stream| stream.map(Ok))
    }
}

impl Drop for TlsListener {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept_loop(
    listener: TcpListener,
    opening: Opening,
    limits: ListenLimits,
    ready: mpsc::Sender<PeerStream>,
    on_refusal: OnRefusal,
) {
    let connections = Connections::new(limits);
    let mut handshakes = Handshakes { under_way: VecDeque::new(), most: limits.handshakes };
    loop {
        let (socket, mut remote) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) if is_of_one_connection(&error) => continue,
            Err(error) => {
                tracing::warn!(%error, "cannot accept connections for now");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        // On `[::]`, an IPv4 peer comes as `::ffff:a.b.c.d`.
        remote.set_ip(remote.ip().to_canonical());
        let (opening, ready, connections) = (opening.clone(), ready.clone(), connections.clone());
        let on_refusal = on_refusal.clone();
        handshakes.begin(remote.ip(), async move {
            let mut has_begun = false;
            let made =
                timeout(limits.handshake, handshake(socket, &opening, limits.tls_batch, &mut has_begun))
                    .await;
            match made {
                Ok(Ok(socket)) => {
                    if let Some(connection) = connections.enter(remote.ip(), socket.is_of_server()) {
                        // A closed receiver means the server is going down: the connection just ends.
                        let _ = ready.send(PeerStream::new(socket, remote, connection)).await;
                        return;
                    }
                }
                Ok(Err(error)) => tracing::debug!(%remote, %error, "handshake refused"),
                Err(_) => tracing::debug!(%remote, "handshake took too long"),
            }
            if has_begun {
                on_refusal.call(remote);
            }
        });
    }
}

/// Says in `has_begun` whether the peer has sent a byte of a handshake.
async fn handshake(
    socket: TcpStream,
    opening: &Opening,
    tls_batch: usize,
    has_begun: &mut bool,
) -> io::Result<Socket> {
    socket.set_nodelay(true)?;
    let Opening::Tls { tls, http1_only } = opening else { return Ok(Socket::Plain(socket)) };
    let mut first = [0];
    *has_begun = socket.peek(&mut first).await? > 0;
    if plain_http::begins_with(first[0]) {
        plain_http::refuse(socket).await?;
        return Err(io::Error::other("the peer speaks HTTP without TLS"));
    }
    let config = tls.server_config(*http1_only);
    let config = config.ok_or_else(|| io::Error::other("no server certificate"))?;
    let stream = TlsAcceptor::from(config).accept(ReadAhead::new(socket)).await?;
    Ok(Socket::Tls(Box::new(stream), Batch::new(tls_batch)))
}

/// Handshakes under way, oldest first. When there are too many, the oldest is given up. So many fit that an honest peer is
/// done long before it is the oldest. One address gets half of the places, so that it cannot push out all others however
/// fast it connects.
struct Handshakes {
    under_way: VecDeque<(IpAddr, AbortHandle)>,
    most: usize,
}

impl Handshakes {
    fn begin(&mut self, remote: IpAddr, handshake: impl Future<Output = ()> + Send + 'static) {
        self.under_way.retain(|(_, task)| !task.is_finished());
        let network = network_of(remote);
        let from_there = self.under_way.iter().filter(|(from, _)| *from == network).count();
        let gives_way = if from_there >= self.most.div_ceil(2) {
            self.under_way.iter().position(|(from, _)| *from == network)
        } else {
            (self.under_way.len() >= self.most).then_some(0)
        };
        if let Some((_, task)) = gives_way.and_then(|place| self.under_way.remove(place)) {
            task.abort();
        }
        self.under_way.push_back((network, tokio::spawn(handshake).abort_handle()));
    }
}

/// Whether the error concerns only the connection that was to be accepted, so that the next one may work.
fn is_of_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind as K;
    matches!(error.kind(), K::ConnectionAborted | K::ConnectionReset | K::ConnectionRefused | K::Interrupted)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An address that connected fast enough pushed out the handshakes of all others, because only their age counted.
    #[tokio::test]
    async fn one_address_pushes_out_only_its_own_handshakes() {
        let mut handshakes = Handshakes { under_way: VecDeque::new(), most: 4 };
        let mut begin = |from: &str| handshakes.begin(from.parse().unwrap(), std::future::pending());
        begin("10.0.0.1");
        (0..10).for_each(|_| begin("10.0.0.2"));
        begin("10.0.0.3");
        let left: Vec<String> = handshakes.under_way.iter().map(|(from, _)| from.to_string()).collect();
        assert_eq!(left, ["10.0.0.1", "10.0.0.2", "10.0.0.2", "10.0.0.3"]);
        handshakes.begin("10.0.0.4".parse().unwrap(), std::future::pending());
        assert_eq!(handshakes.under_way[0].0.to_string(), "10.0.0.2", "then the oldest gives way");
    }
}
