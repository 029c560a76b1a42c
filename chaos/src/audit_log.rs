//! The audit log of a cluster: read as an administrator does, and changed as somebody does who has a server's disk.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use dfs_client::v1;
use prost::Message as _;
use serde_json::Value;

use crate::cluster::Cluster;

/// The field of a record with the address 127.0.0.1.
const ADDRESS: [u8; 6] = [0x22, 4, 127, 0, 0, 1];

/// All records that `dfsctl audit search` finds with these arguments.
pub fn search(cluster: &Cluster, arguments: &[&str]) -> Result<Vec<Value>> {
    let fixed = ["audit", "search", "--output", "json"];
    let printed = cluster.dfsctl(fixed.iter().chain(arguments))?;
    let lines = String::from_utf8(printed)?;
    lines.lines().map(|line| serde_json::from_str(line).with_context(|| line.to_owned())).collect()
}

/// The metadata server whose own log has the longest file, and that file.
pub fn longest(cluster: &Cluster) -> Result<(String, PathBuf)> {
    let mut found = Vec::new();
    for server in cluster.role("metadata-server")? {
        for entry in std::fs::read_dir(server.data_dir.join("audit"))? {
            let path = entry?.path();
            found.push((path.metadata()?.len(), server.id.clone(), path));
        }
    }
    let (_, server, path) = found.into_iter().max().context("no server has an audit log")?;
    Ok((server, path))
}

/// What `dfsctl audit verify` must say: the word for a fault, and the number of its first record.
pub type Fault = (&'static str, u64);

/// Changes a file of a stopped server's log in three places. A byte is another one, a block of records is missing, and two
/// blocks have changed places.
pub fn damage(file: &Path) -> Result<[Fault; 3]> {
    let mut blocks = blocks(&std::fs::read(file)?)?;
    let address = |block: &[u8]| block.windows(ADDRESS.len()).position(|bytes| bytes == ADDRESS);
    let found = blocks.iter().enumerate().find_map(|(place, (_, block))| Some((place, address(block)?)));
    let (changed, at) = found.context("no record has an address")?;
    let (deleted, moved) = (changed + 3, changed + 6);
    ensure!(moved + 10 < blocks.len(), "the log has only {} blocks", blocks.len());
    let first = |place: usize| blocks[place].0;
    let faults = [("changed", first(changed)), ("missing", first(deleted)), ("out_of_order", first(moved))];
    // The user called from another address.
    blocks[changed].1[at + ADDRESS.len() - 1] ^= 2;
    blocks.swap(moved, moved + 1);
    blocks.remove(deleted);
    let bytes: Vec<u8> = blocks.into_iter().flat_map(|(_, block)| block).collect();
    std::fs::write(file, bytes)?;
    Ok(faults)
}

/// The blocks of a file, each with the number of its first record. `metadata-server/service/src/audit/file.rs` describes the format.
fn blocks(mut bytes: &[u8]) -> Result<Vec<(u64, Vec<u8>)>> {
    let mut found = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk::<4>() {
        let length = u32::from_be_bytes(*length) as usize;
        // The first byte says the format.
        let message = rest.get(1..length).context("a part of a block")?;
        let first = v1::AuditBlock::decode(message)?.first;
        let (block, others) = bytes.split_at(4 + length);
        found.push((first, block.to_vec()));
        bytes = others;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_damage_is_where_it_is_said_to_be() {
        let asked = v1::Asked { address: vec![127, 0, 0, 1].into(), ..Default::default() };
        let record = v1::AuditRecord { asked: Some(asked), ..Default::default() }.encode_to_vec();
        let block = |first: u64| {
            let block = v1::AuditBlock { first, records: vec![record.clone().into()], ..Default::default() };
            let message = [&[1u8][..], &block.encode_to_vec()].concat();
            [&(message.len() as u32).to_be_bytes()[..], &message].concat()
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), (1..=30).flat_map(block).collect::<Vec<u8>>()).unwrap();
        let faults = damage(file.path()).unwrap();
        assert_eq!(faults, [("changed", 1), ("missing", 4), ("out_of_order", 7)]);
        let left = blocks(&std::fs::read(file.path()).unwrap()).unwrap();
        let numbers: Vec<u64> = left.iter().map(|(first, _)| *first).take(8).collect();
        assert_eq!(numbers, [1, 2, 3, 5, 6, 8, 7, 9]);
        assert!(left[0].1.ends_with(&[127, 0, 0, 3]) && left[1].1.ends_with(&[127, 0, 0, 1]));
    }
}
