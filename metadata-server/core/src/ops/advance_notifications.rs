//! AdvanceNotifications: notes how far targets have taken the feeds of buckets. A cursor never moves back.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::feed::Notifications;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::AdvanceNotifications) -> Check {
    forms::batch(c.cursors.len(), "cursors")?;
    c.cursors.iter().try_for_each(|cursor| forms::id(&cursor.bucket_id, "bucket id"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AdvanceNotifications) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut count = 0;
    for new in &c.cursors {
        let bucket = BucketId::from_slice(&new.bucket_id)?;
        let Some(mut row) = ctx.get::<Notifications>(&bucket)? else { continue };
        if let Some(old) =
            row.cursors.iter_mut().find(|old| old.target == new.target && old.after < new.after)
        {
            old.after = new.after;
            ctx.put::<Notifications>(&bucket, &row);
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
