//! Headers and XML elements that ask for something that is not done here. To ignore them would surprise: a lock that does not
//! lock, an access list that does not protect. A value is accepted if it says what is so anyway. `chaos/s3/model.py` compares
//! this with all that botocore can send.

use http::{HeaderMap, HeaderValue, Method};
use s3_protocol::Operation;
use s3_protocol::operation::ABSENT_IF_EMPTY;

use super::access::no_addresses;
use super::customer_key;
use super::error::S3Error;
use super::xml::Element;

/// Each header with the values that are accepted.
const HEADERS: &[(&str, &[&str])] = &[
    // The values that are missing here are for services of Amazon.
    (
        "x-amz-acl",
        &[
            "private",
            "public-read",
            "public-read-write",
            "authenticated-read",
            "bucket-owner-read",
            "bucket-owner-full-control",
        ],
    ),
    ("x-amz-bucket-namespace", &["global"]),
    ("x-amz-mfa", &[]),
    ("x-amz-object-lock-event-hold", &["OFF"]),
    ("x-amz-server-side-encryption", &["AES256"]),
    ("x-amz-server-side-encryption-bucket-key-enabled", &["false"]),
    // MinIO has the second too. The object gets the redundancy of its bucket, which is no less than was asked for.
    ("x-amz-storage-class", &["STANDARD", "REDUCED_REDUNDANCY"]),
    ("x-amz-write-offset-bytes", &[]),
];

/// How the headers begin that protect an object or make a condition, and the endings that are known here. S3 gains such headers,
/// so any other ending is refused. Outside of these families unknown headers pass, because libraries and proxies add their own.
#[rustfmt::skip]
const FAMILIES: &[(&str, &[&str])] = &[
    ("x-amz-checksum-", &["algorithm", "crc32", "crc32c", "crc64nvme", "mode", "sha1", "sha256", "type"]),
    ("x-amz-copy-source-if-", &["match", "modified-since", "none-match", "unmodified-since"]),
    ("x-amz-copy-source-server-side-encryption-", &["customer-algorithm", "customer-key", "customer-key-md5"]),
    ("x-amz-grant-", &["full-control", "read", "read-acp", "write", "write-acp"]),
    ("x-amz-if-", &["match-initiated-time", "match-last-modified-time", "match-size"]),
    ("x-amz-object-lock-", &["event-hold", "legal-hold", "mode", "retain-until-date"]),
    ("x-amz-server-side-encryption-", &["bucket-key-enabled", "customer-algorithm", "customer-key", "customer-key-md5"]),
];

/// All values that S3 has, for headers that cannot have any others.
const VALUES: &[(&str, &[&str])] = &[
    (
        "x-amz-acl",
        &[
            "authenticated-read",
            "aws-exec-read",
            "bucket-owner-full-control",
            "bucket-owner-read",
            "log-delivery-write",
            "private",
            "public-read",
            "public-read-write",
        ],
    ),
    ("x-amz-server-side-encryption", &["AES256", "aws:backup", "aws:fsx", "aws:kms", "aws:kms:dsse"]),
    ("x-amz-server-side-encryption-bucket-key-enabled", &["false", "true"]),
    (
        "x-amz-storage-class",
        &[
            "AWS_BACKUP_LOW_COST_WARM",
            "AWS_BACKUP_WARM",
            "DEEP_ARCHIVE",
            "EXPRESS_ONEZONE",
            "FSX_ONTAP",
            "FSX_OPENZFS",
            "GLACIER",
            "GLACIER_IR",
            "INTELLIGENT_TIERING",
            "ONEZONE_IA",
            "OUTPOSTS",
            "REDUCED_REDUNDANCY",
            "SNOW",
            "STANDARD",
            "STANDARD_IA",
        ],
    ),
];

/// Some libraries write `False`.
fn is_one_of(value: &HeaderValue, all: &[&str]) -> bool {
    all.iter().any(|one| value.as_bytes().eq_ignore_ascii_case(one.as_bytes()))
}

/// What S3 does not accept either of headers that choose an encryption.
fn encryption_error(method: &Method, headers: &HeaderMap) -> Option<&'static str> {
    let header = |name: &str| headers.get(name).map(HeaderValue::as_bytes);
    let of_server = header("x-amz-server-side-encryption");
    let kms_key = header("x-amz-server-side-encryption-aws-kms-key-id");
    let algorithm = header("x-amz-server-side-encryption-customer-algorithm");
    if (of_server.is_some() || kms_key.is_some()) && [Method::GET, Method::HEAD].contains(method) {
        return Some("only a write can choose how the server encrypts");
    }
    if of_server.is_some() && algorithm.is_some() {
        return Some("the server encrypts with a key of its own or with one of the client, not with both");
    }
    if kms_key.is_some() && !of_server.is_some_and(|value| value.starts_with(b"aws:kms")) {
        return Some("a key of KMS is named, but no encryption with KMS");
    }
    None
}

/// # Errors
/// `NotImplemented` that names the header. For what S3 does not have either, `InvalidArgument` or `InvalidStorageClass`.
pub fn check(method: &Method, headers: &HeaderMap) -> Result<(), S3Error> {
    // Every header that is refused below is one of S3's own. Most requests have only those of their signature.
    let asks = |end: &str| !["content-sha256", "date"].contains(&end);
    if !headers.keys().any(|name| name.as_str().strip_prefix("x-amz-").is_some_and(asks)) {
        return Ok(());
    }
    if let Some(why) = encryption_error(method, headers) {
        return Err(S3Error::new("InvalidArgument", why));
    }
    customer_key::given(headers)?;
    let mut grants = headers.iter().filter(|(name, _)| name.as_str().starts_with("x-amz-grant-"));
    if grants.any(|(_, value)| value.to_str().is_ok_and(|text| text.contains("emailAddress="))) {
        return Err(no_addresses());
    }
    for (name, accepted) in HEADERS {
        let is_absent = |value: &HeaderValue| value.is_empty() && ABSENT_IF_EMPTY.contains(name);
        let refused =
            headers.get_all(*name).iter().find(|value| !is_one_of(value, accepted) && !is_absent(value));
        let Some(value) = refused else { continue };
        if VALUES.iter().any(|(known, values)| known == name && !is_one_of(value, values)) {
            let of_storage = *name == "x-amz-storage-class";
            let code = if of_storage { "InvalidStorageClass" } else { "InvalidArgument" };
            return Err(S3Error::new(code, format!("the header {name} has no such value")));
        }
        let message = match accepted {
            [] => format!("the header {name} is not supported"),
            [value] => format!("the header {name} can only be {value:?} here"),
            _ => format!("the header {name} cannot have this value here"),
        };
        return Err(S3Error::new("NotImplemented", message));
    }
    let is_unknown = |name: &&str| {
        FAMILIES
            .iter()
            .any(|(start, known)| name.strip_prefix(*start).is_some_and(|end| !known.contains(&end)))
    };
    match headers.keys().map(http::HeaderName::as_str).find(is_unknown) {
        Some(name) => Err(S3Error::new("NotImplemented", format!("the header {name} is not supported"))),
        None => Ok(()),
    }
}

/// Refuses the headers with which MinIO gives an operation another meaning. The usual operation would succeed, and the client
/// would report what has not happened.
///
/// # Errors
/// `NotImplemented` with what to do instead.
pub fn check_minio_extensions(operation: Operation, headers: &HeaderMap) -> Result<(), S3Error> {
    let (name, message) = match operation {
        Operation::PutObject => (
            "x-amz-meta-snowball-auto-extract",
            "the server does not extract archives (snowball uploads): upload the files one by one",
        ),
        Operation::DeleteObject => (
            "x-minio-force-delete",
            "deleting a prefix in one request (mc rm --purge) is not supported: list the versions and delete them, \
             as mc rm --recursive --versions does",
        ),
        Operation::GetObject | Operation::HeadObject | Operation::ListObjectsV2 => {
            ("x-minio-extract", "the server does not look into ZIP archives (mc --zip): download the archive")
        }
        _ => return Ok(()),
    };
    match headers.get_all(name).iter().any(|value| is_one_of(value, &["true", "t", "1"])) {
        true => Err(S3Error::new("NotImplemented", message)),
        false => Ok(()),
    }
}

/// Refuses a document that says anything, at any depth, in an element that its reader does not know. An entry `Name=value`
/// allows only that value. Empty elements say nothing, and libraries for Go write them for what is not set.
///
/// # Errors
/// `NotImplemented` that names the element.
pub fn check_elements(document: &Element, known: &[&str]) -> Result<(), S3Error> {
    for element in document.children.iter().filter(|element| !is_empty(element)) {
        let allows = |entry: &&str| match entry.split_once('=') {
            Some((name, value)) => name == element.name && element.text.trim().eq_ignore_ascii_case(value),
            None => *entry == element.name,
        };
        if !known.iter().any(allows) {
            let only =
                known.iter().find_map(|entry| entry.strip_prefix(element.name.as_str())?.strip_prefix('='));
            let message = match only {
                Some(value) => format!("{} can only be {value} here", element.name),
                None => format!("{:.100} is not supported", element.name),
            };
            return Err(S3Error::new("NotImplemented", message));
        }
        check_elements(element, known)?;
    }
    Ok(())
}

fn is_empty(element: &Element) -> bool {
    element.text.trim().is_empty() && element.children.iter().all(is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_may_only_say_what_is_so_anyway() {
        let code = |name: &'static str, value: &'static str| {
            let name = http::HeaderName::from_static(name);
            let given = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
            check(&Method::PUT, &given).err().map(|error| error.code())
        };
        for (name, value) in [
            ("x-amz-acl", "private"),
            ("x-amz-acl", "public-read"),
            ("x-amz-grant-read", "id=\"00\""),
            ("x-amz-server-side-encryption-bucket-key-enabled", "False"),
            ("x-amz-server-side-encryption", "AES256"),
            ("x-amz-storage-class", "STANDARD"),
            ("x-amz-storage-class", "REDUCED_REDUNDANCY"),
            ("x-amz-storage-class", ""),
            ("x-amz-acl", ""),
            ("x-amz-meta-x-amz-acl", "public-read"),
            ("x-amz-object-lock-event-hold", "OFF"),
            ("x-amz-user-agent", "aws-sdk-js"),
        ] {
            assert_eq!(code(name, value), None, "{name}: {value}");
        }
        for (name, value) in [
            ("x-amz-acl", "log-delivery-write"),
            ("x-amz-server-side-encryption", "aws:kms"),
            ("x-amz-storage-class", "GLACIER"),
            ("x-amz-write-offset-bytes", "0"),
            ("x-amz-object-lock-event-hold", "ON"),
            ("x-amz-object-lock-of-tomorrow", "ON"),
            ("x-amz-server-side-encryption-context", "e30="),
        ] {
            assert_eq!(code(name, value), Some("NotImplemented"), "{name}: {value}");
        }
        for (name, value, want) in [
            ("x-amz-acl", "public-ready", "InvalidArgument"),
            ("x-amz-grant-read", "emailAddress=\"a@b.c\"", "UnresolvableGrantByEmailAddress"),
            ("x-amz-storage-class", "COLD", "InvalidStorageClass"),
        ] {
            assert_eq!(code(name, value), Some(want), "{name}: {value}");
        }
    }

    #[test]
    fn an_element_that_is_not_known_may_only_be_empty() {
        let passes = |inside: &str| {
            let document = Element::read(format!("<Root><Rule>{inside}</Rule></Root>").as_bytes()).unwrap();
            check_elements(&document, &["Rule", "Days", "Hold=OFF"]).is_ok()
        };
        assert!(["<Days>1</Days>", "<Hold> off </Hold>", "<New> <Days/> </New>"].into_iter().all(passes));
        assert!(
            !["<Hold>ON</Hold>", "<New><Days>1</Days></New>", "<Days><New>1</New></Days>"]
                .into_iter()
                .any(passes)
        );
    }

    #[test]
    fn encryption_that_s3_does_not_have_either_is_another_error() {
        const KEY: (&str, &str) =
            ("x-amz-server-side-encryption-customer-key", "pO3upElrwuEXSoFwCfnZPdSsmt/xWeFa0N9KgDijwVs=");
        const HASH: (&str, &str) =
            ("x-amz-server-side-encryption-customer-key-md5", "DWygnHRtgiJ77HCm+1rvHw==");
        const ALGORITHM: (&str, &str) = ("x-amz-server-side-encryption-customer-algorithm", "AES256");
        const OF_SERVER: (&str, &str) = ("x-amz-server-side-encryption", "AES256");
        const KMS: (&str, &str) = ("x-amz-server-side-encryption", "aws:kms");
        const KMS_KEY: (&str, &str) = ("x-amz-server-side-encryption-aws-kms-key-id", "a");
        let code = |method: &Method, given: &[(&'static str, &'static str)]| {
            let header =
                |&(name, value)| (http::HeaderName::from_static(name), HeaderValue::from_static(value));
            check(method, &given.iter().map(header).collect()).err().map(|error| error.code())
        };
        assert_eq!(code(&Method::PUT, &[OF_SERVER]), None);
        assert_eq!(code(&Method::PUT, &[ALGORITHM, KEY, HASH]), None);
        assert_eq!(code(&Method::PUT, &[KMS, KMS_KEY]), Some("NotImplemented"));
        for wrong in [
            &[OF_SERVER, ALGORITHM, KEY, HASH][..],
            &[OF_SERVER, KMS_KEY],
            &[KMS_KEY],
            &[KEY, HASH],
            &[ALGORITHM],
            &[ALGORITHM, KEY],
            &[ALGORITHM, KEY, (HASH.0, "AAAAAAAAAAAAAAAAAAAAAA==")],
        ] {
            assert_eq!(code(&Method::PUT, wrong), Some("InvalidArgument"), "{wrong:?}");
        }
        assert_eq!(code(&Method::GET, &[OF_SERVER]), Some("InvalidArgument"));
    }
}
