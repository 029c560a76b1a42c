//! What emptying the trash spares.
//!
//! A rename can leave versions under the old name, below a moved marker. They belong to a file that lives on, so the trash does not
//! list that marker. If the name is used again and deleted, only the versions above the marker are trash.
//!
//! Nothing records where a moved file is now, so its earlier versions also stay once it is deleted. A purge of the old name takes them.

use dfs_proto::v1;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId};

use super::features::RELEASE_0_12;
use super::versioning::has_versions;
use super::versions::{self, drop_version, file_of};
use super::{locks, saves};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError, Tail};

/// How many versions one command drops, and one scan reads.
const MAX_VERSIONS: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

/// The outcome of [`find_moved_marker`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MovedMarkerSearch {
    /// Its version. 0: there is none.
    Found(u64),
    /// The search goes on below this version.
    Below(u64),
}

/// One bounded step of the search for the newest moved marker of a name, among its versions below `below`.
pub fn find_moved_marker(
    kv: &dyn KvRead,
    bucket: &v1::BucketRow,
    key: &str,
    below: u64,
) -> Result<MovedMarkerSearch, DfsError> {
    let name = (BucketId::from_slice(&bucket.bucket_id)?, Tail(key.to_owned()));
    let Some(head) = rows::get::<Heads>(kv, &name)? else { return Ok(MovedMarkerSearch::Found(0)) };
    if head.moved && head.version < below {
        return Ok(MovedMarkerSearch::Found(head.version));
    }
    let file_id = file_of(&head)?;
    let noted = rows::must_get::<Files>(kv, &file_id)?.moved_marker;
    if noted != 0 || !has_versions(bucket) {
        return Ok(MovedMarkerSearch::Found(noted));
    }
    // A marker that was replaced below feature level 12 is known only if it is a version.
    let page = rows::scan::<Versions>(kv, &file_id, Some(&(file_id, Newest(below))), MAX_VERSIONS)?;
    Ok(match (page.iter().find(|(_, row)| row.moved), page.get(MAX_VERSIONS - 1)) {
        (Some(((_, Newest(marker)), _)), _) => MovedMarkerSearch::Found(*marker),
        (None, Some(((_, Newest(last)), _))) => MovedMarkerSearch::Below(*last),
        (None, None) => MovedMarkerSearch::Found(0),
    })
}

/// This command replaces `old`. A moved marker is noted, because only versioning keeps it. That of a save is taken back instead,
/// because the new version continues the history.
pub(super) fn note_replaced(
    ctx: &mut Ctx<'_>,
    bucket: BucketId,
    file_id: FileId,
    old: &v1::HeadRow,
) -> Result<(), RowError> {
    if !old.moved || ctx.feature_level()? < RELEASE_0_12 {
        return Ok(());
    }
    let file = ctx.must_get::<Files>(&file_id)?;
    let is_written = versions::head(ctx, bucket, &file.key)?.is_some_and(|head| !head.deleted);
    if !is_written || !saves::has_backup(ctx, bucket, &file.key, old)? {
        ctx.put::<Files>(&file_id, &v1::FileRow { moved_marker: old.version, ..file });
    } else if old.marker {
        let marker = (file_id, Newest(old.version));
        let row = ctx.must_get::<Versions>(&marker)?;
        ctx.put::<Versions>(&marker, &v1::VersionRow { moved: false, ..row });
    }
    Ok(())
}

/// Drops the versions of a deleted file above `moved_marker`. Returns whether some are left for another command.
///
/// The delete marker stays, as a moved one. Without it, a past version could be current again.
pub(crate) fn purge_above(
    ctx: &mut Ctx<'_>,
    (bucket, key): (BucketId, &str),
    head: &v1::HeadRow,
    moved_marker: u64,
) -> Result<bool, Fault> {
    let file_id = file_of(head)?;
    let below_head = (file_id, Newest(head.version));
    let mut trash = rows::scan::<Versions>(ctx.kv(), &file_id, Some(&below_head), MAX_VERSIONS + 1)?;
    trash.retain(|((_, Newest(version)), _)| *version > moved_marker);
    if trash.iter().any(|(_, row)| locks::holds(row, &ctx.clock)) {
        return refuse(
            ErrorCode::PermissionDenied,
            "the file has a locked version, so it stays in the trash",
        );
    }
    for ((_, Newest(version)), _) in trash.iter().take(MAX_VERSIONS) {
        drop_version(ctx, file_id, *version)?;
    }
    let has_more = trash.len() > MAX_VERSIONS;
    if !has_more {
        versions::mark_as_moved(ctx, bucket, key)?;
    }
    Ok(has_more)
}
