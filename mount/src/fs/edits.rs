//! What a file has beside its content: the type of a new one, and what an edit or a copy keeps.

use std::time::Duration;

use dfs_client::attributes::outlives_content;
use dfs_types::media_types;

use super::{FileState, FileSystem};
use crate::attr::Attr;
use crate::path;
use crate::store::{EditMark, Labels, Object};

/// So long after its last commit, a file that this mount has made may be the temporary file of a save.
const TEMPORARY_FOR: Duration = Duration::from_secs(60);

/// Those of a new file.
pub(super) fn labels_by_name(path: &str) -> Labels {
    let content_type = media_types::by_name(path::split(path).1).unwrap_or_default().to_owned();
    Labels { content_type, ..Labels::default() }
}

impl FileState {
    /// This mount has just made the file, so it has no type, tags or ACL that a user chose.
    pub(super) fn is_new(&self) -> bool {
        self.made_at.is_some_and(|at| at.elapsed() < TEMPORARY_FOR) && !self.has_source_labels
    }

    /// Whether a rename is how `sed -i`, `rsync` and editors write `to`. Any other must not take over a public ACL.
    pub(super) fn is_save(&self, from: &str, to: &str) -> bool {
        self.is_new() && path::split(from).0 == path::split(to).0
    }

    /// The handle whose earlier commit the draft goes on from; 0 if there is none. What another handle has truncated or
    /// overwritten is no interim version.
    pub(super) fn only_writer(&self) -> u64 {
        if self.has_several_writers { 0 } else { self.writer }
    }

    /// The labels of a file that becomes a copy of `source`. It keeps its own, unless it is new and has the source's name: `mv`
    /// copies the files of a folder that cannot move in one step.
    pub(super) fn labels_as_copy(&mut self, source: &Object, from: &str, to: &str) -> Labels {
        self.has_source_labels |= self.is_new() && path::split(from).1 == path::split(to).1;
        if self.has_source_labels {
            return source.labels.clone();
        }
        let own =
            self.draft.as_ref().map(|draft| &draft.journal.labels).or(self.base().map(|base| &base.labels));
        let mut labels = own.cloned().unwrap_or_default();
        labels.metadata.retain(|name, _| outlives_content(name));
        labels
    }
}

impl FileSystem {
    /// For the commit of the draft. None: its labels replace those of the file.
    pub(super) fn edit_mark(&self, state: &FileState) -> Option<EditMark> {
        let journal = &state.draft.as_ref().filter(|_| !state.has_source_labels)?.journal;
        let sent =
            Attr::of_file(&Object { labels: journal.labels.clone(), ..Object::default() }, &self.options);
        let keeps_attributes =
            state.base().is_some_and(|base| Attr::of_file(base, &self.options).has_access_of(&sent));
        Some(EditMark { writer_id: self.writer_id(state.only_writer()), keeps_attributes })
    }

    /// A call by path has the handle 0.
    pub(super) fn writer_id(&self, handle: u64) -> Option<[u8; 16]> {
        (handle != 0).then(|| (self.first_writer_id ^ u128::from(handle)).to_le_bytes())
    }
}
