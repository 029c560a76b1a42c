//! SetFileAccess: changes the access list of one version of a file.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode, FileId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::lists::{self, ListTarget};
use crate::authz::{S3Action, Target, owner_of_file};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{self, Check};
use crate::rules::{access_lists, buckets};

pub(super) fn check(c: &v1::SetFileAccess) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::id(&c.file_id, "file id")?;
    forms::key(&c.key)?;
    c.list.iter().try_for_each(lists::check)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetFileAccess) -> OpResult {
    ctx.require(Operation::SetFileAccess)?;
    let missing = || refuse(ErrorCode::NotFound, "there is no such file or version");
    let (id, file_id) = (BucketId::from_slice(&c.bucket_id)?, FileId::from_slice(&c.file_id)?);
    let Some(bucket) = ctx.get::<Buckets>(&id)? else { return missing() };
    let here = |file: &v1::FileRow| !file.purged && file.bucket_id == c.bucket_id && file.key == c.key;
    if !ctx.get::<Files>(&file_id)?.is_some_and(|file| here(&file)) {
        return missing();
    }
    let key = (file_id, Newest(c.version));
    // A delete marker can be a version too, and nobody reads it.
    let version = ctx.get::<Versions>(&key)?.filter(|version| !version.marker);
    let Some(mut version) = version else { return missing() };
    let target = Target { version: Some(&version), ..Target::file(&bucket, &c.key) };
    if !buckets::may(ctx, target, S3Action::PutObjectAcl)? {
        return missing();
    }

    let rules = access_lists::rules(ctx, &bucket)?;
    // The file still belongs to the same user, whatever the new list says.
    let owner = owner_of_file(&bucket, &version).clone();
    let list_target =
        ListTarget { owner: &owner, bucket_owner: Some(&bucket.owner), ownership: rules.ownership() };
    let list = match &c.list {
        Some(list) => lists::written(list, &list_target)?,
        None => lists::asked(ctx.facts(), &list_target)?,
    };
    if let Some(list) = &list {
        access_lists::check_grantees(ctx, target, &rules, list)?;
        access_lists::note(ctx, id, Some(list))?;
    }
    version.access_list = list.map(|list| v1::AccessList { owner, ..list });
    ctx.put::<Versions>(&key, &version);
    Ok(v1::CommandResult { file_id: c.file_id.clone(), version: c.version, ..Default::default() })
}
