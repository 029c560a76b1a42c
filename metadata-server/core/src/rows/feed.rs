//! The change feed of each bucket, and the notification rules that read it.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::codec::row;

row!(
    /// (bucket). It outlives its bucket until all entries are trimmed.
    Feeds: Feed, BucketId => v1::FeedRow);
row!(
    /// (bucket, position of the command).
    FeedEntries: FeedEntry, (BucketId, u64) => v1::FeedEntryRow);
row!(
    /// (bucket).
    Notifications: Notifications, BucketId => v1::NotificationsRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let (bucket, id) = (BucketId([1; 16]), "01".repeat(16));
        let feed = v1::FeedRow { start: 1, newest: 2, bytes: 3, access_changed: 4, trimmed: 5 };
        golden::<Feeds>(bucket, feed, &format!("d0{id}"), "0108011002180320042805");
        let changes = vec![v1::HeadChange { key: "a".into(), kind: 1, ..Default::default() }];
        let entry = v1::FeedEntryRow { changes, cause: 3, ..Default::default() };
        golden::<FeedEntries>((bucket, 5), entry, &format!("d1{id}0000000000000005"), "010a050a016110011003");
        let cursors = vec![v1::NotificationCursor { target: "a".into(), after: 7, ..Default::default() }];
        let row = v1::NotificationsRow { cursors, ..Default::default() };
        golden::<Notifications>(bucket, row, &format!("d2{id}"), "011a051201611807");
    }
}
