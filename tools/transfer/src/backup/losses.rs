//! The chunks that a backup or restore could not copy, and the files that need them.

use std::collections::BTreeSet;

use dfs_client::{Client, v1};
use dfs_types::ChunkKey;
use serde::Serialize;
use tool_kit::address::Address;
use tool_kit::{CliError, Reporter};

/// Further chunks and versions are only counted.
const MAX_LISTED_CHUNKS: usize = 100;
const MAX_LISTED_VERSIONS: usize = 10_000;
/// The files of further chunks are not looked for.
const MAX_TRACED_CHUNKS: usize = 1 << 20;
/// So many are also reported while the run goes on.
const MAX_WARNINGS: u64 = 10;

#[derive(Default, Serialize)]
pub struct Losses {
    pub missing_chunks: u64,
    pub failed_chunks: Vec<FailedChunk>,
    pub affected_versions: u64,
    pub affected_files: Vec<AffectedFile>,
    /// There may be more than `affected_files` has.
    pub affected_partial: bool,
    #[serde(skip)]
    keys: BTreeSet<ChunkKey>,
}

#[derive(Serialize)]
pub struct FailedChunk {
    pub chunk: String,
    pub message: String,
}

#[derive(PartialEq, Eq, Debug, Serialize)]
pub struct AffectedFile {
    pub path: String,
    pub version: u64,
}

impl Losses {
    pub(super) fn add(&mut self, key: ChunkKey, message: String, reporter: &dyn Reporter) {
        self.missing_chunks += 1;
        if self.missing_chunks <= MAX_WARNINGS {
            reporter.warning(&message);
        }
        if self.failed_chunks.len() < MAX_LISTED_CHUNKS {
            self.failed_chunks.push(FailedChunk { chunk: key.to_string(), message });
        }
        if self.keys.len() < MAX_TRACED_CHUNKS {
            self.keys.insert(key);
        } else {
            self.affected_partial = true;
        }
    }

    /// Scans all versions, because a chunk does not know its files. A failure only leaves the list partial.
    pub(super) async fn find_files(&mut self, client: &Client, reporter: &dyn Reporter) {
        if self.keys.is_empty() {
            return;
        }
        reporter.note("looking for the files that need the missing chunks");
        if let Err(error) = self.scan(client).await {
            reporter.warning(&format!(
                "not all files that need the missing chunks are listed: {}",
                error.message
            ));
            self.affected_partial = true;
        }
    }

    async fn scan(&mut self, client: &Client) -> Result<(), CliError> {
        let (mut cursor, mut last) = (String::new(), None);
        loop {
            let part = client.list_copies(&[], &cursor).await?;
            self.affected_partial |= !part.unchecked.is_empty();
            for version in part.listed {
                self.add_version(version, &mut last);
            }
            cursor = part.next_cursor;
            if cursor.is_empty() {
                return Ok(());
            }
        }
    }

    /// A long version comes in several parts. `last` is the one that was counted last.
    fn add_version(&mut self, listed: v1::VersionChunks, last: &mut Option<(String, u64)>) {
        let v1::VersionChunks { path, version, realm_id, chunks } = listed;
        let is_missing = |chunk: &v1::ListedChunk| {
            ChunkKey::from_slices(&realm_id, &chunk.chunk_id).is_ok_and(|key| self.keys.contains(&key))
        };
        let this = Some((path.clone(), version));
        if !chunks.iter().any(is_missing) || *last == this {
            return;
        }
        *last = this;
        self.affected_versions += 1;
        if self.affected_files.len() < MAX_LISTED_VERSIONS {
            let path = Address::parse(&path).map_or(path, |address| address.to_string());
            self.affected_files.push(AffectedFile { path, version });
        } else {
            self.affected_partial = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_that_needs_a_missing_chunk_is_listed_once() {
        let keys = [1, 2].map(|id| ChunkKey::from_slices(&[7; 16], &[id; 32]).unwrap());
        let (mut losses, mut last) = (Losses { keys: keys.into(), ..Losses::default() }, None);
        // The path, the version, the realm and the chunk of each part.
        let parts =
            [("a", 9, 7, 1), ("a", 9, 7, 3), ("a", 9, 7, 2), ("a", 8, 7, 1), ("b", 5, 7, 3), ("c", 4, 6, 1)];
        for (name, version, realm, id) in parts {
            let chunks = vec![v1::ListedChunk { chunk_id: vec![id; 32].into(), ..Default::default() }];
            let (path, realm_id) = (format!("/docs/{name}"), vec![realm; 16].into());
            losses.add_version(v1::VersionChunks { path, version, realm_id, chunks }, &mut last);
        }
        let expected = [9, 8].map(|version| AffectedFile { path: "dfs://docs/a".into(), version });
        assert_eq!(losses.affected_files, expected);
        assert_eq!(losses.affected_versions, 2);
    }
}
