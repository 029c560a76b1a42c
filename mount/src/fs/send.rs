//! Brings the bytes of a draft to the cluster: as a copy, inline, as an edit of the old chunks, or streamed while they are written.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_client::attributes::{GID, MODE, UID};
use dfs_types::limits::{MAX_INLINE_BYTES, chunk_bytes_at};
use metrics::counter;

use super::superseded::may_be_superseded;
use super::{FileState, FileSystem, timed_out, within};
use crate::draft::{Draft, Journal};
use crate::layout;
use crate::store::{
    Committed, Content, Edit, EditMark, Labels, Lease, Mutation, Object, StoreResult, Upload,
};
use crate::telemetry::UPLOADED_BYTES;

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
    pub lease: Option<Lease>,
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
            lease: None,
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

    pub(super) async fn send(&self, attempt: Attempt<'_>, stream: Option<Stream>) -> StoreResult<Published> {
        let Attempt { draft, pin, key, if_version, size, labels, edit: mark, lease, rewrites, limit } =
            attempt;
        let journal = &draft.journal;
        if let Some(from) = journal.copy_of().filter(|from| from.size == size) {
            match within(
                limit,
                self.store.mutate(Mutation::Copy { from, key, labels, if_version, edit: mark }, lease),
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
            let committed = within(limit, self.store.mutate(put, lease)).await?;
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
        Ok((within(limit, upload.commit(labels, if_version, mark, lease)).await?, None))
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
}
