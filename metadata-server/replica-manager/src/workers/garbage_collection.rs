//! Everything that becomes due as cluster time passes, on the way from a deleted file to a delete ticket: expired versions
//! and uploads, references to release, trash, and the epoch floor. `tickets.rs` goes on from there. Also frees the space
//! that was reserved for uploads that are over.

use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, FileId, UploadId};
use metadata_core::query;

use crate::{ReplicaManager, Timing};

const BATCH: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

/// Purges chunks that have been unreferenced for the trash period.
///
/// Like [`VersionPurger`], it goes on behind the last batch that apply took whole. A scan from the front of the queue would pass
/// over the database's tombstone of each row that was purged, and get slower the more there is to do.
pub struct TrashPurger {
    manager: Arc<ReplicaManager>,
    after: Option<v1::TrashedChunk>,
    /// The cursor from before the first chunk that was spared for a put. The scan returns there when it has reached the end.
    revisit: Option<Option<v1::TrashedChunk>>,
}

impl TrashPurger {
    pub fn new(manager: Arc<ReplicaManager>) -> Self {
        Self { manager, after: None, revisit: None }
    }
}

impl Work for TrashPurger {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (view, timing) = (self.manager.view()?, self.manager.timing);
        if query::open_recovery(&view)?.is_some() {
            return Ok(timing.pause());
        }
        let Some(before) = query::clock(&view)?.cluster_ms.checked_sub(timing.trash_period_ms) else {
            return Ok(timing.pause());
        };
        let mut chunks = query::trash_due(&view, before, self.after.as_ref(), BATCH)?;
        let held_from = query::trash_held_from(&view, query::clock(&view)?.cluster_ms)?;
        chunks.retain(|trashed| trashed.since < held_from);
        let Some(last) = chunks.last().cloned() else {
            if let Some(before_spared) = self.revisit.take() {
                self.after = before_spared;
            }
            return Ok(timing.pause());
        };
        drop(view);
        if self.manager.registry.spare_put_again(&mut chunks, timing.trash_period_ms, self.manager.now()) {
            self.revisit.get_or_insert_with(|| self.after.clone());
        }
        let proposed = chunks.len() as u64;
        if proposed == 0
            || self.manager.propose(Kind::PurgeChunks(v1::PurgeChunks { chunks })).await?.count == proposed
        {
            self.after = Some(last);
        }
        Ok(Next::Now)
    }
}

/// Releases references of manifests that no version has any more.
pub async fn release_references(manager: &ReplicaManager, timing: Timing) -> Result<Next, DfsError> {
    if query::dropping_head(&manager.view()?)?.is_none() {
        return Ok(timing.pause());
    }
    let kind = Kind::ReleaseReferences(v1::ReleaseReferences { count: BATCH as u32 });
    manager.propose(kind).await?;
    Ok(Next::Now)
}

/// Ends uploads that their clients have abandoned.
pub async fn end_uploads(manager: &ReplicaManager, timing: Timing) -> Result<Next, DfsError> {
    let view = manager.view()?;
    let Some(before) = query::clock(&view)?.cluster_ms.checked_sub(timing.upload_expiry_ms) else {
        return Ok(timing.pause());
    };
    let expired = query::expired_uploads(&view, before, BATCH)?;
    if expired.is_empty() {
        return Ok(timing.pause());
    }
    drop(view);
    let upload_ids = expired.into_iter().map(|id| id.to_vec().into()).collect();
    let result = manager
        .propose(Kind::EndUpload(v1::EndUpload { upload_ids, expired: true, idle_since_ms: before }))
        .await?;
    Ok(timing.again_if(result.count > 0))
}

/// Gives back the room of uploads that are over. The calls that end an upload do so too, and cannot do it always: a
/// caller may hang up while the end is being committed, and a late plan may reserve room after it.
pub struct EndedUploads {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    after: Option<UploadId>,
}

impl EndedUploads {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing) -> Self {
        Self { manager, timing, after: None }
    }
}

impl Work for EndedUploads {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let registry = &self.manager.registry;
        let uploads = registry.uploads_with_room(self.after, BATCH);
        let view = self.manager.view()?;
        for upload in &uploads {
            let row = query::system::upload(&view, *upload)?;
            // A deferred upload has no row yet.
            if row.is_some_and(|row| row.state() != v1::UploadState::Open) {
                registry.upload_over(*upload);
            }
        }
        self.after = uploads.last().copied().filter(|_| uploads.len() == BATCH);
        Ok(self.timing.again_if(self.after.is_some()))
    }
}

/// Drops versions whose keep time is over, and the oldest of those for which a quota has no room.
pub struct VersionPurger {
    manager: Arc<ReplicaManager>,
    after: Option<(u64, FileId, u64)>,
}

impl VersionPurger {
    pub fn new(manager: Arc<ReplicaManager>) -> Self {
        Self { manager, after: None }
    }
}

impl Work for VersionPurger {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (view, timing) = (self.manager.view()?, self.manager.timing);
        let mut after = self.after;
        let mut versions =
            query::expired_versions(&view, query::clock(&view)?.cluster_ms, &mut after, BATCH)?;
        if versions.is_empty() {
            versions = query::versions_without_room(&view)?;
        }
        if versions.is_empty() {
            return Ok(timing.pause());
        }
        drop(view);
        let proposed = versions.len() as u64;
        let result = self.manager.propose(Kind::PurgeVersions(v1::PurgeVersions { versions })).await?;
        if result.count == proposed {
            self.after = after;
        }
        Ok(timing.again_if(result.count > 0))
    }
}

/// Each step is a write on every member, so the floor follows in steps of this part of its lag: by default a minute.
const FLOOR_STEPS_PER_LAG: u64 = 1_440;
/// A step also deletes rows below the floor. With so many, there may be more than the ticks can delete.
const FLOOR_BACKLOG_ROWS: u64 = 128;

/// Raises the epoch floor to where the log was one floor lag ago.
pub async fn raise_floor(manager: &ReplicaManager, timing: Timing) -> Result<Next, DfsError> {
    let view = manager.view()?;
    let clock = query::clock(&view)?;
    let Some(then) = clock.cluster_ms.checked_sub(timing.floor_lag_ms) else { return Ok(timing.pause()) };
    match query::position_at(&view, then)? {
        Some(position) if position.0 > clock.epoch_floor => {
            drop(view);
            let kind = Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position: position.0 });
            if manager.propose(kind).await?.count >= FLOOR_BACKLOG_ROWS {
                return Ok(timing.pause());
            }
            Ok(timing.pause_at_least(Duration::from_millis(timing.floor_lag_ms / FLOOR_STEPS_PER_LAG)))
        }
        _ => Ok(timing.pause()),
    }
}
