//! What a change of access would end.

use dfs_proto::v1;
use dfs_proto::v1::preview_change_request::Change;

use crate::{Client, Result};

impl Client {
    /// The share links and the Deny statements that this change would end. It changes nothing.
    ///
    /// # Errors
    /// Those that the change itself would get.
    pub async fn preview_change(&self, change: Change) -> Result<v1::ChangePreview> {
        self.ask(v1::PreviewChangeRequest { change: Some(change) }).await
    }
}
