//! An operator who does what the cluster asks for, and nothing else. So a cluster that waits for something without naming it
//! does not become whole, and the run fails.

use dfs_proto::v1::{self, NodeState, command::Kind};
use dfs_types::{ChunkKey, DfsError, NodeId};
use metadata_core::coding_obstacles::TOO_FEW_NODES;
use metadata_core::query::{self, ChunkView, CopyView, NodeView};
use replica_manager::ReplicaManager;

use crate::catalog::{self, CHUNKS};
use crate::heartbeats;
use crate::history::Branch;
use crate::profile::LEAST_NODES;
use crate::world::{State, World, sleep_ms};

/// Between two looks once the faults have ended.
const ATTENTIVE_MS: u64 = 4_000;

pub async fn attend(world: World) {
    loop {
        sleep_ms(world.with(|state| if state.is_stormy { state.profile.operator_ms } else { ATTENTIVE_MS }))
            .await;
        if let Ok(manager) = world.manager() {
            look(&world, &manager).expect("rows decode");
        }
    }
}

fn look(world: &World, manager: &ReplicaManager) -> Result<(), DfsError> {
    let view = world.view();
    let (nodes, recovery) = (query::nodes_in_cluster(&view)?, query::open_recovery(&view)?);
    for found in &nodes {
        look_at_node(world, manager, found, recovery.is_some())?;
    }
    if let Some(open) = recovery.filter(|_| manager.may_end_recovery(&view).is_ok()) {
        world.with(|state| {
            state.operate("ends the recovery", Kind::EndRecovery(v1::EndRecovery { position: open.position }))
        });
        manager.unclaimed.forget();
    }
    let obstacles = manager.coding_obstacles(&view, &query::recode_demand(&view)?, false)?;
    let needs_node = world.with(|state| {
        state.delete_forfeit_files();
        let is_listed = |name: &NodeId| nodes.iter().any(|found| found.row.node_id == name.as_str());
        let all_have_joined = state.nodes.iter().all(|node| node.is_gone || is_listed(&node.name));
        let asks_for_node = obstacles.iter().any(|obstacle| obstacle.code == TOO_FEW_NODES);
        state.staying_nodes() < LEAST_NODES || (asks_for_node && all_have_joined)
    });
    if needs_node {
        heartbeats::join(world, None);
    }
    Ok(())
}

fn look_at_node(
    world: &World,
    manager: &ReplicaManager,
    found: &NodeView,
    in_recovery: bool,
) -> Result<(), DfsError> {
    let at = manager.node_at(found.row.clone())?;
    let (row, name) = (&found.row, &at.node);
    let loss = manager.registry.confirm_loss(name);
    let may_replace = manager.may_replace(name, row).is_ok();
    world.with(|state| {
        let (index, node_id) = (state.node_named(name.as_str()), row.node_id.clone());
        let (is_gone, has_new_disk) =
            (state.nodes[index].is_gone, state.nodes[index].incarnation != at.incarnation);
        if let Some(loss) = loss {
            state.reach(Branch::LossConfirmed);
            state.announce(format!("the operator confirms the loss of {} copies on {name}", loss.absent));
        } else if may_replace && has_new_disk {
            let replace = v1::ReplaceNode { node_id, incarnation: row.incarnation.clone() };
            state.operate(&format!("gives up the disk of {name}"), Kind::ReplaceNode(replace));
        } else if row.distrusted && !is_gone {
            state.operate(&format!("trusts {name} again"), Kind::TrustNode(v1::TrustNode { node_id }));
        } else if row.state() == NodeState::Down && is_gone {
            state.set_node_state(row, NodeState::Draining);
        } else if row.state() == NodeState::Draining {
            // A restored state may have to list its copies, which it cannot while the node drains.
            let must_stay = in_recovery || state.has_unlisted_last_pieces(index);
            if must_stay && at.alive && !is_gone {
                state.set_node_state(row, NodeState::Up);
            } else if !must_stay
                && found.incarnation.chunks == 0
                && state.operate(&format!("removes {name}"), Kind::DropNode(v1::DropNode { node_id }))
            {
                state.nodes[index].switch_off();
                (0..CHUNKS).for_each(|chunk| state.check_chunk(chunk));
            }
        }
    });
    Ok(())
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
        self.operate(&format!("sets {} to {to:?}", row.node_id), Kind::SetNodeState(set));
    }

    /// False if the command is refused.
    fn operate(&mut self, what: &str, kind: Kind) -> bool {
        self.announce(format!("the operator {what}"));
        self.administer(kind).is_ok()
    }

    fn has_unlisted_last_pieces(&self, index: usize) -> bool {
        let mut chunks = self.nodes[index].disk.keys().map(|key| catalog::piece(*key).chunk);
        self.was_restored
            && chunks.any(|chunk| {
                let safety = self.safety(chunk);
                safety.is_referenced && !safety.listed_pieces_suffice
            })
    }

    /// The files that a restore has brought back without their content, once the cluster says that they are lost, or once they
    /// keep the drain of a dead node from ending (`docs/operations/nodes.md`).
    fn delete_forfeit_files(&mut self) {
        let may_be_read = |(_, copy): &(ChunkKey, &CopyView)| {
            copy.counts() || (copy.is_usable() && !self.nodes[self.node_named(&copy.holder.node_id)].is_gone)
        };
        let has_no_form = |view: ChunkView| {
            view.present + view.leaving() == 0
                || catalog::margin(view.pieces().filter(may_be_read).map(|(key, _)| key)).is_none()
        };
        let is_lost =
            |chunk: &usize| self.chunks[*chunk].is_forfeit && self.chunk(*chunk).is_some_and(has_no_form);
        let lost = self.files.iter().filter(|(_, file)| file.chunks.iter().any(is_lost));
        let numbers: Vec<u64> = lost.map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.delete_file(number));
    }
}
