//! An administrator's calls, as `metadata-server/service/src/handlers/` makes them: the replica manager's guard, then the command.

use dfs_proto::v1::{self, NodeState, command::Kind};
use dfs_types::{DfsError, NodeId};
use metadata_core::query;
use replica_manager::NodeAt;

use crate::catalog::CHUNKS;
use crate::history::Branch;
use crate::world::{State, World, unavailable};

pub fn drain(world: &World, name: &str) -> Result<(), DfsError> {
    let row = find(world, name)?.row;
    if row.state() != NodeState::Draining {
        world.with(|state| state.set_node_state(&row, NodeState::Draining));
    }
    Ok(())
}

pub fn resume(world: &World, name: &str) -> Result<(), DfsError> {
    let at = find(world, name)?;
    if !at.alive {
        return Err(unavailable(format!("{name} sends no heartbeats")));
    }
    if at.row.state() == NodeState::Draining {
        world.with(|state| state.set_node_state(&at.row, NodeState::Up));
        world.manager()?.registry.wish_walk(&at.node);
    }
    Ok(())
}

/// The disk of a removed node is wiped. That may cost no chunk, not even one that a restore has made forfeit.
pub fn remove(world: &World, name: &str) -> Result<(), DfsError> {
    world.manager()?.may_remove(&world.view(), name)?;
    world.with(|state| {
        state.administer(Kind::DropNode(v1::DropNode { node_id: name.to_owned() }))?;
        state.announce(format!("the operator has removed {name}"));
        let is_stored = |state: &State, chunk| {
            let safety = state.safety(chunk);
            safety.is_referenced && safety.stored_pieces_suffice
        };
        let stored: Vec<usize> = (0..CHUNKS).filter(|chunk| is_stored(state, *chunk)).collect();
        let index = state.node_named(name);
        state.nodes[index].switch_off();
        if let Some(chunk) = stored.into_iter().find(|chunk| !is_stored(state, *chunk)) {
            state.fail_chunk(chunk, "a remedy has removed the node with the last copy of a chunk");
        }
        (0..CHUNKS).for_each(|chunk| state.check_chunk(chunk));
        Ok(())
    })
}

pub fn replace(world: &World, name: &str) -> Result<(), DfsError> {
    let NodeAt { node, row, .. } = find(world, name)?;
    world.manager()?.may_replace(&node, &row)?;
    let replace = v1::ReplaceNode { node_id: row.node_id, incarnation: row.incarnation };
    world.with(|state| state.operate(&format!("gives up the disk of {name}"), Kind::ReplaceNode(replace)))
}

pub fn confirm_loss(world: &World, name: &str) -> Result<(), DfsError> {
    let loss = world.manager()?.registry.confirm_loss(&NodeId::new(name)?);
    let absent = loss.ok_or_else(|| unavailable("no loss waits"))?.absent;
    world.with(|state| {
        state.reach(Branch::LossConfirmed);
        state.announce(format!("the operator confirms the loss of {absent} copies on {name}"));
    });
    Ok(())
}

pub fn trust(world: &World, name: &str) -> Result<(), DfsError> {
    let at = find(world, name)?;
    if world.manager()?.registry.holds_absence(&at.node, at.incarnation) {
        return Err(unavailable(format!("{name} lacks copies that are still listed")));
    }
    let trust = v1::TrustNode { node_id: name.to_owned() };
    world.with(|state| state.operate(&format!("trusts {name} again"), Kind::TrustNode(trust)))
}

pub fn end_recovery(world: &World, position: u64) -> Result<(), DfsError> {
    let manager = world.manager()?;
    manager.may_end_recovery(&world.view())?;
    world
        .with(|state| state.operate("ends the recovery", Kind::EndRecovery(v1::EndRecovery { position })))?;
    manager.unclaimed.forget();
    Ok(())
}

fn find(world: &World, name: &str) -> Result<NodeAt, DfsError> {
    let found =
        query::node(&world.view(), name)?.ok_or_else(|| unavailable(format!("there is no node {name}")))?;
    world.manager()?.node_at(found.row)
}

impl State {
    /// Those that are neither gone nor draining.
    pub fn staying_nodes(&self) -> usize {
        let drains = |name: &NodeId| {
            let found = query::node(&self.log.rows, name.as_str()).expect("rows decode");
            found.is_some_and(|found| found.row.state() == NodeState::Draining)
        };
        self.nodes.iter().filter(|node| !node.is_gone && !drains(&node.name)).count()
    }

    pub fn set_node_state(&mut self, row: &v1::NodeRow, to: NodeState) {
        let set = v1::SetNodeState {
            node_id: row.node_id.clone(),
            incarnation: row.incarnation.clone(),
            state: to.into(),
        };
        _ = self.operate(&format!("sets {} to {to:?}", row.node_id), Kind::SetNodeState(set));
    }

    pub fn operate(&mut self, what: &str, kind: Kind) -> Result<(), DfsError> {
        self.announce(format!("the operator {what}"));
        self.administer(kind).map(drop)
    }
}
