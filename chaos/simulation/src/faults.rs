//! Injects faults. Those that destroy data stay within what the policies promise, so any loss is the cluster's fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dfs_proto::v1::{self, command::Kind};
use dfs_types::ChunkKey;
use metadata_core::query::{self, CopyView};
use model_check::SharedRows;
use tokio::time::Instant;

use crate::catalog::{self, CHUNKS};
use crate::history::Branch;
use crate::node::{Condition, Disk, Trouble};
use crate::profile::{Fault, LEAST_NODES};
use crate::users::{BUCKETS, File};
use crate::world::{State, World, shown};
use crate::{heartbeats, leader, planned_work};

/// Failures within this time count as simultaneous. It is longer than the way from a confirmation of copies to the command
/// that relies on it, with late messages and a late proposal.
const SIMULTANEOUS_MS: u64 = 70_000;
const LONGEST_TROUBLE_MS: u64 = 60_000;
/// Including those that are gone.
pub const MAX_NODES: usize = 10;
const MAX_RESTORES: u32 = 2;

#[derive(Clone)]
pub struct Backup {
    rows: SharedRows,
    index: u64,
    files: BTreeMap<u64, File>,
}

/// Draws one of the faults that are on, and a node for it. Nothing happens if the promises do not allow it.
pub fn inject(world: &World) {
    let drawn = world.with(|state| {
        let nodes: Vec<usize> = (0..state.nodes.len()).filter(|index| !state.nodes[*index].is_gone).collect();
        state.random.pick(&state.profile.faults).zip(state.random.pick(&nodes))
    });
    let Some((fault, node)) = drawn else { return };
    match fault {
        Fault::Node(trouble) => world.with(|state| {
            let millis = state.random.within(1_000..=LONGEST_TROUBLE_MS);
            state.afflict(node, trouble, millis);
        }),
        Fault::Rot => world.with(|state| state.rot(node)),
        Fault::LostDisk => world.with(|state| state.lose_disk(node)),
        Fault::LostMachine => world.with(|state| state.lose_machine(node)),
        Fault::RolledBackDisk => world.with(|state| state.roll_back(node)),
        Fault::Drain => world.with(|state| state.drain(node)),
        Fault::WrongDrain => {
            if world.with(|state| state.may_drain()) {
                world.spawn(planned_work::drain_the_wrong_nodes(world.clone(), node));
            }
        }
        Fault::Maintenance => world.with(|state| state.maintain(node)),
        Fault::PolicyChange => world.with(|state| {
            let (bucket, policy) =
                (state.random.index(BUCKETS), state.random.pick(&state.profile.policies()));
            state.set_policy(bucket, policy.expect("each profile has policies"));
        }),
        Fault::Join => {
            let (count, domain) =
                world.with(|state| (state.nodes.len(), 1 + state.random.index(state.nodes.len())));
            if count < MAX_NODES {
                heartbeats::join(world, Some(domain));
            }
        }
        Fault::Rebalance => {
            if let Ok(manager) = world.manager() {
                world.with(|state| state.announce("the operator starts rebalancing".to_owned()));
                manager.rebalancing(|run| run.schedule.start());
            }
        }
        Fault::NewLeader => {
            world.with(|state| {
                state.announce("the leader is replaced".to_owned());
                state.end_term();
            });
            leader::elect(world);
        }
        Fault::Restore => {
            if world.with(State::back_up_or_restore) {
                leader::elect(world);
            }
        }
    }
}

impl State {
    pub fn afflict(&mut self, index: usize, trouble: Trouble, millis: u64) {
        let node = &mut self.nodes[index];
        if trouble == Trouble::Hung && !node.has(trouble) {
            node.hung_since = Instant::now();
        }
        node.troubles.insert(trouble, Instant::now() + Duration::from_millis(millis));
        if trouble == Trouble::Down {
            node.restart();
        }
        let text = format!("FAULT {}: {trouble:?} for {millis} ms", node.name);
        self.announce(text);
    }

    /// Takes a backup of the metadata, and a snapshot of each disk.
    pub fn back_up(&mut self) {
        self.announce(format!("a backup and snapshots are taken @{}", self.log.index));
        self.backup =
            Some(Backup { rows: self.log.rows.clone(), index: self.log.index, files: self.files.clone() });
        self.nodes.iter_mut().for_each(|node| node.snapshot.clone_from(&node.disk));
    }

    /// True if the metadata was restored.
    fn back_up_or_restore(&mut self) -> bool {
        if self.restores == MAX_RESTORES || self.random.percent(30) {
            self.back_up();
            return false;
        }
        self.restore();
        true
    }

    /// Goes back to the last backup. The disks stay, and so do orders on their way. The caller holds an election.
    pub fn restore(&mut self) {
        let backup = self.backup.clone().expect("a backup was taken");
        if self.restores > 0 {
            self.reach(Branch::SecondRestore);
        }
        self.end_term();
        self.announce(format!("FAULT the metadata is restored to @{}", backup.index));
        (self.log.rows, self.files, self.restores) = (backup.rows, backup.files, self.restores + 1);
        let (now, tolerated) = (self.now_ms(), self.profile.tolerated);
        for chunk in 0..CHUNKS {
            let is_referenced = self.chunk(chunk).is_some_and(|chunk| chunk.wanted > 0);
            let record = &mut self.chunks[chunk];
            record.is_forfeit = is_referenced && (record.is_forfeit || record.unreferenced_at > backup.index);
            // What the state lists says nothing for a while: a ticket of the lost history may still arrive.
            record.hits_ms.extend(std::iter::repeat_n(now, tolerated));
        }
        self.apply(Kind::BeginRecovery(v1::BeginRecovery { from_backup: true })).expect("a recovery begins");
        (0..CHUNKS).for_each(|chunk| self.check_chunk(chunk));
    }

    fn rot(&mut self, index: usize) {
        let intact = self.nodes[index].disk.iter().filter(|(_, copy)| copy.is_intact());
        let keys: Vec<ChunkKey> = intact.map(|(key, _)| *key).collect();
        for _ in 0..self.random.within(1..=4) {
            let Some(key) = self.random.pick(&keys) else { return };
            let mut disk = self.nodes[index].disk.clone();
            disk.entry(key).and_modify(|copy| copy.condition = Condition::Rotten);
            self.damage(index, disk);
        }
    }

    fn lose_disk(&mut self, index: usize) {
        if self.damage(index, Disk::new()) {
            let incarnation = self.draw_incarnation();
            let node = &mut self.nodes[index];
            (node.incarnation, node.is_formatted, node.snapshot) = (incarnation, false, Disk::new());
            self.restart_after(index, "has a new, empty disk");
        }
    }

    fn lose_machine(&mut self, index: usize) {
        if self.nodes.len() < MAX_NODES && self.damage(index, Disk::new()) {
            self.nodes[index].switch_off();
            self.announce(format!("FAULT {} is lost for good", self.nodes[index].name));
        }
    }

    fn roll_back(&mut self, index: usize) {
        if self.damage(index, self.nodes[index].snapshot.clone()) {
            self.restart_after(index, "is rolled back to its snapshot");
        }
    }

    fn restart_after(&mut self, index: usize, what: &str) {
        self.announce(format!("FAULT {} {what}", self.nodes[index].name));
        let millis = self.random.within(500..=20_000);
        self.afflict(index, Trouble::Down, millis);
    }

    fn may_drain(&self) -> bool {
        self.staying_nodes() >= LEAST_NODES && self.nodes.len() < MAX_NODES
    }

    fn drain(&mut self, index: usize) {
        let found = query::node(&self.log.rows, self.nodes[index].name.as_str()).expect("rows decode");
        if let Some(found) = found.filter(|_| self.may_drain()) {
            self.set_node_state(&found.row, v1::NodeState::Draining);
        }
    }

    /// Gives the node this disk, unless that could break a promise.
    fn damage(&mut self, index: usize, disk: Disk) -> bool {
        // A copy whose epoch falls may be within the reach of an old ticket.
        let before = &self.nodes[index].disk;
        let lost: BTreeSet<ChunkKey> =
            before.keys().copied().filter(|key| disk.get(key) != before.get(key)).collect();
        let chunks: BTreeSet<usize> = lost.iter().map(|key| catalog::piece(*key).chunk).collect();
        if !chunks.iter().all(|chunk| self.survives(*chunk, index, &lost)) {
            return false;
        }
        for key in lost {
            let (piece, name) = (catalog::piece(key), &self.nodes[index].name);
            let text = match disk.get(&key) {
                Some(copy) => {
                    format!("FAULT {piece} on {name} becomes {:?}{}", copy.condition, shown(copy.epoch))
                }
                None => format!("FAULT {piece} on {name} is lost"),
            };
            self.note(1 << piece.chunk, text);
        }
        let now = self.now_ms();
        chunks.into_iter().for_each(|chunk| self.chunks[chunk].hits_ms.push(now));
        self.nodes[index].disk = disk;
        true
    }

    /// Whether the chunk is promised to survive the loss of these pieces on this node. Older damage counts until it is
    /// repaired, so unnoticed losses add up until one form is left.
    fn survives(&self, chunk: usize, index: usize, lost: &BTreeSet<ChunkKey>) -> bool {
        let (record, now) = (&self.chunks[chunk], self.now_ms());
        let simultaneous = record.hits_ms.iter().filter(|at| now < **at + SIMULTANEOUS_MS).count();
        // A put may be acknowledged with two copies.
        if simultaneous >= self.profile.tolerated || (record.puts_under_way > 0 && !record.hits_ms.is_empty())
        {
            return false;
        }
        let stays = |(key, copy): &(ChunkKey, &CopyView)| {
            let is_hit = copy.holder.incarnation == self.nodes[index].incarnation && lost.contains(key);
            let stored = self.stored(*key, copy);
            !is_hit
                && !copy.doubted
                && stored.is_some_and(|stored| stored.is_intact() && stored.epoch >= copy.epoch)
        };
        let Some(listed) = self.chunk(chunk) else { return true };
        catalog::margin(listed.pieces().filter(stays).map(|(key, _)| key)).is_some()
    }
}
