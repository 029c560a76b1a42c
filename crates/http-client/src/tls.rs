//! TLS to servers outside the cluster, which are known by their host name. Those inside are the matter of `transport`.

use std::io;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The CAs from which a server's certificate may come. Certificates that rustls cannot use are skipped, because a system's
/// bundle has some.
pub struct TrustRoots(RootCertStore);

impl TrustRoots {
    /// A damaged block is an error.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        certificates(pem).map(Self::of)
    }

    /// It reads files. Other programs share them, so a block that we cannot read does not spoil the others.
    pub fn of_system() -> Self {
        let mut all = rustls_native_certs::load_native_certs().certs;
        // The library reads this file too, but loses certificates that were joined without a newline.
        if let Some(pem) = std::env::var_os("SSL_CERT_FILE").and_then(|path| std::fs::read(path).ok()) {
            all.extend(certificates(&pem).unwrap_or_default());
        }
        Self::of(all)
    }

    pub(crate) fn of(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        Self(roots)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// TLS 1.2 and 1.3.
    pub fn into_config(self) -> ClientConfig {
        self.config(rustls::DEFAULT_VERSIONS)
    }

    pub fn into_tls13_config(self) -> ClientConfig {
        self.config(&[&rustls::version::TLS13])
    }

    fn config(self, versions: &[&'static SupportedProtocolVersion]) -> ClientConfig {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(versions);
        let builder = builder.expect("aws-lc has cipher suites for TLS 1.2 and 1.3");
        builder.with_root_certificates(self.0).with_no_client_auth()
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = dfs_types::pem::certificates(pem)?;
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())
}

/// The handshake over a socket that the caller has connected. `host` is a name, or an IP address without brackets.
pub async fn start_tls<S: AsyncRead + AsyncWrite + Unpin>(
    config: &Arc<ClientConfig>,
    host: &str,
    socket: S,
) -> io::Result<TlsStream<S>> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(Arc::clone(config)).connect(name, socket).await
}
