//! What a caller says that its content is: an MD5 hash, or one of the checksums of S3, before the content or behind it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dfs_client::v1::Checksum;
use dfs_client::{CustomerKey, DfsError, ErrorCode};
use http::HeaderMap;

use super::checksums;
use super::digests::Found;
use crate::fault::Fault;
use crate::signed::Incoming;

const MD5: &str = "content-md5";
const CHECKSUM: &str = "x-amz-checksum-";
/// These begin like the headers of checksums, and are none.
const OTHERS: &[&str] = &["x-amz-checksum-algorithm", "x-amz-checksum-mode", "x-amz-checksum-type"];

/// What the caller says that the content is.
#[derive(Clone, Default, Debug)]
pub struct Claims {
    /// From `content-md5`.
    pub md5: Option<[u8; 16]>,
    /// A checksum to compute. Its value is empty if it comes behind the content, or if the caller only wants to know it.
    pub checksum: Option<Checksum>,
    /// The value of the checksum has to come behind the content.
    pub in_trailer: bool,
    /// The key with which the content is to be encrypted too.
    pub customer_key: Option<CustomerKey>,
}

impl Claims {
    /// What the headers of a request say.
    ///
    /// # Errors
    /// [`Fault::Malformed`] for a hash that cannot be one, and for more than one checksum. `unimplemented` for a checksum
    /// that we do not know, because nobody would compare it.
    pub fn of(headers: &HeaderMap) -> Result<Self, Fault> {
        let md5 = match headers.get(MD5) {
            Some(value) => Some(decode(MD5, value.as_bytes())?),
            None => None,
        };
        let mut checksums = Vec::new();
        for (name, value) in headers {
            let name = name.as_str();
            if name.starts_with(CHECKSUM) && !OTHERS.contains(&name) {
                checksums.push(checksum(name, Some(value.as_bytes()))?);
            }
        }
        let announced = headers.get_all("x-amz-trailer").iter().filter_map(|value| value.to_str().ok());
        let mut in_trailer = false;
        for name in announced.flat_map(|names| names.split(',')) {
            checksums.push(checksum(&name.trim().to_ascii_lowercase(), None)?);
            in_trailer = true;
        }
        if checksums.len() > 1 {
            return Err(Fault::malformed("a request has at most one checksum"));
        }
        if let (true, Some(wanted)) = (checksums.is_empty(), headers.get("x-amz-sdk-checksum-algorithm")) {
            let wanted = wanted.to_str().unwrap_or_default().to_ascii_lowercase();
            checksums.push(checksum(&format!("{CHECKSUM}{wanted}"), None)?);
        }
        Ok(Self { md5, checksum: checksums.pop(), in_trailer, customer_key: None })
    }

    /// Compares what came with what the caller says. To be called when all of `incoming` was read.
    ///
    /// # Errors
    /// [`Fault::WrongContent`] with the name of the header that is not true.
    pub fn check(&self, found: &Found, incoming: &Incoming) -> Result<(), Fault> {
        if self.md5.is_some() && self.md5 != found.md5 {
            return Err(Fault::WrongContent(MD5));
        }
        let Some(said) = &self.checksum else { return Ok(()) };
        let Some(header) = checksums::header(said.kind()) else { return Ok(()) };
        let value = match incoming.trailer(header) {
            _ if !said.value.is_empty() => said.value.clone(),
            Some(text) => checksum(header, Some(text.as_bytes()))?.value,
            None if self.in_trailer => {
                return Err(Fault::malformed("the checksum that x-amz-trailer announces did not come"));
            }
            None => return Ok(()),
        };
        let is = found.checksum.as_ref().map(|checksum| &checksum.value);
        if is == Some(&value) { Ok(()) } else { Err(Fault::WrongContent(header)) }
    }
}

/// The checksum of this header, with its value if that is known already.
fn checksum(header: &str, value: Option<&[u8]>) -> Result<Checksum, Fault> {
    let Some((kind, bytes)) = checksums::in_header(header) else {
        let message = "this kind of checksum is not supported; CRC32, CRC32C, CRC64NVME, SHA1 and SHA256 are";
        return Err(DfsError::new(ErrorCode::Unimplemented, message).into());
    };
    let value = match value.map(|text| STANDARD.decode(text)) {
        Some(Ok(value)) if value.len() == bytes => Bytes::from(value),
        None => Bytes::new(),
        Some(_) => return Err(not_a_hash(header)),
    };
    Ok(Checksum { kind: kind.into(), value })
}

fn decode<const N: usize>(header: &str, text: &[u8]) -> Result<[u8; N], Fault> {
    let hash = STANDARD.decode(text).ok().and_then(|hash| hash.try_into().ok());
    hash.ok_or_else(|| not_a_hash(header))
}

fn not_a_hash(header: &str) -> Fault {
    Fault::malformed(format!("{header} is not a hash of this kind in base64"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::digests::{Digests, Wanted};
    use axum::body::Body;
    use dfs_client::v1::checksum::Kind;
    use http::HeaderValue;

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        let header = |&(name, value): &(&'static str, &str)| {
            (http::HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        all.iter().map(header).collect()
    }

    /// What storing "123456789" with these headers says.
    fn stored(all: &[(&'static str, &str)]) -> Result<Option<Checksum>, String> {
        let headers = headers(all);
        let claims = Claims::of(&headers).map_err(|fault| format!("{fault:?}"))?;
        let checksum = claims.checksum.as_ref().map(Checksum::kind);
        let mut digests = Digests::new(Wanted { md5: true, checksum });
        digests.update(b"123456789");
        let found = digests.finish();
        let incoming = Incoming::plain(&HeaderMap::new(), Body::empty()).unwrap();
        claims.check(&found, &incoming).map_err(|fault| format!("{fault:?}"))?;
        Ok(found.checksum)
    }

    #[test]
    fn content_is_what_the_headers_say_or_is_refused() {
        const GOOD: &str = "y/Q5Jg==";
        let md5 = "JfnnlDI7RTiF9RgfG2JNCw==";
        for (good, kind) in [
            (vec![], None),
            (vec![("content-md5", md5)], None),
            (vec![("x-amz-checksum-crc32", GOOD), ("content-md5", md5)], Some(Kind::Crc32)),
            (
                vec![("x-amz-checksum-crc32", GOOD), ("x-amz-sdk-checksum-algorithm", "CRC32")],
                Some(Kind::Crc32),
            ),
            (vec![("x-amz-sdk-checksum-algorithm", "SHA256")], Some(Kind::Sha256)),
            (vec![("x-amz-checksum-mode", "ENABLED"), ("x-amz-checksum-type", "FULL_OBJECT")], None),
        ] {
            let checksum = stored(&good).unwrap_or_else(|why| panic!("{good:?}: {why}"));
            assert_eq!(checksum.map(|checksum| checksum.kind()), kind, "{good:?}");
        }
        for (bad, why) in [
            (vec![("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")], "WrongContent(\"content-md5\")"),
            (vec![("x-amz-checksum-crc32", "AAAAAA==")], "WrongContent(\"x-amz-checksum-crc32\")"),
            (vec![("x-amz-checksum-crc32c", GOOD)], "WrongContent(\"x-amz-checksum-crc32c\")"),
            (vec![("content-md5", "abc")], "Malformed"),
            (vec![("x-amz-checksum-sha1", GOOD)], "Malformed"),
            (vec![("x-amz-checksum-crc32", GOOD), ("x-amz-checksum-sha1", GOOD)], "Malformed"),
            (vec![("x-amz-checksum-crc32", GOOD), ("x-amz-trailer", "x-amz-checksum-crc32")], "Malformed"),
            (vec![("x-amz-trailer", "x-amz-checksum-crc32")], "Malformed"),
            (vec![("x-amz-checksum-md6", GOOD)], "Unimplemented"),
            (vec![("x-amz-sdk-checksum-algorithm", "MD6")], "Unimplemented"),
        ] {
            let error = stored(&bad).expect_err("it is not what the headers say");
            assert!(error.contains(why), "{bad:?}: {error}");
        }
    }
}
