//! One run of `dfsctl cluster backup --content`. Under a lease it copies the state, lists the chunks, sends those that
//! the repository lacks, writes the snapshot, and prunes. Until the snapshot is written, it only adds objects.

use std::future::ready;

use dfs_client::{Client, ErrorCode};
use futures::TryStreamExt as _;
use serde_json::json;

use super::chunk_list;
use super::lease::Lease;
use super::prune::{PruneTotals, prune};
use super::repository::{ObjectName as _, Repository, integrity};
use super::snapshot::{BackupKey, FORMAT, Snapshot};
use super::state::MetadataWriter;
use super::transfer::{ChunkOutcome, TransferTotals, transfer};
use crate::cluster::backup::{BackupArgs, sentence};
use crate::cluster::backup_fetch::{fetch_state, not_continued};
use crate::{CliError, Context, Output, format};
use tool_kit::merge_join::merge_join;

struct BackupRun<'a> {
    args: &'a BackupArgs,
    client: &'a Client,
    repository: &'a Repository,
    key: &'a BackupKey,
    lease: &'a Lease<'a>,
    output: Output,
}

pub(crate) async fn back_up(args: &BackupArgs, client: &Client, context: &Context) -> Result<(), CliError> {
    let repository = &Repository::open(&args.dir.to_string_lossy(), &args.s3).await?;
    context.set_interrupt_message(
        "interrupted; earlier backups are whole, and the same command sends only what is still missing",
    );
    let key = &BackupKey::fetch(client, None).await?;
    let lease = &Lease::take(client, repository.id(), context.output).await?;
    let run = BackupRun { args, client, repository, key, lease, output: context.output };
    lease.hold_during(Box::pin(run.run())).await
}

impl BackupRun<'_> {
    async fn run(&self) -> Result<(), CliError> {
        let Self { repository, key, lease, .. } = *self;
        let (mut snapshot, fetched) = self.send_metadata().await?;
        let sent = self.send_chunks(&snapshot).await?;
        snapshot.missing_chunks = sent.missing;
        // The lease does not keep out another cluster.
        if let Some(last) = self.last().await?.filter(|last| !snapshot.state.may_replace(&last.state)) {
            return Err(not_continued(&repository.url(), &last.state));
        }
        lease.renew().await?;
        repository.put(&snapshot.name(), snapshot.encode(key)).await?;
        let pruned = match self.args.keep_last {
            Some(keep) if sent.missing == 0 => {
                prune(repository, key, lease, keep).await.map_err(|error| CliError {
                    message: format!(
                        "snapshot {} is complete, but pruning failed: {}",
                        snapshot.name().name(),
                        error.message
                    ),
                    ..error
                })?
            }
            _ => PruneTotals::default(),
        };
        self.report(&snapshot, fetched, &sent, &pruned)?;
        if sent.missing > 0 {
            let message = format!(
                "the snapshot lacks {} chunks that no chunk server gave, and nothing was pruned",
                sent.missing
            );
            return Err(integrity(message).with_hint("`dfsctl cluster fsck` names their files: start their chunk servers or purge the files, and back up again"));
        }
        Ok(())
    }

    async fn last(&self) -> Result<Option<Snapshot>, CliError> {
        let Some(name) = self.repository.snapshots().await?.pop() else { return Ok(None) };
        self.repository.snapshot(&name, Some(self.key)).await.map(Some)
    }

    /// Sends the state and the list of its chunks. Also returns how many bytes of the state were new.
    async fn send_metadata(&self) -> Result<(Snapshot, u64), CliError> {
        let last = self.last().await?;
        let mut writer = MetadataWriter::open(self.repository, self.key, self.args.verify).await?;
        let have = match &last {
            Some(last) if last.key_id == self.key.id => writer.reuse(&last.pieces).await?,
            _ => Vec::new(),
        };
        let last = last.as_ref().map(|last| &last.state);
        let (state, fetched) =
            fetch_state(self.client, &mut writer, &self.repository.url(), last, &have, self.output).await?;
        let pieces = state.files.iter().filter_map(|file| writer.files.remove_entry(&file.blake3)).collect();
        let mut snapshot =
            Snapshot { format: FORMAT, state, key_id: self.key.id.clone(), pieces, ..Snapshot::default() };
        chunk_list::write(self.client, self.lease.position, &writer, &mut snapshot).await?;
        Ok((snapshot, fetched))
    }

    async fn send_chunks(&self, snapshot: &Snapshot) -> Result<TransferTotals, CliError> {
        let repository = self.repository;
        let jobs = merge_join(chunk_list::read(repository, &snapshot.chunk_list), repository.list())
            .try_filter_map(|(key, (wanted, stored))| {
                ready(Ok(wanted.map(|length| ((key, stored == wanted), length))))
            });
        let send = async |(key, is_listed)| {
            if is_listed && (!self.args.verify || repository.get(&key).await?.is_some()) {
                return Ok(ChunkOutcome::Present);
            }
            match self.client.read_sealed_chunk(key).await {
                Err(error) if error.code == ErrorCode::ChunkNotFound => {
                    Ok(ChunkOutcome::Missing(error.message))
                }
                sealed => repository.put(&key, sealed?).await.map(|()| ChunkOutcome::Copied),
            }
        };
        transfer(jobs, snapshot.chunk_bytes, self.output, send).await
    }

    fn report(
        &self,
        snapshot: &Snapshot,
        fetched: u64,
        sent: &TransferTotals,
        pruned: &PruneTotals,
    ) -> Result<(), CliError> {
        let (state, name, target) = (&snapshot.state, snapshot.name().name(), self.repository.url());
        let value = json!({
            "target": target,
            "snapshot": name,
            "taken": state.taken,
            "position": state.position,
            "files": state.user_files,
            "bytes": state.bytes(),
            "fetched_bytes": fetched,
            "master_key_id": state.master_key_id,
            "other_master_key_ids": state.other_master_key_ids,
            "chunks": snapshot.chunks,
            "chunk_bytes": snapshot.chunk_bytes,
            "sent_chunks": sent.chunks,
            "sent_bytes": sent.bytes,
            "missing_chunks": sent.missing,
            "pruned_snapshots": pruned.snapshots,
            "pruned_chunks": pruned.chunks,
        });
        self.output.result(&value, || {
            let (all, new) = (format::size(snapshot.chunk_bytes), format::size(sent.bytes));
            let mut text = format!(
                "wrote snapshot {name} to {target}: {} chunks ({all}), of which {} ({new}) were sent\n",
                snapshot.chunks, sent.chunks
            );
            if pruned.snapshots + pruned.chunks > 0 {
                text += &format!("pruned {} snapshots and {} chunks\n", pruned.snapshots, pruned.chunks);
            }
            text + &sentence(state, fetched)
        })
    }
}
