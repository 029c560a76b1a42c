//! Serves an export to the member that fetches it. Any member does that, whether it leads or not.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::DATA_MESSAGE_BYTES;
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::storage::exports::{Export, Exports, Manifest};

/// A page of so many files has at most 500 KiB.
const PAGE_FILES: usize = 4096;
/// How long a call waits for the verification before it answers with its progress.
const POLL: Duration = Duration::from_secs(1);

/// `not_found` tells the reader that it need not try this export again.
async fn find(
    exports: &Exports,
    wanted: Option<v1::SnapshotExport>,
) -> Result<(Arc<Export>, Option<Manifest>), Status> {
    let wanted = wanted.unwrap_or_default();
    let export = exports.get(wanted.reader_raft_id).filter(|export| export.index == wanted.index);
    let export =
        export.ok_or_else(|| Status::not_found("this member does not have that snapshot any more"))?;
    let manifest = export.manifest(POLL).await.map_err(Status::not_found)?;
    Ok((export, manifest))
}

pub async fn list(
    exports: &Exports,
    request: v1::ListSnapshotRequest,
) -> Result<v1::ListSnapshotResponse, Status> {
    let (export, manifest) = find(exports, request.export).await?;
    let verified_rows = export.verified_rows();
    let Some(manifest) = manifest else {
        return Ok(v1::ListSnapshotResponse { files: Vec::new(), more: true, verified_rows });
    };
    let rest = &manifest[manifest.partition_point(|file| file.name <= request.after)..];
    let files = rest[..rest.len().min(PAGE_FILES)].to_vec();
    Ok(v1::ListSnapshotResponse { files, more: rest.len() > PAGE_FILES, verified_rows })
}

pub async fn read(
    exports: &Exports,
    request: v1::ReadSnapshotRequest,
) -> Result<BoxStream<v1::ReadSnapshotResponse>, Status> {
    let (export, manifest) = find(exports, request.export).await?;
    let manifest = manifest.ok_or_else(|| Status::unavailable("the snapshot is still being verified"))?;
    let place = manifest.binary_search_by(|file| file.name.cmp(&request.name));
    let file = manifest[place.map_err(|_| Status::not_found("the snapshot has no such file"))?].clone();
    let reader = FileReader::new(export, file, request.offset);
    Ok(Box::pin(futures::stream::try_unfold(reader, |mut reader| async move {
        let (read, reader) = tokio::task::spawn_blocking(move || (reader.read(), reader))
            .await
            .map_err(|panic| Status::internal(panic.to_string()))?;
        let data = read.map_err(|error| Status::not_found(error.to_string()))?;
        Ok(data.map(|data| (v1::ReadSnapshotResponse { data }, reader)))
    })))
}

/// Reads one file of an export in pieces of one message.
pub struct FileReader {
    export: Arc<Export>,
    expected: v1::SnapshotFile,
    open: Option<File>,
    offset: u64,
    /// Of a file that is read from its beginning. Without this check, one that rots after it was hashed would be refused by
    /// the reader again and again.
    hasher: Option<blake3::Hasher>,
}

impl FileReader {
    pub fn new(export: Arc<Export>, expected: v1::SnapshotFile, offset: u64) -> Self {
        Self { export, expected, open: None, offset, hasher: (offset == 0).then(blake3::Hasher::new) }
    }

    /// None at the end. An error makes the export unusable. Blocks.
    pub fn read(&mut self) -> io::Result<Option<bytes::Bytes>> {
        self.export.ensure_open()?;
        self.export.touch();
        if self.offset >= self.expected.length {
            return Ok(None);
        }
        let data = self.next_piece().inspect_err(|error| {
            self.export.fail(format!("{} of the snapshot cannot be read: {error}", self.expected.name));
        })?;
        metrics::counter!("fs_raft_snapshot_sent_bytes_total").increment(data.len() as u64);
        Ok(Some(data.into()))
    }

    fn next_piece(&mut self) -> io::Result<Vec<u8>> {
        let file = match &mut self.open {
            Some(file) => file,
            closed => closed.insert(File::open(self.export.path().join(&self.expected.name))?),
        };
        let mut data = vec![0; (self.expected.length - self.offset).min(DATA_MESSAGE_BYTES as u64) as usize];
        file.seek(SeekFrom::Start(self.offset))?;
        file.read_exact(&mut data)?;
        self.offset += data.len() as u64;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&data);
            if self.offset == self.expected.length
                && hasher.finalize().as_bytes()[..] != self.expected.blake3[..]
            {
                return Err(io::Error::other("its content has changed"));
            }
        }
        Ok(data)
    }
}
