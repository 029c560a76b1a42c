//! Servers that chunk servers know as members of a lost history, and that this history never had. They may have newer metadata, so a
//! leader that suspects a rollback waits for them, also after a restart and before the chunk servers are back. One that an operator has
//! given up cannot claim this server later (`rivals.rs`).
//!
//! They are kept in the file `unknown-members`, which outlasts a new group. If it is missing or unreadable, less is remembered.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_types::limits::MAX_FORMER_MEMBERS;

use crate::storage::files;
use crate::types::{decode, encode};

const FILE: &str = "unknown-members";
/// In place of the address.
const GIVEN_UP: &str = "";

/// Clones share them.
#[derive(Clone)]
pub struct UnknownMembers {
    dir: PathBuf,
    addresses: Arc<Mutex<BTreeMap<String, String>>>,
    writing: Arc<Mutex<()>>,
}

impl UnknownMembers {
    pub fn open(dir: &Path) -> Self {
        let addresses = std::fs::read(dir.join(FILE)).ok().and_then(|bytes| decode(&bytes).ok());
        Self {
            dir: dir.to_owned(),
            addresses: Arc::new(Mutex::new(addresses.unwrap_or_default())),
            writing: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Addresses by name.
    pub fn awaited(&self) -> BTreeMap<String, String> {
        let mut addresses = self.lock().clone();
        addresses.retain(|_, address| address != GIVEN_UP);
        addresses
    }

    pub fn is_given_up(&self, name: &str) -> bool {
        self.lock().get(name).is_some_and(|address| address == GIVEN_UP)
    }

    /// Addresses by name. Those that were given up stay so.
    pub async fn add(&self, mut more: BTreeMap<String, String>) {
        more.retain(|name, address| !self.lock().contains_key(name) && address != GIVEN_UP);
        self.set(more).await;
    }

    pub async fn give_up(&self, names: impl IntoIterator<Item = String>) {
        self.set(names.into_iter().map(|name| (name, GIVEN_UP.to_owned())).collect()).await;
    }

    async fn set(&self, changes: BTreeMap<String, String>) {
        let before = self.lock().clone();
        for (name, address) in changes {
            let mut addresses = self.lock();
            if addresses.len() < MAX_FORMER_MEMBERS || addresses.contains_key(&name) {
                addresses.insert(name, address);
            }
        }
        if *self.lock() == before {
            return;
        }
        let this = self.clone();
        let write = move || {
            let _turn = this.writing.lock().unwrap_or_else(PoisonError::into_inner);
            let bytes = encode(&*this.lock());
            files::replace(&this.dir, FILE, &bytes)
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(%error, "cannot write down the members of a lost history");
        }
    }
}
