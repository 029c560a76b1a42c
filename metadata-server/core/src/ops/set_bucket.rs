//! SetBucket: changes the policy, the keep time, the versioning, the object lock or the compression of a bucket, or whether it
//! publishes all files that it gets. From feature level 2 on a policy also holds for files that are stored already. They get it in
//! the background (`ops/convert_versions.rs`).

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::put_bucket;
use crate::authz::{BucketChange, S3Action, Target};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::conversions::Conversions;
use crate::rows::principals::Principals;
use crate::rules::features::{self, RELEASE_0_2, RELEASE_0_3};
use crate::rules::forms::{self, Check};
use crate::rules::{access_lists, buckets, feed, locks, principals, publishing, usage, versioning};

pub(super) fn check(c: &v1::SetBucket) -> Check {
    forms::bucket_name(&c.name)?;
    if c.policy.is_some() {
        forms::complete_policy(c.policy.as_ref())?;
    }
    if !c.owner.is_empty() {
        forms::id(&c.owner, "new owner")?;
    }
    put_bucket::known_versioning(c.versioning)?;
    put_bucket::known_compression(c.compression.unwrap_or(0))?;
    if let Some(profile) = c.publish.filter(|profile| *profile != 0) {
        publishing::check_profile(profile)?;
    }
    locks::check_rule(c.object_lock.as_ref())?;
    put_bucket::keep(c.keep_ms.unwrap_or(0))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetBucket) -> OpResult {
    ctx.require(Operation::SetBucket)?;
    let is_native = c.policy.is_some()
        || c.keep_ms.is_some()
        || !c.owner.is_empty()
        || c.publish.is_some()
        || c.compression.is_some();
    let changes = [
        is_native.then_some(BucketChange::Native),
        (c.versioning() != v1::Versioning::Unspecified).then_some(BucketChange::Versioning),
        c.object_lock.map(|_| BucketChange::ObjectLock),
        c.bucket_key.map(|_| BucketChange::Encryption),
    ];
    let mut changes = changes.into_iter().flatten();
    let (id, mut bucket) = buckets::to_change(ctx, &c.name, changes.next().unwrap_or(BucketChange::Native))?;
    for change in changes {
        buckets::to_change(ctx, &c.name, change)?;
    }
    if c.versioning() != v1::Versioning::Unspecified {
        ctx.must_not_be_forbidden(Target::of(&bucket), S3Action::PutBucketVersioning)?;
    }
    if c.object_lock.is_some() {
        ctx.must_not_be_forbidden(Target::of(&bucket), S3Action::PutBucketObjectLockConfiguration)?;
    }
    if let Some(policy) = c.policy {
        features::permit_policy(ctx, c.policy)?;
        bucket.policy = Some(policy);
        bucket.default_policy = false;
        if ctx.feature_level()? >= RELEASE_0_2 {
            let position = ctx.position;
            ctx.put::<Conversions>(&id, &v1::ConversionRow { position, ..Default::default() });
        }
    }
    if let Some(keep_ms) = c.keep_ms {
        bucket.keep_ms = keep_ms;
    }
    if let Some(compression) = c.compression {
        bucket.compression = compression;
    }
    bucket.bucket_key = c.bucket_key.unwrap_or(bucket.bucket_key);
    if !c.owner.is_empty() && ctx.feature_level()? >= RELEASE_0_3 {
        change_owner(ctx, id, &mut bucket, &c.owner)?;
        feed::access_changed(ctx, id)?;
    }
    versioning::set(ctx, id, &mut bucket, c.versioning())?;
    locks::set_rule(ctx, &mut bucket, c.object_lock)?;
    if let Some(profile) = c.publish {
        features::needs_0_6(ctx)?;
        if profile != 0 {
            publishing::may_open(ctx, &bucket)?;
        }
        bucket.publish = profile;
    }
    bucket.position = ctx.position;
    ctx.put::<Buckets>(&id, &bucket);
    Ok(v1::CommandResult { created_id: bucket.bucket_id, ..Default::default() })
}

/// Only an administrator may do this, because the new owner answers for what is stored.
fn change_owner(
    ctx: &mut Ctx<'_>,
    id: BucketId,
    bucket: &mut v1::BucketRow,
    owner: &Bytes,
) -> Result<(), Fault> {
    ctx.require(Operation::SetPrincipal)?;
    let to = PrincipalId::from_slice(owner)?;
    let Some(user) = ctx.get::<Principals>(&to)?.filter(|user| !user.removed && !user.group) else {
        return refuse(ErrorCode::PrincipalNotFound, "the new owner is not a user of this cluster");
    };
    principals::must_be_able_to_own(&user)?;
    usage::change_owner(ctx, id, PrincipalId::from_slice(&bucket.owner)?, to)?;
    access_lists::change_owner(ctx, id, bucket, owner)?;
    bucket.owner = owner.clone();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket};

    #[test]
    fn owners_and_admins_may_others_do_not_see_it() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        world.ok(ann, bucket("photos", 3, 0));
        let set = |keep| {
            let c = v1::SetBucket { name: "photos".into(), keep_ms: Some(keep), ..Default::default() };
            v1::command::Kind::SetBucket(c)
        };
        world.ok(ann, set(5));
        world.fails(bob, set(6), ErrorCode::BucketNotFound);
        let admin = world.admin;
        world.ok(admin, set(7));
        assert_eq!(world.bucket("photos").keep_ms, 7);
    }
}
