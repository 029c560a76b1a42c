//! SetBucketAccess: changes one of the settings that say who else may do something in a bucket.

use dfs_proto::v1;
use dfs_proto::v1::{AccessSetting, ObjectOwnership};
use dfs_types::ErrorCode;

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::lists::{self, ListTarget};
use crate::authz::{EVERYONE, Rules, S3Action, Target, policies};
use crate::rights::Operation;
use crate::rules::features::RELEASE_0_13;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{access_lists, buckets};

pub(super) fn check(c: &v1::SetBucketAccess) -> Check {
    forms::bucket_name(&c.name)?;
    c.list.iter().try_for_each(lists::check)?;
    c.policy.iter().try_for_each(policies::check)?;
    match c.setting() {
        AccessSetting::List
        | AccessSetting::Policy
        | AccessSetting::PublicAccessBlock
        | AccessSetting::ObjectOwnership => Ok(()),
        AccessSetting::Unspecified | AccessSetting::PolicyStatus | AccessSetting::AnonymousPolicy => {
            Err(invalid("there is no such setting"))
        }
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetBucketAccess) -> OpResult {
    ctx.require(Operation::SetBucketAccess)?;
    let called = match (c.setting(), &c.policy) {
        (AccessSetting::Policy, Some(_)) => S3Action::PutBucketPolicy,
        (AccessSetting::Policy, None) => S3Action::DeleteBucketPolicy,
        (AccessSetting::PublicAccessBlock, _) => S3Action::PutBucketPublicAccessBlock,
        (AccessSetting::ObjectOwnership, _) => S3Action::PutBucketOwnershipControls,
        _ => S3Action::PutBucketAcl,
    };
    let (id, bucket) = buckets::by_name(ctx, &c.name, called)?;
    let before = access_lists::rules(ctx, &bucket)?;
    let mut rules = before.clone();
    match c.setting() {
        AccessSetting::Policy => {
            if let Some(policy) = &c.policy {
                check_policy(ctx, &rules, policy)?;
            }
            rules.policy = c.policy.clone();
        }
        AccessSetting::PublicAccessBlock => {
            // S3 shows the default of a new bucket as a block, and its owner replaces or deletes that. But an owner who blocks
            // anything does not mean to publish the files that have one.
            let block = c.block.unwrap_or_default();
            if !block.ignore_lists && ctx.feature_level()? >= RELEASE_0_13 {
                let were_ignored = Rules(before.clone()).ignores_public_acls(&bucket);
                let blocks_nothing = block == v1::PublicAccessBlock::default();
                access_lists::set_public_acls(
                    ctx,
                    id,
                    c.public_acls.unwrap_or(blocks_nothing || !were_ignored),
                )?;
            }
            rules.block = c.block;
        }
        AccessSetting::ObjectOwnership => {
            let is_open =
                rules.list.iter().flat_map(|list| &list.grants).any(|one| one.grantee != bucket.owner);
            if c.ownership() == ObjectOwnership::BucketOwnerEnforced && is_open {
                let message = "the access list of the bucket lets others in: set it to private first";
                return refuse(ErrorCode::FailedPrecondition, message);
            }
            rules.ownership = c.ownership().into();
        }
        _ => {
            let list_target =
                ListTarget { owner: &bucket.owner, bucket_owner: None, ownership: rules.ownership() };
            let list = match &c.list {
                Some(list) => lists::written(list, &list_target)?,
                None => lists::asked(ctx.facts(), &list_target)?,
            };
            if let Some(list) = &list {
                access_lists::check_grantees(ctx, Target::of(&bucket), &rules, list)?;
            }
            rules.list = list;
        }
    }
    if rules != before {
        access_lists::put(ctx, id, &rules)?;
        access_lists::forget_strangers(ctx, id)?;
    }
    Ok(v1::CommandResult { created_id: bucket.bucket_id, ..Default::default() })
}

/// Whether the bucket can have this policy now.
fn check_policy(ctx: &Ctx<'_>, rules: &v1::BucketAccessRow, policy: &v1::BucketPolicy) -> Result<(), Fault> {
    if rules.block.unwrap_or_default().refuse_policy && policy.statements.iter().any(policies::is_public) {
        let message =
            "the public access block of the bucket refuses policies that allow something to everybody";
        return refuse(ErrorCode::PermissionDenied, message);
    }
    let mut allowing = policy.statements.iter().filter(|one| !one.denies).flat_map(|one| &one.principals);
    if allowing.any(|id| id.as_ref() == EVERYONE.as_bytes()) {
        access_lists::strangers_may_come(ctx)?;
    }
    Ok(())
}
