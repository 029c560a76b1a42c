//! `dfsctl import`: copies a bucket from another S3 server, with its history. It keeps no state of its own: each version here
//! has its origin, so a comparison of the two listings says what is left.
//!
//! `listing` and `target` read the listings, `plan` compares the histories of one key, and `pass` does that for a bucket.
//! `transfer` copies a version, `source` reads settings, `survey` brings tags and locks, and `finish` ends the import.

mod digests;
mod finish;
mod listing;
mod pass;
mod plan;
mod report;
mod source;
mod survey;
mod target;
mod transfer;

use std::path::PathBuf;

use dfs_client::v1::Versioning;
use dfs_client::{BucketOptions, Client, ErrorCode, Memory, Progress};

use tool_kit::{CliError, Reporter};

use crate::s3_remote::S3Client;
pub use finish::{FinishOptions, finish_without_source};
use pass::PassMode;
pub use report::ImportReport;
use source::SourceBucket;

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
    pub take_over: bool,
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
        self.pass(PassMode::DryRun).await
    }

    /// Copies what is missing. The import stays open.
    pub async fn copy(&self) -> Result<ImportReport, CliError> {
        let map = self.map_file().await?;
        self.open().await?;
        let report = self.pass(PassMode::Copy).await?;
        Ok(ImportReport { map: Some(self.write_map(map).await?), ..report })
    }

    /// Makes the bucket if necessary, and opens its import or continues it.
    async fn open(&self) -> Result<(), CliError> {
        let Self { client, bucket, .. } = self;
        // The cluster refuses it too, but only once the bucket is made.
        if client.who_am_i().await?.role() != dfs_client::v1::Role::Admin {
            return Err(dfs_client::DfsError::new(
                ErrorCode::PermissionDenied,
                "only administrators may import",
            )
            .into());
        }
        let found = match client.bucket(bucket).await {
            Err(error) if error.code == ErrorCode::BucketNotFound => {
                client.create_bucket(bucket, BucketOptions::default()).await?
            }
            found => found?,
        };
        client.open_import(bucket, &self.source.url(), self.options.take_over).await?;
        // Also for a suspended source, whose versions would otherwise replace each other.
        if self.source.has_versions() && found.versioning() != Versioning::On {
            client
                .set_bucket(bucket, BucketOptions { versioning: Versioning::On, ..Default::default() })
                .await?;
        }
        Ok(())
    }

    fn path(&self, key: &str) -> String {
        format!("/{}/{key}", self.bucket)
    }
}
