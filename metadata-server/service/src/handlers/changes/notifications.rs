//! The notification rules of a bucket, for those who manage it.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketName, DfsError, ErrorCode};
use metadata_core::authz::BucketChange;
use metadata_core::query;
use s3_protocol::notification::{check_event, without_repetitions};

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn get_notifications(
        &self,
        request: v1::GetNotificationsRequest,
    ) -> Result<v1::BucketNotifications, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let (view, changes) = (self.view().await?, &self.parts().changes);
        let bucket =
            query::managed_bucket(&view, self.viewer()?, name.as_str(), "s3:GetBucketNotification")?.id()?;
        let (rules, mut queues) = query::notifications(&view, bucket)?;
        for queue in &mut queues {
            queue.error =
                changes.delivery_errors().get(&(*bucket, queue.target.clone())).cloned().unwrap_or_default();
        }
        let targets = changes.targets.usable_by(&view, self.viewer()?)?;
        Ok(v1::BucketNotifications { rules, queues, targets, position: view.position().0 })
    }

    pub(crate) async fn set_notifications(
        &self,
        request: v1::SetNotificationsRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let (_, view) = self.bucket_to_change(&name, &[BucketChange::Notification]).await?;
        if !request.rules.is_empty() {
            // A credential that may manage and not list must not learn names this way.
            query::change_feed(&view, self.viewer()?, name.as_str(), "")?;
        }
        let usable = self.parts().changes.targets.usable_by(&view, self.viewer()?)?;
        let invalid = |why| DfsError::new(ErrorCode::InvalidArgument, why);
        for rule in &request.rules {
            if !usable.contains(&rule.target) {
                let target = &rule.target[..rule.target.floor_char_boundary(64)];
                return Err(invalid(format!(
                    "there is no notification target {target:?} for you (yours: {usable:?}): an operator adds one to the metadata \
                     servers' notification_targets_file"
                )));
            }
            rule.events.iter().try_for_each(|event| check_event(event)).map_err(invalid)?;
        }
        let rules = without_repetitions(request.rules);
        let kind = Kind::SetNotifications(v1::SetNotifications { name: name.to_string(), rules });
        Ok(v1::CommitPosition { position: self.propose(&request.mutation, kind).await?.position })
    }
}
