//! When another data directory may take a node's name.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};

use super::features::RELEASE_0_3;

/// A data directory that holds chunks is replaced only after an operator gave it up (`ops/replace_node.rs`),
/// because an empty one is more often a disk that was not mounted than a disk that was lost.
///
/// # Errors
/// `node_conflict` with what to do, for the operator.
pub fn may_be_replaced(node: &v1::NodeRow, chunks: u64) -> Result<(), DfsError> {
    if node.state() == v1::NodeState::Removed || chunks == 0 || node.given_up {
        return Ok(());
    }
    let name = &node.node_id;
    let message = format!("the cluster has {chunks} chunks on another data directory of node {name}");
    let remedy = format!(
        ": mount that disk and start the server again; if it is lost for good, run `dfsctl node replace {name}`"
    );
    let error = DfsError::new(ErrorCode::NodeConflict, message).with_reason("disk_changed");
    Err(error.with_remedy(
        remedy,
        [Step::new("mount_disk", &[name]), Step::new("replace_node", &[name]).only_if("disk_lost")],
    ))
}

/// A removed node comes back only after an operator let it in again (`ops/allow_node.rs`), because its old certificate
/// is still valid.
///
/// # Errors
/// `node_conflict` with what to do, for the operator.
pub fn may_return(node: &v1::NodeRow, feature_level: u32) -> Result<(), DfsError> {
    if node.state() != v1::NodeState::Removed || node.allowed || feature_level < RELEASE_0_3 {
        return Ok(());
    }
    let name = &node.node_id;
    let message = format!("node {name} was removed from the cluster");
    let remedy = format!(
        ": if this is a server of yours, run `dfsctl node allow {name}`; if not, revoke its certificate with \
             `dfsctl cluster certificates revoke`"
    );
    let error = DfsError::new(ErrorCode::NodeConflict, message).with_reason("node_removed");
    Err(error.with_remedy(remedy, [Step::new("allow_node", &[name]).only_if("own_server")]))
}
