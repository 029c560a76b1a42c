//! Calls about S3 keys, with which users sign requests to gateways.

use dfs_proto::v1;

use super::buckets::older_servers;
use crate::options::{ApiKeyOptions, S3KeyOptions};
use crate::{Client, Result};

impl Client {
    /// Makes an S3 key. Only this answer holds its secret. All else is as for
    /// [`create_api_key`](Self::create_api_key), and [`revoke_api_key`](Self::revoke_api_key) ends it.
    pub async fn create_s3_key(&self, options: &ApiKeyOptions, current: &str) -> Result<v1::S3KeyInfo> {
        self.create_s3_key_with(options, &S3KeyOptions::default(), current).await
    }

    /// The same with a prefix, or with an existing pair, whose secret the response does not hold.
    ///
    /// # Errors
    /// `already_exists` if the access key was imported before, even if it has been revoked since.
    pub async fn create_s3_key_with(
        &self,
        options: &ApiKeyOptions,
        s3: &S3KeyOptions,
        current: &str,
    ) -> Result<v1::S3KeyInfo> {
        let (access_key, secret_key) = s3.pair.clone().unwrap_or_default();
        let build = |mutation| v1::CreateS3KeyRequest {
            mutation: Some(mutation),
            user: options.user.clone(),
            label: options.label.clone(),
            lifetime_ms: options.lifetime_ms,
            buckets: options.buckets.clone(),
            actions: options.actions,
            current: current.to_owned(),
            key_prefix: s3.key_prefix.clone(),
            imported_access_key: access_key.clone(),
            imported_secret_key: secret_key.to_string(),
            root: s3.root,
        };
        let key = self.change(build).await?;
        // A server of an older release ignores these, and has made a key that may do more than was asked for.
        if key.key_prefix != s3.key_prefix
            || key.root != s3.root
            || (s3.pair.is_some() && key.access_key != access_key)
        {
            self.revoke_api_key(&key.credential_id).await?;
            return Err(older_servers("the cluster cannot make this S3 key"));
        }
        Ok(key)
    }

    /// The S3 keys of a user; an empty name means the caller.
    pub async fn s3_keys(&self, user: &str) -> Result<Vec<v1::S3KeyInfo>> {
        Ok(self.ask(v1::ListS3KeysRequest { user: user.to_owned() }).await?.keys)
    }
}
