//! The erasure code that a new server with enough disks gives its buckets (docs/operations/erasure-coding.md).
//!
//! It is chosen while the manifest still says that the cluster is being founded. So no bucket comes before it, a founding that
//! was interrupted chooses again by the disks that it then has, and no later start chooses anything.

use std::collections::BTreeSet;
use std::path::PathBuf;

use dfs_client::{Client, ErasureCode, v1};
use server_kit::device::backing_of;

use crate::cluster::default_redundancy::code_sentence;
use crate::{CliError, Output};

/// `chunk_disks`: the folders that will have a chunk server.
pub(super) async fn choose(chunk_disks: &[PathBuf], client: &Client, output: Output) -> Result<(), CliError> {
    let status = client.status().await?;
    // A manifest that was put back from an old copy may call an established cluster new.
    if !status.nodes.is_empty() {
        return Ok(());
    }
    let devices: Vec<String> = chunk_disks.iter().map(|disk| backing_of(disk).device).collect();
    let code = code_for(&devices);
    if code.is_none() && ErasureCode::suggested(&[devices.len()]).is_some() {
        output.note("no erasure code was chosen, because not every folder is on a device of its own");
    }
    if code.is_none() && !status.default_redundancy_chosen {
        return Ok(());
    }
    match client.set_default_redundancy(code.map(v1::Policy::coded)).await {
        // An older release began this founding.
        Err(error) if error.reason() == "feature_level_too_low" => Ok(()),
        done => Ok(done.map(drop)?),
    }
}

/// Each folder can get a shard, so one device with two folders could take two shards with it. An empty name is an unknown device.
fn code_for(devices: &[String]) -> Option<ErasureCode> {
    let distinct: BTreeSet<_> = devices.iter().filter(|device| !device.is_empty()).collect();
    ErasureCode::suggested(&[devices.len()]).filter(|_| distinct.len() == devices.len())
}

/// What the default code costs, and how to change it. None if the default is copies, or the cluster does not say.
pub(super) async fn describe(client: &Client) -> Option<String> {
    let code = client.status().await.ok()?.default_redundancy?.erasure()?;
    Some(format!(
        "{}\n`dfsctl cluster default-redundancy --help` says how to change that.",
        code_sentence(code)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a folder on the device of that name, and `?` one on an unknown device.
    fn chosen(folders: &str) -> Option<String> {
        let devices: Vec<String> = folders.chars().map(|name| name.to_string().replace('?', "")).collect();
        code_for(&devices).map(|code| code.to_string())
    }

    #[test]
    fn only_folders_on_devices_of_their_own_get_a_code() {
        assert_eq!(chosen("abcde").as_deref(), Some("2+2"));
        assert_eq!(chosen("abcdefghijkl").as_deref(), Some("8+3"));
        for folders in ["", "abcd", "aaaaaaa", "abcdefga", "abcd?"] {
            assert_eq!(chosen(folders), None, "{folders}");
        }
    }

    #[test]
    fn the_cost_is_that_of_the_code() {
        for (code, stored, copies) in [("2+2", "2", 3), ("3+2", "1.67", 3), ("8+3", "1.38", 4)] {
            let text = code_sentence(code.parse().unwrap());
            assert!(text.contains(&format!("stores {stored} bytes")), "{text}");
            assert!(text.ends_with(&format!("below 1 MiB take {copies} copies.")), "{text}");
        }
    }
}
