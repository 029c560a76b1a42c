//! PutUploadLink: makes a link whose visitors add files to a folder in which the caller may write. It ends as other links do.
//! What becomes of their files is in `rules/upload_links.rs`.

use dfs_proto::v1;
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::path::MAX_FILE_NAME_BYTES;

use super::ctx::{Ctx, OpResult};
use super::put_link;
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rules::buckets;
use crate::rules::forms::{Check, invalid};

const MAX_FOLDER_BYTES: usize = MAX_KEY_BYTES - MAX_FILE_NAME_BYTES;

pub(super) fn check(c: &v1::PutUploadLink) -> Check {
    let link = c.link.as_ref().ok_or_else(|| invalid("the link is missing"))?;
    put_link::check(link)?;
    if !link.file_id.is_empty() || link.max_uses != 0 {
        return Err(invalid("an upload link is for a folder, and has no limit of downloads"));
    }
    if link.key.len() > MAX_FOLDER_BYTES {
        return Err(invalid(format!(
            "the folder of an upload link has a key of at most {MAX_FOLDER_BYTES} bytes, so that every file name fits"
        )));
    }
    if c.limits.is_none_or(|limits| limits.max_bytes == 0 || limits.max_files == 0) {
        return Err(invalid("an upload link needs a limit of bytes and one of files, each at least 1"));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutUploadLink) -> OpResult {
    ctx.require(Operation::CreateUploadLink)?;
    let link = c.link.as_ref().expect("checked");
    buckets::for_key(ctx, &link.bucket_id, &link.key, S3Action::PutObject)?;
    let v1::UploadLimits { max_bytes, max_files } = c.limits.unwrap_or_default();
    put_link::create(ctx, link, Some(v1::LinkUploads { max_bytes, max_files, ..Default::default() }))
}
