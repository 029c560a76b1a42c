//! Which operation a request is. Operations differ in their method, in what the path names, and in names of the query. A read
//! ignores names that ask for no other operation, such as `?v=4`. A write ignores only those that begin with `x-`.

use http::HeaderName;

use crate::operation::{COPY_SOURCE, NOT_IMPLEMENTED, OF_LIST, OF_LIST_V2, Operation, ROWS, Row, Target};

/// What a URL has in its query if it was signed with SigV2.
pub(crate) const OF_SIGV2: [&str; 3] = ["AWSAccessKeyId", "Signature", "Expires"];
/// Headers of HTTP that count in a query too. `Expires` is a name of SigV2. A write with a condition such as `If-Match` in its
/// query is refused, because its author relies on it.
const OF_CONTENT: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-md5",
    "content-type",
];
/// Headers that say nothing about an object. A signer that copies all headers into the query leaves them there.
const OF_TRANSPORT: [&str; 7] =
    ["accept", "accept-encoding", "connection", "date", "expect", "host", "user-agent"];

/// Why a request is no operation of the table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RouteError {
    /// The error code of S3.
    pub code: &'static str,
    pub message: String,
}

fn error(code: &'static str, message: impl Into<String>) -> RouteError {
    RouteError { code, message: message.into() }
}

/// The operation that a request asks for. `names`: those of its query, decoded. `copies`: it names the source of a copy.
///
/// # Errors
/// `NotImplemented` for all that S3 has and we do not, `InvalidArgument` for what S3 does not have either.
pub fn classify(method: &str, target: Target, names: &[&str], copies: bool) -> Result<Operation, RouteError> {
    // Alone, the URL of an object may have this name for a purpose of its own.
    if names.contains(&"part") && names.contains(&"uploadId") {
        return Err(error("NotImplemented", "GetPart is not supported"));
    }
    let rows = || ROWS.iter().filter(|row| row.target == target && row.method == method);
    let has = |name: &&str| if *name == COPY_SOURCE { copies } else { names.contains(name) };
    let row = rows().find(|row| row.selectors.iter().all(has));
    let takes = |row: &Row, name: &str| row.selectors.contains(&name) || row.parameters.contains(&name);
    let is_ignored = |name: &str| is_signers(name) || (is_read(method) && !changes_read(target, name));
    let others =
        names.iter().copied().filter(|name| !row.is_some_and(|row| takes(row, name)) && !is_ignored(name));
    // The parameters of a subresource may stand before it.
    let other = others.min_by_key(|name| !is_not_implemented(target, name));
    match (other, row) {
        (None, Some(row)) => Ok(row.operation),
        (Some(name), _) if rows().any(|row| row.selectors == [name]) => {
            Err(error("InvalidArgument", "the query has names that do not belong together"))
        }
        (Some(name), _) if is_not_implemented(target, name) => {
            Err(error("NotImplemented", format!("{name} is not supported")))
        }
        (Some(name), _) => {
            Err(error("InvalidArgument", format!("this request cannot have {name:?} in its query")))
        }
        (None, None) if method == "POST" && target == Target::Bucket => {
            let message = "a POST of a bucket is a form, and has to come as multipart/form-data";
            Err(error("RequestIsNotMultiPartContent", message))
        }
        (None, None) => Err(error("MethodNotAllowed", "S3 has no such method for this path")),
    }
}

pub(crate) fn is_read(method: &str) -> bool {
    ["GET", "HEAD"].contains(&method)
}

fn is_not_implemented(target: Target, name: &str) -> bool {
    // With this one MinIO's client listens for changes, which works only for one bucket.
    (name == "events" && target != Target::Object) || NOT_IMPLEMENTED.contains(&name)
}

/// Whether a read that ignored this name would answer another question than its caller asks.
fn changes_read(target: Target, name: &str) -> bool {
    // A client that lists a bucket by its host name would take the list of buckets for an empty bucket.
    let lists_objects = target == Target::Service && (OF_LIST.contains(&name) || OF_LIST_V2.contains(&name));
    // No subresource of S3 has this name, so the URL of an object may have it for a purpose of its own.
    let is_subresource = name != "events" && ROWS.iter().any(|row| row.selectors.contains(&name));
    lists_objects || is_not_implemented(target, name) || is_subresource
}

/// Whether this name belongs to a presigned URL, or is a program's own. S3 ignores names that begin with `x-`.
fn is_signers(name: &str) -> bool {
    let is_of_transport = OF_TRANSPORT.iter().any(|header| header.eq_ignore_ascii_case(name));
    name.starts_with("x-") || OF_SIGV2.contains(&name) || is_of_transport || query_header(name).is_some()
}

/// The header for which this name of a query stands. Who signs a URL can put headers into it.
pub fn query_header(name: &str) -> Option<HeaderName> {
    let is_of_s3 = name.get(..6).is_some_and(|start| start.eq_ignore_ascii_case("x-amz-"));
    let is_header = is_of_s3 || OF_CONTENT.iter().any(|header| header.eq_ignore_ascii_case(name));
    // This makes it lower case.
    is_header.then(|| HeaderName::try_from(name).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;

    /// The name of the operation or the code of the error, for a line such as `GET /photos/a?acl`.
    fn check(line: &str, copies: bool) -> &'static str {
        let request = request(line, None);
        let names: Vec<_> = request.query.iter().map(|(name, _)| name.as_str()).collect();
        let found = classify(&request.method, Target::of(&request.bucket, &request.key), &names, copies);
        found.map_or_else(|error| error.code, Operation::name)
    }

    #[test]
    fn no_row_hides_another() {
        for row in ROWS {
            let names = [row.selectors, row.parameters].concat();
            let found = classify(row.method, row.target, &names, names.contains(&COPY_SOURCE));
            assert_eq!(found, Ok(row.operation));
        }
    }

    #[test]
    fn each_request_has_its_operation() {
        for (line, want) in [
            ("GET /", "ListBuckets"),
            ("GET /?x-id=ListBuckets&max-buckets=3", "ListBuckets"),
            ("GET /?bucket-region=us-east-1", "ListBuckets"),
            ("GET /photos", "ListObjects"),
            ("GET /photos?lifecycle&withUpdatedAt=true", "GetBucketLifecycleConfiguration"),
            ("HEAD /photos/font.woff?v=4&events&part=2", "HeadObject"),
            ("GET /photos?x-source=backup", "ListObjects"),
            ("GET /photos/?prefix=a&delimiter=%2F&max-keys=0", "ListObjects"),
            ("GET /photos?list-type=2&encoding-type=url&fetch-owner=true", "ListObjectsV2"),
            ("GET /photos?list-type=2&metadata=true", "ListObjectsV2"),
            ("GET /photos?versions", "ListObjectVersions"),
            ("GET /photos?versioning", "GetBucketVersioning"),
            ("PUT /photos?versioning", "PutBucketVersioning"),
            ("PUT /photos?object-lock", "PutObjectLockConfiguration"),
            ("PUT /photos/a?retention&versionId=1", "PutObjectRetention"),
            ("GET /photos/a?legal-hold", "GetObjectLegalHold"),
            ("GET /photos?uploads&prefix=a", "ListMultipartUploads"),
            ("GET /photos?location=", "GetBucketLocation"),
            ("HEAD /photos", "HeadBucket"),
            ("PUT /photos", "CreateBucket"),
            ("PUT /photos?acl", "PutBucketAcl"),
            ("GET /photos/a?acl&versionId=null", "GetObjectAcl"),
            ("GET /photos?policy", "GetBucketPolicy"),
            ("DELETE /photos?policy", "DeleteBucketPolicy"),
            ("DELETE /photos", "DeleteBucket"),
            ("POST /photos?delete", "DeleteObjects"),
            ("GET /photos/a//b", "GetObject"),
            ("GET /photos/thanks.html?bucket=photos&key=a&etag=%22b%22", "GetObject"),
            ("HEAD /photos/a?partNumber=1", "HeadObject"),
            ("GET /photos/a?response-expires=0&X-Amz-Signature=0&X-Amz-Expires=9", "GetObject"),
            ("GET /photos/a?AWSAccessKeyId=K&Signature=s&Expires=1", "GetObject"),
            ("GET /photos/a?uploadId=u&max-parts=9", "ListParts"),
            ("GET /photos/a?attributes", "GetObjectAttributes"),
            ("PUT /photos/a?x-amz-meta-colour=red&Content-Type=a/b", "PutObject"),
            ("PUT /photos/a?partNumber=1&uploadId=u", "UploadPart"),
            ("DELETE /photos/a", "DeleteObject"),
            ("DELETE /photos/a?uploadId=u", "AbortMultipartUpload"),
            ("POST /photos/a?uploads", "CreateMultipartUpload"),
            ("POST /photos/a?uploadId=u", "CompleteMultipartUpload"),
            ("DELETE /photos?lifecycle", "DeleteBucketLifecycle"),
            ("DELETE /photos?website", "DeleteBucketWebsite"),
            ("DELETE /photos/a?tagging&versionId=null", "DeleteObjectTagging"),
            ("PUT /photos?tagging", "PutBucketTagging"),
            ("DELETE /photos?cors", "DeleteBucketCors"),
            ("GET /photos?website", "GetBucketWebsite"),
            ("PUT /photos?website", "PutBucketWebsite"),
            ("GET /photos?encryption", "GetBucketEncryption"),
        ] {
            assert_eq!(check(line, false), want, "{line}");
        }
        for (line, want) in [
            ("PUT /photos/a", "CopyObject"),
            ("PUT /photos/a?partNumber=1&uploadId=u", "UploadPartCopy"),
            ("PUT /photos/a?tagging", "PutObjectTagging"),
            ("GET /photos/a", "GetObject"),
        ] {
            assert_eq!(check(line, true), want, "{line} with a source");
        }
    }

    #[test]
    fn what_is_not_supported_is_refused_and_not_ignored() {
        for (line, want) in [
            ("PUT /photos?replication", "NotImplemented"),
            ("DELETE /photos?versioning", "NotImplemented"),
            ("DELETE /photos/a?retention", "NotImplemented"),
            ("POST /photos/a?select&select-type=2", "NotImplemented"),
            ("GET /photos/a?torrent", "NotImplemented"),
            ("POST /photos", "RequestIsNotMultiPartContent"),
            ("GET /?events=s3:ObjectCreated:*&ping=10", "NotImplemented"),
            ("GET /photos?inventory&id=1", "NotImplemented"),
            ("DELETE /photos?id=1&inventory", "NotImplemented"),
            ("GET /photos/a?annotationName=b&annotation", "NotImplemented"),
            ("GET /photos/a?partNumber=1&uploadId=u&part", "NotImplemented"),
            ("GET /photos?default-storage-class", "NotImplemented"),
            ("GET /photos?acl&policy", "InvalidArgument"),
            ("GET /?list-type=2", "InvalidArgument"),
            ("GET /?delimiter=/", "InvalidArgument"),
            ("PUT /photos/a?v=4", "InvalidArgument"),
            ("DELETE /photos/a?versionid=4", "InvalidArgument"),
            ("PUT /photos/a?uploads", "InvalidArgument"),
            ("DELETE /photos?prefix=a", "InvalidArgument"),
            ("DELETE /", "MethodNotAllowed"),
            ("POST /photos/a", "MethodNotAllowed"),
            ("BREW /photos/a", "MethodNotAllowed"),
        ] {
            assert_eq!(check(line, false), want, "{line}");
        }
    }
}
