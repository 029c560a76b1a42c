//! A request whose caller is known, as the operations see it.

use std::sync::{Arc, OnceLock};

use admission::Permit;
use axum::body::Body;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dfs_client::v1::{Checksum, FileInfo};
use dfs_client::{Client, ErrorCode, FileRef};
use dfs_types::PrincipalId;
use dfs_types::ids::hex;
use dfs_types::limits::MAX_DOCUMENT_BYTES;
use http::header::CONTENT_LENGTH;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use s3_protocol::operation::{ABSENT_IF_EMPTY, COPY_SOURCE};
use s3_protocol::route::query_header;
use s3_protocol::xml::XmlError;

use super::address::Address;
use super::error::S3Error;
use super::route::Query;
use super::versions;
use super::xml::Element;
use crate::Gateway;
use crate::content::digests::{Digests, Wanted};
use crate::content::document;
use crate::content::store::Claims;
use crate::content::{checksums, conditions};
use crate::fault::Fault;
use crate::signed::{Caller, Incoming};
use crate::web::strangers::network;

pub struct Request {
    pub gateway: Arc<Gateway>,
    pub caller: Caller,
    pub head: Parts,
    pub address: Address,
    query: Query,
    /// Memory for what was made of a long document.
    pub memory: OnceLock<Arc<Permit>>,
}

impl Request {
    /// `query` is that of `head`, decoded. Headers that a presigned URL has in its query count as if they were sent.
    pub fn new(
        mut gateway: Arc<Gateway>,
        caller: Caller,
        mut head: Parts,
        mut address: Address,
        query: Query,
    ) -> Self {
        if caller.slashes.in_bucket {
            address.key = caller.slashes.key(&address.key).into_owned();
        }
        if caller.user == Some(PrincipalId::EVERYONE) && head.method == Method::PUT {
            gateway = Arc::new(Gateway {
                incoming: gateway.anonymous_incoming.clone(),
                ..Gateway::clone(&gateway)
            });
        }
        let is_query_signed = query.iter().any(|(name, _)| name == "X-Amz-Signature");
        let is_empty = head.method == Method::PUT
            && head.headers.get(CONTENT_LENGTH).is_some_and(|length| length == "0");
        // A write keeps an empty If-Match and fails, because it would replace what the caller wanted to check.
        let of_read = head.method.is_safe().then_some("if-match");
        for name in ABSENT_IF_EMPTY.into_iter().chain(of_read) {
            if head.headers.get_all(name).iter().all(HeaderValue::is_empty) {
                head.headers.remove(name);
            }
        }
        for (name, value) in &query {
            let header = query_header(name).filter(|name| counts_in_query(name.as_str(), value, is_empty));
            let header =
                header.filter(|name| !(value.is_empty() && ABSENT_IF_EMPTY.contains(&name.as_str())));
            // The body is then held to this length. Only the signer of a PUT can have meant that.
            let header = header
                .filter(|name| *name != CONTENT_LENGTH || (is_query_signed && head.method == Method::PUT));
            if let (Some(name), Ok(value)) = (header, HeaderValue::from_bytes(value.as_bytes())) {
                // Anybody with the URL can add such a header. Those of S3 itself must be signed.
                if is_query_signed && !name.as_str().starts_with("x-amz-") {
                    head.headers.remove(&name);
                }
                head.headers.entry(name).or_insert(value);
            }
        }
        Self { gateway, caller, head, address, query, memory: OnceLock::new() }
    }

    /// Acts for the caller.
    pub fn client(&self) -> &Client {
        &self.caller.client
    }

    /// For whom the memory of its body counts. A caller whose signature is not checked yet counts as anonymous.
    pub fn account(&self) -> PrincipalId {
        if self.is_strangers() {
            network(&self.head)
        } else {
            self.caller.user.unwrap_or(PrincipalId::EVERYONE)
        }
    }

    pub fn headers(&self) -> &HeaderMap {
        &self.head.headers
    }

    /// The value of a header, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The value of a name in the query.
    pub fn asked(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// A number in the query, or `default`. More than `most` means `most`.
    ///
    /// # Errors
    /// `InvalidArgument` if it is no number.
    pub fn number(&self, name: &str, default: u32, most: u32) -> Result<u32, S3Error> {
        let Some(text) = self.asked(name).filter(|text| !text.is_empty()) else { return Ok(default) };
        match text.parse::<i64>() {
            Ok(number @ 0..) => Ok(u32::try_from(number).unwrap_or(most).min(most)),
            _ => Err(S3Error::new("InvalidArgument", format!("{name} is not a number from 0 on: {text:?}"))),
        }
    }

    /// Where the object is, as the SDK writes it.
    pub fn path(&self) -> String {
        ["/", &self.address.bucket, "/", &self.address.key].concat()
    }

    /// The object, in the version that the request names.
    ///
    /// # Errors
    /// `InvalidArgument` if the version id is wrong.
    pub fn file(&self) -> Result<FileRef, S3Error> {
        Ok(versions::file(self.path(), versions::named(self.asked("versionId"))?))
    }

    /// Whether the request names a version, and does not just mean the current one.
    pub fn names_version(&self) -> bool {
        self.asked("versionId").is_some_and(|version| !version.is_empty())
    }

    /// What is known of the object.
    ///
    /// # Errors
    /// `NoSuchKey`, `NoSuchVersion`, `NoSuchBucket`, and `MethodNotAllowed` for a delete marker.
    pub async fn info(&self) -> Result<FileInfo, S3Error> {
        info(self.client(), self.file()?, self.names_version()).await
    }

    /// A body that is a document.
    ///
    /// # Errors
    /// `MalformedXML`, `BadDigest`, or what keeps it from being read.
    pub async fn document(&self, body: Body) -> Result<Element, S3Error> {
        parse(&self.whole(body, self.headers()).await?)
    }

    /// A body that is JSON.
    ///
    /// # Errors
    /// `MalformedPolicy`, `BadDigest`, or what keeps it from being read.
    pub async fn json(&self, body: Body) -> Result<String, S3Error> {
        let text = String::from_utf8(self.whole(body, self.headers()).await?.into());
        text.map_err(|_| S3Error::new("MalformedPolicy", "the body is not UTF-8"))
    }

    /// Whether somebody without a key has sent it.
    pub fn is_strangers(&self) -> bool {
        self.caller.user == Some(PrincipalId::EVERYONE)
    }

    /// A body that is a document or empty.
    ///
    /// # Errors
    /// As [`document`](Self::document).
    pub async fn optional_document(&self, body: Body) -> Result<Option<Element>, S3Error> {
        let bytes = self.whole(body, self.headers()).await?;
        if bytes.is_empty() { Ok(None) } else { parse(&bytes).map(Some) }
    }

    /// The body that completes a multipart upload. Checksums in the headers are those of the object, and not of this body.
    ///
    /// # Errors
    /// As [`document`](Self::document).
    pub async fn list_of_parts(&self, body: Body) -> Result<Element, S3Error> {
        let md5 = self.headers().iter().filter(|(name, _)| *name == "content-md5");
        let md5 = md5.map(|(name, value)| (name.clone(), value.clone())).collect();
        parse(&self.whole(body, &md5).await?)
    }

    /// A whole body, which must have the hash and the checksum that `described` names. With presigned URLs and with signatures
    /// of version 2, nothing else keeps somebody from sending another body.
    async fn whole(&self, body: Body, described: &HeaderMap) -> Result<Bytes, S3Error> {
        let claims = claims(described)?;
        let mut incoming = Incoming::signed(&self.caller, self.headers(), body)?;
        // It is known, because a request with a document needs more than one short call.
        let user = self.caller.user.unwrap_or_default();
        let document = document(user, &mut incoming).await?;
        if let Some(place) = document.place {
            let _ = self.memory.set(Arc::new(place));
        }
        let checksum = claims.checksum.as_ref().map(Checksum::kind);
        let mut digests = Digests::new(Wanted { md5: claims.md5.is_some(), checksum });
        digests.update(&document.bytes);
        claims.check(&digests.finish(), &incoming)?;
        Ok(document.bytes)
    }

    /// Adds what S3 says of the request in an error of this kind.
    pub fn described(&self, error: S3Error) -> S3Error {
        let asked = |name| self.asked(name).unwrap_or_default();
        match error.code() {
            "NoSuchBucket" if !self.headers().contains_key(COPY_SOURCE) => {
                error.with("BucketName", &self.address.bucket)
            }
            "NoSuchKey" if !self.headers().contains_key(COPY_SOURCE) => error.with("Key", &self.address.key),
            "NoSuchUpload" => error.with("UploadId", asked("uploadId")),
            "PreconditionFailed" => match conditions::failed(self.headers(), self.head.method.is_safe()) {
                Some(header) => error.with("Condition", header),
                None => error,
            },
            _ => error,
        }
    }

    /// Compares the owner of a bucket with the one that a header names, if it is there.
    ///
    /// # Errors
    /// `AccessDenied`.
    pub async fn check_owner(&self, header: &str, bucket: &str) -> Result<(), S3Error> {
        let Some(expected) = self.header(header) else { return Ok(()) };
        if hex(&Box::pin(self.client().bucket(bucket)).await?.owner) == expected {
            return Ok(());
        }
        Err(S3Error::new("AccessDenied", "the bucket does not belong to whom the request expects"))
    }
}

/// Some libraries write the checksum of an empty body into each URL, with its kind, whatever will be sent. Any other checksum
/// counts, and so does this one if the request puts an empty body.
fn counts_in_query(header: &str, value: &str, is_empty: bool) -> bool {
    let Some((kind, _)) = checksums::in_header(header) else {
        return header != "x-amz-sdk-checksum-algorithm";
    };
    let of_nothing = Digests::new(Wanted { md5: false, checksum: Some(kind) }).finish().checksum;
    is_empty || of_nothing.is_none_or(|checksum| STANDARD.encode(checksum.value) != value)
}

/// What is known of an object. The cluster also shows deleted files to those who may see them, but to S3 clients they do not
/// exist. `names_version`: the caller names the version, so it may hear that this is a delete marker.
///
/// # Errors
/// As [`Request::info`].
pub async fn info(
    client: &Client,
    file: impl Into<FileRef>,
    names_version: bool,
) -> Result<FileInfo, S3Error> {
    match client.stat(file).await {
        Ok(info) if info.deleted => Err(versions::no_content(names_version, true)),
        Err(error) if error.code == ErrorCode::NotFound => Err(versions::no_content(names_version, false)),
        found => Ok(found?),
    }
}

/// What the headers say of the content.
///
/// # Errors
/// `InvalidDigest` for a hash that cannot be one, `BadDigest` for such a checksum, `InvalidRequest` for several, and
/// `NotImplemented` for one that nobody here can compute.
pub fn claims(headers: &HeaderMap) -> Result<Claims, S3Error> {
    Claims::of(headers).map_err(|fault| {
        let Fault::Malformed(text) = fault else { return fault.into() };
        let no_md5 = |value| STANDARD.decode(value).ok().is_none_or(|hash| hash.len() != 16);
        let kind = |name: &HeaderName| checksums::named(name.as_str().strip_prefix("x-amz-checksum-")?);
        let code = if headers.get("content-md5").is_some_and(no_md5) {
            "InvalidDigest"
        } else if headers.keys().filter_map(kind).count() > 1 {
            "InvalidRequest"
        } else {
            "BadDigest"
        };
        S3Error::new(code, text)
    })
}

fn parse(document: &[u8]) -> Result<Element, S3Error> {
    Element::read(document).map_err(|error| match error {
        XmlError::Malformed => S3Error::new("MalformedXML", "the body is not a document that S3 knows"),
        XmlError::TooLarge => Fault::TooLarge(MAX_DOCUMENT_BYTES as u64).into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_and_checksums_that_cannot_be_are_refused() {
        let code = |given: &[(&'static str, &'static str)]| {
            let header = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
            claims(&given.iter().map(header).collect()).err().map(|error| error.code())
        };
        let (crc, sha) =
            (("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-checksum-sha1", "AAAAAAAAAAAAAAAAAAAAAAAAAAA="));
        assert_eq!(code(&[("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")]), None);
        assert_eq!(code(&[("content-md5", "AWS HAHAHA")]), Some("InvalidDigest"));
        assert_eq!(code(&[("x-amz-checksum-mode", "ENABLED"), crc]), None);
        assert_eq!(code(&[crc, sha]), Some("InvalidRequest"));
        assert_eq!(code(&[("x-amz-checksum-xxhash3", "AAAA")]), Some("NotImplemented"));
    }
}
