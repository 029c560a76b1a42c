//! AWS Signature Version 4: what was signed, and whether a secret has signed it. The same for the pieces of a body, whose
//! signatures form a chain.

use aws_lc_rs::{digest, hmac};
use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::limits::MAX_SIGNED_BYTES;
use dfs_types::percent::{decode, encode};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use crate::dates::read_basic;
use crate::request::{S3Request, split_path};
use crate::validity::Validity;

/// Services in the scope of a signature.
const S3: &str = "s3";
const STS: &str = "sts";

/// When the request is good, and what it says. None: this is not a request to S3.
pub fn read(shown: &v1::SignatureV4, host_bucket: &str) -> Option<(Validity, S3Request)> {
    read_for(S3, shown, host_bucket)
}

/// When a request to STS is good. None: it is not one.
pub fn read_sts(shown: &v1::SignatureV4) -> Option<Validity> {
    let (validity, request) = read_for(STS, shown, "")?;
    request.bucket.is_empty().then_some(validity)
}

fn read_for(service: &str, shown: &v1::SignatureV4, host_bucket: &str) -> Option<(Validity, S3Request)> {
    steps(service, &shown.scope, &shown.time)?;
    let signed_ms = read_basic(&shown.time)?;
    let request = canonical(&shown.request, host_bucket)?;
    let validity = match request.parameter("X-Amz-Expires") {
        Some(seconds) => {
            let millis = seconds.parse::<i64>().ok()?.saturating_mul(1000);
            Validity::of_url(Some(signed_ms), signed_ms.saturating_add_signed(millis))
        }
        None => Validity::of_request(signed_ms),
    };
    Some((validity, request))
}

/// What a canonical request says, whether it was signed or not. None: this is not a request to S3.
pub fn canonical(text: &[u8], host_bucket: &str) -> Option<S3Request> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= MAX_SIGNED_BYTES)?;
    // Method, path, query, a line for each header, an empty line, the names of the headers, and the hash of the body.
    let mut lines = text.split('\n');
    let (method, path, query) = (lines.next()?, decode(lines.next()?)?, lines.next()?);
    let mut headers = Vec::new();
    for line in lines.by_ref().take_while(|line| !line.is_empty()) {
        let (name, value) = line.split_once(':')?;
        headers.push((name.to_owned(), value.to_owned()));
    }
    if lines.count() != 2 {
        return None;
    }
    let pair = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        Some((decode(name)?, decode(value)?))
    };
    let query = query.split('&').filter(|text| !text.is_empty()).map(pair).collect::<Option<Vec<_>>>()?;
    let request = S3Request { method: method.to_owned(), query, headers, ..S3Request::default() };

    let (bucket, key) = match host_bucket {
        "" => split_path(&path)?,
        bucket if begins_with_labels(request.header("host")?, bucket) => (bucket, path.strip_prefix('/')?),
        _ => return None,
    };
    let (bucket, key) = (bucket.to_owned(), key.to_owned());
    Some(S3Request { bucket, key, ..request })
}

/// Only the gateway knows its domains, so it says after which label the bucket ends.
fn begins_with_labels(host: &str, bucket: &str) -> bool {
    let parts = host.split_at_checked(bucket.len());
    parts.is_some_and(|(labels, domain)| labels.eq_ignore_ascii_case(bucket) && domain.starts_with('.'))
}

/// The signature that this secret gives the request. None: it was signed for something else than S3.
pub fn signature(shown: &v1::SignatureV4, secret: &str) -> Option<hmac::Tag> {
    signature_for(S3, shown, secret)
}

/// Such a signature says who calls, and is good for no request to S3.
pub fn is_signed_for_sts(shown: &v1::SignatureV4, secret: &str) -> bool {
    signature_for(STS, shown, secret).is_some_and(|signature| equal(signature.as_ref(), &shown.signature))
}

fn signature_for(service: &str, shown: &v1::SignatureV4, secret: &str) -> Option<hmac::Tag> {
    Some(signature_by(&signing_key_for(service, secret, &shown.scope, &shown.time)?, shown))
}

fn signature_by(key: &hmac::Key, shown: &v1::SignatureV4) -> hmac::Tag {
    let (hash, mut request) = (digest::digest(&digest::SHA256, &shown.request), [0; 64]);
    for (place, digit) in request.iter_mut().zip(crate::hex::digits(hash.as_ref())) {
        *place = digit;
    }
    let mut signature = hmac::Context::with_key(key);
    for part in ["AWS4-HMAC-SHA256\n", shown.time.as_str(), "\n", shown.scope.as_str(), "\n"] {
        signature.update(part.as_bytes());
    }
    signature.update(&request);
    signature.sign()
}

/// A client signs the path as it sends it, or in its canonical encoding. Browsers and proxies change the encoding on the way.
pub fn is_signed(shown: &v1::SignatureV4, secret: &str) -> bool {
    signing_key(secret, &shown.scope, &shown.time).is_some_and(|key| is_signed_by(&key, shown))
}

/// The same with the signing key of the request's scope.
pub(crate) fn is_signed_by(key: &hmac::Key, shown: &v1::SignatureV4) -> bool {
    let is_good = |shown: &v1::SignatureV4| equal(signature_by(key, shown).as_ref(), &shown.signature);
    steps(S3, &shown.scope, &shown.time).is_some()
        && (is_good(shown)
            || with_canonical_path(&shown.request)
                .is_some_and(|text| is_good(&v1::SignatureV4 { request: text.into(), ..shown.clone() })))
}

/// The same request for the same key.
fn with_canonical_path(request: &[u8]) -> Option<String> {
    let (method, rest) = std::str::from_utf8(request).ok()?.split_once('\n')?;
    let (path, rest) = rest.split_once('\n')?;
    Some(format!("{method}\n{}\n{rest}", encode(&decode(path)?, false)))
}

/// Whether this secret has signed each of the pieces, in this order, behind the signature that came before them.
pub fn are_signed(request: &v1::CheckPiecesRequest, secret: &str) -> bool {
    let Some(key) = signing_key(secret, &request.scope, &request.time) else { return false };
    let nothing = hex(digest::digest(&digest::SHA256, b"").as_ref());
    let mut before = &request.before;
    request.pieces.iter().all(|piece| {
        let (kind, hash) = match piece.trailer {
            true => ("TRAILER", hex(&piece.hash)),
            false => ("PAYLOAD", format!("{nothing}\n{}", hex(&piece.hash))),
        };
        let (time, scope, last) = (&request.time, &request.scope, hex(before));
        let text = format!("AWS4-HMAC-SHA256-{kind}\n{time}\n{scope}\n{last}\n{hash}");
        before = &piece.signature;
        equal(hmac::sign(&key, text.as_bytes()).as_ref(), &piece.signature)
    })
}

/// The four steps from a secret to a signing key: DATE/REGION/SERVICE/aws4_request, with the day of `time`. Any region will
/// do. MinIO's SDKs sign AssumeRole with an empty one.
fn steps<'s>(service: &str, scope: &'s str, time: &str) -> Option<[&'s str; 4]> {
    let mut parts = scope.split('/');
    let steps = [parts.next()?, parts.next()?, parts.next()?, parts.next()?];
    let [date, _region, named, end] = steps;
    let fits =
        parts.next().is_none() && time.get(..8) == Some(date) && (named, end) == (service, "aws4_request");
    fits.then_some(steps)
}

/// The key that a secret gives for one day and region. None: it is for something else than S3.
pub(crate) fn signing_key(secret: &str, scope: &str, time: &str) -> Option<hmac::Key> {
    signing_key_for(S3, secret, scope, time)
}

fn signing_key_for(service: &str, secret: &str, scope: &str, time: &str) -> Option<hmac::Key> {
    let secret = Zeroizing::new(format!("AWS4{secret}"));
    let mut key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    for step in steps(service, scope, time)? {
        key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, step.as_bytes()).as_ref());
    }
    Some(key)
}

/// Compares signatures in constant time.
pub(crate) fn equal(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::ids::from_hex;

    /// From Amazon's documents, as all that is called an example below.
    const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
    const TIME: &str = "20130524T000000Z";
    const SCOPE: &str = "20130524/us-east-1/s3/aws4_request";
    const EMPTY: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn shown(request: &str, signature: &str) -> v1::SignatureV4 {
        v1::SignatureV4 {
            access_key: "AKIAIOSFODNN7EXAMPLE".into(),
            time: TIME.into(),
            scope: SCOPE.into(),
            request: request.to_owned().into(),
            signature: from_hex::<32>(signature).unwrap().to_vec().into(),
        }
    }

    /// An example without a body, whose bucket stands in the host name.
    fn example(first: &str, more: &str, signature: &str) -> v1::SignatureV4 {
        let names = if more.is_empty() { "" } else { "range;" };
        let request = format!(
            "{first}\nhost:examplebucket.s3.amazonaws.com\n{more}x-amz-content-sha256:{EMPTY}\n\
             x-amz-date:{TIME}\n\nhost;{names}x-amz-content-sha256;x-amz-date\n{EMPTY}"
        );
        shown(&request, signature)
    }

    fn read_example(shown: &v1::SignatureV4) -> S3Request {
        read(shown, "examplebucket").unwrap().1
    }

    #[test]
    fn the_examples_of_amazon_are_signed() {
        let get = example(
            "GET\n/test.txt\n",
            "range:bytes=0-9\n",
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
        );
        let list = example(
            "GET\n/\nmax-keys=2&prefix=J",
            "",
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
        );
        let lifecycle = example(
            "GET\n/\nlifecycle=",
            "",
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543",
        );
        for example in [&get, &list, &lifecycle] {
            assert!(is_signed(example, SECRET) && !is_signed(example, EMPTY));
            let later = v1::SignatureV4 { time: "20130524T000001Z".into(), ..example.clone() };
            assert!(!is_signed(&later, SECRET));
        }
        let read = read_example(&get);
        assert_eq!((read.bucket.as_str(), read.key.as_str()), ("examplebucket", "test.txt"));
        assert_eq!(read.header("range"), Some("bytes=0-9"));
        let read = read_example(&list);
        assert_eq!((read.key.as_str(), read.parameter("prefix")), ("", Some("J")));
        assert_eq!(read_example(&lifecycle).parameter("lifecycle"), Some(""));
    }

    #[test]
    fn a_path_is_signed_in_any_encoding_and_is_never_folded() {
        let request = |path: &str| format!("GET\n{path}\n\nhost:h\n\nhost\nUNSIGNED-PAYLOAD");
        let good =
            hex(signature(&shown(&request("/b/day%3D1//a%2Bb~%2541"), EMPTY), SECRET).unwrap().as_ref());
        for (path, is_same) in [
            ("/b/day=1//a+b%7e%2541", true),
            ("/b/%64ay%3d1%2F/a%2bb~%2541", true),
            ("/b/day=1/a+b~%2541", false),
            ("/b/day=1//a%20b~%2541", false),
            ("/b/day=1//a+b~%41", false),
            ("/b/x/../day=1//a+b~%2541", false),
        ] {
            assert_eq!(is_signed(&shown(&request(path), &good), SECRET), is_same, "{path}");
        }
    }

    #[test]
    fn a_signature_is_good_for_one_service() {
        let mut for_s3 = shown(&format!("GET\n/\n\nhost:h\n\nhost\n{EMPTY}"), EMPTY);
        let mut for_sts = v1::SignatureV4 { scope: SCOPE.replace(S3, STS), ..for_s3.clone() };
        for_s3.signature = signature(&for_s3, SECRET).unwrap().as_ref().to_vec().into();
        for_sts.signature = signature_for(STS, &for_sts, SECRET).unwrap().as_ref().to_vec().into();
        assert!(read_sts(&for_sts).is_some() && is_signed_for_sts(&for_sts, SECRET));
        assert!(!is_signed_for_sts(&for_sts, EMPTY));
        assert!(read(&for_sts, "").is_none() && !is_signed(&for_sts, SECRET));
        assert!(read_sts(&for_s3).is_none() && !is_signed_for_sts(&for_s3, SECRET));
    }

    #[test]
    fn a_url_of_amazon_is_good_for_a_day() {
        let request = format!(
            "GET\n/test.txt\nX-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524\
             %2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date={TIME}&X-Amz-Expires=86400&X-Amz-SignedHeaders=host\n\
             host:examplebucket.s3.amazonaws.com\n\nhost\nUNSIGNED-PAYLOAD"
        );
        let signature = "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
        let url = shown(&request, signature);
        assert!(is_signed(&url, SECRET));
        let signed_ms = read_basic(TIME).unwrap();
        assert_eq!(
            read(&url, "examplebucket").unwrap().0,
            Validity::of_url(Some(signed_ms), signed_ms + 86_400_000)
        );
    }

    #[test]
    fn what_is_no_request_to_s3_is_not_read() {
        let good = "GET\n/photos/a\n\nhost:photos.example.com\n\nhost\nUNSIGNED-PAYLOAD";
        let read =
            |request: &str, bucket: &str| read(&shown(request, EMPTY), bucket).map(|(_, signed)| signed);
        assert_eq!(read(good, "").unwrap().key, "a");
        assert_eq!(read(good, "photos").unwrap().key, "photos/a");
        assert_eq!(read(good, "photos.example").unwrap().bucket, "photos.example");
        // The gateway says that the bucket stands in the host name, and it does not.
        for bucket in ["phot", "photos.ex", "photos.example.com", "example", "other"] {
            assert_eq!(read(good, bucket), None, "{bucket}");
        }
        for bad in [
            "",
            "GET",
            "GET\n/photos/a\n\n",
            "GET\n/photos/a\n\nhost\n\nhost\nUNSIGNED-PAYLOAD",
            "GET\nphotos/a\n\n\n\nUNSIGNED-PAYLOAD",
            "GET\n/photos/%a\n\n\n\nUNSIGNED-PAYLOAD",
            "GET\n/photos/a\nuploads\n\n\nUNSIGNED-PAYLOAD",
            "GET\n/photos/a\n\n\n\nUNSIGNED-PAYLOAD\n",
        ] {
            assert_eq!(read(bad, ""), None, "{bad:?}");
        }
        let long = format!("GET\n/photos/{}\n\n\n\nUNSIGNED-PAYLOAD", "a".repeat(MAX_SIGNED_BYTES));
        assert_eq!(read(&long, ""), None);
        for scope in [
            "",
            "20130524/us-east-1/s3",
            "20130525/us-east-1/s3/aws4_request",
            "20130524/us-east-1/s3/aws4_request/",
        ] {
            let other = v1::SignatureV4 { scope: scope.into(), ..shown(good, EMPTY) };
            assert!(super::read(&other, "").is_none() && signature(&other, SECRET).is_none(), "{scope}");
        }
        let no_region = v1::SignatureV4 { scope: "20130524//s3/aws4_request".into(), ..shown(good, EMPTY) };
        assert!(super::read(&no_region, "").is_some() && signature(&no_region, SECRET).is_some());
    }

    /// The content of the example: 65,536 times `a`, 1,024 times, and the empty piece at the end.
    fn pieces(first: &str, signatures: [&str; 3]) -> v1::CheckPiecesRequest {
        let bytes = |text: &str| from_hex::<32>(text).unwrap().to_vec().into();
        let piece = |(length, signature): (usize, &str)| v1::SignedPiece {
            hash: digest::digest(&digest::SHA256, &vec![b'a'; length]).as_ref().to_vec().into(),
            signature: bytes(signature),
            trailer: false,
        };
        v1::CheckPiecesRequest {
            access_key: "AKIAIOSFODNN7EXAMPLE".into(),
            time: TIME.into(),
            scope: SCOPE.into(),
            before: bytes(first),
            pieces: [65_536, 1024, 0].into_iter().zip(signatures).map(piece).collect(),
        }
    }

    #[test]
    fn pieces_are_signed_in_their_order() {
        let mut signed = pieces(
            "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
            [
                "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
                "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
                "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
            ],
        );
        assert!(are_signed(&signed, SECRET) && !are_signed(&signed, EMPTY));
        signed.pieces.swap(0, 1);
        assert!(!are_signed(&signed, SECRET));
        signed.pieces.swap(0, 1);
        signed.pieces.remove(1);
        assert!(!are_signed(&signed, SECRET), "a piece is missing");
    }

    #[test]
    fn a_trailer_is_signed_behind_the_last_piece() {
        let mut signed = pieces(
            "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e",
            [
                "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
                "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
                "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
            ],
        );
        let signature = "d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435";
        let trailer = digest::digest(&digest::SHA256, b"x-amz-checksum-crc32c:sOO8/Q==\n");
        signed.pieces.push(v1::SignedPiece {
            hash: trailer.as_ref().to_vec().into(),
            signature: from_hex::<32>(signature).unwrap().to_vec().into(),
            trailer: true,
        });
        assert!(are_signed(&signed, SECRET));
        signed.pieces[3].trailer = false;
        assert!(!are_signed(&signed, SECRET));
    }
}
