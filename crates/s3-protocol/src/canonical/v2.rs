//! AWS Signature Version 2. The client has signed a text with the method, some headers, the path, and those names of the query
//! that ask for another operation.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dfs_proto::v1::SignatureV2;
use dfs_proto::v1::admit_request::Shown;
use http::HeaderName;
use http::request::Parts;

use super::v4::BODY_HASH;
use super::{BodySignature, SignatureError, denied, malformed, push_values};
use crate::dates::read_signed;

/// What is signed of a query, besides what changes the headers of an answer (`response-*`).
const SIGNED: &[&str] = &[
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "requestPayment",
    "restore",
    "select",
    "select-type",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// The most headers of S3 that a request can have, also in its query. HTTP libraries allow no more either.
const MAX_HEADERS: usize = 100;

/// From `authorization: AWS ACCESS_KEY:SIGNATURE`.
pub fn in_header(
    fields: &str,
    head: &Parts,
    query: &[(String, String)],
    host_bucket: &str,
) -> Result<(Shown, BodySignature), SignatureError> {
    let (access_key, signature) = fields.split_once(':').ok_or_else(malformed)?;
    let date = |name: &str| head.headers.get(name).and_then(|date| date.to_str().ok());
    let of_s3 = date("x-amz-date");
    if of_s3.or(date("date")).and_then(read_signed).is_none() {
        return Err(denied("the request does not say when it was signed"));
    }
    // If a request has both dates, only that of S3 is signed.
    let date = if of_s3.is_some() { "" } else { date("date").unwrap_or_default() };
    read(access_key, signature, date, head, query, host_bucket)
}

/// From the query of a URL that somebody else may use.
pub fn in_url(
    head: &Parts,
    query: &[(String, String)],
    host_bucket: &str,
) -> Result<(Shown, BodySignature), SignatureError> {
    let field = |name: &str| {
        let found = query.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str()).ok_or_else(malformed)
    };
    let (access_key, signature) = (field("AWSAccessKeyId")?, field("Signature")?);
    read(access_key, signature, field("Expires")?, head, query, host_bucket)
}

fn read(
    access_key: &str,
    signature: &str,
    date: &str,
    head: &Parts,
    query: &[(String, String)],
    host_bucket: &str,
) -> Result<(Shown, BodySignature), SignatureError> {
    let signature = STANDARD.decode(signature).map_err(|_| malformed())?;
    let shown = SignatureV2 {
        access_key: access_key.to_owned(),
        text: signed_text(date, head, query, host_bucket)?.into(),
        signature: signature.into(),
    };
    // The signed text is the same if somebody moves this header into the query.
    let in_query = query.iter().find(|(name, _)| name == BODY_HASH).map(|(_, value)| value.as_str());
    let in_header = head.headers.get(BODY_HASH).map(|value| value.to_str().unwrap_or_default());
    let body = match in_header.or(in_query) {
        Some(value) => BodySignature::read(value, None)?,
        None => BodySignature::Nothing,
    };
    Ok((Shown::V2(shown), body))
}

/// Whether this name in a query looks like that of a header, but is none in lower case. Only those are signed.
fn is_wrong_header(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    let is_meant = lower.starts_with("x-amz-") || lower.starts_with("content-");
    is_meant && HeaderName::from_lowercase(name.as_bytes()).is_err()
}

fn is_signed(name: &str) -> bool {
    SIGNED.contains(&name) || name.starts_with("response-")
}

/// Values are signed without their encoding. So `a=1%26versionId%3D5` has the same signature as `a=1&versionId=5`, but it names
/// no version.
fn hides_name(value: &str) -> bool {
    value.split('&').skip(1).any(|pair| is_signed(pair.split_once('=').map_or(pair, |(name, _)| name)))
}

fn signed_text(
    date: &str,
    head: &Parts,
    query: &[(String, String)],
    host_bucket: &str,
) -> Result<String, SignatureError> {
    if let Some((name, _)) = query.iter().find(|(name, _)| is_wrong_header(name)) {
        return Err(denied(format!("{name:?} is not signed: a URL has headers in lower case")));
    }
    // A URL has headers of S3 in its query.
    let in_query = |name: &str| query.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
    let header = |name: &str| match head.headers.contains_key(name) {
        true => {
            let mut values = String::new();
            push_values(&mut values, &head.headers, name, |text, value| text.push_str(value.trim_ascii()));
            values
        }
        false => in_query(name).unwrap_or_default(),
    };
    let of_s3 = |name: &&str| name.starts_with("x-amz-");
    let mut names: Vec<&str> = head.headers.keys().map(HeaderName::as_str).filter(of_s3).collect();
    names.extend(query.iter().map(|(name, _)| name.as_str()).filter(of_s3));
    names.sort_unstable();
    names.dedup();
    // Each of them is looked up in the whole query.
    if names.len() > MAX_HEADERS {
        return Err(malformed());
    }
    let headers: String = names.iter().map(|name| format!("{name}:{}\n", header(name))).collect();

    let path = head.uri.path();
    let path = if host_bucket.is_empty() { path.to_owned() } else { format!("/{host_bucket}{path}") };
    // Clients sign a slash behind a bucket, also if they do not send it.
    let slash = if path.len() > 1 && path.matches('/').count() == 1 { "/" } else { "" };
    let mut operations: Vec<_> = query.iter().filter(|(name, _)| is_signed(name)).collect();
    if let Some((name, _)) = operations.iter().find(|(_, value)| hides_name(value)) {
        return Err(denied(format!("{name} has a value that needs a signature of version 4")));
    }
    operations.sort();
    let operations = operations.iter().map(|(name, value)| match value.is_empty() {
        true => name.clone(),
        false => format!("{name}={value}"),
    });
    let operations = operations.collect::<Vec<_>>().join("&");
    let mark = if operations.is_empty() { "" } else { "?" };
    let (method, md5, content_type) = (&head.method, header("content-md5"), header("content-type"));
    let text = format!("{method}\n{md5}\n{content_type}\n{date}\n{headers}{path}{slash}{mark}{operations}");
    // A line break in a value would be one line more. It could stand for a header that was signed, and is not there now.
    if text.matches('\n').count() != 4 + names.len() {
        return Err(malformed());
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text that was signed, if it is in a header.
    fn text(method: &str, target: &str, headers: &[(&str, &str)], host_bucket: &str) -> String {
        let request = http::Request::builder().method(method).uri(target);
        let request =
            request.header("authorization", "AWS AKIAIOSFODNN7EXAMPLE:qgk2+6Sv9/oM7G3qLEjTH1a1l1g=");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let head = request.body(()).unwrap().into_parts().0;
        let (Shown::V2(shown), BodySignature::Nothing) = super::super::shown(&head, host_bucket).unwrap()
        else {
            panic!("it is of version 2, which signs no body")
        };
        String::from_utf8(shown.text.to_vec()).unwrap()
    }

    /// As in Amazon's documents. `sigv2.rs` checks the signatures of such texts.
    #[test]
    fn the_text_is_that_of_amazon() {
        let date = "Tue, 27 Mar 2007 19:36:42 +0000";
        let get = format!("GET\n\n\n{date}\n/awsexamplebucket1/photos/puppy.jpg");
        assert_eq!(text("GET", "/photos/puppy.jpg", &[("date", date)], "awsexamplebucket1"), get);
        assert_eq!(text("GET", "/awsexamplebucket1/photos/puppy.jpg", &[("date", date)], ""), get);
        let list = "/?prefix=photos&max-keys=50&marker=puppy";
        assert_eq!(
            text("GET", list, &[("date", date)], "awsexamplebucket1"),
            format!("GET\n\n\n{date}\n/awsexamplebucket1/")
        );
        let headers = [
            ("date", date),
            ("x-amz-acl", "public-read"),
            ("content-type", "application/x-download"),
            ("content-md5", "4gJE4saaMU4BqNR0kLY+lw=="),
            ("x-amz-meta-reviewedby", "joe@johnsmith.net"),
            ("x-amz-meta-reviewedby", "jane@johnsmith.net"),
        ];
        assert_eq!(
            text("PUT", "/db-backup.dat.gz", &headers, "static.johnsmith.net"),
            format!(
                "PUT\n4gJE4saaMU4BqNR0kLY+lw==\napplication/x-download\n{date}\nx-amz-acl:public-read\n\
                 x-amz-meta-reviewedby:joe@johnsmith.net,jane@johnsmith.net\n/static.johnsmith.net/db-backup.dat.gz"
            )
        );
    }

    #[test]
    fn names_of_operations_are_signed_in_their_order() {
        let date = ("x-amz-date", "Fri, 02 Jan 2026 03:04:05 GMT");
        let signed = |target| text("GET", target, &[date, ("date", "another")], "");
        let head = "GET\n\n\n\nx-amz-date:Fri, 02 Jan 2026 03:04:05 GMT\n";
        for (target, resource) in [
            ("/", "/"),
            ("/photos", "/photos/"),
            ("/photos?uploads&prefix=a", "/photos/?uploads"),
            ("/photos/a%20b?uploadId=7&partNumber=1&x-id=1", "/photos/a%20b?partNumber=1&uploadId=7"),
            ("/photos/a?response-content-type=text%2Fplain", "/photos/a?response-content-type=text/plain"),
        ] {
            assert_eq!(signed(target), format!("{head}{resource}"));
        }
    }

    /// The query of `GET /photos/a`, in a URL that is signed.
    fn url(query: &str) -> Result<(Shown, BodySignature), SignatureError> {
        let target = format!("/photos/a?AWSAccessKeyId=DFS&Signature=c2lnbmVk&{query}");
        let request = http::Request::builder().uri(target).body(()).unwrap();
        super::super::shown(&request.into_parts().0, "")
    }

    /// Each name was looked up among all others, and a URL has room for thousands.
    #[test]
    fn a_url_has_few_headers() {
        let headers = |count: usize| (0..count).map(|n| format!("&x-amz-meta-{n}=")).collect::<String>();
        assert!(url(&format!("Expires=1175139620{}", headers(MAX_HEADERS))).is_ok());
        let refused = url(&format!("Expires=1175139620{}", headers(MAX_HEADERS + 1)));
        assert!(matches!(refused, Err(SignatureError::Malformed(_))));
    }

    /// Somebody who has a URL could add headers to it, and take away those that were signed.
    #[test]
    fn a_url_has_the_headers_that_were_signed() {
        assert!(url("Expires=1175139620&x-amz-acl=private&content-type=a/b").is_ok());
        assert!(url("Expires=1175139620&response-content-disposition=R%26D.pdf&versionId=5").is_ok());
        for bad in [
            "Expires=1175139620&X-Amz-Meta-Colour=red",
            "Expires=1175139620&Content-Type=text/html",
            "Expires=1175139620%0Ax-amz-copy-source:/other/b",
            "Expires=1175139620&x-amz-meta-a=b%0Ax-amz-meta-c:d",
            "Expires=1175139620&content-type=a%0A",
            "Expires=1175139620&uploadId=a%0Ab",
            "Expires=1175139620&x-amz-meta-a:b=c",
            "Expires=1175139620&response-content-disposition=attachment%26versionId%3D5",
        ] {
            assert!(url(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_hash_of_the_body_counts_in_the_query_too() {
        let found = url(&format!("Expires=1175139620&{BODY_HASH}={}", "07".repeat(32)));
        assert!(matches!(found, Ok((_, BodySignature::Hash(hash))) if hash == [7; 32]));
    }

    #[test]
    fn a_request_has_a_date() {
        for good in [
            "Tue, 07 Jul 2010 21:53:04 GMT",
            "Tue, 07 Jul 9999 21:53:04 GMT",
            "Tue, 27 Mar 2007 19:36:42 +0000",
            "20260102T030405Z",
        ] {
            assert!(read_signed(good).is_some(), "{good}");
        }
        for bad in ["", "Bad Date", "Tue, 07 Jul 1950 21:53:04 GMT"] {
            assert!(read_signed(bad).is_none(), "{bad}");
        }
    }
}
