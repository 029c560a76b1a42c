//! AWS Signature Version 4. The client has signed the canonical request, which is made again here from what came.

use std::borrow::Cow;
use std::collections::BTreeSet;

use dfs_proto::v1::admit_request::Shown;
use dfs_proto::v1::{SignatureV4, Unsigned};
use dfs_types::ids::from_hex;
use dfs_types::percent;
use http::request::Parts;
use http::{HeaderMap, HeaderName};

use super::{BodySignature, Chain, SignatureError, denied, invalid, malformed, push_values};
use crate::dates;

pub(super) const BODY_HASH: &str = "x-amz-content-sha256";
/// Enough for the canonical request of most reads and writes, beside its path and query.
const USUAL_BYTES: usize = 512;

/// The parts of a signature, wherever they stand.
struct Given<'g> {
    /// ACCESS_KEY/DATE/REGION/s3/aws4_request
    credential: &'g str,
    time: Cow<'g, str>,
    /// Names of the signed headers, with semicolons between them.
    headers: &'g str,
    signature: &'g str,
    body: &'g str,
}

/// From `authorization: AWS4-HMAC-SHA256 Credential=.., SignedHeaders=.., Signature=..`
pub fn in_header(
    fields: &str,
    head: &Parts,
    query: &[(String, String)],
) -> Result<(Shown, BodySignature), SignatureError> {
    let field = |name: &str| {
        let mut fields = fields.split(',').filter_map(|field| field.trim().split_once('='));
        fields.find(|(known, _)| *known == name).map(|(_, value)| value).ok_or_else(malformed)
    };
    let body = head.headers.get(BODY_HASH).and_then(|value| value.to_str().ok());
    let given = Given {
        credential: field("Credential")?,
        time: time(&head.headers)?,
        headers: field("SignedHeaders")?,
        signature: field("Signature")?,
        body: body.ok_or_else(|| invalid(format!("the header {BODY_HASH} is missing")))?,
    };
    read(&given, head, query)
}

/// From the query of a URL that somebody else may use.
pub fn in_url(head: &Parts, query: &[(String, String)]) -> Result<(Shown, BodySignature), SignatureError> {
    let find = |name: &str| query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
    let field = |name: &str| find(name).ok_or_else(malformed);
    if field("X-Amz-Algorithm")? != "AWS4-HMAC-SHA256" {
        return Err(malformed());
    }
    let in_header = head.headers.get(BODY_HASH).and_then(|value| value.to_str().ok());
    let given = Given {
        credential: field("X-Amz-Credential")?,
        time: field("X-Amz-Date")?.into(),
        headers: field("X-Amz-SignedHeaders")?,
        signature: field("X-Amz-Signature")?,
        body: find("X-Amz-Content-Sha256").or(in_header).unwrap_or("UNSIGNED-PAYLOAD"),
    };
    read(&given, head, query)
}

/// A request that nobody has signed, written down in the same form. Its body has frames if it says how long it is without
/// them.
pub fn unsigned(head: &Parts, query: &[(String, String)]) -> Result<(Shown, BodySignature), SignatureError> {
    let counts = |name: &&str| *name == "host" || name.starts_with("if-") || name.starts_with("x-amz-");
    let names: BTreeSet<&str> = head.headers.keys().map(HeaderName::as_str).filter(counts).collect();
    let headers = names.into_iter().collect::<Vec<_>>().join(";");
    let given =
        Given { credential: "", time: "".into(), headers: &headers, signature: "", body: "UNSIGNED-PAYLOAD" };
    let request = canonical_request(&given, head, query).into();
    let body = match head.headers.get(BODY_HASH).map(|value| value.to_str().unwrap_or_default()) {
        Some(text) => BodySignature::read(text, None)?,
        None if head.headers.contains_key("x-amz-decoded-content-length") => {
            BodySignature::Frames { signed: None, trailer: true }
        }
        None => BodySignature::Nothing,
    };
    Ok((Shown::Unsigned(Unsigned { request }), body))
}

fn read(
    given: &Given<'_>,
    head: &Parts,
    query: &[(String, String)],
) -> Result<(Shown, BodySignature), SignatureError> {
    all_are_signed(&head.headers, given.headers)?;
    let (access_key, scope) = given.credential.split_once('/').ok_or_else(malformed)?;
    let signature: [u8; 32] = from_hex(given.signature).ok_or_else(malformed)?;
    let shown = SignatureV4 {
        access_key: access_key.to_owned(),
        time: given.time.as_ref().to_owned(),
        scope: scope.to_owned(),
        request: canonical_request(given, head, query).into(),
        signature: signature.to_vec().into(),
    };
    let chain = given.body.starts_with("STREAMING-AWS4-").then(|| Chain {
        access_key: shown.access_key.clone(),
        time: shown.time.clone(),
        scope: shown.scope.clone(),
        last: signature,
    });
    Ok((Shown::V4(shown), BodySignature::read(given.body, chain)?))
}

/// When the request was signed, as `20260102T030405Z`.
fn time(headers: &HeaderMap) -> Result<Cow<'_, str>, SignatureError> {
    let date = headers.get("x-amz-date").or_else(|| headers.get("date")).and_then(|date| date.to_str().ok());
    let date = date.ok_or_else(|| denied("the request does not say when it was signed"))?;
    Ok(dates::read_http(date).map_or(Cow::Borrowed(date), |unix_ms| Cow::Owned(dates::basic(unix_ms))))
}

/// Refuses headers of S3 that somebody could have added to a signed request. What is signed in another place may stay.
///
/// Each name must stand once and in its order, as clients write them. Otherwise a short request could name a long header
/// thousands of times, and the text that was signed would take all memory.
fn all_are_signed(headers: &HeaderMap, signed: &str) -> Result<(), SignatureError> {
    // A token of RFC 9110, in lower case.
    let is_token = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9') || b"-!#$%&'*+.^_`|~".contains(&byte);
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_token);
    if !signed.split(';').all(is_name) || !signed.split(';').is_sorted_by(|name, next| name < next) {
        return Err(malformed());
    }
    let is_signed = |name: &str| signed.split(';').any(|signed| signed == name);
    let must_be_signed = |name: &str| match name {
        BODY_HASH | "x-amz-date" => false,
        // Each of these takes the effect of the other one away.
        "if-range" => is_signed("range"),
        "if-match" => is_signed("if-unmodified-since"),
        _ => name.starts_with("x-amz-"),
    };
    let added = headers.keys().map(HeaderName::as_str).find(|name| must_be_signed(name) && !is_signed(name));
    added.map_or(Ok(()), |name| Err(denied(format!("the header {name} is not signed"))))
}

/// Appends the value of a header as it is signed, with single spaces between its words.
///
/// Most libraries take the spaces of Unicode for spaces too, and names of files have them. In other headers such a space must
/// change the text, because it makes the header unreadable, and so takes its effect away.
fn push_folded(text: &mut String, name: &str, value: &str) {
    match name == "content-disposition" || name.starts_with("x-amz-meta-") {
        true => push_words(text, value.split_whitespace()),
        false => push_words(text, value.split_ascii_whitespace()),
    }
}

fn push_words<'w>(text: &mut String, words: impl Iterator<Item = &'w str>) {
    for (place, word) in words.enumerate() {
        text.extend([if place > 0 { " " } else { "" }, word]);
    }
}

/// Method, path, query, headers and hash of the body. The path stays as it came. The metadata service tries its canonical
/// encoding too.
fn canonical_request(given: &Given<'_>, head: &Parts, query: &[(String, String)]) -> String {
    let query = query.iter().filter(|(name, _)| name != "X-Amz-Signature");
    let mut query: Vec<_> =
        query.map(|(name, value)| (percent::encode(name, true), percent::encode(value, true))).collect();
    // MinIO's clients sign the `events` of the listen API in the order in which they send them. They are a set, so it is harmless.
    query.sort_by(|one, other| if one.0 == "events" { one.0.cmp(&other.0) } else { one.cmp(other) });
    let target = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let mut text = String::with_capacity(USUAL_BYTES + target);
    text.extend([head.method.as_str(), "\n", head.uri.path(), "\n"]);
    for (place, (name, value)) in query.iter().enumerate() {
        text.extend([if place > 0 { "&" } else { "" }, name.as_str(), "=", value.as_str()]);
    }
    text.push('\n');
    for name in given.headers.split(';') {
        text.extend([name, ":"]);
        push_values(&mut text, &head.headers, name, |text, value| push_folded(text, name, value));
        text.push('\n');
    }
    text.extend(["\n", given.headers, "\n", given.body]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    /// Of Amazon's first example.
    const SIGNATURE: &str = "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";

    fn head(target: &str, headers: &[(&str, &str)]) -> Parts {
        let request = http::Request::builder().uri(target).header("host", "examplebucket.s3.amazonaws.com");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        request.body(()).unwrap().into_parts().0
    }

    fn shown(head: &Parts) -> Result<(SignatureV4, BodySignature), SignatureError> {
        let (shown, body) = super::super::shown(head, "")?;
        let Shown::V4(shown) = shown else { panic!("it is of version 4") };
        Ok((shown, body))
    }

    /// The texts are those of Amazon's documents; `sigv4.rs` checks their signatures.
    #[test]
    fn the_canonical_request_is_that_of_amazon() {
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
             SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,Signature={SIGNATURE}"
        );
        let head = head(
            "/test.txt",
            &[
                ("authorization", &authorization),
                ("range", "bytes=0-9"),
                ("x-amz-content-sha256", EMPTY),
                ("x-amz-date", "20130524T000000Z"),
            ],
        );
        let (found, body) = shown(&head).unwrap();
        let request = format!(
            "GET\n/test.txt\n\nhost:examplebucket.s3.amazonaws.com\nrange:bytes=0-9\nx-amz-content-sha256:{EMPTY}\n\
             x-amz-date:20130524T000000Z\n\nhost;range;x-amz-content-sha256;x-amz-date\n{EMPTY}"
        );
        assert_eq!(std::str::from_utf8(&found.request).unwrap(), request);
        assert_eq!(
            (found.access_key.as_str(), found.time.as_str()),
            ("AKIAIOSFODNN7EXAMPLE", "20130524T000000Z")
        );
        assert_eq!(found.scope, "20130524/us-east-1/s3/aws4_request");
        assert_eq!(body, BodySignature::Hash(from_hex(EMPTY).unwrap()));
    }

    #[test]
    fn a_url_has_its_signature_in_the_query() {
        let signed = "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2F\
                      us-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400\
                      &X-Amz-SignedHeaders=host";
        let url = format!("/test.txt?X-Amz-Signature={SIGNATURE}&{signed}");
        let (found, body) = shown(&head(&url, &[])).unwrap();
        let request = format!(
            "GET\n/test.txt\n{signed}\nhost:examplebucket.s3.amazonaws.com\n\nhost\nUNSIGNED-PAYLOAD"
        );
        assert_eq!(std::str::from_utf8(&found.request).unwrap(), request);
        assert_eq!(body, BodySignature::Nothing);
        // Somebody has added a header that would change what the request does.
        let copy = shown(&head(&url, &[("x-amz-copy-source", "other/secret")]));
        assert!(matches!(copy, Err(SignatureError::Denied(_))));
        assert!(shown(&head(&url, &[("range", "bytes=0-9")])).is_ok());
    }

    /// A request of 64 KiB from somebody without a key took 1 GB.
    #[test]
    fn each_signed_header_is_named_once() {
        let with = |names: &str| {
            let authorization = format!(
                "AWS4-HMAC-SHA256 Credential=DFS/20260102/x/s3/aws4_request,SignedHeaders={names},Signature={SIGNATURE}"
            );
            let headers = [
                ("authorization", authorization.as_str()),
                ("x-amz-date", "20260102T030405Z"),
                ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"),
            ];
            shown(&head("/photos/a", &headers))
        };
        assert!(with("host;x-amz-date").is_ok());
        for names in [
            "host;host",
            "x-amz-date;host",
            "host;x-amz-date;x-amz-date",
            "host;x-amz-date;",
            "Host",
            "a:b;host",
        ] {
            assert!(matches!(with(names), Err(SignatureError::Malformed(_))), "{names}");
        }
    }

    #[test]
    fn path_query_and_headers_are_written_in_one_way() {
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential=DFS/20260102/x/s3/aws4_request, SignedHeaders=date;host;x-amz-meta-a, \
             Signature={SIGNATURE}"
        );
        let head = head(
            "/photos//%C3%A4%2f(1)?prefix=a+b/c&list-type=2&empty",
            &[
                ("authorization", &authorization),
                ("date", "Fri, 02 Jan 2026 03:04:05 GMT"),
                ("x-amz-meta-a", "  one   two "),
                ("x-amz-meta-a", "three"),
                ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"),
            ],
        );
        let (found, _) = shown(&head).unwrap();
        assert_eq!(
            std::str::from_utf8(&found.request).unwrap(),
            "GET\n/photos//%C3%A4%2f(1)\nempty=&list-type=2&prefix=a%20b%2Fc\n\
             date:Fri, 02 Jan 2026 03:04:05 GMT\nhost:examplebucket.s3.amazonaws.com\nx-amz-meta-a:one two,three\n\n\
             date;host;x-amz-meta-a\nUNSIGNED-PAYLOAD"
        );
        assert_eq!(found.time, "20260102T030405Z", "from the header date");
    }
}
