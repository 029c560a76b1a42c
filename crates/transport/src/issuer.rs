//! The issuing CA: the root signs it once, and the metadata service signs servers' certificates with it. So the root's key can
//! stay offline, and a stolen issuing key can be revoked without a new `ca.pem` for every client.

use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use aws_lc_rs::encoding::{AsBigEndian as _, AsDer as _, EcPrivateKeyBin, Pkcs8V1Der};
use dfs_types::ids::hex;
use dfs_types::{Clock, Fingerprint, Secret};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

use crate::ca::{Authority, server_params, set_validity};
use crate::certificate::Certificate;
use crate::error::{TransportError, credentials};
use crate::identity::Identity;
use crate::server_key::{PublicKey, ServerKey};
use crate::tls::certificates;

const SERVER_DAYS: u32 = 365;
/// Thirty days, and the one by which a certificate is dated back.
const RENEW_AFTER_MS: u64 = 31 * 86_400_000;

/// Holds its private key: no Debug, no Clone.
pub struct IssuingCa {
    cert_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl IssuingCa {
    /// A new one that is valid whenever the root is, and its private key.
    pub fn create(root: &Authority, clock: &dyn Clock) -> Result<(Self, Secret<32>), TransportError> {
        let drawn = PrivateKey::generate(&ECDH_P256).and_then(|key| key.as_be_bytes());
        let drawn: EcPrivateKeyBin<'_> = drawn.map_err(|e| credentials("issuing key", e))?;
        let secret = Secret::new(drawn.as_ref().try_into().map_err(|e| credentials("issuing key", e))?);
        let key = key_of(&secret)?.public();
        let mut params = issuer_params(&key);
        set_validity(&mut params, clock.unix_millis(), 0);
        let ChainSummary { begins_unix_ms, expires_unix_ms, .. } = ChainSummary::read(root.cert_pem())?;
        params.not_before =
            params.not_before.min((UNIX_EPOCH + Duration::from_millis(begins_unix_ms)).into());
        params.not_after = (UNIX_EPOCH + Duration::from_millis(expires_unix_ms)).into();
        Ok((Self::load(&root.certify(&params, &key)?, &secret)?, secret))
    }

    pub fn load(cert_pem: &str, secret: &Secret<32>) -> Result<Self, TransportError> {
        let key = key_of(secret)?;
        if ChainSummary::read(cert_pem)?.key != key.public() {
            return Err(credentials("issuing CA", "the key does not go with the certificate"));
        }
        Ok(Self { cert_pem: cert_pem.to_owned(), issuer: Issuer::new(issuer_params(&key.public()), key.0) })
    }

    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// A server's certificate for a year, followed by that of this CA.
    pub fn sign(
        &self,
        identity: &Identity,
        hosts: &[String],
        key: &PublicKey,
        now_ms: u64,
    ) -> Result<String, TransportError> {
        let mut params = server_params(identity, hosts)?;
        set_validity(&mut params, now_ms, SERVER_DAYS);
        let signed = params.signed_by(key, &self.issuer).map_err(|e| credentials("certificate", e))?;
        Ok(signed.pem() + &self.cert_pem)
    }
}

/// What the first certificate of a PEM file says. Nothing of it is verified.
#[derive(Clone, Copy, Debug)]
pub struct ChainSummary {
    pub key: PublicKey,
    /// Of the second certificate, if there is one.
    pub issuer: Option<Fingerprint>,
    pub length: usize,
    pub begins_unix_ms: u64,
    pub expires_unix_ms: u64,
    /// Whether it is a CA whose path length allows an issuing CA below it.
    pub allows_issuer: bool,
}

impl ChainSummary {
    pub fn read(pem: &str) -> Result<Self, TransportError> {
        let chain = certificates(pem.as_bytes())?;
        let (_, first) =
            x509_parser::parse_x509_certificate(&chain[0]).map_err(|e| credentials("certificate", e))?;
        let millis = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
        let constraints = first.basic_constraints().ok().flatten();
        Ok(Self {
            key: PublicKey::from_slice(&first.public_key().subject_public_key.data)?,
            issuer: chain.get(1).and_then(Certificate::of).map(|issuer| issuer.fingerprint),
            length: chain.len(),
            begins_unix_ms: millis(first.validity().not_before.timestamp()),
            expires_unix_ms: millis(first.validity().not_after.timestamp()),
            allows_issuer: constraints
                .is_some_and(|found| found.value.ca && found.value.path_len_constraint != Some(0)),
        })
    }

    pub fn is_issued_by(&self, fingerprint: &[u8]) -> bool {
        self.length == 2 && self.issuer.is_some_and(|issuer| issuer.0 == fingerprint)
    }

    /// After a month. Also if it begins in the future, because a wrong clock has dated it.
    pub fn is_due(&self, now_ms: u64) -> bool {
        now_ms.checked_sub(self.begins_unix_ms).is_none_or(|age| age >= RENEW_AFTER_MS)
    }
}

fn key_of(secret: &Secret<32>) -> Result<ServerKey, TransportError> {
    let key = PrivateKey::from_private_key(&ECDH_P256, secret.expose())
        .map_err(|e| credentials("issuing key", e))?;
    let der: Pkcs8V1Der<'_> = key.as_der().map_err(|e| credentials("issuing key", e))?;
    KeyPair::try_from(der.as_ref()).map(ServerKey).map_err(|e| credentials("issuing key", e))
}

fn issuer_params(key: &PublicKey) -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, format!("dfs issuer {}", hex(&key.fingerprint().0[..8])));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.use_authority_key_identifier_extension = true;
    params
}
