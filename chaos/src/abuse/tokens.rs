//! Access tokens that are forged, have ended, or are meant for something else. Beside each of them stands the same request with
//! a good token.
//!
//! Some must be signed by the cluster itself, or the signature alone would be the reason to refuse them. So the scenario takes
//! the key from the disk of a metadata server.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use dfs_client::v1;
use dfs_types::limits::{ACCESS_TOKEN_MS, TOKEN_LEEWAY_MS};
use dfs_types::{ClusterId, OsEntropy};
use ipfs_format::sha256;
use metadata_core::query;
use metadata_server_service::handlers::users::login::signing_keys::{self, SigningKey};
use metadata_server_service::handlers::users::login::tokens::{Shown, sign, sign_for, verify};
use metadata_server_service::keyring::Keyring;
use serde_json::{Value, json};

use super::Case;
use super::ask::Ask;
use super::world::{OK, PASSWORD, Who, World, text};
use crate::stopped_state::open_state;

const HOUR_MS: u64 = 3_600_000;
const PATIENCE: Duration = Duration::from_secs(60);
const UNKNOWN: &[u16] = &[401];

pub async fn cases(world: &World<'_>) -> Result<Vec<Case>> {
    let user = world.user_with_password().await?;
    let session = world.done(Who::Nobody, &Ask::login(&user, PASSWORD)).await?;
    let (access, refresh) = (text(&session, "access_token")?, text(&session, "refresh_token")?);

    world.cluster.stop_process(&world.gate)?;
    let forger = Forger::read(world, &access)?;
    world.cluster.start_process(&world.gate)?;
    world.cluster.all_ready(PATIENCE)?;

    // It is made like the others, so these are not refused because of a mistake in making them.
    let good = forger.issued_at(forger.clock.unix_ms)?;
    let mut forged = forger.tokens(&good)?;
    forged.push((5, refresh.clone()));
    let mut cases = Vec::new();
    for (row, token) in forged {
        let make = Ask::json("POST /buckets", &json!({"name": world.name()}));
        let showing = |token: &str| make.clone().with("authorization", &format!("Bearer {token}"));
        cases.push(pair(row, showing(&token), showing(&good)));
    }
    let renew = |token: &str| Ask::json("POST /token", &json!({"refresh_token": token}));
    cases.push(pair(5, renew(&access), renew(&refresh)));
    Ok(cases)
}

fn pair(row: u8, bad: Ask, good: Ask) -> Case {
    Case { row, ask: bad, refused: vec![(Who::Nobody, UNKNOWN)], done: vec![(Who::Nobody, good, OK)] }
}

/// All that is needed to make tokens for one session.
struct Forger {
    cluster: ClusterId,
    shown: Shown,
    clock: v1::ClockRow,
    key: SigningKey,
    modulus: Vec<u8>,
    /// Another key with the id of the cluster's.
    own_key: SigningKey,
    own_modulus: Vec<u8>,
}

impl Forger {
    /// The gate must be stopped. `token` is a good one of the session.
    fn read(world: &World<'_>, token: &str) -> Result<Self> {
        let cluster = world.cluster.config()?.cluster_id;
        let keyring = Keyring::load(&world.cluster.data_dir().join("master.key"), Arc::new(OsEntropy))?;
        let state = open_state(&world.cluster.process(&world.gate)?.data_dir)?;
        let (id, row) = query::signing_keys(&state)?.pop().context("the state has no key for tokens")?;
        let made = signing_keys::generate(&keyring, id)?;
        let own_row = v1::SigningKeyRow {
            wrapped_secret: made.wrapped_secret,
            sealed_private_key: made.sealed_private_key,
            ..Default::default()
        };
        Ok(Self {
            cluster,
            shown: verify(&state, cluster, token)?,
            clock: query::clock(&state)?,
            key: signing_keys::open(&keyring, id, &row)?,
            modulus: row.modulus.to_vec(),
            own_key: signing_keys::open(&keyring, id, &own_row)?,
            own_modulus: made.modulus.to_vec(),
        })
    }

    fn issued_at(&self, unix_ms: u64) -> Result<String> {
        Ok(sign(&self.key, self.cluster, self.shown, &v1::ClockRow { unix_ms, ..self.clock })?)
    }

    /// Tokens that must be refused, each with its row of the table.
    fn tokens(&self, good: &str) -> Result<Vec<(u8, String)>> {
        let (signed, signature) = good.rsplit_once('.').context("a token has three parts")?;
        let (_, claims) = signed.split_once('.').context("a token has three parts")?;
        let unsigned = |field: &str, value: Value| {
            let mut header = json!({"typ": "JWT", "alg": "RS256", "kid": self.key.id.to_string()});
            header[field] = value;
            format!("{}.{claims}", base64url(header.to_string().as_bytes()))
        };

        let mut tokens = vec![(1, format!("{signed}."))];
        for algorithm in ["none", "None", "nOnE"] {
            tokens.push((1, format!("{}.", unsigned("alg", json!(algorithm)))));
        }

        // The public key as PKCS#1 has it.
        let der = [&b"\x30\x82\x01\x0a\x02\x82\x01\x01\0"[..], &self.modulus[..], &b"\x02\x03\x01\0\x01"[..]]
            .concat();
        let pem = pem(&der);
        for secret in [der, format!("{pem}\n").into_bytes(), format!(" {pem}").into_bytes(), pem.into_bytes()]
        {
            let start = unsigned("alg", json!("HS256"));
            tokens.push((2, format!("{start}.{}", base64url(&hmac(&secret, start.as_bytes())))));
        }

        tokens.push((3, sign(&self.own_key, self.cluster, self.shown, &self.clock)?));
        for (field, value) in [
            ("kid", json!("../../etc/passwd")),
            ("kid", json!("a\0' OR 1=1 --")),
            ("jku", json!("https://evil.example/keys")),
            ("jwk", json!({"kty": "RSA", "n": base64url(&self.own_modulus), "e": "AQAB"})),
        ] {
            tokens.push((3, format!("{}.{signature}", unsigned(field, value))));
        }

        let now = self.clock.unix_ms;
        for issued in [now - ACCESS_TOKEN_MS - TOKEN_LEEWAY_MS - 1000, now - HOUR_MS, now + HOUR_MS] {
            tokens.push((4, self.issued_at(issued)?));
        }

        // One has a wrong `iss`, and the other a wrong `aud`.
        tokens.push((5, sign(&self.key, ClusterId([0xc2; 16]), self.shown, &self.clock)?));
        tokens.push((5, sign_for("another-service", &self.key, self.cluster, self.shown, &self.clock)?));
        Ok(tokens)
    }
}

/// Without padding, as the parts of a token are.
fn base64url(bytes: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let bits = group.iter().fold(0usize, |bits, byte| (bits << 8) | usize::from(*byte))
            << (8 * (3 - group.len()));
        text.extend((0..=group.len()).map(|place| char::from(DIGITS[(bits >> (18 - 6 * place)) & 63])));
    }
    text
}

/// A key of 2,048 bits has 270 bytes, which need no padding.
fn pem(der: &[u8]) -> String {
    let lines: Vec<String> =
        der.chunks(48).map(|line| base64url(line).replace('-', "+").replace('_', "/")).collect();
    format!("-----BEGIN RSA PUBLIC KEY-----\n{}\n-----END RSA PUBLIC KEY-----", lines.join("\n"))
}

/// The signature of HS256 (RFC 2104).
fn hmac(secret: &[u8], message: &[u8]) -> [u8; 32] {
    let mut key = if secret.len() > 64 { sha256(secret).to_vec() } else { secret.to_vec() };
    key.resize(64, 0);
    let hash = |pad: u8, rest: &[u8]| {
        let bytes: Vec<u8> = key.iter().map(|byte| byte ^ pad).chain(rest.iter().copied()).collect();
        sha256(&bytes)
    };
    hash(0x5c, &hash(0x36, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A token that is made wrongly would be refused too, and prove nothing. The numbers are those of RFC 4231, case 6.
    #[test]
    fn signatures_are_made_as_libraries_make_them() {
        let mac = hmac(&[0xaa; 131], b"Test Using Larger Than Block-Size Key - Hash Key First");
        assert_eq!(base64url(&mac), "YOQxWR7gtn8Niiaqy_W3f44LxiE3KMUUBUYEDw7jf1Q");
    }
}
