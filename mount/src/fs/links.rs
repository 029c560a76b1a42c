//! Ends the share links of a folder that is moved or removed. A link names a prefix, so it would give the files of a later
//! folder with that name. The cluster does not end it by itself.
//!
//! What an outage leaves open is logged at once, because it is retried only while this mount runs.

use super::{FileSystem, lock};
use crate::error::is_transient;
use crate::path;
use crate::store::{Object, StoreResult};

/// A request can arrive after its call has ended. So a folder has stayed only when so many retries have seen it.
const CHECKS: u32 = 60;
/// Further folders are only logged.
const MAX_PENDING: usize = 1024;

/// The first entry of a folder, with its version. That is the marker if there is one, so it tells the folder from a later one.
#[derive(PartialEq, Eq)]
pub(super) struct FirstKey(Option<(String, u64)>);

impl FirstKey {
    pub fn of(keys: &[(String, Option<Object>)]) -> Self {
        Self(
            keys.first()
                .map(|(key, object)| (key.clone(), object.as_ref().map_or(0, |object| object.version))),
        )
    }
}

/// A folder whose links may have to end.
pub(super) struct PendingLinks {
    directory: String,
    /// The folder is still there while it begins with this. None: it is gone.
    unless: Option<FirstKey>,
    checks: u32,
}

impl FileSystem {
    /// The folder is gone.
    pub(super) async fn end_links(&self, directory: &str) {
        let prefix = path::prefix(directory);
        let Err(error) = self.patiently(|| self.store.end_links(&prefix)).await else { return };
        tracing::warn!(
            ?directory, error = ?error.message,
            "the folder is gone, but its share links may give the files of a later one with this name"
        );
        if is_transient(&error) {
            self.queue_links(PendingLinks { directory: directory.to_owned(), unless: None, checks: 0 });
        }
    }

    /// It is unknown whether the folder that began with `before` is gone.
    pub(super) fn end_links_if_gone(&self, directory: &str, before: FirstKey) {
        tracing::warn!(
            ?directory,
            "the folder may be gone: until its share links are ended, they give the files of a later one with this name"
        );
        self.queue_links(PendingLinks { directory: directory.to_owned(), unless: Some(before), checks: 0 });
    }

    pub(super) async fn retry_links(&self) {
        let count = lock(&self.pending_links).len();
        for _ in 0..count {
            let next = lock(&self.pending_links).pop_front();
            let Some(mut pending) = next else { return };
            let outcome = self.settle_links(&mut pending).await;
            match outcome {
                Ok(true) => {}
                Ok(false) => self.queue_links(pending),
                Err(error) if is_transient(&error) => {
                    self.queue_links(pending);
                    return;
                }
                Err(error) => {
                    let directory = &pending.directory;
                    tracing::warn!(?directory, error = ?error.message, "the folder's share links cannot be ended");
                }
            }
        }
    }

    /// False: the folder is still there, and must be checked again.
    async fn settle_links(&self, pending: &mut PendingLinks) -> StoreResult<bool> {
        let prefix = path::prefix(&pending.directory);
        if let Some(before) = &pending.unless {
            let keys = self.first_keys(&prefix, 1).await?;
            if !keys.is_empty() && FirstKey::of(&keys) == *before {
                pending.checks += 1;
                return Ok(pending.checks >= CHECKS);
            }
        }
        pending.unless = None;
        self.patiently(|| self.store.end_links(&prefix)).await?;
        tracing::info!(directory = ?pending.directory, "the folder is gone, and its share links are ended");
        Ok(true)
    }

    fn queue_links(&self, pending: PendingLinks) {
        let mut queue = lock(&self.pending_links);
        if queue.len() < MAX_PENDING {
            queue.push_back(pending);
        }
    }
}
