//! SetNotifications: replaces the notification rules of a bucket. A target that stays keeps its cursor, and a new one begins here.

use std::collections::BTreeSet;

use dfs_proto::v1;
use prost::Message as _;

use super::ctx::{Ctx, OpResult};
use crate::authz::BucketChange;
use crate::rights::Operation;
use crate::rows::feed::Notifications;
use crate::rules::buckets;
use crate::rules::features::RELEASE_0_10;
use crate::rules::forms::{self, Check, invalid};

const MAX_NOTIFICATION_RULES: usize = 32;
const MAX_NOTIFICATION_RULE_BYTES: usize = 8192;

pub(super) fn check(c: &v1::SetNotifications) -> Check {
    forms::bucket_name(&c.name)?;
    if c.rules.len() > MAX_NOTIFICATION_RULES || c.encoded_len() > MAX_NOTIFICATION_RULE_BYTES {
        return Err(invalid(format!(
            "a bucket has at most {MAX_NOTIFICATION_RULES} notification rules, of {MAX_NOTIFICATION_RULE_BYTES} bytes together"
        )));
    }
    let mut ids = BTreeSet::new();
    for rule in &c.rules {
        if rule.target.is_empty() || rule.events.is_empty() {
            return Err(invalid("a notification rule needs a target and an event"));
        }
        if !rule.id.is_empty() && !ids.insert(&rule.id) {
            return Err(invalid(format!("two notification rules have the id {:?}", rule.id)));
        }
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetNotifications) -> OpResult {
    ctx.require(Operation::SetNotifications)?;
    let (bucket, _) = buckets::to_change(ctx, &c.name, BucketChange::Notification)?;
    if c.rules.is_empty() {
        ctx.delete::<Notifications>(&bucket);
        return Ok(v1::CommandResult::default());
    }
    let old = ctx.get::<Notifications>(&bucket)?.unwrap_or_default();
    let cursor = |target: &String| v1::NotificationCursor {
        target: target.clone(),
        after: old.cursors.iter().find(|kept| kept.target == *target).map_or(ctx.position, |kept| kept.after),
        ..Default::default()
    };
    let targets: BTreeSet<_> = c.rules.iter().map(|rule| &rule.target).collect();
    let cursors = targets.into_iter().map(cursor).collect();
    // Tools write all rules back when they change one, and S3 adds an ARN on the way.
    let is_new = |rule: &v1::NotificationRule| {
        let same = |kept: &v1::NotificationRule| {
            *kept == v1::NotificationRule { arn: kept.arn.clone(), ..rule.clone() }
        };
        old.rules.iter().position(same).is_none_or(|index| old.since_level_10.get(index) == Some(&true))
    };
    let since_level_10 =
        if ctx.feature_level()? >= RELEASE_0_10 { c.rules.iter().map(is_new).collect() } else { Vec::new() };
    let author = ctx.caller.to_vec().into();
    let row = v1::NotificationsRow { rules: c.rules.clone(), author, cursors, since_level_10 };
    ctx.put::<Notifications>(&bucket, &row);
    Ok(v1::CommandResult::default())
}
