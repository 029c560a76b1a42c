//! Which bucket and key a request names. Buckets stand in the path, or before the name of the gateway in that of the host.

use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{BucketName, DfsError, Key};
use http::{HeaderMap, Uri};
use s3_protocol::Target;

use super::error::S3Error;
use crate::{percent, virtual_host};

/// The bucket and the key that a request names. Both can be empty. A key is what it is: nothing is cleaned or joined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    pub bucket: String,
    pub key: String,
}

impl Address {
    /// # Errors
    /// For names that no bucket or key can have.
    pub fn of(uri: &Uri, headers: &HeaderMap, hosts: &[String]) -> Result<Self, S3Error> {
        let path = percent::decode(uri.path())
            .ok_or_else(|| S3Error::new("InvalidURI", "Couldn't parse the specified URI."))?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let (bucket, key) = match virtual_host::bucket(uri, headers, hosts)? {
            Some(bucket) => (bucket, path),
            None => {
                let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
                (bucket.to_owned(), key)
            }
        };
        Self::new(bucket, key)
    }

    /// # Errors
    /// For names that no bucket or key can have.
    pub fn new(bucket: String, key: &str) -> Result<Self, S3Error> {
        if !(bucket.is_empty() && key.is_empty()) {
            let invalid = |error: DfsError| S3Error::new("InvalidBucketName", error.message);
            bucket.parse::<BucketName>().map_err(invalid)?;
        }
        if key.len() > MAX_KEY_BYTES {
            let message = format!("the key has {} bytes, at most {MAX_KEY_BYTES} are allowed", key.len());
            return Err(S3Error::new("KeyTooLongError", message));
        }
        if !key.is_empty() {
            Key::new(key)?;
        }
        Ok(Self { bucket, key: key.to_owned() })
    }

    pub fn target(&self) -> Target {
        Target::of(&self.bucket, &self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;
    use http::header::HOST;

    #[test]
    fn keys_stay_as_they_are_and_buckets_can_stand_in_the_host_name() {
        let hosts = ["example.com".to_owned(), "s3.example.com".to_owned()];
        let names = |host: &str, path: &str| {
            let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_str(host).unwrap())]);
            let address = Address::of(&path.parse().unwrap(), &headers, &hosts).unwrap();
            (address.bucket, address.key)
        };
        for (host, path, bucket, key) in [
            ("s3.example.com:9000", "/photos/a", "photos", "a"),
            ("127.0.0.1:9000", "/photos/./a//b/", "photos", "./a//b/"),
            ("photos.s3.example.com", "/a%2Fb+%25%C3%A4", "photos", "a/b+%ä"),
            ("Photos.Example.com:9000", "//a", "photos", "/a"),
            ("my.photos.s3.example.com", "/photos/a", "my.photos", "photos/a"),
            ("photos.s3.example.com", "/", "photos", ""),
            ("photos.example.org", "/", "", ""),
            ("[::1]:9000", "/photos/", "photos", ""),
        ] {
            assert_eq!(names(host, path), (bucket.to_owned(), key.to_owned()), "{host}{path}");
        }
    }

    #[test]
    fn names_that_nothing_can_have_are_refused() {
        let long = format!("/photos/{}", "k".repeat(1025));
        for (path, code) in [
            ("/Photos", "InvalidBucketName"),
            ("//a", "InvalidBucketName"),
            ("/photos/%zz", "InvalidURI"),
            ("/photos/%00", "InvalidArgument"),
            (long.as_str(), "KeyTooLongError"),
        ] {
            let found = Address::of(&path.parse().unwrap(), &HeaderMap::new(), &[]);
            assert_eq!(found.map_err(|error| error.code()), Err(code), "{path}");
        }
    }
}
