//! Backups that are missing, old or failed, and a recovery kit that does not open the cluster.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::Finding;
use crate::machines::host_of;
use crate::text::time;

const HOUR_MS: u64 = 3_600_000;
/// A backup may be late by its period, but by no more than this.
const MAX_GRACE_MS: u64 = 12 * HOUR_MS;
/// Nobody repeats a run by hand, so its failure is shown only for this long.
const FAILURE_BY_HAND_MS: u64 = 7 * 24 * HOUR_MS;

/// None below feature level 10, where nothing is recorded.
pub fn findings(status: &v1::ClusterStatusResponse, now_ms: u64) -> Vec<Finding> {
    let Some(backups) = status.backups.as_ref().filter(|backups| backups.is_recorded) else {
        return Vec::new();
    };
    let mut found: Vec<Finding> = missing(&backups.records).into_iter().collect();
    for record in &backups.records {
        found.extend(failed(record, now_ms).or_else(|| old(record, now_ms)));
    }
    found.extend(same_device(status));
    found.extend(kit(backups, now_ms));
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
    let remedy = "schedule one with `dfsctl cluster backup-schedule add`, or give `--every` to the `dfsctl cluster backup` of your cron job";
    Some(Finding::warning("backup_missing", message, remedy))
}

/// The records of backups that outlive the device of the metadata. One of content has the metadata too.
pub(crate) fn elsewhere(status: &v1::ClusterStatusResponse) -> impl Iterator<Item = &v1::BackupRecord> {
    status.backups.iter().flat_map(|backups| &backups.records).filter(|record| !record.job().on_source_device)
}

/// Not beside a schedule that goes elsewhere, and not once other machines have the metadata.
fn same_device(status: &v1::ClusterStatusResponse) -> Option<Finding> {
    let record = status.backups.as_ref()?.records.iter().find(|record| record.job().on_source_device)?;
    let voters = status.members.iter().filter(|member| member.voter);
    let hosts: BTreeSet<String> = voters.map(|member| host_of(&member.address)).collect();
    (hosts.len() <= 1 && !elsewhere(status).any(v1::BackupRecord::is_scheduled)).then(|| {
        let message = format!("{} is on the same device as the metadata, and would be lost with it", subject(record));
        let remedy = "back up to another disk or machine: `dfsctl cluster backup-schedule add`, or `dfsctl cluster backup DIR \
                      --every PERIOD` in a cron job";
        Finding::warning("backup_same_device", message, remedy)
    })
}

fn failed(record: &v1::BackupRecord, now_ms: u64) -> Option<Finding> {
    if !record.last_run_failed {
        return None;
    }
    let cause = if record.error.is_empty() { String::new() } else { format!(": {}", record.error) };
    let message = format!("{} failed at {}{cause}", subject(record), time(record.failure_unix_ms));
    if record.is_scheduled() {
        return Some(Finding::problem(
            "backup_failed",
            format!("{message}; {}", last_success(record)),
            remedy(record),
        ));
    }
    let is_recent = now_ms.saturating_sub(record.failure_unix_ms) < FAILURE_BY_HAND_MS;
    is_recent.then(|| {
        Finding::warning("backup_failed", message, "mend the cause, and run `dfsctl cluster backup` again")
    })
}

fn old(record: &v1::BackupRecord, now_ms: u64) -> Option<Finding> {
    let (job, from) = (record.job(), record.success_unix_ms.max(record.since_unix_ms));
    let allowed = job.period_ms.saturating_add(job.period_ms.min(MAX_GRACE_MS));
    (record.is_scheduled() && now_ms.saturating_sub(from) > allowed).then(|| {
        let message =
            format!("{} is due every {}, and {}", subject(record), job.period(), last_success(record));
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

fn last_success(record: &v1::BackupRecord) -> String {
    match record.success_unix_ms {
        0 => "it has not succeeded yet".to_owned(),
        last => format!("it last succeeded at {}", time(last)),
    }
}

fn remedy(record: &v1::BackupRecord) -> String {
    let v1::BackupJob { name, machine, .. } = record.job();
    let machine = if machine.is_empty() { "its machine" } else { machine.as_str() };
    format!(
        "read its log on {machine} (`journalctl -u dfs-backup@{name}`, or that of your cron job or CronJob), and run it again \
         (`systemctl start dfs-backup@{name}`). If that machine is gone, schedule it on another one, or end it with \
         `dfsctl cluster backup-schedule rm {name}`"
    )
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
            "confirm the kit that has the current root with `dfsctl pki check-kit DIR`, and copy that one",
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
        findings(&status, hour * HOUR_MS)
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
        assert_eq!(findings(&grown, HOUR_MS), []);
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
