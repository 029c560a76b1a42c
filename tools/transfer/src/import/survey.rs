//! Reads what can change on a version after it was copied: tags, which it brings at once, and locks and ACLs, which wait for
//! `finish`. Every run does so for the versions that are new or that the listing shows changed.

use std::cell::Cell;

use dfs_client::FileRef;
use tool_kit::CliError;

use super::Importer;
use super::page::SourceVersion;
use super::pending::PendingChanges;
use super::survey_cache::{SurveyCache, SurveyEntry};

pub(super) struct VersionSurvey {
    pub has_locks: bool,
    /// The cache counts only if the listing would show a change. A missed lock would leave its version open to deletion.
    pub rereads_unlisted: bool,
    pub cache: SurveyCache,
    /// Only in `finish`.
    pub pending: Option<PendingChanges>,
    /// When a reopened import was finished, or 0. The tags and locks of what arrived until then belong to its users.
    pub settled_unix_ms: u64,
    /// Versions whose tags were taken as they are, although their listing would not show a change.
    pub not_rechecked: Cell<u64>,
}

impl VersionSurvey {
    /// `number`: of its copy here. `is_new`: this run has copied it.
    pub async fn visit(
        &self,
        importer: &Importer<'_>,
        version: &SourceVersion,
        number: u64,
        is_new: bool,
    ) -> Result<(), CliError> {
        let Importer { client, source, options, .. } = importer;
        let path = importer.path(&version.key);
        let cached = self.cache.get(version, number);
        let is_in_doubt = self.rereads_unlisted && version.attributes.is_none();
        let trusted = cached.filter(|_| !options.recheck && !is_in_doubt);
        let mut entry: SurveyEntry = trusted.unwrap_or_default();
        // Locks first: they count even if the tags cannot be read.
        if self.has_locks && entry.lock.is_none() {
            entry.lock = Some(source.lock(version).await?);
        }
        if let (Some(pending), Some(lock)) = (&self.pending, entry.lock) {
            pending.add_lock(client, &path, number, lock).await?;
        }
        if trusted.is_none() {
            let (file, tags) = (FileRef::from(&path).at_version(number), source.tags(Some(version)).await?);
            let is_plain = is_new && tags.is_empty();
            if !is_plain && tags != client.stat(file.clone()).await?.tags.into_iter().collect() {
                client.set_tags(file, &tags).await?;
            }
        } else if version.attributes.is_none() {
            self.not_rechecked.set(self.not_rechecked.get() + 1);
        }
        if options.with_access && !entry.is_private {
            let grants = source.group_grants(Some(version)).await?;
            entry.is_private = grants.is_empty();
            if let Some(pending) = self.pending.as_ref().filter(|_| !entry.is_private) {
                pending.add_grants(&path, number, &grants).await?;
            }
        }
        if cached == Some(entry) { Ok(()) } else { self.cache.put(version, number, entry).await }
    }
}
