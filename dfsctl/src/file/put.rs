//! `dfsctl put`. Directories and several files at once are in `put/tree.rs`.

mod tree;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use dfs_client::{Client, Policy, Progress, PutOptions, PutResult, Source};
use dfs_types::limits::MAX_INLINE_BYTES;
use dfs_types::media_types;
use serde_json::json;
use tool_kit::resume::{notes_folder, resume_file};

use super::address::{Address, key_of, local_name, without_empty_names};
use super::batch::longest_call_ms;
use super::not_found::of_bucket;
use super::refusal::naming;
use super::tag;
use super::transfer_flags::{CutFlag, RateFlag};
use crate::progress::Bar;
use crate::{CliError, Context, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl put report.pdf dfs://docs/2026/          as dfs://docs/2026/report.pdf
  dfsctl put report.pdf dfs://docs/final.pdf      under another name
  dfsctl put -r tree dfs://docs/tree              a directory, as cp -r does it
  pg_dump db | dfsctl put - dfs://backup/db.sql   standard input
  dfsctl put -- -odd-name dfs://docs/             a name that begins with a dash
  dfsctl put --cut-by-content --limit-rate 5M db.sql dfs://backup/
                                                  only what has changed since the last such put, at 5 MiB/s

A put of a file that was interrupted goes on where it stopped when the same command is run again.
With -r, links, pipes and devices are left out and named, and the exit code is 1. Empty directories are also left
out and named, but that is no failure, because only files are stored. If put -r is interrupted, it says which command
goes on. That puts all files again, but sends only chunks that the cluster does not have.";

/// Copy files into the cluster
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES, override_usage = "dfsctl put [OPTIONS] <SRC>... <DST>")]
pub(crate) struct PutArgs {
    /// SRC: files (with -r: directories), or - for standard input. DST: dfs://BUCKET/KEY
    // At least two are needed, but clap would count them again behind each option.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<OsString>,
    /// Copy directories with everything in them
    #[arg(long, short)]
    pub recursive: bool,
    /// DST is the new name, even if a directory with this name exists
    #[arg(long, short = 'T')]
    no_target_directory: bool,
    /// Copies to keep (default: the bucket's policy)
    #[arg(long, value_name = "N")]
    copies: Option<u32>,
    /// Only if the file is at this version now; 0: only if it does not exist
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Media type, such as image/jpeg; '' stores none [default: by the extension of the name in the cluster]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// User metadata, may be repeated
    #[arg(long = "meta", value_name = "KEY=VALUE", value_parser = parse_meta)]
    metadata: Vec<(String, String)>,
    /// Tags, may be repeated. `dfsctl tag` shows and changes them
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag::parse)]
    tags: Vec<(String, String)>,
    /// Do not continue an earlier put, and do not note how to continue this one
    #[arg(long)]
    no_resume: bool,
    #[command(flatten)]
    cuts: CutFlag,
    #[command(flatten)]
    rate: RateFlag,
}

fn parse_meta(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(crate) async fn run(mut args: PutArgs, context: &Context) -> Result<(), CliError> {
    let Some((target, sources @ [_, ..])) = args.paths.split_last() else {
        return Err(CliError::usage("name the files to put, and then an address in the cluster"));
    };
    let target = target.to_str().ok_or_else(|| CliError::usage("the address is not valid UTF-8"))?;
    let target = Address::parse(target)?;
    let plain = Address { key: without_empty_names(&target.key), ..target.clone() };
    if plain != target {
        context.output.warning(format!(
            "{target} has two slashes in a row, and both stay in the key. Did you mean {plain}?"
        ));
    }
    let client = args.rate.apply(context.client().await?);
    args.cuts = args.cuts.for_bucket(&client, &target.bucket, context.output).await;
    if let [source] = sources {
        if source == "-" {
            return put_stdin(&args, &client, &target, context).await;
        }
        let source = Path::new(source);
        if !args.recursive || !source.is_dir() {
            let target = name_for(source, &target, &args)?;
            return put_file(&args, &client, source, &target, context).await;
        }
    }
    if sources.len() > 1 && (args.no_target_directory || !target.is_directory()) {
        return Err(CliError::usage(format!(
            "several files can only be put into a directory: end {target} with a slash"
        )));
    }
    tree::put_many(&args, &client, sources, &target, context).await
}

/// The key of one file: inside a directory it keeps its name.
fn name_for(source: &Path, target: &Address, args: &PutArgs) -> Result<Address, CliError> {
    if source.is_dir() {
        return Err(CliError::usage(format!("{} is a directory: use -r", source.display())));
    }
    if !target.is_directory() || args.no_target_directory {
        target.file()?;
        return Ok(target.clone());
    }
    let name = local_name(source)
        .ok_or_else(|| CliError::usage("the source has no name of its own: end the address with a name"))?;
    let name =
        key_of(Path::new(name)).map_err(|why| CliError::usage(format!("{}: {why}", source.display())))?;
    Ok(target.join(&name))
}

impl PutArgs {
    fn options(&self, target: &Address, progress: &Progress) -> PutOptions {
        let content_type = self.content_type.as_deref().or_else(|| media_types::by_name(&target.key));
        PutOptions {
            if_version: self.if_version,
            policy: self.copies.map(Policy::copies),
            content_type: content_type.unwrap_or_default().to_owned(),
            user_metadata: self.metadata.iter().cloned().collect::<BTreeMap<_, _>>(),
            tags: self.tags.iter().cloned().collect(),
            progress: Some(progress.clone()),
            cut_by_content: self.cuts.cut_by_content,
            ..PutOptions::default()
        }
    }
}

fn described(target: &Address, done: &PutResult) -> serde_json::Value {
    json!({
        "path": target.to_string(),
        "file_id": done.file_id.to_string(),
        "version": done.version,
        "size": done.size,
        "copies": done.copies,
        "target": done.target,
    })
}

fn print(
    args: &PutArgs,
    client: &Client,
    target: &Address,
    done: &PutResult,
    progress: &Progress,
    context: &Context,
) -> Result<(), CliError> {
    let (mut value, sent) = (described(target, done), progress.all_sent_bytes());
    value["sent_bytes"] = json!(sent);
    value["longest_call_ms"] = json!(longest_call_ms(client));
    context.output.result(&value, || {
        let below = if done.copies < done.target {
            format!("; {} of {} copies now, the cluster makes the others", done.copies, done.target)
        } else {
            String::new()
        };
        format!(
            "{} ({}{}, version {}{below})",
            format::printable(&target.to_string()),
            format::size(done.size),
            args.cuts.sent_note(sent),
            done.version
        )
    })
}

async fn put_stdin(
    args: &PutArgs,
    client: &Client,
    target: &Address,
    context: &Context,
) -> Result<(), CliError> {
    target.file()?;
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, None);
    context.set_interrupt_message("interrupted; nothing was stored (standard input cannot be resumed)");
    let source = Source::reader(tokio::io::stdin());
    let done = client.put(&target.to_string(), source, args.options(target, &progress)).await;
    drop(bar);
    let done = done.map_err(|error| naming(target, of_bucket(error, &target.bucket)))?;
    print(args, client, target, &done, &progress, context)
}

async fn put_file(
    args: &PutArgs,
    client: &Client,
    source: &Path,
    target: &Address,
    context: &Context,
) -> Result<(), CliError> {
    readable(source)?;
    // A small file is put in one call.
    let is_small = source.metadata().is_ok_and(|meta| meta.len() <= MAX_INLINE_BYTES as u64);
    let folder = if args.no_resume || is_small { None } else { notes_folder(&context.output) };
    let note = folder.and_then(|folder| resume_file(&folder, client, source, target));
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, None);
    let options = PutOptions { resume_file: note.clone(), ..args.options(target, &progress) };
    // The client gives up a note that it cannot write.
    let goes_on = move || note.as_ref().is_some_and(|note| note.exists());
    let resumable = goes_on.clone();
    context.say_when_interrupted(move || {
        let says = if goes_on() {
            "interrupted; run the same command again and the upload goes on where it stopped"
        } else {
            "interrupted; nothing was stored"
        };
        says.to_owned()
    });
    let done = client.put(&target.to_string(), Source::file(source), options).await;
    drop(bar);
    let done = done.map_err(|error| {
        let later = error.is_retryable() && resumable();
        let error = naming(target, of_bucket(error, &target.bucket));
        if later {
            error.with_hint("run the same command again: the upload goes on where it stopped")
        } else {
            error
        }
    })?;
    print(args, client, target, &done, &progress, context)
}

/// Finds out early whether the file can be read, so that the error names it.
fn readable(source: &Path) -> Result<(), CliError> {
    let reading = |error| CliError::io(format_args!("reading {}", source.display()), error);
    let kind = std::fs::metadata(source).map_err(reading)?.file_type();
    if kind.is_socket() {
        return Err(CliError::usage(format!("{} is a socket, which has no content", source.display())));
    }
    // A pipe is not opened here, because that would wait for its writer.
    if kind.is_file() {
        std::fs::File::open(source).map_err(reading)?;
    }
    Ok(())
}
