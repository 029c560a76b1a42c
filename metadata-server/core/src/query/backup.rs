//! What backups ask: which of them are recorded, which leases hold, and which chunks there are.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::KvRead;
use crate::rows::backup_leases::BackupLeases;
use crate::rows::backup_records::BackupRecords;
use crate::rows::chunks::Chunks;
use crate::rows::meta::Field;
use crate::rows::recovery::Recovery;
use crate::rows::{self, ChunkKey, RowError};
use crate::rules::chunks::is_shard;
use crate::rules::features;

/// The schedules and outcomes of backups, and the record of the recovery kit.
pub fn backup_records(kv: &dyn KvRead) -> Result<v1::BackupRecordsRow, RowError> {
    Ok(rows::get::<BackupRecords>(kv, &Field)?.unwrap_or_default())
}

/// Whether the feature level allows those records.
pub fn records_backups(kv: &dyn KvRead) -> Result<bool, RowError> {
    Ok(features::level(kv)? >= features::RELEASE_0_10)
}

/// The leases that hold at this cluster time. A recovery ends them: every snapshot contains the lease of its own backup.
pub(crate) fn backup_leases(kv: &dyn KvRead, cluster_ms: u64) -> Result<Vec<v1::BackupLease>, RowError> {
    let Some(v1::BackupLeasesRow { mut leases }) = rows::get::<BackupLeases>(kv, &Field)? else {
        return Ok(Vec::new());
    };
    let recovered_at = rows::get::<Recovery>(kv, &Field)?.map_or(0, |row| row.position);
    leases.retain(|lease| lease.expires_ms > cluster_ms && lease.position > recovered_at);
    Ok(leases)
}

/// Chunks that went into trash at this position or later must not be purged. `u64::MAX` without a lease.
pub fn trash_held_from(kv: &dyn KvRead, cluster_ms: u64) -> Result<u64, RowError> {
    Ok(backup_leases(kv, cluster_ms)?.iter().map(|lease| lease.position).min().unwrap_or(u64::MAX))
}

/// A part of all chunks, in the order of their keys.
pub struct ChunkPage {
    /// With their sealed lengths.
    pub chunks: Vec<(ChunkKey, u64)>,
    pub next: Option<ChunkKey>,
}

/// Of the next `limit` rows, the chunks that a file refers to, or has referred to since the position `used_since`.
pub fn chunk_page(
    kv: &dyn KvRead,
    after: Option<ChunkKey>,
    used_since: u64,
    limit: usize,
) -> Result<ChunkPage, DfsError> {
    let mut rows = rows::scan::<Chunks>(kv, &(), after.as_ref(), limit)?;
    let next = rows.last().filter(|_| rows.len() == limit).map(|(key, _)| *key);
    rows.retain(|(_, row)| !is_shard(row) && (!row.refs.is_empty() || row.trash_since >= used_since));
    Ok(ChunkPage { chunks: rows.into_iter().map(|(key, row)| (key, row.sealed_length)).collect(), next })
}
