//! Makes a draft the next version of its file. Each commit is conditional, and the loser of a race is saved under a conflict
//! key. After any other failure the draft stays in the spool, synced, and is retried.

use std::collections::BTreeMap;
use std::sync::Arc;

use std::time::{Duration, Instant};

use bytes::Bytes;
use dfs_client::ErrorCode;
use dfs_client::attributes::{GID, MODE, UID, needs_new_version, outlives_content};

use dfs_types::limits::{MAX_INLINE_BYTES, chunk_bytes_at};
use metrics::counter;

use super::conflicts::needless;
use super::superseded::{may_be_superseded, superseded};
use super::{BACKOFF, FileState, FileSystem, lock, timed_out, within};
use crate::attr::now_ns;
use crate::cache::Node;
use crate::draft::{Draft, Journal};
use crate::error::{Errno, Result, is_transient};
use crate::layout;
use crate::lineage;
use crate::store::{Committed, Content, Edit, EditMark, Labels, Mutation, Object, StoreResult, Upload};
use crate::telemetry::{COMMITS, UPLOADED_BYTES};

/// For a step of a commit that no caller waits for. The SDK gives up much earlier if nothing moves.
const BACKGROUND_STEP: Duration = Duration::from_secs(3600);
/// How long the SDK tries before it reports an outage.
const SDK_PATIENCE: Duration = Duration::from_secs(30);
/// A draft that is younger was written at the same time as any rename that its creation has not seen.
const AS_CURRENT: Duration = Duration::from_millis(3);
/// After a drop of a version was refused or needless. The key can be replaced by one that may.
const DROP_BACKOFF: Duration = Duration::from_secs(3600);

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

/// An upload that runs while the file is written. The spool keeps its bytes too, so dropping it loses nothing.
pub(crate) struct Stream {
    upload: Box<dyn Upload>,
    sent: u64,
}

/// One attempt of a commit.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub draft: &'a Draft,
    pub pin: Option<&'a Arc<dyn Content>>,
    pub key: &'a str,
    pub if_version: u64,
    pub size: u64,
    pub labels: &'a Labels,
    pub edit: Option<EditMark>,
    /// Sends all chunks, and keeps none.
    pub rewrites: bool,
    /// For each step.
    pub limit: Duration,
}

impl<'a> Attempt<'a> {
    /// All of the draft, to its own key.
    pub fn of(draft: &'a Draft, pin: Option<&'a Arc<dyn Content>>, limit: Duration) -> Self {
        let Journal { key, if_version, size, labels, .. } = &draft.journal;
        Self {
            draft,
            pin,
            key,
            if_version: *if_version,
            size: *size,
            labels,
            edit: None,
            rewrites: true,
            limit,
        }
    }
}

/// A new version, with its content if that is small.
pub(super) type Published = (Committed, Option<Bytes>);

impl FileState {
    /// The content from this offset on is about to change.
    pub(super) fn unstream(&mut self, offset: u64) {
        if self.stream.as_ref().is_some_and(|stream| offset < stream.sent) {
            (self.stream, self.is_random) = (None, offset > 0);
        }
    }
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

    /// Uploads the chunks of a new file that are complete, after a write that ended at `end`.
    pub(super) async fn stream(&self, number: u64, state: &mut FileState, end: u64) {
        let is_kept = self.tree().inodes.dirty.get(&number).is_some_and(|backlog| backlog.error.is_none());
        let Some(draft) = state.draft.as_ref().filter(|draft| is_kept && draft.journal.inherited == 0) else {
            return;
        };
        while !state.is_random {
            let sent = state.stream.as_ref().map_or(0, |stream| stream.sent);
            let (length, limit) = (chunk_bytes_at(sent), self.options.timeout);
            if end < sent + length || draft.journal.extents.unwritten(sent, sent + length).is_some() {
                return;
            }
            let upload = match state.stream.take() {
                Some(stream) => Ok(stream.upload),
                None => within(limit, self.store.upload(&draft.journal.key, 0)).await,
            };
            // After a failure the commit sends everything, and reports what is wrong.
            let attempt = Attempt::of(draft, None, limit);
            if let Ok(mut upload) = upload
                && self.push(&mut upload, attempt, sent, length).await.is_ok()
            {
                state.stream = Some(Stream { upload, sent: sent + length });
            }
            state.is_random = state.stream.is_none();
        }
    }

    /// Removes the draft.
    pub(super) fn discard(&self, number: u64, state: &mut FileState) {
        (state.stream, state.is_random, state.is_due) = (None, false, false);
        (state.is_in_doubt, state.partial_key) = (false, None);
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
            let outcome = match destination {
                Destination::Fragment => self.send_fragment(state, rewrites, limit).await,
                Destination::File => match self.attempt(number, state, rewrites, limit).await {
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
        let attempt =
            Attempt { rewrites, edit: self.edit_mark(state), ..Attempt::of(draft, pin.as_ref(), limit) };
        match self.send(attempt, stream).await {
            Err(error) if error.code == ErrorCode::VersionMismatch => {}
            outcome => return outcome.map(Some),
        }
        if let Some(own) = self.find_own(attempt).await? {
            return Ok(Some((Committed::found(own), None)));
        }
        self.resolve_race(number, state).await?;
        Ok(None)
    }

    pub(super) async fn send(&self, attempt: Attempt<'_>, stream: Option<Stream>) -> StoreResult<Published> {
        let Attempt { draft, pin, key, if_version, size, labels, edit: mark, rewrites, limit } = attempt;
        let journal = &draft.journal;
        if let Some(from) = journal.copy_of().filter(|from| from.size == size) {
            match within(
                limit,
                self.store.mutate(Mutation::Copy { from, key, labels, if_version, edit: mark }),
            )
            .await
            {
                // The source was replaced. The pin may still read it.
                Err(error) if may_be_superseded(&error) => {}
                outcome => return Ok((outcome?, None)),
            }
        }
        if size <= MAX_INLINE_BYTES as u64 {
            let content = self.fill(draft, pin, 0, size).await?.freeze();
            let put =
                Mutation::Put { key, content: &content, labels, if_version: Some(if_version), edit: mark };
            let committed = within(limit, self.store.mutate(put)).await?;
            counter!(UPLOADED_BYTES).increment(size);
            return Ok((committed, Some(content)));
        }
        let edit = match pin.filter(|_| !rewrites) {
            Some(pin) => match within(limit, pin.edit(key, size)).await {
                // The upload or the reads below tell which of the two is refused.
                Err(error) if may_be_superseded(&error) => None,
                edit => edit?,
            },
            None => None,
        };
        let (mut upload, old, sent) = match (edit, stream) {
            (Some(Edit { upload, chunks }), _) => (upload, chunks, 0),
            (None, Some(Stream { upload, sent })) => (upload, Vec::new(), sent),
            (None, None) => (within(limit, self.store.upload(key, size)).await?, Vec::new(), 0),
        };
        let is_written = |start, end| journal.extents.within(start, end).next().is_some();
        for piece in layout::cut(&old, journal.inherited, size, is_written) {
            match piece.kept {
                Some(index) => within(limit, upload.keep(index)).await?,
                None if piece.offset < sent => {}
                None => self.push(&mut upload, attempt, piece.offset, piece.size).await?,
            }
        }
        Ok((within(limit, upload.commit(labels, if_version, mark)).await?, None))
    }

    async fn push(
        &self,
        upload: &mut Box<dyn Upload>,
        attempt: Attempt<'_>,
        offset: u64,
        length: u64,
    ) -> StoreResult<()> {
        let _buffer =
            tokio::time::timeout(attempt.limit, self.buffers.acquire()).await.map_err(|_| timed_out())?;
        let chunk = self.fill(attempt.draft, attempt.pin, offset, length).await?;
        counter!(UPLOADED_BYTES).increment(length);
        within(attempt.limit, upload.push(chunk)).await
    }

    /// The current version, if it is this draft byte for byte: an attempt whose response was lost has made it. Without a pin
    /// the inherited bytes are not compared, but the size, the mtime in nanoseconds and all that was written still are.
    pub(super) async fn find_own(&self, attempt: Attempt<'_>) -> StoreResult<Option<Object>> {
        let Attempt { draft, pin, key, if_version, size, labels, edit, .. } = attempt;
        let (journal, step) = (&draft.journal, chunk_bytes_at(0));
        let Some((object, content)) = self.patiently(|| self.store.open(key)).await? else {
            return Ok(None);
        };
        // An edit may have inherited a `chmod` by another client.
        let is_sent = |(name, _): &(&String, &String)| {
            !(edit.is_some_and(|edit| edit.keeps_attributes) && [MODE, UID, GID].contains(&name.as_str()))
        };
        let has_labels =
            object.labels.metadata.iter().filter(is_sent).eq(labels.metadata.iter().filter(is_sent));
        if object.version == if_version || object.size != size || !has_labels {
            return Ok(None);
        }
        for offset in (0..object.size).step_by(step as usize) {
            let length = step.min(object.size - offset);
            let is_inherited = offset + length <= journal.inherited
                && journal.extents.within(offset, offset + length).next().is_none();
            if is_inherited && pin.is_none() {
                continue;
            }
            let theirs = self.patiently(|| content.read(offset, length)).await?;
            if self.fill(draft, pin.or(Some(&content)), offset, length).await?[..] != theirs[..] {
                return Ok(None);
            }
        }
        Ok(Some(object))
    }

    pub(super) async fn finish(
        &self,
        number: u64,
        state: &mut FileState,
        (committed, content): Published,
    ) -> Result<()> {
        let journal = &state.draft.as_ref().expect("only drafts are committed").journal;
        let (key, object) = (journal.key.clone(), version_of(&committed, journal.size, &journal.labels));
        let is_interim = state.only_writer() != 0 && !committed.is_permanent;
        let replaced = state.base.replace(Arc::clone(&object));
        if let Some(replaced) = replaced.filter(|_| is_interim && state.interim == Some(state.writer)) {
            self.drop_version(replaced, Some(key.clone()));
        }
        state.interim = is_interim.then_some(state.writer);
        state.is_versioned = committed.is_versioned;
        if std::mem::take(&mut state.has_source_labels) {
            state.made_at = None;
        }
        // Its first writer may take long. A later one finds an ordinary file.
        state.made_at = state.made_at.filter(|_| state.creator == state.writer).map(|_| Instant::now());
        state.pin = content.map(|content| Arc::new(content) as Arc<dyn Content>);
        {
            let mut tree = self.tree();
            let inode = tree.inodes.get(number)?;
            (inode.file_id, inode.version, inode.position) =
                (committed.file_id, committed.version, committed.position);
            // The commit has overtaken a rename.
            inode.is_relocated = false;
            let is_outdated = inode.is_outdated;
            if inode.path != key {
                tree.inodes.rename(number, &key, committed.position);
            }
            tree.record(&key, Node::File(object), committed.position);
            // The commit may have inherited what another client has changed.
            if is_outdated {
                tree.cache.doubt(&key, Instant::now());
            }
        }
        self.discard(number, state);
        self.hold(number, state).await;
        self.remove_fragment(state).await;
        Ok(())
    }

    /// Old versions count in full for quotas. If this fails, the version goes after the bucket's keep time.
    ///
    /// `edited`: the key at which the same writer has replaced it. From feature level 11 on the cluster ends such a version by
    /// itself, after its readers.
    pub(super) fn drop_version(&self, object: Arc<Object>, edited: Option<String>) {
        let (store, paused) = (Arc::clone(&self.store), Arc::clone(&self.drops_paused));
        if edited.is_some() && lock(&self.drops_paused).is_some_and(|at| at.elapsed() < DROP_BACKOFF) {
            return;
        }
        tokio::spawn(async move {
            let attributes = &BTreeMap::new();
            let is_needless = match &edited {
                Some(key) => {
                    match store.mutate(Mutation::SetAttributes { key, attributes, if_version: None }).await {
                        Ok(_) => true,
                        Err(error) if needs_new_version(&error) => false,
                        // The level is not known.
                        Err(_) => return,
                    }
                }
                None => false,
            };
            if is_needless
                || store
                    .mutate(Mutation::Drop { object: &object })
                    .await
                    .is_err_and(|error| error.code == ErrorCode::PermissionDenied)
            {
                *lock(&paused) = Some(Instant::now());
            }
        });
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
    })
}
