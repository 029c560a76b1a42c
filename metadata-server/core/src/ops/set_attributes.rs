//! SetAttributes: gives the current version of a name a root with another mode, owner or mtime. A version stands for content, so
//! its number, time, ETag, tags, ACL and publications stay, and no quota is touched.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{Check, invalid};
use crate::rules::versions::{check_version, file_of, head};
use crate::rules::{buckets, locks, opened_versions};

pub(super) fn check(c: &v1::SetAttributes) -> Check {
    opened_versions::check_root(c.root.as_ref().ok_or_else(|| invalid("the root is missing"))?)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetAttributes) -> OpResult {
    ctx.require(Operation::SetAttributes)?;
    let root = c.root.as_ref().expect("checked");
    let v1::OpenedVersion { bucket_id, key, .. } = root.of.as_ref().expect("checked");
    let (bucket_id, _) = buckets::for_key(ctx, bucket_id, key, S3Action::PutObject)?;
    let Some(mut head) = head(ctx, bucket_id, key)?.filter(|head| !head.deleted) else {
        return refuse(ErrorCode::NotFound, "there is no such file");
    };
    check_version(Some(&head), c.if_version)?;
    let name = (file_of(&head)?, Newest(head.version));
    let mut row = ctx.must_get::<Versions>(&name)?;
    if locks::holds(&row, &ctx.clock) {
        let message =
            "the version is locked, so its attributes stay: copy the file onto itself with the new ones";
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message)
            .with_reason("needs_new_version")
            .into());
    }
    row.sealed_root = root.sealed_root.clone();
    (row.attributes_position, head.attributes_position) = (ctx.position, ctx.position);
    ctx.put::<Versions>(&name, &row);
    ctx.put::<Heads>(&(bucket_id, Tail(key.clone())), &head);
    Ok(v1::CommandResult { file_id: head.file_id, version: head.version, ..Default::default() })
}
