//! How long one inventory of all nodes takes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use dfs_types::limits::MAX_INVENTORY_ENTRIES;
use dfs_types::{Incarnation, NodeId};
use metadata_core::walks::{PageCost, Walks};

use crate::{Settings, name, time};

/// One walk over all nodes, as the leader's worker does it.
pub fn inventory(settings: &Settings) {
    let page = u64::from(MAX_INVENTORY_ENTRIES);
    let pages = settings.chunks.div_ceil(page);
    let cost =
        PageCost { node_micros: 1_000 + page * settings.list_us, leader_micros: page * settings.row_us };
    let mut walks = Walks::new(u64::MAX / 2000);
    let mut left: BTreeMap<NodeId, u64> = (0..settings.nodes).map(|n| (name(n), pages)).collect();
    left.keys().for_each(|node| walks.able(node, Incarnation([1; 16]), false));
    let mut answers = BinaryHeap::new();
    let (mut now, mut most) = (0, 0);
    while !left.is_empty() {
        while let Some((node, _)) = walks.next(now) {
            answers.push(Reverse((now + (cost.node_micros + cost.leader_micros).div_ceil(1000), node)));
        }
        most = most.max(answers.len());
        let answered = answers.peek().map(|Reverse((at, _))| *at);
        let due = walks.wait(now).map(|wait| now + wait.max(1));
        now = answered.into_iter().chain(due).min().expect("a walk goes on");
        while let Some(Reverse((at, node))) = answers.peek().cloned()
            && at <= now
        {
            answers.pop();
            let pages = left.get_mut(&node).expect("it is walked over");
            *pages -= 1;
            if *pages == 0 {
                left.remove(&node);
                walks.walk_done(&node, cost, now);
            } else {
                walks.page_done(&node, cost, settings.busy == 1, now);
            }
        }
    }
    let node_rest = if settings.busy == 1 { 10 } else { 2 };
    let alone = pages * cost.node_micros * node_rest / 1000;
    let leader = settings.nodes * pages * cost.leader_micros / 1000;
    println!("\ninventory of all nodes: {}", time(now));
    println!("  one node alone, with its rests         {}", time(alone));
    println!("  the leader's work, half of one core    {}", time(2 * leader));
    println!("  bound by {}", if 2 * leader > alone { "the leader" } else { "the nodes' rests" });
    println!("  at most {most} pages under way");
}
