//! `dfsctl ipfs publish` and `dfsctl ipfs unpublish`.

use dfs_client::v1::{ListPublicationsRequest, PublicationInfo};
use dfs_client::{Client, DfsError, ErrorCode, FileRef, Progress, StillPublished};
use dfsctl_kit::held_revocation;
use ipfs_content::{Cid, HiddenFiles, LeftOut, Profile, publish_file, publish_folder_with};
use ipfs_format::digest_of;
use serde_json::json;

use super::publications::publication_json;
use super::{Gateway, NOW_PUBLIC, cid_of, content_address, pin, profiles, published_cid};
use crate::file::address::Address;
use crate::file::not_found::{explained, is_directory};
use crate::progress::Bar;
use crate::{CliError, Context, Output, format};

/// So many other paths with the same content are printed. The rest are only counted.
const MOST_PRINTED: usize = 20;

/// Publish a file or a folder that is in the cluster, and print its CID
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs publish dfs://photos/cat.jpg\n  dfsctl ipfs publish dfs://nft/metadata/\n  dfsctl ipfs publish --profile unixfs-v1-2025 dfs://photos/film.mkv\n\nEverybody who knows or guesses the CID can read the content. If the file changes, the CID stands for the old content until\nyou publish the path again. `dfsctl ipfs add` stores files and publishes them at once, and `dfsctl bucket set --publish` does so\nwith the files that a bucket gets."
)]
pub(crate) struct PublishArgs {
    /// dfs://BUCKET/KEY of a file or a folder
    #[arg(value_name = "PATH")]
    path: String,
    /// How content becomes blocks. The same content has another CID in each profile
    #[arg(long, value_name = "PROFILE", value_parser = profiles(), default_value = "unixfs-v0-2015")]
    profile: Profile,
    /// Publish this version of the file instead of the current one. The CIDs of other versions stay
    #[arg(long, value_name = "VERSION")]
    version: Option<u64>,
    /// Also publish the hidden files in a folder, whose names begin with a dot
    #[arg(long, short = 'H')]
    hidden: bool,
    /// Keep serving the earlier CIDs of this path, with their old content
    #[arg(long)]
    keep_old: bool,
}

/// Stop publishing a file or a folder
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ipfs unpublish dfs://photos/cat.jpg        in all its versions\n  dfsctl ipfs unpublish dfs://nft/metadata/         with all files in it\n  dfsctl ipfs unpublish QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn\n\nA folder's CID takes along the files that it names, unless they were published by themselves or another CID names them.\nThe files stay in the cluster. Copies that others have fetched stay where they are: nobody can call them back."
)]
pub(crate) struct UnpublishArgs {
    /// dfs://BUCKET/KEY of a file or a folder, or a CID
    #[arg(value_name = "PATH|CID")]
    what: String,
}

pub(crate) async fn publish(args: PublishArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let address = Address::parse(&args.path)?;
    let progress = Progress::new();
    context.say_when_interrupted(|| {
        "interrupted; what was published until then stays. Run the same command again, and it goes on"
            .to_owned()
    });
    let is_folder = address.is_directory()
        || (args.version.is_none()
            && !is_file(&client, &address).await?
            && is_directory(&client, &address).await?);
    let (published, left_out) = if is_folder {
        if args.version.is_some() {
            return Err(CliError::usage("a folder has no versions: leave out --version"));
        }
        let bar = Bar::follow(context.output, &progress, Some(0));
        let count = |files: u64, bytes: u64| {
            progress.add_done(bytes);
            (0..files).for_each(|_| progress.add_file());
        };
        let hidden = if args.hidden { HiddenFiles::Publish } else { HiddenFiles::LeaveOut };
        let published = publish_folder_with(&client, &address.folder(), args.profile, hidden, count).await;
        drop(bar);
        published.map_err(|error| match error.reason() == "only_hidden_files" {
            true => CliError::from(error).with_hint("--hidden publishes them"),
            false => error.into(),
        })?
    } else {
        let bar = Bar::follow(context.output, &progress, None);
        let mut file = FileRef::from(&address.file()?);
        if let Some(version) = args.version {
            file = file.at_version(version);
        }
        let published = publish_file(&client, file, args.profile, |bytes| progress.add_done(bytes)).await;
        drop(bar);
        (
            explained(&client, &address, published, "name it with a slash at its end").await?,
            LeftOut::default(),
        )
    };
    let keeps_old = args.keep_old || args.version.is_some();
    let replaced = if keeps_old { Vec::new() } else { replace(&client, &published, context).await? };
    let mut value = publication_json(&published);
    value["hidden_left_out"] = left_out.count.into();
    value["replaced"] = replaced.into();
    note_left_out(&left_out, context.output);
    context
        .output
        .result(&value, || published_cid(&published).as_ref().map(Cid::to_string).unwrap_or_default())?;
    context.output.note(NOW_PUBLIC);
    Ok(())
}

/// Ends the earlier CIDs of the path of `new`. Names and returns them.
pub(super) async fn replace(
    client: &Client,
    new: &PublicationInfo,
    context: &Context,
) -> Result<Vec<String>, CliError> {
    let replaced = client.unpublish_replaced(new).await.map_err(|error| {
        CliError::from(
            error.context("the new content is published, but the earlier CIDs may still be served"),
        )
        .with_hint("run the same command again")
    })?;
    if replaced.is_empty() {
        return Ok(Vec::new());
    }
    let cids: Vec<String> = replaced.iter().filter_map(published_cid).map(|cid| cid.to_string()).collect();
    for cid in cids.iter().take(MOST_PRINTED) {
        context.output.note(format!("ended the earlier CID {cid}"));
    }
    if cids.len() > MOST_PRINTED {
        context.output.note(format!("ended {} more earlier CIDs", cids.len() - MOST_PRINTED));
    }
    held_revocation::warn_during_rollback(client, context.output).await;
    let roots = replaced.iter().map(|old| old.root.to_vec()).collect();
    print_still_published(&client.still_published(roots).await, context.output);
    pin::note_unpublished(client, std::slice::from_ref(&new.path), context).await;
    Ok(cids)
}

pub(super) fn note_left_out(left_out: &LeftOut, output: Output) {
    if left_out.count > 0 {
        let more = left_out.count - left_out.paths.len() as u64;
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let paths = format::printable(&left_out.paths.join(", "));
        output.note(format!(
            "hidden files and folders are left out: {paths}{more}. --hidden publishes them too"
        ));
    }
}

/// Whether there is a file with this name. A folder can have the same one.
pub(super) async fn is_file(client: &Client, address: &Address) -> Result<bool, CliError> {
    match client.stat(FileRef::from(&address.file()?)).await {
        Ok(info) => Ok(!info.deleted),
        Err(error) if error.code == ErrorCode::NotFound => Ok(false),
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn unpublish(args: UnpublishArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let (name, ended, paths, still) = match content_address(&args.what) {
        Some(address) => {
            let cid = cid_of(&address?, || Gateway::new(&client)).await?;
            let (ended, paths, still) = unpublish_cid(&client, &cid).await?;
            (cid.to_string(), ended, paths, still)
        }
        None => {
            let address = Address::parse(&args.what)?;
            let (ended, still) = client.unpublish_path(&address.path(), true).await?;
            (address.to_string(), ended, vec![address.path()], still)
        }
    };
    if ended == 0 {
        let error = DfsError::new(ErrorCode::NotFound, format!("nothing is published as {name}"));
        return Err(CliError::from(error).with_hint("`dfsctl ipfs publications` lists what is"));
    }
    let value = json!({
        "name": name,
        "ended": ended,
        "still_published": still.publications.iter().map(publication_json).collect::<Vec<_>>(),
        "partial": still.is_partial,
    });
    context.output.result(&value, || {
        let what = if ended == 1 { "1 publication".to_owned() } else { format!("{ended} publications") };
        format!("ended {what} of {}", format::printable(&name))
    })?;
    held_revocation::warn_during_rollback(&client, context.output).await;
    print_still_published(&still, context.output);
    pin::note_unpublished(&client, &paths, context).await;
    context.output.note("copies that others have fetched stay where they are");
    Ok(())
}

fn print_still_published(still: &StillPublished, output: Output) {
    for found in still.publications.iter().take(MOST_PRINTED) {
        let cid = published_cid(found).as_ref().map(Cid::to_string).unwrap_or_default();
        let path = format::printable(&format!("dfs:/{}", found.path));
        let files = if found.folder { ", with the files that it names" } else { "" };
        output.note(format!("{cid} is still published as {path}{files}"));
    }
    if still.publications.len() > MOST_PRINTED {
        output.note(format!("there are {} more such paths", still.publications.len() - MOST_PRINTED));
    }
    if !still.publications.is_empty() {
        output.note("`dfsctl ipfs unpublish CID` ends a CID in all buckets that you manage");
    }
    if still.is_partial {
        output.note("the search for other paths with the same content was not complete: `dfsctl ipfs status CID` shows those of one CID");
    }
}

/// Ends what has this CID, and says where that was.
async fn unpublish_cid(client: &Client, cid: &Cid) -> Result<(u64, Vec<String>, StillPublished), CliError> {
    let root =
        digest_of(cid).ok_or_else(|| CliError::usage(format!("{cid} has a hash that nothing here has")))?;
    let of_root = ListPublicationsRequest { root: root.to_vec().into(), ..Default::default() };
    let found = client.all_publications(of_root).await?;
    let (ended, still) = client.unpublish_root(&root).await?;
    if let Some(folder) = found.iter().find(|found| found.folder && still.has_left_files && ended > 0) {
        let path = format::printable(&format!("dfs:/{}", folder.path));
        let message =
            format!("{cid} has ended, but its files are still published: the metadata servers are too old");
        return Err(CliError::failed(message)
            .with_hint(format!("`dfsctl ipfs unpublish {path}` ends all in that folder")));
    }
    Ok((ended, found.into_iter().map(|found| found.path).collect(), still))
}
