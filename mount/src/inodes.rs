//! The inodes that the kernel knows, or that are open or dirty. A number is a hash of the first path, so it survives a remount.
//!
//! An inode has one page cache. So it takes another writer's version in place only if no handle has it open, or if that version
//! only appends. Otherwise the path gets a new inode, and the old one is detached from it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Mutex;

use crate::attr::{Attr, Kind, now_ns};
use crate::cache::{Node, Sighting};
use crate::error::{Errno, Result};
use crate::fs::FileState;
use crate::lineage;
use crate::options::MountOptions;
use crate::path;
use crate::store::{Lease, Object};

pub(crate) const ROOT: u64 = 1;
/// JavaScript compares inode numbers as doubles.
const NUMBER_BITS: u32 = 53;

pub(crate) struct Inode {
    pub path: String,
    pub attr: Attr,
    /// What the path has in the cluster, or its marker. 0: nothing.
    pub version: u64,
    pub file_id: Vec<u8>,
    /// The position of the last change in the feed that gave the path another version.
    pub changed_at: u64,
    /// The path was seen with this version at or after this position. A renamed file's version can be much older.
    pub seen_at: u64,
    /// Older sightings of the path say nothing about this inode.
    pub position: u64,
    pub lookups: u64,
    pub opens: u32,
    /// It was deleted or replaced through this mount, so what is written to it is not kept.
    pub is_removed: bool,
    /// The path that it has left for a conflict key, while handles from before are open.
    pub copied_from: Option<String>,
    /// When another client's rename has moved it. A directory is of no use then.
    pub moved_at: Option<Instant>,
    /// A rename has changed `path`, and `state` does not know yet.
    pub is_relocated: bool,
    /// Its path may have a newer version or other attributes.
    pub is_outdated: bool,
    /// The kernel may have pages or the size of an earlier version.
    pub has_stale_pages: bool,
    pub state: Arc<Mutex<FileState>>,
}

impl Inode {
    /// Whether another writer may have replaced its version, as far as the feed has told.
    pub fn may_be_replaced(&self) -> bool {
        self.changed_at > self.version.max(self.seen_at)
    }

    /// Takes what a path has now, in place: other attributes, or another version. It must have no draft.
    pub fn update(
        &mut self,
        state: &mut FileState,
        object: &Arc<Object>,
        position: u64,
        options: &MountOptions,
    ) {
        self.seen_at = if object.version == self.version { self.seen_at.max(position) } else { position };
        if object.version != self.version {
            let is_same =
                state.base().is_some_and(|base| base.size == object.size && lineage::extends(object, base));
            self.has_stale_pages |= !is_same;
            self.attr = Attr::of_file(object, options);
            (self.file_id, self.version) = (object.file_id.clone(), object.version);
            state.replace_base(Arc::clone(object));
        } else if position >= self.position {
            self.take_attributes(state, object, options);
        }
        (self.position, self.is_outdated) = (self.position.max(position).max(object.version), false);
    }

    /// Takes those that its version has now. Returns whether they were others.
    pub fn take_attributes(
        &mut self,
        state: &mut FileState,
        object: &Object,
        options: &MountOptions,
    ) -> bool {
        let attr = Attr::of_file(object, options);
        let is_news =
            attr.kind == self.attr.kind && attr.differs_from(&self.attr) && !state.has_unsent_attributes();
        if is_news {
            self.attr = Attr { ctime_ns: now_ns(), ..attr };
            state.replace_metadata(object);
        }
        is_news
    }
}

/// About an inode with a draft to commit.
#[derive(Default)]
pub(crate) struct Backlog {
    pub spool_bytes: u64,
    pub error: Option<String>,
    pub failures: u32,
    pub lease: Option<Lease>,
    /// When the draft was begun. None for that of an earlier mount.
    pub begun: Option<Instant>,
    pub checkpointed: Option<Instant>,
    /// None: a close or a release will commit it.
    pub retry_at: Option<Instant>,
}

pub(crate) struct Inodes {
    by_number: HashMap<u64, Inode>,
    by_path: BTreeMap<String, u64>,
    /// Those that were open when their path got another inode, or none.
    displaced: HashSet<u64>,
    pub dirty: BTreeMap<u64, Backlog>,
    /// The address of the mount, which is part of each hash.
    source: String,
    collisions: u64,
    /// Of directories without a marker.
    implicit: Attr,
}

impl Inodes {
    pub fn new(source: String, implicit: Attr) -> Self {
        let (by_number, by_path, displaced, dirty) = Default::default();
        let mut inodes = Self { by_number, by_path, displaced, dirty, source, collisions: 0, implicit };
        inodes.insert("", implicit, None, 0);
        inodes
    }

    pub fn get(&mut self, number: u64) -> Result<&mut Inode> {
        self.by_number.get_mut(&number).ok_or(Errno(libc::ESTALE))
    }

    pub fn path(&self, number: u64) -> Option<&str> {
        self.by_number.get(&number).map(|inode| inode.path.as_str())
    }

    /// None if this mount has deleted or replaced it.
    pub fn live_path(&self, number: u64) -> Option<&str> {
        self.by_number.get(&number).filter(|inode| !inode.is_removed).map(|inode| inode.path.as_str())
    }

    /// Where its lock in the cluster is, which does not follow it to a conflict key.
    pub fn locked_path(&self, number: u64) -> Option<&str> {
        self.by_number.get(&number)?.copied_from.as_deref().or(self.live_path(number))
    }

    pub fn at(&self, path: &str) -> Option<u64> {
        self.by_path.get(path).copied()
    }

    /// Whether its path leads to it.
    pub fn is_attached(&self, number: u64) -> bool {
        self.by_number.get(&number).is_some_and(|inode| self.at(&inode.path) == Some(number))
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
        let number = if path.is_empty() { ROOT } else { self.free_number(path) };
        let inode = Inode {
            path: path.to_owned(),
            attr,
            version: object.as_ref().map_or(0, |object| object.version),
            position,
            lookups: 0,
            opens: 0,
            is_removed: false,
            copied_from: None,
            file_id: object.as_ref().map(|object| object.file_id.clone()).unwrap_or_default(),
            changed_at: 0,
            seen_at: position,
            moved_at: None,
            is_relocated: false,
            is_outdated: false,
            has_stale_pages: false,
            state: Arc::new(Mutex::new(FileState::of(object))),
        };
        self.by_number.insert(number, inode);
        self.attach(number, path);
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
            let state =
                Arc::clone(&inode.state).try_lock_owned().ok().filter(|_| !self.dirty.contains_key(&number));
            let Some(mut state) = state.filter(|_| inode.position <= seen.position) else {
                return Some(number);
            };
            let is_directory = inode.attr.kind == Kind::Directory;
            let are_files =
                |object| inode.attr.kind == Kind::File && Attr::of_file(object, options).kind == Kind::File;
            match node {
                Node::File(object)
                    if (!is_directory && object.version == inode.version)
                        || (inode.opens == 0 && are_files(object)) =>
                {
                    inode.update(&mut state, object, seen.position, options);
                    return Some(number);
                }
                // An open file needs the pin of a version before it lets go of its own.
                Node::File(object) if are_files(object) && state.may_follow(object) => {
                    inode.is_outdated = true;
                    return Some(number);
                }
                Node::Prefix if is_directory => return Some(number),
                Node::Directory(marker) if is_directory => {
                    let (version, attr) =
                        (marker.as_ref().map_or(0, |marker| marker.version), attr_of(marker));
                    if version != inode.version || attr.differs_from(&inode.attr) {
                        (inode.attr, inode.version, inode.position) = (attr, version, seen.position);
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
            if inode.opens > 0 {
                self.displaced.insert(number);
            }
        }
    }

    pub fn rename(&mut self, number: u64, to: &str, position: u64) {
        self.detach(number);
        if let Some(inode) = self.by_number.get_mut(&number) {
            (inode.path, inode.position) = (to.to_owned(), position);
            self.attach(number, to);
        }
    }

    /// The open files without a draft that their paths do not lead to.
    pub fn displaced(&self) -> Vec<u64> {
        let is_idle = |number: &u64| {
            !self.dirty.contains_key(number)
                && self.by_number.get(number).is_some_and(|inode| inode.opens > 0 && !inode.is_removed)
        };
        self.displaced.iter().copied().filter(is_idle).collect()
    }

    fn attach(&mut self, number: u64, path: &str) {
        if let Some(other) = self.at(path) {
            self.detach(other);
        }
        self.by_path.insert(path.to_owned(), number);
        self.displaced.remove(&number);
    }

    /// Takes back so many lookups, and drops the inode if nothing holds it.
    pub fn forget(&mut self, number: u64, lookups: u64) {
        let Some(inode) = self.by_number.get_mut(&number) else { return };
        inode.lookups = inode.lookups.saturating_sub(lookups);
        if number != ROOT && inode.lookups == 0 && inode.opens == 0 && !self.dirty.contains_key(&number) {
            self.detach(number);
            self.by_number.remove(&number);
            self.displaced.remove(&number);
        }
    }

    /// Another live inode has the path's number if it was renamed or detached.
    fn free_number(&mut self, path: &str) -> u64 {
        let mut salt = 0_u64;
        loop {
            let mut bytes = [0; 8];
            let mut hasher = blake3::Hasher::new();
            hasher
                .update(&salt.to_le_bytes())
                .update(self.source.as_bytes())
                .update(b"/")
                .update(path.as_bytes());
            hasher.finalize_xof().fill(&mut bytes);
            let number = u64::from_le_bytes(bytes) >> (u64::BITS - NUMBER_BITS);
            if number > ROOT && !self.by_number.contains_key(&number) {
                return number;
            }
            self.collisions += 1;
            salt = self.collisions;
        }
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.by_number.len()
    }
}
