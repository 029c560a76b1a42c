//! A Unix socket that is served like a port: HTTP/2 without TLS, on which no caller has a certificate.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

use super::{ACCEPT_BACKOFF, ListenLimits, OnRefusal, READY_CONNECTIONS, TlsListener};
use crate::certificate::Revoked;
use crate::connection_set::MAX_CONNECTIONS_PER_SERVER;
use crate::connections::Connections;
use crate::error::TransportError;
use crate::local::{enlarge_buffer, is_socket, must_be_trusted};
use crate::socket::Socket;
use crate::stream::PeerStream;

/// The address that logs and limits have for callers on a socket.
const CALLER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// For sixteen busy gateways of a large machine. Only they can connect, so the port keeps its open files.
const MAX_CONNECTIONS: usize = 16 * MAX_CONNECTIONS_PER_SERVER;

/// Is told the bytes that were just received and sent.
pub(crate) type OnBytes = Arc<dyn Fn(usize, usize) + Send + Sync>;

/// Removes the socket's file when it is dropped.
pub(super) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // If it stays, the next start replaces it.
        let _ = fs::remove_file(&self.0);
    }
}

impl TlsListener {
    /// Listens at `path`, for the owner and the group of the socket. Makes the directory if it is missing, and replaces a
    /// socket at which nothing listens. `on_bytes` is told the bytes that were just received and sent, and must not block.
    ///
    /// # Errors
    /// If untrusted users can write to the directory, or the path is another kind of file or a socket in use.
    pub async fn bind_unix(
        path: &Path,
        on_bytes: impl Fn(usize, usize) + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        let failed = |source| TransportError::Bind { address: path.display().to_string(), source };
        let (listener, file) = bind(path).await.map_err(failed)?;
        let (sender, ready) = mpsc::channel(READY_CONNECTIONS);
        let accepting = tokio::spawn(accept_loop(listener, sender, Arc::new(on_bytes))).abort_handle();
        let (revoked, on_refusal) = (Revoked::default(), OnRefusal::default());
        Ok(Self { address: CALLER, ready, accepting, revoked, on_refusal, _file: Some(file) })
    }
}

async fn bind(path: &Path) -> io::Result<(UnixListener, SocketFile)> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    must_be_trusted(dir)?;
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if is_socket(path) && UnixStream::connect(path).await.is_err_and(is_refused) {
        fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    let file = SocketFile(path.to_owned());
    fs::set_permissions(path, Permissions::from_mode(0o660))?;
    Ok((listener, file))
}

async fn accept_loop(listener: UnixListener, ready: mpsc::Sender<PeerStream>, on_bytes: OnBytes) {
    let connections = Connections::of_gateways(ListenLimits {
        connections: MAX_CONNECTIONS,
        for_servers: 0,
        ..ListenLimits::default()
    });
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept connections on the socket for now");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let Some(connection) = connections.enter(CALLER.ip(), false) else { continue };
        enlarge_buffer(&stream);
        let socket = Socket::Unix(stream, Arc::clone(&on_bytes));
        if ready.send(PeerStream::new(socket, CALLER, connection)).await.is_err() {
            return;
        }
    }
}
