//! Calling a server. Each connection resolves the address again, because a restarted pod has another IP address. A call
//! fails unless the certificate there is the one of the expected server.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dfs_types::cache::LruCache;
use dfs_types::{NodeId, limits};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{IpAddr, Ipv4Addr, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use crate::buffers::ReadAhead;
use crate::error::TransportError;
use crate::identity::{Identity, PeerAddress, Role};
use crate::local::LocalSockets;
use crate::tls::{Tls, identity_of};

/// Far more than a cluster has members.
const MAX_CALLERS: usize = 64;
/// Members call each other every second. An older address would only delay the failure of a call to a dead one.
const CALLER_LIFETIME: Duration = Duration::from_secs(5);
/// Behind NAT the name is right, and the address of a call is not.
const NAME_HEAD_START: Duration = Duration::from_millis(200);

/// The server that a caller expects. It is always one of the caller's own cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Expect {
    pub role: Role,
    /// `None`: any server of the role, for callers who know only addresses.
    pub id: Option<NodeId>,
}

impl Expect {
    pub fn any(role: Role) -> Self {
        Self { role, id: None }
    }

    pub fn server(role: Role, id: NodeId) -> Self {
        Self { role, id: Some(id) }
    }

    pub(crate) fn admits(&self, identity: &Identity) -> bool {
        identity.role == self.role && self.id.as_ref().is_none_or(|id| *id == identity.id)
    }
}

/// Opens connections with this process's certificates. Cheap to clone.
#[derive(Clone)]
pub struct Dialer {
    tls: Tls,
    pub(crate) deadline: Duration,
    /// By `host:port`: from where that server has called, and when.
    callers: Arc<LruCache<String, (SocketAddr, Instant)>>,
    sockets: Arc<OnceLock<LocalSockets>>,
}

/// What carries a channel: TLS, or a Unix socket.
trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

impl Dialer {
    /// Connects within five seconds or not at all: resolving, TCP and handshake together.
    pub fn new(tls: Tls) -> Self {
        let callers = Arc::new(LruCache::with_max_entries(MAX_CALLERS));
        let deadline = Duration::from_millis(limits::CONNECT_DEADLINE_MS);
        Self { tls, deadline, callers, sockets: Arc::default() }
    }

    /// From now on, each new connection of a channel to a chunk server takes its socket in `dir`, or TCP if there is none that
    /// works. It holds for all clones. Only the first directory that is given counts.
    pub fn use_sockets(&self, dir: PathBuf) {
        self.sockets.get_or_init(|| LocalSockets::new(dir));
    }

    /// Whether the chunk server with this name and address is reached through a socket.
    pub fn is_local(&self, node: &str, address: &str) -> bool {
        self.sockets
            .get()
            .is_some_and(|sockets| node.parse::<NodeId>().is_ok_and(|id| sockets.has(&id, address)))
    }

    /// How many of the chunk servers that were needed so far are reached through a socket.
    pub fn local_nodes(&self) -> usize {
        self.sockets.get().map_or(0, LocalSockets::count)
    }

    /// The server known as `address` (`host:port`) has just called from `peer`. New connections to it also try there, because
    /// DNS caches keep the old address of a replaced pod. Whatever answers must still show the expected certificate.
    pub fn note_caller(&self, address: &str, peer: PeerAddress) {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if let Some(port) = port.filter(|_| address.parse::<SocketAddr>().is_err()) {
            self.callers.insert(address.to_owned(), (SocketAddr::new(peer.0, port), Instant::now()));
        }
    }

    /// From where the server has just called, unless its name leads there too.
    fn caller_elsewhere(&self, address: &str, named: &[SocketAddr]) -> Option<SocketAddr> {
        let (caller, at) = self.callers.get(address)?;
        (at.elapsed() < CALLER_LIFETIME && !named.contains(&caller)).then_some(caller)
    }

    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// A channel to `address` (`host:port`) that connects with its first call, and again after a
    /// connection broke; each failed attempt fails the calls that waited for it as unavailable.
    pub fn channel(&self, address: &str, expect: Expect) -> Result<Channel, TransportError> {
        let dialer = self.clone();
        let target: Arc<str> = address.into();
        let connector = service_fn(move |_: Uri| {
            let (dialer, target, expect) = (dialer.clone(), Arc::clone(&target), expect.clone());
            async move { dialer.open_for_channel(&target, &expect).await.map(TokioIo::new) }
        });
        Ok(endpoint(address)?.connect_with_connector_lazy(connector))
    }

    async fn open_for_channel(
        &self,
        address: &str,
        expect: &Expect,
    ) -> Result<Box<dyn ByteStream>, TransportError> {
        if let (Some(sockets), Role::ChunkServer, Some(node)) = (self.sockets.get(), expect.role, &expect.id)
            && let Some(stream) = sockets.connect(node, address).await
        {
            return Ok(Box::new(stream));
        }
        let mut stream = self.open(address, expect, &[b"h2"]).await?;
        stream.get_mut().1.set_buffer_limit(Some(limits::TLS_BATCH_BYTES));
        Ok(Box::new(stream))
    }

    /// One TLS connection to the server meant, for callers with a protocol of their own
    /// (`http/1.1` over hyper, say). `alpn` lists what the caller speaks, best first.
    pub async fn open(
        &self,
        address: &str,
        expect: &Expect,
        alpn: &[&[u8]],
    ) -> Result<TlsStream<ReadAhead>, TransportError> {
        let config = self.tls.current().client_config(expect, alpn)?;
        let connector = TlsConnector::from(Arc::new(config));
        let attempt = async {
            let named = resolve(address).await;
            let Some(caller) = self.caller_elsewhere(address, named.as_deref().unwrap_or_default()) else {
                return connect_tls(&connector, &named?).await;
            };
            let by_name = async { connect_tls(&connector, &named?).await };
            let stream = Box::pin(connect_either(by_name, connect_tls(&connector, &[caller]))).await;
            if stream.is_err() {
                // Calls wait for their attempts one after the other, so a dead member must not slow down each of them.
                self.callers.remove(&address.to_owned());
            }
            stream
        };
        match timeout(self.deadline, attempt).await {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(source)) => Err(TransportError::Connect { address: address.to_owned(), source }),
            Err(_) => Err(TransportError::Deadline {
                address: address.to_owned(),
                milliseconds: self.deadline.as_millis() as u64,
            }),
        }
    }
}

impl Dialer {
    /// Which server of this role and of our cluster answers at `address`. It needs no credential, so a server that is part
    /// of no cluster yet can be asked too.
    pub async fn identity_at(&self, address: &str, role: Role) -> Result<Identity, TransportError> {
        let stream = self.open(address, &Expect::any(role), &[b"h2"]).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        certificate.and_then(identity_of).ok_or_else(|| {
            TransportError::Credentials(format!("the certificate of {address} names no server"))
        })
    }

    /// Why the server at `address` refuses our certificate, such as `CertificateRevoked`. None if it accepts it, or
    /// cannot be reached. In TLS 1.3 our side of the handshake ends before the other side has looked at our
    /// certificate. So a call on a channel fails as if the connection had broken, and does not say why.
    pub async fn refusal(&self, address: &str, expect: &Expect) -> Option<String> {
        let mut stream = self.open(address, expect, &[b"h2"]).await.ok()?;
        // A server that accepts us speaks first.
        let error = timeout(self.deadline, stream.read_u8()).await.ok()?.err()?;
        match error.get_ref()?.downcast_ref::<rustls::Error>()? {
            rustls::Error::AlertReceived(alert) => Some(format!("{alert:?}")),
            _ => None,
        }
    }
}

async fn connect_tls(connector: &TlsConnector, addresses: &[SocketAddr]) -> io::Result<TlsStream<ReadAhead>> {
    let socket = connect_any(addresses).await?;
    socket.set_nodelay(true)?;
    // The API needs a name. It is neither sent nor looked at (see `verify.rs`).
    let name = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([127, 0, 0, 1])));
    connector.connect(name, ReadAhead::new(socket)).await
}

/// The first attempt that succeeds. If both fail, the error is that of the name.
async fn connect_either<T>(
    by_name: impl Future<Output = io::Result<T>>,
    by_caller: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let (mut by_name, mut by_caller) = (std::pin::pin!(by_name), std::pin::pin!(by_caller));
    let named = match timeout(NAME_HEAD_START, &mut by_name).await {
        Ok(named) => named,
        Err(_) => tokio::select! {
            named = &mut by_name => named,
            called = &mut by_caller => return if called.is_ok() { called } else { by_name.await },
        },
    };
    match named {
        Ok(stream) => Ok(stream),
        Err(error) => by_caller.await.map_err(|_| error),
    }
}

async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host(address).await?.collect())
}

pub(crate) async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    connect_any(&resolve(address).await?).await
}

/// Tries the addresses of a name one after the other. One that does not answer costs at most two seconds.
async fn connect_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let each = Duration::from_millis(limits::CONNECT_ATTEMPT_DEADLINE_MS);
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for &address in addresses {
        match timeout(each, TcpStream::connect(address)).await {
            Ok(Ok(socket)) => return Ok(socket),
            Ok(Err(error)) => last = error,
            Err(_) => last = io::Error::new(io::ErrorKind::TimedOut, format!("{address} does not answer")),
        }
    }
    Err(last)
}

fn endpoint(address: &str) -> Result<Endpoint, TransportError> {
    let wrong = || TransportError::Address(address.to_owned());
    let uri: Uri = format!("https://{address}").parse().map_err(|_| wrong())?;
    let authority = uri.authority().ok_or_else(wrong)?;
    if authority.as_str() != address || authority.port_u16().is_none() || address.contains('@') {
        return Err(wrong());
    }
    Ok(Endpoint::from(uri)
        .initial_stream_window_size(limits::HTTP2_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::HTTP2_CONNECTION_WINDOW_BYTES)
        .max_frame_size(limits::HTTP2_MAX_FRAME_BYTES)
        .http2_max_header_list_size(limits::MAX_HEADER_LIST_BYTES)
        .http2_keep_alive_interval(Duration::from_millis(limits::KEEPALIVE_INTERVAL_MS))
        .keep_alive_timeout(Duration::from_millis(limits::KEEPALIVE_TIMEOUT_MS))
        .keep_alive_while_idle(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pause before the second address would delay each call to a member that has just died.
    #[tokio::test]
    async fn a_name_that_fails_gives_way_at_once() {
        let fails = |why: &'static str| std::future::ready(Err::<u8, _>(io::Error::other(why)));
        let at_once = async |attempt: std::future::Ready<io::Result<u8>>| {
            tokio::select! {
                biased;
                done = connect_either(fails("name"), attempt) => done,
                () = std::future::ready(()) => panic!("it waits"),
            }
        };
        assert_eq!(at_once(std::future::ready(Ok(2))).await.unwrap(), 2);
        assert_eq!(at_once(fails("caller")).await.unwrap_err().to_string(), "name");
    }

    #[test]
    fn an_address_is_a_host_and_a_port() {
        for good in ["127.0.0.1:80", "[::1]:80", "metadata-0.metadata:8080"] {
            assert!(endpoint(good).is_ok(), "{good}");
        }
        for bad in ["", "localhost", "localhost:", "localhost:99999", "a b:80", "host:80/path", "u@host:80"] {
            assert!(endpoint(bad).is_err(), "{bad}");
        }
    }
}
