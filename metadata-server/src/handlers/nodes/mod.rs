//! Chunk servers and the copies on them.

pub mod node_control;
pub mod seam;

pub(crate) mod balance;
pub(crate) mod challenge;
pub(crate) mod chunks;
pub(crate) mod grants;

mod check_copies;
mod coding_obstacles;
mod fault_tolerance;
mod maintenance;
mod manage;
mod registration;
mod verify_copies;

use std::path::PathBuf;
use std::sync::Arc;

use self::balance::Rebalancing;
use self::coding_obstacles::RecodeFailure;
use self::grants::NodeKeyCache;
use self::node_control::NodeControl;
use crate::node_registry::heartbeats::LivenessTimes;
use crate::node_registry::nodes_ahead::NodesAhead;
use crate::node_registry::stray_shards::StrayShards;
use crate::node_registry::unclaimed::UnclaimedByNode;
use crate::node_registry::waiting::WaitingServers;

/// What these handlers keep in memory. The leader's workers share the fields that are not private.
pub struct NodeParts {
    pub(crate) control: Arc<dyn NodeControl>,
    pub(crate) liveness: LivenessTimes,
    pub(crate) unclaimed: UnclaimedByNode,
    pub(crate) ahead: NodesAhead,
    pub(crate) strays: StrayShards,
    pub(crate) recode_failure: RecodeFailure,
    /// Chunk servers that were refused just now.
    pub(crate) waiting: WaitingServers,
    /// Tests: delete tickets wait while this file exists.
    pub(crate) ticket_gate: Option<PathBuf>,
    heartbeat_ms: u64,
    keys: NodeKeyCache,
    rebalancing: Rebalancing,
}

impl NodeParts {
    pub(crate) fn new(
        control: Arc<dyn NodeControl>,
        liveness: LivenessTimes,
        heartbeat_ms: u64,
        rebalancing: Rebalancing,
        ticket_gate: Option<PathBuf>,
    ) -> Self {
        Self {
            control,
            liveness,
            unclaimed: UnclaimedByNode::default(),
            ahead: NodesAhead::default(),
            strays: StrayShards::default(),
            recode_failure: RecodeFailure::default(),
            waiting: WaitingServers::default(),
            ticket_gate,
            heartbeat_ms,
            keys: NodeKeyCache::default(),
            rebalancing,
        }
    }
}
