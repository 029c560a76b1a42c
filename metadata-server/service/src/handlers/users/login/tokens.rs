//! Access tokens: JWTs, signed with RS256 by a key of the cluster. Any member checks them with what it has in its state.
//!
//! A token says only which session it belongs to. What the user may do is looked up in the state for each call. The header
//! must be exactly the one that the cluster writes. So nothing in a header can choose another algorithm or key.
//!
//! Times are compared with the median of the members' wall clocks, which is in the state, and with cluster time. So the
//! clock of a single member changes no verdict.
//!
//! With `exp` alone, setting the clocks back would revive old tokens. The price of `cluster_exp` is a claim that is not
//! standard. A token still ends early if most wall clocks jump forward.
//!
//! `jsonwebtoken` uses aws-lc, which is in the tree anyway. It never sees the clock or chooses the key.

use dfs_proto::v1;
use dfs_types::limits::{ACCESS_TOKEN_MS, MAX_ACCESS_TOKEN_BYTES, TOKEN_LEEWAY_MS};
use dfs_types::{ClusterId, CredentialId, DfsError, ErrorCode, PrincipalId, SigningKeyId};
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation, decode, decode_header, encode};
use metadata_core::kv::KvRead;
use metadata_core::query;
use serde::{Deserialize, Serialize};

use super::signing_keys::SigningKey;

/// Who the tokens are for.
const AUDIENCE: &str = "distribute";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Claims {
    /// The id of the cluster.
    iss: String,
    aud: String,
    /// The id of the user.
    sub: String,
    /// The id of the session.
    sid: String,
    /// In seconds since 1970.
    iat: u64,
    exp: u64,
    /// The end in cluster time, in milliseconds. The token ends when one of the two clocks says so.
    cluster_exp: u64,
}

/// What a good token proves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shown {
    pub principal: PrincipalId,
    pub session: CredentialId,
}

/// Whether a credential has the form of an access token. API keys have no dots.
pub fn is_token(credential: &str) -> bool {
    credential.contains('.')
}

fn header(key: SigningKeyId) -> Header {
    Header { kid: Some(key.to_string()), ..Header::new(Algorithm::RS256) }
}

/// A token for this session, good from the present time of the state on.
pub fn sign(
    key: &SigningKey,
    cluster: ClusterId,
    shown: Shown,
    clock: &v1::ClockRow,
) -> Result<String, DfsError> {
    sign_for(AUDIENCE, key, cluster, shown, clock)
}

/// The same for any audience. The scenario `abuse` makes a token for another one, which must be refused.
pub fn sign_for(
    audience: &str,
    key: &SigningKey,
    cluster: ClusterId,
    shown: Shown,
    clock: &v1::ClockRow,
) -> Result<String, DfsError> {
    let claims = Claims {
        iss: cluster.to_string(),
        aud: audience.to_owned(),
        sub: shown.principal.to_string(),
        sid: shown.session.to_string(),
        iat: clock.unix_ms / 1000,
        exp: (clock.unix_ms + ACCESS_TOKEN_MS) / 1000,
        cluster_exp: clock.cluster_ms + ACCESS_TOKEN_MS,
    };
    encode(&header(key.id), &claims, &key.private)
        .map_err(|error| DfsError::new(ErrorCode::Internal, format!("signing a token: {error}")))
}

fn refused(why: &str) -> DfsError {
    DfsError::new(ErrorCode::Unauthenticated, why)
}

/// Checks a token with the keys and the clocks of this state.
///
/// # Errors
/// `unauthenticated`. The sentence says more than "not valid" only about tokens that the cluster has signed.
pub fn verify(kv: &dyn KvRead, cluster: ClusterId, text: &str) -> Result<Shown, DfsError> {
    let not_valid = || refused("the access token is not valid");
    if text.len() > MAX_ACCESS_TOKEN_BYTES {
        return Err(not_valid());
    }
    let found = decode_header(text).map_err(|_| not_valid())?;
    let id: SigningKeyId = found.kid.as_deref().unwrap_or_default().parse().map_err(|_| not_valid())?;
    if found != header(id) {
        return Err(not_valid());
    }
    let key = query::signing_key(kv, id)?.ok_or_else(not_valid)?;
    let mut rules = Validation::new(Algorithm::RS256);
    rules.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    rules.set_issuer(&[cluster]);
    rules.set_audience(&[AUDIENCE]);
    // The crate would compare with the clock of this machine.
    rules.validate_exp = false;
    let key = DecodingKey::from_rsa_raw_components(&key.modulus, &key.exponent);
    let claims = decode::<Claims>(text, &key, &rules).map_err(|_| not_valid())?.claims;
    check_time(&claims, &query::clock(kv)?)?;
    Ok(Shown {
        principal: claims.sub.parse().map_err(|_| not_valid())?,
        session: claims.sid.parse().map_err(|_| not_valid())?,
    })
}

fn check_time(claims: &Claims, clock: &v1::ClockRow) -> Result<(), DfsError> {
    let (now, leeway) = (clock.unix_ms / 1000, TOKEN_LEEWAY_MS / 1000);
    if now > claims.exp + leeway || clock.cluster_ms > claims.cluster_exp + TOKEN_LEEWAY_MS {
        return Err(refused("the access token has expired: renew the session"));
    }
    if claims.iat > now + leeway {
        return Err(refused("the access token was issued in the future: the clocks of the servers disagree"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_clock_ends_a_token_and_the_leeway_is_bounded() {
        let claims = Claims {
            iss: String::new(),
            aud: String::new(),
            sub: String::new(),
            sid: String::new(),
            iat: 1_000_000,
            exp: 1_000_900,
            cluster_exp: 900_000,
        };
        let good = |unix: u64, cluster_ms: u64| {
            let clock = v1::ClockRow { unix_ms: unix * 1000, cluster_ms, ..Default::default() };
            check_time(&claims, &clock).is_ok()
        };
        let leeway = TOKEN_LEEWAY_MS / 1000;
        assert!(good(1_000_000, 0) && good(1_000_900 + leeway, 0) && good(1_000_000 - leeway, 0));
        assert!(!good(1_000_901 + leeway, 0), "expired");
        assert!(!good(1_000_000 - leeway - 1, 0), "issued in the future");
        assert!(good(1_000_000, 900_000 + TOKEN_LEEWAY_MS));
        assert!(!good(1_000_000, 900_001 + TOKEN_LEEWAY_MS), "expired by cluster time");
        assert!(!good(1_003_600, 0) && !good(996_400, 0), "an hour off");
    }
}
