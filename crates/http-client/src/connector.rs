//! Opens TCP connections to the server, or through a proxy: HTTPS in a `CONNECT` tunnel, and plain HTTP with whole URLs.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{HeaderValue, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::{Service, ServiceExt as _};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// An HTTP proxy.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// Without user and password.
    pub uri: Uri,
    pub authorization: Option<HeaderValue>,
}

#[derive(Clone)]
pub(crate) struct Connector {
    tcp: HttpConnector,
    proxy: Option<Proxy>,
}

/// A connection of a pool.
pub struct Stream<T = TcpStream> {
    io: TokioIo<T>,
    /// Requests on it name the whole URL.
    is_forwarded: bool,
}

impl<T> Stream<T> {
    /// One that leads to the server itself.
    pub fn direct(io: T) -> Self {
        Self { io: TokioIo::new(io), is_forwarded: false }
    }
}

impl Connector {
    pub fn new(proxy: Option<Proxy>, timeout: Option<Duration>) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(timeout);
        Self { tcp, proxy }
    }

    async fn connect(self, server: Uri) -> Result<Stream, BoxError> {
        let Some(Proxy { uri, authorization }) = self.proxy else {
            return Ok(Stream { io: self.tcp.oneshot(server).await?, is_forwarded: false });
        };
        if server.scheme_str() == Some("http") {
            return Ok(Stream { io: self.tcp.oneshot(uri).await?, is_forwarded: true });
        }
        let mut tunnel = Tunnel::new(uri, self.tcp);
        if let Some(authorization) = authorization {
            tunnel = tunnel.with_auth(authorization);
        }
        Ok(Stream { io: tunnel.oneshot(server).await?, is_forwarded: false })
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        Box::pin(self.clone().connect(server))
    }
}

impl<T> Connection for Stream<T> {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl<T: tokio::io::AsyncRead + Unpin> Read for Stream<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<T: tokio::io::AsyncWrite + Unpin> Write for Stream<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
