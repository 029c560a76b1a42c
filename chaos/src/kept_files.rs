//! Files of one chunk each that must outlast a recovery, and where their pieces lie.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::coded::{PATIENCE, at_rest};
use crate::wait::until;
use crate::{content, disks};

pub const FILES: usize = 8;
/// Shorter chunks are not coded.
const LENGTH: u64 = MIB + 1000;
pub const MIB: u64 = 1 << 20;

/// Each file is one chunk.
pub fn put(cluster: &Cluster, seed: u64, bucket: &str, count: usize) -> Result<()> {
    let folder = cluster.scratch().join(bucket);
    std::fs::create_dir(&folder)?;
    for number in 0..count {
        let (file, address) = (folder.join(number.to_string()), format!("dfs://{bucket}/{number}"));
        content::write_file(&file, seed, &address, LENGTH)?;
        cluster.dfsctl([Path::new("put"), &file, Path::new(&address)])?;
    }
    Ok(())
}

pub fn check_files(cluster: &Cluster, seed: u64, flags: &[&str]) -> Result<()> {
    (0..FILES).try_for_each(|number| {
        let address = format!("dfs://kept/{number}");
        let read = cluster.dfsctl(["cat", address.as_str()].iter().chain(flags))?;
        content::check_reader(&read[..], seed, &address, LENGTH)
    })
}

/// Fails unless the disks have so many replicas or shards, with so many copies each.
pub fn on_disks(cluster: &Cluster, (pieces, each): (usize, usize), except: &[&str]) -> Result<()> {
    let copies: Vec<usize> = disks::copies(cluster, except)?.into_values().collect();
    ensure!(copies == vec![each; pieces], "the disks have {copies:?}, not {pieces} times {each}");
    Ok(())
}

pub fn settled(cluster: &Cluster, expected: (usize, usize), except: &[&str]) -> Result<()> {
    until("the chunks to be in place", PATIENCE, || on_disks(cluster, expected, except))?;
    at_rest(cluster).map(drop)
}
