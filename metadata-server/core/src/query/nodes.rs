//! Chunk servers, as far as the state knows them. The leader keeps heartbeats and free space in its memory.

use dfs_proto::v1;
use dfs_types::limits::MAX_NODES;
use dfs_types::{DfsError, Incarnation};

use crate::kv::KvRead;
use crate::rows::incarnations::{IncarnationNumbers, Incarnations};
use crate::rows::nodes::Nodes;
use crate::rows::{self, Tail};
use crate::rules::features::{self, RELEASE_0_9, RELEASE_0_11};

/// A node, and what is counted of its present incarnation.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeView {
    pub row: v1::NodeRow,
    pub incarnation: v1::IncarnationRow,
}

/// The nodes of the cluster, by name.
pub fn nodes_in_cluster(kv: &dyn KvRead) -> Result<Vec<NodeView>, DfsError> {
    let mut nodes = nodes(kv)?;
    nodes.retain(|node| node.row.state() != v1::NodeState::Removed);
    Ok(nodes)
}

/// All nodes, removed ones included, by name.
pub fn nodes(kv: &dyn KvRead) -> Result<Vec<NodeView>, DfsError> {
    node_rows(kv)?.into_iter().map(|row| with_incarnation(kv, row)).collect()
}

/// The same without their incarnations.
pub fn node_rows(kv: &dyn KvRead) -> Result<Vec<v1::NodeRow>, DfsError> {
    Ok(rows::scan::<Nodes>(kv, &(), None, MAX_NODES)?.into_iter().map(|(_, row)| row).collect())
}

pub fn node(kv: &dyn KvRead, node_id: &str) -> Result<Option<NodeView>, DfsError> {
    match rows::get::<Nodes>(kv, &Tail(node_id.to_owned()))? {
        Some(row) => Ok(Some(with_incarnation(kv, row)?)),
        None => Ok(None),
    }
}

/// Whether an operator has announced that this node may be away now.
pub fn is_in_maintenance(node: &v1::NodeRow, now: v1::Moment) -> bool {
    is_before(now, node.maintenance_until)
}

/// Those of metadata servers and gateways that have not ended.
pub fn server_maintenances(cluster: &v1::ClusterRow, now: v1::Moment) -> Vec<v1::ServerMaintenance> {
    cluster.maintenances.iter().filter(|one| is_before(now, one.until)).cloned().collect()
}

/// By both clocks.
pub(crate) fn is_before(now: v1::Moment, end: Option<v1::Moment>) -> bool {
    end.is_some_and(|end| now.cluster_ms < end.cluster_ms && now.unix_ms < end.unix_ms)
}

/// What the state would store of the zone that a node names: nothing below feature level 9.
pub fn zone_to_store<'a>(kv: &dyn KvRead, zone: &'a str) -> Result<&'a str, DfsError> {
    Ok(if zone.is_empty() || features::level(kv)? < RELEASE_0_9 { "" } else { zone })
}

/// What the state would store of the device that a node names: nothing below feature level 11. Nodes of different domains never
/// share one, because the operator has said that they fail apart.
pub fn device_to_store(kv: &dyn KvRead, domain: &str, device: &str) -> Result<u64, DfsError> {
    if device.is_empty() || features::level(kv)? < RELEASE_0_11 {
        return Ok(0);
    }
    let mut hash = [0; 8];
    blake3::Hasher::new()
        .update(domain.as_bytes())
        .update(b"\0")
        .update(device.as_bytes())
        .finalize_xof()
        .fill(&mut hash);
    Ok(u64::from_be_bytes(hash))
}

fn with_incarnation(kv: &dyn KvRead, row: v1::NodeRow) -> Result<NodeView, DfsError> {
    // The incarnation of a removed node is forgotten when nothing refers to it any more.
    let incarnation = rows::get::<Incarnations>(kv, &row.incarnation_number)?.unwrap_or_default();
    Ok(NodeView { row, incarnation })
}

/// How many copies there are on nodes that are not down, and how many there should be. Chunks in trash are left
/// out.
pub fn redundancy(nodes: &[NodeView], counters: &v1::CountersRow) -> v1::Redundancy {
    let there = |node: &&NodeView| {
        matches!(node.row.state(), v1::NodeState::Up | v1::NodeState::Suspect | v1::NodeState::Draining)
    };
    let copies = nodes
        .iter()
        .filter(there)
        .map(|node| node.incarnation.chunks.saturating_sub(node.incarnation.trash_chunks));
    v1::Redundancy {
        chunks: counters.chunks.saturating_sub(counters.trash_chunks),
        copies: copies.sum(),
        wanted_copies: counters.wanted_copies,
    }
}

/// The number of an incarnation, and what is counted of it.
pub fn node_by_incarnation(
    kv: &dyn KvRead,
    incarnation: Incarnation,
) -> Result<Option<(u32, v1::IncarnationRow)>, DfsError> {
    match rows::get::<IncarnationNumbers>(kv, &incarnation)? {
        Some(index) => {
            let number = index.position as u32;
            Ok(Some((number, rows::must_get::<Incarnations>(kv, &number)?)))
        }
        None => Ok(None),
    }
}

/// Incarnations whose chunks must be looked at again (`crate::recheck`), because their node went down, came
/// back, drains, or was replaced. It reads the rows of all incarnations, which are a few more than there are
/// nodes.
pub fn nodes_to_recheck(kv: &dyn KvRead) -> Result<Vec<v1::IncarnationRow>, DfsError> {
    let incarnations = rows::scan::<Incarnations>(kv, &(), None, 4 * MAX_NODES)?;
    Ok(incarnations.into_iter().map(|(_, row)| row).filter(|row| row.recheck).collect())
}
