//! Keys with a leading slash. MinIO reads `/up//a` as `up/a`, so applications that came from there use both names. A bucket
//! that was imported from MinIO goes on reading them so. In all other buckets a key is what it is.

use std::borrow::Cow;

use dfs_types::percent;

use crate::operation::COPY_SOURCE;
use crate::scope::copied_object;
use crate::{Operation, S3Request};

/// Which keys of a request lose their leading slashes. The member that issues the ticket decides, and the gateway follows it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DroppedSlashes {
    pub in_bucket: bool,
    /// In the source of a copy.
    pub in_source: bool,
}

impl DroppedSlashes {
    /// `drops` says it of a bucket, and is asked only if the request may have such a key.
    ///
    /// # Errors
    /// Those of `drops`.
    pub fn of<E>(request: &S3Request, drops: impl Fn(&str) -> Result<bool, E>) -> Result<Self, E> {
        let has_keys_in_body =
            request.method == "POST" && request.operation() == Some(Operation::DeleteObjects);
        let source = request.copy_source().and_then(copied_object).filter(|(_, key)| key.starts_with('/'));
        Ok(Self {
            in_bucket: (request.key.starts_with('/') || has_keys_in_body) && drops(&request.bucket)?,
            in_source: source.map_or(Ok(false), |(bucket, _)| drops(&bucket))?,
        })
    }

    /// The key that is used for this one of the request's bucket.
    pub fn key(self, key: &str) -> Cow<'_, str> {
        cleaned(key).filter(|_| self.in_bucket).map_or(key.into(), Cow::Owned)
    }

    /// The same for a value of `x-amz-copy-source`.
    pub fn source(self, source: &str) -> Cow<'_, str> {
        let (path, query) = source.split_at(source.find('?').unwrap_or(source.len()));
        let rewritten = || {
            let (bucket, key) = copied_object(path)?;
            let start = if path.starts_with('/') { "/" } else { "" };
            Some(format!("{start}{bucket}/{}{query}", percent::encode(&cleaned(&key)?, false)))
        };
        self.in_source.then(rewritten).flatten().map_or(source.into(), Cow::Owned)
    }

    /// The request as if it had named the keys that are used.
    pub fn applied_to(self, request: &S3Request) -> Cow<'_, S3Request> {
        if self == Self::default() {
            return Cow::Borrowed(request);
        }
        let mut request = S3Request { key: self.key(&request.key).into_owned(), ..request.clone() };
        for (_, source) in request.headers.iter_mut().filter(|(name, _)| name == COPY_SOURCE) {
            *source = self.source(source).into_owned();
        }
        Cow::Owned(request)
    }
}

/// None: it stays. So does a key of nothing but slashes, because an empty one would stand for the whole bucket.
fn cleaned(key: &str) -> Option<String> {
    let names: Vec<_> = key.strip_prefix('/')?.split('/').filter(|name| !name.is_empty()).collect();
    (!names.is_empty()).then(|| names.join("/") + if key.ends_with('/') { "/" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::request;

    fn used(line: &str, source: Option<&str>) -> S3Request {
        let request = request(line, source.map(|source| (COPY_SOURCE, source)));
        let dropped = DroppedSlashes::of(&request, |bucket| Ok::<_, ()>(bucket == "minio")).unwrap();
        dropped.applied_to(&request).into_owned()
    }

    #[test]
    fn only_a_bucket_from_minio_drops_slashes_and_no_key_becomes_empty() {
        for (path, key) in [
            ("/minio//up/a", "up/a"),
            ("/minio/%2F/up//a//", "up/a/"),
            ("/minio/up//a", "up//a"),
            ("/minio///", "//"),
            ("/other//up/a", "/up/a"),
        ] {
            assert_eq!(used(&format!("GET {path}"), None).key, key, "{path}");
        }
    }

    #[test]
    fn the_source_of_a_copy_follows_its_own_bucket() {
        for (source, want) in [
            ("minio//up/a+b%2B?versionId=7", "minio/up/a%20b%2B?versionId=7"),
            ("/minio/%2Fa", "/minio/a"),
            ("other//a", "other//a"),
        ] {
            let request = used("PUT /other//b", Some(source));
            assert_eq!((request.key.as_str(), request.header(COPY_SOURCE)), ("/b", Some(want)));
        }
    }
}
