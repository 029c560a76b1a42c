//! The servers that a cluster had when it was backed up. After the loss of all machines nothing else tells what to rebuild, so
//! this can be read without a key.

use dfs_client::v1::{self, ServerRole};
use serde::{Deserialize, Serialize};

use super::manifest::Backup;
use super::repository::{ObjectName as _, Repository};
use tool_kit::{CliError, Exit};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerRecord {
    pub name: String,
    /// The name of its program.
    pub role: String,
    pub address: String,
    /// This and the rest only for a chunk server, which stands for one disk.
    pub domain: String,
    pub zone: String,
    pub capacity: u64,
    pub used: u64,
}

pub(super) fn of_cluster(status: &v1::ClusterStatusResponse) -> Vec<ServerRecord> {
    let record = |role: ServerRole, name: &str, address: &str| ServerRecord {
        name: name.to_owned(),
        role: role.word().to_owned(),
        address: address.to_owned(),
        ..Default::default()
    };
    let members =
        status.members.iter().map(|member| record(ServerRole::Metadata, &member.name, &member.address));
    // One without a data directory only waits to be accepted.
    let nodes = status.nodes.iter().filter(|node| !node.incarnation.is_empty()).map(|node| ServerRecord {
        domain: node.domain.clone(),
        zone: node.zone.clone(),
        capacity: node.capacity,
        used: node.used,
        ..record(ServerRole::Chunk, &node.node_id, &node.address)
    });
    let gateways =
        status.gateways.iter().map(|gateway| record(ServerRole::Gateway, &gateway.name, &gateway.address));
    members.chain(nodes).chain(gateways).collect()
}

/// Name and description of this snapshot, or of the newest. Its MAC is not checked.
pub async fn describe_snapshot(
    repository: &Repository,
    name: Option<&str>,
) -> Result<(String, Backup), CliError> {
    let hint = "`dfsctl cluster restore` with --list shows the snapshots, and --snapshot takes one of them";
    let names = repository.snapshots().await?;
    let Some(found) = names.iter().rfind(|known| name.is_none_or(|name| name.trim() == known.name())) else {
        let (what, hint) = match name {
            Some(name) if !names.is_empty() => (format!("has no snapshot {name:?}"), hint),
            _ => ("holds no backup".to_owned(), "name the same bucket and prefix as for the backup"),
        };
        let error = CliError::failed(format!("{} {what}", repository.url()));
        return Err(CliError { exit: Exit::NotFound, ..error }.with_hint(hint));
    };
    let snapshot = repository.snapshot(found, None).await?.map_err(|fault| fault.error.with_hint(hint))?;
    Ok((found.name(), snapshot.state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_has_its_servers_and_one_of_release_0_9_has_none() {
        let node = v1::NodeInfo {
            node_id: "a-disk1".into(),
            incarnation: vec![1; 16].into(),
            domain: "a".into(),
            zone: "east".into(),
            ..Default::default()
        };
        let status = v1::ClusterStatusResponse {
            members: vec![v1::Member { name: "a-meta".into(), ..Default::default() }],
            nodes: vec![node, v1::NodeInfo { node_id: "waits".into(), ..Default::default() }],
            ..Default::default()
        };
        let backup = Backup { topology: of_cluster(&status), ..Backup::default() };
        let mut json = serde_json::to_value(&backup).unwrap();
        let read: Backup = serde_json::from_value(json.clone()).unwrap();
        let servers: Vec<_> = read.topology.iter().map(|server| (&*server.name, &*server.zone)).collect();
        assert_eq!(servers, [("a-meta", ""), ("a-disk1", "east")]);
        json.as_object_mut().unwrap().remove("topology");
        assert!(serde_json::from_value::<Backup>(json).unwrap().topology.is_empty());
    }
}
