//! Backups of the metadata to another disk: every few minutes and at a stop while there is one member, else daily.
//! Metadata that does not change gets only the daily one, so that the disks can sleep.
//! A rotation of the master key is followed by one at once, so that the old key can be removed.
//! The first run of each day also reads what earlier runs have written, because a file that has rotted would stay in every later backup.
//!
//! Each is a run of `dfsctl cluster backup`, so its memory is returned, and the cluster reports one that fails or is late.

mod beside_ssd;

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dfs_client::{Client, v1};
use dfs_transfer::backup::{Backup, BackupFolder};
use dfs_types::ids::hex;
use server_kit::pinned_dir;
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::backup_keys::needed_keys;
use super::disk::Disk;
use super::files::make_folder;
use super::instance::Instance;
use super::processes::MEMBER_RESERVE_BYTES;
use crate::machine::disk_layout::{BACKUP_PERIOD_MS, MEMBERS, backup_dir};
use crate::{CliError, format};

const DAILY: Duration = Duration::from_secs(86_400);
const FREQUENT: Duration = Duration::from_millis(BACKUP_PERIOD_MS);

/// After a failure.
const RETRY: Duration = Duration::from_secs(60);
/// The same for a run that verifies, which reads the whole backup.
const VERIFY_RETRY: Duration = Duration::from_secs(3_600);
/// How long a stop waits for a run that verifies, before the last backup takes its place.
const VERIFY_AT_STOP: Duration = Duration::from_secs(1);

/// The latest backup.
pub(super) struct BackupRun {
    began: Instant,
    /// The first run after this time has `--verify`.
    verify_due: Instant,
    verifies: bool,
    /// Such a run must not replace a backup of another history, and the end of the recovery allows that.
    was_in_recovery: bool,
    /// The cluster's last change before this run. 0: unknown.
    last_change: u64,
    /// After which the cluster was told to expect the next run.
    period: Duration,
    target: u32,
    /// The run before this one has failed.
    is_retry: bool,
    has_failed: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Instance {
    /// The target's number, and the period.
    pub fn backup_plan(&self) -> Option<(u32, Duration)> {
        let members = self.manifest.own_members().count() + self.manifest.remote_members().count();
        let in_use = self.present_data_disks().filter(|(_, disk)| disk.is_writable);
        if members >= MEMBERS {
            let has_backup = |(_, disk): &(u32, &Disk)| backup_dir(&disk.path).exists();
            return in_use.max_by_key(has_backup).map(|(number, _)| (number, DAILY));
        }
        if self.manifest.metadata_disks().next().is_some() {
            return self.target_beside_metadata_disk().map(|number| (number, FREQUENT));
        }
        let layout = self.layout();
        let chosen = in_use
            .filter(|(_, disk)| layout.members.iter().chain(&layout.backup).any(|path| *path == disk.path));
        let others =
            chosen.filter(|(number, _)| members > 1 || self.manifest.disks[number].active_member().is_none());
        others.last().map(|(number, _)| (number, FREQUENT))
    }

    /// If it is whole, and of this cluster.
    pub fn backup_on(&self, disk: u32) -> Option<Backup> {
        let (_, backup) = BackupFolder::whole(&backup_dir(&self.disks.get(&disk)?.path)).ok()?;
        (backup.cluster_id == self.manifest.cluster_id).then_some(backup)
    }

    pub async fn back_up_if_due(&mut self, client: Option<&Client>) {
        self.give_up_bad_target(client.is_some());
        let Some((number, period)) = self.backup_plan() else { return };
        let needed = needed_keys(&backup_dir(&self.disks[&number].path)).unwrap_or_default();
        let needs_other_than = |current: &String| needed.iter().any(|id| id != current);
        let needs_old_key = match client {
            // The kit spares most of the calls, but only the cluster knows whether its newest key is in use.
            Some(client) if self.kit.newest_key_id().as_ref().is_none_or(needs_other_than) => {
                let info = client.master_key().await;
                info.is_ok_and(|info| !info.rotating && needs_other_than(&hex(&info.key_id)))
            }
            _ => false,
        };
        let status = match client {
            Some(client) => client.status().await.ok(),
            None => None,
        };
        let awaits_end = |last: &BackupRun| last.was_in_recovery && last.has_failed.load(Ordering::Relaxed);
        let may_succeed = self.backup.as_ref().is_some_and(awaits_end) && !is_in_recovery(status.as_ref());
        let retry = if may_succeed { Duration::ZERO } else { RETRY };
        // One more run tells the cluster that the next may take a day.
        let current = self.current_backup(number, status.as_ref());
        let interval =
            if needs_old_key { Duration::ZERO } else { current.map_or(period, |last| last.period) };
        let period = if current.is_some() { DAILY } else { period };
        let is_due = |last: &BackupRun| {
            let wait = if last.has_failed.load(Ordering::Relaxed) { retry } else { interval };
            let has_new_target = last.target != number || !backup_dir(&self.disks[&number].path).exists();
            last.task.is_finished() && (last.began.elapsed() >= wait || has_new_target)
        };
        if self.backup.as_ref().is_none_or(is_due) {
            let verify_due = match self.backup.as_ref().filter(|last| last.target == number) {
                Some(last) if last.has_failed.load(Ordering::Relaxed) => {
                    last.verify_due.min(last.began + VERIFY_RETRY)
                }
                Some(last) => last.verify_due,
                None => Instant::now(),
            };
            if self.backup.as_ref().is_some_and(|last| last.target != number) {
                let dir = backup_dir(&self.disks[&number].path);
                self.output.note(format!("the metadata is backed up to {} from now on", dir.display()));
            }
            self.begin_backup(number, period, verify_due, status.as_ref());
        }
    }

    /// The last run, if the only member has not changed since, and the backup is still whole.
    fn current_backup(&self, target: u32, status: Option<&v1::ClusterStatusResponse>) -> Option<&BackupRun> {
        let (last, status) = (self.backup.as_ref()?, status?);
        let is_unchanged = last.last_change != 0 && last.last_change == status.last_change_position;
        let has_succeeded = last.target == target && !last.has_failed.load(Ordering::Relaxed);
        (is_unchanged && has_succeeded && status.members.len() == 1 && self.backup_on(target).is_some())
            .then_some(last)
    }

    /// So that nothing is lost with a disk that dies while the server is stopped. The caller sets the time limit.
    pub async fn last_backup(&mut self) -> Result<(), CliError> {
        let plan = self.backup_plan().filter(|(_, period)| *period != DAILY && self.has_served);
        let Some((number, period)) = plan else { return Ok(()) };
        if let Some(BackupRun { mut task, verifies, .. }) = self.backup.take()
            && tokio::time::timeout(VERIFY_AT_STOP, &mut task).await.is_err()
        {
            if verifies {
                task.abort();
            }
            let _ = task.await;
        }
        self.begin_backup(number, period, Instant::now() + DAILY, None);
        if let Some(last) = self.backup.take()
            && last.task.await.is_ok()
            && !last.has_failed.load(Ordering::Relaxed)
        {
            return Ok(());
        }
        let error =
            CliError::failed("the servers have stopped, but the last backup of the metadata has failed");
        let mut members = self.manifest.own_members().filter_map(|(number, _)| self.disks.get(&number));
        let (Some(disk), None, None) =
            (members.next(), members.next(), self.manifest.remote_members().next())
        else {
            return Err(error);
        };
        let since = self.newest_backup(|_| true).map(|(backup, _)| format::printable(&backup.taken));
        Err(error.with_hint(format!(
            "only {} has the metadata{}, and a restore would lose it. {}",
            disk.path.display(),
            since.map_or(String::new(), |since| format!(" that was written since {since}")),
            way_off_failing_disk(&disk.path)
        )))
    }

    /// A first backup is a whole copy, and one that fails half-way keeps the reserve that the chunk server needs for compaction.
    fn lacks_space_for_backup(&self, target: u32) -> bool {
        let disk = &self.disks[&target];
        if self.manifest.disks[&target].active_member().is_some() {
            return !has_space_for(state_bytes(&disk.pinned("member")), &disk.pinned(""));
        }
        let source = self.manifest.own_members().find_map(|(number, _)| self.disks.get(&number));
        let Some(source) = source.filter(|_| self.backup_on(target).is_none()) else { return false };
        // The run reuses the files of an interrupted or damaged backup.
        let fetched = bytes_in(&disk.pinned("backup/files"));
        !has_space_for(state_bytes(&source.pinned("member")).saturating_sub(fetched), &disk.pinned(""))
    }

    fn begin_backup(
        &mut self,
        number: u32,
        period: Duration,
        verify_due: Instant,
        status: Option<&v1::ClusterStatusResponse>,
    ) {
        let began = Instant::now();
        let verifies = verify_due <= began;
        let (disk, output) = (&self.disks[&number], self.output);
        // Opened anew, so that a backup which outlives this process does not hold the disk's lock.
        let Some(folder) = File::open(disk.pinned("")).ok().filter(|_| disk.is_in_place()) else { return };
        let target = backup_dir(&disk.path);
        // The command reports a folder that cannot be made.
        let _ = make_folder(&disk.pinned("backup"), 0o700);
        let config = pinned_dir::on_stdin(Path::new("dfsctl.toml"));
        let mut command = std::process::Command::new("/proc/self/exe");
        command.arg0("dfsctl").arg("--quiet").arg("--config").arg(config);
        command.stdin(folder).env(pinned_dir::STDIN_VARIABLE, disk.file(""));
        command
            .args(["cluster", "backup", "--name", "serve", "--every", &format!("{}s", period.as_secs())])
            .args(verifies.then_some("--verify"))
            .arg(target);
        // Without these it finds no session of a user who has logged in.
        command.env_remove("HOME").env_remove("XDG_STATE_HOME").stdout(Stdio::null()).process_group(0);
        let mut command = Command::from(command);
        let has_failed = Arc::new(AtomicBool::new(false));
        let failure = has_failed.clone();
        let crowded = self.lacks_space_for_backup(number).then(|| disk.path.clone());
        let task = tokio::spawn(async move {
            if let Some(path) = crowded {
                failure.store(true, Ordering::Relaxed);
                output.warning(format!(
                    "the metadata is not backed up to {}, because its servers need the space that is left: free some space \
                     there",
                    path.display()
                ));
            } else if !command.kill_on_drop(true).status().await.is_ok_and(|status| status.success()) {
                failure.store(true, Ordering::Relaxed);
                output.warning("the backup of the metadata has failed");
            }
        });
        let verify_due = if verifies { began + DAILY } else { verify_due };
        let is_retry = self.backup.as_ref().is_some_and(|last| last.has_failed.load(Ordering::Relaxed));
        self.backup = Some(BackupRun {
            is_retry,
            began,
            verify_due,
            verifies,
            was_in_recovery: is_in_recovery(status),
            last_change: status.map_or(0, |status| status.last_change_position),
            period,
            target: number,
            has_failed,
            task,
        });
    }
}

/// For the disk of the only member.
pub(super) fn way_off_failing_disk(disk: &Path) -> String {
    format!(
        "If that disk is failing, repair its file system, or copy all of {} to a new disk with `cp -a` and mount that in its place. \
         A copy without errors loses nothing. Keep the old disk until the server has started",
        disk.display()
    )
}

/// Also if that is not known.
fn is_in_recovery(status: Option<&v1::ClusterStatusResponse>) -> bool {
    status.is_none_or(|status| status.recovery.is_some())
}

/// Whether so many bytes fit on this disk, and leave a member's reserve. A member that runs out of space in a flush ends. If the
/// disk cannot be asked, the backup itself reports what is wrong.
fn has_space_for(bytes: u64, disk: &Path) -> bool {
    let Ok(space) = rustix::fs::statvfs(disk) else { return true };
    let reserve = MEMBER_RESERVE_BYTES.min(space.f_blocks * space.f_frsize / 8);
    space.f_bavail * space.f_frsize >= bytes + reserve
}

/// The state is one database, in a folder of its own.
fn state_bytes(member: &Path) -> u64 {
    let databases = std::fs::read_dir(member.join("state")).into_iter().flatten().flatten();
    databases.map(|database| bytes_in(&database.path())).sum()
}

fn bytes_in(folder: &Path) -> u64 {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_leaves_a_member_its_reserve() {
        let member = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(member.path().join("state/db-1")).unwrap();
        let table = std::fs::File::create(member.path().join("state/db-1/000001.sst")).unwrap();
        assert!(has_space_for(state_bytes(member.path()), member.path()));
        // The file is sparse.
        let space = rustix::fs::statvfs(member.path()).unwrap();
        table.set_len(space.f_blocks * space.f_frsize).unwrap();
        assert!(!has_space_for(state_bytes(member.path()), member.path()));
    }
}
