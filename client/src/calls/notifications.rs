//! Calls about bucket notifications: which changes go to which webhook.

use dfs_proto::v1;

use crate::{Client, Result};

impl Client {
    /// The notification rules of a bucket, their backlog, and the targets that the caller may use. For those who manage it.
    pub async fn notifications(&self, bucket: &str) -> Result<v1::BucketNotifications> {
        self.ask(v1::GetNotificationsRequest { bucket: bucket.to_owned() }).await
    }

    /// Replaces the notification rules of a bucket. They hold while the caller may list it.
    ///
    /// # Errors
    /// `invalid_argument` for an unknown event, or a target that the caller may not use.
    pub async fn set_notifications(
        &self,
        bucket: &str,
        rules: &[v1::NotificationRule],
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetNotificationsRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
            rules: rules.to_vec(),
        };
        self.change(build).await
    }
}
