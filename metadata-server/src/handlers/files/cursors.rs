//! Cursors that can name a deleted file, which their caller may not know of. They are sealed with the key of the bucket, and open
//! only for the same prefix.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chunk_format::cursor::{open_cursor, seal_cursor};
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply::RELEASE_0_10;
use metadata_core::query::{self, Listing};

use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Plain cursors begin with a digit.
const SEALED: char = 's';

impl Session {
    pub(super) fn sealed_cursor(&self, listing: &Listing, cursor: &str) -> Result<String, DfsError> {
        let kek = self.kek(&listing.bucket)?;
        let sealed = seal_cursor(&kek, &listing.prefix, cursor, self.parts().keyring.entropy());
        Ok(format!("{SEALED}{}", URL_SAFE_NO_PAD.encode(sealed)))
    }

    /// What a cursor says, whether it is sealed or plain. A caller may make one up, because it cannot leave the prefix.
    pub(super) fn opened_cursor(&self, listing: &Listing, cursor: &str) -> Result<String, DfsError> {
        let Some(encoded) = cursor.strip_prefix(SEALED) else { return Ok(cursor.to_owned()) };
        let sealed = URL_SAFE_NO_PAD.decode(encoded).unwrap_or_default();
        open_cursor(&self.kek(&listing.bucket)?, &listing.prefix, &sealed).ok_or_else(|| {
            let message = "the cursor is not one of this bucket and prefix: begin again without it";
            DfsError::new(ErrorCode::InvalidArgument, message)
        })
    }

    /// The `next_cursor` of a page of a list that leaves out deleted files. A full page ends at its last entry, but a short one at
    /// any row. Below feature level 10 the next call can reach a member that opens no sealed cursor.
    pub(super) fn list_cursor(
        &self,
        view: &StateView,
        listing: &Listing,
        cursor: String,
        is_full: bool,
    ) -> Result<String, DfsError> {
        if cursor.is_empty()
            || is_full
            || query::cluster(view)?.map_or(0, |row| row.feature_level) < RELEASE_0_10
        {
            return Ok(cursor);
        }
        self.sealed_cursor(listing, &cursor)
    }
}
