//! Keeps the rename of a folder apart from the calls that use a path in its two subtrees. Other calls do not wait for it.

use std::collections::{HashMap, HashSet};

use super::{FileSystem, Tree};
use crate::error::{Errno, Result};
use crate::path;

/// An inode, or a name in it. Its path can change while a call waits, so it is resolved each time.
type Location = (u64, Option<String>);

/// By the id of their guard.
#[derive(Default)]
pub(super) struct Moves {
    claims: HashMap<u64, Vec<Location>>,
    /// The old and the new path of each folder.
    folders: HashMap<u64, [String; 2]>,
    /// Those that take several steps.
    paged: HashSet<u64>,
    next: u64,
}

impl Moves {
    pub fn covers(&self, path: &str) -> bool {
        self.folders.values().flatten().any(|folder| path::is_within(path, folder))
    }

    pub fn is_paged(&self, path: &str) -> bool {
        self.paged.iter().filter_map(|id| self.folders.get(id)).any(|[from, _]| path::is_within(path, from))
    }
}

/// Ends a claim or a move. It takes the lock `tree` for that.
pub(super) struct MoveGuard<'a> {
    fs: &'a FileSystem,
    id: u64,
}

impl MoveGuard<'_> {
    pub fn begin_pages(&self) {
        self.fs.tree().moves.paged.insert(self.id);
    }
}

impl Drop for MoveGuard<'_> {
    fn drop(&mut self) {
        {
            let moves = &mut self.fs.tree().moves;
            moves.claims.remove(&self.id);
            moves.folders.remove(&self.id);
            moves.paged.remove(&self.id);
        }
        self.fs.moves_changed.notify_waiters();
    }
}

impl Tree {
    fn path_of(&self, (number, name): &Location) -> Option<String> {
        let own = self.inodes.path(*number)?;
        Some(name.as_ref().map_or_else(|| own.to_owned(), |name| path::join(own, name)))
    }
}

impl FileSystem {
    /// No folder above this inode moves until the guard is dropped. A call has one guard at a time.
    pub(super) async fn claim(&self, number: u64) -> MoveGuard<'_> {
        self.claim_all(vec![(number, None)]).await
    }

    pub(super) async fn claim_names(&self, names: &[(u64, &str)]) -> MoveGuard<'_> {
        self.claim_all(names.iter().map(|&(parent, name)| (parent, Some(name.to_owned()))).collect()).await
    }

    pub(super) async fn claim_all(&self, locations: Vec<Location>) -> MoveGuard<'_> {
        let id = self.wait_for(|tree| {
            let is_moving = !tree.moves.folders.is_empty()
                && locations
                    .iter()
                    .filter_map(|location| tree.path_of(location))
                    .any(|path| tree.moves.covers(&path));
            (!is_moving).then(|| {
                tree.moves.next += 1;
                tree.moves.claims.insert(tree.moves.next, locations.clone());
                tree.moves.next
            })
        });
        MoveGuard { fs: self, id: id.await }
    }

    /// Stops new calls in both subtrees, and waits for those under way.
    pub(super) async fn begin_move(&self, folder: u64, (parent, name): (u64, &str)) -> Result<MoveGuard<'_>> {
        let begun = self.wait_for(|tree| {
            let ends = [tree.path_of(&(folder, None)), tree.path_of(&(parent, Some(name.to_owned())))];
            let [Some(from), Some(to)] = ends else { return Some(None) };
            let ends = [from, to];
            let overlaps = ends.iter().any(|end| {
                tree.moves.covers(end)
                    || tree.moves.folders.values().flatten().any(|other| path::is_within(other, end))
            });
            (!overlaps).then(|| {
                tree.moves.next += 1;
                tree.moves.folders.insert(tree.moves.next, ends.clone());
                Some((tree.moves.next, ends))
            })
        });
        let (id, ends) = begun.await.ok_or(Errno(libc::ESTALE))?;
        let guard = MoveGuard { fs: self, id };
        self.wait_for(|tree| {
            let mut claimed =
                tree.moves.claims.values().flatten().filter_map(|location| tree.path_of(location));
            (!claimed.any(|path| ends.iter().any(|end| path::is_within(&path, end)))).then_some(())
        })
        .await;
        Ok(guard)
    }

    async fn wait_for<T>(&self, attempt: impl Fn(&mut Tree) -> Option<T>) -> T {
        loop {
            let changed = self.moves_changed.notified();
            let outcome = attempt(&mut self.tree());
            match outcome {
                Some(outcome) => return outcome,
                None => changed.await,
            }
        }
    }
}
