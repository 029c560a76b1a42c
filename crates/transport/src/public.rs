//! TLS on the ports of a gateway, where the operator may want a certificate that browsers know, or TLS 1.2 for old clients.
//!
//! Our own probes and dfsctl know the gateway by its certificate of the cluster. They ask for that one with
//! [`IDENTITY_ALPN`], which is never chosen as a protocol.

use std::fmt;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};

use crate::certificate::Certificate;
use crate::error::{TransportError, credentials};
use crate::tls::{IDENTITY_ALPN, Tls, certificates, private_key, provider};

/// A chain with its key, from any CA.
#[derive(Clone)]
pub struct PublicCertificate(Arc<CertifiedKey>);

impl PublicCertificate {
    /// # Errors
    /// If either is not PEM, or the key is not that of the first certificate.
    pub fn new(chain_pem: &[u8], key_pem: &[u8]) -> Result<Self, TransportError> {
        let certified = CertifiedKey::from_der(certificates(chain_pem)?, private_key(key_pem)?, &provider());
        let certified =
            certified.map_err(|e| credentials("the key does not go with the first certificate", e))?;
        Ok(Self(Arc::new(certified)))
    }

    fn expires_unix_ms(&self) -> Option<u64> {
        self.0.cert.iter().filter_map(Certificate::of).map(|found| found.expires_unix_ms).min()
    }
}

/// What clients of a gateway get instead of the cluster's TLS.
pub(crate) struct PublicTls {
    pub config: Arc<ServerConfig>,
    pub expires_unix_ms: Option<u64>,
}

impl Tls {
    /// From now on ports of [`bind_http1`](crate::TlsListener::bind_http1) show `certificate`, or without one that of the
    /// cluster, and ask clients for none. Call it again after [`Tls::replace`].
    ///
    /// # Errors
    /// If this is a client.
    pub fn set_public(
        &self,
        certificate: Option<PublicCertificate>,
        allow_tls12: bool,
    ) -> Result<(), TransportError> {
        let own = self.current().certified_key();
        let own =
            own.ok_or_else(|| TransportError::Credentials("a port needs a server's certificate".to_owned()))?;
        let expires_unix_ms = certificate.as_ref().and_then(PublicCertificate::expires_unix_ms);
        let public = certificate.map_or_else(|| Arc::clone(&own), |certificate| certificate.0);
        let versions: &[_] = if allow_tls12 { &[&TLS13, &TLS12] } else { &[&TLS13] };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .map_err(|e| credentials("TLS", e))?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(CertificateResolver { own, public }));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        // No resumption: a resumed session would keep a replaced certificate alive.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        self.replace_public(PublicTls { config: Arc::new(config), expires_unix_ms });
        Ok(())
    }
}

struct CertificateResolver {
    own: Arc<CertifiedKey>,
    public: Arc<CertifiedKey>,
}

impl fmt::Debug for CertificateResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CertificateResolver")
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let wants_identity =
            hello.alpn().is_some_and(|mut offered| offered.any(|name| name == IDENTITY_ALPN));
        Some(Arc::clone(if wants_identity { &self.own } else { &self.public }))
    }
}
