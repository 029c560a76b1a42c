//! The inodes that the kernel knows, or that are open or dirty. An inode is one file, and its number is a part of that file's serial.
//!
//! An inode has one page cache. So it takes another writer's version in place only if no handle has it open, or if that version
//! only appends. Otherwise the path gets a new inode, and the old one is detached from it. A directory that is detached is dead.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Instant;

use dfs_types::{Entropy as _, OsEntropy};
use tokio::sync::Mutex;

use crate::attr::{Attr, Kind, now_ns};
use crate::cache::{Node, Sighting};
use crate::error::{Errno, Result};
use crate::fs::FileState;
use crate::lineage;
use crate::options::MountOptions;
use crate::path;
use crate::store::{Lease, Object, is_derived};
use crate::witness::{Witness, WitnessStatus};

pub(crate) const ROOT: u64 = 1;
/// JavaScript compares inode numbers as doubles.
const NUMBER_BITS: u32 = 53;

pub(crate) struct Inode {
    pub path: String,
    pub attr: Attr,
    /// What the path has in the cluster, or its marker. 0: nothing.
    pub version: u64,
    /// Empty until a new file is committed.
    pub file_id: Vec<u8>,
    /// Of the file, or of the marker. 0: unknown, or there is no marker.
    pub serial: u64,
    /// None for the root, and for a directory in which no key has been seen.
    pub witness: Option<Witness>,
    /// The position at which the feed showed that its file was deleted or replaced.
    pub gone_at: Option<u64>,
    /// When the kernel last got an entry that leads to it, and that it may keep.
    pub named_at: Option<Instant>,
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
    /// When it has followed another client's rename.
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
    /// Whether a version or a change is one of its file. Where the file id must stand in for the serial, that holds only as far as
    /// the feed has been read.
    pub fn is_file(&self, serial: u64, file_id: &[u8]) -> bool {
        let is_unknown = || self.serial == 0 || serial == 0 || is_derived(serial, file_id);
        self.gone_at.is_none()
            && ((serial != 0 && serial == self.serial) || (file_id == self.file_id && is_unknown()))
    }

    pub fn owns(&self, object: &Object) -> bool {
        self.is_file(object.serial, &object.file_id)
    }

    /// This mount has created it, and no commit has given it a key yet.
    pub fn is_unborn(&self) -> bool {
        self.version == 0 && self.file_id.is_empty()
    }

    /// Its next commit replaces this version.
    pub fn stand_for(&mut self, object: &Object) {
        (self.file_id, self.version) = (object.file_id.clone(), object.version);
        if object.serial != 0 {
            self.serial = object.serial;
        }
    }

    /// Whether another writer may have replaced its version, as far as the feed has told.
    pub fn may_be_replaced(&self) -> bool {
        self.changed_at > self.version.max(self.seen_at)
    }

    /// Takes what its file has now, in place: other attributes, or another version. It must have no draft.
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
            state.replace_base(Arc::clone(object));
        } else if position >= self.position {
            self.take_attributes(state, object, options);
        }
        self.stand_for(object);
        (self.position, self.is_outdated) = (self.position.max(position).max(object.arrived_at), false);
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
    /// The files that their paths do not lead to, by those paths, unless this mount has removed them.
    displaced: BTreeSet<(String, u64)>,
    pub dirty: BTreeMap<u64, Backlog>,
    /// How often the feed could not tell what has changed.
    pub gaps: u64,
    /// The address of the mount, which is part of each path's hash.
    source: String,
    /// Of directories without a marker.
    implicit: Attr,
}

impl Inodes {
    pub fn new(source: String, implicit: Attr) -> Self {
        let (by_number, by_path, displaced, dirty) = Default::default();
        let mut inodes = Self { by_number, by_path, displaced, dirty, gaps: 0, source, implicit };
        inodes.insert("", implicit, 0, None, 0);
        inodes
    }

    pub fn get(&mut self, number: u64) -> Result<&mut Inode> {
        self.by_number.get_mut(&number).ok_or(Errno(libc::ESTALE))
    }

    pub fn path(&self, number: u64) -> Option<&str> {
        self.by_number.get(&number).map(|inode| inode.path.as_str())
    }

    /// None if its file is known to be deleted or replaced.
    pub fn live_path(&self, number: u64) -> Option<&str> {
        let inode = self.by_number.get(&number)?;
        (!inode.is_removed && inode.gone_at.is_none()).then_some(inode.path.as_str())
    }

    /// Whether two inodes stand for one file, as after another client's rewrite of an open one.
    pub fn are_one_file(&self, one: u64, other: u64) -> bool {
        let serial = |number| self.by_number.get(&number).map_or(0, |inode| inode.serial);
        match (self.live_path(one), self.live_path(other)) {
            (None, None) => serial(one) != 0 && serial(one) == serial(other),
            (one, other) => one == other,
        }
    }

    /// Where its lock in the cluster is, which does not follow it to a conflict key.
    pub fn locked_path(&self, number: u64) -> Option<&str> {
        self.by_number.get(&number)?.copied_from.as_deref().or(self.live_path(number))
    }

    pub fn at(&self, path: &str) -> Option<u64> {
        self.by_path.get(path).copied()
    }

    /// Also the files that the path does not lead to.
    pub fn all_at(&self, path: &str) -> Vec<u64> {
        let displaced = self.displaced.range((path.to_owned(), 0)..=(path.to_owned(), u64::MAX));
        displaced.map(|(_, number)| *number).chain(self.at(path)).collect()
    }

    /// The directories whose witness is this key, or lies in the folder of that path, with the length of their prefixes.
    pub fn witnessed_by(&self, key: &str) -> Vec<(u64, usize)> {
        let witnessed = key.match_indices('/').filter_map(|(slash, _)| {
            let number = self.at(&key[..slash])?;
            let (witness, rest) = (self.by_number.get(&number)?.witness.as_ref()?, &key[slash + 1..]);
            let is_hit = witness.key == rest || (!rest.is_empty() && path::is_within(&witness.key, rest));
            is_hit.then_some((number, slash + 1))
        });
        witnessed.collect()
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

    /// The files inside a directory that their paths do not lead to.
    pub fn displaced_below(&self, directory: &str) -> Vec<u64> {
        let prefix = path::prefix(directory);
        let from_prefix = self.displaced.range((prefix.clone(), 0)..);
        from_prefix.take_while(|(path, _)| path.starts_with(&prefix)).map(|(_, number)| *number).collect()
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

    /// Gives the path a new inode. `object`: the file's version, or the marker.
    pub fn insert(
        &mut self,
        path: &str,
        attr: Attr,
        serial: u64,
        object: Option<Arc<Object>>,
        position: u64,
    ) -> u64 {
        let number = if path.is_empty() { ROOT } else { self.free_number(path, attr.kind, serial) };
        let marker = object.as_ref().filter(|_| attr.kind == Kind::Directory);
        let inode = Inode {
            path: path.to_owned(),
            attr,
            version: object.as_ref().map_or(0, |object| object.version),
            serial,
            witness: marker
                .map(|marker| Witness::new("", marker, position, WitnessStatus::Watched(self.gaps))),
            gone_at: None,
            named_at: None,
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
        let node = if holds_drafts { &Node::Prefix(0) } else { &seen.node };
        let watched = WitnessStatus::Watched(self.gaps);
        let (attr, serial, object, witness) = match node {
            Node::Missing => (self.implicit, 0, None, None),
            Node::File(object) => (Attr::of_file(object, options), object.serial, Some(object), None),
            Node::Directory(marker) => {
                let witness = Witness::new("", marker, seen.position, watched);
                (Attr::of_marker(marker, options), marker.serial, Some(marker), Some(witness))
            }
            Node::Implied(first) => {
                let witness =
                    first.as_deref().map(|(key, first)| Witness::new(key, first, seen.position, watched));
                (self.implicit, 0, None, witness)
            }
            Node::Prefix(serial) => (self.implicit, *serial, None, None),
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
            match node {
                Node::File(object) if !is_directory && inode.owns(object) => {
                    let is_of_kind = attr.kind == inode.attr.kind;
                    if object.version == inode.version || (inode.opens == 0 && is_of_kind) {
                        inode.update(&mut state, object, seen.position, options);
                        return Some(number);
                    }
                    // An open file needs the pin of a version before it lets go of its own.
                    if is_of_kind && state.may_follow(object) {
                        inode.is_outdated = true;
                        return Some(number);
                    }
                }
                Node::Prefix(_) if is_directory => return Some(number),
                // A check decides whether it is still this folder.
                Node::Directory(_) | Node::Implied(_)
                    if inode.witness.as_ref().is_some_and(|witness| witness.status != watched) =>
                {
                    return Some(number);
                }
                // One from a listing has no witness yet, and knows only the serial of its marker.
                Node::Directory(_) | Node::Implied(_)
                    if is_directory && (inode.witness.is_some() || [0, serial].contains(&inode.serial)) =>
                {
                    let version = object.map_or(0, |marker| marker.version);
                    if version != inode.version || attr.differs_from(&inode.attr) {
                        (inode.attr, inode.version, inode.position) = (attr, version, seen.position);
                    }
                    inode.serial = serial;
                    if inode.witness.as_ref().is_none_or(|old| object.is_some() && !old.key.is_empty()) {
                        inode.witness = witness;
                    }
                    return Some(number);
                }
                _ => {}
            }
            self.detach(number);
        }
        if matches!(node, Node::Missing) {
            return None;
        }
        let number = self.insert(path, attr, serial, object.cloned(), seen.position);
        self.get(number).ok()?.witness = witness;
        Some(number)
    }

    /// The path does not lead to this inode any more. The directories inside a directory end with it.
    pub fn detach(&mut self, number: u64) {
        let Some(inode) = self.by_number.get(&number).filter(|_| self.is_attached(number)) else { return };
        self.by_path.remove(&inode.path);
        if inode.attr.kind == Kind::Directory {
            for inside in self.below(&inode.path) {
                let inside = self.by_number.get(&inside).filter(|inside| inside.attr.kind == Kind::Directory);
                inside.map(|inside| self.by_path.remove(&inside.path));
            }
        } else {
            self.displaced.insert((inode.path.clone(), number));
        }
    }

    /// This mount has deleted or replaced it.
    pub fn remove(&mut self, number: u64) {
        self.detach(number);
        self.unlist(number);
        if let Some(inode) = self.by_number.get_mut(&number) {
            inode.is_removed = true;
        }
    }

    /// Afterwards the new path leads to it.
    pub fn rename(&mut self, number: u64, to: &str, position: u64) {
        self.unlist(number);
        if let Some(inode) = self.by_number.get_mut(&number) {
            (inode.path, inode.position, inode.gone_at) = (to.to_owned(), position, None);
            if let Some(witness) = &mut inode.witness {
                witness.seen_at = witness.seen_at.max(position);
            }
            self.attach(number, to);
        }
    }

    /// Gives a file a path that does not lead to it.
    pub fn displace(&mut self, number: u64, to: &str, position: u64) {
        self.unlist(number);
        if let Some(inode) = self.by_number.get_mut(&number) {
            (inode.path, inode.position) = (to.to_owned(), position);
            self.displaced.insert((to.to_owned(), number));
        }
    }

    fn unlist(&mut self, number: u64) {
        let Some(inode) = self.by_number.get(&number) else { return };
        if self.is_attached(number) {
            self.by_path.remove(&inode.path);
        } else {
            self.displaced.remove(&(inode.path.clone(), number));
        }
    }

    fn attach(&mut self, number: u64, path: &str) {
        if let Some(other) = self.at(path) {
            self.detach(other);
        }
        self.by_path.insert(path.to_owned(), number);
    }

    /// Takes back so many lookups, and drops the inode if nothing holds it.
    pub fn forget(&mut self, number: u64, lookups: u64) {
        let Some(inode) = self.by_number.get_mut(&number) else { return };
        inode.lookups = inode.lookups.saturating_sub(lookups);
        if number != ROOT && inode.lookups == 0 && inode.opens == 0 && !self.dirty.contains_key(&number) {
            self.unlist(number);
            self.by_number.remove(&number);
        }
    }

    /// A directory without a marker has only its path. A second inode of a file, or one that collides, gets a random number.
    fn free_number(&self, path: &str, kind: Kind, serial: u64) -> u64 {
        let mut bits = serial;
        if serial == 0 && kind == Kind::Directory {
            let mut bytes = [0; 8];
            let mut hasher = blake3::Hasher::new();
            hasher.update(self.source.as_bytes()).update(b"/").update(path.as_bytes());
            hasher.finalize_xof().fill(&mut bytes);
            bits = u64::from_le_bytes(bytes);
        }
        loop {
            let number = bits >> (u64::BITS - NUMBER_BITS);
            if number > ROOT && !self.by_number.contains_key(&number) {
                return number;
            }
            bits = u64::from_le_bytes(OsEntropy.array());
        }
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.by_number.len()
    }
}
