//! What keeps `dfsctl leave` to the servers and files that are meant. The cluster knows a server only by its name.

use std::path::PathBuf;

use cluster_health::machines::Server;
use dfs_client::v1::{self, ServerRole};
use dfs_types::ClusterId;

use super::installed::InstalledServer;
use super::local::LocalServer;
use super::removal_plan::refusal;
use crate::{CliError, format};

/// An admin key is of one cluster, in which the name of another cluster's server means nothing, or something else.
pub(super) fn must_be_of_one_cluster(servers: &[(&str, ClusterId)]) -> Result<(), CliError> {
    if servers.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return Ok(());
    }
    let each: Vec<String> = servers.iter().map(|(name, cluster)| format!("{name} of {cluster}")).collect();
    Err(refusal(
        "these servers are of several clusters".to_owned(),
        format!("name those of one: {}", each.join(", ")),
    ))
}

/// A disk whose chunk server has left is taken for free, and pulled or wiped.
pub(super) fn must_leave_no_member_behind(
    leaving: &[&LocalServer],
    all: &[LocalServer],
) -> Result<(), CliError> {
    for disk in leaving.iter().filter_map(|server| server.disk()) {
        if let Some(member) = super::disk_members::member_on(&disk, all).map(LocalServer::name)
            && leaving.iter().all(|server| server.name() != member)
        {
            return Err(refusal(
                format!("{} also has the metadata of {member}", disk.display()),
                format!(
                    "name {member} too. If it is the only member, first add disks or machines until there are three"
                ),
            ));
        }
    }
    Ok(())
}

/// A server that was moved or cloned leaves its settings behind. `unit_state`: the `ActiveState` of its unit here.
pub(super) fn must_not_run_elsewhere(
    server: &Server,
    unit_state: &str,
    status: &v1::ClusterStatusResponse,
) -> Result<(), CliError> {
    let name = &server.name;
    let has_rival = server.role == ServerRole::Chunk
        && status.nodes.iter().any(|node| node.node_id == *name && !node.waits_for.is_empty());
    let why = match (server.is_up, unit_state) {
        (true, "inactive" | "failed") => "its unit here does not run",
        (true, _) if has_rival => "a second server waits under that name",
        _ => return Ok(()),
    };
    Err(refusal(
        format!("{name} is up at {}, and {why}", format::printable(&server.host)),
        format!(
            "if it has moved to another machine, `dfsctl leave --force {name}` takes only the settings here away. If it \
             was stopped a moment ago, give the command again"
        ),
    ))
}

/// Those that servers need to start. One that was added by hand may use the CA file in the folder of another.
pub(super) fn files_of<'s>(servers: impl Iterator<Item = &'s InstalledServer>) -> Vec<PathBuf> {
    servers
        .flat_map(|server| [&server.ca, &server.cert, &server.key].into_iter().chain(&server.master_key_file))
        .filter_map(|file| file.canonicalize().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_of_two_clusters_do_not_leave_together() {
        let [one, other] = [1, 2].map(|byte| ClusterId::from_slice(&[byte; 16]).unwrap());
        assert!(must_be_of_one_cluster(&[("m1", one), ("n1", one)]).is_ok());
        assert!(must_be_of_one_cluster(&[("m1", one), ("n1", one), ("n2", other)]).is_err());
    }

    #[test]
    fn settings_that_were_left_behind_retire_no_server() {
        let is_refused = |is_up: bool, unit_state: &str, waits_for: &str| {
            let node =
                v1::NodeInfo { node_id: "n1".into(), waits_for: waits_for.into(), ..Default::default() };
            let status = v1::ClusterStatusResponse { nodes: vec![node], ..Default::default() };
            let server = Server { name: "n1".into(), role: ServerRole::Chunk, host: "h".into(), is_up };
            must_not_run_elsewhere(&server, unit_state, &status).is_err()
        };
        assert!(is_refused(true, "inactive", "") && is_refused(true, "failed", ""));
        assert!(is_refused(true, "active", "node n1 was just heard at h:3001"));
        assert!(!is_refused(true, "active", "") && !is_refused(false, "inactive", ""));
        assert!(!is_refused(false, "active", "its directory is empty"));
    }

    #[test]
    fn a_file_is_in_use_also_through_a_link() {
        let tmp = tempfile::tempdir().unwrap();
        let (ca, link) = (tmp.path().join("ca.pem"), tmp.path().join("link.pem"));
        std::fs::write(&ca, "").unwrap();
        std::os::unix::fs::symlink(&ca, &link).unwrap();
        let settings = format!("ca = {link:?}\ncert = '/no/cert.pem'\nkey = '/no/key.pem'");
        let server: InstalledServer = toml::from_str(&settings).unwrap();
        assert_eq!(files_of(std::iter::once(&server)), [ca.canonicalize().unwrap()]);
    }
}
