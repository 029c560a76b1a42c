//! POST of a form to a bucket: a web page uploads a file without a program that could sign a request. Somebody has signed a
//! policy beforehand, and the page shows it. The metadata service compares the fields of the form with it. A form without a
//! policy can do what everybody may do.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_client::v1::{EntityTag, FormField, SignedForm};
use dfs_types::ids::from_hex;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, LOCATION, REFERER, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use s3_protocol::Target;

use super::address::Address;
use super::error::S3Error;
use super::objects::{check_anonymous, write, written};
use super::request::Request;
use super::xml::{Element, Writer};
use super::{customer_key, refused, tagging};
use crate::fault::Fault;
use crate::signed::{Form, FormUpload, Incoming, caller, caller_of_form, form};
use crate::{Gateway, etag, percent};

/// Fields that stand for the header with the same name. So does each that begins with `x-amz-`.
const HEADERS: &[&str] = &[
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
];

/// Whether a request is such a form.
pub fn is_form(head: &Parts, address: &Address) -> bool {
    head.method == Method::POST
        && address.target() == Target::Bucket
        && head.uri.query().unwrap_or_default().is_empty()
        && form::is_form(&head.headers)
}

/// POST of a form.
pub async fn post(
    gateway: Arc<Gateway>,
    mut head: Parts,
    address: Address,
    body: Body,
) -> Result<Response, S3Error> {
    if head.headers.contains_key(AUTHORIZATION) {
        return Err(Fault::malformed("the request is signed in more than one way").into());
    }
    let length =
        head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    let form = Form::read(&head.headers, body).await?;
    let key = form.field("key").filter(|key| !key.is_empty());
    let key = key.ok_or_else(|| Fault::malformed("the form has no field with the name key"))?;
    let address = Address::new(address.bucket, key)?;
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    // Ports without TLS are for proxies that have it. The path of a virtual-hosted-style request has no bucket.
    let bucket_url = format!("https://{host}{}", head.uri.path().trim_end_matches('/'));
    // From here on it is a PUT of the object.
    let path = percent::encode(&format!("/{}/{}", address.bucket, address.key), false);
    head.uri = Uri::try_from(path).map_err(|_| Fault::malformed("the key cannot stand in a URL"))?;
    let kept = [REFERER, USER_AGENT].map(|name| head.headers.remove(&name).map(|value| (name, value)));
    (head.method, head.headers) = (Method::PUT, headers(&form)?);
    head.headers.extend(kept.into_iter().flatten());
    head.extensions.insert(FormUpload);
    let shown = signed(&form, &address.bucket)?;
    let (caller, least, most) = match shown {
        Some(shown) => {
            let (caller, allowed) = caller_of_form(&gateway, &head, shown).await?;
            (caller, allowed.least_bytes, allowed.most_bytes)
        }
        None => (caller(&gateway, &head).await?, 0, u64::MAX),
    };
    refused::check(&head.method, &head.headers)?;
    let request = Request::new(gateway, caller, head, address, Vec::new());
    // The file itself has no length, so it is read first however long the form is.
    check_anonymous(&request, length.filter(|length| *length <= dfs_client::Writer::SHORT_BYTES)).await?;
    let wanted = Wanted::of(&form, bucket_url);
    let file = Incoming::of_form(form, least, most);
    let done = write(&request, file).await?;
    let mut answer = written(&done);
    customer_key::confirm(request.headers(), answer.headers_mut());
    Ok(wanted.answer(&request.address, &done.etag, answer))
}

/// The signature of the form, in one of the two versions. None: the form is not signed.
fn signed(form: &Form, bucket: &str) -> Result<Option<SignedForm>, Fault> {
    let field = |name: &str| {
        form.field(name)
            .ok_or_else(|| Fault::malformed(format!("the form has no field with the name {name}")))
    };
    let of_signatures = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];
    if of_signatures.iter().all(|name| form.field(name).is_none()) {
        return Ok(None);
    }
    let (access_key, time, scope, signature) = if let Some(signature) = form.field("x-amz-signature") {
        let (access_key, scope) = field("x-amz-credential")?.split_once('/').unwrap_or_default();
        let signature = from_hex::<32>(signature).map(|signature| signature.to_vec());
        (access_key, field("x-amz-date")?, scope, signature)
    } else {
        (field("awsaccesskeyid")?, "", "", STANDARD.decode(field("signature")?).ok())
    };
    let fields =
        form.fields.iter().map(|(name, value)| FormField { name: name.clone(), value: value.clone() });
    Ok(Some(SignedForm {
        access_key: access_key.to_owned(),
        time: time.to_owned(),
        scope: scope.to_owned(),
        policy: field("policy")?.to_owned().into(),
        // A signature that cannot be read is treated as a wrong one.
        signature: signature.unwrap_or_default().into(),
        bucket: bucket.to_owned(),
        fields: fields.collect(),
    }))
}

/// The headers of a PUT that would do the same.
fn headers(form: &Form) -> Result<HeaderMap, S3Error> {
    let mut headers = HeaderMap::new();
    for (name, value) in &form.fields {
        let (name, value) = match name.as_str() {
            "acl" => ("x-amz-acl", value.clone()),
            "tagging" => {
                let document = Element::read(value.as_bytes()).map_err(|_| {
                    S3Error::new("MalformedXML", "the field tagging must be an XML document with tags")
                })?;
                ("x-amz-tagging", tagging::in_header(&document)?)
            }
            name if name.starts_with("x-amz-") || HEADERS.contains(&name) => (name, value.clone()),
            _ => continue,
        };
        let wrong = || Fault::malformed(format!("the field {name} has characters that a header cannot have"));
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| wrong())?;
        headers.insert(HeaderName::try_from(name).map_err(|_| wrong())?, value);
    }
    Ok(headers)
}

/// The answer that the page wants.
struct Wanted {
    /// The URL to which the browser goes afterwards.
    redirect: Option<String>,
    status: StatusCode,
    /// Where the browser has sent the form, without a trailing slash.
    bucket_url: String,
}

impl Wanted {
    fn of(form: &Form, bucket_url: String) -> Self {
        let redirect = form.field("success_action_redirect").or_else(|| form.field("redirect"));
        // S3 ignores what it cannot use.
        let redirect = redirect.filter(|url| {
            let url = url.parse::<Uri>().ok();
            url.is_some_and(|url| ["http", "https"].contains(&url.scheme_str().unwrap_or_default()))
        });
        Self {
            redirect: redirect.map(str::to_owned),
            status: match form.field("success_action_status") {
                Some("200") => StatusCode::OK,
                Some("201") => StatusCode::CREATED,
                _ => StatusCode::NO_CONTENT,
            },
            bucket_url,
        }
    }

    /// `answer` has the headers of an upload already.
    fn answer(&self, address: &Address, tag: &EntityTag, mut answer: Response) -> Response {
        let (bucket, key, tag) = (&address.bucket, &address.key, etag::quoted(tag));
        let encode = |text: &str| percent::encode(text, true);
        let (status, location) = match &self.redirect {
            Some(url) => {
                let sign = if url.contains('?') { '&' } else { '?' };
                let facts = format!("bucket={}&key={}&etag={}", encode(bucket), encode(key), encode(&tag));
                (StatusCode::SEE_OTHER, format!("{url}{sign}{facts}"))
            }
            None => (self.status, format!("{}/{}", self.bucket_url, percent::encode(key, false))),
        };
        if status == StatusCode::CREATED {
            let mut document = Writer::new();
            document.open("PostResponse");
            document.text("Location", &location);
            document.text("Bucket", bucket);
            document.text("Key", key);
            document.text("ETag", &tag);
            document.close("PostResponse");
            let mut described = document.into_response();
            described.headers_mut().extend(std::mem::take(answer.headers_mut()));
            answer = described;
        }
        *answer.status_mut() = status;
        if let Ok(location) = HeaderValue::from_str(&location) {
            answer.headers_mut().insert(LOCATION, location);
        }
        answer
    }
}
