//! The object that describes one content backup: a line with a MAC, and JSON.
//!
//! It names no bucket or file, and is not encrypted. So backups can be listed and pruned after their master key is gone.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_client::Client;
use dfs_types::ids::{from_hex, hex};
use dfs_types::{ChunkId, Secret};
use futures::TryStreamExt as _;
use serde::{Deserialize, Serialize};

use super::fault::ObjectResult;
use super::manifest::Backup;
use super::repository::{ObjectName, READS, Repository};
use tool_kit::CliError;

pub(super) const FORMAT: u32 = 1;
/// The search for the newest snapshot that can be read ends after so many.
pub(super) const MAX_UNREADABLE_SNAPSHOTS: usize = 8;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Snapshot {
    pub(super) format: u32,
    pub state: Backup,
    /// The master key from which the key of the pieces and of the MAC is derived.
    pub(super) key_id: String,
    /// By the hash of each file of the state.
    pub(super) pieces: BTreeMap<String, Vec<StatePiece>>,
    /// Pages with the keys of its chunks, in order.
    pub(super) chunk_list: Vec<Digest>,
    pub(super) chunks: u64,
    pub(super) chunk_bytes: u64,
    /// Those that the repository lacks or does not give back.
    pub(super) missing_chunks: u64,
    /// The names of missing chunks that the listing shows all the same. The next run verifies them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) suspect_chunks: Vec<String>,
    /// The name of the snapshot that was the newest before. With it, pruning notices a listing that hides one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) previous: Option<String>,
    /// Where the next run goes on reading objects back (`scrub.rs`).
    #[serde(default)]
    pub(super) scrubbed_to: u32,
}

/// A part of a file of the state, sealed like a chunk.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct StatePiece {
    pub id: Digest,
    /// With the backup key it gives the piece's secret.
    pub plain_hash: Digest,
    pub length: u32,
}

/// A BLAKE3 hash, which also names an object in `metadata/`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Digest(pub [u8; 32]);

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        digest.name()
    }
}

impl TryFrom<String> for Digest {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("not a hash")
    }
}

impl ObjectName for Digest {
    const FOLDER: &str = "metadata";

    fn name(&self) -> String {
        hex(&self.0)
    }

    fn parse(name: &str) -> Option<Self> {
        from_hex(name).map(Self)
    }

    fn hash(&self) -> Option<ChunkId> {
        Some(ChunkId(self.0))
    }
}

/// Ordered by position, so that a wrong clock cannot make pruning take a new snapshot for an old one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SnapshotName {
    pub position: u64,
    /// As `20260102T030405Z`.
    time: String,
}

impl ObjectName for SnapshotName {
    const FOLDER: &str = "snapshots";

    fn name(&self) -> String {
        format!("{}-{}", self.time, self.position)
    }

    fn parse(name: &str) -> Option<Self> {
        let (time, position) = name.split_once('-')?;
        s3_protocol::dates::read_basic(time)?;
        Some(Self { position: position.parse().ok()?, time: time.to_owned() })
    }

    fn hash(&self) -> Option<ChunkId> {
        None
    }
}

pub(super) struct BackupKey {
    /// Of its master key, in hex.
    pub id: String,
    pub secret: Secret<32>,
}

impl BackupKey {
    /// Without an id, that of the current master key.
    pub async fn fetch(client: &Client, id: Option<[u8; 16]>) -> Result<Self, CliError> {
        let key = client.backup_key(id.as_ref().map_or(&[], |id| id)).await?;
        let secret = Secret::from_slice(&key.secret)
            .ok_or_else(|| CliError::failed("the backup key has a wrong length"))?;
        Ok(Self { id: hex(&key.master_key_id), secret })
    }

    fn mac(&self, json: &[u8]) -> blake3::Hash {
        blake3::keyed_hash(&blake3::derive_key("dfs backup snapshot v1", self.secret.expose()), json)
    }
}

impl Snapshot {
    pub(super) fn name(&self) -> SnapshotName {
        SnapshotName { position: self.state.position, time: self.state.taken.replace(['-', ':'], "") }
    }

    pub(super) fn encode(&self, key: &BackupKey) -> Bytes {
        let json = serde_json::to_string(self).expect("plain strings and numbers always encode");
        format!("{}\n{json}", key.mac(json.as_bytes())).into()
    }

    /// The MAC is checked if the snapshot names `key`.
    fn decode(bytes: &[u8], key: Option<&BackupKey>) -> Option<Self> {
        let (mac, json) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
        let (mac, snapshot) = (blake3::Hash::from_hex(mac).ok()?, serde_json::from_str::<Self>(json).ok()?);
        key.is_none_or(|key| key.id != snapshot.key_id || key.mac(json.as_bytes()) == mac).then_some(snapshot)
    }
}

impl Repository {
    /// Also shows that the server and the credentials work.
    pub async fn has_snapshots(&self) -> Result<bool, CliError> {
        Ok(!self.snapshots().await?.is_empty())
    }

    /// From the oldest to the newest.
    pub(super) async fn snapshots(&self) -> Result<Vec<SnapshotName>, CliError> {
        let mut names: Vec<SnapshotName> = self.list().map_ok(|(name, _)| name).try_collect().await?;
        names.sort();
        Ok(names)
    }

    pub(super) async fn snapshot(
        &self,
        name: &SnapshotName,
        key: Option<&BackupKey>,
    ) -> ObjectResult<Snapshot> {
        for _ in 0..READS {
            let bytes = match self.get(name).await? {
                Ok(bytes) => bytes,
                Err(fault) => return Ok(Err(fault)),
            };
            match Snapshot::decode(&bytes, key) {
                Some(snapshot) if snapshot.format != FORMAT => {
                    return Err(CliError::failed(format!(
                        "snapshot {} has a format that this dfsctl does not know: use a newer one",
                        name.name()
                    )));
                }
                Some(snapshot) if snapshot.name() == *name => return Ok(Ok(snapshot)),
                _ => {}
            }
        }
        Ok(Err(self.damaged(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_snapshot_is_refused() {
        let key = BackupKey { id: "k".into(), secret: Secret::from_slice(&[1; 32]).unwrap() };
        let bytes = Snapshot { key_id: "k".into(), chunks: 7, ..Snapshot::default() }.encode(&key);
        assert_eq!(Snapshot::decode(&bytes, Some(&key)).unwrap().chunks, 7);
        let changed = String::from_utf8_lossy(&bytes).replace("\"chunks\":7", "\"chunks\":6");
        assert!(Snapshot::decode(changed.as_bytes(), Some(&key)).is_none());
        assert!(Snapshot::decode(&bytes[..bytes.len() - 1], None).is_none());
    }

    #[test]
    fn the_position_orders_snapshots_and_the_clock_does_not() {
        let name = |text| SnapshotName::parse(text).unwrap();
        assert!(name("20990101T000000Z-9") < name("20260101T000000Z-10"));
        assert!(SnapshotName::parse("notes-1").is_none());
    }
}
