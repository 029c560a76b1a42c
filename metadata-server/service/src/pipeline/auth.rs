//! From an API key, an access token or a ticket to a principal.
//!
//! The key is looked up in the state that this server has applied. That is one quick lookup, so there is no cache, and
//! a revoked key stops working at once. If the key is not found, it may be newer than this state, and the leader is
//! asked. The leader is asked about few keys at a time, because anybody can invent keys. All refusals have the same
//! text.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};
use http::HeaderMap;
use metadata_core::authz::{self, AccessRequest};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::rights::Operation;
use server_kit::credentials::{ApiKey, bearer, equal};
use tokio::time::Instant;

use super::Operations;
use super::call::{Call, Who};
use super::methods::Method;
use crate::audit::origin;
use crate::audit::refusals::address_bytes;
use crate::handlers::gateway::{self, tickets};
use crate::handlers::users::login::{self, tokens};

/// The answer to another member that a credential is the first API key of a principal. Release 0.2 has no other
/// credentials, and says it in the same way. So members of both releases understand each other during an upgrade.
const FIRST_KEY: &[u8] = &[1];

/// What is stored of a key: its secret has 256 random bits, so one fast hash is enough.
pub fn key_hash(key: &ApiKey) -> [u8; 32] {
    *blake3::hash(key.secret.expose()).as_bytes()
}

/// The call of a client that sent this `authorization` header. `by_gateway`: the client has the certificate of a gateway.
/// Nobody else can use a ticket.
///
/// # Errors
/// `unauthenticated` for no key, a malformed one or one the cluster does not know. If the key is not known here:
/// `unavailable` if no leader can be asked, `overloaded` if it is being asked about too many already.
pub async fn authenticate(
    operations: &Operations,
    headers: &HeaderMap,
    by_gateway: bool,
    limit: Option<Duration>,
) -> Result<Call, DfsError> {
    let shown = bearer(headers)?;
    if tickets::is_ticket(shown) {
        if by_gateway {
            let mut call =
                tickets::call(operations, shown, limit).map_err(|error| operations.hand_over(error))?;
            // The read tickets of the console have no address.
            if call.facts.address.is_empty() {
                call.facts.address = client_of_gateway(headers);
            }
            return Ok(call);
        }
        return Err(DfsError::new(ErrorCode::Unauthenticated, "only a gateway can show a ticket"));
    }
    // Another server may be able to read what is damaged here.
    let found = by_credential(operations, shown, limit).await.map_err(|error| operations.hand_over(error));
    let mut call = found?.with_time(limit);
    if by_gateway {
        call.facts.address = client_of_gateway(headers);
    }
    Ok(call)
}

/// The address of a gateway's client, for policies. Empty unless the gateway names it: its own would meet a condition by chance.
fn client_of_gateway(headers: &HeaderMap) -> Bytes {
    origin::named_caller(headers).map(address_bytes).unwrap_or_default()
}

pub(crate) async fn by_credential(
    operations: &Operations,
    shown: &str,
    limit: Option<Duration>,
) -> Result<Call, DfsError> {
    if tokens::is_token(shown) {
        return by_session(operations, shown, limit).await;
    }
    let key = ApiKey::parse(shown)?;
    let hash = key_hash(&key);
    if let Some(owner) = owner(&operations.parts.consensus.local_view()?, key.id, &hash)? {
        return Ok(Call::new(Who::Principal(owner, key.id), limit));
    }
    let call = Call::new(Who::Principal(PrincipalId(key.id.0), key.id), limit);
    match ask_for_owner(operations, &call, Bytes::copy_from_slice(&hash)).await? {
        Some(owner) => Ok(Call { who: Who::Principal(owner, key.id), ..call }),
        None => Err(DfsError::new(ErrorCode::Unauthenticated, "the API key is not one of this cluster's")),
    }
}

/// The call of somebody who is logged in.
async fn by_session(operations: &Operations, token: &str, limit: Option<Duration>) -> Result<Call, DfsError> {
    let view = operations.parts.consensus.local_view()?;
    let shown = tokens::verify(&view, operations.parts.cluster, token)?;
    let who = Who::Principal(shown.principal, shown.session);
    if session_owner(&view, shown.session)? != Some(shown.principal) {
        // The session may be newer than this state.
        let question = Call::new(Who::Principal(PrincipalId(shown.session.0), shown.session), limit);
        if ask_for_owner(operations, &question, Bytes::new()).await? != Some(shown.principal) {
            return Err(DfsError::new(ErrorCode::Unauthenticated, "the session has ended: log in again"));
        }
    }
    Ok(Call::new(who, limit))
}

/// Whether the caller may do something that this server does by itself, according to the state that it has.
pub fn require_here(operations: &Operations, call: &Call, operation: Operation) -> Result<(), DfsError> {
    let Who::Principal(id, credential) = call.who else {
        return Err(DfsError::new(ErrorCode::PermissionDenied, "an API key is needed"));
    };
    let view = operations.parts.consensus.local_view()?;
    authz::require(&view, &call.viewer(&view, id, credential)?, AccessRequest::Operation(operation))
}

/// Asks the leader to whom a credential belongs that is not known here. Few such questions run at once.
pub(crate) async fn ask_for_owner(
    operations: &Operations,
    call: &Call,
    proof: Bytes,
) -> Result<Option<PrincipalId>, DfsError> {
    let _place = operations.parts.pipeline.key_questions.try_acquire().map_err(|_| {
        DfsError::new(ErrorCode::Overloaded, "this server is checking too many unknown API keys: retry later")
    })?;
    let Who::Principal(_, credential) = call.who else { return Ok(None) };
    let answer = operations.ask_leader(call, Method::Authenticate, proof).await?;
    Ok(owner_in_answer(credential, &answer))
}

fn owner_in_answer(credential: CredentialId, answer: &[u8]) -> Option<PrincipalId> {
    match answer {
        FIRST_KEY => Some(PrincipalId(credential.0)),
        answer => PrincipalId::from_slice(answer).ok(),
    }
}

fn owner_as_answer(credential: CredentialId, owner: Option<PrincipalId>) -> Bytes {
    match owner {
        Some(owner) if owner.0 == credential.0 => Bytes::from_static(FIRST_KEY),
        Some(owner) => owner.to_vec().into(),
        None => Bytes::new(),
    }
}

fn session_owner(kv: &dyn KvRead, id: CredentialId) -> Result<Option<PrincipalId>, DfsError> {
    match query::credential(kv, id)?.filter(|row| row.kind() == v1::CredentialKind::Session) {
        Some(row) => Ok(Some(PrincipalId::from_slice(&row.principal_id)?)),
        None => Ok(None),
    }
}

/// To whom the key with this id and hash belongs. The first key of a principal has the id of the principal.
fn owner(kv: &dyn KvRead, id: CredentialId, hash: &[u8; 32]) -> Result<Option<PrincipalId>, DfsError> {
    let first = query::principal(kv, PrincipalId(id.0))?;
    if first.is_some_and(|row| equal(&row.key_hash, hash)) {
        return Ok(Some(PrincipalId(id.0)));
    }
    // The hash of an invitation has another context, so nothing that is shown as an API key has it.
    let kinds = [v1::CredentialKind::ApiKey, v1::CredentialKind::Invitation];
    match query::credential(kv, id)? {
        Some(row) if kinds.contains(&row.kind()) && equal(&row.verifier, hash) => {
            Ok(Some(PrincipalId::from_slice(&row.principal_id)?))
        }
        _ => Ok(None),
    }
}

/// What the leader answers to another member or to itself, with a state that has everything that was acknowledged before.
///
/// `Authenticate`: to whom the credential `id` belongs. The payload is the hash of an API key, or nothing for a session,
/// whose token the member has checked. `FindPassword`: the password of the user who is named in the payload. `FindS3Key`:
/// the S3 key whose id is the payload. `AskPublished`: what a gateway asks about published files. `ReadIndex`: the
/// position of that state. `Enroll`: a call of the service `Enrollment`. `Federate`: verified claims. `MinioAdmin`: a command
/// of `mc admin`.
pub async fn answer(
    operations: &Operations,
    method: Method,
    id: &[u8],
    payload: &Bytes,
    deadline: Instant,
) -> Result<Bytes, DfsError> {
    if method == Method::MinioAdmin {
        // It takes its view when its turn has come.
        return Box::pin(operations.answer_minio_admin(payload, deadline)).await;
    }
    let view = operations.parts.consensus.read(deadline).await?;
    match method {
        Method::FindPassword => return login::find_password(&view, payload),
        Method::FindS3Key => return gateway::find_key(&view, payload),
        Method::AskPublished => return operations.answer_published(view, payload, deadline).await,
        Method::Enroll => return Box::pin(operations.answer_enrollment(view, payload, deadline)).await,
        Method::Federate => return Box::pin(operations.answer_federation(view, payload, deadline)).await,
        Method::ReadIndex => return operations.answer_read_index(&view, payload),
        _ => {}
    }
    let id = CredentialId::from_slice(id)?;
    let found = if payload.is_empty() {
        session_owner(&view, id)?
    } else {
        let hash = payload.as_ref().try_into();
        let hash =
            hash.map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "a key hash must be 32 bytes"))?;
        owner(&view, id, hash)?
    };
    Ok(owner_as_answer(id, found))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// During an upgrade a new API key was refused by every member that had not applied it yet, if the leader was of the
    /// other release.
    #[test]
    fn members_of_release_0_2_are_understood_and_understand() {
        let (first, further, ann) = (CredentialId([7; 16]), CredentialId([8; 16]), PrincipalId([7; 16]));
        // What a leader of release 0.2 answers: yes and no.
        assert_eq!((owner_in_answer(first, &[1]), owner_in_answer(first, &[0])), (Some(ann), None));
        // And what a member of release 0.2 takes for yes.
        assert_eq!(owner_as_answer(first, Some(ann)).as_ref(), [1]);
        for (credential, owner) in [(first, Some(ann)), (further, Some(ann)), (further, None)] {
            assert_eq!(owner_in_answer(credential, &owner_as_answer(credential, owner)), owner);
        }
    }
}
