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
use serde::Deserialize;

use crate::s3_remote::{S3Call, S3Client};
use tool_kit::merge_join::SortedStream;
use tool_kit::{CliError, Exit, blocking};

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

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListBucketResult {
    #[serde(default)]
    contents: Vec<ListedObject>,
    is_truncated: bool,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedObject {
    key: String,
    size: u64,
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

    pub(super) async fn put(&self, name: &impl ObjectName, body: Bytes) -> Result<(), CliError> {
        // Buckets with Object Lock refuse a put without it.
        let (key, content) = (self.key(name), body.clone());
        let md5 = blocking(move || BASE64_STANDARD.encode(Md5::digest(&content))).await?;
        self.s3
            .request(&S3Call { headers: &[("content-md5", &md5)], body, ..self.call(Method::PUT, &key) })
            .await?;
        Ok(())
    }

    /// None if it is absent or does not have its hash.
    pub(super) async fn get(&self, name: &impl ObjectName) -> Result<Option<Bytes>, CliError> {
        let (key, hash) = (self.key(name), name.hash());
        let body =
            match self.s3.bytes(&self.call(Method::GET, &key), sealed_length(MAX_CHUNK_BYTES) as usize).await
            {
                Err(error) if error.is_not_found() => return Ok(None),
                body => body?,
            };
        blocking(move || hash.is_none_or(|hash| blake3::hash(&body) == hash.0).then_some(body)).await
    }

    pub(super) async fn must_get(&self, name: &impl ObjectName) -> Result<Bytes, CliError> {
        self.get(name).await?.ok_or_else(|| self.damaged(name))
    }

    pub(super) fn damaged(&self, name: &impl ObjectName) -> CliError {
        integrity(format!("s3://{}/{} is missing or damaged", self.bucket, self.key(name)))
    }

    pub(super) async fn delete(&self, name: &impl ObjectName) -> Result<(), CliError> {
        match self.s3.request(&self.call(Method::DELETE, &self.key(name))).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// The objects of one kind with their sizes, in the order of their names.
    pub(super) fn list<N: ObjectName>(&self) -> SortedStream<'_, N, u64> {
        let pages = stream::try_unfold(Some(String::new()), move |token| async move {
            let Some(token) = token else { return Ok(None) };
            let folder = format!("{}{}/", self.prefix, N::FOLDER);
            let mut query = vec![("list-type", "2"), ("prefix", folder.as_str())];
            query.extend((!token.is_empty()).then_some(("continuation-token", token.as_str())));
            let page: ListBucketResult =
                self.s3.xml(&S3Call { query: &query, ..self.call(Method::GET, "") }).await?;
            let next = page
                .next_continuation_token
                .filter(|next| page.is_truncated && !next.is_empty() && *next != token);
            if page.is_truncated && next.is_none() {
                return Err(CliError::failed(format!(
                    "{} cannot continue a listing: it must support ListObjectsV2",
                    self.s3.endpoint()
                )));
            }
            let ours = page.contents.into_iter().filter_map(move |object| {
                let name = object.key.strip_prefix(&folder)?;
                N::parse(name).filter(|parsed| parsed.name() == name).map(|parsed| Ok((parsed, object.size)))
            });
            Ok(Some((stream::iter(ours), next)))
        });
        pages.try_flatten().boxed_local()
    }
}

pub(super) fn integrity(message: String) -> CliError {
    CliError { exit: Exit::Integrity, code: "integrity", message, hint: None }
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
