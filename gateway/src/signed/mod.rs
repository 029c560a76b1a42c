//! Who calls, and whether the body is what was signed.
//!
//! The gateway cannot check a signature, because it has no keys. It shows the metadata service what was signed, and gets a
//! ticket that is good for just that. For a request that nobody has signed it gets one too, with which it may do what
//! everybody may do.
//!
//! - [`s3_protocol::canonical`]: what was signed, in the words of SigV4 or SigV2.
//! - `one_call`: what was signed goes along with the call that does the work.
//! - [`form`]: forms of web pages, whose fields say who has signed them.
//! - [`body`]: the body is checked while it comes in. `frames` takes it out of aws-chunked, and `pieces` collects the
//!   signatures that are in there.

pub mod body;
pub mod form;
mod frames;
mod one_call;
mod pieces;

use std::net::{IpAddr, SocketAddr};

use axum::extract::ConnectInfo;
use bytes::Bytes;
use dfs_client::Client;
use dfs_client::v1::admit_request::Shown;
use dfs_client::v1::{AdmitRefusal, AdmitRequest, AdmitResponse, RequestSource, SignedForm, Unsigned};
use dfs_types::PrincipalId;
use http::Method;
use http::header::{REFERER, USER_AGENT};
use http::request::Parts;
use s3_protocol::canonical::{denied, not_signed, shown};
use s3_protocol::operation::COPY_SOURCE;
use s3_protocol::slashes::DroppedSlashes;
use server_kit::request_id;
use tokio::sync::OwnedSemaphorePermit;

pub use body::Incoming;
pub use form::Form;
pub use one_call::caller_of_one_call;
pub use s3_protocol::canonical::{BodySignature, Chain, text};

use crate::fault::Fault;
use crate::{Gateway, virtual_host};

/// The caller of one request, who has proved who it is. Or a stranger, who has the id [`PrincipalId::EVERYONE`].
pub struct Caller {
    /// Acts for the caller, and can do no more than what was signed.
    pub client: Client,
    /// None until the first call is answered, if what was signed goes along with that call.
    pub user: Option<PrincipalId>,
    /// What the caller has signed of the body.
    pub body: BodySignature,
    /// How the ticket reads the request's keys. Not known if what was signed goes along with the first call.
    pub slashes: DroppedSlashes,
    /// The place of a request that goes to the cluster before anybody has proved whose it is.
    _place: Option<OwnedSemaphorePermit>,
}

/// In the extensions of a PUT that came as a form.
#[derive(Clone, Copy)]
pub struct FormUpload;

/// Has the signature of a request to S3 checked. It stands in the header `authorization`, or in the query.
///
/// # Errors
/// [`Fault::Refused`] if it is not good, [`Fault::Cluster`] if there is none and strangers may do nothing here, or if nobody
/// can check it now.
pub async fn caller(gateway: &Gateway, head: &Parts) -> Result<Caller, Fault> {
    let (request, body) = question(gateway, head)?;
    Ok(admit(gateway, head, request, body).await?.0)
}

/// What the metadata service gets to see of a request.
pub(crate) fn question(gateway: &Gateway, head: &Parts) -> Result<(AdmitRequest, BodySignature), Fault> {
    let host_bucket =
        virtual_host::bucket(&head.uri, &head.headers, &gateway.behaviour.hosts)?.unwrap_or_default();
    let (shown, body) = shown(head, &host_bucket)?;
    let subresources = match shown {
        Shown::V2(_) => s3_protocol::iam::subresources(head.uri.query().unwrap_or_default()),
        _ => Vec::new(),
    };
    let request = AdmitRequest { host_bucket, subresources, ..showing(shown, head) };
    Ok((request, body))
}

/// The same for a form, whose policy was signed. The answer says how long the file may be.
///
/// # Errors
/// As [`caller`], and for what the policy does not allow.
pub async fn caller_of_form(
    gateway: &Gateway,
    head: &Parts,
    form: SignedForm,
) -> Result<(Caller, AdmitResponse), Fault> {
    admit(gateway, head, showing(Shown::Form(form), head), BodySignature::Nothing).await
}

fn showing(shown: Shown, head: &Parts) -> AdmitRequest {
    let referer = head.headers.get(REFERER).map(text).unwrap_or_default();
    let makes_events = head.method != Method::GET && head.method != Method::HEAD;
    let source = makes_events.then(|| RequestSource {
        form: head.extensions.get::<FormUpload>().is_some(),
        copy: head.headers.contains_key(COPY_SOURCE),
        user_agent: head.headers.get(USER_AGENT).map(text).unwrap_or_default(),
        request_id: request_id::current().map(|id| id.as_str().to_owned()).unwrap_or_default(),
        ..Default::default()
    });
    AdmitRequest {
        shown: Some(shown),
        client_address: client_address(head),
        referer,
        source,
        ..Default::default()
    }
}

async fn admit(
    gateway: &Gateway,
    head: &Parts,
    request: AdmitRequest,
    body: BodySignature,
) -> Result<(Caller, AdmitResponse), Fault> {
    let is_signed = is_signed(&request);
    if !is_signed {
        // All strangers together are served like one user. So they can ask only for so much at once.
        transport::serve_for(&head.extensions, PrincipalId::EVERYONE);
    }
    let answer = gateway.client.admit(request).await?;
    let user = Some(proven(head, &answer, is_signed)?);
    let slashes = DroppedSlashes { in_bucket: answer.drops_slashes, in_source: answer.source_drops_slashes };
    let client = gateway.client_for(head).acting_for(&answer.ticket)?;
    Ok((Caller { client, user, body, slashes, _place: None }, answer))
}

fn is_signed(request: &AdmitRequest) -> bool {
    !matches!(request.shown, Some(Shown::Unsigned(_)))
}

/// Whose request it is, as the metadata service has answered it.
fn proven(head: &Parts, answer: &AdmitResponse, is_signed: bool) -> Result<PrincipalId, Fault> {
    if answer.ticket.is_empty() {
        return Err(match answer.refusal() {
            AdmitRefusal::BadPolicy => Fault::malformed(&answer.why),
            AdmitRefusal::AgainstPolicy => denied(&answer.why).into(),
            refusal if is_signed => Fault::Refused(refusal),
            _ => not_signed().into(),
        });
    }
    let user = PrincipalId::from_slice(&answer.principal_id)?;
    if is_signed {
        // The connection is no stranger's any more, so its body may come in.
        transport::admit_user(&head.extensions, user);
    }
    Ok(user)
}

/// A client that can do with one file what everybody may do with it. `path` is encoded as in a URL. None: strangers may do
/// nothing in this cluster.
///
/// # Errors
/// [`Fault::Cluster`] if nobody can say it now.
pub async fn stranger(gateway: &Gateway, head: &Parts, path: &str) -> Result<Option<Client>, Fault> {
    transport::serve_for(&head.extensions, PrincipalId::EVERYONE);
    let request = format!("{}\n{path}\n\n\n\nUNSIGNED-PAYLOAD", head.method).into();
    let answer = gateway.client.admit(showing(Shown::Unsigned(Unsigned { request }), head)).await?;
    if answer.ticket.is_empty() {
        Ok(None)
    } else {
        Ok(Some(gateway.client_for(head).acting_for(&answer.ticket)?))
    }
}

/// The address of the client in 4 or 16 bytes, as the metadata service wants it.
pub fn client_address(head: &Parts) -> Bytes {
    match head.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip().to_canonical()) {
        Some(IpAddr::V4(address)) => Bytes::copy_from_slice(&address.octets()),
        Some(IpAddr::V6(address)) => Bytes::copy_from_slice(&address.octets()),
        None => Bytes::new(),
    }
}
