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
        if stat.attr.kind == Kind::Directory {
            // A process may stay in it without a call, and only the feed can watch its witness then. A later call gets the error.
            let _ = self.directory(stat.number).await;
        } else {
            self.refresh_if_outdated(stat.number).await;
        }
        self.stat(&mut self.tree(), stat.number)
    }

    async fn find(&self, parent: u64, name: &str) -> Result<Stat> {
        loop {
            let path = self.child(parent, name).await?;
            let seen = self.resolve_current(&path).await?;
            let known = self.tree().inodes.at(&path).filter(|_| seen.node.is_directory());
            // A dead directory leaves its name to a new inode.
            if let Some(known) = known
                && let Err(errno) = self.directory(known).await
                && ![libc::ESTALE, libc::ENOENT].contains(&errno.0)
            {
                return Err(errno);
            }
            // The name may be one of another folder, or this mount has moved the parent meanwhile.
            if self.child(parent, name).await? == path {
                let mut tree = self.tree();
                let number = tree.observe(&path, &seen, &self.options).ok_or(Errno(libc::ENOENT))?;
                return self.entry(&mut tree, number);
            }
        }
    }

    pub async fn getattr(&self, number: u64) -> Result<Stat> {
        let is_directory = self
            .tree()
            .inodes
            .get(number)
            .map(|inode| inode.attr.kind == Kind::Directory && !inode.is_removed)?;
        if !is_directory {
            self.refresh_if_outdated(number).await;
        } else if number != ROOT {
            let path = self.directory(number).await?;
            let seen = self.resolve(&path).await?;
            if self.directory(number).await? == path && seen.node.is_directory() {
                self.tree().observe(&path, &seen, &self.options);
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
                let snapshot = Arc::new(self.snapshot(&self.directory(number).await?).await?);
                lock(&self.listings).insert(handle, Arc::clone(&snapshot));
                snapshot
            }
        };
        let directory = self.directory(number).await?;
        let (mut tree, now, mut entries) = (self.tree(), Instant::now(), Vec::new());
        let own = self.stat(&mut tree, number)?;
        for (place, (name, listed)) in snapshot.names.iter().enumerate().skip(index) {
            if entries.len() >= most {
                break;
            }
            let path = path::join(&directory, name);
            let cached = tree.cache.get(&path, now);
            let seen = cached.as_ref().unwrap_or(listed);
            let Some(child) = tree.observe(&path, seen, &self.options) else { continue };
            let is_recent = cached.is_some() || snapshot.at.elapsed() < Duration::from_secs(1);
            let stat = self.entry(&mut tree, child)?;
            let gaps = tree.inodes.gaps;
            let inode = tree.inodes.get(child)?;
            // The kernel must look a directory up before it uses it, unless its witness needs no check.
            let is_watched = inode.witness.as_ref().is_none_or(|witness| witness.is_watched(gaps));
            let is_fresh = is_recent && is_watched && !matches!(seen.node, Node::Prefix(_));
            inode.named_at.take_if(|_| !is_fresh);
            let stat = Stat { is_fresh, ..stat };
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
            Node::Prefix(_) => false,
            Node::Missing => !self.options.strict,
            Node::File(_) | Node::Directory(_) | Node::Implied(_) => true,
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
            Some((key, Some(marker))) if key == prefix => Node::Directory(Arc::new(marker)),
            Some((key, Some(first))) => {
                Node::Implied(Some(Arc::new((key[prefix.len()..].to_owned(), first))))
            }
            Some((subfolder, None)) => Node::Implied(self.first_key(path, subfolder).await?.map(Arc::new)),
            None => file.map_or(Node::Missing, |object| Node::File(Arc::new(object))),
        };
        self.catch_up_to(arrival_of(&node)).await;
        Ok(self.tree().cache.learn(path, Sighting { node, position }, Instant::now()))
    }

    /// The first `count` entries under a prefix. A marker comes first.
    pub(super) async fn first_keys(
        &self,
        prefix: &str,
        count: usize,
    ) -> StoreResult<Vec<(String, Option<Object>)>> {
        let mut entries = self.at_least(prefix, count, count as u32).await?;
        entries.truncate(count);
        Ok(entries)
    }

    /// The first page under a prefix that has any entries.
    pub(super) async fn first_page(&self, prefix: &str) -> StoreResult<Vec<(String, Option<Object>)>> {
        self.at_least(prefix, 1, 0).await
    }

    async fn at_least(
        &self,
        prefix: &str,
        count: usize,
        first_limit: u32,
    ) -> StoreResult<Vec<(String, Option<Object>)>> {
        let (mut entries, mut cursor) = (Vec::new(), String::new());
        while self.fits(prefix) && entries.len() < count {
            // A page without entries has only met deleted keys, and there may be many more.
            let limit = if cursor.is_empty() { first_limit } else { 0 };
            let page = self.patiently(|| self.store.list(prefix, &cursor, limit)).await?;
            entries.extend(page.entries);
            cursor = page.cursor;
            if cursor.is_empty() {
                break;
            }
        }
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
                let folder = || Node::Prefix(page.markers.get(&key).copied().unwrap_or(0));
                let node = object.map_or_else(folder, |object| Node::File(Arc::new(object)));
                if !path::is_name(name) || nodes.insert(name.to_owned(), node).is_some() {
                    counter!(HIDDEN_KEYS).increment(1);
                }
            }
            cursor = page.cursor;
            if cursor.is_empty() {
                break;
            }
        }
        if !directory.is_empty() {
            self.catch_up_to(nodes.values().map(arrival_of).max().unwrap_or(0)).await;
        }
        self.tree().cache.learn_listing(directory, &nodes, position, Instant::now());
        Ok(nodes.into_iter().map(|(name, node)| (name, Sighting { node, position })).collect())
    }
}

/// Since which position a name has been what it is, at the latest.
fn arrival_of(node: &Node) -> u64 {
    match node {
        Node::Missing => 0,
        Node::File(object) | Node::Directory(object) => object.arrived_at,
        Node::Implied(Some(first)) => first.1.arrived_at,
        Node::Implied(None) | Node::Prefix(_) => u64::MAX,
    }
}
