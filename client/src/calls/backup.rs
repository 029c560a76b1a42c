//! The two calls with which `dfsctl cluster backup` and `dfsctl cluster restore` copy the metadata. The folder of a
//! backup is described in `dfsctl/src/cluster/backup_folder.rs`.

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::limits::{BACKUP_PREFIX_BYTES, MAX_BACKUP_HASHES, MAX_BACKUP_PREFIXES};
use futures::Stream;
use tonic::Streaming;

use super::recovery::deadline_for;
use crate::{Client, Result};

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
