//! What a change feed tells of one key.

use dfs_client::v1::{FileChange, FileChangeCause, FileChangeKind};

/// The positions and times of its last changes. 0: the feed has none.
#[derive(Clone, Copy, Default)]
pub(super) struct KeyChanges {
    pub put: u64,
    pub put_unix_ms: u64,
    pub deleted: u64,
    pub deleted_unix_ms: u64,
    /// Of tags or attributes.
    pub tagged: u64,
    /// The first put since the last delete, or else in the feed.
    pub created: u64,
    pub created_unix_ms: u64,
    /// The key had a file when the feed began. False proves nothing, since the first put may have replaced one.
    pub predates_feed: bool,
    /// The last delete of a file that a mirror may have written. A mirror never renames.
    pub copy_deleted_unix_ms: u64,
    /// Since `created`, only renames have put files here.
    only_renamed_to: bool,
    departure: Option<Departure>,
}

/// A rename that took the key's file away.
#[derive(Clone, Copy)]
pub(super) struct Departure {
    pub position: u64,
    /// The key's last put before it.
    pub put: u64,
    file_id: [u8; 16],
}

impl KeyChanges {
    /// Takes the key's changes in the feed's order.
    pub fn add(&mut self, change: &FileChange) {
        let is_rename = change.cause() == FileChangeCause::Rename;
        let renamed_id = <[u8; 16]>::try_from(&change.file_id[..]).ok().filter(|_| is_rename);
        self.predates_feed |= self.put == 0 && change.kind() != FileChangeKind::Put;
        match (change.kind(), change.cause()) {
            (FileChangeKind::Put, _) => {
                let was_free = self.put <= self.deleted;
                if was_free {
                    (self.created, self.created_unix_ms) = (change.position, change.unix_ms);
                }
                self.departure = self.departure.filter(|left| was_free && Some(left.file_id) == renamed_id);
                self.only_renamed_to = is_rename && (was_free || self.only_renamed_to);
                (self.put, self.put_unix_ms) = (change.position, change.unix_ms);
            }
            (FileChangeKind::Delete, _) => {
                if !self.only_renamed_to {
                    self.copy_deleted_unix_ms = change.unix_ms;
                }
                self.departure = renamed_id.map(|file_id| {
                    self.departure.unwrap_or(Departure { position: change.position, put: self.put, file_id })
                });
                (self.deleted, self.deleted_unix_ms) = (change.position, change.unix_ms);
            }
            (_, FileChangeCause::Tag | FileChangeCause::Untag | FileChangeCause::Attributes) => {
                self.tagged = change.position
            }
            _ => {}
        }
    }

    /// The rename since which the key's file was only renamed back and forth, if it is here again.
    pub fn round_trip(&self) -> Option<Departure> {
        self.departure.filter(|_| self.put > self.deleted)
    }
}
