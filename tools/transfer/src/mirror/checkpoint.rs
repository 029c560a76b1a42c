//! What a mirror notes about a folder on its own machine. It is evidence that the clusters do not keep for long. Without it a mirror
//! makes a full pass, and a fail-back reports more conflicts.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use dfs_client::{Client, v1};
use dfs_types::ids::hex;
use serde::{Deserialize, Serialize};
use tool_kit::address::Address;
use tool_kit::safe_write::Root;

use super::files::changed_at;
use super::target::Target;
use super::tracking::Tracking;

const FORMAT: u32 = 1;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub format: u32,
    pub source_bucket: String,
    /// An operator has accepted that the destination keeps copies of an earlier bucket of this name.
    pub accepts_earlier_copies: bool,
    pub verified: Option<Verified>,
    pub synced: Option<Synced>,
    /// Release 0.10 does not write it.
    #[serde(default)]
    pub tracking: Option<Tracking>,
}

/// At this position of the source, the destination had no copy of a version that the source had lost. So a recovery before it
/// casts no doubt on the copies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Verified {
    pub position: u64,
    /// The exceptions: versions of copies whose key the source lacked, and which a mirror without `--delete` left alone.
    pub unproven: BTreeSet<u64>,
    /// A mark of the source's history behind all copies. It shows a rollback that the feed no longer does, because the feed was
    /// trimmed or the mirror's rights have changed. Releases up to 1.0.0-rc.1 neither write nor give one.
    #[serde(default)]
    pub history: Option<String>,
}

impl Verified {
    pub fn covers(&self, version: u64) -> bool {
        version <= self.position && !self.unproven.contains(&version)
    }
}

/// The last pass without a failure. The destination had a copy of every file that the source had at its start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Synced {
    pub source_position: u64,
    /// Of the source's youngest file, by the source's clock.
    pub newest_unix_ms: u64,
    pub destination_bucket: String,
    /// At the end of the pass.
    pub destination_position: u64,
    /// The destination's files that are no copies.
    pub own_files: u64,
}

impl Synced {
    /// Whether the source had this file then. The time tells it from one that was renamed, or written after a rollback.
    pub fn covers(&self, file: &v1::FileInfo) -> bool {
        changed_at(file) <= self.source_position && file.updated_unix_ms <= self.newest_unix_ms
    }
}

pub(super) struct CheckpointFile {
    dir: Option<PathBuf>,
    name: String,
    /// What could not be written. A mirror that follows goes on from it.
    unsaved: Option<Checkpoint>,
}

impl CheckpointFile {
    pub fn new(state_dir: Option<&Path>, source: &Client, destination: Target<'_>, folder: &Address) -> Self {
        let mut hash = blake3::Hasher::new();
        hash.update(source.config().cluster_id.as_bytes()).update(&destination.identity());
        hash.update(folder.folder().as_bytes());
        let name = format!("{}.json", hex(&hash.finalize().as_bytes()[..16]));
        Self { dir: state_dir.map(|dir| dir.join("mirror")), name, unsaved: None }
    }

    fn path(&self) -> Option<PathBuf> {
        Some(self.dir.as_ref()?.join(&self.name))
    }

    pub fn exists(&self) -> bool {
        self.path().is_some_and(|path| path.exists())
    }

    /// An empty one if the file is missing, damaged, or about another bucket of this name.
    pub fn load(&self, source: &v1::Bucket) -> Checkpoint {
        let source_bucket = hex(&source.bucket_id);
        let bytes = self.path().and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
        match self.unsaved.clone().or_else(|| serde_json::from_slice(&bytes).ok()) {
            Some(stored) if stored.format == FORMAT && stored.source_bucket == source_bucket => stored,
            _ => Checkpoint { format: FORMAT, source_bucket, ..Checkpoint::default() },
        }
    }

    /// The last save has failed.
    pub fn is_behind(&self) -> bool {
        self.unsaved.is_some()
    }

    pub fn save(&mut self, checkpoint: &Checkpoint) -> io::Result<()> {
        let outcome = self.write(checkpoint);
        self.unsaved = outcome.is_err().then(|| checkpoint.clone());
        outcome
    }

    fn write(&self, checkpoint: &Checkpoint) -> io::Result<()> {
        let dir =
            self.dir.as_ref().ok_or_else(|| io::Error::other("neither XDG_STATE_HOME nor HOME is set"))?;
        let mut file = Root::open(dir)?.create(&[self.name.as_str()])?;
        file.write(&serde_json::to_vec(checkpoint)?)?;
        file.keep()
    }

    pub fn remove(&self) {
        if let Some(path) = self.path() {
            // If it stays, the next pass names the bucket again.
            let _ = std::fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_counts_only_whole_and_for_its_own_bucket() {
        let dir = tempfile::tempdir().unwrap();
        let mut file =
            CheckpointFile { dir: Some(dir.path().join("mirror")), name: "x.json".into(), unsaved: None };
        let bucket = |id: u8| v1::Bucket { bucket_id: vec![id; 16].into(), ..v1::Bucket::default() };
        let verified = Verified { position: 9, unproven: [7].into(), history: None };
        assert_eq!([6, 7, 9, 10].map(|version| verified.covers(version)), [true, false, true, false]);
        let checkpoint = Checkpoint { verified: Some(verified), ..file.load(&bucket(1)) };
        file.save(&checkpoint).unwrap();
        assert_eq!(file.load(&bucket(1)), checkpoint);
        assert_eq!(file.load(&bucket(2)).verified, None);
        std::fs::write(file.path().unwrap(), b"{\"format\":1,").unwrap();
        assert_eq!(file.load(&bucket(1)).verified, None);
    }

    #[test]
    fn a_checkpoint_of_release_0_10_opens_and_calls_for_a_full_pass() {
        let text = r#"{"format":1,"source_bucket":"01","accepts_earlier_copies":true,"verified":{"position":9,"unproven":[7]},
            "synced":{"source_position":9,"newest_unix_ms":5,"destination_bucket":"02","destination_position":8,"own_files":0}}"#;
        let stored: Checkpoint = serde_json::from_str(text).unwrap();
        let with_losses = text.replacen('{', r#"{"losses":{"censuses":[{"number":1}],"stopped_ms":5},"#, 1);
        assert_eq!(serde_json::from_str::<Checkpoint>(&with_losses).unwrap(), stored);
        assert_eq!((stored.synced.unwrap().destination_position, stored.tracking), (8, None));
    }
}
