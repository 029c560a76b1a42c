//! `dfsctl import` and `dfsctl import finish`: flags, the question and printing. The engine is `dfs_transfer::import`.

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Subcommand;
use dfs_transfer::import::{
    FinishOptions, IamExport, ImportOptions, ImportReport, Importer, ServerImport, ServerReport,
    finish_without_source,
};
use serde::Serialize;
use tokio::io::AsyncReadExt as _;
use tool_kit::address::Address;
use zeroize::Zeroizing;

use crate::s3_flags::S3Flags;
use crate::{CliError, Context, Output, password, text_file};

const STAYS_OPEN: &str = "the import stays open: stop the writers of the source, then run `dfsctl import finish` with the same arguments";
const FINISH_BUCKET: &str = "Finish the import? Compliance locks cannot be undone";

/// Copy a bucket, or all buckets and users, from another S3 server, with all versions and their times (administrators only)
#[derive(clap::Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:\n  dfsctl import s3://photos --s3-credentials minio.env\n  dfsctl import s3://photos dfs://archive --s3-endpoint https://minio.example.org:9000 --dry-run\n  dfsctl import --all --iam minio-iam-info.zip --s3-credentials minio.env\n\nRun it again to continue, or to copy what is new. Others can only read the bucket until `dfsctl import finish`."
)]
pub(crate) struct ImportArgs {
    #[command(subcommand)]
    command: Option<ImportCommand>,
    /// Compare the listings, say what is missing, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Open a finished import again, to bring what is missing. Others can only read the bucket until the next `finish`
    #[arg(long)]
    reopen: bool,
    #[command(flatten)]
    options: ImportFlags,
}

#[derive(Subcommand, Debug)]
enum ImportCommand {
    Finish(Box<FinishArgs>),
}

/// Copy the rest, apply tags and locks, and open the bucket to its users
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl import finish s3://photos --s3-credentials minio.env\n  dfsctl import finish s3://photos --s3-credentials minio.env --with-access --yes\n  dfsctl import finish --all --iam minio-iam-info.zip --s3-credentials minio.env\n\nStop all writers of the source first. It shows the locks, the public ACLs and what the source has deleted, and asks before it applies them."
)]
struct FinishArgs {
    /// Do not ask. Without this and without a terminal, it stops after the summary
    #[arg(long, short)]
    yes: bool,
    /// Finish although some keys have failed. Their other versions are copied, and a key without its current one is hidden.
    /// With --all, also accept what the plan leaves out
    #[arg(long)]
    allow_incomplete: bool,
    /// Finish although MinIO may hide objects below the keys that the report names
    #[arg(long)]
    allow_hidden: bool,
    /// Take tags, locks and ACLs as earlier runs have read them, also where the source's listing would not show a change
    #[arg(long, conflicts_with = "recheck")]
    no_recheck: bool,
    /// Move the files that a source without versioning has deleted to the trash, also if they are over half of the bucket
    #[arg(long, conflicts_with = "without_source")]
    force: bool,
    /// Go on although that can give access that was ended here, or that the source denies
    #[arg(long, conflicts_with = "without_source")]
    allow_wider_rights: bool,
    /// The source is gone: finish with what has arrived, and without its locks
    #[arg(long, conflicts_with_all = ["with_access", "all"])]
    without_source: bool,
    #[command(flatten)]
    options: ImportFlags,
}

#[derive(clap::Args, Debug)]
struct ImportFlags {
    /// s3://BUCKET on the other server
    #[arg(required_unless_present = "all")]
    source: Option<String>,
    /// dfs://BUCKET, which must be new or empty at first [default: the same name]
    destination: Option<String>,
    /// Every bucket of the server, with its policy, lifecycle rules and CORS rules. It shows its plan first
    #[arg(long, conflicts_with_all = ["source", "destination", "map"])]
    all: bool,
    /// With --all: take users, keys, groups and policies from the ZIP file of `mc admin cluster iam export`
    #[arg(long, value_name = "FILE", requires = "all", conflicts_with = "source")]
    iam: Option<PathBuf>,
    /// With --iam: let the policies also reach the buckets that you had before, and not only the imported and later ones
    #[arg(long, requires = "iam")]
    reach_other_buckets: bool,
    /// Where to write which version id became which, as JSON lines [default: BUCKET.import-map.jsonl]
    #[arg(long, value_name = "FILE")]
    map: Option<PathBuf>,
    /// How many keys are copied at once
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = crate::flag_values::count(1..=256_u16))]
    parallel: u16,
    /// Entries in a page of the source's listing; fewer help a server that times out
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = crate::flag_values::count(1..=1000_u16))]
    page_size: u16,
    /// For a source whose ETags are not MD5 hashes: accept such an object if two reads of it are equal
    #[arg(long)]
    opaque_etags: bool,
    /// The same for one key. Can be repeated
    #[arg(long, value_name = "KEY")]
    opaque_key: Vec<String>,
    /// All keys that your applications have written, one on each line; with --all as BUCKET/KEY. Those that MinIO hides from
    /// its listings are copied too
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Leave out versions that are archived, refused or damaged, and copy the newer ones. They cannot be added later
    #[arg(long)]
    skip_unreadable: bool,
    /// Read the tags, locks and ACLs of all versions again, and not only of those that are new or listed as changed
    #[arg(long)]
    recheck: bool,
    /// Read ACLs. `finish` then copies what they grant to everyone or to all users, the policy and Block Public Access
    #[arg(long)]
    with_access: bool,
    /// Continue an import that was begun with another API key, login or address of the source
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    s3: S3Flags,
}

impl FinishArgs {
    fn finish_options(&self) -> FinishOptions {
        let Self { allow_incomplete, allow_hidden, no_recheck, force, allow_wider_rights, .. } = *self;
        FinishOptions { allow_incomplete, allow_hidden, no_recheck, force, allow_wider_rights }
    }
}

impl ImportFlags {
    /// The names of the bucket there and here.
    fn buckets(&self) -> Result<(String, String), CliError> {
        let typed = self.source.as_deref().unwrap_or_default().trim();
        let source = typed.strip_prefix("s3://").map(|rest| rest.trim_end_matches('/'));
        let Some(source) = source.filter(|name| !name.is_empty() && !name.contains('/')) else {
            return Err(CliError::usage(format!("{typed} is not a whole bucket of an S3 server"))
                .with_hint("write s3://BUCKET, and name the server with --s3-endpoint or --s3-credentials"));
        };
        let destination = match &self.destination {
            Some(typed) if tool_kit::address::is_s3(typed.trim()) => {
                return Err(CliError::usage(
                    "here s3:// means the other server: write the destination as dfs://BUCKET",
                ));
            }
            Some(typed) => Address::parse(typed.trim())?,
            None => Address::parse(&format!("/{source}/"))
                .map_err(|error| error.with_hint("add another name for it here, as dfs://BUCKET"))?,
        };
        if !destination.key.is_empty() {
            return Err(CliError::usage(format!("{destination} is not a whole bucket: write dfs://BUCKET")));
        }
        Ok((source.to_owned(), destination.bucket))
    }

    fn options(&self, (source, bucket): (String, String), reopen: bool) -> Result<ImportOptions, CliError> {
        let list = self.keys.as_deref().map(|file| text_file::read_not_blank(file, "keys")).transpose()?;
        let keys = list.iter().flat_map(|list| list.lines()).filter(|key| !key.is_empty());
        let known_paths = keys.map(|key| if self.all { key.to_owned() } else { format!("{source}/{key}") });
        Ok(ImportOptions {
            known_paths: Arc::new(known_paths.collect()),
            source,
            bucket,
            map: self.map.clone(),
            parallel: self.parallel,
            page_size: self.page_size,
            opaque_etags: self.opaque_etags,
            opaque_keys: self.opaque_key.clone(),
            skip_unreadable: self.skip_unreadable,
            recheck: self.recheck,
            with_access: self.with_access,
            take_over: self.take_over,
            reopen,
            reach_other_buckets: self.reach_other_buckets,
        })
    }

    async fn plan(self, reopen: bool, context: &Context) -> Result<ServerImport<'_>, CliError> {
        let mut export = None;
        if let Some(file) = &self.iam {
            // All its room at once, because a buffer that grows leaves copies of the secrets behind.
            let mut archive = Zeroizing::new(Vec::with_capacity(IamExport::MAX_BYTES + 1));
            let limit = IamExport::MAX_BYTES as u64 + 1;
            let read =
                async { tokio::fs::File::open(file).await?.take(limit).read_to_end(&mut archive).await };
            read.await.map_err(|error| CliError::io(format_args!("reading {}", file.display()), error))?;
            export = Some(IamExport::read(&archive)?);
        }
        let (s3, client) = (self.s3.open(context.output).await?, context.client().await?);
        context.set_interrupt_message("interrupted: the same command continues the import");
        ServerImport::plan(s3, client, self.options(Default::default(), reopen)?, export, &context.output)
            .await
    }

    async fn connect(self, reopen: bool, context: &Context) -> Result<Importer<'_>, CliError> {
        let options = self.options(self.buckets()?, reopen)?;
        let (s3, client) = (self.s3.open(context.output).await?, context.client().await?);
        context.set_interrupt_message("interrupted: the same command continues the import");
        Importer::connect(s3, client, options, &context.output).await
    }
}

pub(crate) async fn run(args: ImportArgs, context: &Context) -> Result<(), CliError> {
    let output = context.output;
    if let Some(ImportCommand::Finish(args)) = args.command {
        if args.options.all {
            return finish_all(*args, context).await;
        }
        return print(&finish(*args, context).await?, output);
    }
    if args.options.all {
        return copy_all(args, context).await;
    }
    let importer = args.options.connect(args.reopen, context).await?;
    if args.dry_run {
        return print(&importer.dry_run().await?, output);
    }
    print(&importer.copy().await?, output)?;
    output.note(STAYS_OPEN);
    Ok(())
}

async fn copy_all(args: ImportArgs, context: &Context) -> Result<(), CliError> {
    let (import, output) = (args.options.plan(args.reopen, context).await?, context.output);
    if args.dry_run {
        return print_all(&import.dry_run().await, output);
    }
    output.note(import.report().plan_text());
    let report = import.copy().await;
    print_all(&report, output)?;
    if !report.imports.is_empty() {
        output.note(STAYS_OPEN);
    }
    Ok(())
}

async fn finish_all(args: FinishArgs, context: &Context) -> Result<(), CliError> {
    let (finish, FinishArgs { yes, options, .. }) = (args.finish_options(), args);
    let (mut import, output) = (options.plan(false, context).await?, context.output);
    let plan = import.report();
    if yes {
        output.note(plan.plan_text());
    }
    import.check_rights(finish)?;
    confirm(&plan, plan.plan_text(), "Make these users, and finish each bucket?", yes, output).await?;
    let ask = async |report: &ImportReport| confirm(report, report.text(), FINISH_BUCKET, yes, output).await;
    print_all(&import.finish(finish, ask).await?, output)
}

async fn finish(args: FinishArgs, context: &Context) -> Result<ImportReport, CliError> {
    let (finish, FinishArgs { yes, without_source, options, .. }) = (args.finish_options(), args);
    let ask = async |report: &ImportReport| {
        confirm(report, report.text(), FINISH_BUCKET, yes, context.output).await
    };
    if without_source {
        let (_, bucket) = options.buckets()?;
        return finish_without_source(&context.client().await?, &bucket, ask).await;
    }
    options.connect(false, context).await?.finish(finish, ask).await
}

async fn confirm(
    report: &impl Serialize,
    summary: String,
    question: &str,
    yes: bool,
    output: Output,
) -> Result<(), CliError> {
    if yes {
        return Ok(());
    }
    if std::io::stdin().is_terminal() {
        let question = format!("{summary}\n{question} [y/N]");
        if matches!(
            password::ask(&question, "--yes does not ask").await?.to_lowercase().as_str(),
            "y" | "yes"
        ) {
            return Ok(());
        }
    } else {
        output.result(report, || summary)?;
    }
    Err(CliError::failed("nothing was locked, deleted or made public, and the import stays open")
        .with_hint("--yes accepts this summary"))
}

fn print(report: &ImportReport, output: Output) -> Result<(), CliError> {
    output.result(report, || report.text())?;
    report.outcome()
}

fn print_all(report: &ServerReport, output: Output) -> Result<(), CliError> {
    output.result(report, || report.text())?;
    report.outcome()
}
