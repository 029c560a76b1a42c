//! What the cluster is told when a backup schedule ends. One that ends with its machine keeps its record, as a problem, until
//! an operator adds it elsewhere or removes it.

use cluster_health::machines::Machine;
use dfs_client::Client;
use dfs_client::v1::{self, BackupEvent};
use dfs_types::ids::from_hex;

use super::record::{self, records};
use crate::machine::backup_timer::LocalSchedule;
use crate::{CliError, Exit, Output, format};

const KEY_LABEL: &str = "backup schedule ";

#[derive(Clone, Copy)]
pub(crate) enum EndCause {
    NotWanted,
    MachineLeft,
}

/// For the plan of a removal.
pub(crate) fn step(name: &str, target: &str) -> String {
    format!("end the backup schedule {name}, which writes to {target}")
}

pub(crate) fn notice(name: &str, target: &str) -> String {
    format!(
        "the backup {name} to {target} has ended: `dfsctl cluster backup-schedule add` on another machine goes on with it"
    )
}

pub(crate) fn schedules_of(machines: &[Machine], status: &v1::ClusterStatusResponse) -> Vec<v1::BackupJob> {
    let scheduled =
        status.backups.iter().flat_map(|backups| &backups.records).filter(|record| record.is_scheduled());
    let jobs = scheduled.map(v1::BackupRecord::job);
    jobs.filter(|job| !job.ended && machines.iter().any(|machine| runs_on(job, machine))).cloned().collect()
}

/// By the host's name only if nothing else is known, because a replacement may have the same one.
fn runs_on(job: &v1::BackupJob, machine: &Machine) -> bool {
    if !job.cluster_machine.is_empty() {
        return job.cluster_machine == machine.name;
    }
    let (host, label) = (machine.host(), machine.host().split('.').next().unwrap_or_default());
    [machine.name.as_str(), host, label].iter().any(|name| name.eq_ignore_ascii_case(&job.machine))
}

/// It names the machine, so that the key can be revoked from elsewhere.
pub(super) fn key_label(job: &v1::BackupJob) -> String {
    let machine = if job.cluster_machine.is_empty() { &job.machine } else { &job.cluster_machine };
    format!("{KEY_LABEL}{} on {machine}", job.name)
}

/// A schedule that has moved on has left its key on the machine. Labels of release 1.0.0-rc.2 name only the schedule.
fn is_key_of(label: &str, jobs: &[v1::BackupJob], machines: &[Machine]) -> bool {
    let Some(schedule) = label.strip_prefix(KEY_LABEL) else { return false };
    let machine = schedule.split_once(" on ").map(|(_, machine)| machine);
    jobs.iter().any(|job| schedule == job.name || label == key_label(job))
        || machines.iter().any(|one| machine == Some(one.name.as_str()))
}

/// The ids of the API keys of these schedules, and of all schedules that these machines have had, but for the caller's own key.
pub(crate) async fn keys_of(
    client: &Client,
    jobs: &[v1::BackupJob],
    machines: &[Machine],
) -> Result<Vec<bytes::Bytes>, CliError> {
    let (in_use, mut found) = (client.who_am_i().await?.credential_id, Vec::new());
    for admin in client.principals().await?.iter().filter(|user| user.role() == v1::Role::Admin) {
        let keys = client.api_keys(&admin.name).await?.into_iter();
        found.extend(keys.filter(|key| is_key_of(&key.label, jobs, machines)).map(|key| key.credential_id));
    }
    found.retain(|id| *id != in_use);
    Ok(found)
}

/// As a failure, which a cluster at feature level 10 reports too.
pub(crate) async fn record_end(client: &Client, job: &v1::BackupJob) -> Result<(), CliError> {
    // Another machine may have taken the schedule over while this one drained.
    if records(client).await?.iter().flatten().any(|record| record.job() == job) {
        let ended = v1::BackupJob { ended: true, ..job.clone() };
        client.record_backup(&ended, BackupEvent::Failed, "its machine has left the cluster").await?;
    }
    Ok(())
}

/// Tells the cluster that a schedule of this machine has ended, and revokes its key.
pub(crate) async fn withdraw(
    client: &Client,
    local: &LocalSchedule,
    cause: EndCause,
    output: Output,
) -> Result<(), CliError> {
    let (name, known) = (&local.name, records(client).await?.unwrap_or_default());
    match taken_over_by(&known, name, &record::this_machine()) {
        Some(other) => output.warning(format!(
            "the cluster goes on watching {name}, because {} has that schedule too. If it has not: `dfsctl cluster \
             backup-schedule rm {name}`",
            format::printable(other)
        )),
        None => match (cause, known.iter().find(|record| record.job().name == *name)) {
            (EndCause::MachineLeft, Some(record)) => record_end(client, record.job()).await?,
            _ => drop(forget(client, name).await?),
        },
    }
    revoke_key(client, local, output).await;
    Ok(())
}

/// The other machine that has last reported under this name. A schedule is often added there before it ends here.
fn taken_over_by<'r>(known: &'r [v1::BackupRecord], name: &str, this_machine: &str) -> Option<&'r str> {
    let job = known.iter().filter_map(|record| record.job.as_ref()).find(|job| job.name == name)?;
    (job.machine != this_machine).then_some(job.machine.as_str())
}

/// Returns what the cluster had under this name.
pub(super) async fn forget(client: &Client, name: &str) -> Result<Option<v1::BackupJob>, CliError> {
    let known = records(client).await?.unwrap_or_default();
    let job = known.into_iter().filter_map(|record| record.job).find(|job| job.name == name);
    if let Some(job) = &job {
        client.record_backup(job, BackupEvent::Unscheduled, "").await?;
    }
    Ok(job)
}

pub(super) async fn revoke_key(client: &Client, schedule: &LocalSchedule, output: Output) {
    let Some(id) = from_hex::<16>(&schedule.credential_id) else { return };
    match client.revoke_api_key(&id).await {
        Err(error) if Exit::from(error.code) != Exit::NotFound => {
            output.warning(format!(
                "the API key {} of the schedule is not revoked: {}",
                format::id(&id),
                error.message
            ));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_of_a_replacement_does_not_end_with_the_old_machine() {
        let old = Machine { name: "b".into(), servers: Vec::new() };
        let ends = |host: &str, joined: &str| {
            runs_on(
                &v1::BackupJob { machine: host.into(), cluster_machine: joined.into(), ..Default::default() },
                &old,
            )
        };
        assert!(ends("storage7", "b") && ends("B", ""));
        assert!(!ends("b", "b2") && !ends("a", ""));
    }

    #[test]
    fn a_machine_takes_only_its_own_keys_along() {
        let jobs =
            [v1::BackupJob { name: "daily".into(), cluster_machine: "b".into(), ..Default::default() }];
        let machines = [Machine { name: "b".into(), servers: Vec::new() }];
        for (label, expected) in [
            ("backup schedule daily on b", true),
            ("backup schedule daily", true),
            ("backup schedule moved on b", true),
            ("backup schedule daily on a", false),
            ("backup schedule hourly", false),
            ("operator on b", false),
        ] {
            assert_eq!(is_key_of(label, &jobs, &machines), expected, "{label}");
        }
    }

    #[test]
    fn a_schedule_that_has_moved_stays_watched() {
        let job = v1::BackupJob { name: "content".into(), machine: "b".into(), ..Default::default() };
        let known = [v1::BackupRecord { job: Some(job), ..Default::default() }];
        assert_eq!(taken_over_by(&known, "content", "a"), Some("b"));
        assert_eq!(taken_over_by(&known, "content", "b"), None);
        assert_eq!(taken_over_by(&known, "metadata", "a"), None);
    }
}
