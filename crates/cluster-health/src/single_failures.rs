//! What the loss of one disk or machine would cost, where the cluster's hardware could do better. One disk cannot survive itself,
//! nor can one machine, so that is no finding: a warning that always stands teaches operators to ignore warnings.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;

use crate::survival::quorum_survives;
use crate::{Finding, HealthFacts, Remedy, Setup, Step, Supervisor, backups, text};

/// A warning, because a bucket with one copy, or a cluster for tests, can be what the operator wants.
const CODE: &str = "no_fault_tolerance";
/// Two disks have no room for a quorum, and a backup that is so frequent is the best that they can do.
const FREQUENT_BACKUP_MS: u64 = 15 * 60_000;

pub(crate) fn findings(status: &v1::ClusterStatusResponse, facts: &HealthFacts) -> Vec<Finding> {
    let layout = Layout::of(status, facts);
    [
        spreading(status, facts, &layout),
        of_chunks(status, facts, &layout),
        of_metadata(status, facts, &layout),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Of the chunk servers.
struct Layout {
    devices: usize,
    /// By host names or by failure domains, whichever gives fewer, as in [`v1::FaultTolerance`].
    machines: usize,
    /// No machine is in two failure domains, so placement keeps copies on different machines.
    domains_part_machines: bool,
}

impl Layout {
    fn of(status: &v1::ClusterStatusResponse, facts: &HealthFacts) -> Self {
        fn distinct<T: Ord>(labels: impl Iterator<Item = T>) -> usize {
            labels.collect::<BTreeSet<_>>().len()
        }
        let nodes = || status.nodes.iter();
        let sites = || {
            nodes().map(|node| (facts.host_names.get(&node.node_id).unwrap_or(&node.domain), &node.domain))
        };
        let hosts = distinct(sites().map(|(host, _)| host));
        Self {
            devices: distinct(
                nodes().map(|node| if node.device.is_empty() { &node.node_id } else { &node.device }),
            ),
            machines: hosts.min(distinct(nodes().map(|node| &node.domain))),
            domains_part_machines: distinct(sites()) == hosts,
        }
    }
}

/// Replicas that the domain balance has yet to move. It is a problem for the same reason as `copies::rising`.
fn spreading(status: &v1::ClusterStatusResponse, facts: &HealthFacts, layout: &Layout) -> Option<Finding> {
    let is_crowded = match &status.fault_tolerance {
        Some(chunks) => chunks.machines == 0 && chunks.nodes.is_some_and(|spare| spare > 0),
        None => is_lopsided(status),
    };
    let can_spread = layout.machines > 1
        && layout.domains_part_machines
        && status.coded_chunks == 0
        && status.nodes.iter().all(|node| node.is_alive && node.state() == v1::NodeState::Up);
    // One stripe, or one file with one copy, hides the other chunks from the figures. Then only the worker knows.
    let is_at_work = facts.repair.is_spreading
        && layout.machines > 1
        && status.fault_tolerance.as_ref().is_none_or(|chunks| chunks.machines == 0);
    (is_at_work || (can_spread && is_crowded)).then(|| {
        Finding::problem(
            "copies_spreading",
            "some chunks still have all their copies on one machine",
            [Remedy::Wait.step().worded("keep all machines running until this ends. If it stays, see that each has free space (`dfsctl node ls`), and that the \
             worker domain-balance runs (`dfsctl cluster workers`)")],
        )
    })
}

/// What the counters tell while a new leader has not counted: one domain has more copies than there are chunks, and the others
/// together have fewer.
fn is_lopsided(status: &v1::ClusterStatusResponse) -> bool {
    let mut copies = BTreeMap::<&str, u64>::new();
    for node in &status.nodes {
        *copies.entry(&node.domain).or_default() += node.chunks;
    }
    let most = copies.values().copied().max().unwrap_or(0);
    most > status.chunks
        && copies.values().sum::<u64>() - most < status.chunks.saturating_sub(status.trash_chunks)
}

fn of_chunks(status: &v1::ClusterStatusResponse, facts: &HealthFacts, layout: &Layout) -> Option<Finding> {
    let chunks =
        status.fault_tolerance.as_ref().filter(|_| status.nodes.len() > 1 && status.copies_rising_to == 0)?;
    if chunks.disks == 0 {
        let remedy = if layout.devices == 1 || chunks.nodes.is_some_and(|spare| spare > 0) {
            "their copies share a device, so more copies are no remedy: give each chunk server a disk of its own".to_owned()
        } else {
            format!(
                "start the chunk servers that are down. If `dfsctl bucket ls -l` shows a bucket with one copy: \
                 `dfsctl bucket set BUCKET --copies {}`",
                layout.devices.min(3)
            )
        };
        return Some(
            Finding::warning(
                CODE,
                "the loss of one disk makes files unreadable: some chunks have no spare copy on another disk",
                remedy,
            )
            .with_reason("chunks_on_one_disk")
            .about("chunks"),
        );
    }
    (chunks.machines == 0 && layout.machines > 1 && spreading(status, facts, layout).is_none()).then(|| {
        Finding::warning(
            CODE,
            "the loss of one machine makes files unreadable: some chunks have too few copies or shards on the others",
            "start the chunk servers that are down, give those of one machine one failure domain, and see that each erasure code \
             fits the machines: `dfsctl bucket ls -l`",
        ).with_reason("chunks_on_one_machine").about("chunks")
    })
}

fn of_metadata(status: &v1::ClusterStatusResponse, facts: &HealthFacts, layout: &Layout) -> Option<Finding> {
    let voters: Vec<&v1::Member> = status.members.iter().filter(|member| member.voter).collect();
    if let [only] = voters[..] {
        return of_only_member(status, facts, layout, &only.name);
    }
    let survived = quorum_survives(status, facts);
    let (message, apart) = if survived.disks == 0 {
        (
            "the loss of one disk stops the metadata service: its quorum depends on that disk",
            "disks or machines",
        )
    } else if survived.machines == 0 && layout.machines > 1 {
        ("the loss of one machine stops the metadata service: its quorum depends on that machine", "machines")
    } else {
        return None;
    };
    Some(
        Finding::warning(
            CODE,
            message,
            format!("run three metadata servers on three {apart}, and start those that are down"),
        )
        .with_reason("quorum_at_risk")
        .about("metadata"),
    )
}

fn of_only_member(
    status: &v1::ClusterStatusResponse,
    facts: &HealthFacts,
    layout: &Layout,
    name: &str,
) -> Option<Finding> {
    // A device that is not known, as in the first seconds, is taken to be the same.
    let is_beside = |node: &v1::NodeInfo| {
        node.device.is_empty() || facts.member_devices.get(name).is_none_or(|own| *own == node.device)
    };
    let is_one_disk = matches!(&status.nodes[..], [node] if is_beside(node));
    // The operator has chosen it with `dfsctl serve --metadata-disk`, and each start says what it can cost.
    let is_on_metadata_disk =
        Setup::of(status).supervisor_of(name) == Supervisor::Serve && !status.nodes.iter().any(is_beside);
    // `dfsctl serve` names a longer period while nothing changes, and goes back to 5 minutes with the first change.
    let is_frequent = |record: &v1::BackupRecord| {
        record.is_scheduled()
            && (record.job().period_ms <= FREQUENT_BACKUP_MS || backups::is_of_serve(record))
    };
    if layout.machines == 1
        && (is_one_disk
            || ((layout.devices <= 2 || is_on_metadata_disk) && backups::elsewhere(status).any(is_frequent)))
    {
        return None;
    }
    let cost = match backups::elsewhere(status).map(|record| record.success_unix_ms).max().unwrap_or(0) {
        0 => "every file, because no backup on another device is recorded".to_owned(),
        last => format!("at least what was written since the backup of {}", text::time(last)),
    };
    Some(Finding::warning(
        CODE,
        format!(
            "the loss of one disk stops the metadata service and loses {cost}: only {name} has the metadata"
        ),
        [Step::manual("run three metadata servers on three disks or machines. With two disks, a backup every 5 minutes is the next best"), Remedy::ScheduleBackup.step()],
    ).with_reason("single_member").about("metadata"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::joined;

    type Cluster = (v1::ClusterStatusResponse, HealthFacts);

    /// Each letter is the device of a member, or of a chunk server.
    fn machine(members: &str, nodes: &str) -> Cluster {
        let (mut status, mut facts) = (joined(&["a"]), HealthFacts::default());
        let (member, node) = (status.members.remove(0), status.nodes.remove(0));
        for (n, device) in members.char_indices() {
            status.members.push(v1::Member { name: format!("m{n}"), ..member.clone() });
            facts.member_devices.insert(format!("m{n}"), device.into());
        }
        for (n, device) in nodes.char_indices() {
            status.nodes.push(v1::NodeInfo {
                node_id: format!("n{n}"),
                device: device.into(),
                ..node.clone()
            });
        }
        let disks = nodes.chars().collect::<BTreeSet<_>>().len() as u32 - 1;
        status.fault_tolerance =
            Some(v1::FaultTolerance { disks, nodes: Some(nodes.len() as u32 - 1), ..Default::default() });
        (status, facts)
    }

    fn backed_up(mut cluster: Cluster, minutes: u64, on_source_device: bool) -> Cluster {
        let job = v1::BackupJob {
            name: "b".into(),
            period_ms: minutes * 60_000,
            on_source_device,
            ..Default::default()
        };
        let records = vec![v1::BackupRecord { job: Some(job), success_unix_ms: 1, ..Default::default() }];
        cluster.0.backups = Some(v1::BackupStatus { records, ..Default::default() });
        cluster
    }

    #[track_caller]
    fn check((status, facts): &Cluster, expected: &[&str]) {
        let found = findings(status, facts);
        let agree = found.iter().zip(expected).all(|(finding, part)| finding.message.contains(part));
        assert!(agree && found.len() == expected.len(), "{found:?}");
    }

    #[test]
    fn a_machine_that_makes_the_best_of_its_disks_has_no_finding() {
        check(&machine("x", "x"), &[]);
        check(&backed_up(machine("x", "xy"), 5, false), &[]);
        check(&machine("xyz", "xyz"), &[]);
        check(&machine("xxy", "xyz"), &["one disk stops"]);
        check(&machine("xxx", "xxx"), &["one disk makes files unreadable", "one disk stops"]);
    }

    #[test]
    fn a_single_metadata_disk_of_serve_is_no_finding_while_it_has_a_frequent_backup() {
        let served = |members: &str, minutes, on_source_device| {
            let mut cluster = backed_up(machine(members, "xyz"), minutes, on_source_device);
            cluster.0.members[0].supervisor = "serve".into();
            cluster
        };
        check(&served("s", 5, false), &[]);
        check(&served("s", 5, true), &["loses every file"]);
        check(&served("s", 1440, false), &["since the backup of"]);
        check(&served("x", 5, false), &["since the backup of"]);
    }

    /// `--copies 3` was advised for three copies in three folders of one disk.
    #[test]
    fn more_copies_are_advised_only_where_they_can_help() {
        let remedy = |devices: &str, spare_nodes| {
            let (mut status, facts) = machine("x", devices);
            status.fault_tolerance =
                Some(v1::FaultTolerance { nodes: Some(spare_nodes), ..Default::default() });
            findings(&status, &facts).remove(0).remedy
        };
        for shared in [remedy("xxx", 2), remedy("xxx", 0), remedy("xxy", 1)] {
            assert!(shared.contains("share a device") && !shared.contains("--copies"), "{shared}");
        }
        assert!(remedy("xy", 0).contains("--copies 2") && remedy("wxyz", 0).contains("--copies 3"));
    }

    /// The warning said only that the service stops.
    #[test]
    fn the_loss_of_the_only_member_has_its_true_cost() {
        check(&machine("s", "x"), &["loses every file"]);
        check(&backed_up(machine("s", "xy"), 5, true), &["loses every file"]);
        check(&backed_up(machine("x", "xy"), 1440, false), &["since the backup of"]);
        check(&backed_up(machine("x", "xyz"), 5, false), &["since the backup of"]);
    }

    #[test]
    fn a_grown_cluster_has_findings_until_it_can_lose_its_first_machine() {
        let mut cluster = machine("xyz", "xyz");
        cluster.0.nodes.extend(joined(&["b", "c"]).nodes);
        check(&cluster, &["all their copies on one machine", "one machine stops"]);
        cluster.0.members = joined(&["a", "b", "c"]).members;
        cluster.0.coded_chunks = 1;
        check(&cluster, &["one machine makes files unreadable"]);
        cluster.1.repair.is_spreading = true;
        check(&cluster, &["all their copies on one machine"]);
        cluster.0.fault_tolerance.as_mut().unwrap().machines = 1;
        check(&cluster, &[]);
        cluster.1.repair.is_spreading = false;
        (cluster.0.fault_tolerance, cluster.0.coded_chunks) = (None, 0);
        check(&cluster, &[]);
        cluster.0.nodes[3..].iter_mut().for_each(|node| node.chunks = 4);
        check(&cluster, &["all their copies on one machine"]);
    }
}
