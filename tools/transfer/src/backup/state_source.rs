//! Where a restore reads the files of the state, and how they become the stream that a metadata server takes.

use std::time::Duration;

use bytes::Bytes;
use dfs_client::{Progress, v1};
use dfs_proto::v1::snapshot_part::Part;
use dfs_types::ids::from_hex;
use dfs_types::limits::DATA_MESSAGE_BYTES;
use futures::stream::LocalBoxStream;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::io::ReaderStream;

use super::folder::BackupFolder;
use super::manifest::{Backup, StateFile};
use super::restore::OpenSnapshot;
use tool_kit::CliError;

/// The metadata server gives up after 20 s without a message. An empty one keeps it waiting for a slow source.
const KEEPALIVE: Duration = Duration::from_secs(5);

pub enum StateSource<'a> {
    Folder(BackupFolder, Backup),
    S3(OpenSnapshot<'a>),
}

impl StateSource<'_> {
    pub fn backup(&self) -> &Backup {
        match self {
            Self::Folder(_, backup) => backup,
            Self::S3(open) => &open.snapshot.state,
        }
    }

    pub(super) fn read(&self, file: &StateFile) -> LocalBoxStream<'_, Result<Bytes, CliError>> {
        match self {
            Self::Folder(folder, _) => tokio::fs::File::open(folder.path_of(file))
                .map_ok(|file| ReaderStream::with_capacity(file, DATA_MESSAGE_BYTES))
                .try_flatten_stream()
                .map_err(|error| CliError::io("reading the backup", error))
                .boxed_local(),
            Self::S3(open) => open.read(file),
        }
    }

    /// Sends the head and all files. After an error the stream ends early, and the server refuses it.
    pub async fn send(
        &self,
        rejoin: Vec<v1::RejoiningMember>,
        progress: &Progress,
        parts: mpsc::Sender<v1::SnapshotPart>,
    ) -> Result<(), CliError> {
        // If the server takes no more, its response says why.
        let send = async |part| drop(parts.send(v1::SnapshotPart { part: Some(part) }).await);
        let total_bytes = self.backup().bytes();
        send(Part::Head(v1::SnapshotHead { total_bytes, rejoin, ..Default::default() })).await;
        for file in &self.backup().files {
            let hash: [u8; 32] = from_hex(&file.blake3)
                .ok_or_else(|| CliError::failed(format!("the backup has no valid hash for {}", file.name)))?;
            send(Part::File(v1::SnapshotFile {
                name: file.name.clone(),
                length: file.length,
                blake3: hash.to_vec().into(),
            }))
            .await;
            let mut content = self.read(file);
            loop {
                let Ok(next) = timeout(KEEPALIVE, content.try_next()).await else {
                    send(Part::Data(Bytes::new())).await;
                    continue;
                };
                let Some(data) = next? else { break };
                for message in data.chunks(DATA_MESSAGE_BYTES) {
                    send(Part::Data(data.slice_ref(message))).await;
                }
                progress.add_done(data.len() as u64);
            }
        }
        Ok(())
    }
}
