//! Cursors that can name a deleted file, which their caller may not know of. They are sealed with the key of the bucket, and open
//! only for the same prefix.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chunk_format::cursor::{open_cursor, seal_cursor};
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply::RELEASE_0_10;
use metadata_core::query::{self, Listing, RowBudget};

use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Plain cursors begin with a digit.
const SEALED: char = 's';
/// Begins what is sealed for a list of publications, so that it takes no cursor of another list for a key.
const PUBLICATIONS: char = 'p';

impl Session {
    /// For a page that leaves out deleted files.
    pub(crate) fn random_budget(&self) -> RowBudget {
        RowBudget::random(self.parts().keyring.entropy())
    }

    pub(crate) fn sealed_cursor(&self, listing: &Listing, cursor: &str) -> Result<String, DfsError> {
        self.sealed_for(&listing.bucket, &listing.prefix, cursor)
    }

    pub(crate) fn sealed_for(
        &self,
        bucket: &v1::BucketRow,
        prefix: &str,
        cursor: &str,
    ) -> Result<String, DfsError> {
        let kek = self.kek(bucket)?;
        let sealed = seal_cursor(&kek, prefix, cursor, self.parts().keyring.entropy());
        Ok(format!("{SEALED}{}", URL_SAFE_NO_PAD.encode(sealed)))
    }

    /// What a cursor says, whether it is sealed or plain. A caller may make one up, because it cannot leave the prefix.
    pub(crate) fn opened_cursor(&self, listing: &Listing, cursor: &str) -> Result<String, DfsError> {
        self.opened_for(&listing.bucket, &listing.prefix, cursor)
    }

    pub(crate) fn opened_for(
        &self,
        bucket: &v1::BucketRow,
        prefix: &str,
        cursor: &str,
    ) -> Result<String, DfsError> {
        let Some(encoded) = cursor.strip_prefix(SEALED) else { return Ok(cursor.to_owned()) };
        let sealed = URL_SAFE_NO_PAD.decode(encoded).unwrap_or_default();
        open_cursor(&self.kek(bucket)?, prefix, &sealed).ok_or_else(|| {
            let message = "the cursor is not one of this bucket and prefix: begin again without it";
            DfsError::new(ErrorCode::InvalidArgument, message)
        })
    }

    /// The `next_cursor` of a page of a list that leaves out deleted files.
    pub(super) fn list_cursor(
        &self,
        view: &StateView,
        listing: &Listing,
        cursor: String,
        is_full: bool,
    ) -> Result<String, DfsError> {
        if cursor.is_empty() || !needs_seal(view, is_full)? {
            return Ok(cursor);
        }
        self.sealed_cursor(listing, &cursor)
    }

    /// The same for the `next_page` of a list of publications.
    pub(crate) fn publications_cursor(
        &self,
        view: &StateView,
        listing: &Listing,
        page: String,
        is_full: bool,
    ) -> Result<String, DfsError> {
        if !needs_seal(view, is_full)? {
            return Ok(page);
        }
        self.sealed_cursor(listing, &format!("{PUBLICATIONS}{page}"))
    }

    /// None: it is not one of this list. A plain one begins with a key, and so with any letter, but only it has a NUL.
    pub(crate) fn opened_publications_cursor(
        &self,
        listing: &Listing,
        page: &str,
    ) -> Result<Option<String>, DfsError> {
        let plain = if page.starts_with(SEALED) && !page.contains('\0') {
            self.opened_cursor(listing, page)?.strip_prefix(PUBLICATIONS).map(str::to_owned)
        } else {
            Some(page.to_owned())
        };
        // A page of another list could begin before the names that this caller may see.
        Ok(plain.filter(|plain| plain.starts_with(listing.prefix.as_str())))
    }
}

/// A full page ends at its last entry, but a short one at any row. Below feature level 10 the next call can reach a member that
/// opens no sealed cursor.
fn needs_seal(view: &StateView, is_full: bool) -> Result<bool, DfsError> {
    Ok(!is_full && query::cluster(view)?.map_or(0, |row| row.feature_level) >= RELEASE_0_10)
}
