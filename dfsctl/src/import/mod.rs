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

use clap::Subcommand;
use dfs_client::v1::Versioning;
use dfs_client::{BucketOptions, Client, ErrorCode, Memory, Progress};

use crate::file::address::Address;
use crate::s3_remote::S3Flags;
use crate::{CliError, Context, Output};
use pass::PassMode;
use source::SourceBucket;

/// Copy a bucket from another S3 server, with all its versions and their times (administrators only)
#[derive(clap::Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:\n  dfsctl import s3://photos --s3-credentials minio.env\n  dfsctl import s3://photos dfs://archive --s3-endpoint https://minio.example.org:9000 --dry-run\n\nRun it again to continue, or to copy what is new. Others can only read the bucket until `dfsctl import finish`."
)]
pub(crate) struct ImportArgs {
    #[command(subcommand)]
    command: Option<ImportCommand>,
    /// Compare the listings, say what is missing, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    options: ImportOptions,
}

#[derive(Subcommand, Debug)]
enum ImportCommand {
    Finish(finish::FinishArgs),
}

#[derive(clap::Args, Debug)]
struct ImportOptions {
    /// s3://BUCKET on the other server
    #[arg(required = true)]
    source: Option<String>,
    /// dfs://BUCKET, which must be new or empty at first [default: the same name]
    destination: Option<String>,
    /// Where to write which version id became which, as JSON lines [default: BUCKET.import-map.jsonl]
    #[arg(long, value_name = "FILE")]
    map: Option<PathBuf>,
    /// How many keys are copied at once
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    parallel: u16,
    /// Entries in a page of the source's listing; fewer help a server that times out
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=1000))]
    page_size: u16,
    /// For a source whose ETags are not MD5 hashes: accept such an object if two reads of it are equal
    #[arg(long)]
    opaque_etags: bool,
    /// Continue an import that was begun with another API key, login or address of the source
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    s3: S3Flags,
}

impl ImportOptions {
    /// The names of the bucket there and here.
    fn buckets(&self) -> Result<(String, String), CliError> {
        let typed = self.source.as_deref().unwrap_or_default().trim();
        let source = typed.strip_prefix("s3://").map(|rest| rest.trim_end_matches('/'));
        let Some(source) = source.filter(|name| !name.is_empty() && !name.contains('/')) else {
            return Err(CliError::usage(format!("{typed} is not a whole bucket of an S3 server"))
                .with_hint("write s3://BUCKET, and name the server with --s3-endpoint or --s3-credentials"));
        };
        let destination = match &self.destination {
            Some(typed) => Address::parse(typed.trim())?,
            None => Address::parse(&format!("/{source}/"))
                .map_err(|error| error.with_hint("add another name for it here, as dfs://BUCKET"))?,
        };
        if !destination.key.is_empty() {
            return Err(CliError::usage(format!("{destination} is not a whole bucket: write dfs://BUCKET")));
        }
        Ok((source.to_owned(), destination.bucket))
    }
}

/// Both ends of an import.
struct Importer {
    source: SourceBucket,
    client: Client,
    bucket: String,
    options: ImportOptions,
    /// For the content of all transfers together.
    memory: Memory,
    progress: Progress,
    output: Output,
}

pub(crate) async fn run(args: ImportArgs, context: &Context) -> Result<(), CliError> {
    if let Some(ImportCommand::Finish(args)) = args.command {
        return finish::run(args, context).await;
    }
    let importer = Importer::connect(args.options, context).await?;
    if args.dry_run {
        return importer.pass(PassMode::DryRun).await?.print(context.output);
    }
    let map = importer.map_file().await?;
    importer.open().await?;
    let mut report = importer.pass(PassMode::Copy).await?;
    report.map = Some(importer.write_map(map).await?);
    report.print(context.output)?;
    context.output.note("the import stays open: stop the writers of the source, then run `dfsctl import finish` with the same arguments");
    Ok(())
}

impl Importer {
    async fn connect(options: ImportOptions, context: &Context) -> Result<Self, CliError> {
        let (name, bucket) = options.buckets()?;
        let source = SourceBucket::open(options.s3.open().await?, name).await?;
        let client = context.client().await?;
        context.set_interrupt_message("interrupted: the same command continues the import");
        let memory = Memory::new(client.config().memory_bytes);
        Ok(Self {
            source,
            client,
            bucket,
            options,
            memory,
            progress: Progress::new(),
            output: context.output,
        })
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
