//! The certificates of this process, loaded and checked once, and replaceable while it runs:
//! connections made after [`Tls::replace`] use the new ones, those already open stay as they are.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use dfs_types::{ClusterId, Fingerprint};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_parser::extensions::GeneralName;

use crate::certificate::{Certificate, Revoked};
use crate::dial::Expect;
use crate::error::{TransportError, credentials};
use crate::identity::{Identity, Role, authority_cluster};
#[cfg(feature = "server")]
use crate::public::PublicTls;
use crate::verify::{ClientIdentityVerifier, ServerIdentityVerifier};

/// Offered beside a real protocol by callers that want a gateway's certificate of the cluster, and not its public one.
pub(crate) const IDENTITY_ALPN: &[u8] = b"dfs-identity";

/// A cheap handle, shared by the listener and the dialler of a process.
#[derive(Clone)]
pub struct Tls {
    loaded: Arc<RwLock<Arc<Loaded>>>,
    revoked: Revoked,
    changes: Arc<AtomicU64>,
    #[cfg(feature = "server")]
    public: Arc<RwLock<Option<PublicTls>>>,
}

pub(crate) struct Loaded {
    pub cluster: ClusterId,
    pub identity: Option<Identity>,
    ca_pem: Vec<u8>,
    provider: Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    revoked: Revoked,
    own: Option<Own>,
}

/// A server's chain and key, as rustls wants them for each direction.
struct Own {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    server: Arc<ServerConfig>,
    /// The same, for ports on which only HTTP/1.1 is spoken.
    http1: Arc<ServerConfig>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.identity() {
            Some(identity) => write!(f, "Tls({identity})"),
            None => write!(f, "Tls(client of {})", self.cluster()),
        }
    }
}

impl Tls {
    /// For a server: it learns its cluster and its name from its own certificate, which must be of
    /// the given authority and go with the key.
    pub fn server(ca_pem: &[u8], cert_pem: &[u8], key_pem: &[u8]) -> Result<Self, TransportError> {
        Ok(Self::from_loaded(Loaded::server(ca_pem, cert_pem, key_pem, Revoked::default())?))
    }

    /// For a client, which has no certificate. Without `cluster` the authority's certificate must
    /// name its cluster, as ours do.
    pub fn client(ca_pem: &[u8], cluster: Option<ClusterId>) -> Result<Self, TransportError> {
        Ok(Self::from_loaded(Loaded::client(ca_pem, cluster)?))
    }

    fn from_loaded(loaded: Loaded) -> Self {
        let revoked = loaded.revoked.clone();
        Self {
            loaded: Arc::new(RwLock::new(Arc::new(loaded))),
            revoked,
            changes: Arc::default(),
            #[cfg(feature = "server")]
            public: Arc::default(),
        }
    }

    /// Puts new certificates of the same server in place; anything else is refused and the old
    /// ones stay.
    pub fn replace(&self, ca_pem: &[u8], cert_pem: &[u8], key_pem: &[u8]) -> Result<(), TransportError> {
        let new = Loaded::server(ca_pem, cert_pem, key_pem, self.revoked.clone())?;
        if new.identity != self.identity() {
            return Err(TransportError::Credentials(
                "the new certificate is of another server; restart to change the identity".to_owned(),
            ));
        }
        *self.loaded.write().unwrap_or_else(|poisoned| poisoned.into_inner()) = Arc::new(new);
        self.changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// From now on exactly these certificates are revoked. Connections of servers that have shown one of them end.
    pub fn revoke(&self, all: BTreeSet<Fingerprint>) {
        if self.revoked.replace(all) {
            self.changes.fetch_add(1, Ordering::Release);
        }
    }

    #[cfg(feature = "server")]
    pub(crate) fn revoked(&self) -> &Revoked {
        &self.revoked
    }

    #[cfg(feature = "server")]
    pub(crate) fn replace_public(&self, public: PublicTls) {
        *self.public.write().unwrap_or_else(|poisoned| poisoned.into_inner()) = Some(public);
    }

    /// When the chain of [`Tls::set_public`] expires, if there is one.
    #[cfg(feature = "server")]
    pub fn public_expiry(&self) -> Option<u64> {
        self.public.read().unwrap_or_else(|poisoned| poisoned.into_inner()).as_ref()?.expires_unix_ms
    }

    #[cfg(feature = "server")]
    pub(crate) fn server_config(&self, http1_only: bool) -> Option<Arc<ServerConfig>> {
        match &*self.public.read().unwrap_or_else(|poisoned| poisoned.into_inner()) {
            Some(public) if http1_only => Some(Arc::clone(&public.config)),
            _ => self.current().server_config(http1_only),
        }
    }

    /// Grows when our own certificate or the revoked ones change. Connections from before should not be used for new
    /// calls then.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// The server of this PEM chain, if a handshake would accept it now.
    pub fn verify_chain(&self, pem: &[u8]) -> Result<Identity, TransportError> {
        let (loaded, chain) = (self.current(), certificates(pem)?);
        let (roots, provider) = (Arc::clone(&loaded.roots), Arc::clone(&loaded.provider));
        ClientIdentityVerifier::new(roots, provider, loaded.cluster, self.revoked.clone())?
            .check_own(&chain)?;
        Ok(Certificate::read(pem)?.0)
    }

    /// Whether a certificate of this chain is revoked.
    pub fn is_revoked(&self, pem: &[u8]) -> bool {
        let chain = certificates(pem).unwrap_or_default();
        chain.split_first().is_some_and(|(own, issuers)| self.revoked.has(own, issuers))
    }

    /// Fails unless the certificate is of this server.
    pub fn must_be(&self, role: Role, id: &str) -> Result<(), TransportError> {
        match self.identity() {
            Some(own) if own.role == role && own.id.as_str() == id => Ok(()),
            Some(own) => Err(TransportError::Credentials(format!(
                "the certificate is of {} {}, not of {role} {id}",
                own.role, own.id
            ))),
            None => {
                Err(TransportError::Credentials("the certificate names no server of a cluster".to_owned()))
            }
        }
    }

    pub fn cluster(&self) -> ClusterId {
        self.current().cluster
    }

    /// This server, or `None` for a client.
    pub fn identity(&self) -> Option<Identity> {
        self.current().identity.clone()
    }

    /// The certificate of this server, or `None` for a client.
    pub fn certificate(&self) -> Option<Certificate> {
        self.current().own.as_ref().and_then(|own| Certificate::of(&own.chain[0]))
    }

    /// When the certificates that this server depends on expire, in milliseconds since 1970: `server` is the first to expire in
    /// its own chain, and `ca` its issuer. Empty for a client.
    pub fn expiries(&self) -> Vec<(&'static str, u64)> {
        let loaded = self.current();
        let Some(own) = &loaded.own else { return Vec::new() };
        let expiry = |der: &CertificateDer<'_>| Certificate::of(der).map(|found| found.expires_unix_ms);
        // The file can also have an outgoing CA, or an older certificate of this one. Neither matters to this server.
        let roots = certificates(&loaded.ca_pem).unwrap_or_default();
        let issuers = roots.iter().filter(|root| own.chain.iter().any(|issued| names_issuer(issued, root)));
        [("server", own.chain.iter().filter_map(expiry).min()), ("ca", issuers.filter_map(expiry).max())]
            .into_iter()
            .filter_map(|(name, expiry)| Some((name, expiry?)))
            .collect()
    }

    /// The trusted certificates as they were given, PEM.
    pub fn ca_pem(&self) -> Vec<u8> {
        self.current().ca_pem.clone()
    }

    pub(crate) fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.read().unwrap_or_else(|poisoned| poisoned.into_inner()))
    }
}

impl Loaded {
    fn server(
        ca_pem: &[u8],
        cert_pem: &[u8],
        key_pem: &[u8],
        revoked: Revoked,
    ) -> Result<Self, TransportError> {
        let provider = provider();
        let (roots, _) = roots(ca_pem)?;
        let chain = certificates(cert_pem)?;
        let key = private_key(key_pem)?;
        let identity = identity_of(&chain[0]).ok_or_else(|| {
            TransportError::Credentials("the certificate names no server of a cluster".to_owned())
        })?;
        CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider)
            .map_err(|e| credentials("the key does not go with the certificate", e))?;

        let verifier = ClientIdentityVerifier::new(
            Arc::clone(&roots),
            Arc::clone(&provider),
            identity.cluster,
            revoked.clone(),
        )?;
        verifier.check_own(&chain)?;
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|e| credentials("TLS", e))?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|e| credentials("certificate", e))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // No resumption: a resumed session would keep the identity of a replaced authority alive.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let mut http1 = config.clone();
        http1.alpn_protocols = vec![b"http/1.1".to_vec()];
        let own = Own { chain, key, server: Arc::new(config), http1: Arc::new(http1) };
        Ok(Self {
            cluster: identity.cluster,
            identity: Some(identity),
            ca_pem: ca_pem.to_vec(),
            provider,
            roots,
            revoked,
            own: Some(own),
        })
    }

    fn client(ca_pem: &[u8], cluster: Option<ClusterId>) -> Result<Self, TransportError> {
        let (roots, named) = roots(ca_pem)?;
        let cluster = match (cluster, named.first()) {
            (Some(given), Some(first)) if !named.contains(&given) => {
                return Err(TransportError::Credentials(format!(
                    "the CA is of cluster {first}, not {given}"
                )));
            }
            (Some(cluster), _) | (None, Some(&cluster)) => cluster,
            (None, None) => {
                return Err(TransportError::Credentials(
                    "the CA certificate names no cluster, and no cluster id was given".to_owned(),
                ));
            }
        };
        Ok(Self {
            cluster,
            identity: None,
            ca_pem: ca_pem.to_vec(),
            provider: provider(),
            roots,
            revoked: Revoked::default(),
            own: None,
        })
    }

    #[cfg_attr(not(feature = "server"), allow(dead_code, reason = "only a listener calls it"))]
    pub(crate) fn server_config(&self, http1_only: bool) -> Option<Arc<ServerConfig>> {
        self.own.as_ref().map(|own| Arc::clone(if http1_only { &own.http1 } else { &own.server }))
    }

    #[cfg(feature = "server")]
    pub(crate) fn certified_key(&self) -> Option<Arc<CertifiedKey>> {
        let own = self.own.as_ref()?;
        CertifiedKey::from_der(own.chain.clone(), own.key.clone_key(), &self.provider).ok().map(Arc::new)
    }

    /// A configuration that accepts only the server meant, and shows our certificate if we have one.
    pub(crate) fn client_config(
        &self,
        expect: &Expect,
        alpn: &[&[u8]],
    ) -> Result<ClientConfig, TransportError> {
        let verifier = ServerIdentityVerifier::new(
            Arc::clone(&self.roots),
            Arc::clone(&self.provider),
            self.cluster,
            expect.clone(),
            self.revoked.clone(),
        );
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|e| credentials("TLS", e))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.own {
            Some(own) => builder
                .with_client_auth_cert(own.chain.clone(), own.key.clone_key())
                .map_err(|e| credentials("certificate", e))?,
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        config.resumption = rustls::client::Resumption::disabled();
        // Identities are in the URI; host names are not looked at, so none is sent.
        config.enable_sni = false;
        Ok(config)
    }
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TransportError> {
    let pem = dfs_types::pem::certificates(pem).map_err(|e| credentials("certificate", e))?;
    let chain: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|e| credentials("certificate", e))?;
    if chain.is_empty() {
        return Err(TransportError::Credentials("no certificate in the file".to_owned()));
    }
    // rustls looks only at a chain's first certificate, and would send the others as they are.
    if let Some(index) = chain.iter().position(|der| x509_parser::parse_x509_certificate(der).is_err()) {
        let why = format!("number {} in the file is damaged: copy it again from its source", index + 1);
        return Err(credentials("certificate", why));
    }
    Ok(chain)
}

pub(crate) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, TransportError> {
    let pem = dfs_types::pem::private_key(pem).map_err(|e| credentials("key", e))?;
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| credentials("key", e))
}

fn roots(ca_pem: &[u8]) -> Result<(Arc<RootCertStore>, Vec<ClusterId>), TransportError> {
    let chain = certificates(ca_pem)?;
    let mut store = RootCertStore::empty();
    for certificate in &chain {
        store.add(certificate.clone()).map_err(|e| credentials("CA certificate", e))?;
    }
    Ok((Arc::new(store), clusters_of_authorities(&chain)))
}

/// The clusters that authorities' own certificates name; those of other makers name none.
pub(crate) fn clusters_of_authorities(chain: &[CertificateDer<'_>]) -> Vec<ClusterId> {
    chain.iter().flat_map(uris).filter_map(|uri| authority_cluster(&uri)).collect()
}

/// The server a certificate speaks for: exactly one `dfs://` URI, well formed, or nothing.
pub(crate) fn identity_of(certificate: &CertificateDer<'_>) -> Option<Identity> {
    let mut ours = uris(certificate).into_iter().filter(|uri| uri.starts_with("dfs:"));
    let (first, second) = (ours.next()?, ours.next());
    if second.is_some() { None } else { first.parse().ok() }
}

fn names_issuer(issued: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    match (x509_parser::parse_x509_certificate(issued), x509_parser::parse_x509_certificate(issuer)) {
        (Ok((_, issued)), Ok((_, issuer))) => issued.issuer().as_raw() == issuer.subject().as_raw(),
        _ => false,
    }
}

fn uris(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else {
        return Vec::new();
    };
    let Ok(Some(names)) = parsed.subject_alternative_name() else {
        return Vec::new();
    };
    let uri = |name: &GeneralName<'_>| match name {
        GeneralName::URI(text) => Some((*text).to_owned()),
        _ => None,
    };
    names.value.general_names.iter().filter_map(uri).collect()
}
