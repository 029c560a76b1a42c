//! Verifies a provider's token. Keys come only from the issuer's JWKS: of the header, only `alg` and `kid` choose among them.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dfs_types::limits::TOKEN_LEEWAY_MS;
use dfs_types::{DfsError, ErrorCode};
use jsonwebtoken::{Algorithm, DecodingKey};
use metadata_core::apply::{RELEASE_0_9, require_level};
use metadata_core::query;
use serde_json::Value;

use super::provider::{Discovery, Provider};
use super::unauthenticated;
use crate::pipeline::Operations;

pub(super) const MAX_TOKEN_BYTES: usize = 16 * 1024;
/// A token without a `kid` is tried with so many keys.
const MAX_CANDIDATE_KEYS: usize = 8;

pub(super) fn rejected(why: &str) -> DfsError {
    unauthenticated(format!("the identity provider's token {why}"))
}

pub(super) struct UnverifiedToken<'a> {
    header: Value,
    claims: Value,
    algorithm: Algorithm,
    signed: &'a str,
    signature: &'a str,
}

/// Signature, issuer, audience and times are good.
pub(super) struct VerifiedToken {
    pub claims: Value,
    pub subject: String,
    pub issued_unix_ms: u64,
    pub expires_unix_ms: u64,
}

impl<'a> UnverifiedToken<'a> {
    pub fn parse(text: &'a str) -> Result<Self, DfsError> {
        if text.len() > MAX_TOKEN_BYTES {
            return Err(rejected("is longer than 16 KiB"));
        }
        let malformed = || rejected("is not a signed JWT");
        let object = |part: &str| {
            let json = URL_SAFE_NO_PAD.decode(part).map_err(|_| malformed())?;
            serde_json::from_slice(&json).ok().filter(Value::is_object).ok_or_else(malformed)
        };
        let (signed, signature) = text.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
        let (header, claims) = (object(header)?, object(claims)?);
        let algorithm = match header["alg"].as_str() {
            Some("RS256") => Algorithm::RS256,
            Some("PS256") => Algorithm::PS256,
            Some("ES256") => Algorithm::ES256,
            Some("EdDSA") => Algorithm::EdDSA,
            _ => return Err(rejected("has an algorithm other than RS256, PS256, ES256 or EdDSA")),
        };
        if header.get("crit").is_some() {
            return Err(rejected("has a critical extension"));
        }
        Ok(Self { header, claims, algorithm, signed, signature })
    }

    /// Only for choosing the provider.
    pub fn issuer(&self) -> &str {
        issuer_in(&self.claims)
    }

    fn is_signed_by(&self, discovery: &Discovery) -> bool {
        discovery.keys.iter().filter_map(|jwk| self.candidate(jwk)).take(MAX_CANDIDATE_KEYS).any(|key| {
            jsonwebtoken::crypto::verify(self.signature, self.signed.as_bytes(), &key, self.algorithm)
                .unwrap_or(false)
        })
    }

    fn candidate(&self, jwk: &Value) -> Option<DecodingKey> {
        let fits = self.header.get("kid").is_none_or(|kid| *kid == jwk["kid"])
            && jwk.get("alg").is_none_or(|algorithm| *algorithm == self.header["alg"])
            && jwk.get("use").is_none_or(|purpose| purpose == "sig");
        let part = |name: &str| jwk[name].as_str();
        match (self.algorithm, part("kty").filter(|_| fits)?, part("crv")) {
            (Algorithm::RS256 | Algorithm::PS256, "RSA", _) => {
                DecodingKey::from_rsa_components(part("n")?, part("e")?).ok()
            }
            (Algorithm::ES256, "EC", Some("P-256")) => {
                DecodingKey::from_ec_components(part("x")?, part("y")?).ok()
            }
            (Algorithm::EdDSA, "OKP", Some("Ed25519")) => DecodingKey::from_ed_components(part("x")?).ok(),
            _ => None,
        }
    }
}

/// Google documents two spellings of its issuer.
fn issuer_in(claims: &Value) -> &str {
    match claims["iss"].as_str().unwrap_or_default() {
        "accounts.google.com" => "https://accounts.google.com",
        issuer => issuer,
    }
}

/// A claim that is one string or a list of them.
pub(super) fn strings(claim: &Value) -> Vec<&str> {
    claim
        .as_array()
        .map_or(std::slice::from_ref(claim), Vec::as_slice)
        .iter()
        .filter_map(Value::as_str)
        .collect()
}

/// A claim in seconds, which may have a fraction.
pub(super) fn millis(claim: &Value) -> Option<u64> {
    claim.as_f64().map(|seconds| (seconds * 1000.0) as u64)
}

pub(super) fn check_expiry(expires_unix_ms: u64, now_ms: u64) -> Result<(), DfsError> {
    if now_ms.saturating_sub(TOKEN_LEEWAY_MS) < expires_unix_ms {
        Ok(())
    } else {
        Err(rejected("has expired"))
    }
}

fn check_claims(
    claims: Value,
    issuer: &Value,
    audiences: &[String],
    now_ms: u64,
) -> Result<VerifiedToken, DfsError> {
    if issuer.as_str() != Some(issuer_in(&claims)) {
        return Err(rejected("has another issuer"));
    }
    let named = strings(&claims["aud"]);
    if !audiences.iter().any(|ours| named.contains(&ours.as_str())) {
        return Err(rejected("is for another audience"));
    }
    if claims.get("events").is_some() {
        return Err(rejected("reports an event such as a logout, and proves no login"));
    }
    let subject = claims["sub"].as_str().filter(|subject| !subject.is_empty()).map(str::to_owned);
    let (Some(subject), Some(issued_unix_ms), Some(expires_unix_ms)) =
        (subject, millis(&claims["iat"]), millis(&claims["exp"]))
    else {
        return Err(rejected("lacks one of the claims sub, iat and exp"));
    };
    check_expiry(expires_unix_ms, now_ms)?;
    let not_before = claims.get("nbf").map_or(0, |claim| millis(claim).unwrap_or(u64::MAX));
    if issued_unix_ms.max(not_before) > now_ms + TOKEN_LEEWAY_MS {
        return Err(rejected("is not valid yet: compare the clocks of the provider and the cluster"));
    }
    Ok(VerifiedToken { claims, subject, issued_unix_ms, expires_unix_ms })
}

impl Operations {
    pub(super) async fn verify_token(
        &self,
        provider: &Arc<Provider>,
        token: UnverifiedToken<'_>,
        audiences: &[String],
    ) -> Result<VerifiedToken, DfsError> {
        let mut discovery = provider.discovery(self.now()).await?;
        if !token.is_signed_by(&discovery) {
            discovery = provider.refetch(self.now()).await?;
            if !token.is_signed_by(&discovery) {
                return Err(rejected("is not signed by a key of its issuer"));
            }
        }
        check_claims(token.claims, &discovery.document["issuer"], audiences, self.oidc_now_ms()?)
    }

    /// The median of the members' wall clocks, once the cluster is able to do single sign-on.
    pub(super) fn oidc_now_ms(&self) -> Result<u64, DfsError> {
        let view = self.parts.consensus.local_view()?;
        require_level(&view, RELEASE_0_9)?;
        match query::clock(&view)?.unix_ms {
            0 => Err(DfsError::new(ErrorCode::Unavailable, "the members have not agreed on the time yet")),
            now_ms => Ok(now_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_google_may_leave_out_the_scheme_of_its_issuer() {
        for (host, is_good) in [("accounts.google.com", true), ("id.example", false)] {
            let claims = json!({ "iss": host, "aud": "dfs", "sub": "ann", "iat": 1, "exp": 9 });
            let checked = check_claims(claims, &json!(format!("https://{host}")), &["dfs".to_owned()], 2_000);
            assert_eq!(checked.is_ok(), is_good, "{host}");
        }
    }
}
