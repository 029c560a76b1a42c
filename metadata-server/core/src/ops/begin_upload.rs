//! BeginUpload: opens an upload, which then collects pages of chunks. A multipart upload collects parts first, each of
//! which is an upload of its own.

use dfs_proto::v1;
use dfs_types::limits::MAX_VERSION_BYTES;
use dfs_types::{DfsError, ErrorCode, UploadId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{S3Action, Target, realms};
use crate::rights::Operation;
use crate::rows::manifests::Manifests;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::parts::{Multiparts, listed_as};
use crate::rows::principals::Principals;
use crate::rows::uploads::{Uploads, UploadsByActivity};
use crate::rules::features::{RELEASE_0_2, RELEASE_0_4, RELEASE_0_11, RELEASE_0_13};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{access_lists, buckets, locks, tags, upload_links, uploads, usage, versions};

pub(super) fn check(c: &v1::BeginUpload) -> Check {
    forms::id(&c.upload_id, "upload id")?;
    forms::id(&c.bucket_id, "bucket id")?;
    forms::id(&c.file_id, "file id")?;
    forms::id(&c.realm_id, "realm id")?;
    forms::key(&c.key)?;
    forms::wrapped(&c.wrapped_version_key, "wrapped version key")?;
    forms::complete_policy(c.policy.as_ref())?;
    if c.size.unwrap_or(0).max(c.expected_size) > MAX_VERSION_BYTES {
        let message = format!("a file has at most {MAX_VERSION_BYTES} bytes");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    if !c.part_of.is_empty() {
        forms::id(&c.part_of, "id of the multipart upload")?;
    }
    if c.multipart {
        forms::root(&c.sealed_root)?;
        locks::check(c.lock.as_ref())?;
        tags::check(&c.sealed_tags)?;
        if !c.part_of.is_empty() {
            return Err(invalid("a part takes no parts"));
        }
    }
    match c.realm() {
        v1::RealmKind::Unspecified => Err(invalid("the realm is missing or unknown")),
        v1::RealmKind::None => forms::wrapped(&c.wrapped_realm_secret, "wrapped realm secret"),
        v1::RealmKind::Private | v1::RealmKind::Shared => Ok(()),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::BeginUpload) -> OpResult {
    ctx.require(Operation::InitUpload)?;
    let level = ctx.feature_level()?;
    let multipart = c.multipart && level >= RELEASE_0_4;
    let is_part = !c.part_of.is_empty() && level >= RELEASE_0_4;
    let (bucket_id, bucket) = if is_part {
        buckets::to_go_on(ctx, &c.bucket_id, &c.key)?
    } else {
        buckets::for_key(ctx, &c.bucket_id, &c.key, S3Action::PutObject)?
    };
    upload_links::check_begin(ctx, c)?;
    // A caller who asks for an access list that the file cannot have learns it before the content is sent.
    let access_list = if is_part { None } else { access_lists::asked(ctx, &bucket, &c.key)? };
    if is_part {
        check_whole(ctx, c)?
    } else {
        check_realm(ctx, c, &bucket)?
    }
    let id = UploadId::from_slice(&c.upload_id)?;
    if ctx.get::<Uploads>(&id)?.is_some() || ctx.get::<Manifests>(&id)?.is_some() {
        return refuse(ErrorCode::AlreadyExists, "the upload id is taken");
    }
    let active_ms = if multipart { uploads::NEVER_IDLE } else { ctx.clock.cluster_ms };
    let own_policy = c.own_policy && level >= RELEASE_0_2;
    let edit = c.edit && level >= RELEASE_0_11;
    let mut row =
        v1::UploadRow { active_ms, own_policy, edit, ..uploads::opened(c, ctx.caller, ctx.unix_ms) };
    if is_part {
        row.part_of = c.part_of.clone();
    }
    if multipart {
        row.multipart = true;
        row.sealed_root = c.sealed_root.clone();
        row.access_list = access_list;
        let file = Target::file(&bucket, &c.key);
        row.lock = locks::wanted(ctx, file, c.lock)?;
        row.sealed_tags = tags::given(ctx, file, &c.sealed_tags)?;
        row.begun_ms = versions::written_ms(ctx)?;
        ctx.put::<Multiparts>(&(bucket_id, listed_as(&c.key, id)), &());
        usage::begin_multipart(ctx, bucket_id, &mut row)?;
    } else {
        usage::begin_upload(ctx, bucket_id, &mut row, c.size.unwrap_or(c.expected_size))?;
    }
    ctx.put::<Uploads>(&id, &row);
    ctx.put::<UploadsByActivity>(&(active_ms, id), &());
    ctx.count().uploads += 1;
    Ok(v1::CommandResult {
        created_id: c.upload_id.clone(),
        file_id: c.file_id.clone(),
        ..Default::default()
    })
}

/// The chunks of a part become chunks of the whole, so the realm must be the same.
fn check_whole(ctx: &Ctx<'_>, c: &v1::BeginUpload) -> Result<(), Fault> {
    let (_, whole) = uploads::find(ctx, &c.part_of)?;
    if !whole.multipart || whole.state() != v1::UploadState::Open {
        return refuse(ErrorCode::UploadNotFound, "there is no such multipart upload");
    }
    let same = whole.bucket_id == c.bucket_id
        && whole.key == c.key
        && whole.realm == c.realm
        && whole.realm_id == c.realm_id;
    if same {
        Ok(())
    } else {
        refuse(ErrorCode::InvalidArgument, "a part has the name and the realm of the whole")
    }
}

/// The realm decides with whom chunks are shared, so it must be the right one for its kind.
fn check_realm(ctx: &Ctx<'_>, c: &v1::BeginUpload, bucket: &v1::BucketRow) -> Result<(), Fault> {
    let is_of_credential = |id| c.realm_id[..] == realms::of_credential(id).0[..];
    let right = match c.realm() {
        v1::RealmKind::None => c.realm_id == c.upload_id,
        v1::RealmKind::Shared => {
            ctx.get::<ClusterMeta>(&Field)?.is_some_and(|cluster| cluster.shared_realm_id == c.realm_id)
        }
        _ if ctx.credential().is_some_and(is_of_credential) => ctx.feature_level()? >= RELEASE_0_13,
        _ => {
            let owner = dfs_types::PrincipalId::from_slice(&bucket.owner)?;
            [ctx.caller, owner].iter().try_fold(false, |found, id| {
                Ok::<_, Fault>(found || ctx.get::<Principals>(id)?.is_some_and(|p| p.realm_id == c.realm_id))
            })?
        }
    };
    if right { Ok(()) } else { refuse(ErrorCode::InvalidArgument, "the realm is not the one its kind means") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, begin, bucket};

    #[test]
    fn only_into_buckets_one_sees_and_realms_that_are_ones_own() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let id = world.ok(ann, bucket("photos", 3, 0)).created_id;
        let begun = begin(&world, ann, &id, "a", 3);
        world.fails(bob, begin(&world, bob, &id, "a", 3), ErrorCode::BucketNotFound);
        world.fails(ann, begin(&world, bob, &id, "a", 3), ErrorCode::InvalidArgument);
        world.ok(ann, begun.clone());
        world.fails(ann, begun, ErrorCode::AlreadyExists);
        assert_eq!(world.counters().uploads, 1);
    }
}
