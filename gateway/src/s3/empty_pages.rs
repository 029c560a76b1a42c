//! Bounds the empty pages of a list that one request waits for.
//!
//! The cluster reads a bounded number of deleted names for each page, until its name index lets it skip them. It has that index
//! from feature level 12 on.

use dfs_client::{DfsError, ErrorCode};

/// Each stands for at least 5,000 deleted names. Together they take less than the minute that most clients wait.
const MOST_EMPTY_PAGES: usize = 2000;

#[derive(Default)]
pub struct EmptyPages(usize);

impl EmptyPages {
    /// Counts a page that has a cursor and no entry.
    ///
    /// # Errors
    /// `overloaded` when there were too many.
    pub fn count(&mut self) -> Result<(), DfsError> {
        self.0 += 1;
        if self.0 < MOST_EMPTY_PAGES {
            return Ok(());
        }
        let message = format!(
            "too many deleted names come before the next entry (limit {MOST_EMPTY_PAGES} pages): list a longer prefix, or have an \
             administrator raise the feature level to 12, at which lists skip deleted names"
        );
        Err(DfsError::new(ErrorCode::Overloaded, message))
    }
}
