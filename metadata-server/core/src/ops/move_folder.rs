//! MoveFolder: begins the rename of a folder of any size. It only stores the intent, with the caller's credential, and raises the fence
//! (`rules/folder_moves.rs`). The leader then proposes `advance_folder_move.rs` until the move has ended.

use dfs_proto::v1;
use dfs_proto::v1::MovePhase;
use dfs_types::limits::MAX_RENAMED_FILES;

use super::ctx::{Ctx, OpResult};
use super::rename_prefix;
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rows::shares::SharedFolders;
use crate::rows::{self, Tail};
use crate::rules::forms::Check;
use crate::rules::{buckets, folder_moves};

fn as_rename(c: &v1::MoveFolder) -> v1::RenamePrefix {
    let v1::MoveFolder { bucket_id, from, to, replace_empty, keep_links, keep_shares } = c.clone();
    v1::RenamePrefix { bucket_id, from, to, replace_empty, keep_links, keep_shares }
}

pub(super) fn check(c: &v1::MoveFolder) -> Check {
    rename_prefix::check(&as_rename(c))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::MoveFolder) -> OpResult {
    ctx.require(Operation::MoveFolder)?;
    // The result tells what both folders hold, and the fence stops writes to the target.
    buckets::for_key(ctx, &c.bucket_id, &c.from, S3Action::ListBucket)?;
    buckets::for_key(ctx, &c.bucket_id, &c.to, S3Action::ListBucket)?;
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &c.to, S3Action::PutObject)?;

    let rename = as_rename(c);
    let targets = folder_moves::live_page(ctx.kv(), bucket_id, &c.to, "", 2)?.files;
    rename_prefix::refuse_existing(&rename, &targets)?;
    let sources = folder_moves::live_page(ctx.kv(), bucket_id, &c.from, "", MAX_RENAMED_FILES)?;
    let entered = rename_prefix::Entered {
        sources: &sources.files,
        has_more: sources.cursor.is_some(),
        has_marker: !targets.is_empty(),
    };
    rename_prefix::refuse_left_grants(ctx, &rename, bucket_id, &bucket, &entered, &mut 0)?;

    let facts = v1::RequestFacts { compared_tags: Vec::new(), source: None, ..ctx.facts().clone() };
    let row = v1::FolderMoveRow {
        from: c.from.clone(),
        to: c.to.clone(),
        replace_empty: c.replace_empty,
        keep_links: c.keep_links,
        keep_shares: c.keep_shares,
        enters_shares: rows::first::<SharedFolders>(ctx.kv(), &(bucket_id, Tail(c.to.clone())))?.is_some(),
        principal_id: ctx.caller.to_vec().into(),
        credential_id: ctx.credential().unwrap_or_default().to_vec().into(),
        facts: Some(facts),
        phase: MovePhase::CheckingTarget.into(),
        ..Default::default()
    };
    folder_moves::begin(ctx, bucket_id, &row)?;
    Ok(v1::CommandResult::default())
}
