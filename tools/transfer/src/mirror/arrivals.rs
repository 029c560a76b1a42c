//! The files that the source has got in the last day, from its change feed. A pass can fall between the two halves of a rename, so
//! the new name of a deleted file is looked for among them. A mirror that follows keeps them, and reads each change once.

use std::collections::{HashMap, HashSet};

use dfs_client::v1::{FileChange, FileChangeCause, FileChangeKind};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::CliError;

use super::files::{CONCURRENT_FILES, content_id};
use super::history::History;
use super::losses::{DAY_MS, Entry};

/// Beyond twice as many, only the newest stay.
const KEPT_ARRIVALS: usize = 100_000;
/// The feed is read again if files have moved on while they were looked up.
const ATTEMPTS: usize = 5;

#[derive(Default)]
pub(super) struct Arrivals {
    cursor: Option<u64>,
    by_path: HashMap<String, Arrival>,
}

pub(super) struct Arrival {
    pub position: u64,
    unix_ms: u64,
    size: u64,
    /// The cluster has made it from another file.
    pub is_derived: bool,
    /// Once it was looked up.
    entry: Option<Entry>,
}

impl Arrivals {
    /// Those of these sizes that came behind the position `after`, and that the source still has. None without a feed.
    pub async fn find(
        &mut self,
        history: History<'_>,
        sizes: &HashSet<u64>,
        after: u64,
        now_ms: u64,
    ) -> Result<Vec<(&Arrival, Entry)>, CliError> {
        let since_ms = now_ms.saturating_sub(DAY_MS);
        let is_wanted = |one: &Arrival| one.position > after && sizes.contains(&one.size);
        for _ in 0..ATTEMPTS {
            let cursor =
                history.read_since(self.cursor, since_ms, &mut |path, one| self.add(path, one)).await?;
            self.cursor = cursor;
            self.by_path.retain(|_, one| cursor.is_some() && one.unix_ms >= since_ms);
            let unknown = self.by_path.iter_mut().filter(|(_, one)| one.entry.is_none() && is_wanted(one));
            let looked_up = stream::iter(unknown).map(|(path, one)| async move {
                let file = history.side.find(path).await?;
                one.entry = file.map(|file| {
                    Entry::new(path, &content_id(&file), file.size, file.version, file.updated_unix_ms)
                });
                Ok::<_, CliError>(one.entry.is_some())
            });
            let found: Vec<bool> = looked_up.buffer_unordered(CONCURRENT_FILES).try_collect().await?;
            if !found.contains(&false) {
                break;
            }
        }
        Ok(self
            .by_path
            .values()
            .filter(|one| is_wanted(one))
            .filter_map(|one| Some((one, one.entry?)))
            .collect())
    }

    fn add(&mut self, path: String, change: &FileChange) {
        let FileChange { position, unix_ms, size, .. } = *change;
        let is_derived = matches!(change.cause(), FileChangeCause::Copy | FileChangeCause::Rename);
        match change.kind() {
            FileChangeKind::Put => {
                self.by_path.insert(path, Arrival { position, unix_ms, size, is_derived, entry: None })
            }
            FileChangeKind::Delete => self.by_path.remove(&path),
            _ => None,
        };
        if self.by_path.len() > 2 * KEPT_ARRIVALS {
            let mut all = Vec::from_iter(self.by_path.drain());
            all.sort_unstable_by_key(|(_, one)| one.position);
            self.by_path.extend(all.into_iter().rev().take(KEPT_ARRIVALS));
        }
    }
}
