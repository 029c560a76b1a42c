//! If `ok-to-stop` says yes, stopping those nodes fails no read or write. Every few seconds it is asked for each node, pair of
//! nodes, domain and zone, and each yes is held against all chunks and buckets.
//!
//! Nodes in maintenance stop too. A fault that no node has reported yet is not held against it: `invariants.rs` bounds that time.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::catalog::{self, CHUNKS};
use crate::history::Branch;
use crate::users::BUCKETS;
use crate::world::{State, World, sleep_ms};

const ASK_EVERY_MS: u64 = 7_000;

pub async fn watch(world: World) {
    loop {
        sleep_ms(ASK_EVERY_MS).await;
        let Ok(manager) = world.manager() else { continue };
        let status = manager.chunk_status(&world.view()).expect("rows decode");
        let mut allowed = candidates(&status.nodes);
        allowed.retain(|stopped| cluster_health::ok_to_stop(&status, stopped).is_empty());
        if !allowed.is_empty() {
            world.with(|state| {
                state.reach(Branch::OkToStop);
                state.check_reads(&status.nodes, &allowed);
                allowed.iter().for_each(|stopped| state.check_writes(&status.nodes, stopped));
            });
        }
    }
}

fn candidates(nodes: &[v1::NodeInfo]) -> BTreeSet<Vec<String>> {
    let alive = || nodes.iter().filter(|node| node.is_alive);
    let group = |has: &dyn Fn(&v1::NodeInfo) -> bool| -> Vec<String> {
        alive().filter(|node| has(node)).map(|node| node.node_id.clone()).collect()
    };
    let mut all = BTreeSet::new();
    for one in alive() {
        all.extend([group(&|node| node.domain == one.domain), group(&|node| node.zone == one.zone)]);
        all.extend(
            alive().map(|other| group(&|node| node.node_id == one.node_id || node.node_id == other.node_id)),
        );
    }
    all
}

/// The nodes that run while these are stopped, or else while they go on.
fn running<'n>(nodes: &'n [v1::NodeInfo], asked: &[String], are_stopped: bool) -> Vec<&'n v1::NodeInfo> {
    let runs = |node: &&v1::NodeInfo| {
        if asked.contains(&node.node_id) { !are_stopped } else { node.maintenance_until_unix_ms == 0 }
    };
    nodes.iter().filter(|node| node.is_alive).filter(runs).collect()
}

impl State {
    fn check_reads(&mut self, nodes: &[v1::NodeInfo], allowed: &BTreeSet<Vec<String>>) {
        for chunk in 0..CHUNKS {
            let Some(view) = self.chunk(chunk).filter(|view| view.wanted > 0) else { continue };
            let is_readable = |asked: &[String], are_stopped| {
                let running = running(nodes, asked, are_stopped);
                let served = view.pieces().filter(|(_, copy)| {
                    let serves = |node: &&v1::NodeInfo| {
                        node.node_id == copy.holder.node_id && node.write_stalled_ms == 0
                    };
                    !copy.doubted && copy.holder.current && running.iter().any(serves)
                });
                catalog::margin(served.map(|(key, _)| key)).is_some()
            };
            if let Some(stopped) =
                allowed.iter().find(|asked| !is_readable(asked, true) && is_readable(asked, false))
            {
                self.fail_chunk(
                    chunk,
                    &format!(
                        "ok-to-stop allows {}, and the leader knows better: a read would fail",
                        stopped.join(", ")
                    ),
                );
            }
        }
    }

    fn check_writes(&mut self, nodes: &[v1::NodeInfo], stopped: &[String]) {
        for bucket in 0..BUCKETS {
            let min_ack = self.policy(bucket).min_ack as usize;
            let is_writable = |are_stopped| {
                let domains = |nodes: &[&v1::NodeInfo]| {
                    nodes.iter().map(|node| &node.domain).collect::<BTreeSet<_>>().len()
                };
                let mut targets = running(nodes, stopped, are_stopped);
                targets.retain(|node| node.state() == v1::NodeState::Up);
                let demanded = min_ack.min(domains(&targets));
                targets.retain(|node| {
                    node.disk_state() == v1::DiskState::Ok && !node.distrusted && node.write_stalled_ms == 0
                });
                targets.len() >= min_ack && domains(&targets) >= demanded
            };
            if !is_writable(true) && is_writable(false) {
                self.fail(
                    None,
                    format!("ok-to-stop allows {}, and a put into b{bucket} would fail", stopped.join(", ")),
                );
            }
        }
    }
}
