//! Calls about buckets.

use dfs_proto::v1;
use dfs_proto::v1::DagProfile;
use dfs_types::{DfsError, ErrorCode, Step};

use crate::options::BucketOptions;
use crate::{Client, Result};

impl Client {
    /// Makes a bucket. `already_exists` when the name is taken.
    pub async fn create_bucket(&self, name: &str, options: BucketOptions) -> Result<v1::Bucket> {
        let build = |mutation| v1::CreateBucketRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            policy: options.wire_policy(),
            keep_ms: options.keep_ms,
            realm: options.realm as i32,
            versioning: options.versioning as i32,
            object_lock: options.object_lock,
            compression: options.compression.unwrap_or_default().into(),
        };
        with_its_options(self.change(build).await?, &options)
    }

    pub async fn bucket(&self, name: &str) -> Result<v1::Bucket> {
        self.ask(v1::GetBucketRequest { name: name.to_owned() }).await
    }

    /// All buckets this caller may see, by name.
    pub async fn buckets(&self) -> Result<Vec<v1::Bucket>> {
        let mut all = Vec::new();
        let mut cursor = String::new();
        loop {
            let page = self.ask(v1::ListBucketsRequest { cursor: cursor.clone(), limit: 0 }).await?;
            all.extend(page.buckets);
            cursor = page.next_cursor;
            if cursor.is_empty() {
                return Ok(all);
            }
        }
    }

    /// Changes a bucket's policy, compression, keep time, versioning or object lock, or whether it publishes all it gets. Stored
    /// files get the new number of copies in the background; the bucket's `conversion` says how far that is.
    ///
    /// # Errors
    /// `failed_precondition` if the cluster cannot publish or compress files yet.
    pub async fn set_bucket(&self, name: &str, options: BucketOptions) -> Result<v1::Bucket> {
        let allow_shared = self.allow_shared || options.allow_shared;
        let build = |mutation| v1::SetBucketRequest {
            mutation: Some(v1::Mutation { allow_shared, ..mutation }),
            name: name.to_owned(),
            policy: options.wire_policy(),
            keep_ms: options.keep_ms,
            owner: options.owner.clone(),
            versioning: options.versioning as i32,
            object_lock: options.object_lock,
            publish: options.publish.map(Into::into),
            dry_run: None,
            bucket_key: None,
            compression: options.compression.map(Into::into),
        };
        let bucket = self.change(build).await?;
        // A leader of an older release ignores what it does not know.
        let wanted = options.publish.unwrap_or_default();
        if wanted != DagProfile::Unspecified && bucket.publish() == DagProfile::Unspecified {
            return Err(older_servers("the bucket publishes nothing"));
        }
        with_its_options(bucket, &options)
    }

    /// Chooses the copies or the erasure code of new buckets that name no policy. None: one copy for each disk, up to three. No
    /// bucket changes. [`Self::status`] shows the default. Only for administrators.
    ///
    /// # Errors
    /// `failed_precondition` below feature level 12, and if the chunk servers cannot place the code.
    pub async fn set_default_redundancy(
        &self,
        policy: Option<v1::Policy>,
    ) -> Result<v1::SetDefaultRedundancyResponse> {
        self.change(|mutation| v1::SetDefaultRedundancyRequest { mutation: Some(mutation), policy }).await
    }

    /// Stores S3's `BucketKeyEnabled`, which is only shown.
    ///
    /// # Errors
    /// `failed_precondition` with the reason `feature_level_too_low` below feature level 12.
    pub async fn set_bucket_key(&self, name: &str, enabled: bool) -> Result<v1::Bucket> {
        let build = |mutation| v1::SetBucketRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            bucket_key: Some(enabled),
            ..Default::default()
        };
        let bucket = self.change(build).await?;
        if bucket.bucket_key == enabled {
            Ok(bucket)
        } else {
            Err(older_servers("the setting was not stored"))
        }
    }

    /// What the `policy` and `erasure` of these options would mean for a bucket: the space that it takes and the failures that it
    /// survives. Nothing changes.
    ///
    /// # Errors
    /// Those that [`Self::set_bucket`] would give: `failed_precondition` if the cluster cannot place the code, `no_space` if the
    /// converted files would not fit.
    pub async fn estimate_policy(&self, name: &str, options: &BucketOptions) -> Result<v1::PolicyEstimate> {
        let build = |mutation| v1::SetBucketRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            dry_run: Some(options.wire_policy().unwrap_or_default()),
            ..Default::default()
        };
        self.change(build).await?.estimate.ok_or_else(|| older_servers("nothing was estimated"))
    }

    /// Lets a user, a group, `authenticated` (all users) or `everyone` (also callers without a credential) into a bucket;
    /// `actions` as in [`v1::Permission`], and 0 ends it.
    pub async fn share_bucket(&self, bucket: &str, with: &str, actions: u32) -> Result<v1::Bucket> {
        let build = |mutation| v1::ShareBucketRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
            with: with.to_owned(),
            actions,
        };
        self.change(build).await
    }

    /// Deletes a bucket; `bucket_not_empty` if it has files, past versions or delete markers. If its trash is not empty, it is
    /// among the [`deleted_buckets`](Self::deleted_buckets) until that has expired. Below feature level 13 a trash is refused.
    pub async fn delete_bucket(&self, name: &str) -> Result<v1::DeleteBucketResponse> {
        self.remove_bucket(name, false).await
    }

    /// Deletes a bucket and purges its trash, so that nothing can be restored. Only its owner and administrators may.
    pub async fn delete_bucket_with_trash(&self, name: &str) -> Result<v1::DeleteBucketResponse> {
        self.remove_bucket(name, true).await
    }

    /// The deleted buckets that this caller may restore or purge, by name and then by the time of their deletion.
    pub async fn deleted_buckets(&self) -> Result<Vec<v1::DeletedBucket>> {
        let mut all: Vec<v1::DeletedBucket> = Vec::new();
        let mut request = v1::ListDeletedBucketsRequest::default();
        loop {
            let page = self.ask(request).await?;
            all.extend(page.buckets);
            if page.next_cursor.is_empty() {
                all.sort_by_key(|bucket| (bucket.name.clone(), bucket.deleted_unix_ms));
                return Ok(all);
            }
            request = v1::ListDeletedBucketsRequest { cursor: page.next_cursor };
        }
    }

    /// Brings a deleted bucket back under the name `to`. It is private, and its files are in its trash.
    pub async fn restore_bucket(&self, deleted: &v1::DeletedBucket, to: &str) -> Result<v1::Bucket> {
        let build = |mutation| v1::RestoreBucketRequest {
            mutation: Some(mutation),
            bucket: deleted.name.clone(),
            bucket_id: deleted.bucket_id.clone(),
            to: to.to_owned(),
        };
        self.change(build).await
    }

    /// Destroys a deleted bucket's key and its trash.
    pub async fn purge_bucket(&self, deleted: &v1::DeletedBucket) -> Result<v1::DeleteBucketResponse> {
        let build = |mutation| v1::PurgeBucketRequest {
            mutation: Some(mutation),
            bucket: deleted.name.clone(),
            bucket_id: deleted.bucket_id.clone(),
        };
        self.change(build).await
    }

    async fn remove_bucket(&self, name: &str, purge_trash: bool) -> Result<v1::DeleteBucketResponse> {
        let build = |mutation| v1::DeleteBucketRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            purge_trash,
            unchanged_since: 0,
        };
        self.change(build).await
    }
}

/// A leader of an older release ignores an erasure code or a compression.
fn with_its_options(bucket: v1::Bucket, options: &BucketOptions) -> Result<v1::Bucket> {
    if options
        .compression
        .is_some_and(|codec| codec != v1::Compression::None && codec != bucket.compression())
    {
        return Err(older_servers("the bucket is there, but compresses nothing"));
    }
    match options.erasure {
        Some(code) if bucket.policy.unwrap_or_default().erasure() != Some(code) => {
            Err(older_servers("the bucket is there, but has no erasure code"))
        }
        _ => Ok(bucket),
    }
}

pub(super) fn older_servers(what: &str) -> DfsError {
    let message = format!("{what}, because its metadata servers are of an older release");
    let remedy = ": upgrade them all, then `dfsctl cluster feature-level raise`";
    let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("feature_level_too_low");
    error.with_remedy(remedy, [Step::new("raise_feature_level", &[])])
}
