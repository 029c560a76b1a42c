//! An authority for one cluster: makes its certificate once and issues one to each server.
//! All keys are ECDSA P-256. Somebody who has the authority's key can make certificates for servers of
//! the cluster, so keep it off the servers.

use std::net::IpAddr;
use std::time::{Duration, UNIX_EPOCH};

use dfs_types::{Clock, ClusterId, Entropy as _, OsEntropy};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use x509_parser::extensions::GeneralName;

use crate::error::{TransportError, credentials};
use crate::identity::{Identity, authority_uri};
use crate::server_key::{PublicKey, ServerKey, key_pair};
use crate::tls::{certificates, clusters_of_authorities};

const DAY: Duration = Duration::from_secs(24 * 3600);
const AUTHORITY_DAYS: u32 = 3650;
const SERVER_DAYS: u32 = 1825;
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The authority of one cluster. Holds its private key: no Debug, no Clone.
pub struct Authority {
    cluster: ClusterId,
    cert_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A server's certificate and private key, both PEM.
pub struct Issued {
    pub cert_pem: String,
    /// Secret: write it with mode 0600.
    pub key_pem: String,
}

impl Authority {
    /// A new authority, valid for ten years from a day before `clock`'s now.
    pub fn create(cluster: ClusterId, clock: &dyn Clock) -> Result<Self, TransportError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|e| credentials("CA key", e))?;
        let cert_pem = self_signed(cluster, &key, clock)?;
        Ok(Self { cluster, cert_pem, issuer: Issuer::new(authority_params(cluster)?, key) })
    }

    /// The authority kept as `cert_pem` and `key_pem`, as [`Authority::create`] made them.
    pub fn load(cert_pem: &str, key_pem: &str) -> Result<Self, TransportError> {
        let chain = certificates(cert_pem.as_bytes())?;
        let cluster = clusters_of_authorities(&chain)
            .first()
            .copied()
            .ok_or_else(|| TransportError::Credentials("the CA certificate names no cluster".to_owned()))?;
        let key = key_pair(key_pem, "CA key")?;
        Ok(Self {
            cluster,
            cert_pem: cert_pem.to_owned(),
            issuer: Issuer::new(authority_params(cluster)?, key),
        })
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Every process of the cluster and every client needs this to recognise its servers. Not secret.
    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// Secret: write it with mode 0600.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// A certificate for one server, valid for five years: for `localhost`, both loopback addresses
    /// and `names` (DNS names or IP addresses, without a port), so that curl accepts it too.
    pub fn issue(
        &self,
        identity: &Identity,
        names: &[String],
        clock: &dyn Clock,
    ) -> Result<Issued, TransportError> {
        let key = ServerKey::generate()?;
        Ok(Issued { cert_pem: self.sign(identity, names, &key.public(), clock)?, key_pem: key.pem() })
    }

    /// The same for a key that was made elsewhere.
    pub fn sign(
        &self,
        identity: &Identity,
        names: &[String],
        key: &PublicKey,
        clock: &dyn Clock,
    ) -> Result<String, TransportError> {
        if identity.cluster != self.cluster {
            return Err(TransportError::Credentials(format!(
                "this CA is for cluster {}, not {}",
                self.cluster, identity.cluster
            )));
        }
        let mut params = server_params(identity, names)?;
        set_validity(&mut params, clock.unix_millis(), SERVER_DAYS);
        self.certify(&params, key)
    }

    /// This CA's own certificate for another ten years. Key and subject stay, so all that it has signed stays valid.
    pub fn renewed_cert_pem(&self, clock: &dyn Clock) -> Result<String, TransportError> {
        self_signed(self.cluster, self.issuer.key(), clock)
    }

    /// The same, valid from 1970 until `end_unix_ms`: for a machine whose clock may be wrong.
    pub fn cert_pem_until(&self, end_unix_ms: u64) -> Result<String, TransportError> {
        let mut params = authority_params(self.cluster)?;
        set_validity(&mut params, end_unix_ms, 0);
        params.not_before = UNIX_EPOCH.into();
        Ok(params.self_signed(self.issuer.key()).map_err(|e| credentials("CA certificate", e))?.pem())
    }

    pub(crate) fn certify(
        &self,
        params: &CertificateParams,
        key: &PublicKey,
    ) -> Result<String, TransportError> {
        Ok(params.signed_by(key, &self.issuer).map_err(|e| credentials("certificate", e))?.pem())
    }
}

/// Stands in for `ca.pem` on a machine that knows only the root's public key. A trust anchor is a subject and a key, and its
/// own signature is never verified, so the usual verifier enforces the pin.
pub fn pinned_root(cluster: ClusterId, key: &PublicKey) -> Result<String, TransportError> {
    let signer = Issuer::new(authority_params(cluster)?, ServerKey::generate()?.0);
    Ok(authority_params(cluster)?
        .signed_by(key, &signer)
        .map_err(|e| credentials("CA certificate", e))?
        .pem())
}

/// Of all that `pem` holds, only the certificate that `key` has signed for itself; of several, the one that lasts longest.
///
/// Anybody can make a certificate for a root's public key, with another subject or end, so the signature is verified. Text
/// around it is dropped, because OpenSSL also trusts kinds of PEM sections that rustls skips.
pub fn root_of_key(pem: &str, key: &PublicKey) -> Option<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let roots = pem.split(BEGIN).skip(1).filter_map(|rest| {
        let (base64, _) = rest.split_once(END).filter(|(base64, _)| !base64.contains('-'))?;
        let section = dfs_types::pem::certificates(format!("{BEGIN}{base64}{END}").as_bytes()).ok()?;
        let der = certificates(section.as_bytes()).ok()?.pop()?;
        let (behind, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
        let is_root = behind.is_empty()
            && parsed.public_key().subject_public_key.data[..] == key.0[..]
            && key.has_signed(parsed.tbs_certificate.as_ref(), &parsed.signature_value.data);
        let end = parsed.validity().not_after.timestamp();
        is_root.then_some((end, section))
    });
    roots.max().map(|(_, section)| section)
}

fn self_signed(cluster: ClusterId, key: &KeyPair, clock: &dyn Clock) -> Result<String, TransportError> {
    let mut params = authority_params(cluster)?;
    set_validity(&mut params, clock.unix_millis(), AUTHORITY_DAYS);
    Ok(params.self_signed(key).map_err(|e| credentials("CA certificate", e))?.pem())
}

pub(crate) fn server_params(
    identity: &Identity,
    names: &[String],
) -> Result<CertificateParams, TransportError> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, format!("{} {}", identity.role, identity.id));
    params.subject_alt_names = alternative_names(identity, names)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// The `names` with which [`Authority::issue`] made this certificate, without those that every certificate has.
///
/// # Errors
/// If it is no certificate.
pub fn host_names(cert_pem: &[u8]) -> Result<Vec<String>, TransportError> {
    let chain = certificates(cert_pem)?;
    let (_, parsed) =
        x509_parser::parse_x509_certificate(&chain[0]).map_err(|e| credentials("certificate", e))?;
    let names = parsed.subject_alternative_name().map_err(|e| credentials("certificate", e))?;
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(text) => Some((*text).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    };
    let hosts = names.iter().flat_map(|names| &names.value.general_names).filter_map(host);
    Ok(hosts.filter(|host| !LOOPBACK.contains(&host.as_str())).collect())
}

/// Whether `ca_pem` has a root certificate that the chain names as an issuer. It compares names, and verifies nothing.
pub fn has_root_of(ca_pem: &[u8], chain_pem: &[u8]) -> bool {
    let subjects_and_issuers = |pem: &[u8]| -> Vec<_> {
        let all = certificates(pem).unwrap_or_default();
        let parsed = all.iter().filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
        parsed.map(|(_, one)| (one.subject().to_string(), one.issuer().to_string())).collect()
    };
    let chain = subjects_and_issuers(chain_pem);
    let mut roots = subjects_and_issuers(ca_pem).into_iter().filter(|(subject, issuer)| subject == issuer);
    roots.any(|(root, _)| chain.iter().any(|(_, issuer)| *issuer == root))
}

fn authority_params(cluster: ClusterId) -> Result<CertificateParams, TransportError> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, format!("dfs cluster {cluster}"));
    params.subject_alt_names = vec![uri(&authority_uri(cluster))?];
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn alternative_names(identity: &Identity, names: &[String]) -> Result<Vec<SanType>, TransportError> {
    let mut texts = LOOPBACK.map(str::to_owned).to_vec();
    for name in names {
        if !texts.contains(name) {
            texts.push(name.clone());
        }
    }
    let mut all = vec![uri(&identity.uri())?];
    for text in texts {
        all.push(match text.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(
                text.as_str().try_into().map_err(|e| credentials(&format!("name {text:?}"), e))?,
            ),
        });
    }
    Ok(all)
}

fn uri(text: &str) -> Result<SanType, TransportError> {
    Ok(SanType::URI(text.try_into().map_err(|e| credentials(&format!("URI {text:?}"), e))?))
}

/// From a day ago, so that a machine whose clock is a little behind accepts it, for `days`.
pub(crate) fn set_validity(params: &mut CertificateParams, now_ms: u64, days: u32) {
    let now = UNIX_EPOCH + Duration::from_millis(now_ms);
    // Verifiers refuse a date before 1970, which a machine without a clock would give.
    (params.not_before, params.not_after) = ((now - DAY).max(UNIX_EPOCH).into(), (now + DAY * days).into());
    // rcgen would derive it from the key, which a renewal keeps. RFC 5280 wants it unique.
    params.serial_number = Some(OsEntropy.array::<16>().to_vec().into());
}
