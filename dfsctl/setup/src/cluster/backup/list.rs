//! `dfsctl cluster backup-schedule ls`: the cluster's records of backups.

use std::path::Path;

use dfs_client::v1;
use serde_json::{Value, json};

use super::record::{self, records};
use crate::machine::backup_timer::LocalSchedule;
use crate::{CliError, Context, format, table};

pub(super) async fn run(context: &Context) -> Result<(), CliError> {
    let all = match records(&context.client().await?).await? {
        Some(records) => records,
        None => {
            context.output.warning("the cluster records backups from feature level 10 on: these are only the schedules of this machine");
            let unrecorded = |local: LocalSchedule| v1::BackupRecord {
                job: Some(record::job(
                    Path::new(&local.target),
                    local.content,
                    Some(local.period_ms),
                    Some(&local.name),
                )),
                ..Default::default()
            };
            LocalSchedule::all().into_iter().map(unrecorded).collect()
        }
    };
    context.output.result(&json!({ "backups": all.iter().map(record_json).collect::<Vec<_>>() }), || {
        if all.is_empty() {
            return "no backup is scheduled or recorded".to_owned();
        }
        let row = |record: &v1::BackupRecord| {
            let job = record.job();
            let (name, every) = if record.is_scheduled() {
                (job.name.clone(), job.period())
            } else {
                ("(by hand)".to_owned(), "-".to_owned())
            };
            let (target, machine) = (format::printable(&job.target), format::printable(&job.machine));
            [name, job.kind().to_owned(), every, target, machine, format::time(record.success_unix_ms)]
        };
        let header = ["NAME", "KIND", "EVERY", "TARGET", "MACHINE", "LAST SUCCESS"];
        let mut text = table::table(header, &["KIND", "MACHINE"], all.iter().map(row));
        for record in all.iter().filter(|record| record.last_run_failed) {
            let ([name, ..], at) = (row(record), format::time(record.failure_unix_ms));
            let verb = if record.job().ended { "ended" } else { "failed" };
            text += &format!("\n\n{name} {verb} at {at}: {}", format::printable(&record.error));
        }
        text
    })
}

fn record_json(record: &v1::BackupRecord) -> Value {
    let (job, time) = (record.job(), |unix_ms: u64| (unix_ms != 0).then(|| format::time(unix_ms)));
    json!({
        "name": record.is_scheduled().then_some(&job.name),
        "content": job.content,
        "target": job.target,
        "machine": job.machine,
        "every_seconds": record.is_scheduled().then_some(job.period_ms / 1000),
        "last_success": time(record.success_unix_ms),
        "last_failure": time(record.failure_unix_ms),
        "error": record.last_run_failed.then_some(&record.error),
    })
}
