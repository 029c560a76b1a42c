//! What `dfsctl cluster backup` and `restore` print about the snapshots and the chunks of a content backup.

use dfs_client::Client;
use dfs_transfer::backup::{self, Losses, Repository, RestoreReport};
use serde_json::{Value, json};

use super::topology;
use crate::{CliError, Exit, Output, format, table};

/// Also the machines of the snapshot `chosen`, or of the newest that can be read. `source` is for [`topology::to_text`].
pub(super) async fn list_snapshots(
    repository: &Repository,
    chosen: Option<&str>,
    source: &str,
    output: Output,
) -> Result<(), CliError> {
    let list = backup::list_snapshots(repository, &output).await?;
    let rows = list.snapshots.iter().map(|snapshot| {
        [
            snapshot.name.clone(),
            snapshot.files.to_string(),
            format::size(snapshot.chunk_bytes),
            snapshot.missing_chunks.to_string(),
            format::printable(&snapshot.master_key_id),
        ]
    });
    let header = ["SNAPSHOT", "FILES", "CONTENT", "MISSING CHUNKS", "MASTER KEY"];
    let described = match chosen.or(list.snapshots.last().map(|newest| newest.name.as_str())) {
        Some(name) => Some(backup::describe_snapshot(repository, Some(name)).await?.1),
        None => None,
    };
    let mut value = json!(list);
    add_fields(&mut value, topology::to_json(described.as_ref()));
    output.result(&value, || {
        let machines = described.iter().map(|backup| format!("\n\n{}", topology::to_text(backup, source)));
        table::table(header, &["MASTER KEY"], rows) + &machines.collect::<String>()
    })?;
    match &list.unreadable[..] {
        [] => Ok(()),
        names => Err(integrity(format!("{} snapshots cannot be read: {}", names.len(), names.join(", ")))),
    }
}

/// Puts back every chunk that the cluster has lost. Prints the result, added to `value` and before `text`.
pub(super) async fn restore_chunks(
    repository: &Repository,
    client: &Client,
    value: Value,
    text: &str,
    output: Output,
) -> Result<(), CliError> {
    report_chunks(&backup::restore_chunks(repository, client, &output).await?, value, text, output)
}

/// Fails after the result if chunks are missing.
pub(crate) fn report_chunks(
    done: &RestoreReport,
    mut value: Value,
    text: &str,
    output: Output,
) -> Result<(), CliError> {
    add_fields(&mut value, json!(done));
    let (missing, unreadable) = (done.losses.missing_chunks, done.unreadable_chunks);
    output.result(&value, || {
        let (size, losses) = (format::size(done.restored_bytes), losses_text(&done.losses, "not restored"));
        format!("restored {} chunks ({size}){text}{losses}", done.restored_chunks)
    })?;
    if missing == 0 {
        return Ok(());
    }
    let (why, hint) = match (missing - unreadable, unreadable) {
        (_, 0) => (
            "are missing or damaged in the backup".to_owned(),
            "if you have another backup, restore from it with --chunks-only",
        ),
        (damaged, _) => (
            format!(
                "were not restored: the S3 server did not give {unreadable}, and {damaged} are missing or damaged"
            ),
            "those that it did not give may be whole: mend what it reports, and restore them with --chunks-only",
        ),
    };
    Err(integrity(format!("{missing} lost chunks {why}; all others are restored")).with_hint(hint))
}

/// Empty, or paragraphs that follow other text. `state` says what became of the files.
pub(super) fn losses_text(losses: &Losses, state: &str) -> String {
    let mut text = String::new();
    if losses.missing_chunks > 0 {
        text += &format!("\n\n{} chunks are {state}:", losses.missing_chunks);
        for chunk in &losses.failed_chunks {
            text += &format!("\n  {}", format::printable(&chunk.message));
        }
        if losses.missing_chunks > losses.failed_chunks.len() as u64 {
            text += "\n  and more";
        }
    }
    if losses.affected_versions > 0 {
        text += &format!("\n\n{} versions of files need them:", losses.affected_versions);
        for file in &losses.affected_files {
            text += &format!("\n  {} (version {})", format::printable(&file.path), file.version);
        }
    }
    if losses.affected_partial {
        text += "\nThe list of files is not complete. `dfsctl cluster fsck` shows those that the cluster has lost.";
    }
    text
}

/// Both are JSON objects.
pub(super) fn add_fields(value: &mut Value, more: Value) {
    if let (Value::Object(fields), Value::Object(more)) = (value, more) {
        fields.extend(more);
    }
}

pub(crate) fn integrity(message: String) -> CliError {
    CliError { exit: Exit::Integrity, code: "integrity", message, hint: None, advice: None }
}
