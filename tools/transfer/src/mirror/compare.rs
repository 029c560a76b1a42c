//! Finds what single keys need. A full pass gets its keys from the two listings, and a small one from the change feeds.

use std::collections::BTreeSet;

use dfs_client::v1::{self, FileInfo};
use futures::stream::LocalBoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::address::Address;
use tool_kit::{CliError, Exit};

use super::checkpoint::{Synced, Verified};
use super::failover::Failover;
use super::files::{CONCURRENT_FILES, FilePair, Side, is_copy_of, pairs};
use super::history::History;
use super::plan::{Action, MirrorRules};
use super::report::{SOURCE_DIVERGED, stop};
use super::target::Target;
use super::tracking::Tracking;

/// Keys are compared in batches. Between two of them no request is in flight, so the caller may take its time.
const BATCH_KEYS: usize = 1000;

/// One key, as it was found.
#[derive(Default)]
pub(super) struct Change {
    pub path: String,
    pub action: Option<Action>,
    pub file: Option<FileInfo>,
    pub copy: Option<FileInfo>,
    /// The action would destroy a copy of a version that the source does not know.
    pub destroys_only_copy: bool,
    /// An S3 server has the copy, but no listing has shown it.
    pub may_be_hidden: bool,
    /// Why nothing can be done for this key now.
    pub failure: Option<CliError>,
}

impl Change {
    pub fn is_delete(&self) -> bool {
        self.action == Some(Action::Delete)
    }
}

pub(super) type Batches<'a> = LocalBoxStream<'a, Result<Vec<Change>, CliError>>;

/// A folder on both sides.
pub(super) struct Comparison<'a> {
    pub source: Side<'a>,
    pub destination: Target<'a>,
    pub folder: &'a Address,
    pub source_bucket: &'a v1::Bucket,
    pub has_destination: bool,
    /// The destination, if it has lost chunks.
    pub damaged: Option<Side<'a>>,
    pub rules: MirrorRules,
    pub verified: Option<&'a Verified>,
    pub synced: Option<&'a Synced>,
    /// Of the last pass.
    pub tracking: Option<&'a Tracking>,
    /// Known after the survey.
    pub failover: Option<Failover>,
    pub force: bool,
}

impl Comparison<'_> {
    pub fn history(&self) -> History<'_> {
        History { side: self.source, folder: self.folder }
    }

    /// None for an S3 server, and for a bucket that a dry run has not created.
    pub fn destination_history(&self) -> Option<History<'_>> {
        let side = self.destination.cluster().filter(|_| self.has_destination)?;
        Some(History { side, folder: self.folder })
    }

    /// Whether the destination's file can go: it is no copy, or the source had its version and has moved on.
    pub async fn may_destroy(&self, copy: &FileInfo) -> Result<bool, CliError> {
        match self.rules.markers.copied_version(copy).filter(|_| !self.force) {
            Some(version) => self.history().had(version, (self.destination, copy), self.verified).await,
            None => Ok(true),
        }
    }

    pub fn diverged(&self, what: impl std::fmt::Display) -> CliError {
        let message = format!(
            "the source was restored or rolled back: it does not know the version that the destination has of {what}. The \
             mirror stops, because that may be the only copy. {} fetches it; one pass with --force gives it up",
            self.destination.ways_back().0
        );
        stop(SOURCE_DIVERGED, message)
    }

    /// Every key of either side.
    pub fn listed(&self) -> Batches<'_> {
        let pending = self.tracking.iter().flat_map(|tracking| tracking.pending.keys().cloned());
        let listed = match self.has_destination {
            true => self.destination.pairs(self.source, self.folder, pending.collect()),
            false => pairs(self.folder, Some(self.source), None),
        };
        let is_whole = self.destination.cluster().is_some() || !self.has_destination;
        let compare = move |(path, pair): (String, FilePair)| async move {
            if is_whole {
                self.compare(path, pair).await
            } else {
                self.look_up(path, pair.0, pair.1.is_some()).await
            }
        };
        listed
            .try_chunks(BATCH_KEYS)
            .map_err(|error| error.1)
            .and_then(move |batch| {
                stream::iter(batch).map(compare).buffer_unordered(CONCURRENT_FILES).try_collect::<Vec<_>>()
            })
            .boxed_local()
    }

    /// Only these keys.
    pub fn named<'s>(&'s self, paths: &'s BTreeSet<String>) -> Batches<'s> {
        let compare = move |path: &'s String| async move {
            let file = self.source.find(path).await?;
            self.look_up(path.clone(), file, self.destination.cluster().is_some()).await
        };
        stream::iter(paths)
            .chunks(BATCH_KEYS)
            .then(move |batch| {
                stream::iter(batch).map(compare).buffer_unordered(CONCURRENT_FILES).try_collect::<Vec<_>>()
            })
            .boxed_local()
    }

    /// A key that the destination refuses does not keep the others back.
    async fn look_up(
        &self,
        path: String,
        file: Option<FileInfo>,
        is_listed: bool,
    ) -> Result<Change, CliError> {
        match self.destination.find(&path, file.is_some()).await {
            Ok(copy) => {
                let may_be_hidden = !is_listed && file.is_some() && copy.is_some();
                Ok(Change { may_be_hidden, ..self.compare(path, (file, copy)).await? })
            }
            Err(error) if self.destination.is_down(&error) => Err(error),
            Err(error) => Ok(Change { path, file, failure: Some(error), ..Change::default() }),
        }
    }

    async fn compare(&self, path: String, (file, copy): FilePair) -> Result<Change, CliError> {
        let mut action = self.rules.action(file.as_ref(), copy.as_ref());
        let failure = file.as_ref().and_then(|file| self.source.ensure_labels_shown(file).err());
        if let (None | Some(Action::Relabel), Some(file), Some(copy), None) = (action, &file, &copy, &failure)
        {
            // A fail-back trusts the markers of all copies that a clean pass has seen, so any other one is compared.
            let is_unseen = self.synced.is_none_or(|synced| copy.version > synced.destination_position);
            let is_same = if let Some(side) = self.damaged
                && side.is_lost(copy).await?
            {
                Ok(false)
            } else if is_unseen && self.destination.cluster().is_some() {
                self.destination.is_unedited_copy((self.source, file), copy).await
            } else {
                is_copy_of((self.source, file), (self.destination, copy)).await
            };
            match is_same {
                Ok(false) => action = Some(Action::Copy),
                // A file that has gone since the listing is for the next pass.
                Err(error) if error.exit != Exit::NotFound => return Err(error),
                _ => {}
            }
        }
        let destroys_only_copy = match (action, &copy) {
            (Some(Action::Copy | Action::Delete), Some(copy)) => !self.may_destroy(copy).await?,
            _ => false,
        };
        Ok(Change { path, action, file, copy, destroys_only_copy, failure, ..Change::default() })
    }
}
