//! Share links and grants of names that no folder has. They are left from a folder that lost its files one by one, or were made for
//! one that is still to come. Nothing tells which, so they are named and never ended.
//!
//! `RenamePrefix` refuses such grants too. But the server cannot tell a move file by file from other renames.

use std::collections::BTreeSet;

use dfs_client::{Client, DfsError, v1};

use super::address::Address;
use super::folder_links::{describe, ending_command, stays};
use super::not_found::is_directory;
use crate::folder_grant::{self, revoking_command};
use crate::{CliError, Output};

/// What each link or grant at and below `folder` is, and the command that ends it.
async fn find(client: &Client, folder: &Address) -> dfs_client::Result<Vec<(String, String)>> {
    let found = client.folder_links(&folder.folder()).await?;
    let links: Vec<&v1::LinkInfo> = found.links.iter().filter(|link| !link.ended).collect();
    let mut paths = BTreeSet::<&str>::new();
    paths.extend(links.iter().map(|link| link.path.as_str()));
    paths.extend(found.grants.iter().map(|grant| grant.path.as_str()));
    let mut vacant = Vec::new();
    for path in paths {
        let Some(name) = path.strip_prefix(&folder.folder()) else { continue };
        let address = folder.join(name);
        if is_directory(client, &address).await? {
            continue;
        }
        for link in links.iter().filter(|link| link.path == path) {
            vacant.push((describe(link), ending_command(&address)));
        }
        for grant in found.grants.iter().filter(|grant| grant.path == path) {
            vacant.push((folder_grant::describe(grant), revoking_command(grant)));
        }
    }
    Ok(vacant)
}

/// Names those at and below a folder in which files were deleted.
pub(super) async fn warn(client: &Client, folder: &Address, output: Output) {
    match find(client, folder).await {
        Ok(vacant) => vacant.iter().for_each(|(what, command)| output.warning(stays(what, command))),
        Err(why) => output.warning(unknown(folder, &why)),
    }
}

/// Fails if grants that are left on the new names below `to` would share these files.
pub(super) async fn refuse_grants(
    client: &Client,
    files: &[(String, v1::FileInfo)],
    to: &Address,
    output: Output,
) -> Result<(), CliError> {
    let target = to.folder();
    let gets_files = |path: &str| match path.strip_prefix(&target) {
        Some(subfolder) => files.iter().any(|(key, _)| key.starts_with(subfolder)),
        None => target.starts_with(path),
    };
    let highest = highest_vacant(client, to).await?;
    let grants = match client.folder_grants(&highest.folder()).await {
        Err(error) if error.is_retryable() => return Err(error.into()),
        // A user may be allowed to write there, and no more.
        grants => grants.unwrap_or_default(),
    };
    let mut is_shared = false;
    for grant in grants.iter().filter(|grant| gets_files(&grant.path)) {
        let Some(name) = grant.path.strip_prefix(&highest.folder()) else { continue };
        if !is_directory(client, &highest.join(name)).await? {
            let (what, command) = (folder_grant::describe(grant), revoking_command(grant));
            output.warning(format!(
                "{what} has no directory, and would apply to these files: `{command}` ends it"
            ));
            is_shared = true;
        }
    }
    if !is_shared {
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
