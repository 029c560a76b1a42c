//! One run of `dfsctl cluster backup --content`. Under a lease it copies the state, lists the chunks, sends those that
//! the repository lacks, writes the snapshot, and prunes. Until the snapshot is written, it only adds objects.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::ready;

use dfs_client::{Client, ErrorCode};
use dfs_types::{ChunkKey, Clock as _, SystemClock};
use futures::TryStreamExt as _;

use super::chunk_list;
use super::fault::{FaultStreak, in_context};
use super::fetch::{fetch_state, not_continued};
use super::lease::Lease;
use super::losses::Losses;
use super::manifest::Backup;
use super::prune::{PruneReport, prune};
use super::repository::{ObjectName, Repository};
use super::scrub::ScrubRange;
use super::snapshot::{BackupKey, FORMAT, MAX_UNREADABLE_SNAPSHOTS, Snapshot, SnapshotName};
use super::state::MetadataWriter;
use super::transfer::{ChunkOutcome, TransferTotals, transfer};
use tool_kit::format::printable;
use tool_kit::merge_join::merge_join;
use tool_kit::{CliError, Reporter};

/// A snapshot names so many suspect chunks. After a full list, the next run verifies all chunks.
const MAX_SUSPECTS: usize = 1000;
/// How often the state is asked for while the S3 server stalls. Each time, what was stored stays.
const FETCH_TRIES: u32 = 5;

#[derive(Clone, Copy, Default)]
pub struct BackupOptions {
    /// Read back all that the repository has already, and not only this run's part.
    pub verify: bool,
    /// Of its schedule.
    pub period_ms: Option<u64>,
    /// Prune all but so many complete snapshots.
    pub keep_last: Option<u16>,
}

/// A run that has written its snapshot.
pub struct BackupReport {
    pub snapshot: String,
    pub state: Backup,
    /// The master key that seals its metadata, in hex. It differs from the state's if a rotation came between.
    pub key_id: String,
    /// The bytes of the state that were new.
    pub fetched_bytes: u64,
    pub chunks: u64,
    pub chunk_bytes: u64,
    pub sent_chunks: u64,
    pub sent_bytes: u64,
    /// With any, the snapshot is incomplete and nothing was pruned.
    pub losses: Losses,
    /// Of the snapshots just before this one. With any, nothing was pruned.
    pub unreadable_snapshots: Vec<CliError>,
    pub pruned: PruneReport,
}

/// The end of the repository's list of snapshots.
#[derive(Default)]
struct History {
    newest: Option<SnapshotName>,
    /// The newest that can be read.
    last: Option<Snapshot>,
    /// Why those after it cannot.
    unreadable: Vec<CliError>,
}

struct BackupRun<'a> {
    options: BackupOptions,
    client: &'a Client,
    repository: &'a Repository,
    key: &'a BackupKey,
    lease: &'a Lease<'a>,
    reporter: &'a dyn Reporter,
}

pub async fn back_up(
    client: &Client,
    repository: &Repository,
    options: BackupOptions,
    reporter: &dyn Reporter,
) -> Result<BackupReport, CliError> {
    let key = &BackupKey::fetch(client, None).await?;
    let lease = &Lease::take(client, repository.id(), reporter).await?;
    let run = BackupRun { options, client, repository, key, lease, reporter };
    lease.hold_during(Box::pin(run.run())).await
}

impl BackupRun<'_> {
    async fn run(&self) -> Result<BackupReport, CliError> {
        let Self { repository, key, lease, .. } = *self;
        let before = self.history().await?;
        before.unreadable.iter().for_each(|error| self.reporter.warning(&error.message));
        let scrub = self.scrub_after(before.last.as_ref());
        let (mut snapshot, fetched) = self.send_metadata(before.last.as_ref(), scrub).await?;
        let (mut sent, suspects) =
            self.send_chunks(&snapshot, &before.last.unwrap_or_default(), scrub).await?;
        // The lease does not keep out another cluster.
        let now = self.history().await?;
        if let Some(last) = now.last.filter(|last| !snapshot.state.may_replace(&last.state)) {
            return Err(not_continued(&repository.url(), &last.state));
        }
        let name = snapshot.name();
        snapshot.missing_chunks = sent.losses.missing_chunks;
        snapshot.suspect_chunks = suspects;
        snapshot.scrubbed_to = scrub.end();
        snapshot.previous =
            now.newest.max(before.newest).filter(|last| *last != name).map(|last| last.name());
        lease.renew().await?;
        self.write_snapshot(&snapshot).await?;
        let pruned = match self.options.keep_last {
            Some(keep) if snapshot.missing_chunks == 0 && before.unreadable.is_empty() => {
                prune(repository, key, lease, &name, keep).await
            }
            _ => PruneReport::default(),
        };
        sent.losses.find_files(self.client, self.reporter).await;
        Ok(BackupReport {
            snapshot: name.name(),
            state: snapshot.state,
            key_id: snapshot.key_id,
            fetched_bytes: fetched,
            chunks: snapshot.chunks,
            chunk_bytes: snapshot.chunk_bytes,
            sent_chunks: sent.chunks,
            sent_bytes: sent.bytes,
            losses: sent.losses,
            unreadable_snapshots: before.unreadable,
            pruned,
        })
    }

    fn scrub_after(&self, last: Option<&Snapshot>) -> ScrubRange {
        let taken_ms = last.and_then(|last| s3_protocol::dates::read_iso(&last.state.taken));
        let since_ms =
            taken_ms.map_or(0, |taken_ms| SystemClock::new().unix_millis().saturating_sub(taken_ms));
        let range =
            ScrubRange::next(last.map_or(0, |last| last.scrubbed_to), self.options.period_ms, since_ms);
        if self.options.verify { range.widened() } else { range }
    }

    /// It counts only if a restore would find it and could read it.
    async fn write_snapshot(&self, snapshot: &Snapshot) -> Result<(), CliError> {
        let (repository, name) = (self.repository, snapshot.name());
        repository.put(&name, snapshot.encode(self.key)).await??;
        let written = repository.snapshot(&name, Some(self.key)).await?;
        written.map_err(|fault| in_context("the new snapshot cannot be read back", fault.error))?;
        if repository.snapshots().await?.contains(&name) {
            return Ok(());
        }
        let url = repository.url_of(&name);
        Err(CliError::failed(format!("the S3 server does not list {url}, so a restore would not find it"))
            .with_hint("MinIO lists nothing below a prefix that is also the name of an object: back up to another prefix"))
    }

    /// One bad snapshot must not end all backups. But without a good one, nothing shows whose repository this is.
    async fn history(&self) -> Result<History, CliError> {
        let mut names = self.repository.snapshots().await?;
        let mut history = History::default();
        for name in names.iter().rev().take(MAX_UNREADABLE_SNAPSHOTS) {
            match self.repository.snapshot(name, Some(self.key)).await? {
                Ok(last) => {
                    history.last = Some(last);
                    break;
                }
                Err(fault) => history.unreadable.push(fault.error),
            }
        }
        history.newest = names.pop();
        match (&mut history.last, &history.newest) {
            // The cluster must continue the unreadable ones too.
            (Some(last), Some(newest)) => last.state.position = newest.position,
            (None, Some(_)) => {
                let error = in_context("no recent snapshot can be read", history.unreadable.swap_remove(0));
                return Err(error.with_hint("make it readable, or back up to another prefix"));
            }
            (_, None) => {}
        }
        Ok(history)
    }

    /// Sends the state and the list of its chunks. Also returns how many bytes of the state were new.
    async fn send_metadata(
        &self,
        last: Option<&Snapshot>,
        scrub: ScrubRange,
    ) -> Result<(Snapshot, u64), CliError> {
        let mut writer = MetadataWriter::open(self.repository, self.key, scrub).await?;
        if let Some(last) = last.filter(|last| last.key_id == self.key.id) {
            writer.reuse(&last.pieces).await?;
        }
        let (url, last, mut attempts) = (self.repository.url(), last.map(|last| &last.state), 0);
        let (state, fetched) = loop {
            let have = writer.hashes();
            (writer.was_slow, attempts) = (false, attempts + 1);
            match fetch_state(self.client, &mut writer, &url, last, &have, self.reporter).await {
                Err(error) if writer.was_slow && error.code != "s3" && attempts < FETCH_TRIES => {
                    self.reporter
                        .note("the metadata server did not wait for the S3 server; asking it for the rest");
                }
                outcome => break outcome?,
            }
        };
        let pieces = state.files.iter().filter_map(|file| writer.files.remove_entry(&file.blake3)).collect();
        let mut snapshot =
            Snapshot { format: FORMAT, state, key_id: self.key.id.clone(), pieces, ..Snapshot::default() };
        chunk_list::write(self.client, self.lease.position, &mut writer, &mut snapshot).await?;
        Ok((snapshot, fetched))
    }

    /// Also returns the suspect chunks of the new snapshot.
    async fn send_chunks(
        &self,
        snapshot: &Snapshot,
        last: &Snapshot,
        scrub: ScrubRange,
    ) -> Result<(TransferTotals, Vec<String>), CliError> {
        let repository = self.repository;
        let scrub = if last.suspect_chunks.len() >= MAX_SUSPECTS { scrub.widened() } else { scrub };
        let suspects: BTreeSet<ChunkKey> =
            last.suspect_chunks.iter().filter_map(|name| <ChunkKey as ObjectName>::parse(name)).collect();
        let jobs = merge_join(chunk_list::read(repository, &snapshot.chunk_list), repository.list())
            .try_filter_map(|(key, (wanted, stored))| {
                ready(Ok(wanted.map(|length| ((key, stored == wanted), length))))
            });
        let (streak, still_suspect) = (FaultStreak::beyond(last.missing_chunks), RefCell::new(Vec::new()));
        let send = async |(key, is_listed): (ChunkKey, bool)| -> Result<ChunkOutcome, CliError> {
            if is_listed && !scrub.covers(&key.chunk.0) && !suspects.contains(&key) {
                return Ok(ChunkOutcome::Present);
            }
            let outcome = self.send_chunk(key, is_listed, &streak).await?;
            let mut names = still_suspect.borrow_mut();
            if is_listed && matches!(outcome, ChunkOutcome::Missing { .. }) && names.len() < MAX_SUSPECTS {
                names.push(key.name());
            }
            Ok(outcome)
        };
        let sent = transfer(jobs, snapshot.chunk_bytes, self.reporter, send).await?;
        Ok((sent, still_suspect.take()))
    }

    /// A chunk that `is_listed` is sent only if it cannot be read, and must be readable afterwards.
    async fn send_chunk(
        &self,
        key: ChunkKey,
        is_listed: bool,
        streak: &FaultStreak,
    ) -> Result<ChunkOutcome, CliError> {
        let repository = self.repository;
        if is_listed {
            match repository.get(&key).await? {
                Ok(_) => {
                    streak.reset();
                    return Ok(ChunkOutcome::Present);
                }
                Err(fault) => {
                    self.reporter.note(&format!("sending again: {}", printable(&fault.error.message)))
                }
            }
        }
        let sealed = match self.client.read_sealed_chunk(key).await {
            Err(error) if error.code == ErrorCode::ChunkNotFound => {
                return Ok(ChunkOutcome::missing(key, error.message));
            }
            sealed => sealed?,
        };
        let mut outcome = repository.put(&key, sealed).await?;
        let was_copied = outcome.is_ok();
        if is_listed && was_copied {
            outcome = repository.get(&key).await?.map(drop);
        }
        Ok(match streak.check(outcome)? {
            Ok(()) => ChunkOutcome::Copied,
            Err(fault) => ChunkOutcome::Missing { key, why: fault.error.message, was_copied },
        })
    }
}
