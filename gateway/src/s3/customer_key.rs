//! SSE-C: the headers with which a client brings the key of an object. It is used for this request, and never stored.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_client::CustomerKey;
use dfs_client::customer_key::METADATA_NAME;
use dfs_types::{OsEntropy, Secret};
use http::HeaderMap;
use md5::{Digest as _, Md5};

use super::error::S3Error;

/// How the three headers begin, for the object itself and for the source of a copy.
const OF_OBJECT: &str = "x-amz-server-side-encryption-customer-";
const OF_SOURCE: &str = "x-amz-copy-source-server-side-encryption-customer-";
const ECHOED: [&str; 2] =
    ["x-amz-server-side-encryption-customer-algorithm", "x-amz-server-side-encryption-customer-key-md5"];

/// The key that a request brings, with the salt for a new object.
///
/// # Errors
/// `InvalidArgument` if one of the three headers is missing or wrong.
pub fn given(headers: &HeaderMap) -> Result<Option<CustomerKey>, S3Error> {
    read(headers, OF_OBJECT)
}

/// The same for an object or upload that exists, and has this metadata.
///
/// # Errors
/// `InvalidArgument`, also if it is not the key of that.
pub fn checked(
    headers: &HeaderMap,
    metadata: &HashMap<String, String>,
) -> Result<Option<CustomerKey>, S3Error> {
    Ok(CustomerKey::for_file(given(headers)?.as_ref(), metadata.get(METADATA_NAME))?)
}

/// The same for the source of a copy.
///
/// # Errors
/// As [`checked`].
pub fn of_source(
    headers: &HeaderMap,
    metadata: &HashMap<String, String>,
) -> Result<Option<CustomerKey>, S3Error> {
    Ok(CustomerKey::for_file(read(headers, OF_SOURCE)?.as_ref(), metadata.get(METADATA_NAME))?)
}

fn read(headers: &HeaderMap, prefix: &str) -> Result<Option<CustomerKey>, S3Error> {
    let header = |end: &str| {
        let found = headers.iter().find(|(name, _)| name.as_str().strip_prefix(prefix) == Some(end));
        found.map(|(_, value)| value.as_bytes())
    };
    let wrong = |why: &str| S3Error::new("InvalidArgument", format!("{prefix}{why}"));
    let (algorithm, key, hash) = (header("algorithm"), header("key"), header("key-md5"));
    if algorithm.or(key).or(hash).is_none() {
        return Ok(None);
    }
    if algorithm != Some(b"AES256") {
        return Err(wrong("algorithm must be AES256"));
    }
    let key = key.and_then(|key| Secret::<32>::from_slice(&STANDARD.decode(key).ok()?));
    let key = key.ok_or_else(|| wrong("key must be 32 bytes in base64"))?;
    if hash != Some(STANDARD.encode(Md5::digest(key.expose())).as_bytes()) {
        return Err(wrong("key-MD5 must be the MD5 hash of the key, in base64"));
    }
    Ok(Some(CustomerKey::new(key, &OsEntropy)))
}

/// Confirms in a response that the request's key was used.
pub fn confirm(request: &HeaderMap, answer: &mut HeaderMap) {
    for name in ECHOED {
        if let Some(value) = request.get(name) {
            answer.remove("x-amz-server-side-encryption");
            answer.insert(name, value.clone());
        }
    }
}
