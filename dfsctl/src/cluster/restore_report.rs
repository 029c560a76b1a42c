//! What `dfsctl cluster restore` prints about the snapshots and the chunks of a content backup.

use dfs_client::Client;
use dfs_transfer::backup::{self, Repository};
use serde_json::{Value, json};

use crate::{CliError, Exit, Output, format, table};

pub(super) async fn list_snapshots(repository: &Repository, output: Output) -> Result<(), CliError> {
    let snapshots = backup::list_snapshots(repository, &output).await?;
    let rows = snapshots.iter().map(|snapshot| {
        [
            snapshot.name.clone(),
            snapshot.files.to_string(),
            format::size(snapshot.chunk_bytes),
            snapshot.missing_chunks.to_string(),
            format::printable(&snapshot.master_key_id),
        ]
    });
    let header = ["SNAPSHOT", "FILES", "CONTENT", "MISSING CHUNKS", "MASTER KEY"];
    output.result(&json!({ "snapshots": snapshots }), || table::table(header, &["MASTER KEY"], rows))
}

/// Puts back every chunk that the cluster has lost. Prints the result, added to `value` and before `text`.
pub(super) async fn restore_chunks(
    repository: &Repository,
    client: &Client,
    mut value: Value,
    text: &str,
    output: Output,
) -> Result<(), CliError> {
    let done = backup::restore_chunks(repository, client, &output).await?;
    value["restored_chunks"] = done.restored_chunks.into();
    value["restored_bytes"] = done.restored_bytes.into();
    value["missing_chunks"] = done.missing_chunks.into();
    output.result(&value, || {
        format!("restored {} chunks ({}){text}", done.restored_chunks, format::size(done.restored_bytes))
    })?;
    if done.missing_chunks > 0 {
        let message = format!(
            "{} lost chunks are missing or damaged in the backup; all others are restored",
            done.missing_chunks
        );
        let error = CliError { exit: Exit::Integrity, code: "integrity", message, hint: None };
        return Err(error.with_hint("`dfsctl cluster fsck` names their files. If you have another backup, restore from it with --chunks-only"));
    }
    Ok(())
}
