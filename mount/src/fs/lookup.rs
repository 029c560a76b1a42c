//! Finds names and lists directories. A directory is a prefix, and hides a file of its name.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::counter;

use super::{FileSystem, Stat, lock};
use crate::attr::Kind;
use crate::cache::{Node, Sighting};
use crate::error::{Errno, Result};
use crate::inodes::ROOT;
use crate::path;
use crate::store::{Object, StoreResult};
use crate::telemetry::HIDDEN_KEYS;

/// The names that a directory had when a handle began to read it. An offset is an index into them, so it stays valid
/// while names come and go.
pub(super) struct Snapshot {
    names: Vec<(String, Sighting)>,
    at: Instant,
}

/// It counts as a lookup.
pub(crate) struct DirEntry {
    /// The index at which the listing goes on behind it.
    pub next: usize,
    pub name: String,
    pub stat: Stat,
}

impl FileSystem {
    pub async fn lookup(&self, parent: u64, name: &str) -> Result<Stat> {
        let stat = self.find(parent, name).await?;
        self.refresh_if_outdated(stat.number).await;
        self.stat(&mut self.tree(), stat.number)
    }

    async fn find(&self, parent: u64, name: &str) -> Result<Stat> {
        loop {
            let path = self.child(parent, name)?;
            let seen = self.resolve_current(&path).await?;
            // The feed may have told that the directory has moved.
            self.child(parent, name)?;
            let mut tree = self.tree();
            // Otherwise the parent has moved meanwhile.
            if tree.inodes.get(parent)?.path == path::split(&path).0 {
                let number = tree.inodes.observe(&path, &seen, &self.options).ok_or(Errno(libc::ENOENT))?;
                return self.entry(&mut tree, number);
            }
        }
    }

    pub async fn getattr(&self, number: u64) -> Result<Stat> {
        let (path, is_directory) = {
            let mut tree = self.tree();
            let inode = tree.inodes.get(number)?;
            (inode.path.clone(), inode.attr.kind == Kind::Directory && !inode.is_removed)
        };
        if !is_directory {
            self.refresh_if_outdated(number).await;
        } else if number != ROOT {
            let seen = self.resolve(&path).await?;
            let mut tree = self.tree();
            if seen.node.is_directory() && tree.inodes.at(&path) == Some(number) {
                tree.inodes.observe(&path, &seen, &self.options);
            }
        }
        self.stat(&mut self.tree(), number)
    }

    pub fn opendir(&self) -> u64 {
        self.new_handle(false)
    }

    pub fn releasedir(&self, handle: u64) {
        lock(&self.listings).remove(&handle);
    }

    /// The inode of `..`.
    pub fn parent(&self, number: u64) -> u64 {
        let path = self.path(number).unwrap_or_default();
        self.tree().inodes.at(path::split(&path).0).unwrap_or(ROOT)
    }

    /// The directory itself, and at most `most` entries from `index` on. None only at the end.
    pub async fn readdir(
        &self,
        number: u64,
        handle: u64,
        index: usize,
        most: usize,
    ) -> Result<(Stat, Vec<DirEntry>)> {
        let known = lock(&self.listings).get(&handle).filter(|_| index > 0).cloned();
        let snapshot = match known {
            Some(snapshot) => snapshot,
            None => {
                let snapshot = Arc::new(self.snapshot(&self.path(number)?).await?);
                lock(&self.listings).insert(handle, Arc::clone(&snapshot));
                snapshot
            }
        };
        let (mut tree, now, mut entries) = (self.tree(), Instant::now(), Vec::new());
        let directory = tree.inodes.get(number)?.path.clone();
        let own = self.stat(&mut tree, number)?;
        for (place, (name, listed)) in snapshot.names.iter().enumerate().skip(index) {
            if entries.len() >= most {
                break;
            }
            let path = path::join(&directory, name);
            let cached = tree.cache.get(&path, now);
            let seen = cached.as_ref().unwrap_or(listed);
            let Some(child) = tree.inodes.observe(&path, seen, &self.options) else { continue };
            let is_recent = cached.is_some() || snapshot.at.elapsed() < Duration::from_secs(1);
            let is_fresh = is_recent && !matches!(seen.node, Node::Prefix);
            let stat = Stat { is_fresh, ..self.entry(&mut tree, child)? };
            entries.push(DirEntry { next: place + 1, name: name.clone(), stat });
        }
        Ok((own, entries))
    }

    /// Like [`Self::resolve`], but a miss is never older than this call, and neither is what is known of its directory.
    async fn resolve_current(&self, path: &str) -> Result<Sighting> {
        let was_cached = !self.options.strict && self.tree().cache.get(path, Instant::now()).is_some();
        let seen = self.resolve(path).await?;
        if !matches!(seen.node, Node::Missing) {
            return Ok(seen);
        }
        match (self.catch_up().await, was_cached) {
            (true, true) => self.resolve(path).await,
            (false, true) => self.query(path).await,
            (_, false) => Ok(seen),
        }
    }

    /// What a name is, from the cache if it knows.
    pub(super) async fn resolve(&self, path: &str) -> Result<Sighting> {
        let cached = self.tree().cache.get(path, Instant::now());
        let is_enough = |seen: &Sighting| match seen.node {
            Node::Prefix => false,
            Node::Missing => !self.options.strict,
            Node::File(_) | Node::Directory(_) => true,
        };
        match cached.filter(is_enough) {
            Some(seen) => Ok(seen),
            None => self.query(path).await,
        }
    }

    /// What a name is now: a `Stat` and a `List` of one key, so that no directory is listed for it.
    pub(super) async fn query(&self, path: &str) -> Result<Sighting> {
        let (position, prefix) = (self.tree().cache.position, path::prefix(path));
        let (file, mut inside) =
            tokio::try_join!(self.patiently(|| self.store.stat(path)), self.first_keys(&prefix, 1))?;
        let node = match inside.pop() {
            Some((key, object)) => Node::Directory(object.filter(|_| key == prefix).map(Arc::new)),
            None => file.map_or(Node::Missing, |object| Node::File(Arc::new(object))),
        };
        Ok(self.tree().cache.learn(path, Sighting { node, position }, Instant::now()))
    }

    /// The first `count` entries under a prefix. A marker comes first.
    pub(super) async fn first_keys(
        &self,
        prefix: &str,
        count: usize,
    ) -> StoreResult<Vec<(String, Option<Object>)>> {
        let (mut entries, mut cursor) = (Vec::new(), String::new());
        while self.fits(prefix) && entries.len() < count {
            // A page without entries has only met deleted keys, and there may be many more.
            let limit = if cursor.is_empty() { count as u32 } else { 0 };
            let page = self.patiently(|| self.store.list(prefix, &cursor, limit)).await?;
            entries.extend(page.entries);
            cursor = page.cursor;
            if cursor.is_empty() {
                break;
            }
        }
        entries.truncate(count);
        Ok(entries)
    }

    async fn snapshot(&self, directory: &str) -> Result<Snapshot> {
        // Before the listing, so that a file that is committed meanwhile is in one of the two.
        let drafts = self.tree().inodes.dirty_below(directory);
        let cached = self.tree().cache.listing(directory, Instant::now()).filter(|_| !self.options.strict);
        let mut names = match cached {
            Some(names) => names,
            None => self.list(directory).await?,
        };
        names.retain(|_, seen| !matches!(seen.node, Node::Missing));
        for (_, rest) in drafts {
            let name = rest.split('/').next().unwrap_or_default().to_owned();
            names.entry(name).or_insert(Sighting { node: Node::Missing, position: 0 });
        }
        Ok(Snapshot { names: names.into_iter().collect(), at: Instant::now() })
    }

    async fn list(&self, directory: &str) -> Result<BTreeMap<String, Sighting>> {
        let (position, prefix) = (self.tree().cache.position, path::prefix(directory));
        let (mut nodes, mut cursor) = (BTreeMap::new(), String::new());
        loop {
            let page = self.patiently(|| self.store.list(&prefix, &cursor, 0)).await?;
            for (key, object) in page.entries {
                let Some(rest) = key.strip_prefix(&prefix).filter(|rest| !rest.is_empty()) else { continue };
                let name = rest.strip_suffix('/').unwrap_or(rest);
                // A directory comes after the file of its name, and replaces it.
                let node = object.map_or(Node::Prefix, |object| Node::File(Arc::new(object)));
                if !path::is_name(name) || nodes.insert(name.to_owned(), node).is_some() {
                    counter!(HIDDEN_KEYS).increment(1);
                }
            }
            cursor = page.cursor;
            if cursor.is_empty() {
                break;
            }
        }
        self.tree().cache.learn_listing(directory, &nodes, position, Instant::now());
        Ok(nodes.into_iter().map(|(name, node)| (name, Sighting { node, position })).collect())
    }
}
