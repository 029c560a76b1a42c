//! Decides whether a request gets a ticket, with a signature or without one.

use bytes::Bytes;
use chunk_format::oidc::TemporaryKey;
use chunk_format::s3_secret::open_secret_key;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_proto::v1::admit_request::Shown;
use dfs_types::ids::hex;
use dfs_types::{ClusterId, CredentialId, DfsError, ErrorCode, PrincipalId};
use metadata_core::authz::{EVERYONE, TicketScope, Viewer};
use metadata_core::kv::KvRead;
use metadata_core::query;
use s3_protocol::post_policy::{self, PostPolicy};
use s3_protocol::slashes::DroppedSlashes;
use s3_protocol::{S3Request, iam, scope, sigv2, sigv4};
use zeroize::Zeroizing;

use super::facts::{facts, source};
use super::temporary::{self, TemporarySession};
use super::tickets;
use crate::audit::refusals::{address_bytes, address_of};
use crate::keyring::Keyring;

/// A ticket that was just signed. For a request to STS, the answer has no ticket and the claims are empty.
pub struct Issued {
    pub answer: v1::AdmitResponse,
    /// What the ticket says, except when it ends. So this server need not verify its own signature.
    pub claims: v1::TicketClaims,
}

/// Why somebody gets no ticket.
pub enum NoTicket {
    Refused(AdmitRefusal),
    /// With a sentence for the person who has made the form or the session policy.
    Explained(AdmitRefusal, String),
    Failed(DfsError),
}

impl From<AdmitRefusal> for NoTicket {
    fn from(why: AdmitRefusal) -> Self {
        Self::Refused(why)
    }
}

impl From<DfsError> for NoTicket {
    fn from(error: DfsError) -> Self {
        Self::Failed(error)
    }
}

/// Empty if nothing is signed.
pub fn access_key(request: &v1::AdmitRequest) -> &str {
    match &request.shown {
        Some(Shown::V4(shown)) => &shown.access_key,
        Some(Shown::V2(shown)) => &shown.access_key,
        Some(Shown::Form(form)) => &form.access_key,
        Some(Shown::Unsigned(_)) | None => "",
    }
}

/// The secret as its user has it, and as it signs.
pub fn secret_of(
    keyring: &Keyring,
    key: &v1::CredentialRow,
    access_key: &str,
) -> Result<Zeroizing<String>, DfsError> {
    let id = CredentialId::from_slice(&key.credential_id)?;
    let secret = keyring.s3_secret(&id, &key.wrapped_secret)?;
    if let Some(temporary) = TemporaryKey::parse(access_key) {
        return Ok(temporary.secret_key(&secret));
    }
    let Some(pair) = &key.imported else { return Ok(Zeroizing::new(hex(secret.expose()))) };
    open_secret_key(&secret, &pair.access_key, &pair.sealed_secret_key).ok_or_else(|| {
        DfsError::new(dfs_types::ErrorCode::Internal, "the secret of an imported S3 key cannot be opened")
    })
}

/// Decides about a request that names this S3 key. The time comes first, because no key makes an old request good.
pub fn decide(
    kv: &dyn KvRead,
    keyring: &Keyring,
    cluster: ClusterId,
    key: &v1::CredentialRow,
    request: &v1::AdmitRequest,
) -> Result<Issued, NoTicket> {
    let session = TemporaryKey::parse(access_key(request))
        .map(|temporary| temporary::check(kv, keyring, key, &temporary, request))
        .transpose()?;
    let session = session.as_ref();
    if let Some(Shown::Form(form)) = &request.shown {
        return decide_form(kv, keyring, cluster, key, session, request, form);
    }
    if let Some(Shown::V4(shown)) = &request.shown
        && let Some(validity) = sigv4::read_sts(shown)
    {
        validity.check(now_ms(kv)?)?;
        return identify(kv, keyring, key, shown);
    }
    let (shown, host_bucket) = (&request.shown, request.host_bucket.as_str());
    let read = match shown {
        Some(Shown::V4(shown)) => sigv4::read(shown, host_bucket),
        Some(Shown::V2(shown)) => sigv2::read(shown, host_bucket),
        Some(Shown::Form(_) | Shown::Unsigned(_)) | None => None,
    };
    let (validity, signed) = read.ok_or(AdmitRefusal::Malformed)?;
    validity.check(now_ms(kv)?)?;
    let secret = secret_of(keyring, key, access_key(request))?;
    let is_signed = match shown {
        Some(Shown::V4(shown)) => keyring.sigv4_keys().is_signed(shown, &secret),
        Some(Shown::V2(shown)) => sigv2::is_signed(shown, &secret),
        Some(Shown::Form(_) | Shown::Unsigned(_)) | None => false,
    };
    if !is_signed {
        return Err(AdmitRefusal::WrongSignature.into());
    }
    ticket(kv, keyring, cluster, &user_of(kv, key)?, session, &signed, request)
}

/// For STS: says whose signature this is, and gives no ticket.
fn identify(
    kv: &dyn KvRead,
    keyring: &Keyring,
    key: &v1::CredentialRow,
    shown: &v1::SignatureV4,
) -> Result<Issued, NoTicket> {
    if !sigv4::is_signed_for_sts(shown, &secret_of(keyring, key, &shown.access_key)?) {
        return Err(AdmitRefusal::WrongSignature.into());
    }
    let viewer = user_of(kv, key)?;
    let answer = v1::AdmitResponse {
        principal_id: viewer.id().to_vec().into(),
        user: viewer.row().name.clone(),
        ..Default::default()
    };
    Ok(Issued { answer, claims: v1::TicketClaims::default() })
}

/// Decides about a form. Its fields are compared with the policy only after the signature was found good.
fn decide_form(
    kv: &dyn KvRead,
    keyring: &Keyring,
    cluster: ClusterId,
    key: &v1::CredentialRow,
    session: Option<&TemporarySession>,
    request: &v1::AdmitRequest,
    form: &v1::SignedForm,
) -> Result<Issued, NoTicket> {
    let policy = PostPolicy::read(form).map_err(|why| NoTicket::Explained(AdmitRefusal::BadPolicy, why))?;
    policy.validity.check(now_ms(kv)?)?;
    if !post_policy::is_signed(form, &secret_of(keyring, key, access_key(request))?) {
        return Err(AdmitRefusal::WrongSignature.into());
    }
    let lengths = policy.check(form).map_err(|why| NoTicket::Explained(AdmitRefusal::AgainstPolicy, why))?;
    let wanted = post_policy::request(form).ok_or(AdmitRefusal::Malformed)?;
    let mut issued = ticket(kv, keyring, cluster, &user_of(kv, key)?, session, &wanted, request)?;
    (issued.answer.least_bytes, issued.answer.most_bytes) = (lengths.least, lengths.most);
    Ok(issued)
}

fn now_ms(kv: &dyn KvRead) -> Result<u64, DfsError> {
    match query::clock(kv)?.unix_ms {
        0 => {
            let message = "the members of the cluster have not agreed on the time yet: try again";
            Err(DfsError::new(ErrorCode::Unavailable, message))
        }
        now_ms => Ok(now_ms),
    }
}

/// The user of this key, if that user may do anything now.
fn user_of(kv: &dyn KvRead, key: &v1::CredentialRow) -> Result<Viewer, NoTicket> {
    let (user, id) =
        (PrincipalId::from_slice(&key.principal_id)?, CredentialId::from_slice(&key.credential_id)?);
    Viewer::load(kv, user, id).map_err(|error| match error.code {
        ErrorCode::PermissionDenied => AdmitRefusal::Disabled.into(),
        ErrorCode::Unauthenticated => AdmitRefusal::UnknownKey.into(),
        _ => NoTicket::Failed(error),
    })
}

/// Decides about a request without a signature. What its caller may do is what everybody may do, and that is looked up when
/// the ticket is shown.
pub fn decide_unsigned(
    kv: &dyn KvRead,
    keyring: &Keyring,
    cluster: ClusterId,
    shown: &v1::Unsigned,
    request: &v1::AdmitRequest,
) -> Result<Issued, NoTicket> {
    let read = sigv4::canonical(&shown.request, &request.host_bucket);
    let read = read.ok_or(AdmitRefusal::Malformed)?;
    if !scope::allows_anonymous(&read) {
        return Err(AdmitRefusal::Unsigned.into());
    }
    let viewer = Viewer::load(kv, EVERYONE, CredentialId(EVERYONE.0)).map_err(|error| match error.code {
        // An administrator has forbidden it, or members of an older release are there.
        ErrorCode::PermissionDenied | ErrorCode::Unauthenticated => AdmitRefusal::Unsigned.into(),
        _ => NoTicket::Failed(error),
    })?;
    ticket(kv, keyring, cluster, &viewer, None, &read, request)
}

/// A ticket for what this caller asks for.
fn ticket(
    kv: &dyn KvRead,
    keyring: &Keyring,
    cluster: ClusterId,
    viewer: &Viewer,
    session: Option<&TemporarySession>,
    read: &S3Request,
    request: &v1::AdmitRequest,
) -> Result<Issued, NoTicket> {
    // All that follows judges the keys that will be used.
    let dropped = DroppedSlashes::of(read, |bucket| query::drops_slashes(kv, bucket))?;
    let read = &*dropped.applied_to(read);
    let mut scope = scope::scope(read).ok_or(AdmitRefusal::Malformed)?;
    if viewer.has_policies()
        && let Some(action) = read.operation().and_then(iam::ticket_action)
    {
        scope = TicketScope::from(scope).with_iam_action(action).to_wire();
    }
    let deniable = iam::deniable_actions(read, &request.subresources);
    if !deniable.is_empty() {
        scope = TicketScope::from(scope).with_deniable_actions(&deniable).to_wire();
    }
    let mut claims = v1::TicketClaims {
        principal_id: viewer.row().principal_id.clone(),
        credential_id: viewer.credential().to_vec().into(),
        scope: Some(scope),
        client_address: address_of(&request.client_address).map_or_else(Bytes::new, address_bytes),
        facts: Some(v1::RequestFacts {
            source: request.source.as_ref().map(source),
            ..facts(read, &request.referer).ok_or(AdmitRefusal::Malformed)?
        }),
        ..Default::default()
    };
    let mut life_ms = scope::life_ms(read);
    if let Some(session) = session {
        session.confine(kv, viewer, read, &deniable, &mut claims)?;
        life_ms = life_ms.min(session.longest_ticket_ms(read));
    }
    let answer = v1::AdmitResponse {
        ticket: tickets::sign(kv, keyring, cluster, &claims, life_ms)?,
        principal_id: claims.principal_id.clone(),
        drops_slashes: dropped.in_bucket,
        source_drops_slashes: dropped.in_source,
        user: viewer.row().name.clone(),
        ..Default::default()
    };
    Ok(Issued { answer, claims })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aws_lc_rs::hmac;
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use chunk_format::keys::Masters;
    use dfs_types::limits::{MAX_PRESIGNED_MS, SIGNATURE_LEEWAY_MS};
    use dfs_types::{OsEntropy, SigningKeyId};
    use metadata_core::kv::{MemoryKv, Space, WriteSet};
    use metadata_core::rows::credentials::Credentials;
    use metadata_core::rows::principals::Principals;
    use metadata_core::rows::signing_keys::SigningKeys;
    use metadata_core::rows::{self, Row, meta};

    use super::*;

    const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
    const ANN: PrincipalId = PrincipalId([0xa1; 16]);
    const KEY: CredentialId = CredentialId([0xa2; 16]);
    /// 2026-01-02T03:04:05Z
    const NOW_MS: u64 = 1_767_323_045_000;
    const NOW: &str = "20260102T030405Z";

    /// A state with the user ann and an S3 key of hers.
    struct World {
        kv: MemoryKv,
        keyring: Keyring,
        key: v1::CredentialRow,
    }

    impl World {
        fn new() -> Self {
            let masters = Masters::parse(&format!("1:{}\n", "3c".repeat(32))).unwrap();
            let keyring = Keyring::new(masters, Arc::new(OsEntropy));
            let key = v1::CredentialRow {
                credential_id: KEY.to_vec().into(),
                principal_id: ANN.to_vec().into(),
                kind: v1::CredentialKind::S3Key.into(),
                wrapped_secret: keyring.wrap_s3_secret(&KEY, &keyring.draw()).into(),
                ..Default::default()
            };
            let mut world = Self { kv: MemoryKv::new(), keyring, key };
            let id = SigningKeyId([0xab; 16]);
            let wrapped_secret = world.keyring.wrap_signing_secret(&id, &world.keyring.draw()).into();
            world.put::<SigningKeys>(&id, &v1::SigningKeyRow { wrapped_secret, ..Default::default() });
            world.put::<Credentials>(&KEY, &world.key.clone());
            world.put::<Principals>(&ANN, &ann(false));
            world.at(NOW_MS);
            world
        }

        fn put<R: Row>(&mut self, key: &R::Key, value: &R::Value) {
            let mut writes = WriteSet::default();
            writes.put(Space::State, rows::key_bytes::<R>(key), rows::encode(value));
            self.kv.apply(writes);
        }

        fn at(&mut self, unix_ms: u64) {
            self.put::<meta::Clock>(&meta::Field, &v1::ClockRow { unix_ms, ..Default::default() });
        }

        fn secret(&self) -> Zeroizing<String> {
            secret_of(&self.keyring, &self.key, "").unwrap()
        }

        fn decide(&self, shown: Shown) -> Result<v1::AdmitResponse, AdmitRefusal> {
            let request = v1::AdmitRequest {
                shown: Some(shown),
                client_address: vec![10, 0, 0, 1].into(),
                ..Default::default()
            };
            let issued = decide(&self.kv, &self.keyring, CLUSTER, &self.key, &request);
            issued.map(|issued| self.checked(issued)).map_err(|no| match no {
                NoTicket::Refused(why) | NoTicket::Explained(why, _) => why,
                NoTicket::Failed(error) => panic!("{error}"),
            })
        }

        /// A call that brings its signature along must get no more than one that shows the ticket.
        fn checked(&self, Issued { answer, claims }: Issued) -> v1::AdmitResponse {
            let verified = tickets::verify(&self.kv, &self.keyring, CLUSTER, &answer.ticket).unwrap();
            assert_eq!(claims, v1::TicketClaims { expires_ms: 0, expires_unix_ms: 0, ..verified });
            answer
        }

        /// A request that was signed at the time of [`NOW`].
        fn v4(&self, path: &str, query: &str) -> Shown {
            let request = format!("GET\n{path}\n{query}\nhost:here\n\nhost\nUNSIGNED-PAYLOAD");
            let mut shown = v1::SignatureV4 {
                time: NOW.into(),
                scope: format!("{}/us-east-1/s3/aws4_request", &NOW[..8]),
                request: request.into(),
                ..Default::default()
            };
            let signature = sigv4::signature(&shown, &self.secret()).unwrap();
            shown.signature = signature.as_ref().to_vec().into();
            Shown::V4(shown)
        }

        fn v2(&self, date: &str) -> Shown {
            let text = format!("GET\n\n\n{date}\n/photos/a");
            let mut shown = v1::SignatureV2 { text: text.into(), ..Default::default() };
            shown.signature = sigv2::signature(&shown, &self.secret()).as_ref().to_vec().into();
            Shown::V2(shown)
        }
    }

    fn ann(disabled: bool) -> v1::PrincipalRow {
        let (principal_id, name) = (ANN.to_vec().into(), "ann".to_owned());
        v1::PrincipalRow { principal_id, name, disabled, role: v1::Role::User.into(), ..Default::default() }
    }

    #[test]
    fn what_was_signed_gets_a_ticket_for_it() {
        let world = World::new();
        for shown in [world.v4("/photos/a", ""), world.v2("Fri, 02 Jan 2026 03:04:05 GMT")] {
            let answer = world.decide(shown).unwrap();
            assert_eq!((answer.user.as_str(), answer.principal_id.as_ref()), ("ann", &ANN.0[..]));
            let claims = tickets::verify(&world.kv, &world.keyring, CLUSTER, &answer.ticket).unwrap();
            let places = claims.scope.unwrap().places;
            assert_eq!((places.len(), places[0].bucket.as_str(), places[0].key.as_str()), (1, "photos", "a"));
            assert_eq!(claims.client_address.as_ref(), [10, 0, 0, 1]);
            assert_eq!(claims.credential_id.as_ref(), KEY.as_bytes());
        }
    }

    #[test]
    fn temporary_credentials_end_when_either_clock_says_so() {
        let mut world = World::new();
        let key =
            TemporaryKey { identity: KEY, position: 0, expires_ms: 9, expires_unix_ms: NOW_MS + 9, nonce: 0 };
        let secret = world.keyring.s3_secret(&KEY, &world.key.wrapped_secret).unwrap();
        let query = format!("X-Amz-Expires=86400&X-Amz-Security-Token={}", key.session_token(&secret));
        let Shown::V4(mut shown) = world.v4("/photos/a", &query) else { unreachable!() };
        shown.access_key = key.access_key();
        shown.signature =
            sigv4::signature(&shown, &key.secret_key(&secret)).unwrap().as_ref().to_vec().into();
        let refusals = [(8, NOW_MS + 8), (9, NOW_MS), (0, NOW_MS + 9)].map(|(cluster_ms, unix_ms)| {
            world.put::<meta::Clock>(
                &meta::Field,
                &v1::ClockRow { cluster_ms, unix_ms, ..Default::default() },
            );
            world.decide(Shown::V4(shown.clone())).err()
        });
        assert_eq!(refusals, [None, Some(AdmitRefusal::SessionExpired), Some(AdmitRefusal::SessionExpired)]);
    }

    /// Members of release 0.10 skip the field with the policy, and must then find nothing in the ticket.
    #[test]
    fn a_session_policy_cannot_be_lost_on_the_way() {
        let mut world = World::new();
        let key =
            TemporaryKey { identity: KEY, position: 0, expires_ms: 9, expires_unix_ms: NOW_MS + 9, nonce: 0 };
        let secret = world.keyring.s3_secret(&KEY, &world.key.wrapped_secret).unwrap();
        let text = r#"{"Statement": {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "*"}}"#;
        let policy = super::super::session_document::read(text).unwrap();
        let token = key.session_token_with(&secret, &temporary::claims(Some(&policy)).unwrap());
        let list = |world: &World, token: &str| {
            let Shown::V4(mut shown) = world.v4("/photos", &format!("X-Amz-Security-Token={token}")) else {
                unreachable!()
            };
            shown.access_key = key.access_key();
            shown.signature =
                sigv4::signature(&shown, &key.secret_key(&secret)).unwrap().as_ref().to_vec().into();
            world.decide(Shown::V4(shown))
        };
        let ticket = list(&world, &token).unwrap().ticket;
        let places =
            tickets::verify(&world.kv, &world.keyring, CLUSTER, &ticket).unwrap().scope.unwrap().places;
        assert_eq!(places[0].actions, 0);
        assert_eq!(places[0].session.clone().unwrap().policy, Some(policy));
        assert_eq!(list(&world, token.split_once('.').unwrap().0).err(), Some(AdmitRefusal::UnknownKey));
        let cluster = v1::ClusterRow { feature_level: 10, ..Default::default() };
        world.put::<meta::ClusterMeta>(&meta::Field, &cluster);
        assert_eq!(list(&world, &token).err(), Some(AdmitRefusal::UnknownKey));
    }

    #[test]
    fn version_2_needs_the_session_token_of_its_key() {
        let world = World::new();
        let key =
            TemporaryKey { identity: KEY, position: 0, expires_ms: 9, expires_unix_ms: NOW_MS + 9, nonce: 0 };
        let secret = world.keyring.s3_secret(&KEY, &world.key.wrapped_secret).unwrap();
        let header = |key: TemporaryKey| format!("x-amz-security-token:{}\n", key.session_token(&secret));
        let refusals = [header(key), header(TemporaryKey { nonce: 1, ..key }), String::new()].map(|header| {
            let text = format!("GET\n\n\n{}\n{header}/photos/a", NOW_MS / 1000 + 60);
            let mut shown =
                v1::SignatureV2 { access_key: key.access_key(), text: text.into(), ..Default::default() };
            shown.signature = sigv2::signature(&shown, &key.secret_key(&secret)).as_ref().to_vec().into();
            world.decide(Shown::V2(shown)).err()
        });
        assert_eq!(refusals, [None, Some(AdmitRefusal::UnknownKey), Some(AdmitRefusal::UnknownKey)]);
    }

    #[test]
    fn who_has_signed_nothing_is_a_stranger() {
        let mut world = World::new();
        let request =
            "PUT\n/photos/a\n\nhost:here\nx-amz-acl:public-read\n\nhost;x-amz-acl\nUNSIGNED-PAYLOAD";
        let shown = v1::Unsigned { request: request.into() };
        let decide = |world: &World| {
            let asked = v1::AdmitRequest::default();
            let answer = decide_unsigned(&world.kv, &world.keyring, CLUSTER, &shown, &asked);
            answer.map(|issued| world.checked(issued)).map_err(|no| match no {
                NoTicket::Refused(why) | NoTicket::Explained(why, _) => why,
                NoTicket::Failed(error) => panic!("{error}"),
            })
        };
        assert_eq!(decide(&world).err(), Some(AdmitRefusal::Unsigned), "members of release 0.4 are there");
        let cluster = v1::ClusterRow { feature_level: 5, ..Default::default() };
        world.put::<meta::ClusterMeta>(&meta::Field, &cluster);
        let answer = decide(&world).unwrap();
        assert_eq!(answer.principal_id.as_ref(), EVERYONE.as_bytes());
        let claims = tickets::verify(&world.kv, &world.keyring, CLUSTER, &answer.ticket).unwrap();
        assert_eq!(claims.facts.unwrap().headers[0].value, "public-read");
        let forbidden = v1::ClusterRow { strangers_forbidden: true, ..cluster };
        world.put::<meta::ClusterMeta>(&meta::Field, &forbidden);
        assert_eq!(decide(&world).err(), Some(AdmitRefusal::Unsigned));
    }

    #[test]
    fn a_form_gets_a_ticket_for_the_file_that_its_policy_allows() {
        let mut world = World::new();
        let secret = world.secret();
        let form = |key: &str, conditions: &str| {
            let policy =
                format!("{{\"expiration\": \"2026-01-02T04:04:05Z\", \"conditions\": [{conditions}]}}");
            let field = v1::FormField { name: "key".into(), value: key.into() };
            let policy = STANDARD.encode(policy);
            let hmac_key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
            Shown::Form(v1::SignedForm {
                signature: hmac::sign(&hmac_key, policy.as_bytes()).as_ref().to_vec().into(),
                policy: policy.into(),
                bucket: "photos".into(),
                fields: vec![field],
                ..Default::default()
            })
        };
        const CONDITIONS: &str = "{\"bucket\": \"photos\"}, [\"starts-with\", \"$key\", \"\"], \
                                  [\"content-length-range\", 1, 9]";
        let good = form("a", CONDITIONS);
        let answer = world.decide(good.clone()).unwrap();
        assert_eq!((answer.least_bytes, answer.most_bytes), (1, 9));
        let claims = tickets::verify(&world.kv, &world.keyring, CLUSTER, &answer.ticket).unwrap();
        let places = claims.scope.unwrap().places;
        assert_eq!((places.len(), places[0].bucket.as_str(), places[0].key.as_str()), (1, "photos", "a"));
        for (shown, why) in [
            (form("", CONDITIONS), AdmitRefusal::Malformed),
            (form("a", "{\"bucket\": \"photos\"}"), AdmitRefusal::AgainstPolicy),
            (form("a", "{}"), AdmitRefusal::BadPolicy),
        ] {
            assert_eq!(world.decide(shown).err(), Some(why));
        }
        let Shown::Form(signed) = good.clone() else { panic!("it is a form") };
        let forged = v1::SignedForm { signature: Bytes::new(), ..signed };
        assert_eq!(world.decide(Shown::Form(forged)).err(), Some(AdmitRefusal::WrongSignature));
        world.at(NOW_MS + 3_600_000);
        assert_eq!(world.decide(good).err(), Some(AdmitRefusal::Expired));
    }

    #[test]
    fn each_reason_for_a_refusal_is_reported() {
        let mut world = World::new();
        let good = world.v4("/photos/a", "");
        let Shown::V4(shown) = good.clone() else { panic!("it is of version 4") };
        let other = shown.request.iter().map(|byte| if *byte == b'a' { b'b' } else { *byte });
        let other = v1::SignatureV4 { request: other.collect::<Vec<u8>>().into(), ..shown };
        assert_eq!(world.decide(Shown::V4(other)).err(), Some(AdmitRefusal::WrongSignature));
        let two_operations = world.v4("/photos/a", "acl=&tagging=");
        assert_eq!(world.decide(two_operations).err(), Some(AdmitRefusal::Malformed));
        assert_eq!(world.decide(world.v4("photos", "")).err(), Some(AdmitRefusal::Malformed));

        world.put::<Principals>(&ANN, &ann(true));
        assert_eq!(world.decide(good.clone()).err(), Some(AdmitRefusal::Disabled));
        world.put::<Principals>(&ANN, &ann(false));
        let expired = v1::CredentialRow { expires_unix_ms: NOW_MS, ..world.key.clone() };
        world.put::<Credentials>(&KEY, &expired);
        assert_eq!(world.decide(good.clone()).err(), Some(AdmitRefusal::UnknownKey));
        // It belongs to somebody else now, as if it had been revoked here.
        let foreign = v1::CredentialRow { principal_id: KEY.to_vec().into(), ..world.key.clone() };
        world.put::<Credentials>(&KEY, &foreign);
        assert_eq!(world.decide(good).err(), Some(AdmitRefusal::UnknownKey));
    }

    #[test]
    fn old_requests_and_urls_are_refused() {
        let mut world = World::new();
        let request = world.v4("/photos/a", "");
        let url = world.v4("/photos/a", "X-Amz-Expires=3600");
        let seconds = |ms: u64| (ms / 1000).to_string();
        let old_url = world.v2(&seconds(NOW_MS + 3_600_000));
        let mut after = |ms: u64, shown: &Shown| {
            world.at(NOW_MS + ms);
            world.decide(shown.clone()).err()
        };
        assert_eq!(after(SIGNATURE_LEEWAY_MS - 1, &request), None);
        assert_eq!(after(SIGNATURE_LEEWAY_MS, &request), Some(AdmitRefusal::WrongTime));
        for url in [&url, &old_url] {
            assert_eq!(after(3_599_999, url), None);
            assert_eq!(after(3_600_000, url), Some(AdmitRefusal::Expired));
        }
        let world = World::new();
        for expires in ["0", "-7"] {
            let url = world.v4("/photos/a", &format!("X-Amz-Expires={expires}"));
            assert_eq!(world.decide(url).err(), Some(AdmitRefusal::Expired), "{expires}");
        }
        let long = world.v2(&seconds(NOW_MS + MAX_PRESIGNED_MS + 1000));
        assert_eq!(world.decide(long).err(), Some(AdmitRefusal::WrongTime));
    }
}
