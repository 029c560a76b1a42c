//! The gateway's half of a signature: finds it in an HTTP request, and writes the text that the client has signed. The
//! metadata service reads that text with [`sigv4`](crate::sigv4) or [`sigv2`](crate::sigv2).

mod v2;
mod v4;

use std::borrow::Cow;

use dfs_proto::v1::admit_request::Shown;
use dfs_types::ids::from_hex;
use dfs_types::percent;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;

/// Why a request is refused before any key is looked at. Each has a sentence for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SignatureError {
    Malformed(String),
    /// The caller has not proved that it may do this, and no key would help.
    Denied(String),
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
    fn read(text: &str, chain: Option<Chain>) -> Result<Self, SignatureError> {
        let unknown = || invalid("x-amz-content-sha256 is neither a hash nor another value of S3");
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

/// How the signatures of a body begin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chain {
    pub access_key: String,
    /// As the request has it, `20260102T030405Z`.
    pub time: String,
    /// `20260102/us-east-1/s3/aws4_request`
    pub scope: String,
    /// The signature before the next piece. At first this is the one of the request.
    pub last: [u8; 32],
}

/// What the request shows. It must be signed in exactly one way or in none, because two could name two users.
///
/// # Errors
/// If the signature is incomplete, or leaves out what it must cover.
pub fn shown(head: &Parts, host_bucket: &str) -> Result<(Shown, BodySignature), SignatureError> {
    let query = percent::query(head.uri.query().unwrap_or_default());
    let query = query.ok_or_else(|| invalid("the query cannot be decoded"))?;
    let in_query = |name: &str| query.iter().any(|(known, _)| known == name);
    let (url_v4, url_v2) = (in_query("X-Amz-Signature"), in_query("Signature"));
    let mut headers = head.headers.get_all(AUTHORIZATION).iter();
    match (headers.next(), headers.next(), url_v4, url_v2) {
        (None, _, true, false) => v4::in_url(head, &query),
        (None, _, false, true) => v2::in_url(head, &query, host_bucket),
        (None, _, false, false) => v4::unsigned(head, &query),
        (Some(header), None, false, false) => {
            let text = header.to_str().unwrap_or_default();
            match text.split_once(' ') {
                Some(("AWS4-HMAC-SHA256", fields)) => v4::in_header(fields, head, &query),
                Some(("AWS", fields)) => v2::in_header(fields, head, &query, host_bucket),
                _ if text.is_empty() => Err(not_signed()),
                _ => Err(invalid("the header authorization is not one of S3")),
            }
        }
        _ => Err(invalid("the request is signed in more than one way")),
    }
}

pub fn denied(why: impl Into<String>) -> SignatureError {
    SignatureError::Denied(why.into())
}

pub fn not_signed() -> SignatureError {
    denied("this request is not signed")
}

fn invalid(why: impl Into<String>) -> SignatureError {
    SignatureError::Malformed(why.into())
}

fn malformed() -> SignatureError {
    invalid("the signature is incomplete, or has not the form of S3")
}

/// A header as text. Headers are bytes, and some clients mean those of ISO 8859-1.
pub fn text(value: &http::HeaderValue) -> String {
    borrowed_text(value).into_owned()
}

fn borrowed_text(value: &http::HeaderValue) -> Cow<'_, str> {
    let bytes = value.as_bytes();
    let text = std::str::from_utf8(bytes).map(Cow::Borrowed);
    text.unwrap_or_else(|_| Cow::Owned(bytes.iter().map(|byte| char::from(*byte)).collect()))
}

/// Appends all values of a header, joined by commas as both versions sign them. `push` appends one, without the spaces around it.
fn push_values(text: &mut String, headers: &HeaderMap, name: &str, push: impl Fn(&mut String, &str)) {
    for (place, value) in headers.get_all(name).iter().enumerate() {
        if place > 0 {
            text.push(',');
        }
        push(text, &borrowed_text(value));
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
            assert!(matches!(fault, SignatureError::Denied(_)), "{headers:?} {fault:?}");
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
            assert!(matches!(fault, SignatureError::Malformed(_)), "{target} {headers:?} {fault:?}");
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
