//! Calls HTTP servers outside the cluster that the operator has named, over pooled connections. It follows no redirect.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_types::input::plain_text;
use http::header::USER_AGENT;
use http::{HeaderValue, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

const MAX_HTTP_RESPONSE_BYTES: usize = 256 << 10;
/// Below the 5 s after which Node.js and Apache close an idle connection.
const IDLE_CONNECTION: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
pub(crate) struct HttpClient(Client<HttpsConnector<HttpConnector>, String>);

impl HttpClient {
    /// For the server of this URL. It trusts the CAs of the PEM file, or else those of the system.
    pub fn new(url: &Uri, ca: Option<&Path>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        if let Some(file) = ca {
            let pem = std::fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&plain_text(&pem)).flatten());
            if roots.is_empty() {
                return Err(format!("{} has no CA certificate", file.display()));
            }
        } else if url.scheme_str() == Some("https") {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            if roots.is_empty() {
                return Err("this system has no CA certificates: name a file with them".to_owned());
            }
        }
        let tls =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?
                .with_root_certificates(roots)
                .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let mut pool = Client::builder(TokioExecutor::new());
        pool.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_CONNECTION);
        Ok(Self(pool.build(HttpsConnector::from((tcp, tls)))))
    }

    /// One try. The error is the innermost cause, such as "Connection refused".
    pub async fn send(
        &self,
        mut request: Request<String>,
        limit: Duration,
    ) -> Result<(StatusCode, Bytes), String> {
        request
            .headers_mut()
            .insert(USER_AGENT, HeaderValue::from_static(concat!("distribute/", env!("CARGO_PKG_VERSION"))));
        let exchange = async {
            let (head, body) =
                self.0.request(request).await.map_err(|error| root_cause(&error))?.into_parts();
            let body = Limited::new(body, MAX_HTTP_RESPONSE_BYTES).collect().await;
            let body = body.map_err(|error| {
                format!("reading its response of at most 256 KiB: {}", root_cause(&*error))
            })?;
            Ok((head.status, body.to_bytes()))
        };
        tokio::time::timeout(limit, exchange)
            .await
            .map_err(|_| format!("no response in {} s", limit.as_secs()))?
    }
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
