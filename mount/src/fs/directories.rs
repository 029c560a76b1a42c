//! Gives a directory's path only while it is the folder that it was. Calls in a dead one give `ESTALE`, so that a job in a folder
//! that another client has renamed or removed neither reads nor changes the next folder of that name.
//!
//! The feed tells when a [`Witness`] goes, and the mount then searches for another. So a call that has read a key which is newer
//! than the feed reads the feed, and asks for the path again, before it shows or changes that key.

use std::time::Instant;

use bytes::Bytes;

use super::commit::version_of;
use super::{FileSystem, Tree, new_seed};
use crate::attr::{Attr, Kind, now_ns};
use crate::cache::{Node, Sighting};
use crate::error::{Errno, Result, is_transient};
use crate::options::MountOptions;
use crate::path;
use crate::store::{EditMark, Labels, Object, StoreResult};
use crate::witness::{Witness, WitnessStatus};

/// So many subfolders are searched for a witness, if a directory has no file that is old enough.
const SEARCHED_SUBFOLDERS: usize = 4;

/// This mount is taking a name away. A directory that loses its witness by that does not die, but gets another in
/// [`FileSystem::left`]. Dropping it takes the lock `tree`.
pub(super) struct Removal<'a> {
    fs: &'a FileSystem,
    path: String,
}

impl Drop for Removal<'_> {
    fn drop(&mut self) {
        let removals = &mut self.fs.tree().removals;
        if let Some(index) = removals.iter().position(|path| *path == self.path) {
            removals.swap_remove(index);
        }
    }
}

impl Tree {
    /// The inode of a path, by the newest that is known of it.
    pub(super) fn observe(&mut self, path: &str, seen: &Sighting, options: &MountOptions) -> Option<u64> {
        let old = self.inodes.at(path).and_then(|number| {
            let inode = self.inodes.get(number).ok().filter(|inode| inode.attr.kind == Kind::Directory)?;
            Some((number, inode.witness.clone()))
        });
        let cached = self.cache.get(path, Instant::now());
        let seen = cached.as_ref().filter(|cached| cached.position > seen.position).unwrap_or(seen);
        let is_changing =
            self.moves.covers(path) || self.removals.iter().any(|name| path::is_within(name, path));
        if let Some((number, _)) = old.as_ref().filter(|_| is_changing && !seen.node.is_directory()) {
            return Some(*number);
        }
        let number = self.inodes.observe(path, seen, options)?;
        // The cache refuses a sighting that the feed has overtaken.
        if cached.is_none()
            && let Some(witness) = &mut self.inodes.get(number).ok()?.witness
            && old.is_none_or(|(_, old)| old.as_ref() != Some(witness))
        {
            witness.status = WitnessStatus::Unwatched;
        }
        Some(number)
    }

    /// The path of a directory, with its witness if that needs a check.
    fn path_and_doubt(&mut self, number: u64) -> Result<(String, Option<Witness>)> {
        let (is_attached, gaps) = (self.inodes.is_attached(number), self.inodes.gaps);
        let inode = self.inodes.get(number)?;
        if !is_attached {
            return Err(Errno(if inode.is_removed { libc::ENOENT } else { libc::ESTALE }));
        }
        let doubt = inode.witness.as_ref().filter(|witness| {
            let is_taken = |name: &String| path::is_within(&path::join(&inode.path, &witness.key), name);
            !witness.is_watched(gaps)
                && !self.moves.covers(&inode.path)
                && !self.removals.iter().any(is_taken)
        });
        Ok((inode.path.clone(), doubt.cloned()))
    }
}

impl FileSystem {
    /// The path of a directory.
    ///
    /// # Errors
    /// `ESTALE` if another client has renamed or removed it, as far as the feed has been read.
    pub(super) async fn directory(&self, number: u64) -> Result<String> {
        loop {
            let (path, doubt) = self.tree().path_and_doubt(number)?;
            let Some(old) = doubt else { return Ok(path) };
            let found = self.next_witness(&path, &old).await?;
            let mut tree = self.tree();
            // Otherwise the feed or another call has come between.
            if tree.path_and_doubt(number)? == (path.clone(), Some(old)) {
                if found.is_none() {
                    self.end_directory(&mut tree, number);
                    return Err(Errno(libc::ESTALE));
                }
                tree.inodes.get(number)?.witness = found;
                return Ok(path);
            }
        }
    }

    /// Searches for the witnesses that are due. By the next call in such a directory, all of its older keys may be gone.
    pub async fn replace_lost_witnesses(&self) {
        loop {
            let Some(number) = self.tree().unwitnessed.pop_first() else { return };
            // The next call in it gets the error, or searches again.
            let _ = self.directory(number).await;
        }
    }

    /// The path of a name in a directory.
    pub(super) async fn child(&self, parent: u64, name: &str) -> Result<String> {
        let path = path::join(&self.directory(parent).await?, name);
        if name.len() > path::MAX_NAME_BYTES || !self.fits(&path) {
            return Err(Errno(libc::ENAMETOOLONG));
        }
        if path::is_name(name) { Ok(path) } else { Err(Errno(libc::EINVAL)) }
    }

    /// Lets the directories inside a folder die that have lost their witnesses. After its rename all keys would look new.
    pub(super) async fn check_below(&self, folder: &str) -> Result<()> {
        let inside = self.tree().inodes.below(folder);
        for number in inside {
            match self.directory(number).await {
                Ok(_) | Err(Errno(libc::ESTALE | libc::ENOENT)) => {}
                Err(errno) => return Err(errno),
            }
        }
        Ok(())
    }

    pub(super) fn end_directory(&self, tree: &mut Tree, number: u64) {
        let Some(path) = tree.inodes.path(number).map(str::to_owned) else { return };
        tree.inodes.detach(number);
        tree.cache.doubt(&path, Instant::now());
        self.invalidate(tree, &path);
    }

    pub(super) fn begin_removal(&self, path: &str) -> Removal<'_> {
        self.tree().removals.push(path.to_owned());
        Removal { fs: self, path: path.to_owned() }
    }

    /// This mount has taken a name from its directory. The removal has succeeded, whatever becomes of this.
    pub(super) async fn left(&self, removal: Removal<'_>) {
        self.tree().touch_parent(&removal.path);
        self.keep_directory(path::split(&removal.path).0).await;
        self.replace_witness(&removal.path).await;
    }

    /// Gives another witness to each directory that this mount has taken one from. Any key will do.
    pub(super) async fn replace_witness(&self, taken: &str) {
        let directories = self.tree().inodes.witnessed_by(taken);
        for (number, prefix_bytes) in directories {
            let path = &taken[..prefix_bytes - 1];
            if let Ok(found) = self.search_witness(path, |_| true).await
                && let Ok(inode) = self.tree().inodes.get(number)
            {
                inode.witness = found;
            }
        }
    }

    /// The first key under a prefix, at any depth, relative to `directory`. None also where a subfolder may not be listed.
    pub(super) async fn first_key(
        &self,
        directory: &str,
        mut prefix: String,
    ) -> StoreResult<Option<(String, Object)>> {
        loop {
            match self.first_keys(&prefix, 1).await.map(|mut keys| keys.pop()) {
                Ok(Some((key, Some(object)))) => {
                    return Ok(Some((key[directory.len() + 1..].to_owned(), object)));
                }
                Ok(Some((deeper, None))) => prefix = deeper,
                Err(error) if is_transient(&error) => return Err(error),
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }

    /// A directory that has lost its last key gets a marker, because it must not vanish under `rm -r` or under a process that
    /// works in it.
    async fn keep_directory(&self, directory: &str) {
        let cached = self.tree().cache.get(directory, Instant::now());
        if directory.is_empty() || cached.is_some_and(|seen| matches!(seen.node, Node::Directory(_))) {
            return;
        }
        let marker = path::prefix(directory);
        if self.first_keys(&marker, 1).await.is_ok_and(|keys| keys.is_empty()) {
            // Another client may have renamed it.
            self.catch_up().await;
            if self.tree().inodes.at(directory).is_none() {
                return;
            }
            let labels =
                Attr::new(Kind::Directory, self.options.dir_mode, now_ns()).label(&Labels::default());
            let edit = EditMark { seed: Some(new_seed()), ..EditMark::default() };
            if let Ok(committed) = self.put_new(&marker, &Bytes::new(), &labels, edit).await {
                let node = Node::Directory(version_of(&committed, 0, &labels));
                self.tree().record(directory, node, committed.position);
            }
        }
    }

    /// The old witness if it is still there, or else a key that is as old.
    async fn next_witness(&self, directory: &str, old: &Witness) -> StoreResult<Option<Witness>> {
        if old.status != WitnessStatus::Removed {
            let (key, (position, gaps)) = (path::join(directory, &old.key), self.position_and_gaps());
            match self.patiently(|| self.store.stat(&key)).await {
                Ok(Some(there)) if there.serial == old.serial || old.is_outlasted_by(&there) => {
                    return Ok(Some(Witness::new(&old.key, &there, position, WitnessStatus::Watched(gaps))));
                }
                Err(error) if is_transient(&error) => return Err(error),
                // A policy may allow the listing and deny the key.
                _ => {}
            }
        }
        self.search_witness(directory, |object| old.is_outlasted_by(object)).await
    }

    /// Searches one page. It prefers the marker, and then the last file, because programs delete files in the order of their names.
    async fn search_witness(
        &self,
        directory: &str,
        is_fit: impl Fn(&Object) -> bool,
    ) -> StoreResult<Option<Witness>> {
        let (prefix, cursor) = (path::prefix(directory), self.tree().feed_cursor);
        let (position, gaps) = self.position_and_gaps();
        let entries = self.first_page(&prefix).await?;
        let files = entries.iter().filter_map(|(key, object)| Some((&key[prefix.len()..], object.as_ref()?)));
        let file = files.filter(|(_, object)| is_fit(object)).max_by_key(|(key, _)| key.is_empty());
        let mut found = file.map(|(key, object)| (key.to_owned(), object.clone()));
        for (subfolder, _) in entries.iter().filter(|(_, object)| object.is_none()).take(SEARCHED_SUBFOLDERS)
        {
            if found.is_none() {
                found =
                    self.first_key(directory, subfolder.clone()).await?.filter(|(_, object)| is_fit(object));
            }
        }
        let is_overtaken = self.tree().feed_cursor != cursor;
        let status = if is_overtaken { WitnessStatus::Unwatched } else { WitnessStatus::Watched(gaps) };
        Ok(found.map(|(key, object)| Witness::new(&key, &object, position, status)))
    }

    fn position_and_gaps(&self) -> (u64, u64) {
        let tree = self.tree();
        (tree.cache.position, tree.inodes.gaps)
    }
}
