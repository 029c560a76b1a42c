//! What administrators do that no finding has asked for: a maintenance, and a drain of the wrong nodes.

use dfs_proto::v1::{self, command::Kind};

use crate::admin;
use crate::history::Branch;
use crate::node::Trouble;
use crate::world::{State, World};

const DRAINED_AT_ONCE: usize = 2;

/// Some nodes drain, and a backup is taken. Then they are resumed, and others drain in their place.
pub async fn drain_the_wrong_nodes(world: World, first: usize) {
    let names: Vec<String> = world.with(|state| {
        let from_first = state.nodes[first..].iter().chain(&state.nodes[..first]);
        from_first.filter(|node| !node.is_gone).map(|node| node.name.to_string()).collect()
    });
    let Some((wrong, right)) = names.split_at_checked(DRAINED_AT_ONCE) else { return };
    wrong.iter().for_each(|name| _ = admin::drain(&world, name));
    world.pause(0..=10_000).await;
    if world.with(|state| state.is_stormy) {
        world.with(State::back_up);
        wrong.iter().for_each(|name| _ = admin::resume(&world, name));
        right.iter().take(DRAINED_AT_ONCE).for_each(|name| _ = admin::drain(&world, name));
    }
}

impl State {
    /// The machine of this node is announced and stopped. It may be back before its maintenance ends, or after that.
    pub fn maintain(&mut self, index: usize) {
        let is_there = |other: &usize| {
            !self.nodes[*other].is_gone && self.nodes[*other].domain == self.nodes[index].domain
        };
        let machine: Vec<usize> = (0..self.nodes.len()).filter(is_there).collect();
        let node_ids: Vec<String> = machine.iter().map(|index| self.nodes[*index].name.to_string()).collect();
        let (lifetime_ms, away_ms) =
            (self.random.within(10_000..=90_000), self.random.within(1_000..=60_000));
        let what = format!("begins a maintenance of {node_ids:?} for {lifetime_ms} ms");
        if self
            .operate(
                &what,
                Kind::SetMaintenance(v1::SetMaintenance { node_ids, lifetime_ms, ..Default::default() }),
            )
            .is_ok()
        {
            self.reach(Branch::Maintenance);
            machine.into_iter().for_each(|index| self.afflict(index, Trouble::Down, away_ms));
        }
    }
}
