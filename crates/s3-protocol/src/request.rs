//! A request as far as it was signed.

use crate::operation::{COPY_SOURCE, Operation, Target, VERSION_ID};
use crate::route::{OF_SIGV2, classify, is_read};

/// What the metadata service reads from a signed text. Nothing in it is the word of a gateway.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct S3Request {
    pub method: String,
    /// Empty for the service itself, which lists the buckets.
    pub bucket: String,
    /// Empty for the bucket itself.
    pub key: String,
    /// Names and values, decoded.
    pub query: Vec<(String, String)>,
    /// Names in lower case, and values.
    pub headers: Vec<(String, String)>,
}

impl S3Request {
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// None: the table has no such operation, or the signed text could stand for another request.
    pub fn operation(&self) -> Option<Operation> {
        // SigV2 signs a version id, but not every subresource that takes one.
        let names: Vec<_> =
            self.query.iter().map(|(name, _)| name.as_str()).filter(|name| *name != VERSION_ID).collect();
        let target = Target::of(&self.bucket, &self.key);
        let operation = classify(&self.method, target, &names, self.header(COPY_SOURCE).is_some()).ok()?;
        // A subresource stands once, and `response-*` is only for an answer with content.
        let subresource = operation.subresource();
        let rivals = names.iter().filter(|name| **name == subresource || name.starts_with("response-"));
        let is_list_of_events = operation == Operation::ListenBucketNotification;
        let is_ambiguous = !subresource.is_empty() && !is_list_of_events && rivals.count() > 1;
        // Older gateways do not look for the source of a copy in the query. SigV2 does not sign its own parameters.
        let is_stray = |name: &&str| name.eq_ignore_ascii_case(COPY_SOURCE) || OF_SIGV2.contains(name);
        let has_stray = !is_read(&self.method) && names.iter().any(is_stray);
        (!is_ambiguous && !has_stray).then_some(operation)
    }

    /// The file that this request copies, as it was written but without its version. None: it copies nothing, whatever its
    /// headers say.
    pub fn copy_source(&self) -> Option<&str> {
        let source = self.header(COPY_SOURCE)?.split('?').next();
        source.filter(|_| matches!(self.operation(), Some(Operation::CopyObject | Operation::UploadPartCopy)))
    }
}

/// Bucket and key of a decoded path. None: there is a key without a bucket, which would mean every bucket.
pub fn split_path(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_prefix('/')?;
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    (!bucket.is_empty() || path.is_empty()).then_some((bucket, key))
}

#[cfg(test)]
pub(crate) mod tests {
    use dfs_types::percent;

    use super::*;

    /// `PUT /photos/a?tagging`, and perhaps a signed header.
    pub(crate) fn request(line: &str, header: Option<(&str, &str)>) -> S3Request {
        let (method, target) = line.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = percent::decode(path).unwrap();
        let (bucket, key) = split_path(&path).unwrap();
        S3Request {
            method: method.to_owned(),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            query: percent::query(query).unwrap(),
            headers: header.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().collect(),
        }
    }

    #[test]
    fn a_key_needs_a_bucket() {
        assert_eq!((split_path("//a"), split_path("photos")), (None, None));
    }

    /// This is what SigV2 signs of `PUT /photos/a?retention&versionId=7`.
    #[test]
    fn a_version_id_alone_changes_no_operation() {
        assert_eq!(request("PUT /photos/a?versionId=7", None).operation(), Some(Operation::PutObject));
    }

    #[test]
    fn only_a_copy_has_a_source() {
        let source = Some((COPY_SOURCE, "open/b?x=.jpg"));
        assert_eq!(request("PUT /photos/a", source).copy_source(), Some("open/b"));
        for line in ["POST /photos/a?uploads", "PUT /photos/a?acl", "PUT /photos", "GET /photos/a"] {
            assert_eq!(request(line, source).copy_source(), None, "{line}");
        }
    }
}
