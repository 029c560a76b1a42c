//! `dfsctl get`. Directories are in `get/tree.rs`.

mod folders;
mod tree;

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use dfs_client::attributes::Attributes;
use dfs_client::{Client, FileRef, Progress, ReadRange, ReadStream, v1};
use futures::{Stream, StreamExt, TryStreamExt};
use serde_json::json;
use tool_kit::download::receive;

use super::address::{Address, local_parts, url_path};
use super::batch::{check_names, longest_call_ms};
use super::not_found::explained;
use super::transfer_flags::RateFlag;
use crate::ipfs::{self, content_address};
use crate::progress::Bar;
use crate::safe_write::{Root, widest};
use crate::{CliError, Context, blocking, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl get dfs://docs/2026/report.pdf .         as ./report.pdf
  dfsctl get dfs://docs/final.pdf report.pdf      under another name
  dfsctl get -r dfs://docs/tree tree              a directory, as cp -r does it
  dfsctl get dfs://backup/db.sql - | psql db      to standard output
  dfsctl get --limit-rate 5M dfs://docs/big.iso . at 5 MiB/s
  dfsctl get ipfs://CID/cat.jpg .                 what is published, or what other peers of IPFS have

A file gets its name when it is complete. Nothing is written outside DST. A file or folder gets no wider mode than
the one that is stored with it. Content by its CID comes through the gateway that dfsctl.toml names, and each block is
checked here. A folder of IPFS needs no -r.";

/// Copy files out of the cluster
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES, override_usage = "dfsctl get [OPTIONS] <SRC>... <DST>")]
pub(crate) struct GetArgs {
    /// SRC: dfs://BUCKET/KEY or ipfs://CID, also several. DST: a local path, or - for standard output
    // At least two are needed, but clap would count them again behind each option.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<OsString>,
    /// Copy everything under SRC
    #[arg(long, short)]
    recursive: bool,
    /// DST is the new name, even if a directory with this name exists
    #[arg(long, short = 'T')]
    no_target_directory: bool,
    /// This version of the file instead of the current one
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    version: Option<u64>,
    #[command(flatten)]
    rate: RateFlag,
}

pub(crate) async fn run(args: GetArgs, context: &Context) -> Result<(), CliError> {
    let Some((target, sources @ [_, ..])) = args.paths.split_last() else {
        return Err(CliError::usage("name the files to get, and then where to put them"));
    };
    if let Some(url) = target.to_str().filter(|text| url_path(text).is_some()) {
        return Err(CliError::usage(format!("{url} is an address, and the last name must be a local path"))
            .with_hint("`dfsctl cp` copies inside the cluster"));
    }
    let by_cid: Vec<_> = sources.iter().filter_map(|source| content_address(source.to_str()?)).collect();
    if !by_cid.is_empty() {
        if by_cid.len() < sources.len() {
            return Err(CliError::usage(
                "files of the cluster and content by its CID come one after the other",
            )
            .with_hint("use two commands"));
        }
        if args.version.is_some() {
            return Err(CliError::usage("a CID stands for one version: leave out --version"));
        }
        let wanted = by_cid.into_iter().collect::<Result<Vec<_>, _>>()?;
        let client = args.rate.apply(context.client().await?);
        return ipfs::fetch::get(&client, &wanted, target, args.no_target_directory, context).await;
    }
    let sources = sources
        .iter()
        .map(|source| Address::parse(source.to_str().unwrap_or("\u{fffd}")))
        .collect::<Result<Vec<_>, _>>()?;
    let client = args.rate.apply(context.client().await?);
    if target == "-" {
        for source in &sources {
            let stream = open(&client, source, args.file(source)?).await?;
            copy_to_stdout(stream).await?;
        }
        return Ok(());
    }
    let target = PathBuf::from(target);
    let wants_directory = target.as_os_str().as_encoded_bytes().ends_with(b"/");
    let into = !args.no_target_directory && (target.is_dir() || wants_directory);
    if sources.len() > 1 && !into {
        return Err(CliError::usage(format!(
            "several files can only be copied into a directory, and {} is not one",
            target.display()
        )));
    }
    if args.recursive {
        return tree::get_trees(&args, &client, &sources, &target, target.is_dir() && into, context).await;
    }
    if into {
        check_names(sources.iter().map(|source| (source.name(), source)))?;
    }
    for source in &sources {
        let path = if into { target.join(plain_name(source)?) } else { target.clone() };
        get_file(&args, &client, source, &path, context).await?;
    }
    Ok(())
}

fn plain_name(source: &Address) -> Result<&str, CliError> {
    let name = source.name();
    local_parts(name).map_err(|why| CliError::usage(format!("{source}: {why}")))?;
    Ok(name)
}

impl GetArgs {
    fn file(&self, source: &Address) -> Result<FileRef, CliError> {
        let file = FileRef::from(&source.file()?);
        Ok(match self.version {
            Some(version) => file.at_version(version),
            None => file,
        })
    }
}

/// Opens one file that was named.
async fn open(client: &Client, source: &Address, file: FileRef) -> Result<ReadStream, CliError> {
    let opened = client.open_read(file, ReadRange::default()).await;
    explained(client, source, opened, "use -r to copy all of it").await
}

async fn get_file(
    args: &GetArgs,
    client: &Client,
    source: &Address,
    path: &Path,
    context: &Context,
) -> Result<(), CliError> {
    let file = args.file(source)?;
    context.set_interrupt_message(format!("interrupted; nothing was written to {}", path.display()));
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, None);
    let writing = |error| CliError::io(format_args!("writing {}", path.display()), error);
    let info = if path.exists() && !path.is_file() {
        if path.is_dir() {
            return Err(CliError::usage(format!("{} is a directory", path.display())));
        }
        context.set_interrupt_message("interrupted; the target has the bytes that were written until then");
        // A device or a pipe is written to. A file is replaced.
        let out = std::fs::OpenOptions::new().write(true).open(path).map_err(writing)?;
        copy_to(open(client, source, file).await?, out, &progress).await?
    } else {
        let (root, name) = parent(path)?;
        fetch(open(client, source, file).await?, &root, &[name], None, &progress).await?
    };
    drop(bar);
    let value = json!({
        "path": source.to_string(), "file": path, "version": info.version, "size": info.size,
        "longest_call_ms": longest_call_ms(client),
    });
    context.output.result(&value, || {
        let path = format::printable(&path.display().to_string());
        format!("{path} ({}, version {})", format::size(info.size), info.version)
    })
}

/// The directory in which a new file is to be, and the name of the file.
pub(crate) fn parent(path: &Path) -> Result<(Root, &str), CliError> {
    let name = path.file_name().and_then(|name| name.to_str());
    let name =
        name.ok_or_else(|| CliError::usage(format!("{} is not the name of a file", path.display())))?;
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    if !parent.is_dir() {
        return Err(CliError::usage(format!("there is no directory {}: make it first", parent.display())));
    }
    let writing = |error| CliError::io(format_args!("writing {}", path.display()), error);
    Ok((Root::open(parent).map_err(writing)?, name))
}

/// Fetches a file to a new file below `root`, whose mode is no wider than the stored one, nor than `limit`.
async fn fetch(
    mut stream: ReadStream,
    root: &Root,
    parts: &[&str],
    limit: Option<u32>,
    progress: &Progress,
) -> Result<v1::FileInfo, CliError> {
    let name = parts.join("/");
    let writing = |error| CliError::io(format_args!("writing {name}"), error);
    let mode = widest(Attributes::of(&stream.info).mode) & widest(limit);
    let out = root.create_within(parts, Some(mode)).map_err(writing)?;
    let out = receive(&mut stream, out, &name, progress).await?;
    blocking(move || out.keep()).await?.map_err(writing)?;
    Ok(stream.info)
}

/// Streams a file into `out` as it comes.
async fn copy_to(
    mut stream: ReadStream,
    mut out: impl Write + Send + 'static,
    progress: &Progress,
) -> Result<v1::FileInfo, CliError> {
    progress.add_total(stream.length);
    while let Some(bytes) = stream.try_next().await? {
        let written = bytes.len() as u64;
        out = blocking(move || out.write_all(&bytes).and_then(|()| out.flush()).map(|()| out))
            .await?
            .map_err(|error| CliError::io("writing the file", error))?;
        progress.add_done(written);
    }
    Ok(stream.info)
}

/// Streams what was opened to standard output.
pub(crate) async fn copy_to_stdout(
    mut stream: impl Stream<Item = dfs_client::Result<Bytes>> + Unpin,
) -> Result<(), CliError> {
    while let Some(bytes) = stream.next().await {
        let bytes = bytes?;
        blocking(move || {
            let mut stdout = std::io::stdout().lock();
            stdout.write_all(&bytes).and_then(|()| stdout.flush())
        })
        .await?
        .map_err(|error| CliError::io("writing to standard output", error))?;
    }
    Ok(())
}
