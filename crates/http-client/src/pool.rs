//! Pooled connections to a server outside the cluster that the operator has named.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::Full;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::Connect;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;

use crate::USER_AGENT;
use crate::connection::{read_body, root_cause};
use crate::connector::{Connector, Proxy};
use crate::tls::TrustRoots;

const MAX_HTTP_RESPONSE_BYTES: usize = 256 << 10;
/// Below the 5 s after which Node.js and Apache close an idle connection.
const IDLE_CONNECTION: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug)]
pub struct PoolLimits {
    /// None: only the timeout of the request counts.
    pub connect_timeout: Option<Duration>,
    pub idle_timeout: Duration,
    pub max_idle_connections: usize,
}

/// Hides the type of the connector.
type Dispatch = dyn Fn(Request<Full<Bytes>>) -> ResponseFuture + Send + Sync;

/// Clones share the connections.
#[derive(Clone)]
pub struct HttpClient(Arc<Dispatch>);

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpClient")
    }
}

impl HttpClient {
    /// For the server of this URL, without a proxy. It trusts the CAs of the PEM file, or else those of the system.
    pub fn new(url: &Uri, ca: Option<&Path>) -> Result<Self, String> {
        let mut roots = TrustRoots::of(Vec::new());
        if let Some(file) = ca {
            let pem = std::fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
            roots = TrustRoots::from_pem(&pem).map_err(|error| format!("{}: {error}", file.display()))?;
            if roots.is_empty() {
                return Err(format!("{} has no CA certificate", file.display()));
            }
        } else if url.scheme_str() == Some("https") {
            roots = TrustRoots::of_system();
            if roots.is_empty() {
                return Err("this system has no CA certificates: name a file with them".to_owned());
            }
        }
        let limits = PoolLimits {
            connect_timeout: None,
            idle_timeout: IDLE_CONNECTION,
            max_idle_connections: usize::MAX,
        };
        Ok(Self::with_tls(roots.into_config(), None, limits))
    }

    /// A request over plain HTTP must bring the proxy's `proxy-authorization` itself.
    pub fn with_tls(tls: ClientConfig, proxy: Option<Proxy>, limits: PoolLimits) -> Self {
        Self::over(HttpsConnector::from((Connector::new(proxy, limits.connect_timeout), tls)), limits)
    }

    /// Tests bring connections in memory.
    pub fn over(connector: impl Connect + Clone + Send + Sync + 'static, limits: PoolLimits) -> Self {
        let pool: Client<_, Full<Bytes>> = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(limits.idle_timeout)
            .pool_max_idle_per_host(limits.max_idle_connections)
            .build(connector);
        Self(Arc::new(move |request| pool.request(request)))
    }

    /// Up to the head of the response. The caller bounds the time and the body.
    pub fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        (self.0)(request)
    }

    /// One try, for a short response. The error is the innermost cause, such as "Connection refused".
    pub async fn send(
        &self,
        mut request: Request<String>,
        limit: Duration,
    ) -> Result<(StatusCode, Bytes), String> {
        request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static(USER_AGENT));
        let exchange = async {
            let response = self.request(request.map(|body| Full::new(Bytes::from(body)))).await;
            let (head, body) = response.map_err(|error| root_cause(&error))?.into_parts();
            match read_body(body, MAX_HTTP_RESPONSE_BYTES).await {
                Ok(body) => Ok((head.status, body)),
                Err(error) => Err(format!("reading its response of at most 256 KiB: {error}")),
            }
        };
        tokio::time::timeout(limit, exchange)
            .await
            .map_err(|_| format!("no response in {} s", limit.as_secs()))?
    }
}
