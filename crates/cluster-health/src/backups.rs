//! Backups that are missing, old or failed, and a recovery kit that does not open the cluster.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::machines::host_of;
use crate::setup::{Setup, Supervisor};
use crate::text::time;
use crate::{Condition, Finding, Remedy, Step};

const HOUR_MS: u64 = 3_600_000;
/// A backup may be late by its period, but by no more than this.
const MAX_GRACE_MS: u64 = 12 * HOUR_MS;
/// Nobody repeats a run by hand, so its failure is shown only for this long.
const FAILURE_BY_HAND_MS: u64 = 7 * 24 * HOUR_MS;

/// None below feature level 10, where nothing is recorded.
pub fn findings(
    status: &v1::ClusterStatusResponse,
    restored_unix_ms: Option<u64>,
    now_ms: u64,
) -> Vec<Finding> {
    let Some(backups) = status.backups.as_ref().filter(|backups| backups.is_recorded) else {
        return Vec::new();
    };
    let mut found: Vec<Finding> =
        missing(&backups.records).filter(|_| !serves_one_disk(status)).into_iter().collect();
    for record in &backups.records {
        let last = last_success(record, restored_unix_ms);
        let finding = ended(record, &last)
            .or_else(|| failed(record, &last, now_ms))
            .or_else(|| old(record, &last, now_ms))
            .map(|finding| after_recovery(finding, status));
        // Its target is not in every caller's status.
        let job = record.job();
        found.extend(finding.map(|finding| finding.about(format!("{} {}", job.kind(), job.name))));
    }
    found.extend(same_device(status));
    found.extend(same_machine(status));
    found.extend(kit(backups, now_ms).or_else(|| key_missing(backups)));
    found
}

fn missing(records: &[v1::BackupRecord]) -> Option<Finding> {
    if records.iter().any(v1::BackupRecord::is_scheduled) {
        return None;
    }
    let message = match records.iter().map(|record| record.success_unix_ms).max().unwrap_or(0) {
        0 => "no backup is scheduled, and none is recorded".to_owned(),
        last => format!("no backup is scheduled; the last one was made at {}", time(last)),
    };
    Some(Finding::warning("backup_missing", message, [Remedy::ScheduleBackup.step()]))
}

/// `dfsctl serve` backs up by itself once it has a second disk. With one, each start says that all is lost with it.
fn serves_one_disk(status: &v1::ClusterStatusResponse) -> bool {
    matches!(&status.nodes[..], [node] if Setup::of(status).supervisor_of(&node.node_id) == Supervisor::Serve)
}

/// The records of backups that outlive the device of the metadata. One of content has the metadata too.
pub(crate) fn elsewhere(status: &v1::ClusterStatusResponse) -> impl Iterator<Item = &v1::BackupRecord> {
    status.backups.iter().flat_map(|backups| &backups.records).filter(|record| {
        let job = record.job();
        !(job.on_source_device || job.in_cluster || job.ended)
    })
}

/// Not beside a schedule that goes elsewhere, and not once other machines have the metadata.
fn same_device(status: &v1::ClusterStatusResponse) -> Option<Finding> {
    let record = status.backups.as_ref()?.records.iter().find(|record| record.job().on_source_device)?;
    let voters = status.members.iter().filter(|member| member.voter);
    let hosts: BTreeSet<String> = voters.map(|member| host_of(&member.address)).collect();
    (hosts.len() <= 1 && !elsewhere(status).any(v1::BackupRecord::is_scheduled)).then(|| {
        let message =
            format!("{} is on the same device as the metadata, and would be lost with it", subject(record));
        Finding::warning("backup_same_device", message, [Remedy::ScheduleBackup.step()])
    })
}

/// The schedule that `dfsctl serve` runs by itself, to one of its own disks.
pub(crate) fn is_of_serve(record: &v1::BackupRecord) -> bool {
    let job = record.job();
    job.name == "serve" && !job.content && job.cluster_machine.is_empty()
}

/// A cluster that has grown from `dfsctl serve` outlives its first machine, and the backup on that machine's disk does not.
pub fn same_machine(status: &v1::ClusterStatusResponse) -> Option<Finding> {
    let setup = Setup::of(status);
    let joined = status.members.iter().filter(|one| setup.supervisor_of(&one.name) == Supervisor::Joined);
    // A member that does not answer names no supervisor, and may be the first machine's.
    let host = joined.filter(|member| member.reachable).map(|member| host_of(&member.address)).next()?;
    let has_other = elsewhere(status).any(|record| record.is_scheduled() && !is_of_serve(record));
    (Setup::began_as_serve(status) && !has_other).then(|| {
        let message = "no scheduled backup of the metadata outlives the first machine: `dfsctl serve` backs up to its own disks";
        let remedy = format!(
            "copy the recovery kit to {host}, and run there as root: `dfsctl --config recovery-kit/client/dfsctl.toml cluster \
             backup-schedule add /var/backups/dfs`; then delete that copy of the kit"
        );
        Finding::warning("backup_same_machine", message, [Remedy::ScheduleBackup.step().worded(remedy)])
    })
}

/// A run during a restore would back up a cluster that is not whole, and may prune the backup that it needs.
fn after_recovery(finding: Finding, status: &v1::ClusterStatusResponse) -> Finding {
    if !status.recovery.is_some_and(|open| open.from_backup) {
        return finding;
    }
    let steps = [vec![Step::manual("first finish the restore")], finding.steps].concat();
    Finding { remedy: Setup::default().word(&steps), steps, ..finding }
}

fn ended(record: &v1::BackupRecord, last_success: &str) -> Option<Finding> {
    record.job().ended.then(|| {
        let message = format!(
            "{} has ended, because its machine has left the cluster; {last_success}",
            subject(record)
        );
        let name = &record.job().name;
        Finding::problem(
            "backup_ended",
            message,
            [reschedule(record, "on another machine"), Remedy::EndBackupSchedule.on(name)],
        )
    })
}

fn failed(record: &v1::BackupRecord, last_success: &str, now_ms: u64) -> Option<Finding> {
    let (job, is_scheduled) = (record.job(), record.is_scheduled());
    let is_recent = now_ms.saturating_sub(record.failure_unix_ms) < FAILURE_BY_HAND_MS;
    if !record.last_run_failed || !(is_scheduled || is_recent) {
        return None;
    }
    if job.in_cluster {
        let message = format!("{} is in this cluster itself, and would be lost with it", subject(record));
        let steps = [
            reschedule(record, "with a target outside this cluster"),
            Remedy::EndBackupSchedule.on(&job.name),
        ];
        return Some(match is_scheduled {
            true => Finding::problem("backup_in_cluster", message, steps),
            false => {
                Finding::warning("backup_in_cluster", message, "back up to a target outside this cluster")
            }
        });
    }
    let cause = if record.error.is_empty() { String::new() } else { format!(": {}", record.error) };
    let message =
        format!("{} failed at {}{}{cause}", subject(record), time(record.failure_unix_ms), on_machine(job));
    Some(match is_scheduled {
        true => Finding::problem("backup_failed", format!("{message}; {last_success}"), remedy(record)),
        false => Finding::warning(
            "backup_failed",
            message,
            "mend the cause, and run `dfsctl cluster backup` again",
        ),
    })
}

fn old(record: &v1::BackupRecord, last_success: &str, now_ms: u64) -> Option<Finding> {
    let (job, from) = (record.job(), record.success_unix_ms.max(record.since_unix_ms));
    let allowed = job.period_ms.saturating_add(job.period_ms.min(MAX_GRACE_MS));
    (record.is_scheduled() && now_ms.saturating_sub(from) > allowed).then(|| {
        let message = format!(
            "{} is due every {}{}, and {last_success}",
            subject(record),
            job.period(),
            on_machine(job)
        );
        Finding::problem("backup_old", message, remedy(record))
    })
}

fn subject(record: &v1::BackupRecord) -> String {
    let job = record.job();
    let target = if job.target.is_empty() { String::new() } else { format!(" to {}", job.target) };
    if record.is_scheduled() {
        format!("the backup \"{}\"{target}", job.name)
    } else {
        format!("a {} backup{target}", job.kind())
    }
}

/// A success is recorded after the backup is taken, so a restored state lacks that of its own backup, and all later ones.
fn last_success(record: &v1::BackupRecord, restored_unix_ms: Option<u64>) -> String {
    let newest = record.success_unix_ms.max(record.since_unix_ms);
    match (restored_unix_ms.filter(|restored| newest <= *restored), record.success_unix_ms) {
        (Some(restored), _) => {
            format!("it has not succeeded since the cluster was restored at {}", time(restored))
        }
        (None, 0) => "it has not succeeded yet".to_owned(),
        (None, last) => format!("it last succeeded at {}", time(last)),
    }
}

/// Empty for a caller who may not see it.
fn on_machine(job: &v1::BackupJob) -> String {
    if job.machine.is_empty() { String::new() } else { format!(" on {}", job.machine) }
}

fn remedy(record: &v1::BackupRecord) -> [Step; 3] {
    let (name, elsewhere) = (&record.job().name, reschedule(record, "on another machine"));
    [
        Remedy::RunBackup.on(name),
        elsewhere.only_if(Condition::MachineLost),
        Remedy::EndBackupSchedule.on(name),
    ]
}

/// Under the same name, which ends the finding. Only of a machine that has joined is it known how.
fn reschedule(record: &v1::BackupRecord, how: &str) -> Step {
    let job = record.job();
    let target = if job.content { "--content s3://BUCKET/PREFIX --s3-credentials FILE" } else { "DIR" };
    let options = format!("{target} --name {} --every {}", job.name, job.period().replace('m', "min"));
    Remedy::ScheduleBackup.on(&job.name).worded(match job.cluster_machine.is_empty() {
        true => format!("schedule it again {how}, with `--name {}`", job.name),
        false => format!("schedule it again {how}: `dfsctl cluster backup-schedule add {options}`"),
    })
}

/// The kit opens the cluster, but has lost the key of a backup from before a rotation.
fn key_missing(backups: &v1::BackupStatus) -> Option<Finding> {
    let kit = backups.kit.as_ref()?;
    let record = backups.records.iter().find(|record| record.needs_other_keys_than(&kit.master_key_ids))?;
    let message = format!("{} needs an older master key, which the recovery kit lacks", subject(record));
    Some(Finding::problem("backup_key_missing", message, "make that backup again"))
}

fn kit(backups: &v1::BackupStatus, now_ms: u64) -> Option<Finding> {
    const CHECK: &str = "`dfsctl pki check-kit DIR` confirms a kit that is up to date, and with `--update` it adds the current \
                         master key. Do that for each copy";
    let Some(kit) = &backups.kit else {
        let message = "the master key was rotated, and the recovery kit has not been checked";
        return backups
            .master_key_was_rotated
            .then(|| Finding::warning("recovery_kit_unchecked", message, CHECK));
    };
    let (why, remedy) = if !backups.trusts_kit_root {
        (
            "it has another root CA",
            "confirm the kit that has the current root with `dfsctl pki check-kit DIR`, and copy that one. Keep the other for \
             older backups",
        )
    } else if backups.needed_master_key_ids.iter().any(|id| !kit.master_key_ids.contains(id)) {
        ("it lacks the current master key", CHECK)
    } else if kit.root_expires_unix_ms < now_ms {
        ("its ca.pem has expired", "`dfsctl pki renew-root DIR`, and then `dfsctl pki check-kit DIR`")
    } else {
        return None;
    };
    let message = format!(
        "the recovery kit, as checked at {}, does not open the cluster: {why}",
        time(kit.checked_unix_ms)
    );
    Some(Finding::problem("recovery_kit_outdated", message, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity::{self, Problem, Warning};

    fn codes(backups: &v1::BackupStatus, hour: u64) -> Vec<(&'static str, Severity)> {
        let status = v1::ClusterStatusResponse { backups: Some(backups.clone()), ..Default::default() };
        findings(&status, None, hour * HOUR_MS)
            .into_iter()
            .map(|finding| (finding.code, finding.severity))
            .collect()
    }

    fn daily() -> v1::BackupStatus {
        let job = Some(v1::BackupJob { name: "daily".into(), period_ms: 24 * HOUR_MS, ..Default::default() });
        let records = vec![v1::BackupRecord { job, ..Default::default() }];
        v1::BackupStatus { is_recorded: true, records, trusts_kit_root: true, ..Default::default() }
    }

    #[test]
    fn a_schedule_that_is_late_or_fails_is_a_problem() {
        let mut backups = daily();
        assert_eq!(codes(&backups, 36), []);
        assert_eq!(codes(&backups, 37), [("backup_old", Problem)]);
        backups.records[0].success_unix_ms = 30 * HOUR_MS;
        assert_eq!(codes(&backups, 37), []);
        backups.records[0].last_run_failed = true;
        assert_eq!(codes(&backups, 37), [("backup_failed", Problem)]);
    }

    #[test]
    fn a_schedule_that_has_ended_or_writes_into_the_cluster_is_a_problem() {
        for (ended, code) in [(true, "backup_ended"), (false, "backup_in_cluster")] {
            let mut backups = daily();
            let record = &mut backups.records[0];
            record.job = Some(v1::BackupJob { ended, in_cluster: !ended, ..record.job().clone() });
            record.last_run_failed = true;
            assert_eq!(codes(&backups, 1), [(code, Problem)]);
            let status = v1::ClusterStatusResponse { backups: Some(backups), ..Default::default() };
            assert_eq!(elsewhere(&status).count(), 0);
        }
    }

    /// A cluster said of the backup from which it was restored that it had not succeeded yet.
    #[test]
    fn a_restored_cluster_speaks_only_of_the_runs_since() {
        let mut status = v1::ClusterStatusResponse { backups: Some(daily()), ..Default::default() };
        let found =
            |status: &v1::ClusterStatusResponse| findings(status, Some(HOUR_MS), 99 * HOUR_MS).remove(0);
        let restored = found(&status);
        assert!(
            restored.message.ends_with("since the cluster was restored at 1970-01-01T01:00:00Z"),
            "{restored:?}"
        );
        status.recovery = Some(v1::OpenRecovery { from_backup: true, ..Default::default() });
        assert_eq!(found(&status).steps[0], Step::manual("first finish the restore"));
        assert_eq!(found(&status).steps[1..], restored.steps[..]);
        status.backups.as_mut().unwrap().records[0].success_unix_ms = 2 * HOUR_MS;
        assert!(found(&status).message.contains("it last succeeded at"));
    }

    #[test]
    fn without_a_schedule_there_are_only_warnings() {
        assert_eq!(codes(&v1::BackupStatus::default(), 0), []);
        let by_hand = v1::BackupRecord { last_run_failed: true, ..Default::default() };
        let backups = v1::BackupStatus { records: vec![by_hand], ..daily() };
        assert_eq!(codes(&backups, 1), [("backup_missing", Warning), ("backup_failed", Warning)]);
        assert_eq!(codes(&backups, 200), [("backup_missing", Warning)]);
    }

    #[test]
    fn a_backup_beside_its_source_is_a_warning_until_a_schedule_goes_elsewhere() {
        let mut backups = daily();
        backups.records[0].job.as_mut().unwrap().on_source_device = true;
        assert_eq!(codes(&backups, 1), [("backup_same_device", Warning)]);
        let grown = v1::ClusterStatusResponse {
            backups: Some(backups.clone()),
            ..crate::machines::tests::joined(&["a", "b", "c"])
        };
        assert_eq!(findings(&grown, None, HOUR_MS), []);
        backups.records.extend(daily().records);
        assert_eq!(codes(&backups, 1), []);
    }

    #[test]
    fn a_kit_needs_the_root_and_every_master_key_in_use() {
        let outdated = [("recovery_kit_outdated", Problem)];
        let mut backups = v1::BackupStatus {
            master_key_was_rotated: true,
            needed_master_key_ids: vec!["one".into()],
            ..daily()
        };
        assert_eq!(codes(&backups, 1), [("recovery_kit_unchecked", Warning)]);
        let master_key_ids = vec!["one".into()];
        backups.kit =
            Some(v1::KitRecord { master_key_ids, root_expires_unix_ms: 2 * HOUR_MS, ..Default::default() });
        assert_eq!(codes(&backups, 1), []);
        assert_eq!(codes(&backups, 3), outdated);
        assert_eq!(codes(&v1::BackupStatus { trusts_kit_root: false, ..backups.clone() }, 1), outdated);
        backups.needed_master_key_ids.push("two".into());
        assert_eq!(codes(&backups, 1), outdated);
    }
}
