//! The buckets of the source, and which bucket here each of them goes to.

use dfs_client::v1::{self, AccessSetting};
use dfs_client::{BucketOptions, Client, ErrorCode};
use dfs_types::BucketName;
use s3_protocol::xml::Element;
use serde::Serialize;
use tool_kit::CliError;

use crate::import::source::unreadable;
use crate::s3_remote::{S3Call, S3Client};

const MAX_LIST_BYTES: usize = 16 << 20;

/// Of a bucket's import.
#[derive(Serialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    New,
    Open,
    Finished,
}

/// All that the source shows to our key.
pub(super) async fn list(s3: &S3Client) -> Result<Vec<String>, CliError> {
    let (mut names, mut token) = (Vec::new(), String::new());
    loop {
        let query = [("continuation-token", token.as_str())];
        let call = S3Call { query: &query[..usize::from(!token.is_empty())], ..S3Call::default() };
        let page = Element::read(&s3.bytes(&call, MAX_LIST_BYTES).await?).unwrap_or_default();
        let buckets = page.child("Buckets").ok_or_else(|| unreadable("list of buckets", &page.name))?;
        names.extend(buckets.all("Bucket").filter_map(|bucket| bucket.text_of("Name")).map(str::to_owned));
        match page.text_of("ContinuationToken").unwrap_or_default() {
            "" => return Ok(names),
            next if next == token => return Err(unreadable("continuation token", next)),
            next => token = next.to_owned(),
        }
    }
}

/// The buckets of the cluster.
pub(super) struct Destinations {
    /// As they were for the plan.
    pub buckets: Vec<v1::Bucket>,
    pub caller: String,
    take_over: bool,
}

impl Destinations {
    pub async fn read(
        client: &Client,
        caller: &v1::PrincipalInfo,
        take_over: bool,
    ) -> Result<Self, CliError> {
        let mut buckets = Vec::new();
        // A list lacks shares and imports.
        for listed in client.buckets().await? {
            buckets.push(client.bucket(&listed.name).await?);
        }
        Ok(Self { buckets, caller: caller.name.clone(), take_over })
    }

    pub fn here(&self, name: &str) -> Option<&v1::Bucket> {
        self.buckets.iter().find(|bucket| bucket.name == name)
    }

    /// A bucket whose import from there has begun, under any name. Otherwise the one of the same name, if nobody uses it.
    pub async fn of(&self, client: &Client, server: &str, source: &str) -> Result<(String, State), CliError> {
        let url = format!("{server}/{source}");
        let namesake = self.here(source);
        let is_from_there =
            |bucket: &&v1::Bucket| bucket.import.as_ref().is_some_and(|import| import.source == url);
        let has_moved = |bucket: &&v1::Bucket| {
            self.take_over
                && bucket
                    .import
                    .as_ref()
                    .is_some_and(|import| import.source.rsplit('/').next() == Some(source))
        };
        let begun = namesake.filter(is_from_there).or_else(|| self.buckets.iter().find(is_from_there));
        if let Some(bucket) = begun.or(namesake.filter(has_moved)) {
            let is_finished = bucket.import.as_ref().is_some_and(|import| import.finished);
            return Ok((bucket.name.clone(), if is_finished { State::Finished } else { State::Open }));
        }
        let hint =
            format!("begin it with `dfsctl import s3://{source} dfs://NAME`, and --all continues there");
        let obstacle = match namesake {
            Some(bucket) => self.obstacle(client, bucket).await?,
            None => BucketName::new(source).err().map(|error| error.message),
        };
        match obstacle {
            Some(message) => Err(CliError::failed(message).with_hint(hint)),
            None => Ok((source.to_owned(), State::New)),
        }
    }

    /// Makes a bucket that the plan calls new. Hours may have passed, in which a user has taken the name.
    pub async fn claim(&self, client: &Client, name: &str) -> Result<(), CliError> {
        match client.create_bucket(name, BucketOptions::default()).await {
            Err(error) if error.code == ErrorCode::AlreadyExists => {}
            created => return Ok(created.map(drop)?),
        }
        self.obstacle(client, &client.bucket(name).await?)
            .await?
            .map_or(Ok(()), |message| Err(CliError::failed(message)))
    }

    /// An empty bucket that the operator has prepared, with an erasure code or a quota, has none.
    async fn obstacle(&self, client: &Client, bucket: &v1::Bucket) -> Result<Option<String>, CliError> {
        let name = &bucket.name;
        let mut amounts = bucket.usage.iter().flat_map(|usage| usage.stored.iter().chain(&usage.kept));
        let why = if let Some(import) = &bucket.import {
            format!("was imported from {}: if only the address has changed, pass --take-over", import.source)
        } else if bucket.owner_name != self.caller {
            format!("belongs to {}", bucket.owner_name)
        } else if amounts.any(|amount| *amount != v1::Amount::default()) {
            "has files".to_owned()
        } else if bucket.public
            || bucket.publish() != v1::DagProfile::Unspecified
            || !bucket.permissions.is_empty()
            || !client.folder_grants(&format!("/{name}/")).await?.is_empty()
            || !client.bucket_access(name, AccessSetting::Policy).await?.policy.is_empty()
            || self.has_acl(client, bucket).await?
        {
            "is shared, or has a policy".to_owned()
        } else {
            return Ok(None);
        };
        Ok(Some(format!("the bucket {name} here {why}")))
    }

    async fn has_acl(&self, client: &Client, bucket: &v1::Bucket) -> Result<bool, CliError> {
        let acl = client.bucket_access(&bucket.name, AccessSetting::List).await?.list.unwrap_or_default();
        Ok(acl.grants.iter().any(|grant| grant.grantee != bucket.owner))
    }
}
