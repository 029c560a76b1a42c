//! Remembers that a database found its own files damaged while it runs: a file is gone, or the checksum of a block, blob
//! or log record is wrong. Other I/O errors do not count, because the disk may work again later.
//!
//! `storage/open.rs` decides about damage that is found while the directory is opened.

use rocksdb::ErrorKind;
use tokio::sync::watch;

/// How the system's library says that a file does not exist. RocksDB gives the error only as text.
const GONE: &str = "No such file or directory";

/// Whether an error of a database says that something of it is lost for good.
pub fn is_damage(error: &rocksdb::Error) -> bool {
    match error.kind() {
        ErrorKind::Corruption => true,
        ErrorKind::IOError => error.as_ref().contains(GONE),
        _ => false,
    }
}

/// A handle. Clones share what was found.
#[derive(Clone)]
pub struct Damage(watch::Sender<Option<String>>);

impl Default for Damage {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

impl Damage {
    /// Remembers the error if it says that something is lost.
    pub fn note(&self, error: &rocksdb::Error) {
        if is_damage(error) {
            self.found(error.as_ref());
        }
    }

    /// Only the first reason is kept.
    pub fn found(&self, why: &str) {
        self.0.send_if_modified(|found| {
            let first = found.is_none();
            if first {
                tracing::error!(why, "this server's own database is damaged");
                *found = Some(server_kit::pinned_dir::shown(why).into_owned());
            }
            first
        });
    }

    pub fn is_found(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub fn watch(&self) -> watch::Receiver<Option<String>> {
        self.0.subscribe()
    }
}
