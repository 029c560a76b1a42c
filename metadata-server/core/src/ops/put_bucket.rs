//! PutBucket: makes a bucket that belongs to the caller. A client of S3 can say at once who else may use it. The bucket of a managed
//! user belongs to the owner of the policy that allows it.

use dfs_proto::v1;
use dfs_types::limits::{DEFAULT_KEEP_MS, MAX_KEEP_MS};
use dfs_types::{BucketId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::BucketChange;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::buckets::{Buckets, BucketsByName};
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{access_lists, default_copies, features, feed, locks, principals, usage, versioning};

pub(super) fn check(c: &v1::PutBucket) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::bucket_name(&c.name)?;
    forms::complete_policy(c.policy.as_ref())?;
    forms::wrapped(&c.wrapped_kek, "wrapped bucket key")?;
    keep(c.keep_ms)?;
    known_versioning(c.versioning)?;
    known_compression(c.compression)?;
    locks::check_rule(c.object_lock.as_ref())?;
    match c.realm() {
        v1::RealmKind::Unspecified => Err(invalid("the realm is missing or unknown")),
        v1::RealmKind::Private | v1::RealmKind::Shared | v1::RealmKind::None => Ok(()),
    }
}

pub(super) fn keep(keep_ms: u64) -> Check {
    if keep_ms <= MAX_KEEP_MS { Ok(()) } else { Err(invalid("old versions cannot be kept that long")) }
}

/// A later release may have another kind.
pub(super) fn known_versioning(kind: i32) -> Check {
    v1::Versioning::try_from(kind).map(drop).map_err(|_| invalid("there is no such kind of versioning"))
}

pub(super) fn known_compression(codec: i32) -> Check {
    v1::Compression::try_from(codec).map(drop).map_err(|_| invalid("the compression is zstd or none"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutBucket) -> OpResult {
    ctx.require(Operation::CreateBucket)?;
    let owner = match ctx.viewer() {
        Some(viewer) => viewer.owner_of_new_bucket(&c.name, &settings(c))?,
        None => ctx.caller,
    };
    create(ctx, c, owner)
}

/// The IAM actions that would give a bucket what this one gets beyond the defaults.
fn settings(c: &v1::PutBucket) -> Vec<&'static str> {
    let is_usual = c.default_policy
        && c.keep_ms == DEFAULT_KEEP_MS
        && c.realm() == v1::RealmKind::Private
        && c.compression == 0;
    let changes = [
        (!is_usual).then_some(BucketChange::Native),
        (c.versioning() != v1::Versioning::Unspecified).then_some(BucketChange::Versioning),
        c.object_lock.map(|_| BucketChange::ObjectLock),
    ];
    changes.into_iter().flatten().map(BucketChange::iam_action).collect()
}

pub(super) fn create(ctx: &mut Ctx<'_>, c: &v1::PutBucket, owner: PrincipalId) -> OpResult {
    features::permit_policy(ctx, c.policy)?;
    let has_policies = ctx.feature_level()? >= features::RELEASE_0_12;
    if has_policies {
        let Some(user) = ctx.get::<Principals>(&owner)?.filter(|user| !user.removed) else {
            let message = "the owner of the policy that allows this was removed: an administrator must give it another one";
            return refuse(ErrorCode::FailedPrecondition, message);
        };
        principals::must_be_able_to_own(&user)?;
    }
    let id = BucketId::from_slice(&c.bucket_id)?;
    let name = Tail(c.name.clone());
    // All users share the names of buckets. So the error says that a name is taken, but not by whom.
    if ctx.get::<BucketsByName>(&name)?.is_some() {
        return refuse(ErrorCode::AlreadyExists, format!("the bucket name {:?} is taken", c.name));
    }
    if ctx.get::<Buckets>(&id)?.is_some() {
        return refuse(ErrorCode::AlreadyExists, "the bucket id is taken");
    }
    let default = if c.default_policy { default_copies::of_new_bucket(ctx)? } else { None };
    let mut row = v1::BucketRow {
        bucket_id: c.bucket_id.clone(),
        name: c.name.clone(),
        policy: default.map(|default| default.policy).or(c.policy),
        default_policy: default.is_some_and(|default| !default.is_chosen),
        keep_ms: c.keep_ms,
        realm: c.realm,
        compression: c.compression,
        owner: owner.to_vec().into(),
        created_unix_ms: ctx.unix_ms,
        wrapped_kek: c.wrapped_kek.clone(),
        kek_generation: c.kek_generation,
        position: ctx.position,
        ignores_public_acls: access_lists::new_buckets_ignore_public(ctx)?,
        created_position: if has_policies { ctx.position } else { 0 },
        ..Default::default()
    };
    versioning::set(ctx, id, &mut row, c.versioning())?;
    locks::set_rule(ctx, &mut row, c.object_lock)?;
    ctx.put::<Buckets>(&id, &row);
    feed::begin(ctx, id)?;
    ctx.put::<BucketsByName>(&name, &v1::IdRow { id: c.bucket_id.clone() });
    access_lists::for_new_bucket(ctx, id, &row)?;
    usage::count_bucket(ctx, id)?;
    ctx.count().buckets += 1;
    Ok(v1::CommandResult { created_id: c.bucket_id.clone(), ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket};

    #[test]
    fn names_are_unique_across_tenants() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        world.ok(ann, bucket("photos", 3, 0));
        world.fails(bob, bucket("photos", 3, 0), ErrorCode::AlreadyExists);
    }

    #[test]
    fn readonly_principals_change_nothing() {
        let mut world = World::new();
        let eve = world.principal("eve", v1::Role::Readonly);
        world.fails(eve, bucket("photos", 3, 0), ErrorCode::PermissionDenied);
    }

    #[test]
    fn bad_forms_are_refused_before_they_are_proposed() {
        let bad = |change: fn(&mut v1::PutBucket)| {
            let v1::command::Kind::PutBucket(mut c) = bucket("photos", 3, 0) else { unreachable!() };
            change(&mut c);
            check(&c).unwrap_err().code
        };
        assert_eq!(bad(|c| c.name = "Photos".into()), ErrorCode::InvalidName);
        assert_eq!(bad(|c| c.policy = None), ErrorCode::InvalidArgument);
        assert_eq!(
            bad(|c| c.policy = Some(v1::Policy { target: 2, min_ack: 3, ..Default::default() })),
            ErrorCode::InvalidArgument
        );
        assert_eq!(
            bad(|c| c.policy = Some(v1::Policy { target: 17, min_ack: 3, ..Default::default() })),
            ErrorCode::InvalidArgument
        );
        assert_eq!(bad(|c| c.bucket_id = vec![1; 15].into()), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.wrapped_kek = vec![1; 300].into()), ErrorCode::LimitExceeded);
        assert_eq!(bad(|c| c.keep_ms = u64::MAX), ErrorCode::InvalidArgument);
        assert_eq!(bad(|c| c.realm = 0), ErrorCode::InvalidArgument);
    }
}
