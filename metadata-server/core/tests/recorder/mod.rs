//! Writes the log of each test's world into the folder `DFS_RECORD_LOGS`, from which `tests/replay.rs` makes a release's corpus.

use std::cell::Cell;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;

use dfs_proto::v1;
use prost::Message as _;

thread_local! {
    static WORLDS: Cell<u32> = const { Cell::new(0) };
}

/// A property test makes hundreds of worlds. The first ones are enough.
const WORLDS_PER_TEST: u32 = 6;

/// Appends the index as a varint, and the entry with its length.
pub fn record(log_index: u64, entry: &v1::Entry) {
    let Some(folder) = std::env::var_os("DFS_RECORD_LOGS") else { return };
    WORLDS.set(WORLDS.get() + u32::from(log_index == 1));
    if WORLDS.get() > WORLDS_PER_TEST {
        return;
    }
    let name = format!("{}.{}", std::thread::current().name().unwrap(), WORLDS.get());
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(log_index, &mut bytes);
    entry.encode_length_delimited(&mut bytes).unwrap();
    let mut file = OpenOptions::new().create(true).append(true).open(Path::new(&folder).join(name)).unwrap();
    file.write_all(&bytes).unwrap();
}
