//! Makes folders of files that come in the order of their keys. All files of a folder come one after the other in that order,
//! so a folder can be written as soon as another one begins.
//!
//! What is in memory grows with the number of files: about 200 bytes and the name for each.

use ipfs_format::{Cid, Digest, Entry, Folder, FormatError, Profile, digest_of, folder, symlink};

use super::FolderBlocks;
use crate::{DfsError, ErrorCode, Result};

/// A folder that is to be published. It has the folders in it that are not complete yet, and the blocks of those that are.
pub struct FolderTree {
    profile: Profile,
    /// From the top. The first one is the folder that is published, and has no name.
    open: Vec<Open>,
    blocks: Vec<(Digest, Vec<u8>)>,
    /// Of all files.
    size: u64,
}

#[derive(Default)]
struct Open {
    name: String,
    entries: Vec<Entry>,
}

impl FolderTree {
    pub fn new(profile: Profile) -> Self {
        Self { profile, open: vec![Open::default()], blocks: Vec::new(), size: 0 }
    }

    /// Adds a file of `size` bytes. `path` leads to it from the folder that is published.
    ///
    /// # Errors
    /// `invalid_name` if folders of IPFS cannot have such a path, or have it already.
    pub fn add(&mut self, path: &str, cid: Cid, size: u64, dag_size: u64) -> Result<()> {
        let (folder, name) =
            path.rsplit_once('/').map_or((None, path), |(folder, name)| (Some(folder), name));
        self.go_to(folder)?;
        self.enter(Entry { name: name.to_owned(), cid, dag_size });
        self.size = self.size.saturating_add(size);
        Ok(())
    }

    /// Adds a symbolic link. The cluster stores none, but the CID of a folder stands for its links too.
    ///
    /// # Errors
    /// As [`add`](Self::add).
    pub fn add_symlink(&mut self, path: &str, target: &str) -> Result<()> {
        let (cid, block) = symlink(self.profile, target);
        let digest = digest_of(&cid).expect("our links have such digests");
        let dag_size = block.len() as u64;
        self.blocks.push((digest, block));
        self.add(path, cid, 0, dag_size)
    }

    /// Goes on in another folder, which is there from now on. None: in the one that is published.
    ///
    /// # Errors
    /// As [`add`](Self::add).
    pub fn go_to(&mut self, folder: Option<&str>) -> Result<()> {
        let names: Vec<&str> = folder.into_iter().flat_map(|folder| folder.split('/')).collect();
        let same = self.open[1..].iter().zip(&names).take_while(|(open, name)| open.name == **name).count();
        while self.open.len() > 1 + same {
            self.close()?;
        }
        for name in &names[same..] {
            self.open.push(Open { name: (*name).to_owned(), entries: Vec::new() });
        }
        Ok(())
    }

    /// Writes what is left.
    ///
    /// # Errors
    /// As [`add`](Self::add).
    pub fn finish(mut self) -> Result<FolderBlocks> {
        while self.open.len() > 1 {
            self.close()?;
        }
        let Folder { cid, dag_size, .. } = self.write()?;
        let root = digest_of(&cid).expect("our folders have such digests");
        Ok(FolderBlocks { root, size: self.size, dag_size, blocks: self.blocks })
    }

    /// Writes the innermost folder, and enters it in the one above.
    fn close(&mut self) -> Result<()> {
        let Folder { cid, dag_size, .. } = self.write()?;
        let name = self.open.pop().map(|open| open.name).unwrap_or_default();
        self.enter(Entry { name, cid, dag_size });
        Ok(())
    }

    fn write(&mut self) -> Result<Folder> {
        let entries = self.open.last_mut().map(|open| std::mem::take(&mut open.entries)).unwrap_or_default();
        let mut folder = folder(self.profile, entries).map_err(|error| self.refused(error))?;
        self.blocks.append(&mut folder.blocks);
        Ok(folder)
    }

    fn enter(&mut self, entry: Entry) {
        let innermost = self.open.last_mut().expect("the folder that is published stays open");
        innermost.entries.push(entry);
    }

    fn refused(&self, error: FormatError) -> DfsError {
        let path: Vec<&str> = self.open.iter().map(|open| open.name.as_str()).collect();
        DfsError::new(ErrorCode::InvalidName, format!("the folder \"{}/\": {error}", path.join("/")))
    }
}

#[cfg(test)]
mod tests {
    use ipfs_format::uri::IpfsPath;

    use super::*;
    use crate::in_memory::{InMemory, cid_of};
    use crate::resolve;

    fn tree(profile: Profile, paths: &[&str]) -> Result<FolderBlocks> {
        let mut tree = FolderTree::new(profile);
        for path in paths {
            tree.add(path, cid_of(path), 10, 11)?;
        }
        tree.finish()
    }

    #[tokio::test]
    async fn each_file_is_found_by_its_path() {
        // In the order of a listing, in which `-` and `.` come before the slash.
        let paths = ["a-b", "a.txt", "a/1", "a/b/c/2", "a/b/d", "a0", "b/c/2", "b/c/3", "z"];
        for profile in Profile::ALL {
            let whole = tree(profile, &paths).unwrap();
            assert_eq!(whole.size, 90);
            let folders: usize = whole.blocks.iter().map(|(_, block)| block.len()).sum();
            assert_eq!(whole.dag_size, 9 * 11 + folders as u64);
            let blocks = InMemory::default();
            for (digest, block) in whole.blocks {
                blocks.put(profile.folder_cid(&digest), block);
            }
            let root = profile.folder_cid(&whole.root);
            for path in paths {
                let names = path.split('/').map(str::to_owned).collect();
                let found = resolve(&blocks, &IpfsPath { cid: root, path: names }).await.unwrap();
                assert_eq!(*found.cid(), cid_of(path), "{profile:?} {path}");
            }
        }
    }

    #[test]
    fn folders_can_be_empty() {
        let mut tree = FolderTree::new(Profile::UnixfsV0_2015);
        tree.go_to(None).unwrap();
        let empty = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";
        assert_eq!(Profile::UnixfsV0_2015.folder_cid(&tree.finish().unwrap().root).to_string(), empty);
    }

    #[test]
    fn keys_that_are_no_paths_are_refused() {
        for paths in [&["a", "a/b"][..], &["a//b"], &["/a"], &["a/"], &["a/../b"]] {
            let error = tree(Profile::UnixfsV0_2015, paths).err().map(|error| error.code);
            assert_eq!(error, Some(ErrorCode::InvalidName), "{paths:?}");
        }
    }
}
