//! A request before it is signed.

use bytes::Bytes;
use http::Method;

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
    /// Otherwise it asks for `identity`.
    pub accepts_gzip: bool,
}

impl S3Call<'_> {
    /// `GetObject`, rather than a listing or an object's tags.
    pub(super) fn reads_object(&self) -> bool {
        self.method == Method::GET
            && !self.key.is_empty()
            && self.query.iter().all(|(name, _)| matches!(*name, "versionId" | "partNumber"))
    }
}
