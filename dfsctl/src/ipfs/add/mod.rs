//! `dfsctl ipfs add`: stores files and folders, and publishes them. `add/folder.rs` finds what is in a folder, and `add/file.rs` adds a
//! file.

mod file;
mod folder;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use dfs_client::v1::{ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, DfsError, ErrorCode, Progress};
use futures::{StreamExt, stream};
use ipfs_content::pins::own_bucket;
use ipfs_content::{Cid, LeftOut, Profile, must_be_open, send_folder};
use serde_json::json;

use self::file::{Added, Adder, Job, described};
use self::folder::{Folder, Kind};
use super::publish::{note_left_out, replace};
use super::{NOW_PUBLIC, profiles, published_cid};
use crate::file::address::{Address, key_of, local_name};
use crate::file::batch::{Failure, LARGE_BYTES, PrintReport as _, check_names, longest_call_ms, run_all};
use crate::file::not_found::of_bucket;
use crate::progress::Bar;
use crate::{CliError, Context, blocking, format};
use tool_kit::resume::notes_folder;

const EXAMPLES: &str = "\
Examples:
  dfsctl ipfs add cat.jpg                               stores it, publishes it, and prints its CID
  dfsctl ipfs add metadata --to dfs://nft/              a folder, as dfs://nft/metadata/
  dfsctl ipfs add --profile unixfs-v1-2025 film.mkv     a CID that begins with `baf`
  cid=$(dfsctl ipfs add --quiet cat.jpg)                only the CID

Everybody who knows or guesses the CID can read the content, here and from others who have fetched it. The CID is the one \
that other programs for IPFS compute. As with them, hidden files in folders are left out, unless you say -H.

Without --to, files go to a bucket of your own, which keeps all versions. So a CID stays good if you add another file with \
the same name. A folder that has changed needs --replace or --keep-old. `dfsctl ipfs publications` lists what is published, and `dfsctl ipfs unpublish` ends that.

What was added before and has not changed is not stored again. So an interrupted command goes on if you repeat it.";

/// Questions at once about what is published.
const TOGETHER: usize = 16;
/// The publications of the shortest key come first, and the newest of them before all others. So these are enough for one file.
const OF_ONE_FILE: u32 = 8;

/// Store files and folders, and publish them under their CIDs
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AddArgs {
    /// Files and folders; `-` for standard input
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// How content becomes blocks. The same content has another CID in each profile
    #[arg(long, value_name = "PROFILE", value_parser = profiles(), default_value = "unixfs-v0-2015")]
    profile: Profile,
    /// Store them in this folder [default: a bucket of your own]
    #[arg(long, value_name = "dfs://BUCKET/PREFIX")]
    to: Option<String>,
    /// Also add the hidden files in folders, whose names begin with a dot
    #[arg(long, short = 'H')]
    hidden: bool,
    /// End the earlier CIDs of these paths, so that their old content is no longer served
    #[arg(long)]
    replace: bool,
    /// Keep serving the earlier CIDs of a folder that has changed, with their old content
    #[arg(long, conflicts_with = "replace")]
    keep_old: bool,
    /// Folders are always added with everything in them. `ipfs add` needs this, so it is understood
    #[arg(long = "recursive", short = 'r', hide = true)]
    _recursive: bool,
}

/// Something that was named, and what is known of it so far.
enum Root {
    File(Address),
    Folder(Address, Folder),
}

pub(crate) async fn run(args: AddArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let target = match &args.to {
        Some(to) => Address::parse(to)?,
        None => Address { bucket: own_bucket(&client).await.map_err(no_bucket)?, key: String::new() },
    };
    let names: Vec<String> = args.paths.iter().map(|path| path.display().to_string()).collect();
    let (mut roots, mut jobs) = (Vec::new(), Vec::new());
    for path in args.paths {
        let (target, with_hidden) = (target.clone(), args.hidden);
        let (root, files) = blocking(move || look(path, &target, with_hidden)).await??;
        roots.push(root);
        jobs.extend(files);
    }
    check_names(roots.iter().map(|root: &Root| root.address().key.as_str()).zip(&names))?;
    let mut left_out = LeftOut::default();
    roots.iter().flat_map(Root::left_out).for_each(|path| left_out.add(&path.display().to_string()));
    note_left_out(&left_out, context.output);
    // Otherwise all files would be stored first.
    must_be_open(&client, &target.bucket).await.map_err(|error| closed(error, &target.bucket))?;
    let served = served_now(&client, &roots).await.map_err(|error| of_bucket(error, &target.bucket))?;
    let (folders, files): (Vec<_>, Vec<_>) = served.into_iter().partition(|info| info.folder);
    for root in roots.iter().filter(|_| !args.replace && !args.keep_old) {
        must_not_supersede(root, &folders, args.profile).await?;
    }
    let current = files.into_iter().filter(|info| info.current && info.profile == args.profile.number());
    let published: HashMap<_, _> = current.map(|info| (info.path.clone(), info)).collect();
    let is_large = jobs.iter().any(|job| job.source.is_some() && job.size > LARGE_BYTES);
    let notes = if is_large { notes_folder(&context.output) } else { None };
    let progress = Progress::with_total(jobs.iter().map(|job| job.size).sum());
    let bar = Bar::follow(context.output, &progress, Some(jobs.len() as u64));
    let (counted, all) = (progress.clone(), jobs.len());
    context.say_when_interrupted(move || {
        let done = counted.snapshot().files;
        format!(
            "interrupted; {done} of {all} files were stored and published, and no folder. Run the same command again, and it goes on"
        )
    });
    let adder = Adder {
        client: &client,
        profile: args.profile,
        progress: &progress,
        is_only_one: all == 1,
        notes,
        published,
        added: Mutex::new(Vec::with_capacity(all)),
    };
    let mut report = run_all(jobs, |job| job.size, |job| adder.add(job)).await;
    if all == 1
        && let Some(failure) = report.failed.pop()
    {
        return Err(failure.into_error());
    }
    let mut added = adder.added.into_inner().unwrap_or_else(PoisonError::into_inner);
    added.sort_by(|(a, _), (b, _)| a.key.cmp(&b.key));
    let (mut done, mut without_cid) = (Vec::new(), Vec::new());
    for (root, name) in roots.iter().zip(names) {
        let address = root.address();
        let info = match root {
            Root::File(_) => find(&added, address).cloned(),
            Root::Folder(_, folder) if is_complete(address, folder, &added) => {
                match publish_folder(&client, args.profile, address, folder, &added).await {
                    Ok(info) => Some(info),
                    Err(error) => {
                        report.failed.push(Failure::new(name, error));
                        None
                    }
                }
            }
            Root::Folder(..) => {
                without_cid.push(address);
                None
            }
        };
        done.extend(info.map(|info| (address, info)));
    }
    drop(bar);
    for (address, info) in done.iter().filter(|_| args.replace) {
        if let Err(error) = replace(&client, info, context).await {
            report.failed.push(Failure::new(address.to_string(), error));
        }
    }
    report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    let value = json!({
        "roots": done.iter().map(|(address, info)| described(address, info)).collect::<Vec<_>>(),
        "hidden_left_out": left_out.count,
        "files": report.files,
        "failed": report.failed,
        "bytes": report.bytes,
        "seconds": report.seconds,
        "longest_call_ms": longest_call_ms(&client),
    });
    context.output.result(&value, || {
        let line = |(address, info): &(&Address, PublicationInfo)| {
            let cid = cid_text(info);
            if context.output.quiet {
                cid
            } else {
                format!("{cid}  {}", format::printable(&address.to_string()))
            }
        };
        done.iter().map(line).collect::<Vec<_>>().join("\n")
    })?;
    // The files of a folder are published also if the folder has no CID yet.
    if !done.is_empty() || !added.is_empty() {
        context.output.note(NOW_PUBLIC);
    }
    for address in without_cid {
        let address = format::printable(&address.to_string());
        context.output.note(format!("{address} has no CID yet, because that stands for all files in it"));
    }
    report.outcome(context.output, "added")
}

/// Credentials that are for certain buckets cannot make another one.
fn no_bucket(error: DfsError) -> CliError {
    CliError::hinted(error, ErrorCode::PermissionDenied, || {
        "say where to store the files: --to dfs://BUCKET/PREFIX".to_owned()
    })
}

fn closed(error: DfsError, bucket: &str) -> CliError {
    if error.code != ErrorCode::PermissionDenied {
        return of_bucket(error, bucket);
    }
    CliError::from(error).with_hint("nothing was stored; `dfsctl put` stores files and does not publish them")
}

impl Root {
    fn address(&self) -> &Address {
        match self {
            Self::File(address) | Self::Folder(address, _) => address,
        }
    }

    fn left_out(&self) -> &[PathBuf] {
        match self {
            Self::File(_) => &[],
            Self::Folder(_, folder) => &folder.left_out,
        }
    }
}

/// Refused if a folder would get a new CID beside one of the `served` ones. That one may serve a secret that was just removed, or be
/// the address of a collection of NFTs, so neither default is safe.
async fn must_not_supersede(
    root: &Root,
    served: &[PublicationInfo],
    profile: Profile,
) -> Result<(), CliError> {
    let Root::Folder(address, folder) = root else { return Ok(()) };
    let earlier: Vec<_> = served.iter().filter(|info| info.path == address.folder()).collect();
    let Some(newest) = earlier.first() else { return Ok(()) };
    let folder = folder.clone();
    let root = blocking(move || folder.root(profile)).await??;
    if earlier.iter().any(|info| info.root[..] == root[..]) {
        return Ok(());
    }
    let message =
        format!("{address} is published as {}, which would keep serving the old content", cid_text(newest));
    let error =
        DfsError::new(ErrorCode::FailedPrecondition, format::printable(&message)).with_reason("earlier_cid");
    Err(CliError::from(error)
        .with_hint("nothing was stored; --replace ends the earlier CID, and --keep-old keeps it"))
}

/// What is served where the new files and folders will be.
async fn served_now(client: &Client, roots: &[Root]) -> dfs_client::Result<Vec<PublicationInfo>> {
    let is_served = |info: &PublicationInfo| !info.deleted && info.stored_bytes == info.data_bytes;
    let asked: Vec<_> = roots.iter().map(|root| published_at(client, root)).collect();
    let (mut answers, mut found) = (stream::iter(asked).buffered(TOGETHER), Vec::new());
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(some) => found.extend(some.into_iter().filter(is_served)),
            // Somebody who may add files need not be allowed to see others.
            Err(error) if error.code == ErrorCode::PermissionDenied => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

async fn published_at(client: &Client, root: &Root) -> dfs_client::Result<Vec<PublicationInfo>> {
    match root {
        Root::File(address) => {
            let (prefix, limit) = (address.path(), OF_ONE_FILE);
            let request = ListPublicationsRequest { prefix, limit, ..Default::default() };
            Ok(client.list_publications(request).await?.publications)
        }
        Root::Folder(address, _) => {
            client
                .all_publications(ListPublicationsRequest {
                    prefix: address.folder(),
                    follow_renames: true,
                    ..Default::default()
                })
                .await
        }
    }
}

/// Looks what a path names, and which files have to be put for it.
fn look(path: PathBuf, target: &Address, with_hidden: bool) -> Result<(Root, Vec<Job>), CliError> {
    if path.as_os_str() == "-" {
        let target = target.join("stdin");
        return Ok((
            Root::File(target.clone()),
            vec![Job { source: None, target, size: 0, is_standalone: true }],
        ));
    }
    let reading = |error| CliError::io(format_args!("reading {}", path.display()), error);
    let meta = std::fs::metadata(&path).map_err(reading)?;
    // `.` has the name of the folder that it is.
    let whole =
        if local_name(&path).is_none() { path.canonicalize().map_err(reading)? } else { path.clone() };
    let name = local_name(&whole).unwrap_or("root".as_ref());
    let name =
        key_of(Path::new(name)).map_err(|why| CliError::usage(format!("{}: {why}", path.display())))?;
    let target = target.join(&name);
    if !meta.is_dir() {
        let job = Job { source: Some(path), target: target.clone(), size: meta.len(), is_standalone: true };
        return Ok((Root::File(target), vec![job]));
    }
    let folder = Folder::find(&path, with_hidden)?;
    let files = folder.things.iter().filter_map(|thing| match &thing.kind {
        Kind::File { size } => {
            let source = Some(path.join(&thing.path));
            Some(Job { source, target: target.join(&thing.path), size: *size, is_standalone: false })
        }
        Kind::Link { .. } | Kind::Empty => None,
    });
    let files = files.collect();
    Ok((Root::Folder(target, folder), files))
}

/// Whether all files of a folder were added.
fn is_complete(address: &Address, folder: &Folder, added: &[Added]) -> bool {
    folder.things.iter().all(|thing| match &thing.kind {
        Kind::File { .. } => find(added, &address.join(&thing.path)).is_some(),
        Kind::Link { .. } | Kind::Empty => true,
    })
}

/// Publishes a folder whose files are all published. `added` is in the order of the keys.
async fn publish_folder(
    client: &Client,
    profile: Profile,
    address: &Address,
    folder: &Folder,
    added: &[Added],
) -> Result<PublicationInfo, CliError> {
    let blocks = folder.blocks(profile, |path| {
        let info = find(added, &address.join(path));
        info.and_then(|info| Some((published_cid(info)?, info.size, info.dag_size)))
            .ok_or_else(|| CliError::failed(format!("{path} was put and is missing in the report")))
    })?;
    Ok(send_folder(client, &address.folder(), profile, blocks).await?)
}

fn find<'a>(added: &'a [Added], address: &Address) -> Option<&'a PublicationInfo> {
    let place = added.binary_search_by(|(there, _)| there.key.cmp(&address.key)).ok()?;
    Some(&added[place].1)
}

fn cid_text(info: &PublicationInfo) -> String {
    published_cid(info).as_ref().map(Cid::to_string).unwrap_or_default()
}
