//! Handles of metrics, kept by their labels. The macros of the crate `metrics` allocate and hash their labels at each use.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

/// The handles `V` for each value `K` of some labels, as a `static`. Nothing is evicted, as in the registry itself, so a key
/// must never be text of a caller.
pub struct Series<K, V>(RwLock<BTreeMap<K, V>>);

impl<K: Ord, V> Series<K, V> {
    pub const fn new() -> Self {
        Self(RwLock::new(BTreeMap::new()))
    }

    /// Calls `record` with the handles of `key`, which `register` makes at the first use. `record` must not use this table.
    pub fn with<Q>(&self, key: &Q, register: impl FnOnce() -> V, record: impl FnOnce(&V))
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        if let Some(handles) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(key) {
            return record(handles);
        }
        // A handle from before the registry would never record anything.
        let lasts = crate::metrics::is_installed();
        let handles = register();
        record(&handles);
        if lasts {
            self.0.write().unwrap_or_else(PoisonError::into_inner).entry(key.to_owned()).or_insert(handles);
        }
    }
}

impl<K: Ord, V> Default for Series<K, V> {
    fn default() -> Self {
        Self::new()
    }
}
