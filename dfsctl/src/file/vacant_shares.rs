//! Share links and grants of names that no folder has. They are left from a folder that lost its files one by one, or were made for
//! one that is still to come. Nothing tells which, so they are named and never ended.
//!
//! `RenamePrefix` refuses such grants too. But the server has no index of links by path, and cannot tell a move file by file from
//! other renames.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use dfs_client::{Client, DfsError, v1};

use super::address::Address;
use super::folder_links::{describe, ending_command, stays};
use super::not_found::is_directory;
use crate::folder_grant::{self, revoking_command};
use crate::{CliError, Output, format, password};

#[derive(Default)]
struct VacantShares {
    /// What each link or grant is, and the command that ends it.
    shares: Vec<(String, String)>,
    has_grants: bool,
    /// Why not all could be searched.
    incomplete: Option<DfsError>,
}

/// Searches `folder` and the folders below it, as far as their paths are `selected`.
async fn find(
    client: &Client,
    folder: &Address,
    selected: impl Fn(&str) -> bool,
) -> dfs_client::Result<VacantShares> {
    let found = client.folder_links(&folder.folder()).await?;
    let links: Vec<&v1::LinkInfo> = found.links.iter().filter(|link| !link.ended).collect();
    let mut paths = BTreeSet::<&str>::new();
    paths.extend(links.iter().map(|link| link.path.as_str()));
    paths.extend(found.grants.iter().map(|grant| grant.path.as_str()));
    let mut vacant = VacantShares::default();
    for path in paths {
        let Some(name) = path.strip_prefix(&folder.folder()) else { continue };
        let address = folder.join(name);
        if !selected(path) || is_directory(client, &address).await? {
            continue;
        }
        for link in links.iter().filter(|link| link.path == path) {
            vacant.shares.push((describe(link), ending_command(&address)));
        }
        for grant in found.grants.iter().filter(|grant| grant.path == path) {
            vacant.shares.push((folder_grant::describe(grant), revoking_command(grant)));
            vacant.has_grants = true;
        }
    }
    vacant.incomplete = found.incomplete;
    Ok(vacant)
}

/// Names those at and below a folder in which files were deleted.
pub(super) async fn warn(client: &Client, folder: &Address, output: Output) {
    match find(client, folder, |_| true).await {
        Ok(vacant) => vacant.shares.iter().for_each(|(what, command)| output.warning(stays(what, command))),
        Err(why) => output.warning(unknown(folder, &why)),
    }
}

/// Fails unless the user wants these files to be shared by what is left on their new names below `to`.
pub(super) async fn confirm_move(
    client: &Client,
    files: &[(String, v1::FileInfo)],
    to: &Address,
    is_allowed: bool,
    output: Output,
) -> Result<(), CliError> {
    let target = to.folder();
    let gets_files = |path: &str| match path.strip_prefix(&target) {
        Some(subfolder) => files.iter().any(|(key, _)| key.starts_with(subfolder)),
        None => target.starts_with(path),
    };
    let vacant = match find(client, &highest_vacant(client, to).await?, gets_files).await {
        Ok(vacant) => vacant,
        Err(error) if error.is_retryable() => return Err(error.into()),
        // A user may be allowed to write there, and no more.
        Err(error) => VacantShares { incomplete: Some(error), ..Default::default() },
    };
    if let Some(why) = &vacant.incomplete {
        output.warning(unknown(to, why));
    }
    for (what, command) in &vacant.shares {
        output
            .warning(format!("{what} has no directory, and would apply to these files: `{command}` ends it"));
    }
    if vacant.shares.is_empty() || is_allowed {
        return Ok(());
    }
    let is_confirmed = if std::io::stdin().is_terminal() {
        let question = format::printable(&format!("Move to {to}, and share the files? [y/N]"));
        let reply = password::ask(&question, "--allow-shared does not ask").await?;
        matches!(reply.to_lowercase().as_str(), "y" | "yes")
    } else {
        // Scripts that replace a folder behind its link worked before there were grants, and must go on working.
        !vacant.has_grants
    };
    if is_confirmed {
        return Ok(());
    }
    Err(CliError::failed(format!("nothing was moved, because the files would be shared at {to}")).with_hint(
        "choose another name, or end what shares this one. If they are to be shared, add --allow-shared",
    ))
}

/// `folder`, or the highest folder above it that a move would create too.
async fn highest_vacant(client: &Client, folder: &Address) -> dfs_client::Result<Address> {
    let mut highest = Address { bucket: folder.bucket.clone(), key: folder.prefix() };
    while let Some(slash) = highest.key.strip_suffix('/').and_then(|key| key.rfind('/')) {
        let parent = Address { bucket: folder.bucket.clone(), key: highest.key[..=slash].to_owned() };
        match is_directory(client, &parent).await {
            Ok(false) => highest = parent,
            Err(error) if error.is_retryable() => return Err(error),
            // The holder of a grant may not list the folder above it.
            Ok(true) | Err(_) => break,
        }
    }
    Ok(highest)
}

fn unknown(folder: &Address, why: &DfsError) -> String {
    format!("not all share links and grants of {folder} could be searched: {}", why.message)
}
