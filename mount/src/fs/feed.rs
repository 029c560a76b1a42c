//! Takes in the change feed: what is cached, which files are outdated, and the renames of other clients.
//!
//! Files that are open or have a draft follow a rename. Directories do not, and give `ESTALE`: the kernel may still reach one by
//! its old name, and an `rm -r` of a new folder with that name would then empty the renamed one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{FileState, FileSystem, Tree, within};
use crate::attr::{Kind, now_ns};
use crate::store::{Change, StoreResult, is_derived};
use crate::witness::WitnessStatus;

/// After that the caller asks for the name itself.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(5);

impl FileSystem {
    /// Takes in a page of the change feed. Pages may overlap.
    pub fn apply_changes(&self, changes: &[Change], cursor: u64) {
        let (mut tree, now, time_ns) = (self.tree(), Instant::now(), now_ns());
        let known = changes.partition_point(|change| change.position <= tree.feed_cursor);
        for command in changes[known..].chunk_by(|one, other| one.position == other.position) {
            self.follow_renames(&mut tree, command);
            for change in command {
                self.note_files(&mut tree, change);
                self.note_witnesses(&mut tree, change, None);
                for path in tree.cache.apply(change, now, time_ns) {
                    let Some(number) = tree.inodes.at(&path) else { continue };
                    let Ok(inode) = tree.inodes.get(number) else { continue };
                    // To invalidate a directory would cut off the processes that work in it. Its entry expires within a second.
                    inode.is_outdated = inode.attr.kind != Kind::Directory;
                    if inode.is_outdated && !tree.inodes.dirty.contains_key(&number) {
                        self.invalidate(&tree, &path);
                    }
                }
            }
        }
        tree.feed_cursor = tree.feed_cursor.max(cursor);
        tree.cache.position = tree.cache.position.max(cursor);
        drop(tree);
        if changes[known..].iter().any(|change| change.is_rename) {
            self.relocate_drafts();
        }
    }

    /// Says whether the feed is followed without a gap.
    pub fn set_feed_live(&self, is_live: bool) {
        self.tree().cache.set_live(is_live, now_ns());
    }

    /// The feed begins anew at this cursor, which after a restore of the cluster is lower than those before.
    pub fn restart_feed(&self, cursor: u64) {
        let mut tree = self.tree();
        let is_restored = cursor < tree.feed_cursor;
        (tree.cache.position, tree.feed_cursor) = (cursor, cursor);
        tree.inodes.gaps += 1;
        tree.cache.clear();
        for number in tree.inodes.below("") {
            if let Ok(inode) = tree.inodes.get(number) {
                (inode.changed_at, inode.seen_at) = (cursor, 0);
                inode.is_outdated = inode.attr.kind != Kind::Directory;
                if let Some(witness) = inode.witness.as_mut().filter(|_| is_restored) {
                    witness.seen_at = 0;
                }
            }
        }
    }

    /// Whether a call has read the feed so recently, or is reading it.
    pub fn has_caught_up_within(&self, time: Duration) -> bool {
        self.caught_up.try_lock().ok().is_none_or(|begun| begun.is_some_and(|at| at.elapsed() < time))
    }

    /// Reads the feed up to now. Calls that wait together share one request. False: the feed is interrupted.
    pub(super) async fn catch_up(&self) -> bool {
        let asked = Instant::now();
        let read = async {
            let mut last_begun = self.caught_up.lock().await;
            if last_begun.is_none_or(|begun| begun <= asked) {
                let begun = Instant::now();
                self.read_feed().await?;
                *last_begun = Some(begun);
            }
            Ok(())
        };
        let is_live = self.tree().cache.is_live();
        let is_read = is_live && within(CATCH_UP_LIMIT.min(self.options.timeout), read).await.is_ok();
        self.tree().inodes.gaps += u64::from(!is_read);
        is_read
    }

    /// For a key that was read, and that came at this position: what has happened to its directory before is known afterwards.
    pub(super) async fn catch_up_to(&self, position: u64) {
        let cursor = self.tree().feed_cursor;
        if position > cursor {
            self.catch_up().await;
        }
    }

    /// Brings the state of an inode to the path and the version that a rename has given it. Returns whether there was one.
    pub(super) fn relocate(&self, number: u64, state: &mut FileState) -> bool {
        let (key, file_id, serial, version) = {
            let mut tree = self.tree();
            let Ok(inode) = tree.inodes.get(number) else { return false };
            if !std::mem::take(&mut inode.is_relocated) {
                return false;
            }
            (inode.path.clone(), inode.file_id.clone(), inode.serial, inode.version)
        };
        let old_version = state.base.as_ref().map(|base| base.version);
        if let Some(base) = state.base.as_mut().filter(|base| base.version != version).map(Arc::make_mut) {
            (base.file_id, base.serial, base.version) = (file_id, serial, version);
        }
        // An upload is bound to its key.
        (state.stream, state.interim) = (None, None);
        state.relocate_fragment(&key);
        if let Some(draft) = &mut state.draft {
            let expected = draft.journal.if_version;
            let outcome =
                draft.retarget(&key, if Some(expected) == old_version { version } else { expected });
            // With versioning, the rename has given a log's database a new version too.
            if let Err(error) = outcome.and_then(|()| self.note_if_crash_safe(draft)) {
                tracing::warn!(?key, %error, "cannot write to the spool: the file is saved in its old folder");
            }
        }
        true
    }

    /// Writes renames into the journals of idle drafts, which a crash would leave in the old folder. Busy ones wait for the next call.
    pub(super) fn relocate_drafts(&self) {
        let states: Vec<_> = {
            let inodes = &mut self.tree().inodes;
            let numbers: Vec<u64> = inodes.dirty.keys().copied().collect();
            let idle = numbers.into_iter().filter_map(|number| {
                let inode = inodes.get(number).ok().filter(|inode| inode.is_relocated)?;
                Some((number, Arc::clone(&inode.state).try_lock_owned().ok()?))
            });
            idle.collect()
        };
        for (number, mut state) in states {
            self.relocate(number, &mut state);
        }
    }

    async fn read_feed(&self) -> StoreResult<()> {
        loop {
            let after = self.tree().feed_cursor;
            let page = self.store.changes(after).await?;
            // Otherwise the feed has begun anew meanwhile.
            let is_continued = after <= self.tree().feed_cursor;
            if is_continued {
                self.apply_changes(&page.changes, page.cursor);
            }
            if !page.has_more {
                return Ok(());
            }
        }
    }

    /// What a change does to the files that have its key and have not followed it.
    fn note_files(&self, tree: &mut Tree, change: &Change) {
        if tree.is_own_move(change) {
            return;
        }
        for number in tree.inodes.all_at(&change.key) {
            let Ok(inode) = tree.inodes.get(number) else { continue };
            if change.is_delete || change.version != inode.version {
                inode.changed_at = change.position;
            }
            // A new file has the first position at which a change can come after it, and any put may be a racing creator's.
            let (is_news, is_own) = if inode.is_unborn() {
                (inode.position <= change.position, true)
            } else {
                (
                    inode.position.max(inode.version) < change.position,
                    inode.is_file(change.serial, &change.file_id),
                )
            };
            let is_edit = is_own && !change.is_delete && !change.is_rename;
            if !is_news || is_edit || inode.attr.kind == Kind::Directory {
                continue;
            }
            // It lives on under another name, perhaps outside the mount, so its lock must not become a local one.
            if !(is_own && change.is_delete && change.is_rename) || inode.is_unborn() {
                inode.gone_at.get_or_insert(change.position);
            }
            if tree.inodes.is_attached(number) {
                tree.inodes.detach(number);
                self.invalidate(tree, &change.key);
            }
        }
    }

    /// `to`: the new key, if the change is the first half of a rename.
    fn note_witnesses(&self, tree: &mut Tree, change: &Change, to: Option<&str>) {
        let gaps = tree.inodes.gaps;
        for (number, prefix_bytes) in tree.inodes.witnessed_by(&change.key) {
            let (prefix, key) = change.key.split_at(prefix_bytes);
            let (path, renamed_to) = (&prefix[..prefix_bytes - 1], to.and_then(|to| to.strip_prefix(prefix)));
            let witness = tree.inodes.get(number).ok().and_then(|inode| inode.witness.as_mut());
            let Some(witness) = witness.filter(|witness| witness.key == key) else { continue };
            if (change.is_rename && tree.moves.covers(path)) || (to.is_some() && renamed_to.is_none()) {
                continue;
            }
            witness.note(change, renamed_to, gaps);
            match witness.status {
                WitnessStatus::Removed if key.is_empty() => self.invalidate(tree, path),
                WitnessStatus::Removed => _ = tree.unwitnessed.insert(number),
                WitnessStatus::Watched(_) | WitnessStatus::Unwatched => {}
            }
        }
    }

    /// A rename lists the old keys and the new ones in the same order. One that leaves the mount has only the old ones.
    fn follow_renames(&self, tree: &mut Tree, command: &[Change]) {
        let (old, new): (Vec<_>, Vec<_>) =
            command.iter().filter(|change| change.is_rename).partition(|change| change.is_delete);
        let Some(first) = old.first() else { return };
        let new = if new.len() == old.len() { new } else { Vec::new() };
        for (from, to) in old.iter().zip(&new) {
            self.note_witnesses(tree, from, Some(&to.key));
            for number in tree.inodes.all_at(&from.key) {
                let is_dirty = tree.inodes.dirty.contains_key(&number);
                let is_left_to_response = tree.is_own_move(from) && tree.inodes.is_attached(number);
                let Ok(inode) = tree.inodes.get(number) else { continue };
                if inode.attr.kind == Kind::File
                    && inode.is_file(from.serial, &from.file_id)
                    && inode.position.max(inode.version) < from.position
                    && (is_dirty || inode.opens > 0)
                    && !is_left_to_response
                {
                    // A version that another writer had replaced stays behind, so that its edit is a conflict.
                    if !inode.may_be_replaced() {
                        inode.version = to.version;
                    }
                    (inode.file_id, inode.serial) = (to.file_id.clone(), to.serial);
                    self.follow_file(tree, number, &to.key, to.position);
                }
            }
        }
        if let Some(from) = renamed_folder(first) {
            self.follow_folder(tree, from, new.first().and_then(|to| renamed_folder(to)), first.position);
        }
    }

    /// Its directories die. The files that no key stands for follow it: new ones, conflict copies that wait for their
    /// commit, and deleted ones.
    fn follow_folder(&self, tree: &mut Tree, from: &str, to: Option<&str>, position: u64) {
        let mut numbers = tree.inodes.displaced_below(from);
        // This mount's own rename moves the others when the response comes.
        if !tree.moves.covers(from) {
            numbers.extend(tree.inodes.at(from).into_iter().chain(tree.inodes.below(from)));
        }
        for number in numbers {
            let (is_dirty, is_attached) =
                (tree.inodes.dirty.contains_key(&number), tree.inodes.is_attached(number));
            let Ok(inode) = tree.inodes.get(number) else { continue };
            let is_new = is_dirty && (inode.is_unborn() || (!is_attached && inode.serial == 0));
            let is_deleted = inode.gone_at.is_some() && (is_dirty || inode.opens > 0);
            if inode.attr.kind == Kind::Directory {
                let seen_at = inode.witness.as_ref().map_or(0, |witness| witness.seen_at);
                if is_attached && inode.position.max(inode.version).max(seen_at) < position {
                    self.end_directory(tree, number);
                }
            } else if let Some(to) = to.filter(|_| (is_new || is_deleted) && inode.position <= position) {
                let path = format!("{to}{}", &inode.path[from.len()..]);
                self.follow_file(tree, number, &path, position);
            }
        }
    }

    fn follow_file(&self, tree: &mut Tree, number: u64, to: &str, position: u64) {
        let Ok(inode) = tree.inodes.get(number) else { return };
        (inode.is_relocated, inode.moved_at) = (true, Some(Instant::now()));
        let from = inode.path.clone();
        if tree.inodes.is_attached(number) {
            self.invalidate(tree, &from);
            self.invalidate(tree, to);
            tree.inodes.rename(number, to, position);
        } else {
            tree.inodes.displace(number, to, position);
        }
    }
}

impl Tree {
    /// This mount's own rename of a folder moves all of its inodes when the response comes. In pages, only the feed tells the new
    /// versions, and how far a move has come that fails.
    fn is_own_move(&self, change: &Change) -> bool {
        change.is_rename && self.moves.covers(&change.key) && !self.moves.is_paged(&change.key)
    }
}

/// Below feature level 12 only its marker names the folder, which is the first key that moves.
fn renamed_folder(first: &Change) -> Option<&str> {
    first
        .folder
        .as_deref()
        .or(first.key.strip_suffix('/').filter(|_| is_derived(first.serial, &first.file_id)))
}
