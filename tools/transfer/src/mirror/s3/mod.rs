//! An S3 server as a mirror's destination: its buckets, and which object stands for which file.
//!
//! It has no change feed, no history that a mirror reads, and no keys of ours: it gets plaintext, and there is no fail-back from it.

mod bucket;
mod listing;
mod object;
mod write;

use std::cell::Cell;

use bytes::Bytes;
use dfs_client::v1::FileInfo;
use http::{Method, StatusCode};
use serde::Deserialize;
use tool_kit::address::Address;
use tool_kit::{CliError, Exit};

pub(super) use self::object::{
    TAGS_REFUSED, accepted_labels_differ, labels_differ, may_refuse_tags, tags_refused,
};
use super::Scope;
use super::files::on;
use crate::s3_remote::{S3Call, S3Client, S3Error};

/// Of the responses whose content does not matter.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

pub struct S3Destination {
    client: S3Client,
    /// Empty: each bucket goes to the one of its own name.
    bucket: String,
    /// Stands before every key. Empty, or with a slash at its end.
    prefix: String,
    /// False once the server has said that it does not implement conditions: of writes, and of deletes.
    takes_conditions: (Cell<bool>, Cell<bool>),
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct BucketList {
    buckets: Buckets,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Buckets {
    bucket: Vec<Bucket>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Bucket {
    name: String,
}

impl S3Destination {
    /// `url` is `s3://`, or `s3://BUCKET[/PREFIX]` for a scope within one bucket.
    pub fn new(client: S3Client, url: &str, scope: &Scope) -> Result<Self, CliError> {
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = Address { bucket: bucket.to_owned(), key: prefix.to_owned() }.prefix();
        let is_name = bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        if !is_name || object::has_dot_name(rest) || (bucket.is_empty() && !rest.is_empty()) {
            return Err(CliError::usage("--to does not name a bucket of an S3 server").with_hint(
                "write s3://BUCKET or s3://BUCKET/PREFIX, and name the server with --s3-endpoint",
            ));
        }
        let is_one_bucket = match scope {
            Scope::AllBuckets => false,
            Scope::Folders(folders) => folders.windows(2).all(|pair| pair[0].bucket == pair[1].bucket),
        };
        if !bucket.is_empty() && !is_one_bucket {
            return Err(CliError::usage("the keys of several buckets would collide in one")
                .with_hint("with `--to s3://` each bucket goes to the one of its own name"));
        }
        let takes_conditions = (Cell::new(true), Cell::new(true));
        Ok(Self { client, bucket: bucket.to_owned(), prefix, takes_conditions })
    }

    pub fn url(&self) -> String {
        let slash = if self.bucket.is_empty() { "" } else { "/" };
        format!("{}/{}{slash}{}", self.client.endpoint(), self.bucket, self.prefix)
    }

    pub(super) fn is_down(&self) -> bool {
        self.client.is_down()
    }

    fn bucket_for<'s>(&'s self, source_bucket: &'s str) -> &'s str {
        if self.bucket.is_empty() { source_bucket } else { &self.bucket }
    }

    /// The bucket and the key of the object for a path of the source.
    fn locate<'s>(&'s self, path: &'s str) -> (&'s str, String) {
        let (bucket, key) = split(path);
        (self.bucket_for(bucket), format!("{}{key}", self.prefix))
    }

    /// For messages: the object for a path of the source.
    pub(super) fn url_of(&self, path: &str) -> String {
        let (bucket, key) = self.locate(path);
        format!("s3://{bucket}/{key}")
    }

    pub(super) async fn has_bucket(&self, source_bucket: &str) -> Result<bool, CliError> {
        // Unlike the response to HEAD, this one says why it is a refusal.
        let query = [("list-type", "2"), ("max-keys", "1"), ("prefix", self.prefix.as_str())];
        let call = S3Call { bucket: self.bucket_for(source_bucket), query: &query, ..S3Call::default() };
        match self.client.bytes(&call, MAX_RESPONSE_BYTES).await {
            Err(error) if error.code == "NoSuchBucket" => Ok(false),
            outcome => outcome.map(|_| true).map_err(refused),
        }
    }

    pub(super) async fn buckets(&self) -> Result<Vec<Address>, CliError> {
        let list: BucketList = self.client.xml(&S3Call::default()).await.map_err(refused)?;
        Ok(list
            .buckets
            .bucket
            .into_iter()
            .map(|one| Address { bucket: one.name, key: String::new() })
            .collect())
    }

    /// `is_wanted`: the source has a file under this path. Otherwise a key that the server cannot have is no failure.
    pub(super) async fn find(&self, path: &str, is_wanted: bool) -> Result<Option<FileInfo>, CliError> {
        let (bucket, key) = self.locate(path);
        if let Err(error) = object::check_key(&key) {
            return if is_wanted { Err(error) } else { Ok(None) };
        }
        let head = S3Call { method: Method::HEAD, bucket, key: &key, ..S3Call::default() };
        let error = match self.client.request(&head).await {
            Ok(response) => return Ok(Some(object::read(path, &response))),
            Err(error) if error.is_not_found() => return Ok(None),
            Err(error) if error.status != Some(StatusCode::BAD_REQUEST) => return Err(refused(error)),
            Err(error) => error,
        };
        // Only the response to GET tells an invalid key or a customer's encryption key from expired credentials.
        let get = S3Call { method: Method::GET, headers: &[("range", "bytes=0-0")], ..head };
        let explained = self.client.request(&get).await.err();
        let is_about_key =
            explained.as_ref().is_some_and(|error| error.status == Some(StatusCode::BAD_REQUEST));
        let error = refused(explained.unwrap_or(error));
        if is_about_key && error.exit == Exit::Failed && !is_wanted { Ok(None) } else { Err(error) }
    }
}

/// The bucket and the key.
fn split(path: &str) -> (&str, &str) {
    path.strip_prefix('/').and_then(|path| path.split_once('/')).unwrap_or_default()
}

fn document(root: &str, content: &str) -> Bytes {
    format!("<{root} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{content}</{root}>").into()
}

fn refused(error: S3Error) -> CliError {
    on("destination", error.into())
}
