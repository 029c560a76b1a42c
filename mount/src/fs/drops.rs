//! Drops the versions that only this mount has needed: interim ones below feature level 11, and those of a fragment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::ErrorCode;
use dfs_client::attributes::needs_new_version;

use super::{FileSystem, lock};
use crate::store::{Mutation, Object};

/// After a drop of a version was refused or needless. The key can be replaced by one that may.
const DROP_BACKOFF: Duration = Duration::from_secs(3600);

impl FileSystem {
    /// Old versions count in full for quotas. If this fails, the version goes after the bucket's keep time.
    ///
    /// `edited`: the key at which the same writer has replaced it. From feature level 11 on the cluster ends such a version by
    /// itself, after its readers.
    pub(super) fn drop_version(&self, object: Arc<Object>, edited: Option<String>) {
        let (store, paused) = (Arc::clone(&self.store), Arc::clone(&self.drops_paused));
        if edited.is_some() && lock(&self.drops_paused).is_some_and(|at| at.elapsed() < DROP_BACKOFF) {
            return;
        }
        tokio::spawn(async move {
            let attributes = &BTreeMap::new();
            let is_needless = match &edited {
                Some(key) => {
                    match store
                        .mutate(Mutation::SetAttributes { key, attributes, if_version: None }, None)
                        .await
                    {
                        Ok(_) => true,
                        Err(error) if needs_new_version(&error) => false,
                        // The level is not known.
                        Err(_) => return,
                    }
                }
                None => false,
            };
            if is_needless
                || store
                    .mutate(Mutation::Drop { object: &object }, None)
                    .await
                    .is_err_and(|error| error.code == ErrorCode::PermissionDenied)
            {
                *lock(&paused) = Some(Instant::now());
            }
        });
    }
}
