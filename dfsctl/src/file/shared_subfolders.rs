//! The parts of a merge that can move as folders. Links and grants follow only the rename of a folder, so a merge file by file
//! would end those of the subfolders that a stopped move has not reached.

use std::collections::BTreeSet;

use dfs_client::{Client, v1};

use super::address::Address;
use super::not_found::is_directory;

/// The outermost subfolders of `from` whose names are free in the existing folder `to`, and that are shared or hold a shared
/// folder. The names are relative, as those of `files` are, and end with a slash.
pub(super) async fn find(
    client: &Client,
    files: &[(String, v1::FileInfo)],
    (from, to): (&Address, &Address),
) -> dfs_client::Result<Vec<String>> {
    match search(client, files, (from, to)).await {
        // A user may be allowed to move the files, and no more. The shares that end then are named.
        Err(error) if !error.is_retryable() => Ok(Vec::new()),
        found => found,
    }
}

async fn search(
    client: &Client,
    files: &[(String, v1::FileInfo)],
    (from, to): (&Address, &Address),
) -> dfs_client::Result<Vec<String>> {
    let mut free = Vec::<String>::new();
    if from.bucket != to.bucket || !is_directory(client, to).await? {
        return Ok(free);
    }
    let folder = from.folder();
    let shares = client.folder_links(&folder).await?;
    let links = shares.links.iter().filter(|link| !link.ended).map(|link| &link.path);
    let shared = links.chain(shares.grants.iter().map(|grant| &grant.path));
    let candidates: BTreeSet<&str> =
        shared.filter_map(|path| path.strip_prefix(&folder)).flat_map(folders_of).collect();
    let filled: BTreeSet<&str> = files.iter().flat_map(|(key, _)| folders_of(key)).collect();
    for name in candidates.intersection(&filled) {
        let is_covered = free.last().is_some_and(|outer| name.starts_with(outer.as_str()));
        if !is_covered && !is_directory(client, &to.join(name)).await? {
            free.push((*name).to_owned());
        }
    }
    Ok(free)
}

fn folders_of(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(slash, _)| &key[..=slash])
}
