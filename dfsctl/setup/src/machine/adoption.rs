//! Disks that have outlived their machine. The new chunk server takes the name in the data directory, and with it the chunks.

use std::path::{Path, PathBuf};

use cluster_health::machines::{Machine, machine_of};
use dfs_client::v1::{self, ServerRole};
use dfs_types::{ClusterId, NodeId};
use serde::Deserialize;
use tokio::process::Command;

use super::plan::MachinePlan;
use super::removal_plan::server_of;
use super::system;
use crate::{CliError, Exit, Output};

/// What a set-up needs of a chunk server's file `IDENTITY`.
#[derive(Deserialize)]
struct DiskIdentity {
    node_id: String,
    cluster_id: Option<String>,
}

/// The node whose data directory this is. None if no cluster has registered it. `cluster` is None if it does not exist yet.
pub(crate) fn node_in(dir: &Path, cluster: Option<ClusterId>) -> Result<Option<NodeId>, CliError> {
    let file = dir.join("IDENTITY");
    let bytes = match std::fs::read(&file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| CliError::io(format!("reading {}", file.display()), error))?,
    };
    let Ok(DiskIdentity { node_id, cluster_id: Some(of) }) = serde_json::from_slice(&bytes) else {
        return Ok(None);
    };
    let (node, of) = (NodeId::new(node_id)?, of.parse::<ClusterId>()?);
    if Some(of) == cluster {
        return Ok(Some(node));
    }
    let error = CliError::failed(format!(
        "{} is not empty: it has the chunks of node {node} of cluster {of}",
        dir.display()
    ));
    let hint = match dir.join(super::disk_layout::FOLDER).exists() {
        true => {
            "nothing was changed. `dfsctl cluster init` with all disks of that machine and --kit brings that cluster back"
        }
        false => {
            "nothing was changed. `dfsctl cluster init --restore` brings that cluster back from its backup, with this disk"
        }
    };
    Err(CliError { exit: Exit::Conflict, ..error }.with_hint(hint))
}

/// For a directory that is refused as not empty, and that may have the only copy of something.
pub(super) fn way_to_keep(dir: &Path) -> Option<&'static str> {
    if dir.join("IDENTITY").exists() {
        Some(
            "nothing was changed. It is the data directory of a chunk server: `dfsctl cluster token create HOST --disk DIR` \
             prints a join line, which adopts it with its chunks if the file IDENTITY is whole",
        )
    } else if dir.join("identity").exists() {
        Some(
            "nothing was changed. It is the data directory of a metadata server, and may be newer than any backup: keep it, \
             and see docs/operations/disaster-recovery.md",
        )
    } else {
        None
    }
}

fn adopted(plan: &MachinePlan) -> impl Iterator<Item = (&NodeId, &PathBuf)> {
    plan.servers.iter().filter_map(|server| server.adopts.as_ref().zip(server.data_dir.as_ref()))
}

/// The chunk servers that have the name of `machine`, and that another machine has adopted.
pub(super) fn taken_from(
    machine: &Machine,
    enrollment: &v1::EnrollmentStatus,
    certificates: &[v1::CertificateInfo],
) -> Vec<String> {
    let joined_with = |name: &str| {
        let key = &enrollment.servers.iter().find(|server| server.name == name)?.public_key;
        let has_key = |token: &&v1::JoinTokenRow| {
            token.claim.iter().flat_map(|claim| &claim.servers).any(|server| server.public_key == *key)
        };
        Some(&enrollment.tokens.iter().find(has_key)?.offer.as_ref()?.machine)
    };
    // A recovery ends all tokens. What still shows an adoption is a disk with a second key that runs without its machine.
    let is_dead = machine.servers.iter().all(|server| server.role == ServerRole::Chunk || !server.is_up)
        && enrollment.servers.iter().any(|server| {
            server.role() != ServerRole::Chunk && machine_of(&server.name) == Some(machine.name.as_str())
        });
    let has_new_key =
        |name: &str| certificates.iter().any(|info| server_of(info) == name && info.revoked_unix_ms > 0);
    let nodes = machine.with_role(ServerRole::Chunk).filter(|node| machine_of(&node.name).is_some());
    let taken = nodes.filter(|node| match joined_with(&node.name) {
        Some(owner) => *owner != machine.name,
        None => is_dead && node.is_up && has_new_key(&node.name),
    });
    taken.map(|node| node.name.clone()).collect()
}

/// Before the operator approves.
pub(super) fn announce(plan: &MachinePlan, output: Output) {
    for (node, dir) in adopted(plan) {
        output.note(format!("adopting {} with the chunks of node {node}, whose old key ends", dir.display()));
    }
}

/// The user `dfs` may have had another id on the old machine.
pub(super) async fn hand_over(plan: &MachinePlan) -> Result<(), CliError> {
    let owner = format!("{}:{}", plan.user.uid, plan.user.gid);
    for (_, dir) in adopted(plan) {
        system::output(Command::new("chown").args(["-hR", &owner]).arg(dir)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_a_data_directory_says_how_to_keep_it() {
        for (file, words) in
            [("IDENTITY", "adopts"), ("identity", "newer than any"), ("photo", "only an empty")]
        {
            let disk = tempfile::tempdir().unwrap();
            std::fs::write(disk.path().join(file), "").unwrap();
            let refusal = crate::machine::disks::must_be_vacant(disk.path(), &[]).unwrap_err();
            assert!(refusal.hint.unwrap().contains(words), "{file}");
        }
    }

    #[test]
    fn only_a_disk_of_this_cluster_is_adopted() {
        let (disk, cluster) = (tempfile::tempdir().unwrap(), ClusterId([1; 16]));
        let write = |text: String| std::fs::write(disk.path().join("IDENTITY"), text).unwrap();
        assert_eq!(node_in(disk.path(), Some(cluster)).unwrap(), None);
        for unregistered in ["{", r#"{"format":1,"node_id":"a-disk1","cluster_id":null}"#] {
            write(unregistered.to_owned());
            assert_eq!(node_in(disk.path(), Some(cluster)).unwrap(), None);
        }
        write(format!(r#"{{"format":1,"node_id":"a-disk1","incarnation":"x","cluster_id":"{cluster}"}}"#));
        assert_eq!(node_in(disk.path(), Some(cluster)).unwrap().unwrap().as_str(), "a-disk1");
        for other in [None, Some(ClusterId([2; 16]))] {
            assert!(node_in(disk.path(), other).unwrap_err().hint.unwrap().contains("--restore"));
        }
    }
}
