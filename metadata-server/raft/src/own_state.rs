//! How a server reads its own state for itself: while it starts, and in the tasks without which it ends.
//!
//! A call that cannot read the state answers with an error. A task has no caller, so its error would end the server. Each
//! further start would read the same place and end too, and no command would help. So what such a read gives is no
//! [`DfsError`], and `?` does not end a server with it. The server does without what it could not read, like one whose state
//! is still empty. If its database is damaged, `members/damage.rs` decides when it gives its data up. Until then the others
//! may need its vote.

use dfs_types::{DfsError, ErrorCode};

use super::consensus::Consensus;
use crate::kv::StateView;

/// Why a server could not read something in its own state. There is no way from this to a [`DfsError`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Unreadable(DfsError);

impl Consensus {
    /// What `read` finds in the state that this server has applied.
    ///
    /// # Errors
    /// If that place cannot be read. The caller goes on without it.
    pub fn own_state<T>(
        &self,
        read: impl FnOnce(&StateView) -> Result<T, DfsError>,
    ) -> Result<T, Unreadable> {
        self.local_view().and_then(|view| read(&view)).map_err(Unreadable)
    }

    /// The same, also if the state stands still and lacks the last changes. This is for what a server had better know as it was
    /// before than not at all.
    ///
    /// # Errors
    /// If that place cannot be read.
    pub fn own_old_state<T>(
        &self,
        read: impl FnOnce(&StateView) -> Result<T, DfsError>,
    ) -> Result<T, Unreadable> {
        let view = self.inner.local.state.view();
        let view = view.map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()));
        view.and_then(|view| read(&view)).map_err(Unreadable)
    }
}
