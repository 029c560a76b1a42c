//! Copies a bucket from another S3 server, with its history. Each version here has its origin, so a comparison of the two
//! listings says what is left.
//!
//! `page`, `listing` and `target` read the listings. `pass` joins them, `plan` compares the histories of one key, and `history`
//! acts on that. `transfer` copies a version, and verifies it with `parts` and `digests`. `survey` reads tags, locks and ACLs.
//! `finish` runs `cross_check` and `hiding`, asks the operator, and applies `absent`, `access` and `pending`. `all` does this for each
//! bucket of a server, with its settings and with the users that `iam` maps.

mod absent;
mod access;
mod all;
mod cross_check;
mod digests;
mod finish;
mod hiding;
mod history;
mod iam;
mod listing;
mod page;
mod parts;
mod pass;
mod pending;
mod plan;
mod remarks;
mod report;
mod source;
mod survey;
mod survey_cache;
mod target;
mod transfer;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_client::v1::{self, Versioning};
use dfs_client::{BucketOptions, Client, DfsError, ErrorCode, Memory, Progress};
use tool_kit::{CliError, Reporter};

use crate::s3_remote::S3Client;
pub use all::{ServerImport, ServerReport};
pub use finish::{FinishOptions, finish_without_source};
pub use iam::IamExport;
pub(crate) use iam::{is_for_everyone, statements_of};
use pass::PassMode;
pub use report::ImportReport;
use source::SourceBucket;
use survey::VersionSurvey;
use survey_cache::SurveyCache;

#[derive(Clone)]
pub struct ImportOptions {
    /// The bucket's name at the source.
    pub source: String,
    /// Its name here.
    pub bucket: String,
    /// Where the map of version ids goes. None: `BUCKET.import-map.jsonl`.
    pub map: Option<PathBuf>,
    /// How many keys are copied at once.
    pub parallel: u16,
    pub page_size: u16,
    /// The source's ETags are not MD5 hashes.
    pub opaque_etags: bool,
    /// The same for single keys.
    pub opaque_keys: Vec<String>,
    /// `BUCKET/KEY` of the objects that the operator expects at the source, which may list only some of them.
    pub known_paths: Arc<BTreeSet<String>>,
    /// Go on without versions that cannot be read.
    pub skip_unreadable: bool,
    /// Read the tags, locks and ACLs of all versions, and not only of new and changed ones.
    pub recheck: bool,
    /// Read ACLs. `finish` then copies their grants to groups, the policy and Block Public Access.
    pub with_access: bool,
    pub take_over: bool,
    /// Open a finished import again.
    pub reopen: bool,
    /// Imported policies also reach the buckets that their owner had before.
    pub reach_other_buckets: bool,
}

/// Both ends of an import.
pub struct Importer<'r> {
    source: SourceBucket,
    client: Client,
    bucket: String,
    options: ImportOptions,
    /// For the content of all transfers together.
    memory: Memory,
    progress: Progress,
    reporter: &'r dyn Reporter,
}

impl<'r> Importer<'r> {
    pub async fn connect(
        s3: S3Client,
        client: Client,
        options: ImportOptions,
        reporter: &'r dyn Reporter,
    ) -> Result<Self, CliError> {
        let source = SourceBucket::open(s3, options.source.clone()).await?;
        let (bucket, memory) = (options.bucket.clone(), Memory::new(client.config().memory_bytes));
        Ok(Self { source, client, bucket, options, memory, progress: Progress::new(), reporter })
    }

    /// Compares the listings, and changes nothing.
    pub async fn dry_run(&self) -> Result<ImportReport, CliError> {
        let mut report = self.report();
        report.dry_run = true;
        self.pass(PassMode::DryRun, report).await
    }

    /// Copies what is missing. The import stays open.
    pub async fn copy(&self) -> Result<ImportReport, CliError> {
        let map = self.map_file().await?;
        let bucket = self.open().await?;
        // If the source's key may not read this, `finish` says so.
        let has_locks = self.source.object_lock().await.is_ok_and(|rule| rule.is_some());
        let survey = self.survey(&bucket, &map, has_locks).await?;
        let report = self.pass(PassMode::Copy(&survey), self.report()).await?;
        let mut report = self.copy_known_keys(&survey, report).await?;
        report.map = Some(self.write_map(map).await?);
        Ok(report)
    }

    fn report(&self) -> ImportReport {
        ImportReport::new(&self.bucket, self.options.skip_unreadable)
    }

    async fn survey(
        &self,
        bucket: &v1::Bucket,
        map: &Path,
        has_locks: bool,
    ) -> Result<VersionSurvey, CliError> {
        let cache = SurveyCache::open(map, &bucket.bucket_id).await?;
        let settled_unix_ms = bucket.import.as_ref().map_or(0, |import| import.finished_unix_ms);
        Ok(VersionSurvey {
            has_locks,
            rereads_unlisted: false,
            cache,
            pending: None,
            settled_unix_ms,
            not_rechecked: Cell::new(0),
        })
    }

    /// Makes the bucket if necessary, and opens its import or continues it. Returns the bucket as it was before.
    async fn open(&self) -> Result<v1::Bucket, CliError> {
        let Self { client, bucket, .. } = self;
        // The cluster refuses it too, but only once the bucket is made.
        if client.who_am_i().await?.role() != v1::Role::Admin {
            return Err(DfsError::new(ErrorCode::PermissionDenied, "only administrators may import").into());
        }
        let found = match client.bucket(bucket).await {
            Err(error) if error.code == ErrorCode::BucketNotFound => {
                client.create_bucket(bucket, BucketOptions::default()).await?
            }
            found => found?,
        };
        let request = v1::OpenImportRequest {
            mutation: None,
            bucket: bucket.clone(),
            import_source: self.source.url(),
            take_over: self.options.take_over,
            reopen: self.options.reopen,
            drops_slashes: self.source.is_minio,
        };
        client.open_import_with(request).await?;
        // Also for a suspended source, whose versions would otherwise replace each other.
        if self.source.has_versions() && found.versioning() != Versioning::On {
            client
                .set_bucket(bucket, BucketOptions { versioning: Versioning::On, ..Default::default() })
                .await?;
        }
        Ok(found)
    }

    fn path(&self, key: &str) -> String {
        format!("/{}/{key}", self.bucket)
    }
}
