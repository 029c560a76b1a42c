//! The objects of a content backup, below a prefix in an S3 bucket:
//!
//! ```text
//! chunks/REALM/XX/ID        sealed chunks; XX begins the id, for servers that keep a directory for each prefix
//! metadata/ID               sealed pieces of the state's files, and pages of chunk lists
//! snapshots/TIME-POSITION   one for each backup, written last
//! ```
//!
//! ID is the BLAKE3 of the object, so each can be checked without a key. Objects with other names are never touched.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chunk_format::seal::sealed_length;
use dfs_types::ids::{from_hex, hex};
use dfs_types::limits::MAX_CHUNK_BYTES;
use dfs_types::{ChunkId, ChunkKey, RealmId};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use md5::{Digest as _, Md5};

use super::fault::{FaultKind, ObjectFault, ObjectResult, looks_general};
use super::listing::{ListBucketResult, ListCursor, ListPage};
use crate::s3_remote::{S3Call, S3Client, S3Error};
use tool_kit::merge_join::SortedStream;
use tool_kit::{CliError, Exit, blocking};

/// An object with a wrong hash is read again, because it may have been damaged on the way.
pub(super) const READS: usize = 2;

pub struct Repository {
    s3: S3Client,
    bucket: String,
    /// Empty, or ends in a slash.
    prefix: String,
}

/// What names an object in the repository.
pub(super) trait ObjectName: Sized + 'static {
    const FOLDER: &str;
    fn name(&self) -> String;
    fn parse(name: &str) -> Option<Self>;
    /// The BLAKE3 of the content, if the name tells it.
    fn hash(&self) -> Option<ChunkId>;
}

impl ObjectName for ChunkKey {
    const FOLDER: &str = "chunks";

    fn name(&self) -> String {
        format!("{}/{:02x}/{}", hex(&self.realm.0), self.chunk.0[0], hex(&self.chunk.0))
    }

    fn parse(name: &str) -> Option<Self> {
        Some(Self::new(
            RealmId(from_hex(name.split_once('/')?.0)?),
            ChunkId(from_hex(name.rsplit_once('/')?.1)?),
        ))
    }

    fn hash(&self) -> Option<ChunkId> {
        Some(self.chunk)
    }
}

impl Repository {
    /// `s3` is awaited only if the URL is valid.
    pub async fn open(
        url: &str,
        s3: impl Future<Output = Result<S3Client, CliError>>,
    ) -> Result<Self, CliError> {
        let (bucket, prefix) = parse_url(url).ok_or_else(|| {
            CliError::usage(format!("{url:?} is not of the form s3://BUCKET or s3://BUCKET/PREFIX"))
                .with_hint("the server is named apart, with --s3-endpoint")
        })?;
        Ok(Self { s3: s3.await?, bucket, prefix })
    }

    pub fn url(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.prefix)
    }

    /// For the lease. It leaves out the endpoint, because one server can have several.
    pub(super) fn id(&self) -> [u8; 16] {
        let hash = blake3::hash(self.url().as_bytes());
        std::array::from_fn(|index| hash.as_bytes()[index])
    }

    fn key<N: ObjectName>(&self, name: &N) -> String {
        format!("{}{}/{}", self.prefix, N::FOLDER, name.name())
    }

    fn call<'a>(&'a self, method: Method, key: &'a str) -> S3Call<'a> {
        S3Call { method, bucket: &self.bucket, key, ..S3Call::default() }
    }

    pub(super) fn url_of(&self, name: &impl ObjectName) -> String {
        format!("s3://{}/{}", self.bucket, self.key(name))
    }

    /// While a listing works, neither the server nor the key has failed as a whole.
    async fn fault<T>(&self, error: S3Error) -> ObjectResult<T> {
        let is_down = error.retryable && self.s3.is_down();
        if is_down || (looks_general(&error) && self.snapshots().await.is_err()) {
            return Err(error.into());
        }
        Ok(Err(error.into()))
    }

    pub(super) async fn put(&self, name: &impl ObjectName, body: Bytes) -> ObjectResult<()> {
        // Buckets with Object Lock refuse a put without it.
        let (key, content) = (self.key(name), body.clone());
        let md5 = blocking(move || BASE64_STANDARD.encode(Md5::digest(&content))).await?;
        let call = S3Call { headers: &[("content-md5", &md5)], body, ..self.call(Method::PUT, &key) };
        match self.s3.request(&call).await {
            Ok(_) => Ok(Ok(())),
            Err(error) => self.fault(error).await,
        }
    }

    /// The content, checked against its hash if the name tells one.
    pub(super) async fn get(&self, name: &impl ObjectName) -> ObjectResult<Bytes> {
        let (key, hash) = (self.key(name), name.hash());
        let (call, limit) = (self.call(Method::GET, &key), sealed_length(MAX_CHUNK_BYTES) as usize);
        for _ in 0..READS {
            let body = match self.s3.bytes(&call, limit).await {
                Ok(body) => body,
                Err(error) if error.is_not_found() => break,
                Err(error) => return self.fault(error).await,
            };
            let checked =
                blocking(move || hash.is_none_or(|hash| blake3::hash(&body) == hash.0).then_some(body));
            if let Some(body) = checked.await? {
                return Ok(Ok(body));
            }
        }
        Ok(Err(self.damaged(name)))
    }

    pub(super) async fn must_get(&self, name: &impl ObjectName) -> Result<Bytes, CliError> {
        Ok(self.get(name).await??)
    }

    pub(super) fn damaged(&self, name: &impl ObjectName) -> ObjectFault {
        let error = integrity(format!("{} is missing or damaged", self.url_of(name)));
        ObjectFault { kind: FaultKind::Damaged, error }
    }

    pub(super) async fn delete(&self, name: &impl ObjectName) -> ObjectResult<()> {
        match self.s3.request(&self.call(Method::DELETE, &self.key(name))).await {
            Err(error) if !error.is_not_found() => self.fault(error).await,
            _ => Ok(Ok(())),
        }
    }

    /// The objects of one kind with their sizes, in the order of their names.
    pub(super) fn list<N: ObjectName>(&self) -> SortedStream<'_, N, u64> {
        let pages = stream::try_unfold(Some(ListCursor::default()), move |cursor| async move {
            let Some(cursor) = cursor else { return Ok::<_, CliError>(None) };
            let folder = format!("{}{}/", self.prefix, N::FOLDER);
            let mut query = vec![("list-type", "2"), ("prefix", folder.as_str())];
            query.extend((!cursor.token.is_empty()).then_some(("continuation-token", cursor.token.as_str())));
            let page: ListBucketResult =
                self.s3.xml(&S3Call { query: &query, ..self.call(Method::GET, "") }).await?;
            let ListPage { objects, next } = cursor.advance::<N>(&folder, page).map_err(|why| {
                CliError::failed(format!(
                    "listing s3://{}/{folder} at {}: {why}",
                    self.bucket,
                    self.s3.endpoint()
                ))
            })?;
            Ok(Some((stream::iter(objects).map(Ok::<_, CliError>), next)))
        });
        pages.try_flatten().boxed_local()
    }
}

pub(super) fn integrity(message: String) -> CliError {
    CliError { exit: Exit::Integrity, code: "integrity", message, hint: None, advice: None }
}

/// Whether the argument is meant for S3, and not as a folder.
pub fn is_s3_url(text: &str) -> bool {
    text.trim().to_ascii_lowercase().starts_with("s3://")
}

/// Bucket and prefix.
fn parse_url(url: &str) -> Option<(String, String)> {
    let (_, path) = url.trim().split_once("://").filter(|_| is_s3_url(url))?;
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let names = || prefix.split('/').filter(|name| !name.is_empty());
    let is_valid = !bucket.is_empty()
        && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        && names().all(|name| !matches!(name, "." | "..") && !name.contains(char::is_control));
    is_valid.then(|| (bucket.to_owned(), names().flat_map(|name| [name, "/"]).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_one_spelling() {
        for url in ["s3://b/x y/z", " S3://b//x y/z/ "] {
            assert_eq!(parse_url(url), Some(("b".into(), "x y/z/".into())));
        }
        assert_eq!(parse_url("s3://b/"), Some(("b".into(), String::new())));
        for url in ["/mnt/b", "https://host/b", "s3://", "s3:///x", "s3://host:9000/b", "s3://b/../c"] {
            assert_eq!(parse_url(url), None, "{url}");
        }
    }
}
