//! Tags of versions and buckets. They are sealed with the key of the bucket, because users can write anything into them. So
//! nothing in this crate can read them; `metadata-server/service/src/handlers/files/tags.rs` can.
//!
//! Tags are in the version's row, which they can lengthen by 16 KiB, so they are copied, kept and dropped with it. The sealed
//! root cannot hold them, because they change later. Policies and lifecycle rules thus need not open the root.

use bytes::Bytes;
use dfs_types::limits::MAX_SEALED_TAGS_BYTES;

use super::features;
use super::forms::{self, Check};
use crate::authz::{S3Action, Target};
use crate::ops::ctx::{Ctx, Fault};

/// Of a version. They may be missing.
pub(crate) fn check(sealed: &[u8]) -> Check {
    forms::at_most(sealed, MAX_SEALED_TAGS_BYTES, "sealed tags")
}

/// The tags that a command brings which is older than tags. A user who may write a file may give it tags, unless a policy
/// forbids that.
pub(crate) fn given(ctx: &Ctx<'_>, file: Target<'_>, sealed: &Bytes) -> Result<Bytes, Fault> {
    if !sealed.is_empty() {
        features::needs_0_5(ctx)?;
        ctx.must_not_be_forbidden(file, S3Action::PutObjectTagging)?;
    }
    Ok(sealed.clone())
}
