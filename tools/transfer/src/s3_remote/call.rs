//! A request before it is signed, and the content encodings that it accepts.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, ETAG};
use http::{HeaderMap, Method, StatusCode};

/// Google Cloud Storage unpacks an object with `Content-Encoding: gzip` unless the request accepts gzip. `identity` alone does
/// not stop it.
pub(super) const AS_STORED: &str = "gzip, identity";
pub(super) const UNCOMPRESSED: &str = "identity";

/// One request; by default a GET. Nothing in it is percent-encoded. It may be sent twice, so it must be idempotent.
#[derive(Clone, Default)]
pub struct S3Call<'a> {
    pub method: Method,
    /// Empty for `ListBuckets`.
    pub bucket: &'a str,
    /// Empty for a request to the bucket.
    pub key: &'a str,
    pub query: &'a [(&'a str, &'a str)],
    pub headers: &'a [(&'a str, &'a str)],
    pub body: Bytes,
}

impl S3Call<'_> {
    /// `GetObject` or `HeadObject`, rather than a listing or an object's tags.
    pub(super) fn reads_object(&self) -> bool {
        matches!(self.method, Method::GET | Method::HEAD)
            && !self.key.is_empty()
            && self.query.iter().all(|(name, _)| matches!(*name, "versionId" | "partNumber"))
    }
}

/// Whether the gzip of a response is the work of a web server in front of the store. That one cannot know the length in
/// advance, or marks the ETag as not being that of these bytes.
pub(super) fn is_compressed_in_transit(status: StatusCode, headers: &HeaderMap) -> bool {
    let is_gzip = |name: &str| headers.get(name).is_some_and(|value| value.as_bytes().ends_with(b"gzip"));
    let is_marked = |etag: &[u8]| etag.starts_with(b"W/") || etag.ends_with(b"-gzip\"");
    is_gzip(CONTENT_ENCODING.as_str())
        && !is_gzip("x-goog-stored-content-encoding")
        && (!status.is_success()
            || !headers.contains_key(CONTENT_LENGTH)
            || headers.get(ETAG).is_some_and(|etag| is_marked(etag.as_bytes())))
}
