//! Access lists of buckets and files: who may let whom in, and what follows from it. What a list means is in
//! `authz/lists.rs`.
//!
//! Those who manage a bucket can let anybody in. Those who only write there can name users. They can open a file to many only
//! where the bucket's own list is open to the same ones.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::{ListedRight, ObjectOwnership};
use dfs_types::limits::MAX_FILES_OF_STRANGERS;
use dfs_types::{BucketId, ErrorCode, PrincipalId};

use super::features::{RELEASE_0_5, RELEASE_0_7, RELEASE_0_12};
use crate::authz::lists::{self, ListTarget};
use crate::authz::{EVERYONE, Rules, S3Action, Target, Viewer, stands_for_many};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::bucket_access::{BucketAccess, FilesOfStrangers};
use crate::rows::buckets::Buckets;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::principals::Principals;
use crate::rules::feed;

/// The access lists, the policy and the limits that the bucket has now.
pub(crate) fn rules(ctx: &Ctx<'_>, bucket: &v1::BucketRow) -> Result<v1::BucketAccessRow, Fault> {
    Ok(Rules::of(ctx.kv(), bucket)?.map(|rules| rules.0).unwrap_or_default())
}

/// Writes them.
pub(crate) fn put(ctx: &mut Ctx<'_>, id: BucketId, rules: &v1::BucketAccessRow) -> Result<(), Fault> {
    let mut bucket = ctx.must_get::<Buckets>(&id)?;
    if !bucket.has_access_row {
        bucket.has_access_row = true;
        ctx.put::<Buckets>(&id, &bucket);
    }
    ctx.put::<BucketAccess>(&id, rules);
    feed::access_changed(ctx, id)?;
    Ok(())
}

/// Whether a bucket that is created now ignores public ACLs.
pub(crate) fn new_buckets_ignore_public(ctx: &Ctx<'_>) -> Result<bool, Fault> {
    let cluster = ctx.get::<ClusterMeta>(&Field)?.unwrap_or_default();
    Ok(cluster.feature_level >= super::features::RELEASE_0_13 && !cluster.allows_public_acls)
}

/// The setting is in the bucket's own row, so that most buckets still need no access row.
pub(crate) fn set_public_acls(ctx: &mut Ctx<'_>, id: BucketId, allowed: bool) -> Result<(), Fault> {
    let bucket = ctx.must_get::<Buckets>(&id)?;
    if bucket.ignores_public_acls == allowed {
        ctx.put::<Buckets>(&id, &v1::BucketRow { ignores_public_acls: !allowed, ..bucket });
        feed::access_changed(ctx, id)?;
    }
    Ok(())
}

/// Begins to count the files of strangers from 0 again, because the owner of the bucket has just changed who may write there.
pub(crate) fn forget_strangers(ctx: &mut Ctx<'_>, id: BucketId) -> Result<(), Fault> {
    if ctx.get::<FilesOfStrangers>(&id)?.is_some() {
        ctx.delete::<FilesOfStrangers>(&id);
    }
    Ok(())
}

/// The bucket gets another owner. The new one gets the rights that the access list gives to the old one.
pub(crate) fn change_owner(
    ctx: &mut Ctx<'_>,
    id: BucketId,
    bucket: &v1::BucketRow,
    to: &Bytes,
) -> Result<(), Fault> {
    let mut rules = rules(ctx, bucket)?;
    let Some(list) = &mut rules.list else { return Ok(()) };
    for grant in list.grants.iter_mut().filter(|grant| grant.grantee == bucket.owner) {
        grant.grantee = to.clone();
    }
    put(ctx, id, &rules)
}

pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, id: BucketId, bucket: &v1::BucketRow) -> Result<(), Fault> {
    if bucket.has_access_row {
        ctx.delete::<BucketAccess>(&id);
    }
    forget_strangers(ctx, id)
}

/// Gives a new bucket the access list and the ownership that the caller asks for. That of a managed user ignores public ACLs
/// instead, because its owner has not agreed to them.
pub(crate) fn for_new_bucket(ctx: &mut Ctx<'_>, id: BucketId, bucket: &v1::BucketRow) -> Result<(), Fault> {
    if ctx.viewer().is_some_and(Viewer::is_managed) {
        let block = Some(v1::PublicAccessBlock { ignore_lists: true, ..Default::default() });
        return put(ctx, id, &v1::BucketAccessRow { block, ..Default::default() });
    }
    let (facts, target) = (ctx.facts(), Target::of(bucket));
    if !facts.by_s3
        || ctx.feature_level()? < RELEASE_0_5
        || !heeds_headers(ctx, target, S3Action::PutBucketAcl)
    {
        return Ok(());
    }
    let ownership = lists::ownership_asked(facts)?;
    let list_target = ListTarget { owner: &bucket.owner, bucket_owner: None, ownership };
    let list = lists::asked(facts, &list_target)?;
    if list.is_none() && ownership == ObjectOwnership::Unspecified {
        return Ok(());
    }
    let rules = v1::BucketAccessRow { ownership: ownership.into(), ..Default::default() };
    list.iter().try_for_each(|list| check_grantees(ctx, target, &rules, list))?;
    put(ctx, id, &v1::BucketAccessRow { list, ..rules })
}

fn heeds_headers(ctx: &Ctx<'_>, target: Target<'_>, called: S3Action) -> bool {
    ctx.viewer().is_none_or(|viewer| viewer.heeds_acl_headers(target, called))
}

/// The access list that the caller asks for, for a file that is written now. None: only the bucket's own rules count.
pub(crate) fn asked(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    key: &str,
) -> Result<Option<v1::AccessList>, Fault> {
    let (facts, file) = (ctx.facts(), Target::file(bucket, key));
    // Only requests to S3 can ask for one.
    if !facts.by_s3 || ctx.feature_level()? < RELEASE_0_5 || !heeds_headers(ctx, file, S3Action::PutObjectAcl)
    {
        return Ok(None);
    }
    let rules = rules(ctx, bucket)?;
    let caller = ctx.caller;
    let list_target = ListTarget {
        owner: caller.as_bytes(),
        bucket_owner: Some(&bucket.owner),
        ownership: rules.ownership(),
    };
    let Some(mut list) = lists::asked(facts, &list_target)? else { return Ok(None) };
    if ctx.is_stranger() {
        // All strangers have one id, so the writer gets no rights. Otherwise every other stranger would have them too.
        list.grants.retain(|grant| grant.right() != ListedRight::All);
    }
    if !names_others(&list, caller.as_bytes(), bucket) && (!bucket.has_access_row || list.grants.is_empty()) {
        return Ok(None);
    }
    if !bucket.has_access_row && !ctx.manages_as(file, S3Action::PutObjectAcl)? {
        return refuse(ErrorCode::PermissionDenied, ONLY_MANAGERS);
    }
    check_grantees(ctx, file, &rules, &list)?;
    given(ctx, file, &list, caller.as_bytes())?;
    Ok(Some(list))
}

/// Whether the list of a file lets in anybody but its writer and the owner of the bucket.
fn names_others(list: &v1::AccessList, writer: &[u8], bucket: &v1::BucketRow) -> bool {
    list.grants.iter().any(|grant| grant.grantee != writer && grant.grantee != bucket.owner)
}

/// Refuses the list of a new or renamed file if it lets others in, and the policy forbids `s3:PutObjectAcl` for that name.
pub(crate) fn given(
    ctx: &Ctx<'_>,
    file: Target<'_>,
    list: &v1::AccessList,
    writer: &[u8],
) -> Result<(), Fault> {
    if names_others(list, writer, file.bucket) && ctx.feature_level()? >= RELEASE_0_7 {
        ctx.must_not_be_forbidden(file, S3Action::PutObjectAcl)?;
    }
    Ok(())
}

/// The access list of a file that was a multipart upload. The request that began the upload has named the list. It is checked
/// again, because the bucket may have been closed since then.
pub(crate) fn asked_before(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    upload: &v1::UploadRow,
) -> Result<Option<v1::AccessList>, Fault> {
    let Some(mut list) = upload.access_list.clone() else { return Ok(None) };
    let file = Target { goes_on: true, ..Target::file(bucket, &upload.key) };
    check_grantees(ctx, file, &rules(ctx, bucket)?, &list)?;
    given(ctx, file, &list, &upload.owner)?;
    // A manager may complete the upload of another user, whose entry must remain that of the writer.
    if list.owner.is_empty() && upload.owner != ctx.caller.to_vec() && ctx.feature_level()? >= RELEASE_0_12 {
        list.owner = upload.owner.clone();
    }
    Ok(Some(list))
}

const ONLY_MANAGERS: &str = "only those who manage the bucket can open files in it to others";

/// Refuses a list that the caller may not set for this bucket or file.
pub(crate) fn check_grantees(
    ctx: &Ctx<'_>,
    target: Target<'_>,
    rules: &v1::BucketAccessRow,
    list: &v1::AccessList,
) -> Result<(), Fault> {
    lists::check(list)?;
    let called = if target.key.is_empty() { S3Action::PutBucketAcl } else { S3Action::PutObjectAcl };
    let manages = ctx.manages_as(target, called)?;
    for grant in &list.grants {
        if !stands_for_many(&grant.grantee) {
            let user = ctx.get::<Principals>(&PrincipalId::from_slice(&grant.grantee)?)?;
            if user.is_none_or(|user| user.group) {
                return refuse(ErrorCode::InvalidArgument, "the access list names an id that no user has");
            }
            continue;
        }
        let mut open = rules.list.iter().flat_map(|list| &list.grants);
        if !manages && !open.any(|own| own.grantee == grant.grantee) {
            return refuse(ErrorCode::PermissionDenied, ONLY_MANAGERS);
        }
        if rules.block.unwrap_or_default().refuse_lists {
            let message = "the public access block of the bucket refuses access lists that let everybody or all users in";
            return refuse(ErrorCode::PermissionDenied, message);
        }
        if grant.grantee.as_ref() == EVERYONE.as_bytes() {
            strangers_may_come(ctx)?;
        }
    }
    Ok(())
}

/// Why nothing can be open to everybody while an administrator forbids that.
pub(crate) const NO_STRANGERS: &str =
    "an administrator has forbidden public buckets and files in this cluster";

/// Refused while an administrator forbids public buckets.
pub(crate) fn strangers_may_come(ctx: &Ctx<'_>) -> Result<(), Fault> {
    if ctx.get::<ClusterMeta>(&Field)?.is_some_and(|cluster| cluster.strangers_forbidden) {
        return refuse(ErrorCode::PermissionDenied, NO_STRANGERS);
    }
    Ok(())
}

/// Notes what follows from a file that is written with this list.
pub(crate) fn note(ctx: &mut Ctx<'_>, id: BucketId, list: Option<&v1::AccessList>) -> Result<(), Fault> {
    if ctx.is_stranger() {
        let mut count = ctx.get::<FilesOfStrangers>(&id)?.unwrap_or_default();
        if count.files >= MAX_FILES_OF_STRANGERS {
            let message = format!(
                "callers without a credential have put {MAX_FILES_OF_STRANGERS} files here, and no more are taken until the \
                 owner changes the access list or the policy of the bucket"
            );
            return refuse(ErrorCode::QuotaExceeded, message);
        }
        count.files += 1;
        ctx.put::<FilesOfStrangers>(&id, &count);
    }
    let Some(list) = list else { return Ok(()) };
    let bucket = ctx.must_get::<Buckets>(&id)?;
    let mut rules = rules(ctx, &bucket)?;
    let is_public = list.grants.iter().any(|grant| grant.grantee.as_ref() == EVERYONE.as_bytes());
    if !bucket.has_access_row || (is_public && !rules.public_files) {
        rules.public_files |= is_public;
        put(ctx, id, &rules)?;
    }
    Ok(())
}
