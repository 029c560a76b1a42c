//! What a file has beside its content: the type of a new one, and what an edit keeps.

use std::time::Duration;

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
}

impl FileSystem {
    /// For the commit of the draft. None: its labels replace those of the file.
    pub(super) fn edit_mark(&self, state: &FileState) -> Option<EditMark> {
        // A free name has no labels to keep.
        let journal = &state.draft.as_ref()?.journal;
        if state.has_source_labels && journal.if_version != 0 {
            return None;
        }
        // After a commit with an unknown outcome, a file with this seed's serial may exist under another name.
        let seed = state.seed.filter(|_| journal.if_version == 0 && !state.is_in_doubt);
        let sent =
            Attr::of_file(&Object { labels: journal.labels.clone(), ..Object::default() }, &self.options);
        let keeps_attributes =
            state.base().is_some_and(|base| Attr::of_file(base, &self.options).has_access_of(&sent));
        Some(EditMark { writer_id: self.writer_id(state.only_writer()), keeps_attributes, seed })
    }

    /// A call by path has the handle 0.
    pub(super) fn writer_id(&self, handle: u64) -> Option<[u8; 16]> {
        (handle != 0).then(|| (self.first_writer_id ^ u128::from(handle)).to_le_bytes())
    }
}
