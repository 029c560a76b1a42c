//! Metadata that added disks do not protect yet. It is a problem for the same reason as `copies::rising`.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::{Finding, HealthFacts, Remedy, Setup, backups};

/// `dfsctl serve` sets it for a member on a `--metadata-disk`. Such a member may stay the only one, however many data disks there are.
pub const METADATA_DISK_VARIABLE: &str = "DFSCTL_ON_METADATA_DISK";

pub(crate) fn finding(status: &v1::ClusterStatusResponse, facts: &HealthFacts) -> Option<Finding> {
    let voters = status.members.iter().filter(|member| member.voter).count();
    let has_learner = status.members.iter().any(|member| !member.voter && member.reachable);
    let lacks_backup = status.backups.as_ref().is_some_and(|backups| backups.is_recorded)
        && backups::elsewhere(status).all(|record| record.success_unix_ms == 0);
    let message = match (voters, served_disks(status)) {
        (..3, _) if has_learner => "a metadata server has joined, and does not have the metadata yet",
        (1, 2..) if facts.leads_from_metadata_disk && lacks_backup && status.files > 0 => {
            "the metadata has no backup on a data disk yet"
        }
        _ if facts.leads_from_metadata_disk => return None,
        (1, 3..) => "disks have joined, and the metadata is not on three of them yet",
        (1, 2) if lacks_backup && status.files > 0 => "the metadata has no backup on the second disk yet",
        _ => return None,
    };
    let remedy = match Setup::of(status).is_one_served_machine() {
        true => {
            "keep all disks running until this ends. If it stays, read the log of `dfsctl serve`, and restart it"
        }
        false => "keep all servers running until `dfsctl cluster members ls` shows that each member votes",
    };
    Some(Finding::problem("metadata_spreading", message, [Remedy::Wait.step().worded(remedy)]))
}

/// The devices over which `dfsctl serve` spreads the metadata by itself. 0 while a chunk server has a finding of its own.
fn served_disks(status: &v1::ClusterStatusResponse) -> usize {
    let is_known =
        |node: &v1::NodeInfo| node.is_alive && node.state() == v1::NodeState::Up && !node.device.is_empty();
    if !Setup::of(status).is_one_served_machine() || !status.nodes.iter().all(is_known) {
        return 0;
    }
    match status.nodes.iter().map(|node| &node.device).collect::<BTreeSet<_>>().len() {
        // Folders that all share a device get three members too.
        1 if status.nodes.len() >= 3 => status.nodes.len(),
        devices => devices,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::joined;

    /// `v` is a voter and `l` a learner. Each letter of `devices` is a chunk server.
    fn is_found(members: &str, devices: &str, supervisor: &str) -> bool {
        finding(&cluster(members, devices, supervisor), &HealthFacts::default()).is_some()
    }

    fn cluster(members: &str, devices: &str, supervisor: &str) -> v1::ClusterStatusResponse {
        let mut status = joined(&["main"]);
        let (member, node) = (status.members.remove(0), status.nodes.remove(0));
        let member =
            |kind| v1::Member { voter: kind == 'v', supervisor: supervisor.into(), ..member.clone() };
        status.members = members.chars().map(member).collect();
        status.nodes =
            devices.chars().map(|device| v1::NodeInfo { device: device.into(), ..node.clone() }).collect();
        status.backups = Some(v1::BackupStatus { is_recorded: true, ..Default::default() });
        status.files = 1;
        status
    }

    /// The finding never ended, and `cluster check` failed for good.
    #[test]
    fn a_single_metadata_disk_waits_for_no_other_member() {
        let facts = HealthFacts { leads_from_metadata_disk: true, ..Default::default() };
        let mut status = cluster("v", "xyz", "serve");
        assert!(finding(&status, &facts).is_some_and(|finding| finding.message.contains("no backup")));
        let record = v1::BackupRecord { success_unix_ms: 1, ..Default::default() };
        status.backups.as_mut().unwrap().records.push(record);
        assert!(finding(&status, &facts).is_none());
        assert!(finding(&cluster("vl", "xyz", "serve"), &facts).is_some());
    }

    #[test]
    fn it_lasts_until_the_added_disks_have_the_metadata() {
        for (members, devices) in [("v", "xy"), ("v", "xyz"), ("v", "xxx"), ("vl", "xyz"), ("vvl", "xyz")] {
            assert!(is_found(members, devices, "serve"), "{members} {devices}");
        }
        for (members, devices) in [("v", "x"), ("v", "xx"), ("vvv", "xyz"), ("vvvl", "xyz")] {
            assert!(!is_found(members, devices, "serve"), "{members} {devices}");
        }
        assert!(!is_found("v", "xyz", "") && is_found("vvl", "xyz", ""));
    }
}
