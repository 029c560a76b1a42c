//! The inodes that the kernel knows, or that are open or dirty. Numbers are never used again.
//!
//! An inode has one page cache. So its content changes only through this mount: a version that another writer has made
//! gets a new inode, and the old one is detached from its path.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Mutex;

use crate::attr::{Attr, Kind};
use crate::cache::{Node, Sighting};
use crate::error::{Errno, Result};
use crate::fs::FileState;
use crate::options::MountOptions;
use crate::path;
use crate::store::Object;

pub(crate) const ROOT: u64 = 1;

pub(crate) struct Inode {
    pub path: String,
    pub attr: Attr,
    /// What the path has in the cluster, or its marker. 0: nothing.
    pub version: u64,
    /// Older sightings of the path say nothing about this inode.
    pub position: u64,
    pub lookups: u64,
    pub opens: u32,
    /// It was deleted or replaced through this mount, so what is written to it is not kept.
    pub is_removed: bool,
    pub state: Arc<Mutex<FileState>>,
}

/// About an inode with a draft to commit.
#[derive(Default)]
pub(crate) struct Backlog {
    pub spool_bytes: u64,
    pub error: Option<String>,
    pub failures: u32,
    /// None: a close or a release will commit it.
    pub retry_at: Option<Instant>,
}

pub(crate) struct Inodes {
    by_number: HashMap<u64, Inode>,
    by_path: BTreeMap<String, u64>,
    pub dirty: BTreeMap<u64, Backlog>,
    next: u64,
    /// Of directories without a marker.
    implicit: Attr,
}

impl Inodes {
    pub fn new(implicit: Attr) -> Self {
        let (by_number, by_path, dirty) = Default::default();
        let mut inodes = Self { by_number, by_path, dirty, next: ROOT, implicit };
        inodes.insert("", implicit, None, 0);
        inodes
    }

    pub fn get(&mut self, number: u64) -> Result<&mut Inode> {
        self.by_number.get_mut(&number).ok_or(Errno(libc::ESTALE))
    }

    pub fn at(&self, path: &str) -> Option<u64> {
        self.by_path.get(path).copied()
    }

    /// The inodes inside a directory, at any depth.
    pub fn below(&self, directory: &str) -> Vec<u64> {
        let prefix = path::prefix(directory);
        let inside = self.by_path.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix));
        inside.map(|(_, number)| *number).collect()
    }

    /// The dirty files inside a directory, with their paths relative to it.
    pub fn dirty_below(&self, directory: &str) -> Vec<(u64, String)> {
        let prefix = path::prefix(directory);
        let relative = |number: &u64| {
            let path = &self.by_number.get(number)?.path;
            let rest = path.strip_prefix(&prefix).filter(|_| self.at(path) == Some(*number))?;
            Some((*number, rest.to_owned()))
        };
        self.dirty.keys().filter_map(relative).collect()
    }

    /// Gives the path a new inode.
    pub fn insert(&mut self, path: &str, attr: Attr, object: Option<Arc<Object>>, position: u64) -> u64 {
        let number = self.next;
        self.next += 1;
        let inode = Inode {
            path: path.to_owned(),
            attr,
            version: object.as_ref().map_or(0, |object| object.version),
            position,
            lookups: 0,
            opens: 0,
            is_removed: false,
            state: Arc::new(Mutex::new(FileState::of(object))),
        };
        self.by_number.insert(number, inode);
        self.by_path.insert(path.to_owned(), number);
        number
    }

    /// The inode of a path that was seen so in the cluster. What this mount is changing there comes first.
    pub fn observe(&mut self, path: &str, seen: &Sighting, options: &MountOptions) -> Option<u64> {
        let holds_drafts = !seen.node.is_directory() && !self.dirty_below(path).is_empty();
        let node = if holds_drafts { &Node::Prefix } else { &seen.node };
        let implicit = self.implicit;
        let attr_of = |marker: &Option<Arc<Object>>| {
            marker.as_ref().map_or(implicit, |marker| Attr::of_marker(marker, options))
        };
        if let Some(number) = self.at(path)
            && let Some(inode) = self.by_number.get_mut(&number)
        {
            let is_busy = self.dirty.contains_key(&number) || inode.state.try_lock().is_err();
            let is_directory = inode.attr.kind == Kind::Directory;
            match node {
                _ if is_busy || inode.position > seen.position => return Some(number),
                Node::File(object) if !is_directory && object.version == inode.version => {
                    return Some(number);
                }
                Node::Prefix if is_directory => return Some(number),
                Node::Directory(marker) if is_directory => {
                    let version = marker.as_ref().map_or(0, |marker| marker.version);
                    if version != inode.version {
                        (inode.attr, inode.version, inode.position) =
                            (attr_of(marker), version, seen.position);
                    }
                    return Some(number);
                }
                _ => self.detach(number),
            }
        }
        let (attr, object) = match node {
            Node::Missing => return None,
            Node::File(object) => (Attr::of_file(object, options), Some(Arc::clone(object))),
            Node::Directory(marker) => (attr_of(marker), marker.clone()),
            Node::Prefix => (implicit, None),
        };
        Some(self.insert(path, attr, object, seen.position))
    }

    /// The path does not lead to this inode any more.
    pub fn detach(&mut self, number: u64) {
        if let Some(inode) = self.by_number.get(&number)
            && self.by_path.get(&inode.path) == Some(&number)
        {
            self.by_path.remove(&inode.path);
        }
    }

    pub fn rename(&mut self, number: u64, to: &str, position: u64) {
        self.detach(number);
        if let Some(inode) = self.by_number.get_mut(&number) {
            (inode.path, inode.position) = (to.to_owned(), position);
            self.by_path.insert(to.to_owned(), number);
        }
    }

    /// Takes back so many lookups, and drops the inode if nothing holds it.
    pub fn forget(&mut self, number: u64, lookups: u64) {
        let Some(inode) = self.by_number.get_mut(&number) else { return };
        inode.lookups = inode.lookups.saturating_sub(lookups);
        if number != ROOT && inode.lookups == 0 && inode.opens == 0 && !self.dirty.contains_key(&number) {
            self.detach(number);
            self.by_number.remove(&number);
        }
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.by_number.len()
    }
}
