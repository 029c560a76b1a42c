//! OpenImport: reserves an empty bucket for the caller's credential, which may then write versions with an origin
//! (`rules/imports.rs`). Repeating it changes nothing. Only `reopen` opens a finished one: a job that repeats itself with
//! `take_over` must not lock the users out.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::Action;
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::heads::Heads;
use crate::rows::{self, Tail};
use crate::rules::buckets;
use crate::rules::features::{RELEASE_0_10, RELEASE_0_13};
use crate::rules::forms::{self, Check};

const MAX_SOURCE_BYTES: usize = 1024;

pub(super) fn check(c: &v1::OpenImport) -> Check {
    forms::bucket_name(&c.name)?;
    forms::at_most(c.source.as_bytes(), MAX_SOURCE_BYTES, "source of the import")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::OpenImport) -> OpResult {
    ctx.require(Operation::OpenImport)?;
    let (id, mut bucket) = buckets::by_name(ctx, &c.name, Action::Manage)?;
    let credential_id = ctx.credential().unwrap_or_default().to_vec().into();
    let dropped_slashes = bucket.import.as_ref().is_some_and(|import| import.drops_slashes);
    // A key that begins with a slash would be out of reach for S3.
    let drops_slashes = dropped_slashes
        || (c.drops_slashes
            && ctx.feature_level()? >= RELEASE_0_13
            && rows::first::<Heads>(ctx.kv(), &(id, Tail("/".to_owned())))?.is_none());
    let opened_unix_ms = match &bucket.import {
        None if rows::first::<Heads>(ctx.kv(), &id)?.is_some() => {
            let message =
                format!("bucket {:?} has files, or keeps deleted ones: import into a new bucket", c.name);
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        None => ctx.unix_ms,
        Some(import) if import.finished && !(c.reopen && ctx.feature_level()? >= RELEASE_0_10) => {
            let message = format!(
                "the import into bucket {:?} is finished: from feature level {RELEASE_0_10} on, --reopen opens it again",
                c.name
            );
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        Some(import) if c.take_over => import.opened_unix_ms,
        Some(import) if import.source != c.source => {
            let message = format!(
                "bucket {:?} is being imported from {:?}: if only the address has changed, continue with --take-over",
                c.name, import.source
            );
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        Some(import) if import.finished => import.opened_unix_ms,
        Some(import) if import.credential_id != credential_id => {
            let message = format!(
                "the import into bucket {:?} belongs to another API key or session: continue with --take-over",
                c.name
            );
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        Some(import) if drops_slashes != dropped_slashes => import.opened_unix_ms,
        Some(_) => return Ok(v1::CommandResult::default()),
    };
    let source = c.source.clone();
    // It tells the importer which versions have been in their users' hands.
    let finished_unix_ms = bucket.import.as_ref().map_or(0, |import| import.finished_unix_ms);
    bucket.import = Some(v1::BucketImport {
        credential_id,
        source,
        opened_unix_ms,
        finished_unix_ms,
        finished: false,
        drops_slashes,
    });
    bucket.position = ctx.position;
    ctx.put::<Buckets>(&id, &bucket);
    Ok(v1::CommandResult::default())
}
