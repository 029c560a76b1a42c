//! Who calls, and whether the body is what was signed.
//!
//! The gateway cannot check a signature, because it has no keys. It shows the metadata service what was signed, and gets a
//! ticket that is good for just that. For a request that nobody has signed it gets one too, with which it may do what
//! everybody may do.
//!
//! - `v4`, `v2`: what was signed, in the words of the two versions of AWS signatures.
//! - `one_call`: what was signed goes along with the call that does the work.
//! - [`form`]: forms of web pages, whose fields say who has signed them.
//! - [`body`]: the body is checked while it comes in. `frames` takes it out of aws-chunked, and `pieces` collects the
//!   signatures that are in there.

pub mod body;
pub mod form;
mod frames;
mod one_call;
mod pieces;
mod v2;
mod v4;

use std::net::{IpAddr, SocketAddr};

use axum::extract::ConnectInfo;
use bytes::Bytes;
use dfs_client::v1::admit_request::Shown;
use dfs_client::v1::{AdmitRefusal, AdmitRequest, AdmitResponse, SignedForm, Unsigned};
use dfs_client::{Client, DfsError, ErrorCode};
use dfs_types::PrincipalId;
use dfs_types::ids::from_hex;
use http::HeaderMap;
use http::header::{AUTHORIZATION, REFERER};
use http::request::Parts;
use tokio::sync::OwnedSemaphorePermit;

pub use body::Incoming;
pub use form::Form;
pub use one_call::caller_of_one_call;
pub use pieces::Chain;

use crate::fault::Fault;
use crate::{Gateway, percent, virtual_host};

/// The caller of one request, who has proved who it is. Or a stranger, who has the id [`PrincipalId::EVERYONE`].
pub struct Caller {
    /// Acts for the caller, and can do no more than what was signed.
    pub client: Client,
    /// None until the first call is answered, if what was signed goes along with that call.
    pub user: Option<PrincipalId>,
    /// What the caller has signed of the body.
    pub body: BodySignature,
    /// The place of a request that goes to the cluster before anybody has proved whose it is.
    _place: Option<OwnedSemaphorePermit>,
}

/// What a caller has signed of the body, as the header `x-amz-content-sha256` says it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BodySignature {
    /// Nothing: TLS has to do.
    Nothing,
    /// Its SHA-256 hash.
    Hash([u8; 32]),
    /// The body is aws-chunked. Each piece may be signed, and headers may stand behind the last one.
    Frames { signed: Option<Chain>, trailer: bool },
}

impl BodySignature {
    /// `chain`: how signatures of pieces would begin. Version 2 has none.
    fn read(text: &str, chain: Option<Chain>) -> Result<Self, Fault> {
        let unknown = || Fault::malformed("x-amz-content-sha256 is neither a hash nor another value of S3");
        let of_pieces = |trailer| match chain {
            Some(chain) => Ok(Self::Frames { signed: Some(chain), trailer }),
            None => Err(unknown()),
        };
        match text {
            "UNSIGNED-PAYLOAD" => Ok(Self::Nothing),
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => Ok(Self::Frames { signed: None, trailer: true }),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => of_pieces(false),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => of_pieces(true),
            hash => from_hex(hash).map(Self::Hash).ok_or_else(unknown),
        }
    }
}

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
fn question(gateway: &Gateway, head: &Parts) -> Result<(AdmitRequest, BodySignature), Fault> {
    let host_bucket =
        virtual_host::bucket(&head.uri, &head.headers, &gateway.behaviour.hosts)?.unwrap_or_default();
    let (shown, body) = shown(head, &host_bucket)?;
    let request = AdmitRequest { host_bucket, ..showing(shown, head) };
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
    AdmitRequest { shown: Some(shown), client_address: client_address(head), referer, ..Default::default() }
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
    Ok((
        Caller { client: gateway.client_for(head).acting_for(&answer.ticket)?, user, body, _place: None },
        answer,
    ))
}

fn is_signed(request: &AdmitRequest) -> bool {
    !matches!(request.shown, Some(Shown::Unsigned(_)))
}

/// Whose request it is, as the metadata service has answered it.
fn proven(head: &Parts, answer: &AdmitResponse, is_signed: bool) -> Result<PrincipalId, Fault> {
    if answer.ticket.is_empty() {
        return Err(match answer.refusal() {
            AdmitRefusal::BadPolicy => Fault::malformed(&answer.why),
            AdmitRefusal::AgainstPolicy => denied(&answer.why),
            refusal if is_signed => Fault::Refused(refusal),
            _ => not_signed(),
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

/// What the request shows. It must be signed in exactly one way or in none, because two could name two users.
fn shown(head: &Parts, host_bucket: &str) -> Result<(Shown, BodySignature), Fault> {
    let query = percent::query(head.uri.query().unwrap_or_default());
    let query = query.ok_or_else(|| Fault::malformed("the query cannot be decoded"))?;
    let in_query = |name: &str| query.iter().any(|(known, _)| known == name);
    let (url_v4, url_v2) = (in_query("X-Amz-Signature"), in_query("Signature"));
    let headers: Vec<_> = head.headers.get_all(AUTHORIZATION).iter().collect();
    match (headers.as_slice(), url_v4, url_v2) {
        ([], true, false) => v4::in_url(head, &query),
        ([], false, true) => v2::in_url(head, &query, host_bucket),
        ([], false, false) => v4::unsigned(head, &query),
        ([header], false, false) => {
            let text = header.to_str().unwrap_or_default();
            match text.split_once(' ') {
                Some(("AWS4-HMAC-SHA256", fields)) => v4::in_header(fields, head, &query),
                Some(("AWS", fields)) => v2::in_header(fields, head, &query, host_bucket),
                _ if text.is_empty() => Err(not_signed()),
                _ => Err(Fault::malformed("the header authorization is not one of S3")),
            }
        }
        _ => Err(Fault::malformed("the request is signed in more than one way")),
    }
}

/// The caller has not proved that it may do this, and no key would help.
fn denied(why: impl Into<String>) -> Fault {
    DfsError::new(ErrorCode::PermissionDenied, why).into()
}

fn not_signed() -> Fault {
    denied("this request is not signed")
}

fn malformed() -> Fault {
    Fault::malformed("the signature is incomplete, or has not the form of S3")
}

/// A header as text. Headers are bytes, and some clients mean those of ISO 8859-1.
pub fn text(value: &http::HeaderValue) -> String {
    let bytes = value.as_bytes();
    let text = std::str::from_utf8(bytes).map(str::to_owned);
    text.unwrap_or_else(|_| bytes.iter().map(|byte| char::from(*byte)).collect())
}

/// All values of a header, as both versions sign them: without the spaces around them, and joined by commas.
fn values(headers: &HeaderMap, name: &str, fold: impl Fn(&str) -> String) -> String {
    headers.get_all(name).iter().map(|value| fold(&text(value))).collect::<Vec<_>>().join(",")
}

/// The address of the client in 4 or 16 bytes, as the metadata service wants it.
pub fn client_address(head: &Parts) -> Bytes {
    match head.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0.ip().to_canonical()) {
        Some(IpAddr::V4(address)) => Bytes::copy_from_slice(&address.octets()),
        Some(IpAddr::V6(address)) => Bytes::copy_from_slice(&address.octets()),
        None => Bytes::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(target: &str, headers: &[(&str, &str)]) -> Parts {
        let request = http::Request::builder().uri(target);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn a_request_is_signed_in_exactly_one_way() {
        let v2 = ("authorization", "AWS DFS00:qgk2+6Sv9/oM7G3qLEjTH1a1l1g=");
        let date = ("date", "Fri, 02 Jan 2026 03:04:05 GMT");
        let url =
            "/photos/a?AWSAccessKeyId=DFS00&Expires=1175139620&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D";
        assert!(shown(&head("/photos/a", &[v2, date]), "").is_ok());
        assert!(shown(&head(url, &[]), "").is_ok());
        let unsigned: [&[(&str, &str)]; 3] =
            [&[("authorization", "")], &[v2], &[v2, ("x-amz-date", "yesterday")]];
        for headers in unsigned {
            let fault = shown(&head("/photos/a", headers), "").err().unwrap();
            let code = if let Fault::Cluster(error) = &fault { Some(error.code) } else { None };
            assert_eq!(code, Some(ErrorCode::PermissionDenied), "{headers:?} {fault:?}");
        }
        let wrong: [(&str, &[(&str, &str)]); 9] = [
            (url, &[v2, date]),
            ("/photos/a", &[v2, v2, date]),
            ("/photos/a?Signature=a&X-Amz-Signature=b", &[]),
            ("/photos/a?Signature=a", &[]),
            ("/photos/a?X-Amz-Signature=b", &[]),
            ("/photos/a?a=%zz", &[v2, date]),
            ("/photos/a", &[("authorization", "AWS HAHAHA"), date]),
            ("/photos/a", &[("authorization", "Bearer dfs_00"), date]),
            ("/photos/a", &[("authorization", "AWS4-HMAC-SHA256 Credential=a"), date]),
        ];
        for (target, headers) in wrong {
            let fault = shown(&head(target, headers), "").err().unwrap();
            assert!(matches!(fault, Fault::Malformed(_)), "{target} {headers:?} {fault:?}");
        }
    }

    #[test]
    fn what_nobody_has_signed_is_shown_in_the_same_form() {
        let headers =
            [("host", "here"), ("x-amz-acl", "public-read"), ("accept", "*/*"), ("if-match", "\"7\"")];
        let (shown, body) = shown(&head("/photos/a?x-id=PutObject", &headers), "").unwrap();
        let Shown::Unsigned(shown) = shown else { panic!("nobody has signed it") };
        let expected = "GET\n/photos/a\nx-id=PutObject\nhost:here\nif-match:\"7\"\nx-amz-acl:public-read\n\n\
                        host;if-match;x-amz-acl\nUNSIGNED-PAYLOAD";
        assert_eq!((shown.request.as_ref(), body), (expected.as_bytes(), BodySignature::Nothing));
    }

    #[test]
    fn each_form_of_a_body_is_known() {
        let chain =
            Chain { access_key: String::new(), time: String::new(), scope: String::new(), last: [7; 32] };
        let read = |text: &str| BodySignature::read(text, Some(chain.clone())).ok();
        assert_eq!(read("UNSIGNED-PAYLOAD"), Some(BodySignature::Nothing));
        assert_eq!(read(&"ab".repeat(32)), Some(BodySignature::Hash([0xab; 32])));
        for (text, signed, trailer) in [
            ("STREAMING-UNSIGNED-PAYLOAD-TRAILER", None, true),
            ("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", Some(chain.clone()), false),
            ("STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER", Some(chain.clone()), true),
        ] {
            assert_eq!(read(text), Some(BodySignature::Frames { signed, trailer }));
        }
        for bad in ["", "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD", "unsigned-payload"] {
            assert_eq!(read(bad), None, "{bad}");
        }
        assert!(BodySignature::read("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", None).is_err());
    }
}
