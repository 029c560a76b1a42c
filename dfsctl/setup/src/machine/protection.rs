//! What the loss of one or two disks would cost a cluster of one machine now. A [`DiskLayout`] is only a plan, so its promise is
//! printed when the cluster's status bears it out, and until then what is lacking.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_health::text;
use dfs_client::{Client, DfsError, Policy, v1};
use dfs_transfer::backup::BackupFolder;

use super::disk_layout::{BACKUP_PERIOD_MS, DiskLayout, MEMBERS, backup_dir};
use crate::format;
use crate::node::liveness::{is_unheard, unconfirmed};

/// A start does not wait longer for the status.
pub(crate) const CALL_LIMIT: Duration = Duration::from_secs(3);
/// Chunk servers that have just started report within this time.
const SETTLE_LIMIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(250);

pub(crate) const UNKNOWN: &str =
    "It is not known yet what the loss of a disk would cost: `dfsctl cluster status` says what may fail.";

/// The buckets as of the cluster's last change. A listing is audited, so each would wake the disks of the members.
#[derive(Default)]
pub(crate) struct BucketCache {
    /// 0: unknown.
    last_change: u64,
    buckets: Vec<v1::Bucket>,
}

impl BucketCache {
    /// Returns the status that it has followed.
    async fn refresh(&mut self, client: &Client) -> Result<v1::ClusterStatusResponse, DfsError> {
        let status = client.status().await?;
        if self.last_change == 0 || self.last_change != status.last_change_position {
            *self = Self { buckets: client.buckets().await?, last_change: status.last_change_position };
        }
        Ok(status)
    }
}

/// For the result of a command that has started chunk servers.
pub(crate) async fn describe_settled(layout: Option<&DiskLayout>, client: &Client) -> Option<String> {
    let (layout, began) = (layout?, Instant::now());
    while began.elapsed() < SETTLE_LIMIT {
        if let Some(text) = describe(layout, &[], client, &mut BucketCache::default()).await {
            return Some(text);
        }
        tokio::time::sleep(POLL).await;
    }
    Some(UNKNOWN.to_owned())
}

/// None if the cluster cannot tell now. `emptied`: the chunk servers whose disks the caller knows to be empty. The leader counts
/// their former disks until it misses their heartbeats.
pub(crate) async fn describe(
    layout: &DiskLayout,
    emptied: &[String],
    client: &Client,
    cache: &mut BucketCache,
) -> Option<String> {
    if layout.members.len() == 1 && layout.backup.is_none() {
        return Some(promise(layout));
    }
    let status = tokio::time::timeout(CALL_LIMIT, cache.refresh(client)).await.ok()?.ok()?;
    let buckets = &cache.buckets;
    let mut gaps = Vec::from_iter(metadata_gap(layout, &status));
    let is_metadata_safe = gaps.is_empty();
    gaps.extend(chunk_gaps(&status, emptied, buckets, layout.shares_device()));
    if gaps.is_empty() {
        return is_counted(&status).then(|| promise(layout) + about_chunks(layout, &status, buckets));
    }
    let warning = format::printable(&format!(
        "The loss of one disk can lose files or stop the server: {}. See `dfsctl cluster check`.",
        gaps.join("; ")
    ));
    // What a metadata disk can take with it does not depend on the chunks.
    Some(if layout.is_apart && is_metadata_safe {
        format!("{warning}\n{}", promise(layout))
    } else {
        warning
    })
}

/// What [`promise`] leaves open. Three members survive only one of their disks, so no sentence says that any two may die.
fn about_chunks(
    layout: &DiskLayout,
    status: &v1::ClusterStatusResponse,
    buckets: &[v1::Bucket],
) -> &'static str {
    match (layout.is_apart, disks_chunks_survive(status, buckets)) {
        (true, 0) => "\nThe loss of one data disk can lose chunks.",
        (true, 1) => "\nIf any one data disk dies, no chunk is lost.",
        (true, _) => "\nIf any two data disks die, no chunk is lost.",
        (false, 2..) if layout.members.len() == MEMBERS && !layout.shares_device() => {
            "\nIf any two disks die, no chunk is lost. But if both have the metadata, the service stops until you run \
             `dfsctl cluster recover`, which goes on from the third and loses the writes that had not reached it."
        }
        (false, _) => "",
    }
}

/// Both the chunks that are stored and those of later puts. Placement does not keep copies off one device that has two folders.
fn disks_chunks_survive(status: &v1::ClusterStatusResponse, buckets: &[v1::Bucket]) -> usize {
    let disks = status.nodes.len();
    let devices: BTreeSet<_> =
        status.nodes.iter().map(|node| &node.device).filter(|name| !name.is_empty()).collect();
    if devices.len() < disks {
        return 0;
    }
    let spare = |policy: Option<v1::Policy>| match policy.and_then(|policy| policy.erasure()) {
        Some(code) => code.parity_shards(),
        None => Policy::resolved(policy).target.saturating_sub(1) as usize,
    };
    let policies = buckets.iter().map(|bucket| bucket.policy).chain([status.default_redundancy]);
    let stored = status.fault_tolerance.as_ref().map(|all| all.disks as usize);
    policies.map(spare).chain(stored).fold(disks.saturating_sub(1), usize::min)
}

/// Whether the leader's figures rest on what the chunk servers have told it.
fn is_counted(status: &v1::ClusterStatusResponse) -> bool {
    (status.fault_tolerance.is_some() || status.chunks <= status.trash_chunks)
        && unconfirmed(status).is_empty()
        && status.nodes.iter().all(|node| !is_unheard(node) && node.free.is_some())
}

fn metadata_gap(layout: &DiskLayout, status: &v1::ClusterStatusResponse) -> Option<String> {
    if status.rollback.is_some() {
        return Some("the metadata may have gone back in time".to_owned());
    }
    let Some(disk) = &layout.backup else {
        let voters = || status.members.iter().filter(|member| member.voter);
        let is_replicated = voters().count() >= MEMBERS && voters().all(v1::Member::counts_for_quorum);
        return (!is_replicated).then(|| "the metadata is not on three disks".to_owned());
    };
    let (dir, cluster) = (backup_dir(disk), format::id(&status.cluster_id));
    let is_there = BackupFolder::whole(&dir)
        .is_ok_and(|(_, backup)| backup.cluster_id == cluster && backup.position <= status.position);
    let mut records = status.backups.iter().flat_map(|backups| &backups.records);
    let has_failed = records.any(|record| record.last_run_failed && dir.as_os_str() == &*record.job().target);
    match (is_there, has_failed) {
        (true, false) => None,
        (true, true) => Some(format!("the last backup of the metadata to {} has failed", dir.display())),
        (false, _) => Some(format!("{} has no backup of the metadata", disk.display())),
    }
}

/// `by_folder`: each chunk server counts as a disk, whatever its device.
fn chunk_gaps(
    status: &v1::ClusterStatusResponse,
    emptied: &[String],
    buckets: &[v1::Bucket],
    by_folder: bool,
) -> Vec<String> {
    let mut gaps = Vec::new();
    let silent = status
        .nodes
        .iter()
        .filter(|node| !node.is_alive || !node.waits_for.is_empty() || emptied.contains(&node.node_id));
    let silent: Vec<&str> = silent.map(|node| node.node_id.as_str()).collect();
    if !silent.is_empty() {
        gaps.push(format!("these chunk servers do not serve: {}", text::names(&silent)));
    }
    let spare = |chunks: &v1::FaultTolerance| chunks.nodes.filter(|_| by_folder).unwrap_or(chunks.disks);
    if status.copies_rising_to > 0 || status.fault_tolerance.as_ref().is_some_and(|all| spare(all) == 0) {
        gaps.push("not all files have their copies on other disks".to_owned());
    }
    // An empty one counts too, for the files that it will get.
    let has_one_copy = |bucket: &&v1::Bucket| {
        bucket.policy.and_then(|policy| policy.erasure()).is_none()
            && Policy::resolved(bucket.policy).target < 2
    };
    let single: Vec<&str> = buckets.iter().filter(has_one_copy).map(|bucket| bucket.name.as_str()).collect();
    if !single.is_empty() {
        gaps.push(format!("these buckets keep only one copy: {}", text::names(&single)));
    }
    gaps
}

fn promise(layout: &DiskLayout) -> String {
    let disks: Vec<String> = layout.members.iter().map(|disk| disk.display().to_string()).collect();
    let (disks, minutes) = (disks.join(", "), BACKUP_PERIOD_MS / 60_000);
    let text = match &layout.backup {
        Some(other) => format!(
            "The metadata is on {disks}, and is backed up to {} every {minutes} minutes.\nIf {disks} dies, the service stops \
             until you restore that backup, and what was written after it is lost.\n{}",
            backup_dir(other).display(),
            match layout.is_apart {
                true => format!(
                    "If {disks} and {} both die, all files are lost, unless you have a backup elsewhere.",
                    other.display()
                ),
                false => "While either disk is dead, buckets with two copies take no puts.".to_owned(),
            }
        ),
        None if layout.members.len() == 1 => {
            format!(
                "The metadata and all files are on one device, that of {disks}. If it dies, they are lost."
            )
        }
        None if layout.shares_device() => {
            format!("The metadata is on each of {disks}. Any one folder may be lost.")
        }
        None => format!("The metadata is on each of {disks}. Any one disk may die."),
    };
    match layout.shares_device() {
        true => text + "\nBut these folders share a device, and die together with it.",
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(text: &str) -> Option<v1::Policy> {
        let copies = || v1::Policy { target: text.parse().unwrap(), ..Default::default() };
        Some(text.parse().map_or_else(|_| copies(), v1::Policy::coded))
    }

    /// Each letter is the device of a chunk server. `policies`: the default, and those of the buckets.
    fn survived(devices: &str, policies: &str, stored: Option<u32>) -> usize {
        let mut policies = policies.split(' ').map(policy);
        let node = |device: char| v1::NodeInfo { device: device.into(), ..Default::default() };
        let status = v1::ClusterStatusResponse {
            nodes: devices.chars().map(node).collect(),
            default_redundancy: policies.next().flatten(),
            fault_tolerance: stored.map(|disks| v1::FaultTolerance { disks, ..Default::default() }),
            ..Default::default()
        };
        let buckets: Vec<_> = policies.map(|policy| v1::Bucket { policy, ..Default::default() }).collect();
        disks_chunks_survive(&status, &buckets)
    }

    #[test]
    fn an_emptied_disk_does_not_count_while_the_leader_takes_its_server_for_alive() {
        let node = |name: &str| v1::NodeInfo { node_id: name.into(), is_alive: true, ..Default::default() };
        let status = v1::ClusterStatusResponse { nodes: vec![node("a"), node("b")], ..Default::default() };
        assert!(chunk_gaps(&status, &[], &[], false).is_empty());
        assert_eq!(chunk_gaps(&status, &["b".into()], &[], false), ["these chunk servers do not serve: b"]);
    }

    #[test]
    fn the_weakest_of_disks_policies_and_stored_chunks_counts() {
        assert_eq!([survived("abc", "3", None), survived("abcdefg", "4+2 3", Some(2))], [2, 2]);
        for (devices, policies, stored) in [
            ("ab", "3", None),
            ("abcdefg", "4+2 4+1", Some(2)),
            ("abcdefg", "4+2 2", None),
            ("abcdefg", "2 4+2", None),
            ("abcdefg", "4+2 4+2", Some(1)),
        ] {
            assert_eq!(survived(devices, policies, stored), 1, "{devices} {policies} {stored:?}");
        }
        assert_eq!([survived("a", "1", None), survived("abca", "3", Some(2))], [0, 0]);
    }
}
