//! A lock for each path, so that a call waits only for the fsync of the chunk or folder that it needs.

use std::collections::HashSet;
use std::sync::{Condvar, Mutex, PoisonError};

/// Holds at most one name for each thread.
#[derive(Default)]
pub struct NameLocks {
    locked: Mutex<HashSet<String>>,
    released: Condvar,
}

pub struct NameGuard<'a> {
    locks: &'a NameLocks,
    name: String,
}

impl NameLocks {
    pub fn lock(&self, name: String) -> NameGuard<'_> {
        let locked = self.locked.lock().unwrap_or_else(PoisonError::into_inner);
        let free = self.released.wait_while(locked, |locked| locked.contains(&name));
        free.unwrap_or_else(PoisonError::into_inner).insert(name.clone());
        NameGuard { locks: self, name }
    }
}

impl Drop for NameGuard<'_> {
    fn drop(&mut self) {
        self.locks.locked.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.name);
        self.locks.released.notify_all();
    }
}
