//! Keeps a cluster that was emptied from emptying the other one in one pass.

use std::collections::HashMap;

use dfs_client::v1::FileInfo;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::CliError;

use super::files::CONCURRENT_FILES;
use super::target::Target;

const MIN_DELETES: u64 = 3;

/// Whether `lost` of `all` files are too many: over half and at least three, or all with nothing `added`.
pub(super) fn is_mass_delete(lost: u64, all: u64, added: u64) -> bool {
    lost > 0 && (lost >= all + added || (lost >= MIN_DELETES && lost * 2 > all))
}

/// Whether so many copies are to go that an estimate of `copies` is not enough.
pub(super) fn is_near_mass_delete(deletes: u64, copies: u64) -> bool {
    deletes * 4 > copies
}

/// How many of the files that are to go have a new name among `added`. A renamed folder is no loss.
pub(super) async fn count_renamed(
    gone: (Target<'_>, Vec<&FileInfo>),
    added: (Target<'_>, Vec<&FileInfo>),
) -> Result<u64, CliError> {
    if added.1.is_empty() {
        return Ok(0);
    }
    let (gone, added) = (count_contents(gone.0, gone.1).await?, count_contents(added.0, added.1).await?);
    Ok(gone.iter().map(|(content, count)| added.get(content).map_or(0, |new| *new.min(count))).sum())
}

/// Empty for a file without an id of its content, and for one that has changed since it was listed.
pub(super) async fn content_if_known(side: Target<'_>, file: &FileInfo) -> Result<Vec<u8>, CliError> {
    match side.content_id(file).await {
        Err(error) if error.exit == tool_kit::Exit::Unavailable => Err(error),
        found => Ok(found.unwrap_or_default()),
    }
}

async fn count_contents(side: Target<'_>, files: Vec<&FileInfo>) -> Result<HashMap<Vec<u8>, u64>, CliError> {
    let contents = stream::iter(files).map(|file| content_if_known(side, file));
    let mut contents = std::pin::pin!(contents.buffer_unordered(CONCURRENT_FILES));
    let mut counts = HashMap::new();
    while let Some(content) = contents.try_next().await? {
        if !content.is_empty() {
            *counts.entry(content).or_insert(0) += 1;
        }
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_or_over_half_are_too_many() {
        for (lost, all, too_many) in [
            (0, 0, false),
            (1, 1, true),
            (2, 2, true),
            (2, 3, false),
            (3, 5, true),
            (3, 6, false),
            (51, 100, true),
        ] {
            assert_eq!(is_mass_delete(lost, all, 0), too_many, "{lost} of {all}");
        }
        assert!(!is_mass_delete(1, 1, 1) && is_mass_delete(3, 3, 9));
    }
}
