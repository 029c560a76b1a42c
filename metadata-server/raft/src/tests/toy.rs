//! A small state machine for tests. It counts `Tick`, keeps the key of one bucket, and refuses everything else.
//! Each result has its position. A hash over all writes shows whether two members applied the same.

use std::path::Path;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, Position};
use metadata_core::apply::Applied;
use metadata_core::kv::{KvError, KvRead, Overlay, Space};
use metadata_core::query::ToErase;

use crate::storage::machine::Machine;

pub struct Toy;

pub fn tick(millis: u64) -> v1::Command {
    v1::Command { kind: Some(Kind::Tick(v1::Tick { millis, ..Default::default() })), ..Default::default() }
}

/// A command that this state machine refuses when it is applied.
pub fn refused() -> v1::Command {
    v1::Command { kind: Some(Kind::ForgetResults(v1::ForgetResults { count: 1 })), ..Default::default() }
}

/// A tick that takes `bytes` in the log.
pub fn bulky(millis: u64, bytes: usize) -> v1::Command {
    v1::Command { request_id: vec![7; bytes].into(), ..tick(millis) }
}

/// A tick that leaves a row of `bytes` in the state.
pub fn stored(bytes: usize) -> v1::Command {
    v1::Command { principal_id: vec![7; bytes].into(), ..tick(1) }
}

/// A tick that is applied only while no test holds [`APPLY_GATE`].
pub fn gated() -> v1::Command {
    tick(GATED_MILLIS)
}

const GATED_MILLIS: u64 = 1 << 40;
pub static APPLY_GATE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub const BUCKET_KEY: &[u8] = b"the wrapped key of a bucket";

/// Creates the bucket with [`BUCKET_KEY`], and deletes it.
pub fn bucket_life() -> [v1::Command; 2] {
    let put = v1::PutBucket { wrapped_kek: Bytes::from_static(BUCKET_KEY), ..Default::default() };
    [Kind::PutBucket(put), Kind::DropBucket(v1::DropBucket::default())]
        .map(|kind| v1::Command { kind: Some(kind), ..Default::default() })
}

/// Whether any file below `dir` has [`BUCKET_KEY`].
pub fn has_bucket_key(dir: &Path) -> bool {
    std::fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| match std::fs::read(entry.path()) {
        Ok(bytes) => bytes.windows(BUCKET_KEY.len()).any(|window| window == BUCKET_KEY),
        Err(_) => has_bucket_key(&entry.path()),
    })
}

fn read_total(kv: &dyn KvRead) -> Result<u64, KvError> {
    let bytes = kv.get(Space::State, b"total")?;
    Ok(bytes.map_or(0, |bytes| u64::from_be_bytes(bytes.as_ref().try_into().unwrap())))
}

/// The sum of all ticks.
pub fn total(kv: &dyn KvRead) -> u64 {
    read_total(kv).unwrap()
}

/// Flips a bit in the rows of the member whose data directory this is. It must have been closed, because only then they
/// are in a table.
pub fn damage_rows(data_dir: &Path) {
    let flipped = std::fs::read_dir(data_dir.join("state/db-1")).unwrap().filter(|file| {
        let path = file.as_ref().unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        let found = bytes.windows(5).position(|row| row == b"total");
        let found = found.filter(|_| path.extension().is_some_and(|end| end == "sst"));
        if let Some(at) = found {
            bytes[at] ^= 1;
            std::fs::write(path, bytes).unwrap();
        }
        found.is_some()
    });
    assert_eq!(flipped.count(), 1);
}

pub fn hash(kv: &dyn KvRead) -> Option<Bytes> {
    kv.get(Space::State, b"hash").unwrap()
}

impl Machine for Toy {
    fn feature_level(&self) -> u32 {
        7
    }

    fn inconsistencies(&self, _: &dyn KvRead) -> Result<(u64, u64), DfsError> {
        Ok((0, 0))
    }

    fn compared_hash(&self, kv: &dyn KvRead) -> Result<Option<[u8; 32]>, DfsError> {
        let hash =
            kv.get(Space::State, b"hash").map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?;
        Ok(hash.map(|hash| hash.as_ref().try_into().unwrap()))
    }

    /// All clusters with a tick count as one that has buckets.
    fn founding(&self, kv: &dyn KvRead) -> Result<Option<v1::Founding>, DfsError> {
        let founding = v1::Founding { id: Bytes::from_static(b"toy"), has_buckets: true };
        let total = read_total(kv).map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?;
        Ok((total > 0).then_some(founding))
    }

    fn to_erase(&self, kv: &dyn KvRead) -> Result<ToErase, DfsError> {
        let deleted = kv
            .get(Space::State, b"deleted")
            .map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?;
        let soon = deleted.map_or(0, |bytes| u64::from_be_bytes(bytes.as_ref().try_into().unwrap()));
        Ok(ToErase { now: Position::ZERO, soon: Position(soon) })
    }

    fn erasable(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        vec![(b"key".to_vec(), b"kez".to_vec())]
    }

    fn permit(&self, _: &dyn KvRead, _: &v1::Command) -> Result<(), DfsError> {
        Ok(())
    }

    fn validate(&self, command: &v1::Command) -> Result<(), DfsError> {
        match command.kind {
            None => Err(DfsError::new(ErrorCode::InvalidArgument, "no kind")),
            Some(_) => Ok(()),
        }
    }

    fn apply(&self, kv: &dyn KvRead, log_index: u64, entry: &v1::Entry) -> Result<Applied, String> {
        let mut overlay = Overlay::new(kv);
        let mut results = Vec::new();
        for (place, command) in entry.commands.iter().enumerate() {
            let position = Position::new(log_index, place as u16).0;
            let mut result = v1::CommandResult { position, ..Default::default() };
            match &command.kind {
                Some(Kind::Tick(tick)) => {
                    while tick.millis == GATED_MILLIS && APPLY_GATE.try_lock().is_err() {
                        std::thread::sleep(std::time::Duration::from_millis(10));
                    }
                    let sum = read_total(&overlay).map_err(|error| error.to_string())? + tick.millis;
                    overlay.put(Space::State, b"total".to_vec(), Bytes::copy_from_slice(&sum.to_be_bytes()));
                    result.count = sum;
                    if !command.principal_id.is_empty() {
                        overlay.put(
                            Space::Inline,
                            position.to_be_bytes().to_vec(),
                            command.principal_id.clone(),
                        );
                    }
                }
                Some(Kind::PutBucket(put)) => {
                    overlay.put(Space::State, b"key".to_vec(), put.wrapped_kek.clone());
                }
                Some(Kind::DropBucket(_)) => {
                    overlay.delete(Space::State, b"key".to_vec());
                    overlay.put(
                        Space::State,
                        b"deleted".to_vec(),
                        Bytes::copy_from_slice(&position.to_be_bytes()),
                    );
                }
                _ => {
                    result.error = Some((&DfsError::new(ErrorCode::FailedPrecondition, "not a tick")).into());
                }
            }
            results.push(result);
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update(&hash(kv).unwrap_or_default());
        hasher.update(&log_index.to_be_bytes());
        overlay.writes().canonical(|bytes| {
            hasher.update(bytes);
        });
        let digest = Bytes::copy_from_slice(hasher.finalize().as_bytes());
        overlay.put(Space::State, b"hash".to_vec(), digest);
        Ok(Applied { writes: overlay.into_writes(), results, inconsistent: Vec::new() })
    }
}
