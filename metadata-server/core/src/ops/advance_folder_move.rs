//! AdvanceFolderMove: the next page of a move, with the rights that its caller has now.
//!
//! The first pages only check: that the target is empty, that the caller may move each file, and that the quota has room. So a move
//! that cannot succeed mostly changes nothing. If a page is refused, the leader ends the move (`stop_folder_move.rs`).

use dfs_proto::v1;
use dfs_proto::v1::MovePhase;
use dfs_types::limits::{MAX_KEY_BYTES, MAX_RENAMED_FILES, MAX_RENAMED_KEY_BYTES};
use dfs_types::{BucketId, DfsError, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::rename_file::{self, compares_tags};
use super::rename_prefix::{self, of_file};
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rows::folder_moves::FolderMoves;
use crate::rules::folder_moves::{self, LivePage, live_page};
use crate::rules::forms::{self, Check};
use crate::rules::moved_grants::GrantChanges;
use crate::rules::{access_lists, buckets, folder_shares, usage, versioning};

/// So that the longest old and new keys fit into one entry of the change feed.
const FILES_PER_PAGE: usize = MAX_RENAMED_KEY_BYTES / (2 * MAX_KEY_BYTES);

/// A move, and where it stands.
struct Move<'a> {
    bucket_id: BucketId,
    bucket: &'a v1::BucketRow,
    /// Its two folders.
    rename: v1::RenamePrefix,
    row: v1::FolderMoveRow,
}

pub(super) fn check(c: &v1::AdvanceFolderMove) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::at_most(c.compared_key.as_bytes(), MAX_KEY_BYTES, "key")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AdvanceFolderMove) -> OpResult {
    ctx.require(Operation::MoveFolder)?;
    let key = (BucketId::from_slice(&c.bucket_id)?, c.move_id);
    let is_own = |row: &v1::FolderMoveRow| row.principal_id.as_ref() == ctx.caller.as_bytes();
    let Some(row) =
        ctx.get::<FolderMoves>(&key)?.filter(|row| is_own(row) && row.phase() != MovePhase::Ended)
    else {
        return Ok(v1::CommandResult::default());
    };
    // Errors name its files.
    let (bucket_id, bucket) = buckets::for_key(ctx, &c.bucket_id, &row.from, S3Action::ListBucket)?;
    let rename = v1::RenamePrefix {
        bucket_id: c.bucket_id.clone(),
        from: row.from.clone(),
        to: row.to.clone(),
        replace_empty: row.replace_empty,
        keep_links: row.keep_links,
        keep_shares: row.keep_shares,
    };
    let mut step = Move { bucket_id, bucket: &bucket, rename, row };
    match step.row.phase() {
        MovePhase::CheckingTarget => step.check_target(ctx)?,
        MovePhase::CheckingSource => step.check_source(ctx)?,
        _ => step.move_files(ctx, &c.compared_key)?,
    }
    match step.row.phase() {
        MovePhase::Ended => folder_moves::end(ctx, &key, step.row, None)?,
        _ => ctx.put::<FolderMoves>(&key, &step.row),
    }
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

impl Move<'_> {
    fn page(&self, ctx: &Ctx<'_>, folder: &str, most: usize) -> Result<LivePage, Fault> {
        Ok(live_page(ctx.kv(), self.bucket_id, folder, &self.row.cursor, most)?)
    }

    fn go_on(&mut self, cursor: Option<String>, next: MovePhase) {
        if cursor.is_none() {
            self.row.set_phase(next);
        }
        self.row.cursor = cursor.unwrap_or_default();
    }

    fn no_file<T>(&self) -> Result<T, Fault> {
        refuse(ErrorCode::NotFound, format!("there is no file in {:?}", self.row.from))
    }

    fn check_target(&mut self, ctx: &Ctx<'_>) -> Result<(), Fault> {
        let page = self.page(ctx, &self.row.to, 2)?;
        rename_prefix::refuse_existing(&self.rename, &page.files)?;
        self.go_on(page.cursor, MovePhase::CheckingSource);
        Ok(())
    }

    fn check_source(&mut self, ctx: &mut Ctx<'_>) -> Result<(), Fault> {
        let page = self.page(ctx, &self.row.from, MAX_RENAMED_FILES)?;
        let by_tags = self.compares_tags(ctx)?;
        for (key, head) in page.files {
            let one = rename_prefix::rename_of(&self.rename, key);
            self.check_file(ctx, &one, by_tags).map_err(|fault| of_file(fault, &one.from))?;
            self.row.total_files += 1;
            self.row.total_bytes = self.row.total_bytes.saturating_add(head.size);
        }
        if page.cursor.is_none() && self.row.total_files == 0 {
            return self.no_file();
        }
        if versioning::gives_ids(self.bucket) {
            // The old name keeps its version, and gets a delete marker.
            let more = v1::Amount { bytes: self.row.total_bytes, files: 2 * self.row.total_files };
            usage::expect_stored(ctx, self.bucket_id, more).map_err(|fault| match fault {
                Fault::Refused(error) => {
                    DfsError::context(error, "with versioning, renamed files count twice").into()
                }
                fatal => fatal,
            })?;
        }
        self.go_on(page.cursor, MovePhase::Moving);
        Ok(())
    }

    fn compares_tags(&self, ctx: &Ctx<'_>) -> Result<bool, Fault> {
        Ok(access_lists::rules(ctx, self.bucket)?.policy.as_ref().is_some_and(compares_tags))
    }

    /// The right to read can depend on tags, which the leader compares only for the file that moves next.
    fn check_file(&self, ctx: &Ctx<'_>, one: &v1::RenameFile, by_tags: bool) -> Result<(), Fault> {
        forms::key(&one.to)?;
        if !by_tags {
            return rename_file::authorized(ctx, one).map(drop);
        }
        buckets::for_key(ctx, &one.bucket_id, &one.from, S3Action::DeleteObject).map(drop)
    }

    fn move_files(&mut self, ctx: &mut Ctx<'_>, compared_key: &str) -> Result<(), Fault> {
        if self.row.files > 2 * self.row.total_files + MAX_RENAMED_FILES as u64 {
            let message = "files are written to the folder faster than they move: stop their writers";
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        let is_alone = rename_prefix::obstacle(ctx, &self.rename, self.bucket_id, self.bucket)?.is_some();
        let page = self.page(ctx, &self.row.from, if is_alone { 1 } else { FILES_PER_PAGE })?;
        let last = page.files.last().map(|(key, _)| key.clone());
        if self.compares_tags(ctx)? && last.as_ref().is_some_and(|key| key != compared_key) {
            // Another file has come before the one that the leader has looked at.
            return Ok(());
        }
        if last.is_none() && page.cursor.is_none() && self.row.files == 0 {
            return self.no_file();
        }
        let reached = page.cursor.as_ref().map(|_| last.as_deref().unwrap_or(&self.row.last_moved));
        let grants = GrantChanges::of_page(ctx, (self.bucket_id, self.bucket), &self.row, reached)?;
        let rename = |(key, _): (String, v1::HeadRow)| {
            // Only the target's own marker may be replaced, and the fence has kept that empty.
            let if_to_version = (key != self.row.from).then_some(0);
            v1::RenameFile { if_to_version, ..rename_prefix::rename_of(&self.rename, key) }
        };
        let renames: Vec<_> = page.files.into_iter().map(rename).collect();
        rename_prefix::rename_all(ctx, &renames)?;
        let folders = (self.row.from.as_str(), self.row.to.as_str());
        if self.bucket.has_bound_shares {
            folder_shares::move_links(
                ctx,
                (self.bucket_id, self.bucket),
                folders,
                self.row.keep_links,
                reached,
            )?;
        }
        grants.write(ctx)?;
        if self.row.files == 0 && !renames.is_empty() {
            folder_shares::note(ctx, self.bucket_id, folders.0, folders.1)?;
        }
        self.row.files += renames.len() as u64;
        if let Some(last) = last {
            self.row.last_moved = last;
        }
        self.go_on(page.cursor, MovePhase::Ended);
        Ok(())
    }
}
