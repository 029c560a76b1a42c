//! The line below which the log index of every history stays, and the pace that keeps it there.
//!
//! A recovery cannot know how far the lost history got. So it begins at an index that follows the wall clock
//! (`new_group.rs::first_index`), and the proposer lets no history reach that index: near the line it starts entries more
//! slowly than the line rises. Commands gather meanwhile, so entries grow and the throughput stays.

use std::time::Duration;

use dfs_types::limits::{
    RECOVERY_ENTRIES_PER_SECOND, RECOVERY_GAP_ENTRIES, RECOVERY_LEAST_GAP_ENTRIES,
    RECOVERY_TIME_BEGINS_UNIX_MS,
};
use tokio::time::{Instant, sleep_until};

/// A little slower than the line, so that a history which begins on it falls back. That also pays for the entries that
/// openraft makes itself, at elections and changes of membership.
const ENTRY_INTERVAL: Duration = Duration::from_millis(2);
const _: () = assert!(ENTRY_INTERVAL.as_millis() as u64 * RECOVERY_ENTRIES_PER_SECOND > 1000);

/// The index of the line at this time. None: the clock is wrong. It includes the least gap, because releases up to 0.9 do not
/// pace their entries, and may have begun a history that much higher.
pub fn line_at(unix_ms: u64) -> Option<u64> {
    let millis = unix_ms.checked_sub(RECOVERY_TIME_BEGINS_UNIX_MS)?;
    Some(
        millis.checked_mul(RECOVERY_ENTRIES_PER_SECOND)? / 1000
            + RECOVERY_GAP_ENTRIES
            + RECOVERY_LEAST_GAP_ENTRIES,
    )
}

/// Rate limit for the entries of one proposer.
#[derive(Default)]
pub struct EntryPacer {
    last_start: Option<Instant>,
    has_warned: bool,
}

impl EntryPacer {
    /// Returns when the entry behind `last_index` may start. The limit begins some minutes of the line below it, in case
    /// the server that recovers has a slower clock.
    pub async fn wait(&mut self, last_index: u64, unix_ms: u64) {
        let line = line_at(unix_ms).unwrap_or(RECOVERY_GAP_ENTRIES);
        if last_index > line && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                index = last_index,
                line,
                "the log is ahead of the clock, so restoring an older backup could use positions again: check the clocks, \
                 and make a new backup"
            );
        }
        let is_near = last_index.saturating_add(RECOVERY_LEAST_GAP_ENTRIES) >= line;
        let due = self.last_start.filter(|_| is_near).map(|start| start + ENTRY_INTERVAL);
        if let Some(due) = due.filter(|due| *due > Instant::now()) {
            sleep_until(due).await;
        }
        self.last_start = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::new_group::first_index;

    const NOW: u64 = RECOVERY_TIME_BEGINS_UNIX_MS + 300 * 86_400_000 + 999;

    /// Writes entries as fast as the pacer allows. Returns the last index and the time.
    async fn burst(first: u64, entries: u64, unix_ms: u64) -> (u64, u64) {
        let (mut pacer, began) = (EntryPacer::default(), Instant::now());
        let now = || unix_ms + began.elapsed().as_millis() as u64;
        for index in first..first + entries {
            pacer.wait(index, now()).await;
        }
        (first + entries, now())
    }

    #[tokio::test(start_paused = true)]
    async fn a_history_far_below_the_line_never_waits() {
        assert_eq!(burst(1, 10_000, NOW).await.1, NOW);
        assert_eq!(burst(1, 10_000, 0).await.1, 0, "also with a wrong clock");
    }

    /// The backup of a history that has just begun is near the line. Each restore of it began at the same index.
    #[tokio::test(start_paused = true)]
    async fn restores_in_quick_succession_share_no_index() {
        let old_backup = 1_000;
        let (new_backup, mut now) = burst(first_index(old_backup, NOW).unwrap(), 100, NOW).await;
        let mut highest = new_backup;
        for backup in [new_backup, new_backup, old_backup, new_backup] {
            let first = first_index(backup, now + 10).unwrap();
            assert!(first > highest, "{first} was used: the last history got to {highest}");
            (highest, now) = burst(first, 5_000, now + 10).await;
        }
    }
}
