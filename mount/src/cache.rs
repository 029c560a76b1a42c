//! What the mount knows about names: results of lookups and listings, with their misses. Pure.
//!
//! Each entry has the log position from which on it is true. A change of the feed leaves an empty entry with its position,
//! so a response that was requested before the change cannot undo it, and the echo of our own change is no news.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::path;
use crate::store::{Change, Object};

const LIFETIME: Duration = Duration::from_secs(60);
const LIFETIME_WITHOUT_FEED: Duration = Duration::from_secs(1);
/// With more entries, the cache begins anew.
const MAX_ENTRIES: usize = 200_000;

/// What a name is.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    Missing,
    File(Arc<Object>),
    /// With its marker.
    Directory(Arc<Object>),
    /// A directory without a marker, with its first key, relative to it. None if that lies in a folder that may not be listed.
    Implied(Option<Arc<(String, Object)>>),
    /// A directory from a listing, which shows only the serial of the marker, or 0.
    Prefix(u64),
}

impl Node {
    pub fn is_directory(&self) -> bool {
        matches!(self, Self::Directory(_) | Self::Implied(_) | Self::Prefix(_))
    }
}

/// A node, and a position at or after which it was seen.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub node: Node,
    pub position: u64,
}

struct Entry {
    /// None: it has changed.
    node: Option<Node>,
    position: u64,
    at: Instant,
}

#[derive(Default)]
struct Directory {
    entries: BTreeMap<String, Entry>,
    /// Names without an entry were missing then.
    listed: Option<(u64, Instant)>,
}

#[derive(Default)]
pub(crate) struct NameCache {
    directories: HashMap<String, Directory>,
    entries: usize,
    /// When a change was last seen in a directory.
    modified_ns: HashMap<String, i128>,
    /// The highest position seen. Reads are linearizable, so one that begins now shows at least this.
    pub position: u64,
    /// Changes up to here are forgotten.
    floor: u64,
    is_live: bool,
}

impl NameCache {
    pub fn get(&self, path: &str, now: Instant) -> Option<Sighting> {
        let (parent, name) = path::split(path);
        let directory = self.directories.get(parent)?;
        match directory.entries.get(name) {
            Some(entry) => self.sighting(entry, now),
            None => {
                let (position, _) = directory.listed.filter(|(_, at)| self.is_fresh(*at, now))?;
                Some(Sighting { node: Node::Missing, position })
            }
        }
    }

    /// All names of a directory, if nothing in it is in doubt.
    pub fn listing(&self, path: &str, now: Instant) -> Option<BTreeMap<String, Sighting>> {
        let directory = self.directories.get(path)?;
        directory.listed.filter(|(_, at)| self.is_fresh(*at, now))?;
        directory
            .entries
            .iter()
            .map(|(name, entry)| Some((name.clone(), self.sighting(entry, now)?)))
            .collect()
    }

    /// Returns the newest that is known of the name.
    pub fn learn(&mut self, path: &str, seen: Sighting, now: Instant) -> Sighting {
        self.make_room();
        let (parent, name) = path::split(path);
        if self.set(parent, name, Some(seen.node.clone()), seen.position, now) {
            seen
        } else {
            self.get(path, now).unwrap_or(seen)
        }
    }

    pub fn learn_listing(&mut self, path: &str, nodes: &BTreeMap<String, Node>, position: u64, now: Instant) {
        self.make_room();
        if position < self.floor || nodes.len() > MAX_ENTRIES / 2 {
            return;
        }
        let directory = self.directories.entry(path.to_owned()).or_default();
        directory.listed = Some((position, now));
        let gone: Vec<_> =
            directory.entries.keys().filter(|name| !nodes.contains_key(*name)).cloned().collect();
        self.entries += 1;
        for name in gone {
            self.set(path, &name, Some(Node::Missing), position, now);
        }
        for (name, node) in nodes {
            let knows_more = matches!(node, Node::Prefix(_))
                && self.get(&path::join(path, name), now).is_some_and(|old| old.node.is_directory());
            if !knows_more {
                self.set(path, name, Some(node.clone()), position, now);
            }
        }
    }

    /// Takes in a change of the feed. Returns the paths for which it is news.
    pub fn apply(&mut self, change: &Change, now: Instant, now_ns: i128) -> Vec<String> {
        self.make_room();
        self.position = self.position.max(change.position);
        let (mut news, mut parent) = (Vec::new(), String::new());
        let own_path = change.key.strip_suffix('/').unwrap_or(&change.key);
        for name in own_path.split('/').take_while(|name| path::is_name(name)) {
            let path = path::join(&parent, name);
            let entry = self.directories.get(&parent).and_then(|directory| directory.entries.get(name));
            let is_known = entry.is_some_and(|entry| entry.position >= change.position);
            // A directory outlasts a change inside it, unless it may have lost its last key.
            let stays = path != own_path
                && match entry.and_then(|entry| entry.node.as_ref()) {
                    Some(Node::Directory(_)) => true,
                    Some(Node::Implied(Some(first))) if change.key[path.len() + 1..] == first.0 => false,
                    Some(node) => node.is_directory() && !change.is_delete,
                    None => false,
                };
            if !is_known && !stays {
                self.set(&parent, name, None, change.position, now);
                self.touch(&parent, Some(now_ns));
                news.push(path.clone());
            }
            parent = path;
        }
        news
    }

    /// Notes that the outcome of a mutation of this name is unknown.
    pub fn doubt(&mut self, path: &str, now: Instant) {
        let (parent, name) = path::split(path);
        self.set(parent, name, None, self.position, now);
    }

    /// Forgets what is inside a directory.
    pub fn forget_below(&mut self, path: &str) {
        let prefix = path::prefix(path);
        self.directories.retain(|key, _| key != path && !key.starts_with(&prefix));
    }

    /// Changes are missing, from now on or until now. Either way nothing that is cached can be trusted for long.
    pub fn set_live(&mut self, is_live: bool, now_ns: i128) {
        if self.is_live != is_live {
            self.is_live = is_live;
            for path in self.directories.keys().cloned().collect::<Vec<_>>() {
                self.touch(&path, Some(now_ns));
            }
            self.clear();
        }
    }

    pub fn is_live(&self) -> bool {
        self.is_live
    }

    pub fn modified_ns(&self, directory: &str) -> Option<i128> {
        self.modified_ns.get(directory).copied()
    }

    /// Moves the mtime of a directory. None: the stored one holds again.
    pub fn touch(&mut self, directory: &str, time_ns: Option<i128>) {
        if self.modified_ns.len() > MAX_ENTRIES {
            self.modified_ns.clear();
        }
        match time_ns {
            Some(time_ns) => self.modified_ns.insert(directory.to_owned(), time_ns),
            None => self.modified_ns.remove(directory),
        };
    }

    /// False if something newer is known.
    fn set(&mut self, parent: &str, name: &str, node: Option<Node>, position: u64, at: Instant) -> bool {
        self.position = self.position.max(position);
        let entries = &mut self.directories.entry(parent.to_owned()).or_default().entries;
        if entries.get(name).is_some_and(|old| old.position > position) {
            return false;
        }
        let node = node.filter(|_| position >= self.floor);
        self.entries += usize::from(entries.insert(name.to_owned(), Entry { node, position, at }).is_none());
        true
    }

    fn sighting(&self, entry: &Entry, now: Instant) -> Option<Sighting> {
        let node = entry.node.clone().filter(|_| self.is_fresh(entry.at, now))?;
        Some(Sighting { node, position: entry.position })
    }

    fn is_fresh(&self, at: Instant, now: Instant) -> bool {
        now.saturating_duration_since(at) < if self.is_live { LIFETIME } else { LIFETIME_WITHOUT_FEED }
    }

    fn make_room(&mut self) {
        if self.entries > MAX_ENTRIES {
            self.clear();
        }
    }

    pub fn clear(&mut self) {
        (self.directories, self.entries, self.floor) = (HashMap::new(), 0, self.position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, position: u64) -> Change {
        Change { key: key.to_owned(), position, ..Change::default() }
    }

    #[test]
    fn a_late_listing_does_not_undo_a_change() {
        let (mut cache, now) = (NameCache::default(), Instant::now());
        assert_eq!(cache.apply(&put("a/new", 5), now, 77), ["a", "a/new"]);
        cache.learn_listing("a", &BTreeMap::new(), 4, now);
        assert!(cache.get("a/new", now).is_none() && cache.listing("a", now).is_none());
        assert!(matches!(cache.get("a/other", now).unwrap().node, Node::Missing));
        assert_eq!(cache.modified_ns("a"), Some(77));
    }

    #[test]
    fn the_echo_of_an_own_change_is_no_news() {
        let (mut cache, now) = (NameCache::default(), Instant::now());
        cache.learn("f", Sighting { node: Node::File(Arc::default()), position: 9 }, now);
        assert!(cache.apply(&put("f", 8), now, 1).is_empty() && cache.apply(&put("f", 9), now, 1).is_empty());
        assert_eq!(cache.apply(&put("f", 10), now, 1), ["f"]);
    }

    #[test]
    fn without_the_feed_entries_last_a_second() {
        let (mut cache, now) = (NameCache::default(), Instant::now());
        for (is_live, lasts) in [(true, true), (false, false)] {
            cache.set_live(is_live, 0);
            assert!(cache.get("f", now).is_none());
            cache.learn("f", Sighting { node: Node::Missing, position: 1 }, now);
            assert_eq!(cache.get("f", now + Duration::from_secs(2)).is_some(), lasts);
        }
    }
}
