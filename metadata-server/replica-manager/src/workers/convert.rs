//! Gives stored files the number of copies that their bucket says now, after `bucket set --copies` or a rise of the default.
//!
//! Two lists in the state say what is left to do: buckets whose files are to be walked over, and manifests whose
//! chunks are to be referenced at another number. So a new leader goes on where the last one stopped, except that it
//! walks over the bucket's names from the beginning and passes over what is done. Repair makes the copies that are
//! missing then; those that are too many are taken off here.

use std::sync::Arc;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{BucketId, DfsError, ErrorCode};
use metadata_core::query::{self, ConversionStep, ConversionWalk, FileCount};

use super::trim::shed_surplus;
use crate::{ReplicaManager, Timing, View};

/// Chunks whose surplus copies are taken off together.
const SHED_AT_ONCE: usize = 64;
/// Files after which progress is noted although none of them had to be changed.
const FILES_BETWEEN_NOTES: u64 = 20_000;

pub struct Convert {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    walk: Option<Walk>,
}

struct Walk {
    bucket: BucketId,
    /// Of the command that began the conversion.
    position: u64,
    /// The whole walk looks at one state. What was written since has the new number already.
    view: View,
    count: FileCount,
    files: ConversionWalk,
    noted: u64,
    /// Inconsistent rows: what needs them is not converted.
    passed_over: u64,
}

impl Walk {
    fn new(bucket: BucketId, position: u64, view: View) -> Result<Self, DfsError> {
        let row = query::system::bucket_by_id(&view, bucket)?
            .ok_or_else(|| DfsError::new(ErrorCode::Internal, "a conversion of a bucket that is gone"))?;
        tracing::info!(bucket = row.name, "giving stored files the bucket's number of copies");
        let files = ConversionWalk::new(&row)?;
        Ok(Self { bucket, position, view, count: FileCount::default(), files, noted: 0, passed_over: 0 })
    }

    /// The next command. None: these files need none.
    fn next_command(&mut self) -> Result<Option<v1::ConvertVersions>, DfsError> {
        if !self.count.ended {
            self.count.step(&self.view, self.bucket)?;
            return Ok(None);
        }
        let ConversionStep { versions, inconsistent } = self.files.step(&self.view)?;
        for error in inconsistent {
            self.passed_over += 1;
            tracing::error!(%error, "a stored file keeps its number of copies");
        }
        let done = self.files.ended && versions.is_empty();
        let files_done = self.files.files_done;
        if !done && versions.is_empty() && files_done - self.noted < FILES_BETWEEN_NOTES {
            return Ok(None);
        }
        self.noted = files_done;
        Ok(Some(v1::ConvertVersions {
            bucket_id: self.bucket.to_vec().into(),
            position: self.position,
            versions,
            files: self.count.files,
            files_done,
            done,
        }))
    }
}

impl Convert {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing) -> Self {
        Self { manager, timing, walk: None }
    }

    /// Has apply read the rows of this conversion and of its bucket. If one of them is inconsistent, apply sets the
    /// conversion aside, and those of other buckets go on.
    async fn set_aside(&self, bucket: BucketId, position: u64) -> Result<(), DfsError> {
        let c = v1::ConvertVersions { bucket_id: bucket.to_vec().into(), position, ..Default::default() };
        self.manager.propose(Kind::ConvertVersions(c)).await.map(drop)
    }
}

impl Work for Convert {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let view = self.manager.view()?;
        if query::copies_rise_has_step(&view)? {
            drop(view);
            self.manager.propose(Kind::RaiseCopies(v1::RaiseCopies {})).await?;
            return Ok(Next::Now);
        }
        // The chunks of the files walked over come first: so the list of manifests stays short, and a conversion is
        // not called done while some are left.
        if let Some(chunks) = query::references_to_convert(&view)? {
            drop(view);
            let count = MAX_CHUNKS_PER_BACKGROUND_COMMAND as u32;
            self.manager.propose(Kind::ConvertReferences(v1::ConvertReferences { count })).await?;
            for chunks in chunks.chunks(SHED_AT_ONCE) {
                shed_surplus(&self.manager, chunks).await?;
            }
            return Ok(Next::Now);
        }
        let next = match query::next_conversion(&view) {
            Err(error) => {
                if let Some(bucket) = query::unreadable_conversion(&error) {
                    self.set_aside(bucket, 0).await?;
                }
                return Err(error);
            }
            Ok(next) => next,
        };
        let Some((bucket, row)) = next else {
            self.walk = None;
            return Ok(self.timing.pause());
        };
        // If a step fails, the walk is gone and begins again: it may have passed over files that were not changed.
        let mut walk = match self.walk.take() {
            Some(walk) if walk.bucket == bucket && walk.position == row.position => walk,
            _ => match Walk::new(bucket, row.position, view) {
                Ok(walk) => walk,
                Err(error) => {
                    self.set_aside(bucket, row.position).await?;
                    return Err(error);
                }
            },
        };
        match walk.next_command()? {
            Some(command) => {
                let done = command.done;
                self.manager.propose(Kind::ConvertVersions(command)).await?;
                if done {
                    let (files, passed_over) = (walk.files.files_done, walk.passed_over);
                    tracing::info!(%bucket, files, passed_over, "stored files have the bucket's number of copies");
                } else {
                    self.walk = Some(walk);
                }
            }
            None => self.walk = Some(walk),
        }
        Ok(Next::Now)
    }
}
