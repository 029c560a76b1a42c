//! Finds the regular files below a local directory. It follows no link.

use std::fs::Metadata;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use super::address::key_of;
use super::batch::Failure;
use crate::CliError;

pub struct LocalFile {
    /// Its path below the directory.
    pub key: String,
    pub path: PathBuf,
    pub meta: Metadata,
}

pub struct LocalDirectory {
    /// Its path with a slash at the end. Empty for the directory that is walked.
    pub key: String,
    pub meta: Metadata,
}

/// A link, a special file, or a directory that could not be read.
pub struct SkippedEntry {
    /// Its path below the directory. What cannot be a key is replaced.
    pub key: String,
    pub failure: Failure,
}

#[derive(Default)]
pub struct LocalTree {
    /// In the order of their keys.
    pub files: Vec<LocalFile>,
    /// In the order of their keys, without those whose path cannot be one.
    pub directories: Vec<LocalDirectory>,
    pub skipped: Vec<SkippedEntry>,
    pub empty_directories: Vec<PathBuf>,
}

impl LocalTree {
    /// Blocks. `excludes` gets the key of each entry and whether it is a directory, which is then not read.
    pub fn walk(root: &Path, excludes: impl Fn(&str, bool) -> bool) -> Self {
        let mut tree = Self::default();
        tree.directories.extend(root.metadata().ok().map(|meta| LocalDirectory { key: String::new(), meta }));
        let mut waiting = vec![root.to_owned()];
        while let Some(directory) = waiting.pop() {
            let entries = match std::fs::read_dir(&directory) {
                Ok(entries) => entries,
                Err(error) => {
                    tree.skip(root, &directory, CliError::io("reading", error));
                    continue;
                }
            };
            let mut entries = entries.peekable();
            if entries.peek().is_none() {
                tree.empty_directories.push(directory);
                continue;
            }
            for entry in entries {
                let (path, meta) = match entry.and_then(|entry| Ok((entry.path(), entry.metadata()?))) {
                    Ok(found) => found,
                    Err(error) => {
                        tree.skip(root, &directory, CliError::io("reading", error));
                        continue;
                    }
                };
                let relative = path.strip_prefix(root).unwrap_or(&path);
                match key_of(relative) {
                    _ if excludes(&relative.to_string_lossy(), meta.is_dir()) => {}
                    key if meta.is_dir() => {
                        tree.directories.extend(key.ok().map(|key| LocalDirectory { key: key + "/", meta }));
                        waiting.push(path);
                    }
                    _ if !meta.is_file() => {
                        let why = format!("{} and was left out", special(meta.file_type()));
                        tree.skip(root, &path, CliError::failed(why));
                    }
                    Ok(key) => tree.files.push(LocalFile { key, path, meta }),
                    Err(why) => tree.skip(root, &path, CliError::failed(why)),
                }
            }
        }
        tree.files.sort_by(|a, b| a.key.cmp(&b.key));
        tree.directories.sort_by(|a, b| a.key.cmp(&b.key));
        tree
    }

    fn skip(&mut self, root: &Path, path: &Path, why: CliError) {
        let key = path.strip_prefix(root).unwrap_or(path).to_string_lossy().into_owned();
        self.skipped.push(SkippedEntry { key, failure: Failure::new(path.display().to_string(), why) });
    }
}

fn special(kind: std::fs::FileType) -> &'static str {
    match () {
        () if kind.is_symlink() => "it is a link",
        () if kind.is_fifo() => "it is a named pipe",
        () if kind.is_socket() => "it is a socket",
        () => "it is a device",
    }
}
