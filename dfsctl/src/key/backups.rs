//! The backups that an older master key must outlive, by the cluster's records.

use dfs_client::{Client, v1};

use crate::{CliError, Exit, format};

/// The targets whose newest backup needs another master key than the present one.
pub(super) async fn needing_old_keys(
    client: &Client,
    info: &v1::MasterKeyInfo,
) -> Result<Vec<String>, CliError> {
    let records = client.status().await?.backups.unwrap_or_default().records;
    let older = records.iter().filter(|record| needs_old_key(record, info));
    Ok(older.map(|record| record.job().target.clone()).collect())
}

/// A record from below feature level 13 names no keys, so its time decides.
fn needs_old_key(record: &v1::BackupRecord, info: &v1::MasterKeyInfo) -> bool {
    if record.master_key_ids.is_empty() {
        return (1..=info.done_unix_ms).contains(&record.success_unix_ms);
    }
    record.needs_other_keys_than(&[&info.key_id])
}

pub(super) fn must_be_renewed(targets: &[String]) -> Result<(), CliError> {
    if targets.is_empty() {
        return Ok(());
    }
    let targets = targets.join(", ");
    let message =
        format!("the old master key is still needed by the newest backup in {}", format::printable(&targets));
    Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(
        "nothing was changed. Back up there again: `dfsctl cluster backup-schedule ls` shows the schedules. Then repeat this \
         command, with a new file for --status. --abandon-backups removes the key, and leaves those backups unreadable",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_record_decide_and_otherwise_its_time() {
        let info = v1::MasterKeyInfo { key_id: vec![2; 16].into(), done_unix_ms: 50, ..Default::default() };
        let needs = |success_unix_ms, ids: &[u8]| {
            let master_key_ids = ids.iter().map(|id| vec![*id; 16].into()).collect();
            needs_old_key(&v1::BackupRecord { success_unix_ms, master_key_ids, ..Default::default() }, &info)
        };
        assert_eq!([needs(60, &[1]), needs(60, &[2, 1]), needs(60, &[2])], [true, true, false]);
        assert_eq!([needs(0, &[]), needs(40, &[]), needs(60, &[])], [false, true, false]);
    }
}
