//! The files of the metadata's state in a repository. They show the names of users' files, so they are cut into pieces
//! and sealed like chunks. Nothing of them touches the local disk.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use chunk_format::seal::{content_secret, open, plain_hash, seal_in_place, sealed_length};
use dfs_types::ids::{from_hex, hex};
use dfs_types::{ChunkId, DfsError};
use futures::TryStreamExt as _;

use super::fetch::StateSink;
use super::repository::Repository;
use super::scrub::ScrubRange;
use super::snapshot::{BackupKey, Digest, StatePiece};
use tool_kit::{CliError, blocking};

/// The metadata server waits while a piece is sent, and gives up after 20 s.
const PIECE_BYTES: usize = 2 << 20;
/// The metadata server may have given up meanwhile.
const SLOW_STORE: Duration = Duration::from_secs(15);

/// Writes the objects in `metadata/` that are not there yet.
pub(super) struct MetadataWriter<'a> {
    repository: &'a Repository,
    key: &'a BackupKey,
    scrub: ScrubRange,
    /// With their sizes.
    present: BTreeMap<Digest, u64>,
    /// The files that the repository has whole, by their hash.
    pub files: BTreeMap<String, Vec<StatePiece>>,
    /// Set when an object was stored after a long wait for the S3 server.
    pub was_slow: bool,
}

/// A file of the state on its way.
pub(super) struct PartialFile {
    hash: String,
    pieces: Vec<StatePiece>,
    buffer: BytesMut,
}

impl<'a> MetadataWriter<'a> {
    pub async fn open(
        repository: &'a Repository,
        key: &'a BackupKey,
        scrub: ScrubRange,
    ) -> Result<Self, CliError> {
        Ok(Self {
            repository,
            key,
            scrub,
            present: repository.list().try_collect().await?,
            files: BTreeMap::new(),
            was_slow: false,
        })
    }

    /// Takes over those files of an earlier snapshot that have all their pieces.
    pub async fn reuse(&mut self, files: &BTreeMap<String, Vec<StatePiece>>) -> Result<(), CliError> {
        'files: for (hash, pieces) in files {
            for piece in pieces {
                if !self
                    .has(piece.id, sealed_length(piece.length.into()), self.scrub.covers(&piece.id.0))
                    .await?
                {
                    continue 'files;
                }
            }
            self.files.insert(hash.clone(), pieces.clone());
        }
        Ok(())
    }

    /// Of the files that the repository has whole.
    pub fn hashes(&self) -> Vec<[u8; 32]> {
        self.files.keys().filter_map(|hash| from_hex(hash)).collect()
    }

    async fn has(&self, id: Digest, size: u64, verify: bool) -> Result<bool, CliError> {
        Ok(self.present.get(&id) == Some(&size) && (!verify || self.repository.get(&id).await?.is_ok()))
    }

    /// A snapshot is useless without any of these objects, so the fault of one ends the run.
    pub async fn store(&mut self, id: Digest, bytes: Bytes, verify: bool) -> Result<(), CliError> {
        let (began, size) = (Instant::now(), bytes.len() as u64);
        if !self.has(id, size, verify).await? {
            self.repository.put(&id, bytes).await??;
            if self.present.insert(id, size).is_some() {
                // What spoiled the old object may spoil the new one.
                self.repository.must_get(&id).await?;
            }
        }
        self.was_slow |= began.elapsed() > SLOW_STORE;
        Ok(())
    }

    async fn store_piece(&mut self, plain: BytesMut) -> Result<StatePiece, CliError> {
        let (key, length) = (self.key.secret.clone(), plain.len() as u32);
        let sealing = blocking(move || {
            let hash = plain_hash(&plain);
            seal_in_place(&content_secret(&key, &hash), plain).map(|sealed| (hash, sealed))
        });
        let (hash, sealed) = sealing.await?.map_err(DfsError::from)?;
        let piece = StatePiece { id: Digest(sealed.id.0), plain_hash: Digest(hash), length };
        self.store(piece.id, sealed.bytes, self.scrub.covers(&piece.id.0)).await?;
        Ok(piece)
    }
}

impl StateSink for MetadataWriter<'_> {
    type File = PartialFile;

    fn begin(&mut self, hash: &[u8]) -> Result<PartialFile, CliError> {
        Ok(PartialFile { hash: hex(hash), pieces: Vec::new(), buffer: BytesMut::new() })
    }

    async fn write(&mut self, file: &mut PartialFile, data: &[u8]) -> Result<(), CliError> {
        file.buffer.extend_from_slice(data);
        while file.buffer.len() >= PIECE_BYTES {
            file.pieces.push(self.store_piece(file.buffer.split_to(PIECE_BYTES)).await?);
        }
        Ok(())
    }

    async fn keep(&mut self, mut file: PartialFile) -> Result<(), CliError> {
        if !file.buffer.is_empty() {
            file.pieces.push(self.store_piece(file.buffer).await?);
        }
        self.files.insert(file.hash, file.pieces);
        Ok(())
    }
}

pub(super) async fn read_piece(
    repository: &Repository,
    key: &BackupKey,
    piece: StatePiece,
) -> Result<Bytes, CliError> {
    let sealed = repository.must_get(&piece.id).await?;
    let secret = content_secret(&key.secret, &piece.plain_hash.0);
    let plain = blocking(move || open(&secret, piece.length.into(), &ChunkId(piece.id.0), &sealed)).await?;
    plain.map_err(|_| repository.damaged(&piece.id).error)
}
