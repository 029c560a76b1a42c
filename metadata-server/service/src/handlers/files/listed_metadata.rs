//! Lists that come with the metadata of their files. Each file is opened as by Stat, for callers who may read it.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::authz::{Action, Authorized};
use metadata_core::query::{self, Listing};

use crate::handlers::buckets::manage::list_limit;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Each can have 8 KiB of metadata, and tags.
const MOST_ENTRIES: usize = 100;

pub(super) fn page_limit(asked: u32, with_metadata: bool) -> Result<usize, DfsError> {
    list_limit(asked).map(|limit| if with_metadata { limit.min(MOST_ENTRIES) } else { limit })
}

impl Session {
    /// `of_versions`: the entries say which of them are current.
    pub(super) fn add_metadata(
        &self,
        view: &StateView,
        listing: &Authorized<Listing>,
        entries: &mut [v1::ListEntry],
        of_versions: bool,
    ) -> Result<(), DfsError> {
        let session = self.as_viewer(self.viewer()?.for_listed_metadata(listing)?);
        for entry in entries {
            let Some(v1::list_entry::Kind::File(listed)) = &mut entry.kind else { continue };
            let version = (of_versions && !listed.current).then_some(listed.version);
            match query::find_by_path(view, session.viewer()?, &listed.path.parse()?, version, Action::Read) {
                Ok(found) => {
                    let v1::FileInfo { content_type, user_metadata, tags, tags_hidden, .. } =
                        session.full_info(view, &found, 0)?;
                    (listed.content_type, listed.user_metadata, listed.tags) =
                        (content_type, user_metadata, tags);
                    listed.tags_hidden = tags_hidden;
                }
                Err(error) if error.code.is_not_found() || error.code == ErrorCode::PermissionDenied => {
                    listed.tags_hidden = !listed.deleted;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
