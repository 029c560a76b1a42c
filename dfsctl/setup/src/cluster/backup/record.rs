//! Tells the cluster about backups, so that its findings can name one that is old or has failed.

use std::path::{Component, Path, PathBuf};

use dfs_client::v1::{self, BackupEvent};
use dfs_client::{Client, ErrorCode};
use dfs_proto::backup_job::{MAX_TEXT_BYTES, MIN_PERIOD_MS, check_name};
use dfs_transfer::backup::is_s3_url;
use dfs_types::input::parse_duration_ms;

use crate::machine::installed;
use crate::{CliError, Exit, Output, format};

pub(super) fn parse_period(text: &str) -> Result<u64, String> {
    let ms = parse_duration_ms(text)?;
    if ms < MIN_PERIOD_MS {
        Err("write at least a minute, such as 30min, 6h or 1d".to_owned())
    } else {
        Ok(ms)
    }
}

pub(super) fn parse_name(text: &str) -> Result<String, String> {
    check_name(text.trim()).map(|()| text.trim().to_owned())
}

/// One spelling, by which a run by hand is matched with a schedule.
pub(super) fn full_target(target: &Path) -> String {
    let text = target.to_string_lossy();
    if is_s3_url(&text) {
        return text.trim().trim_end_matches('/').to_owned();
    }
    let full = std::path::absolute(target).unwrap_or_else(|_| target.to_owned());
    let mut plain = PathBuf::new();
    for component in full.components() {
        plain.push(component);
        // Only the file system knows where `..` leads behind a symbolic link.
        if component == Component::ParentDir
            && let Ok(real) = plain.canonicalize()
        {
            plain = real;
        }
    }
    plain.to_string_lossy().into_owned()
}

/// Without a period it is a run by hand.
pub(super) fn job(target: &Path, content: bool, period_ms: Option<u64>, name: Option<&str>) -> v1::BackupJob {
    let mut job = v1::BackupJob {
        name: String::new(),
        period_ms: period_ms.unwrap_or(0),
        content,
        target: bounded(&full_target(target)),
        machine: this_machine(),
        cluster_machine: installed::machine_name().unwrap_or_default(),
        device: if content { String::new() } else { server_kit::device::backing_of(target).device },
        ..Default::default()
    };
    if period_ms.is_some() {
        job.name = name.unwrap_or(job.kind()).to_owned();
    }
    job
}

pub(crate) fn this_machine() -> String {
    bounded(std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim())
}

fn bounded(text: &str) -> String {
    let text = format::printable(text);
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}

/// None below feature level 10.
pub(super) async fn records(client: &Client) -> Result<Option<Vec<v1::BackupRecord>>, CliError> {
    Ok(client.status().await?.backups.filter(|backups| backups.is_recorded).map(|backups| backups.records))
}

/// A backup does not depend on its record, so this only warns.
pub(super) async fn tell(
    client: &Client,
    job: &v1::BackupJob,
    event: BackupEvent,
    error: &str,
    output: Output,
) {
    let Err(refusal) = client.record_backup(job, event, &bounded(error)).await else { return };
    if !matches!(refusal.code, ErrorCode::Unimplemented | ErrorCode::FailedPrecondition) {
        output.warning(format!("the cluster has not recorded this backup: {}", refusal.message));
    } else if event == BackupEvent::Scheduled {
        output.warning("the cluster watches backups from feature level 10 on, so `dfsctl cluster check` does not know of this one yet");
    }
}

pub(super) async fn tell_outcome(
    client: &Client,
    job: &v1::BackupJob,
    failure: Option<&CliError>,
    output: Output,
) {
    let Some(error) = failure else { return tell(client, job, BackupEvent::Succeeded, "", output).await };
    // A mistyped command is no backup, and a caller whom the cluster refuses can record nothing.
    let is_noise =
        job.name.is_empty() && (error.exit == Exit::Usage || (error.exit == Exit::Denied && !job.content));
    if !is_noise {
        tell(client, job, BackupEvent::Failed, &error.message, output).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_has_one_spelling_and_fits_its_record() {
        let target = |text: &str| job(Path::new(text), false, None, None).target;
        assert_eq!([target("/mnt//b/./"), target(" s3://b/dfs/ ")], ["/mnt/b", "s3://b/dfs"]);
        assert_eq!(target("/proc/../mnt/b"), "/mnt/b");
        let long = target(&format!("/a\n{}", "é".repeat(MAX_TEXT_BYTES)));
        assert!(long.len() <= MAX_TEXT_BYTES && !long.contains('\n'));
        assert_eq!(job(Path::new("s3://b"), true, Some(MIN_PERIOD_MS), None).name, "content");
    }
}
