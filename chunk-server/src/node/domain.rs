//! The default failure domain: the machine, so that its disks do not get all replicas of a chunk.

use dfs_types::NodeId;

/// This machine's host name, or the node's name if the machine has no name of its own.
pub fn default_domain(node: &NodeId) -> String {
    server_kit::machine::host_name().unwrap_or_else(|| node.to_string())
}
