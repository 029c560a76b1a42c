//! The names below `chunks/`: `REALM/abc/CHUNK`, in lower-case hex, where `abc` is the beginning of the chunk id. So the
//! order of paths is the order of keys. Names of any other form are not the store's, and are left alone.

use dfs_types::ids::{from_hex, hex};
use dfs_types::{ChunkId, RealmId};

use crate::store::ChunkKey;

/// The store's folder in the data directory.
pub const CHUNKS: &str = "chunks";
/// A listing reads and sorts a whole folder. With 4,096 folders, one has about 1,000 of the 4 million chunks of 16 TB.
const LEAF_DIGITS: usize = 3;

pub fn realm_folder(key: &ChunkKey) -> String {
    hex(key.realm.as_bytes())
}

pub fn leaf_folder(key: &ChunkKey) -> String {
    format!("{}/{}", realm_folder(key), &hex(key.chunk.as_bytes())[..LEAF_DIGITS])
}

pub fn path(key: &ChunkKey) -> String {
    format!("{}/{}", leaf_folder(key), hex(key.chunk.as_bytes()))
}

/// In the chunk's own folder, so that one sync covers both names of the rename.
pub fn temporary_path(key: &ChunkKey, writer: u64) -> String {
    format!("{}.{writer}.tmp", path(key))
}

pub fn is_temporary(name: &str) -> bool {
    let parts = name.strip_suffix(".tmp").and_then(|rest| rest.split_once('.'));
    parts.is_some_and(|(chunk, writer)| is_hex(chunk, 64) && writer.parse::<u64>().is_ok())
}

/// The realms' folders among the names at the top, in order.
pub fn realm_folders(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| is_hex(name, 32));
    names.sort_unstable();
    names
}

/// The paths of the leaf folders among the names in a realm's folder, in order.
pub fn leaf_folders(realm: &str, mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| is_hex(name, LEAF_DIGITS));
    names.sort_unstable();
    names.iter().map(|name| format!("{realm}/{name}")).collect()
}

/// The chunks among the names in a leaf folder, in order.
pub fn keys(leaf: &str, names: &[String]) -> Vec<ChunkKey> {
    let key = |name: &String| {
        let (realm, digits) = leaf.split_once('/')?;
        let key = ChunkKey::new(RealmId(from_hex(realm)?), ChunkId(from_hex(name)?));
        (is_hex(name, 64) && name.starts_with(digits)).then_some(key)
    };
    let mut keys: Vec<ChunkKey> = names.iter().filter_map(key).collect();
    keys.sort_unstable();
    keys
}

fn is_hex(name: &str, digits: usize) -> bool {
    name.len() == digits && name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
