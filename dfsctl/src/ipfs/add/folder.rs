//! What is in a folder of this machine that is to be added. The CID of a folder stands for everything in it, also for links
//! and empty folders, which the cluster does not store. So nothing is left out without a word: what cannot be in a folder
//! of IPFS is an error before anything is put.
//!
//! Hidden files are left out unless somebody wants them, as in other programs for IPFS. They are often secrets, such as the
//! passwords in `.env`, and nobody can take back what was published.

use std::path::{Path, PathBuf};

use dfs_client::Progress;
use ipfs_content::{Cid, FolderBlocks, FolderTree, Profile};
use ipfs_format::Digest;

use super::file::digests_of;
use crate::CliError;
use crate::file::address::key_of;

/// Everything in a folder, in the order of the paths.
#[derive(Clone)]
pub(super) struct Folder {
    source: PathBuf,
    pub things: Vec<Thing>,
    /// Hidden files and folders that were left out.
    pub left_out: Vec<PathBuf>,
}

#[derive(Clone)]
pub(super) struct Thing {
    /// From the folder on, with slashes.
    pub path: String,
    pub kind: Kind,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    File {
        size: u64,
    },
    /// A symbolic link.
    Link {
        target: String,
    },
    /// A folder without anything in it.
    Empty,
}

impl Folder {
    pub fn find(folder: &Path, with_hidden: bool) -> Result<Self, CliError> {
        let (mut things, mut left_out) = (Vec::new(), Vec::new());
        let mut waiting = vec![folder.to_owned()];
        while let Some(current) = waiting.pop() {
            let reading = |error| CliError::io(format_args!("reading {}", current.display()), error);
            let mut is_empty = true;
            for entry in std::fs::read_dir(&current).map_err(reading)? {
                let entry = entry.map_err(reading)?;
                if !with_hidden && entry.file_name().as_encoded_bytes().starts_with(b".") {
                    left_out.push(entry.path());
                    continue;
                }
                is_empty = false;
                let (path, meta) = (entry.path(), entry.metadata().map_err(reading)?);
                let kind = if meta.is_dir() {
                    waiting.push(path);
                    continue;
                } else if meta.is_file() {
                    Kind::File { size: meta.len() }
                } else if meta.is_symlink() {
                    let target = std::fs::read_link(&path).map_err(reading)?;
                    let target = target.into_os_string().into_string();
                    Kind::Link {
                        target: target.map_err(|_| refused(&path, "the target of the link is not UTF-8"))?,
                    }
                } else {
                    return Err(refused(&path, "it is a pipe, a socket or a device"));
                };
                things.push(Thing::new(folder, &path, kind)?);
            }
            if is_empty && current != folder {
                things.push(Thing::new(folder, &current, Kind::Empty)?);
            }
        }
        things.sort_by(|a, b| a.path.cmp(&b.path));
        left_out.sort();
        Ok(Self { source: folder.to_owned(), things, left_out })
    }

    /// `file` gives the CID, the size and the size of all blocks for the path of a file.
    pub fn blocks(
        &self,
        profile: Profile,
        file: impl Fn(&str) -> Result<(Cid, u64, u64), CliError>,
    ) -> Result<FolderBlocks, CliError> {
        let mut tree = FolderTree::new(profile);
        for Thing { path, kind } in &self.things {
            match kind {
                Kind::File { .. } => {
                    let (cid, size, dag_size) = file(path)?;
                    tree.add(path, cid, size, dag_size)?;
                }
                Kind::Link { target } => tree.add_symlink(path, target)?,
                Kind::Empty => tree.go_to(Some(path))?,
            }
        }
        Ok(tree.finish()?)
    }

    /// Reads all files.
    pub fn root(&self, profile: Profile) -> Result<Digest, CliError> {
        let hashed = |path: &str| {
            let path = self.source.join(path);
            let digests = digests_of(&path, profile, &Progress::new())
                .map_err(|error| CliError::io(format_args!("reading {}", path.display()), error))?;
            let size = digests.layout.size();
            Ok((profile.file_cid(&digests.root(), size), size, digests.layout.dag_size()))
        };
        Ok(self.blocks(profile, hashed)?.root)
    }
}

impl Thing {
    fn new(folder: &Path, path: &Path, kind: Kind) -> Result<Self, CliError> {
        let below = path.strip_prefix(folder).unwrap_or(path);
        Ok(Self { path: key_of(below).map_err(|why| refused(path, &why))?, kind })
    }
}

fn refused(path: &Path, why: &str) -> CliError {
    CliError::usage(format!("{} cannot be in a folder that is published: {why}", path.display()))
        .with_hint("nothing was stored; add a copy of the folder without it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_in_a_folder_counts() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        std::fs::create_dir_all(root.join("a/b c")).unwrap();
        std::fs::create_dir(root.join("empty")).unwrap();
        for name in ["a/1", "a/b c/ü", "a-", ".hidden"] {
            std::fs::write(root.join(name), name).unwrap();
        }
        std::os::unix::fs::symlink("a/1", root.join("link")).unwrap();
        let found = Folder::find(root, true).unwrap();
        assert!(found.left_out.is_empty());
        let found: Vec<_> = found.things.iter().map(|thing| (thing.path.as_str(), &thing.kind)).collect();
        let file = |size| Kind::File { size };
        assert_eq!(
            found,
            [
                (".hidden", &file(7)),
                ("a-", &file(2)),
                ("a/1", &file(3)),
                ("a/b c/ü", &file(8)),
                ("empty", &Kind::Empty),
                ("link", &Kind::Link { target: "a/1".to_owned() }),
            ]
        );
        let path = root.join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &path, rustix::fs::Mode::from_raw_mode(0o600)).unwrap();
        assert_eq!(Folder::find(root, true).err().unwrap().exit, crate::Exit::Usage);
    }

    /// `dfsctl ipfs add .` published `.env` and `.git`, and the folder had another CID than with `ipfs add`.
    #[test]
    fn hidden_files_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join(".named");
        for name in [".env", ".git/config", "a/.b", "c/d"] {
            let path = root.join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        }
        let found = Folder::find(&root, false).unwrap();
        let names: Vec<_> = found.things.iter().map(|thing| thing.path.as_str()).collect();
        assert_eq!((names, found.left_out.len()), (vec!["a", "c/d"], 3));
        assert_eq!(found.things[0].kind, Kind::Empty);
    }
}
