//! Runs the real planners on a view, and turns their orders into jobs.
//!
//! In a cluster, other chunks decide which node is the fullest or the emptiest. Here each node gets its turn.

use std::collections::BTreeSet;

use dfs_proto::v1::NodeState;
use dfs_types::{DfsError, NodeId};
use metadata_core::balance::{self, ChunkPage, FillLevels, NodeUsage};
use metadata_core::inventory::{self, FoundChunk, Page};
use metadata_core::placement::{Candidate, place};
use metadata_core::query::{self, ChunkView, CopyView};
use metadata_core::repair::{self, Avoid, Limits, LiveNode, RepairOrder};
use metadata_core::stripes::{Form, place_stripe};

use crate::commands::{BUCKET, CAPACITY};
use crate::configurations::{Activity, Configuration};
use crate::jobs::{Job, Reduction, Task};
use crate::metadata::Snapshot;
use crate::slots::{CHUNK, Node, SLOTS, Slot, SlotSet};

const LIMITS: Limits = Limits { orders: SLOTS, per_target: SLOTS, per_source: SLOTS };

pub fn jobs(view: &Snapshot, configuration: &Configuration) -> Result<Vec<Job>, DfsError> {
    let chunk = query::chunk(&view.rows, CHUNK)?;
    let shards: Vec<_> = chunk.iter().flat_map(ChunkView::shard_views).collect();
    let states = configuration.node_ids().zip(&view.summary.node_states);
    let nodes = states.map(|(node, state)| live(node, *state)).collect::<Result<_, _>>()?;
    let planning = Planning { view, nodes, pieces: chunk.into_iter().chain(shards).collect() };
    let mut jobs = Vec::new();
    for activity in configuration.activities {
        match activity {
            Activity::Put(_) => planning.put(&mut jobs)?,
            Activity::Repair => planning.repair(&mut jobs)?,
            Activity::Trim => planning.trim(&mut jobs)?,
            Activity::Rebalance => planning.rebalance(&mut jobs),
            Activity::Recode => planning.recode(&mut jobs)?,
            Activity::Probe => planning.probe(&mut jobs),
            Activity::Purge => {
                let due = query::trash_due(&view.rows, u64::MAX, None, SLOTS)?;
                jobs.extend(due.iter().map(|trashed| Job::local(Task::Purge, trashed.since)));
            }
            _ => {}
        }
    }
    jobs.sort_unstable();
    jobs.dedup();
    Ok(jobs)
}

/// As `trim.rs::shed_batch`: touch the other copies, then trim this one.
pub fn shed(view: &Snapshot, slot: Slot) -> Option<Job> {
    let chunk = query::chunk(&view.rows, slot.key()).expect("rows decode")?;
    let others = counting(chunk.copies.iter().map(|copy| (chunk.key, copy))).without(slot);
    let staying = if chunk.wanted > 0 { others } else { SlotSet::default() };
    let task = Task::Touch(Some(Reduction::Trim { slot, wanted: chunk.wanted as u8 }));
    let is_listed = !view.summary.listed.and(slot).is_empty();
    (is_listed && others.count() >= chunk.wanted).then(|| Job::new(task, staying, view.summary.applied))
}

/// What an inventory does about a piece that is on a disk with this epoch, and not listed.
pub fn unlisted(view: &Snapshot, slot: Slot, epoch: u64) -> Result<Vec<Job>, DfsError> {
    let found = Page { items: &[FoundChunk { key: slot.key(), epoch, quarantined: false }], end: true };
    let compared = inventory::compare(None, found, Page { items: &[], end: true }, view.summary.floor)?;
    let is_orphan = !compared.orphans.is_empty();
    let touch = |reduction, asked: SlotSet| Job::new(Task::Touch(reduction), asked, view.summary.applied);
    let (own, parent) = (query::chunk(&view.rows, slot.key())?, query::chunk(&view.rows, CHUNK)?);
    let has_row = own.is_some();
    let Some(chunk) = own.or(parent).filter(|chunk| chunk.wanted > 0) else {
        return Ok(is_orphan.then(|| Job::local(Task::Orphan(slot), 0)).into_iter().collect());
    };
    let mut jobs = Vec::new();
    if is_orphan {
        let reduction = match has_row {
            true => Reduction::Unlisted(slot),
            false => Reduction::Stray { slot, wanted: chunk.wanted as u8 },
        };
        jobs.push(touch(Some(reduction), counting(chunk.pieces())));
    }
    // An orphan is listed if the others are not confirmed, which lost messages can bring about at any time.
    if has_row && (is_orphan || chunk.present < chunk.wanted) {
        jobs.push(touch(None, slot.into()));
    }
    Ok(jobs)
}

struct Planning<'a> {
    view: &'a Snapshot,
    nodes: Vec<LiveNode>,
    /// The chunk, then its shards.
    pieces: Vec<ChunkView>,
}

impl Planning<'_> {
    fn job(&self, task: Task, asked: impl Into<SlotSet>) -> Job {
        Job::new(task, asked, self.view.summary.applied)
    }

    /// A put can append its page before it has stored anything, which is a dedup hit. The file is numbered when it starts.
    fn put(&self, jobs: &mut Vec<Job>) -> Result<(), DfsError> {
        let bucket = query::system::bucket_by_id(&self.view.rows, BUCKET)?;
        let policy = bucket.and_then(|bucket| bucket.policy).unwrap_or_default();
        let candidate = |node: &LiveNode| {
            let LiveNode { node, domain, zone, free, capacity, .. } = node.clone();
            Candidate { node, domain, zone, free, capacity, device: 0 }
        };
        let candidates: Vec<_> = self.nodes.iter().filter(|node| node.writable).map(candidate).collect();
        let (task, none, seed) = (Task::Put { file: 0 }, BTreeSet::new(), CHUNK.chunk.as_bytes());
        let replicas = place(&candidates, policy.target as usize, &none, seed);
        jobs.push(
            self.job(task, SlotSet::from_iter(replicas.iter().map(|node| Slot::of(node.as_str(), CHUNK)))),
        );
        let domains = query::domains_in_cluster(&self.view.rows)?;
        let stripe = policy.erasure().and_then(|code| place_stripe(code, &candidates, &none, domains, seed));
        jobs.extend(stripe.map(|targets| self.job(task, shards_on(&targets))));
        Ok(())
    }

    fn repair(&self, jobs: &mut Vec<Job>) -> Result<(), DfsError> {
        let deficits = query::deficits_page(&self.view.rows, None, SLOTS)?;
        for emptiest in (0..self.nodes.len()).filter(|_| !deficits.is_empty()) {
            let mut nodes = self.nodes.clone();
            nodes.iter_mut().for_each(|node| (node.free, node.capacity) = (CAPACITY / 100, CAPACITY));
            nodes[emptiest].free = CAPACITY;
            let plan = repair::plan(&deficits, &nodes, &Avoid::default(), LIMITS);
            jobs.extend(plan.orders.iter().map(|order| self.copy(order, None)));
        }
        Ok(())
    }

    fn trim(&self, jobs: &mut Vec<Job>) -> Result<(), DfsError> {
        for piece in &self.pieces {
            let mut leaving: Vec<_> = piece.copies.iter().filter(|copy| copy.holder.leaves()).collect();
            for fullest in (0..self.nodes.len()).filter(|_| piece.present > piece.wanted) {
                let mut nodes = query::nodes(&self.view.rows)?;
                nodes[fullest].incarnation.bytes = CAPACITY;
                leaving.extend(repair::surplus_copy(piece, &FillLevels::of(&nodes)));
            }
            jobs.extend(
                leaving
                    .iter()
                    .filter_map(|copy| shed(self.view, Slot::numbered(copy.holder.number, piece.key))),
            );
        }
        Ok(())
    }

    fn rebalance(&self, jobs: &mut Vec<Job>) {
        for slot in self.view.summary.listed.iter() {
            let chunks = vec![self.pieces[usize::from(slot.piece)].clone()];
            let pages = [ChunkPage { node: slot.node.name().into(), chunks, is_last: true }];
            for emptiest in self.nodes.iter().filter(|node| node.node.as_str() != slot.node.name()) {
                let usage = [(slot.node.name(), CAPACITY / 2), (emptiest.node.as_str(), 0)];
                let share = |live: &LiveNode| {
                    let named = usage.iter().find(|(name, _)| *name == live.node.as_str());
                    let usage = NodeUsage {
                        node: live.node.to_string(),
                        domain: live.domain.clone(),
                        capacity: CAPACITY,
                        stored: named.map_or(CAPACITY / 4, |(_, stored)| *stored),
                        free: live.free,
                        draining: live.readable && !live.writable,
                    };
                    balance::NodeShare { usage, share: CAPACITY / 4 }
                };
                let plan =
                    balance::BalancePlan { nodes: self.nodes.iter().map(share).collect(), unplaced: 0 };
                for one in balance::plan_round(&plan, &self.nodes, &pages).moves {
                    jobs.push(self.copy(&one.order, Some(Slot::numbered(one.from, one.order.chunk))));
                }
            }
        }
    }

    fn recode(&self, jobs: &mut Vec<Job>) -> Result<(), DfsError> {
        let page = query::recodings_page(&self.view.rows, None, SLOTS)?;
        let domains = query::domains_in_cluster(&self.view.rows)?;
        let plan = repair::plan_recode(&page, &self.nodes, domains, &Avoid::default(), LIMITS);
        jobs.extend(plan.replicas.iter().map(|order| self.copy(order, None)));
        for order in plan.splits {
            let encoder = Slot::of(order.encoder.as_str(), CHUNK);
            jobs.push(self.job(Task::Split { encoder }, shards_on(&order.targets)));
        }
        for (_, form) in plan.drops {
            let replicas = form == Form::Replicas;
            let staying = counting(page[0].pieces().filter(|(key, _)| (*key == CHUNK) != replicas));
            jobs.push(self.job(Task::Touch(Some(Reduction::DropForm { replicas })), staying));
        }
        Ok(())
    }

    /// A reader, a scrub or an inventory can report any listed copy, rightly or not.
    fn probe(&self, jobs: &mut Vec<Job>) {
        for (key, copy) in self.pieces.iter().take(1).flat_map(ChunkView::pieces) {
            let slot = Slot::numbered(copy.holder.number, key);
            jobs.push(Job::new(Task::Probe(slot), slot, copy.epoch));
        }
    }

    fn copy(&self, order: &RepairOrder, replaces: Option<Slot>) -> Job {
        let sources = match order.stripe.as_ref().filter(|_| order.sources.is_empty()) {
            Some(stripe) => stripe
                .shards
                .iter()
                .map(|shard| Slot::of(shard.node.as_str(), CHUNK.across_stripe(shard.id)))
                .collect(),
            None => order.sources.iter().map(|node| Slot::of(node.as_str(), order.chunk)).collect(),
        };
        self.job(Task::Copy { sources, replaces }, Slot::of(order.target.as_str(), order.chunk))
    }
}

fn counting<'a>(copies: impl Iterator<Item = (dfs_types::ChunkKey, &'a CopyView)>) -> SlotSet {
    copies
        .filter(|(_, copy)| copy.counts())
        .map(|(key, copy)| Slot::numbered(copy.holder.number, key))
        .collect()
}

fn shards_on(targets: &[NodeId]) -> SlotSet {
    targets.iter().zip(1..).map(|(node, piece)| Slot { node: Node::named(node.as_str()), piece }).collect()
}

fn live(node: Node, state: NodeState) -> Result<LiveNode, DfsError> {
    Ok(LiveNode {
        node: NodeId::new(node.name())?,
        domain: node.name().into(),
        zone: String::new(),
        readable: state != NodeState::Down,
        writable: state == NodeState::Up,
        // Falling steeply, so that placement prefers the nodes that hold the first file.
        free: CAPACITY >> (4 * node.0),
        used: 0,
        capacity: 0,
        busy: false,
        reads: 0,
        writes: 0,
        device: 0,
    })
}
