//! Makes a draft the next version of its file. Each commit is conditional, and the loser of a race is saved under a conflict
//! key. After any other failure the draft stays in the spool, synced, and is retried.

use std::sync::Arc;
use std::time::{Duration, Instant};

use dfs_client::ErrorCode;
use dfs_client::attributes::outlives_content;
use metrics::counter;

use super::conflicts::needless;
use super::send::{Attempt, Published};
use super::superseded::superseded;
use super::{BACKOFF, FileState, FileSystem, timed_out};
use crate::attr::now_ns;
use crate::cache::Node;
use crate::error::{Errno, Result, is_revoked, is_transient};
use crate::lineage;
use crate::store::{Committed, Content, Labels, Object, StoreResult};
use crate::telemetry::COMMITS;

/// For a step of a commit that no caller waits for. The SDK gives up much earlier if nothing moves.
const BACKGROUND_STEP: Duration = Duration::from_secs(3600);
/// How long the SDK tries before it reports an outage.
const SDK_PATIENCE: Duration = Duration::from_secs(30);
/// What follows the creation of a file so soon is concurrent with any change that the creation has not seen.
pub(super) const AS_CURRENT: Duration = Duration::from_millis(3);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    /// Repeats through an outage, for the mount's timeout.
    Caller,
    /// One attempt, however slow the network is.
    Background,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    /// The draft's own key, or a conflict key.
    File,
    Fragment,
}

impl FileSystem {
    /// A lost race is no error here: it sets `has_lost`, and the inode has the path of the conflict copy.
    pub(super) async fn commit(&self, number: u64, state: &mut FileState, patience: Patience) -> Result<()> {
        // No condition keeps a new file from bringing back a folder that another client has renamed.
        let is_new = state
            .draft
            .as_ref()
            .is_some_and(|draft| draft.journal.if_version == 0 && draft.journal.key.contains('/'));
        let begun = self.tree().inodes.dirty.get(&number).and_then(|backlog| backlog.begun);
        if is_new && begun.is_some_and(|begun| begun.elapsed() > AS_CURRENT) {
            self.catch_up().await;
            self.relocate(number, state);
        }
        let (attr, is_removed) =
            self.tree().inodes.get(number).map(|inode| (inode.attr, inode.is_removed))?;
        let has_edits = state.is_unfinished();
        let Some(draft) = state.draft.as_mut().filter(|_| !is_removed) else { return Ok(()) };
        let mut labels = attr.label(&draft.journal.labels);
        // A retry sends the same labels, by which it knows its own commit.
        if !draft.journal.is_closed() {
            if draft.journal.copy_of().is_none() {
                labels.metadata.retain(|name, _| outlives_content(name));
            }
            lineage::unmark(&mut labels);
            // Each file that is written after an exclusive creation would have the mark.
            if let Some(base) = draft.journal.appends_to().filter(|base| base.size > 0 || !has_edits) {
                lineage::mark(&mut labels, base, draft.journal.size);
            }
        }
        if let Err(error) = draft.close(&labels) {
            // On a full disk, the commit is the way out.
            tracing::warn!(%error, "cannot write to the spool");
            draft.journal.labels = labels;
        }
        state.writers.values_mut().for_each(|writer| writer.has_edited = false);
        let outcome = tokio::select! {
            outcome = self.publish(number, state, patience, Destination::File) => outcome,
            () = self.abandon.notified() => Err(timed_out()),
        };
        if outcome.as_ref().is_err_and(|error| *error == needless()) {
            self.discard(number, state);
            return Ok(());
        }
        counter!(COMMITS, "result" => if outcome.is_ok() { "ok" } else { "failed" }).increment(1);
        match outcome {
            Ok(published) => self.finish(number, state, published).await,
            Err(error) => {
                self.postpone(number, state, &error);
                Err(Errno::of(&error))
            }
        }
    }

    /// Removes the draft.
    pub(super) fn discard(&self, number: u64, state: &mut FileState) {
        (state.stream, state.is_random, state.is_due) = (None, false, false);
        (state.is_in_doubt, state.has_own_access, state.partial_key) = (false, false, None);
        state
            .writers
            .values_mut()
            .for_each(|writer| (writer.has_changed, writer.has_edited) = (false, false));
        if let Some(draft) = state.draft.take() {
            draft.remove();
        }
        self.settle(number);
    }

    pub(super) async fn publish(
        &self,
        number: u64,
        state: &mut FileState,
        patience: Patience,
        destination: Destination,
    ) -> StoreResult<Published> {
        let mut limit = if patience == Patience::Caller { self.options.timeout } else { BACKGROUND_STEP };
        let (mut rewrites, mut retry) = (false, 0);
        loop {
            let (start, was_streamed) = (Instant::now(), state.stream.is_some());
            let outcome = match (self.narrow_if_orphan(number, state).await, destination) {
                (Err(error), _) => Err(error),
                (Ok(()), Destination::Fragment) => self.send_fragment(state, rewrites, limit).await,
                (Ok(()), Destination::File) => match self.attempt(number, state, rewrites, limit).await {
                    Err(error) if error == superseded() => self.salvage(number, state, limit).await,
                    outcome => outcome,
                },
            };
            let error = match outcome {
                Ok(Some(published)) => return Ok(published),
                Ok(None) => continue,
                Err(error) => error,
            };
            let lacks_chunks = matches!(
                error.code,
                ErrorCode::ChunksMissing
                    | ErrorCode::Integrity
                    | ErrorCode::UploadNotFound
                    | ErrorCode::NotFound
            );
            if is_transient(&error) && patience == Patience::Caller {
                // What came before the SDK's last wait was progress, and no part of the outage.
                limit = limit.saturating_sub(start.elapsed().min(SDK_PATIENCE));
                let delay = BACKOFF.delay(retry).min(limit);
                tokio::time::sleep(delay).await;
                (limit, retry) = (limit - delay, retry + 1);
                if limit.is_zero() || error == timed_out() {
                    return Err(error);
                }
            } else if !rewrites && (lacks_chunks || was_streamed) {
                rewrites = true;
            } else {
                return Err(error);
            }
        }
    }

    /// None: the race is lost, and the draft has another target.
    async fn attempt(
        &self,
        number: u64,
        state: &mut FileState,
        rewrites: bool,
        limit: Duration,
    ) -> StoreResult<Option<Published>> {
        let journal = &state.draft.as_ref().expect("only drafts are committed").journal;
        let (key, needs_base) = (journal.key.clone(), journal.needs_base());
        let pin = if needs_base { self.pin(&key, state).await? } else { None };
        let stream = state.stream.take();
        let draft = state.draft.as_ref().expect("only drafts are committed");
        let (edit, lease) = (self.edit_mark(state), draft.journal.lease);
        let attempt = Attempt { rewrites, edit, lease, ..Attempt::of(draft, pin.as_ref(), limit) };
        let revoked = match self.send(attempt, stream).await {
            Err(error) if error.code == ErrorCode::VersionMismatch => None,
            Err(error) if lease.is_some() && is_revoked(&error) => lease,
            outcome => return outcome.map(Some),
        };
        if let Some(lease) = revoked {
            self.note_revoked(lease);
        }
        if let Some(own) = self.find_own(attempt).await? {
            return Ok(Some((Committed::found(own), None)));
        }
        match revoked {
            Some(_) => self.resolve_revocation(number, state).await?,
            None => self.resolve_race(number, state).await?,
        }
        Ok(None)
    }

    pub(super) async fn finish(
        &self,
        number: u64,
        state: &mut FileState,
        (mut committed, content): Published,
    ) -> Result<()> {
        let journal = &state.draft.as_ref().expect("only drafts are committed").journal;
        if committed.serial == 0 && journal.if_version != 0 && !state.has_source_labels {
            committed.serial = self.tree().inodes.get(number)?.serial;
        }
        let (key, object) = (journal.key.clone(), version_of(&committed, journal.size, &journal.labels));
        let is_interim = state.only_writer() != 0 && !committed.is_permanent;
        let replaced = state.base.replace(Arc::clone(&object));
        if let Some(replaced) = replaced.filter(|_| is_interim && state.interim == Some(state.writer)) {
            self.drop_version(replaced, Some(key.clone()));
        }
        state.interim = is_interim.then_some(state.writer);
        (state.is_versioned, state.stored_attr, state.seed) = (committed.is_versioned, None, None);
        let is_copy = std::mem::take(&mut state.has_source_labels);
        if is_copy {
            state.made_at = None;
        }
        // Its first writer may take long. A later one finds an ordinary file.
        state.made_at = state.made_at.filter(|_| state.creator == state.writer).map(|_| Instant::now());
        state.pin = content.map(|content| Arc::new(content) as Arc<dyn Content>);
        {
            let mut tree = self.tree();
            let inode = tree.inodes.get(number)?;
            (inode.file_id, inode.serial) = (committed.file_id, committed.serial);
            (inode.version, inode.position) = (committed.version, committed.position);
            // The commit has overtaken a rename.
            inode.is_relocated = false;
            // The name was free again, or the feed has shown this commit and its new serial before the response came.
            let is_echoed = inode.gone_at.take_if(|at| *at <= committed.version).is_some();
            let (is_outdated, has_moved) = (inode.is_outdated, inode.path != key);
            if (is_echoed && is_copy) || (has_moved && tree.inodes.is_attached(number)) {
                tree.inodes.rename(number, &key, committed.position);
            } else if has_moved {
                tree.inodes.displace(number, &key, committed.position);
            }
            tree.record(&key, Node::File(object), committed.position);
            // The commit may have inherited what another client has changed, and a new inode needs the serial.
            if is_outdated || committed.serial == 0 {
                tree.cache.doubt(&key, Instant::now());
            }
        }
        self.discard(number, state);
        self.note_commit_of_database(&key, committed.version);
        self.hold(number, state).await;
        self.remove_fragment(state).await;
        Ok(())
    }
}

/// The version that a mutation of this mount has made.
pub(super) fn version_of(committed: &Committed, size: u64, labels: &Labels) -> Arc<Object> {
    Arc::new(Object {
        file_id: committed.file_id.clone(),
        version: committed.version,
        size,
        updated_ms: (now_ns() / 1_000_000) as u64,
        labels: labels.clone(),
        serial: committed.serial,
        arrived_at: committed.position,
    })
}
