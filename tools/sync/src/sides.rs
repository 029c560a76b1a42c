//! Reads the two sides of a sync.

use std::path::Path;
use std::sync::Arc;

use dfs_client::Client;
use futures::TryStreamExt;
use tool_kit::address::{Address, is_folder_marker};
use tool_kit::listing::{Deleted, files_under};
use tool_kit::local_tree::LocalTree;
use tool_kit::not_found::of_bucket;
use tool_kit::safe_write::is_unfinished;
use tool_kit::{CliError, blocking};

use crate::exclude::Exclude;
use crate::plan::{Direction, RemoteFile};

/// Whether the directory exists. A source must.
pub fn check_local(local: &Path, direction: Direction) -> Result<bool, CliError> {
    match std::fs::read_dir(local) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && direction == Direction::Download => {
            Ok(false)
        }
        Err(_) if local.is_file() => {
            Err(CliError::usage(format!("{} is a file, not a directory", local.display()))
                .with_hint("`dfsctl put` and `dfsctl get` copy single files"))
        }
        Err(error) => Err(CliError::io(format_args!("reading {}", local.display()), error)),
    }
}

pub(crate) async fn scan(
    local: &Path,
    exists: bool,
    excludes: &Arc<Vec<Exclude>>,
) -> Result<LocalTree, CliError> {
    if !exists {
        return Ok(LocalTree::default());
    }
    let (local, excludes) = (local.to_owned(), Arc::clone(excludes));
    let excluded = move |key: &str, is_directory: bool| {
        is_unfinished(key) || excludes.iter().any(|exclude| exclude.matches(key, is_directory))
    };
    blocking(move || LocalTree::walk(&local, excluded)).await
}

/// None: nothing at all is there, not even what is excluded.
pub(crate) async fn list(
    client: &Client,
    remote: &Address,
    excludes: &[Exclude],
) -> Result<Option<Vec<(String, RemoteFile)>>, CliError> {
    let mut found = None;
    let mut listed = std::pin::pin!(files_under(client, remote, Deleted::Hidden));
    while let Some((key, info)) = listed.try_next().await.map_err(|error| of_bucket(error, &remote.bucket))? {
        let found = found.get_or_insert_with(Vec::new);
        if !is_folder_marker(&info) && !is_excluded(excludes, &key) {
            found.push((key, RemoteFile { version: info.version, size: info.size }));
        }
    }
    Ok(found)
}

pub(crate) fn is_excluded(excludes: &[Exclude], key: &str) -> bool {
    is_unfinished(key) || excludes.iter().any(|exclude| exclude.covers(key))
}
