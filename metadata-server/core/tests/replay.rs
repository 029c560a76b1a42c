//! Old logs give the same state and the same results as in the release that wrote them.
//!
//! After a kill, acknowledged writes are only in the log, and during an upgrade members of two releases apply one log. So
//! `apply` may change only from a new feature level on. The corpus has the logs of a release's core tests. Each is replayed at
//! every level that the release knew. `chaos/released/OVERVIEW.md` says how to record one.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use dfs_proto::v1;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use metadata_core::apply::LATEST_FEATURE_LEVEL;
use metadata_core::{MemoryKv, apply_entry, query};
use prost::Message;

/// Longer logs repeat one command to fill a page or a window, and would take most of the time.
const MAX_LOG_BYTES: usize = 40_000;

#[derive(Message)]
struct Corpus {
    #[prost(message, repeated, tag = "1")]
    logs: Vec<Log>,
}

#[derive(Message)]
struct Log {
    /// The test that wrote it.
    #[prost(string, tag = "1")]
    name: String,
    /// As `recorder/mod.rs` writes them.
    #[prost(bytes = "bytes", tag = "2")]
    entries: Bytes,
    /// The outcome at each level, from 1 on.
    #[prost(fixed64, repeated, tag = "3")]
    outcomes: Vec<u64>,
}

fn corpus_file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../chaos/released/341c2507/replay.pb.gz")
}

/// A hash of all results and of the final state, in a cluster that begins at `level` and is not raised above `highest`.
fn outcome(mut entries: Bytes, level: u32, highest: u32) -> u64 {
    let (mut kv, mut hasher) = (MemoryKv::new(), blake3::Hasher::new());
    while !entries.is_empty() {
        let log_index = prost::encoding::decode_varint(&mut entries).unwrap();
        let mut entry = v1::Entry::decode_length_delimited(&mut entries).unwrap();
        for command in &mut entry.commands {
            match &mut command.kind {
                Some(v1::command::Kind::Bootstrap(bootstrap)) => bootstrap.feature_level = level,
                Some(v1::command::Kind::RaiseFeatureLevel(raise)) => raise.level = raise.level.min(highest),
                _ => {}
            }
        }
        // A member stops here too.
        let Ok(applied) = apply_entry(&kv, log_index, &entry) else { break };
        for result in &applied.results {
            hasher.update(&result.encode_length_delimited_to_vec());
        }
        kv.apply(applied.writes);
    }
    hasher.update(&query::state_hash(&kv).unwrap().unwrap_or_default());
    u64::from_le_bytes(*hasher.finalize().as_bytes().first_chunk().unwrap())
}

fn replay(levels: std::ops::RangeInclusive<u32>) {
    let mut bytes = Vec::new();
    GzDecoder::new(std::fs::File::open(corpus_file()).unwrap()).read_to_end(&mut bytes).unwrap();
    let corpus = Corpus::decode(Bytes::from(bytes)).unwrap();
    assert!(corpus.logs.len() > 500, "the corpus has only {} logs", corpus.logs.len());
    let mut changed = Vec::new();
    for Log { name, entries, outcomes } in &corpus.logs {
        let differs = |level: &u32| {
            outcome(entries.clone(), *level, outcomes.len() as u32) != outcomes[*level as usize - 1]
        };
        let levels: Vec<_> = levels.clone().filter(differs).collect();
        if !levels.is_empty() {
            changed.push(format!("{name} at levels {levels:?}"));
        }
    }
    assert!(changed.is_empty(), "apply has changed without a new feature level:\n{}", changed.join("\n"));
}

#[test]
fn logs_of_levels_1_to_8_replay_exactly() {
    replay(1..=8);
}

#[test]
fn logs_of_levels_9_to_12_replay_exactly() {
    replay(9..=12);
}

#[test]
#[ignore = "it writes the corpus, and runs only on a released commit"]
fn record() {
    let folder = std::env::var_os("DFS_RECORD_LOGS").expect("DFS_RECORD_LOGS names the folder of logs");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let mut corpus = Corpus::default();
    for file in files {
        let entries = Bytes::from(std::fs::read(&file).unwrap());
        if entries.len() <= MAX_LOG_BYTES {
            let levels = 1..=LATEST_FEATURE_LEVEL;
            let outcomes =
                levels.map(|level| outcome(entries.clone(), level, LATEST_FEATURE_LEVEL)).collect();
            corpus.logs.push(Log {
                name: file.file_name().unwrap().to_str().unwrap().into(),
                entries,
                outcomes,
            });
        }
    }
    let mut packed = GzEncoder::new(std::fs::File::create_new(corpus_file()).unwrap(), Compression::best());
    packed.write_all(&corpus.encode_to_vec()).unwrap();
    packed.finish().unwrap();
}
