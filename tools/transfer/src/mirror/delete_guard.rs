//! Keeps a cluster that was emptied from emptying the other one.

use std::collections::HashMap;

use dfs_client::v1::FileInfo;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::CliError;

use super::files::{CONCURRENT_FILES, Side};

/// Deletes count together until none has come for so long.
const QUIET_MS: u64 = 60_000;
const MIN_DELETES: u64 = 3;

/// Whether `lost` of `all` files are too many: over half and at least three, or all of them with nothing `added`.
pub(super) fn is_mass_delete(lost: u64, all: u64, added: u64) -> bool {
    lost > 0 && (lost >= all + added || (lost >= MIN_DELETES && lost * 2 > all))
}

/// What earlier passes have deleted, less what they have added. So a slow `rm -r` does not get through in slices.
#[derive(Default)]
pub(super) struct RecentDeletes {
    files: u64,
    last_ms: u64,
}

impl RecentDeletes {
    pub fn files(&self) -> u64 {
        self.files
    }

    pub fn record(&mut self, deleted: u64, added: u64, now_ms: u64) {
        self.files = (self.files + deleted).saturating_sub(added);
        if deleted > 0 {
            self.last_ms = now_ms;
        } else if now_ms.saturating_sub(self.last_ms) >= QUIET_MS {
            self.files = 0;
        }
    }
}

/// How many of the files that are to go have a new name among `added`. A renamed folder is no loss.
pub(super) async fn count_renamed(
    gone: (Side<'_>, Vec<&FileInfo>),
    added: (Side<'_>, Vec<&FileInfo>),
) -> Result<u64, CliError> {
    if added.1.is_empty() {
        return Ok(0);
    }
    let (gone, added) = (count_contents(gone.0, gone.1).await?, count_contents(added.0, added.1).await?);
    Ok(gone.iter().map(|(content, count)| added.get(content).map_or(0, |new| *new.min(count))).sum())
}

/// By ETag, which a mirror keeps, or else by hash. Files that have neither, or have changed since they were listed, are left out.
async fn count_contents(side: Side<'_>, files: Vec<&FileInfo>) -> Result<HashMap<Vec<u8>, u64>, CliError> {
    let contents = stream::iter(files).map(|file| async move {
        match &file.etag {
            Some(etag) => Ok(etag.digest.to_vec()),
            None => match side.stat(file).await {
                Err(error) if error.exit == tool_kit::Exit::Unavailable => Err(error),
                found => Ok(found.map(|file| file.content_hash.to_vec()).unwrap_or_default()),
            },
        }
    });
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

    #[test]
    fn deletes_add_up_until_a_quiet_minute_and_new_files_make_up_for_them() {
        let mut recent = RecentDeletes::default();
        recent.record(10, 0, 1_000);
        recent.record(10, 4, 100_000);
        recent.record(0, 0, 159_000);
        assert_eq!(recent.files(), 16);
        recent.record(0, 0, 160_000);
        assert_eq!(recent.files(), 0);
    }
}
