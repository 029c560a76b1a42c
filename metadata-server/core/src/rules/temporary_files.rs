//! A program that saves by rename writes a temporary file first. Its content lives on under the new name, so the temporary name
//! needs no history: with versioning, that would count the content twice.

use dfs_proto::v1;
use dfs_types::FileId;

use super::locks;
use super::versions::drop_version;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows;
use crate::rows::versions::{Newest, Versions};

const MOST_VERSIONS: usize = 4;

/// Drops the file that a rename has just copied, if one open of the caller has made all its versions and only the current one has
/// content. The writer id proves that, because it is never shown. False: the file is no such one, and is left as it is.
pub(crate) fn drop_renamed(
    ctx: &mut Ctx<'_>,
    file: FileId,
    current: u64,
    edit: Option<&v1::EditFacts>,
) -> Result<bool, Fault> {
    let Some(writer_id) = edit.map(|edit| &edit.writer_id).filter(|id| !id.is_empty()) else {
        return Ok(false);
    };
    let versions = rows::scan::<Versions>(ctx.kv(), &file, None, MOST_VERSIONS + 1)?;
    let is_temporary = versions.len() <= MOST_VERSIONS
        && versions.iter().all(|((_, Newest(version)), row)| {
            row.writer_id == *writer_id
                && row.owner.as_ref() == ctx.caller.as_bytes()
                && !row.marker
                && (*version == current || row.size == 0)
                && !locks::holds(row, &ctx.clock)
        });
    if !is_temporary {
        return Ok(false);
    }
    // The current one last, which takes the name with it.
    for ((_, Newest(version)), _) in versions.iter().filter(|((_, Newest(version)), _)| *version != current) {
        drop_version(ctx, file, *version)?;
    }
    drop_version(ctx, file, current)?;
    Ok(true)
}
