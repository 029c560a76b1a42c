//! AWS Signature Version 2, which old tools use, and boto3 for URLs in the region us-east-1. It signs less of a request than
//! version 4: of the query only what asks for another operation, and of the headers only those of S3.

use aws_lc_rs::hmac;
use dfs_proto::v1;
use dfs_types::limits::MAX_SIGNED_BYTES;
use dfs_types::percent::{decode, encode};

use crate::dates;
use crate::request::{S3Request, split_path};
use crate::sigv4::equal;
use crate::validity::Validity;

/// When the request is good, and what it says. None: this is not a request to S3.
pub fn read(shown: &v1::SignatureV2, host_bucket: &str) -> Option<(Validity, S3Request)> {
    let text = std::str::from_utf8(&shown.text).ok().filter(|text| text.len() <= MAX_SIGNED_BYTES)?;
    let lines: Vec<&str> = text.split('\n').collect();
    let &[method, _content_md5, _content_type, date, ref headers @ .., resource] = lines.as_slice() else {
        return None;
    };
    let header = |line: &&str| {
        let (name, value) = line.split_once(':').filter(|(name, _)| name.starts_with("x-amz-"))?;
        Some((name.to_owned(), value.to_owned()))
    };
    // The bucket stands here also if the request has it in its host name. Values are decoded already.
    let (path, query) = resource.split_once('?').unwrap_or((resource, ""));
    let pair = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (name.to_owned(), value.to_owned())
    };
    let path = decode(path)?;
    let (bucket, key) =
        split_path(&path).filter(|(bucket, _)| host_bucket.is_empty() || *bucket == host_bucket)?;
    let request = S3Request {
        method: method.to_owned(),
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        query: query.split('&').filter(|text| !text.is_empty()).map(pair).collect(),
        headers: headers.iter().map(header).collect::<Option<Vec<_>>>()?,
    };
    // A URL has its end in place of the date, in seconds.
    let validity = match date.parse::<u64>() {
        Ok(ends) => Validity::of_url(None, ends.saturating_mul(1000)),
        Err(_) => {
            let date = request.header("x-amz-date").unwrap_or(date);
            Validity::of_request(dates::read_signed(date)?)
        }
    };
    Some((validity, request))
}

/// The signature that this secret gives the request.
pub fn signature(shown: &v1::SignatureV2, secret: &str) -> hmac::Tag {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    hmac::sign(&key, &shown.text)
}

/// The path may be signed as it was sent or in its canonical encoding, as with version 4.
pub fn is_signed(shown: &v1::SignatureV2, secret: &str) -> bool {
    let is_good = |shown: &v1::SignatureV2| equal(signature(shown, secret).as_ref(), &shown.signature);
    is_good(shown)
        || with_canonical_path(&shown.text)
            .is_some_and(|text| is_good(&v1::SignatureV2 { text: text.into(), ..shown.clone() }))
}

fn with_canonical_path(text: &[u8]) -> Option<String> {
    let (before, resource) = std::str::from_utf8(text).ok()?.rsplit_once('\n')?;
    let (path, query) = resource.split_at(resource.find('?').unwrap_or(resource.len()));
    Some(format!("{before}\n{}{query}", encode(&decode(path)?, false)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    fn shown(text: &str, signature: &str) -> v1::SignatureV2 {
        v1::SignatureV2 {
            access_key: "AKIAIOSFODNN7EXAMPLE".into(),
            text: text.to_owned().into(),
            signature: STANDARD.decode(signature).unwrap().into(),
        }
    }

    #[test]
    fn the_examples_of_amazon_are_signed() {
        let secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        for (text, signature) in [
            (
                "GET\n\n\nTue, 27 Mar 2007 19:36:42 +0000\n/awsexamplebucket1/photos/puppy.jpg",
                "qgk2+6Sv9/oM7G3qLEjTH1a1l1g=",
            ),
            (
                "PUT\n\nimage/jpeg\nTue, 27 Mar 2007 21:15:45 +0000\n/awsexamplebucket1/photos/puppy.jpg",
                "iqRzw+ileNPu1fhspnRs8nOjjIA=",
            ),
            ("GET\n\n\nTue, 27 Mar 2007 19:42:41 +0000\n/awsexamplebucket1/", "m0WP8eCtspQl5Ahe6L1SozdX9YA="),
        ] {
            let example = shown(text, signature);
            assert!(is_signed(&example, secret) && !is_signed(&example, "another"), "{text}");
            assert_eq!(read(&example, "awsexamplebucket1").unwrap().1.bucket, "awsexamplebucket1");
            assert!(read(&example, "other").is_none());
        }
        let url = shown("GET\n\n\n1175139620\n/johnsmith/photos/puppy.jpg", "NpgCjnDzrM+WFzoENXmpNDUsSn8=");
        assert!(is_signed(&url, secret));
        assert_eq!(read(&url, "").unwrap().0, Validity::of_url(None, 1_175_139_620_000));
    }

    #[test]
    fn a_text_has_headers_of_s3_and_names_of_operations() {
        let read = |text: &str| read(&shown(text, ""), "");
        let now = "Fri, 02 Jan 2026 03:04:05 GMT";
        let text = format!(
            "PUT\n\n\n\nx-amz-copy-source:b/c\nx-amz-date:{now}\n/photos/a%20b?partNumber=1&uploadId=7="
        );
        let (validity, request) = read(&text).unwrap();
        assert_eq!(validity, Validity::of_request(1_767_323_045_000));
        assert_eq!((request.bucket.as_str(), request.key.as_str()), ("photos", "a b"));
        assert_eq!(
            (request.header("x-amz-copy-source"), request.parameter("uploadId")),
            (Some("b/c"), Some("7="))
        );
        for bad in [
            "",
            "GET\n/photos/a",
            "GET\n\n\n\n/photos/a",
            "GET\n\n\nyesterday\n/photos/a",
            "GET\n\n\n1175139620\nrange:bytes=0-9\n/photos/a",
            "GET\n\n\n1175139620\nphotos/a",
            "GET\n\n\n1175139620\n//a",
        ] {
            assert_eq!(read(bad), None, "{bad:?}");
        }
    }
}
