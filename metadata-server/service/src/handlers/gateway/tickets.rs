//! Tickets. A gateway shows one with each call that it makes for somebody who has signed a request.
//!
//! A ticket says who that was, with which S3 key, and on what the request may act. It is signed with the secret of the
//! signing key in use, so any member checks it with what it has in its state. What the user may do is looked up for each
//! call, and a revoked key or a disabled user ends the ticket at once. Without the certificate of a gateway it is good for
//! nothing.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chunk_format::login::{open_ticket, sign_ticket};
use dfs_proto::v1;
use dfs_types::{ClusterId, CredentialId, DfsError, ErrorCode, PrincipalId, SigningKeyId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use prost::Message as _;

use crate::audit::refusals::address_of;
use crate::keyring::Keyring;
use crate::pipeline::{Call, Operations, Who};

/// No other credential begins with this.
const PREFIX: &str = "dfst_";
/// Enough for the id of the signing key, the expiry and the MAC.
const FRAMING_BYTES: usize = 80;

/// Whether a credential has the form of a ticket.
pub fn is_ticket(credential: &str) -> bool {
    credential.starts_with(PREFIX)
}

/// A ticket that says this, and is good for so long from the present time of the state on.
///
/// # Errors
/// `unavailable` while a new cluster has no signing key, or no time on which its members agree.
pub fn sign(
    kv: &dyn KvRead,
    keyring: &Keyring,
    cluster: ClusterId,
    claims: &v1::TicketClaims,
    life_ms: u64,
) -> Result<String, DfsError> {
    let clock = query::clock(kv)?;
    let key = query::signing_key_at(kv, clock.cluster_ms)?.filter(|_| clock.unix_ms > 0);
    let (id, row) = key.ok_or_else(|| {
        DfsError::new(ErrorCode::Unavailable, "the cluster is making its first signing key: try again")
    })?;
    let expiry = v1::TicketClaims {
        expires_ms: clock.cluster_ms + life_ms,
        expires_unix_ms: clock.unix_ms + life_ms,
        ..Default::default()
    };
    let mut ticket = Vec::with_capacity(claims.encoded_len() + FRAMING_BYTES);
    ticket.extend_from_slice(id.as_bytes());
    // Protobuf reads two messages in a row as one with the fields of both.
    for part in [claims, &expiry] {
        part.encode(&mut ticket).expect("a Vec grows");
    }
    sign_ticket(&keyring.signing_secret(&id, &row.wrapped_secret)?, &cluster, &mut ticket);
    let mut text = String::with_capacity(PREFIX.len() + ticket.len().div_ceil(3) * 4);
    text.push_str(PREFIX);
    URL_SAFE_NO_PAD.encode_string(ticket, &mut text);
    Ok(text)
}

/// What a ticket says, if it is one of this cluster and has not ended.
///
/// # Errors
/// `unauthenticated`.
pub fn verify(
    kv: &dyn KvRead,
    keyring: &Keyring,
    cluster: ClusterId,
    text: &str,
) -> Result<v1::TicketClaims, DfsError> {
    let refused = |why: &str| DfsError::new(ErrorCode::Unauthenticated, why);
    let not_valid = || refused("the ticket is not valid");
    let encoded = text.strip_prefix(PREFIX).ok_or_else(not_valid)?;
    let signed = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| not_valid())?;
    let id = SigningKeyId(*signed.first_chunk::<16>().ok_or_else(not_valid)?);
    let row = query::signing_key(kv, id)?.ok_or_else(not_valid)?;
    let secret = keyring.signing_secret(&id, &row.wrapped_secret)?;
    let ticket = open_ticket(&secret, &cluster, &signed).ok_or_else(not_valid)?;
    let claims = v1::TicketClaims::decode(&ticket[id.as_bytes().len()..]).map_err(|_| not_valid())?;
    let clock = query::clock(kv)?;
    if clock.cluster_ms > claims.expires_ms || clock.unix_ms > claims.expires_unix_ms {
        return Err(refused("the ticket has ended"));
    }
    Ok(claims)
}

/// The call of a gateway that shows a ticket.
pub fn call(operations: &Operations, text: &str, limit: Option<Duration>) -> Result<Call, DfsError> {
    let parts = &operations.parts;
    call_with(verify(&parts.consensus.local_view()?, &parts.keyring, parts.cluster, text)?, limit)
}

/// The call with a good ticket that says this. For the audit log it comes from the gateway's client.
pub(super) fn call_with(claims: v1::TicketClaims, limit: Option<Duration>) -> Result<Call, DfsError> {
    let principal = PrincipalId::from_slice(&claims.principal_id)?;
    let credential = CredentialId::from_slice(&claims.credential_id)?;
    let (by_link, client) = (claims.by_link, address_of(&claims.client_address));
    // Without a scope it would be good for everything. What a link gives is looked up with it.
    let scope = if by_link { None } else { Some(claims.scope.unwrap_or_default().into()) };
    let facts = v1::RequestFacts { address: claims.client_address, ..claims.facts.unwrap_or_default() };
    let call = Call::with_facts(Who::Principal(principal, credential), limit, facts);
    Ok(Call { from: client.or(call.from), scope, by_link, ..call })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chunk_format::keys::Masters;
    use dfs_types::OsEntropy;
    use dfs_types::limits::{MAX_BUCKET_NAME_BYTES, MAX_FACTS_BYTES, MAX_KEY_BYTES};
    use http::header::AUTHORIZATION;
    use http::{HeaderMap, HeaderValue};
    use metadata_core::kv::{MemoryKv, Space, WriteSet};
    use metadata_core::rows::{self, Row, meta, signing_keys::SigningKeys};
    use server_kit::credentials::bearer;

    use super::*;

    const CLUSTER: ClusterId = ClusterId([0xc1; 16]);

    fn put<R: Row>(kv: &mut MemoryKv, key: &R::Key, value: &R::Value) {
        let mut writes = WriteSet::default();
        writes.put(Space::State, rows::key_bytes::<R>(key), rows::encode(value));
        kv.apply(writes);
    }

    #[test]
    fn a_ticket_is_good_until_its_time_and_only_as_it_was_signed() {
        let masters = Masters::parse(&format!("1:{}\n", "3c".repeat(32))).unwrap();
        let keyring = Keyring::new(masters, Arc::new(OsEntropy));
        let (mut kv, id) = (MemoryKv::new(), SigningKeyId([0xab; 16]));
        let wrapped_secret = keyring.wrap_signing_secret(&id, &keyring.draw()).into();
        put::<SigningKeys>(&mut kv, &id, &v1::SigningKeyRow { wrapped_secret, ..Default::default() });
        let at =
            |ms: u64| v1::ClockRow { cluster_ms: ms, unix_ms: 1_800_000_000_000 + ms, ..Default::default() };
        put::<meta::Clock>(&mut kv, &meta::Field, &at(0));

        let place = v1::ScopePlace {
            bucket: "photos".into(),
            key: "a".into(),
            actions: 1,
            lifts_locks: true,
            ..Default::default()
        };
        let scope = Some(v1::Scope { places: vec![place] });
        let claims = v1::TicketClaims { scope: scope.clone(), ..Default::default() };
        let life_ms = 1000;
        let text = sign(&kv, &keyring, CLUSTER, &claims, life_ms).unwrap();
        assert!(is_ticket(&text));
        assert_eq!(verify(&kv, &keyring, CLUSTER, &text).unwrap().scope, scope);
        assert!(verify(&kv, &keyring, ClusterId([0xc2; 16]), &text).is_err());
        for place in PREFIX.len()..text.len() {
            let mut bad = text.clone().into_bytes();
            bad[place] = if bad[place] == b'A' { b'B' } else { b'A' };
            let bad = String::from_utf8(bad).unwrap();
            assert!(verify(&kv, &keyring, CLUSTER, &bad).is_err(), "character {place}");
        }
        put::<meta::Clock>(&mut kv, &meta::Field, &at(life_ms));
        assert!(verify(&kv, &keyring, CLUSTER, &text).is_ok());
        put::<meta::Clock>(&mut kv, &meta::Field, &at(life_ms + 1));
        assert!(verify(&kv, &keyring, CLUSTER, &text).is_err());

        // An object with a hundred people in its access list was refused, because its ticket was too long for a credential.
        let (bucket, key) = ("b".repeat(MAX_BUCKET_NAME_BYTES), "k".repeat(MAX_KEY_BYTES));
        let place = v1::ScopePlace { bucket, key, ..Default::default() };
        let (name, value) = ("x-amz-grant-read".to_owned(), "a".repeat(MAX_FACTS_BYTES));
        let headers = vec![v1::RequestHeader { name, value }];
        let claims = v1::TicketClaims {
            scope: Some(v1::Scope { places: vec![place.clone(), place] }),
            facts: Some(v1::RequestFacts { headers, ..Default::default() }),
            ..Default::default()
        };
        let longest = sign(&kv, &keyring, CLUSTER, &claims, life_ms).unwrap();
        let shown = HeaderValue::try_from(format!("Bearer {longest}")).unwrap();
        assert_eq!(bearer(&HeaderMap::from_iter([(AUTHORIZATION, shown)])).unwrap(), longest);
    }
}
