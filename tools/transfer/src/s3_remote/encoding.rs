//! Reads an object as it is stored, although servers unpack and compress responses.
//!
//! No one `Accept-Encoding` does that. Without gzip in it, Google Cloud Storage unpacks an object that has
//! `Content-Encoding: gzip`. With it, a web server in front of a store compresses the others. The object's size tells them apart.

use super::{S3Call, S3Client, S3Error, S3Response};

impl S3Client {
    /// `GetObject` or `HeadObject` for an object that is listed with `size` bytes. The caller still checks what arrives.
    pub async fn stored_object(&self, call: &S3Call<'_>, size: u64) -> Result<S3Response, S3Error> {
        let response = self.request(call).await?;
        if !may_be_unpacked(&response, size) {
            return Ok(response);
        }
        drop(response);
        let response = self.request(&S3Call { accepts_gzip: true, ..call.clone() }).await?;
        if !is_compressed_in_transit(&response, size) {
            return Ok(response);
        }
        drop(response);
        self.request(call).await
    }
}

fn may_be_unpacked(response: &S3Response, size: u64) -> bool {
    let is_packed = is_gzip(response, "content-encoding");
    let lost_encoding = !is_packed && is_gzip(response, "x-goog-stored-content-encoding");
    lost_encoding || response.length().map_or(!is_packed, |length| length != size)
}

/// Without a length, it shows if the web server marks the ETag as not being that of these bytes.
fn is_compressed_in_transit(response: &S3Response, size: u64) -> bool {
    let is_marked =
        response.header("etag").is_some_and(|etag| etag.starts_with("W/") || etag.ends_with("-gzip\""));
    is_gzip(response, "content-encoding") && response.length().map_or(is_marked, |length| length != size)
}

fn is_gzip(response: &S3Response, header: &str) -> bool {
    response.header(header).is_some_and(|value| value.to_ascii_lowercase().ends_with("gzip"))
}
