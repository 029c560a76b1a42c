//! Reads the two sides of a sync.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use dfs_client::Client;
use futures::TryStreamExt;
use tool_kit::address::{Address, is_folder_marker, key_of};
use tool_kit::batch::Failure;
use tool_kit::listing::{Deleted, files_under};
use tool_kit::local_tree::LocalTree;
use tool_kit::not_found::of_bucket;
use tool_kit::safe_write::is_unfinished;
use tool_kit::{CliError, blocking};

use crate::baseline::FileStamp;
use crate::directories::{ancestors, mode_of, revision};
use crate::exclude::Excludes;
use crate::mounts::is_mount;
use crate::plan::{Direction, RemoteFile};

/// What is below a prefix and not excluded, by key.
#[derive(Default)]
pub(crate) struct RemoteTree {
    pub files: BTreeMap<String, RemoteFile>,
    /// With their revisions.
    pub markers: BTreeMap<String, u64>,
    /// The directories that have something excluded below them.
    pub with_excluded: BTreeSet<String>,
}

/// What is in a folder and not excluded, by key.
#[derive(Default)]
pub(crate) struct FolderScan {
    pub files: BTreeMap<String, FileStamp>,
    /// With their modes.
    pub directories: BTreeMap<String, u32>,
    pub mounts: BTreeSet<String>,
    /// Links, special files, and what cannot be read or be a key.
    pub skipped: Vec<(String, Failure)>,
}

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
    excludes: &Arc<Excludes>,
) -> Result<FolderScan, CliError> {
    if !exists {
        return Ok(FolderScan::default());
    }
    let (local, excludes) = (local.to_owned(), Arc::clone(excludes));
    blocking(move || {
        let tree = LocalTree::walk(&local, |key, is_directory| {
            is_unfinished(key) || excludes.matches(key, is_directory)
        });
        let mut found = FolderScan {
            files: tree.files.into_iter().map(|file| (file.key, FileStamp::of(&file.meta))).collect(),
            skipped: tree.skipped.into_iter().map(|entry| (entry.key, entry.failure)).collect(),
            ..FolderScan::default()
        };
        for directory in tree.directories {
            if directory.key.strip_suffix('/').is_some_and(|path| is_mount(&local.join(path))) {
                found.mounts.insert(directory.key.clone());
            }
            found.directories.insert(directory.key, mode_of(&directory.meta));
        }
        for path in &tree.empty_directories {
            let relative = path.strip_prefix(&local).unwrap_or(path);
            if let Some(why) = key_of(relative).err().filter(|_| !relative.as_os_str().is_empty()) {
                let failure = Failure::new(path.display().to_string(), CliError::failed(why));
                found.skipped.push((relative.to_string_lossy().into_owned(), failure));
            }
        }
        found
    })
    .await
}

/// None: nothing at all is there, not even what is excluded.
pub(crate) async fn list(
    client: &Client,
    remote: &Address,
    excludes: &Excludes,
) -> Result<Option<RemoteTree>, CliError> {
    let mut found = None;
    let mut listed = std::pin::pin!(files_under(client, remote, Deleted::Hidden));
    while let Some((key, info)) = listed.try_next().await.map_err(|error| of_bucket(error, &remote.bucket))? {
        let found = found.get_or_insert_with(RemoteTree::default);
        if is_excluded(excludes, &key) {
            let above = ancestors(&key).take_while(|above| !excludes.covers(above));
            found.with_excluded.extend(above.map(str::to_owned));
        } else if is_folder_marker(&info) {
            found.markers.insert(key, revision(&info));
        } else {
            found.files.insert(key, RemoteFile::of(&info));
        }
    }
    Ok(found)
}

pub(crate) fn is_excluded(excludes: &Excludes, key: &str) -> bool {
    is_unfinished(key) || excludes.covers(key)
}
