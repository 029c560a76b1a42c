//! Which file a version belongs to (`dfs_proto::serials`). Recorded from feature level 12 on.
//!
//! New content begins a file, and so does a version that is current again: the file that it belonged to may live on under another
//! name. An edit continues the file that it replaces, and a rename the one that it moves. So no two live files have one serial,
//! unless a writer uses a seed twice. A delete marker has the serial of what it covers.

use dfs_proto::{serials, v1};
use dfs_types::FileId;

use super::features::RELEASE_0_12;
use crate::ops::ctx::Ctx;
use crate::rows::RowError;

/// How a version comes to a name.
#[derive(Clone, Copy, Default)]
pub(crate) struct Arrival<'a> {
    /// The head of the name so far.
    pub replaced: Option<&'a v1::HeadRow>,
    /// The head of the old name, if this is a rename.
    pub renamed: Option<&'a v1::HeadRow>,
    pub edit: Option<&'a v1::EditFacts>,
}

pub(crate) fn are_recorded(ctx: &Ctx<'_>) -> Result<bool, RowError> {
    Ok(ctx.feature_level()? >= RELEASE_0_12)
}

/// Gives `row` its serial, whichever it had. The caller writes the row and the head.
pub(crate) fn assign(
    ctx: &Ctx<'_>,
    file_id: FileId,
    Arrival { replaced, renamed, edit }: Arrival<'_>,
    row: &mut v1::VersionRow,
) -> Result<(), RowError> {
    if !are_recorded(ctx)? {
        return Ok(());
    }
    let replaced = replaced.filter(|head| !head.deleted);
    let seeded = edit.map(|edit| edit.serial).filter(|serial| *serial != 0);
    let continued = match (seeded, edit) {
        (Some(serial), _) => replaced.into_iter().chain(renamed).find(|head| head.serial() == serial),
        (None, Some(_)) => renamed.or(replaced),
        (None, _) => renamed,
    };
    let new = || seeded.unwrap_or_else(|| serials::of_birth(file_id.as_bytes(), ctx.position, ctx.unix_ms));
    (row.serial, row.born_unix_ms) =
        continued.map_or_else(|| (new(), ctx.unix_ms), |head| (head.serial(), head.born_unix_ms()));
    Ok(())
}
