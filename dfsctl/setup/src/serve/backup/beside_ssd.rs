//! The backup of a single metadata disk, which is the only other copy of the metadata. The first one precedes the first request,
//! another data disk takes over when one fails, and the operator hears of each moment without one.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_client::Client;
use dfs_transfer::backup::BackupFolder;
use server_kit::device::backing_of;
use tokio::time::Instant;

use super::{BackupRun, FREQUENT, RETRY};
use crate::format;
use crate::machine::disk_layout::backup_dir;
use crate::serve::instance::Instance;
use crate::serve::start::Poll;

/// A start waits so long for it. Much metadata takes longer, after the disk with its backup was lost.
const FIRST_BACKUP_LIMIT: Duration = Duration::from_secs(30);

impl BackupRun {
    /// Why the backup may be older than its period.
    fn trouble(&self) -> Option<&'static str> {
        let is_running = !self.task.is_finished();
        if self.has_failed.load(Ordering::Relaxed) || (is_running && self.is_retry) {
            return Some("its last backup has failed");
        }
        (is_running && self.began.elapsed() > FREQUENT).then_some("its backup is late")
    }
}

impl Instance {
    /// The data disk with the newest backup, unless it shares the metadata's device or has failed.
    pub(super) fn target_beside_metadata_disk(&self) -> Option<u32> {
        let present = self.manifest.metadata_disks().filter_map(|(number, _)| self.disks.get(&number));
        let devices: Vec<_> = present.map(|disk| backing_of(&disk.path).device).collect();
        let best =
            self.present_data_disks().filter(|(_, disk)| disk.is_writable).min_by_key(|(number, disk)| {
                let taken =
                    BackupFolder::manifest(&backup_dir(&disk.path)).ok().flatten().map(|backup| backup.taken);
                (
                    devices.contains(&backing_of(&disk.path).device),
                    self.failed_backup_disks.contains(number),
                    Reverse(taken),
                )
            });
        best.map(|(number, _)| number)
    }

    /// Has the retry of a failed backup go to another disk. `cluster_responds`: otherwise the disk is not to blame.
    pub(super) fn give_up_bad_target(&mut self, cluster_responds: bool) {
        let Some(last) = self.backup.as_ref().filter(|_| self.manifest.metadata_disks().next().is_some())
        else {
            return;
        };
        if !self.disks.contains_key(&last.target) {
            // It may hang on that disk.
            last.task.abort();
        } else if cluster_responds && last.has_failed.load(Ordering::Relaxed) && last.began.elapsed() >= RETRY
        {
            let target = last.target;
            if !self.failed_backup_disks.insert(target) {
                // It was chosen in spite of a failure, so all have failed.
                self.failed_backup_disks.retain(|number| *number == target);
            }
        }
    }

    pub async fn first_backup(&mut self, client: &Client) {
        // A backup must not reach a disk before the master key that opens it.
        let is_needed = self.manifest.lone_metadata_disk().is_some() && self.knows_removals;
        let Some((number, period)) = self.backup_plan().filter(|_| is_needed) else { return };
        if self.backup_on(number).is_some() {
            return;
        }
        self.begin_backup(number, period, Instant::now(), client.status().await.ok().as_ref());
        let poll = Poll::begin();
        while self.backup.as_ref().is_some_and(|run| !run.task.is_finished())
            && poll.0.elapsed() < FIRST_BACKUP_LIMIT
        {
            poll.wait().await;
        }
    }

    /// What a single metadata disk would take with it, if that is more than the writes of one period.
    pub fn unprotected_metadata(&self) -> Option<String> {
        let path = self.manifest.lone_metadata_disk()?.path.display();
        let why = match (self.backup_plan(), self.backup.as_ref().and_then(BackupRun::trouble)) {
            (None, _) => "no data disk takes its backup".to_owned(),
            (_, Some(trouble)) => trouble.to_owned(),
            (Some((number, _)), None) if self.backup_on(number).is_none() => {
                format!("{} has no backup of it yet", self.disks[&number].path.display())
            }
            (Some(_), None) => return None,
        };
        let cost = match self.newest_backup(|_| true) {
            Some((backup, _)) => {
                format!("what was written since {} is lost", format::printable(&backup.taken))
            }
            None => "all files are lost".to_owned(),
        };
        Some(format!("The metadata is only on {path}, because {why}. If {path} dies, {cost}."))
    }
}
