//! The calls of `dfsctl cluster backup` and `dfsctl cluster restore` that move no chunk. The folder of a
//! backup is described in `tools/transfer/src/backup/folder.rs`.

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::limits::{BACKUP_PREFIX_BYTES, MAX_BACKUP_HASHES, MAX_BACKUP_PREFIXES};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use tonic::Streaming;

use super::recovery::deadline_for;
use crate::{ChunkKey, Client, Result};

impl Client {
    /// Admin: asks the metadata server at `address` for a copy of the whole metadata, with everything up to `position`
    /// at least. Files whose BLAKE3 is in `have` come without their bytes; of more than 500,000 only the first do.
    pub async fn backup(
        &self,
        address: &str,
        position: u64,
        have: Vec<bytes::Bytes>,
    ) -> Result<Streaming<v1::BackupPart>> {
        let request = self.for_one_server(backup_request(position, have))?;
        let answer = self.recovery_client(address)?.backup(request).await;
        Ok(answer.map_err(|status| from_status(&status))?.into_inner())
    }

    /// Admin: gives the files of a backup to the metadata server at `address`, the only member of a new cluster.
    pub async fn restore(
        &self,
        address: &str,
        bytes: u64,
        parts: impl Stream<Item = v1::SnapshotPart> + Send + 'static,
    ) -> Result<v1::RestoreResponse> {
        let mut request = self.for_one_server(parts)?;
        request.set_timeout(deadline_for(bytes));
        let answer = self.recovery_client(address)?.restore(request).await;
        Ok(answer.map_err(|status| from_status(&status))?.into_inner())
    }

    /// Admin: keeps every chunk that a file refers to from now on, for a content backup to this target. Returns the lease,
    /// which lapses after 60 s without a renewal. `already_exists` while the target has one.
    pub async fn take_backup_lease(&self, target: [u8; 16]) -> Result<u64> {
        self.set_backup_lease(target, 0, false).await
    }

    /// Admin: `failed_precondition` if the lease has lapsed. So success proves that it has held without a gap.
    pub async fn renew_backup_lease(&self, target: [u8; 16], lease: u64) -> Result<()> {
        self.set_backup_lease(target, lease, false).await.map(drop)
    }

    /// Admin: lets garbage collection go on.
    pub async fn release_backup_lease(&self, target: [u8; 16], lease: u64) -> Result<()> {
        self.set_backup_lease(target, lease, true).await.map(drop)
    }

    async fn set_backup_lease(&self, target: [u8; 16], lease: u64, release: bool) -> Result<u64> {
        let build = |mutation| v1::SetBackupLeaseRequest {
            mutation: Some(mutation),
            target_id: target.to_vec().into(),
            lease,
            release,
        };
        Ok(self.change(build).await?.position)
    }

    /// Admin: notes the schedule or the outcome of a backup, for the cluster's findings. Needs feature level 10.
    pub async fn record_backup(
        &self,
        job: &v1::BackupJob,
        event: v1::BackupEvent,
        error: &str,
    ) -> Result<()> {
        let build = |mutation| v1::RecordBackupRequest {
            mutation: Some(mutation),
            backup_job: Some(job.clone()),
            event: event.into(),
            error: error.to_owned(),
        };
        self.change(build).await.map(drop)
    }

    /// Admin: notes which keys the recovery kit has. Needs feature level 10.
    pub async fn record_kit(&self, kit: &v1::KitRecord) -> Result<()> {
        let build = |mutation| v1::RecordKitRequest { mutation: Some(mutation), kit: Some(kit.clone()) };
        self.change(build).await.map(drop)
    }

    /// Admin: the key for the metadata in a content backup, under this master key or (empty) the current one.
    pub async fn backup_key(&self, master_key_id: &[u8]) -> Result<v1::BackupKey> {
        self.ask(v1::GetBackupKeyRequest { master_key_id: master_key_id.to_vec().into() }).await
    }

    /// Admin: the chunks that this lease keeps, in order, with their sealed lengths.
    pub fn leased_chunks(&self, lease: u64) -> BoxStream<'_, Result<(ChunkKey, u64)>> {
        self.list_chunks(v1::ListChunksRequest { lease, ..Default::default() })
    }

    /// Admin: the same for the chunks that files refer to and that no live node can give.
    pub fn lost_chunks(&self) -> BoxStream<'_, Result<(ChunkKey, u64)>> {
        self.list_chunks(v1::ListChunksRequest { only_lost: true, ..Default::default() })
    }

    fn list_chunks(&self, first: v1::ListChunksRequest) -> BoxStream<'_, Result<(ChunkKey, u64)>> {
        let pages = stream::try_unfold(Some(first), move |request| async move {
            let Some(request) = request else { return Result::Ok(None) };
            let page = self.ask(request.clone()).await?;
            let next = page.next.map(|key| v1::ListChunksRequest { after: Some(key), ..request });
            let parse = |entry: v1::ChunkListEntry| {
                Ok((ChunkKey::try_from(&entry.key.unwrap_or_default())?, entry.sealed_length))
            };
            Ok(Some((stream::iter(page.chunks).map(parse), next)))
        });
        pages.try_flatten().boxed()
    }
}

/// Prefixes are for lists whose hashes do not fit a message. A server that does not know them sends every file.
fn backup_request(min_position: u64, have: Vec<bytes::Bytes>) -> v1::BackupRequest {
    if have.len() <= MAX_BACKUP_HASHES {
        return v1::BackupRequest { min_position, have, ..Default::default() };
    }
    let prefixes = have.iter().filter_map(|hash| hash.get(..BACKUP_PREFIX_BYTES)).take(MAX_BACKUP_PREFIXES);
    let have_prefixes = prefixes.flatten().copied().collect();
    v1::BackupRequest { min_position, have_prefixes, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use dfs_types::limits::MAX_GRPC_MESSAGE_BYTES;

    use super::*;

    #[test]
    fn any_number_of_present_files_fits_one_request() {
        let request = |files| backup_request(1, vec![bytes::Bytes::from_static(&[7; 32]); files]);
        assert_eq!(request(65_536).have.len(), 65_536);
        assert_eq!(request(250_000).have_prefixes.len(), 250_000 * BACKUP_PREFIX_BYTES);
        assert!(request(600_000).have_prefixes.len() < MAX_GRPC_MESSAGE_BYTES);
    }
}
