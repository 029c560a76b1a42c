//! Ends the share links of a folder that is moved or removed. A link names a prefix, so it would give the files of a later
//! folder with that name. The cluster does not end it by itself.
//!
//! An ended link does not come back. So where an outage leaves the outcome open, the links end only once the name is seen to
//! be free: a folder that has changed cannot be told from a later one. The doubt is logged at once, because it is checked only
//! while this mount runs.

use super::{FileSystem, lock, within};
use crate::error::is_transient;
use crate::path;
use crate::store::StoreResult;

/// A request can arrive after its call has ended. So a folder has stayed only when so many retries have seen it.
const CHECKS: u32 = 60;
/// Further folders are only logged.
const MAX_PENDING: usize = 1024;

impl FileSystem {
    /// The folder is gone.
    pub(super) async fn end_links(&self, directory: &str) {
        let prefix = path::prefix(directory);
        let Err(error) = self.patiently(|| self.store.end_links(&prefix)).await else {
            lock(&self.pending_links).remove(directory);
            return;
        };
        tracing::warn!(
            ?directory, error = ?error.message,
            "the folder is gone, but its share links may give the files of a later one with this name"
        );
        if is_transient(&error) {
            self.queue_links(directory);
        }
    }

    /// It is unknown whether the folder is gone.
    pub(super) fn end_links_if_gone(&self, directory: &str) {
        tracing::warn!(
            ?directory,
            "the folder may be gone: until its share links are ended, they give the files of a later one with this name"
        );
        self.queue_links(directory);
    }

    /// The cluster has just shown that no folder has this name. Sends nothing unless an outage has left its links.
    ///
    /// # Errors
    /// Only transient ones. The links are then still pending.
    pub(super) async fn end_pending_links(&self, directory: &str) -> StoreResult<()> {
        if !lock(&self.pending_links).contains_key(directory) {
            return Ok(());
        }
        let prefix = path::prefix(directory);
        let outcome = within(self.options.timeout, self.store.end_links(&prefix)).await;
        match outcome {
            Ok(()) => tracing::info!(?directory, "the folder is gone, and its share links are ended"),
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => {
                tracing::warn!(?directory, error = ?error.message, "the folder's share links cannot be ended");
            }
        }
        lock(&self.pending_links).remove(directory);
        Ok(())
    }

    pub(super) async fn retry_links(&self) {
        let directories: Vec<String> = lock(&self.pending_links).keys().cloned().collect();
        for directory in directories {
            let prefix = path::prefix(&directory);
            let outcome = match self.first_keys(&prefix, 1).await {
                Ok(keys) if keys.is_empty() => self.end_pending_links(&directory).await,
                Err(error) if is_transient(&error) => Err(error),
                _ => {
                    self.count_check(&directory);
                    Ok(())
                }
            };
            // In an outage each further folder would take the whole timeout.
            if outcome.is_err() {
                return;
            }
        }
    }

    fn count_check(&self, directory: &str) {
        let mut pending = lock(&self.pending_links);
        let Some(checks) = pending.get_mut(directory) else { return };
        *checks += 1;
        if *checks >= CHECKS {
            pending.remove(directory);
            tracing::warn!(
                ?directory,
                "the name was not seen free, so its share links stay: if a later folder has it, `dfsctl share rm -r` ends them"
            );
        }
    }

    fn queue_links(&self, directory: &str) {
        let mut pending = lock(&self.pending_links);
        if pending.len() < MAX_PENDING {
            pending.insert(directory.to_owned(), 0);
        }
    }
}
