//! The course of a put of more than 16 KiB, from the first call to the commit. It has the tasks of the chunks, the
//! pages and the resume file.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_types::limits::chunk_bytes_at;
use dfs_types::{ChunkId, DfsError, DfsPath, ErrorCode};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::Memory;
use super::abort::{UploadGuard, abort_earlier};
use super::calls::{self, BeginOptions, Begun, Content};
use super::chunk::{self, SentChunk, Upload};
use super::pages::Pages;
use super::planner::Plaintext;
use super::resume::{self, About, ChunkList, Note, Noted};
use super::source::{Again, Chunks, Piece};
use super::{PutResult, put_result};
use crate::options::{FileRef, PutOptions};
use crate::progress::Progress;
use crate::{Client, Result};

/// Why a put did not make a version.
pub(crate) enum Ended {
    Failed(DfsError),
    /// The upload that was to be continued had other content, or the cluster has lost chunks of it. It was dropped, with
    /// its resume file.
    NotContinued,
}

impl From<DfsError> for Ended {
    fn from(error: DfsError) -> Self {
        Ended::Failed(error)
    }
}

impl From<Ended> for DfsError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Failed(error) => error,
            Ended::NotContinued => {
                DfsError::new(ErrorCode::Integrity, "the source changed while it was put; put it again")
            }
        }
    }
}

/// A put that is under way.
pub(crate) struct Transfer<'a> {
    pub client: &'a Client,
    pub path: &'a DfsPath,
    pub options: &'a PutOptions,
    pub memory: &'a Memory,
    pub progress: &'a Progress,
}

/// The upload, new or continued.
struct Session {
    begun: Begun,
    appended: u32,
    /// Chunks that an earlier run sealed.
    before: BTreeMap<u32, SentChunk>,
    resumed: bool,
}

impl Transfer<'_> {
    /// Fails early if the condition does not hold already. The commit checks it again and decides.
    pub async fn check_condition(&self) -> Result<()> {
        let Some(wanted) = self.options.if_version else { return Ok(()) };
        // An imported version may follow a delete marker, which only the commit compares.
        if self.options.origin.is_some() {
            return Ok(());
        }
        let current = match self.client.stat(FileRef::from(self.path)).await {
            Ok(info) if !info.deleted => info.version,
            Ok(_) => 0,
            Err(error) if error.code == ErrorCode::NotFound => 0,
            // A caller may write without the right to read.
            Err(error) if matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::BucketNotFound) => {
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if current == wanted {
            return Ok(());
        }
        let message = match current {
            0 => format!("{} does not exist", self.path),
            version => format!("{} is at version {version}", self.path),
        };
        Err(DfsError::new(ErrorCode::VersionMismatch, message))
    }

    pub async fn run(
        &self,
        chunks: Chunks,
        first: Piece,
        may_resume: bool,
    ) -> std::result::Result<PutResult, Ended> {
        let stamp = chunks.stamp.clone();
        let path = self.path.to_string();
        let about = stamp.as_ref().map(|stamp| About {
            cluster: self.client.inner.config.cluster_id,
            path: &path,
            stamp,
            policy: self.options.policy,
        });
        let (mut note, noted) = match (&self.options.resume_file, &about) {
            (Some(file), Some(about)) => match resume::open(file, about) {
                Some((note, noted)) => (Some(note), noted),
                None => (None, None),
            },
            _ => (None, None),
        };
        let expected = chunks.expected;
        let begin = BeginOptions {
            // The size is not promised, because the file may grow while it is read.
            size: expected.filter(|_| stamp.is_none()),
            expected: expected.unwrap_or(0),
            policy: self.options.policy,
            part_of: None,
            edit: self.options.edit.as_ref().is_some_and(|edit| !edit.only_protection),
            shares_chunks: self.options.cut_by_content,
            // A file of one chunk leaves nothing that another put could continue.
            may_defer: (first.plain.len() as u64) < chunk_bytes_at(0)
                || expected == Some(first.plain.len() as u64),
            first: Some(Plaintext { hash: first.plain_hash, place: None }),
        };
        let session = self.session(noted, may_resume, begin).await?;
        if let Some(about) = &about {
            // The whole note is written again, because a crash may have left half a line at its end.
            resume::write(&mut note, |note| {
                note.begin(about, session.begun.upload)?;
                session.before.iter().try_for_each(|(index, chunk)| note.sent(*index, *chunk))
            });
        }
        let Session { begun, appended, before, resumed } = session;
        let upload = Arc::new(Upload { appended, ..Upload::new(self.client, begun, self.progress.clone()) });
        let mut guard = UploadGuard::new(&upload);
        // If there is a note, the upload stays, so that the next put can go on, unless that makes no sense.
        let is_resumable = |note: &Option<Note>| note.is_some() && upload.deferral.is_empty();
        if is_resumable(&note) {
            guard.disarm();
        }
        let outcome = self.transfer(&upload, &mut guard.sending, &before, chunks, first, &mut note).await;
        let error = match outcome {
            Ok(result) => {
                guard.disarm();
                if let Some(note) = note {
                    note.remove();
                }
                return Ok(result);
            }
            Err(error) => error,
        };
        let begins_again = resumed
            && matches!(
                error.code,
                ErrorCode::Integrity | ErrorCode::ChunksMissing | ErrorCode::ManifestMismatch
            );
        let useless = match error.code {
            ErrorCode::VersionMismatch | ErrorCode::UploadNotFound | ErrorCode::Integrity => true,
            // It would keep the last space from all other puts.
            ErrorCode::NoSpace => true,
            // Until the next put, the bucket may want fewer copies. This upload would go on to want as many as before.
            ErrorCode::NotEnoughNodes => note.as_ref().is_none_or(|note| note.is_empty),
            _ => false,
        };
        if begins_again || useless || !is_resumable(&note) {
            guard.abort().await;
            if let Some(note) = note {
                note.remove();
            }
        }
        Err(if begins_again { Ended::NotContinued } else { error.into() })
    }

    /// Continues the noted upload if it exists and is of this source. Otherwise begins a new one.
    async fn session(&self, noted: Option<Noted>, may_resume: bool, begin: BeginOptions) -> Result<Session> {
        if let Some(noted) = noted {
            if noted.matches && may_resume {
                match self.resume(&noted, begin.expected).await {
                    Ok(Some(session)) => return Ok(session),
                    Ok(None) => abort_earlier(self.client, noted.upload).await,
                    // Without its bucket, the upload is gone too. There may be a new bucket with this name.
                    Err(error)
                        if matches!(error.code, ErrorCode::UploadNotFound | ErrorCode::BucketNotFound) => {}
                    Err(error) => return Err(error),
                }
            } else {
                abort_earlier(self.client, noted.upload).await;
            }
        }
        let begun = calls::begin(self.client, self.path, begin).await?;
        Ok(Session { begun, appended: 0, before: BTreeMap::new(), resumed: false })
    }

    /// `None` if the upload exists, but its chunks cannot be compared with those of this put.
    async fn resume(&self, noted: &Noted, source_bytes: u64) -> Result<Option<Session>> {
        let info = calls::upload_info(self.client, noted.upload).await?;
        let mut before = noted.sent.clone();
        // The leader knows the chunks of the last page even if our note lost them.
        let first_known = info.chunks.saturating_sub(info.entries.len() as u32);
        for (index, entry) in (first_known..).zip(&info.entries) {
            let id = ChunkId::from_slice(&entry.chunk_id)?;
            before.insert(index, SentChunk { id, compressed: entry.compressed.is_some() });
        }
        let checkable = (0..info.chunks).all(|index| before.contains_key(&index));
        if info.path != self.path.to_string()
            || !checkable
            || (!self.options.cut_by_content && info.bytes != bytes_of(info.chunks).min(source_bytes))
        {
            return Ok(None);
        }
        let begun = Begun::of(noted.upload, &info);
        Ok(Some(Session { begun, appended: info.chunks, before, resumed: true }))
    }

    async fn transfer(
        &self,
        upload: &Arc<Upload>,
        under_way: &mut JoinSet<Result<chunk::DoneChunk>>,
        before: &BTreeMap<u32, SentChunk>,
        mut chunks: Chunks,
        first: Piece,
        note: &mut Option<Note>,
    ) -> Result<PutResult> {
        let parallel = self.client.inner.config.parallel_chunks.max(1);
        let again = chunks.stamp.clone().map_or(Again::Never, Again::File);
        let first = match self.options.cut_by_content {
            true => chunks.cut_by_content(first, upload, self.memory).await?,
            false => first,
        };
        let memory = self.memory.clone();
        let (send_piece, mut pieces) = mpsc::channel(1);
        let reader = AbortOnDropHandle::new(tokio::spawn(async move {
            let mut next = Some(first);
            while let Some(piece) = next {
                if send_piece.send(piece).await.is_err() {
                    break;
                }
                next = chunks.next(&memory).await?;
            }
            Ok::<Chunks, DfsError>(chunks)
        }));
        let mut pages = Pages::new(Arc::clone(upload), again, self.client.memory_bytes);
        let mut chunk_list = (upload.appended > 0).then(ChunkList::default);
        let (mut count, mut reading) = (0u32, true);
        while reading || !under_way.is_empty() {
            tokio::select! {
                piece = pieces.recv(), if reading && under_way.len() < parallel => match piece {
                    None => reading = false,
                    Some(piece) => {
                        count += 1;
                        let before = before.get(&piece.index).copied();
                        let upload = Arc::clone(upload);
                        let run = async move { chunk::run(&upload, piece, before).await };
                        under_way.spawn(run.in_current_span());
                    }
                },
                Some(done) = under_way.join_next(), if !under_way.is_empty() => {
                    let done = done.map_err(|_| DfsError::new(ErrorCode::Internal, "a chunk's task died"))??;
                    if before.get(&done.index) != Some(&done.as_sent()) {
                        resume::write(note, |note| note.sent(done.index, done.as_sent()));
                    }
                    if let Some(list) = &mut chunk_list {
                        list.add(&done);
                    }
                    pages.add(done).await?;
                }
            }
        }
        let chunks = reader.await.map_err(|_| DfsError::new(ErrorCode::Internal, "the reader died"))??;
        if count < upload.appended {
            return Err(DfsError::new(
                ErrorCode::Integrity,
                "the source is shorter than the interrupted upload",
            ));
        }
        let content = Content {
            chunks: count,
            size: chunks.offset(),
            hash: Some(chunks.content_hash()),
            chunk_list_hash: chunk_list.map(|list| list.hash()),
        };
        let commit = |deferred| calls::commit(self.client, upload.id, &content, self.options, deferred);
        put_result(&pages.finish(commit).await?, content.size)
    }
}

/// How many bytes the first `chunks` chunks have, in a file that is longer.
fn bytes_of(chunks: u32) -> u64 {
    (0..chunks).fold(0, |offset, _| offset + chunk_bytes_at(offset))
}
