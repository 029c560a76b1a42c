//! TLS to servers outside the cluster, which are known by their host name. Those inside are the matter of `transport`.

use std::io;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The CAs from which a server's certificate may come.
pub struct TrustRoots(RootCertStore);

impl TrustRoots {
    /// A block that is damaged, or that rustls cannot use, is an error.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(certificates(pem)?) {
            let added = roots.add(certificate);
            added.map_err(|error| {
                format!("certificate {number} cannot be used ({error}): replace or remove it")
            })?;
        }
        Ok(Self(roots))
    }

    /// It reads files. Certificates that rustls cannot use are skipped, because a system's bundle has some.
    pub fn of_system() -> Result<Self, String> {
        let mut all = rustls_native_certs::load_native_certs().certs;
        // The library reads this file too, but skips what it does not recognize.
        if let Ok(path) = std::env::var("SSL_CERT_FILE")
            && let Ok(pem) = std::fs::read(&path)
        {
            all.extend(certificates(&pem).map_err(|error| format!("SSL_CERT_FILE: {path}: {error}"))?);
        }
        Ok(Self::of(all))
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
