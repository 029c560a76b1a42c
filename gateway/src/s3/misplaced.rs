//! Headers that limit what a write does, on an operation that does not heed them. It would succeed, and copy, replace or delete
//! more than its caller has asked for.

use http::request::Parts;
use s3_protocol::Operation::{self, *};
use s3_protocol::operation::COPY_SOURCE;

use super::error::S3Error;

/// # Errors
/// `InvalidArgument` for a range or a part of a copy, and `NotImplemented` for a condition, as in S3.
pub fn check(operation: Operation, head: &Parts) -> Result<(), S3Error> {
    if head.method.is_safe() {
        return Ok(());
    }
    let mut names = head.headers.iter().filter(|(_, value)| !value.is_empty()).map(|(name, _)| name.as_str());
    names.find_map(|name| refusal(operation, name)).map_or(Ok(()), Err)
}

fn refusal(operation: Operation, header: &str) -> Option<S3Error> {
    let invalid = |why: &str| {
        Some(S3Error::new(
            "InvalidArgument",
            format!("{} cannot have the header {header}: {why}", operation.name()),
        ))
    };
    // Tools send an object's headers with each request of its upload, and with the one that makes sure of its bucket.
    let is_of_upload = matches!(operation, PutObject | CopyObject | CreateMultipartUpload | CreateBucket)
        || operation.subresource() == "uploadId";
    let is_heeded = match (header, operation) {
        ("x-amz-copy-source-range" | "range" | "content-range", CopyObject) => {
            return invalid("it copies the whole object, and UploadPartCopy copies a range");
        }
        ("range" | "content-range", UploadPartCopy) => return invalid("use x-amz-copy-source-range"),
        (_, PutObject | UploadPart) if header.starts_with("x-amz-copy-source-") => {
            return invalid(&format!("a copy needs {COPY_SOURCE}"));
        }
        ("if-match", _) => is_of_upload || operation == DeleteObject,
        ("if-none-match" | "if-unmodified-since", _) => is_of_upload,
        ("x-amz-if-match-size" | "x-amz-if-match-last-modified-time", _) => operation == DeleteObject,
        ("x-amz-if-match-initiated-time", _) => operation == AbortMultipartUpload,
        _ => true,
    };
    (!is_heeded).then(|| {
        S3Error::new(
            "NotImplemented",
            format!("{} does not support the condition {header}", operation.name()),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_heeded_or_refused() {
        for (operation, header, code) in [
            (CopyObject, "x-amz-copy-source-range", Some("InvalidArgument")),
            (UploadPartCopy, "x-amz-copy-source-range", None),
            (UploadPart, "x-amz-copy-source-range", Some("InvalidArgument")),
            (UploadPart, "if-none-match", None),
            (DeleteObject, "if-match", None),
            (DeleteObject, "if-none-match", Some("NotImplemented")),
            (DeleteObjects, "if-match", Some("NotImplemented")),
            (PutObjectTagging, "if-match", Some("NotImplemented")),
            (PutObject, "x-amz-if-match-size", Some("NotImplemented")),
        ] {
            assert_eq!(refusal(operation, header).map(|error| error.code()), code, "{operation:?} {header}");
        }
    }
}
