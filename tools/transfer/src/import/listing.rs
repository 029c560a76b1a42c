//! Lists the source key by key, each with its whole history.

use std::collections::{BTreeMap, VecDeque};

use tool_kit::CliError;

use super::page::{Cursor, ListOperation, SourceVersion};
use super::source::{SourceBucket, unreadable};

/// A history is listed newest first and copied oldest first, so all of it is in memory.
pub(super) const MAX_VERSIONS_OF_KEY: usize = 1_000_000;

pub(super) struct SourceListing<'s> {
    source: &'s SourceBucket,
    operation: ListOperation,
    page_size: u16,
    /// None: the last page was read.
    cursor: Option<Cursor>,
    complete: BTreeMap<String, Vec<SourceVersion>>,
    /// Histories that the next page may continue.
    partial: BTreeMap<String, Vec<SourceVersion>>,
}

impl<'s> SourceListing<'s> {
    pub fn new(source: &'s SourceBucket, operation: ListOperation, page_size: u16) -> Self {
        Self {
            source,
            operation,
            page_size,
            cursor: Some(Cursor::new()),
            complete: BTreeMap::new(),
            partial: BTreeMap::new(),
        }
    }

    /// The next key. None: the end.
    pub async fn peek(&mut self) -> Result<Option<String>, CliError> {
        while self.complete.is_empty()
            && let Some(cursor) = self.cursor.take()
        {
            let (versions, next) = self.source.page(self.operation, self.page_size, &cursor).await?;
            if next.as_ref().is_some_and(|next| next.is_empty() || *next == cursor) {
                return Err(unreadable("listing", "it is truncated, and does not advance"));
            }
            let last = |marker| {
                versions.iter().rfind(|version| version.marker == marker).map(|version| version.key.clone())
            };
            let boundary = [last(false), last(true)].into_iter().flatten().min().unwrap_or_default();
            self.complete = std::mem::take(&mut self.partial);
            for version in versions {
                self.complete.entry(version.key.clone()).or_default().push(version);
            }
            if next.is_some() {
                self.partial = self.complete.split_off(&boundary);
            }
            if self.partial.values().map(Vec::len).sum::<usize>() > MAX_VERSIONS_OF_KEY {
                return Err(too_many_versions(&boundary));
            }
            self.cursor = next;
        }
        Ok(self.complete.keys().next().cloned())
    }

    /// The history of the key that [`Self::peek`] has named, oldest first.
    pub fn take(&mut self) -> Vec<SourceVersion> {
        self.complete.pop_first().map_or_else(Vec::new, |(_, listed)| oldest_first(listed))
    }
}

pub(super) fn too_many_versions(key: &str) -> CliError {
    CliError::failed(format!("{key} has more than {MAX_VERSIONS_OF_KEY} versions: delete old ones first"))
}

/// Some servers list the markers of a page apart from its versions, so the two are merged by time. Each keeps its own order,
/// and so do equal times.
fn oldest_first(mut listed: Vec<SourceVersion>) -> Vec<SourceVersion> {
    if listed.iter().any(|version| version.in_order) {
        listed.reverse();
        return listed;
    }
    let (mut markers, mut versions): (VecDeque<_>, VecDeque<_>) =
        listed.into_iter().enumerate().partition(|(_, version)| version.marker);
    let rank = |(index, version): &(usize, SourceVersion)| {
        (version.latest, version.unix_ms, std::cmp::Reverse(*index))
    };
    let newest = || match markers.front().map(rank) > versions.front().map(rank) {
        true => markers.pop_front(),
        false => versions.pop_front(),
    };
    let mut history: Vec<_> = std::iter::from_fn(newest).map(|(_, version)| version).collect();
    history.reverse();
    history
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(listed: [(bool, char, u64); 3], in_order: bool) -> String {
        let version = |(marker, id, unix_ms): (bool, char, u64)| SourceVersion {
            marker,
            id: id.into(),
            unix_ms,
            latest: id == 'c',
            in_order,
            ..Default::default()
        };
        oldest_first(listed.map(version).into()).iter().map(|version| version.id.as_str()).collect()
    }

    #[test]
    fn markers_find_their_place_however_they_are_listed() {
        let (v, m) = (false, true);
        for listed in [
            [(v, 'c', 1), (m, 'b', 1), (v, 'a', 1)],
            [(m, 'b', 2), (v, 'c', 3), (v, 'a', 1)],
            [(m, 'b', 2), (v, 'c', 2), (v, 'a', 1)],
        ] {
            assert_eq!(history(listed, false), "abc");
        }
        assert_eq!(history([(v, 'c', 3), (m, 'b', 2), (v, 'a', 9)], true), "abc", "Ceph, after new tags");
    }
}
