//! Connections to the address at which people reach gateways. Either a gateway answers there, with a certificate of our
//! authority, or a proxy before it, with a certificate that browsers know. dfsctl must reach both.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::buffers::ReadAhead;
use crate::dial::{Dialer, Expect, connect_tcp};
use crate::error::{TransportError, credentials};
use crate::identity::Role;
use crate::tls::{IDENTITY_ALPN, provider};

const HTTP1: &[u8] = b"http/1.1";

/// Where systems keep the authorities that browsers and curl trust.
const AUTHORITIES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

impl Dialer {
    /// One connection for HTTP/1.1 to a gateway, or to a proxy before it. `address` is `host:port`.
    ///
    /// # Errors
    /// [`TransportError::Connect`] if nobody answers there, or neither our authority nor one of this machine knows who does.
    pub async fn open_web(&self, address: &str) -> Result<TlsStream<ReadAhead>, TransportError> {
        match self.open(address, &Expect::any(Role::Gateway), &[HTTP1, IDENTITY_ALPN]).await {
            Err(TransportError::Connect { source, .. }) if is_about_tls(&source) => {
                self.open_proxy(address).await
            }
            answer => answer,
        }
    }

    async fn open_proxy(&self, address: &str) -> Result<TlsStream<ReadAhead>, TransportError> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host).map_err(|_| TransportError::Address(address.to_owned()))?;
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| credentials("TLS", error))?
            .with_root_certificates(authorities().await)
            .with_no_client_auth();
        config.alpn_protocols = vec![HTTP1.to_vec()];
        let attempt = async {
            let socket = connect_tcp(address).await?;
            socket.set_nodelay(true)?;
            TlsConnector::from(Arc::new(config)).connect(name, ReadAhead::new(socket)).await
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

/// Whether somebody answered, but not with a certificate of our authority.
fn is_about_tls(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|error| error.is::<rustls::Error>())
}

/// The authorities that this machine trusts. If it has no file with them, there are none, and no proxy is trusted.
async fn authorities() -> RootCertStore {
    let mut store = RootCertStore::empty();
    let named = std::env::var("SSL_CERT_FILE").ok();
    for path in named.as_deref().into_iter().chain(AUTHORITIES.iter().copied()) {
        let Ok(pem) = tokio::fs::read(path).await else { continue };
        // Other programs share this file, so a block that we cannot read does not spoil the others.
        let pem = match dfs_types::pem::certificates(&pem) {
            Ok(strict) => strict.into_bytes(),
            Err(error) => {
                tracing::warn!(path, error, "some certificates of this file are not trusted");
                dfs_types::input::plain_text(&pem).into_owned()
            }
        };
        let certificates = rustls::pki_types::CertificateDer::pem_slice_iter(&pem);
        store.add_parsable_certificates(certificates.filter_map(Result::ok));
        if !store.is_empty() {
            break;
        }
    }
    store
}
