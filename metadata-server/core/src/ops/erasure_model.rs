//! Random histories of coded and replicated files, against a model of the disks.
//!
//! Two buckets share chunks and change their policies. The real planners give orders, whose results are applied at once,
//! late, as those of a leader that was replaced, or twice. Delete orders reach the disks late too. After every step each
//! listed copy must be on its disk, and no background command may have lowered a chunk below what its references want.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_proto::v1::NodeState;
use dfs_proto::v1::command::Kind;
use dfs_types::NodeId;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::erasure_tests::Cluster;
use crate::query::{self, ChunkView};
use crate::repair::RepairOrder;
use crate::rows::ChunkKey;
use crate::testing::*;

const BUCKETS: [&str; 2] = ["photos", "other"];
const POLICIES: [&str; 5] = ["2", "3", "2+1", "2+2", "4+2"];
const NODES: [&str; 7] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"];
const CHUNKS: u8 = 3;

#[derive(Clone, Debug)]
enum Step {
    Put {
        bucket: usize,
        chunk: u8,
        first_node: usize,
        direct: bool,
    },
    Delete {
        bucket: usize,
        chunk: u8,
    },
    Set {
        bucket: usize,
        policy: usize,
    },
    Node {
        node: usize,
        state: NodeState,
    },
    /// Carries out what the planners order. `late`: the commands wait.
    Work {
        late: bool,
    },
    LateCommand(usize),
    Trim {
        chunk: u8,
        piece: usize,
    },
    PurgeTrash,
    DeliverTickets,
}

fn step() -> impl Strategy<Value = Step> {
    let states =
        prop_oneof![4 => Just(NodeState::Up), 2 => Just(NodeState::Down), 1 => Just(NodeState::Draining)];
    prop_oneof![
        3 => (0..2usize, 0..CHUNKS, 0..NODES.len(), any::<bool>())
            .prop_map(|(bucket, chunk, first_node, direct)| Step::Put { bucket, chunk, first_node, direct }),
        1 => (0..2usize, 0..CHUNKS).prop_map(|(bucket, chunk)| Step::Delete { bucket, chunk }),
        3 => (0..2usize, 0..POLICIES.len()).prop_map(|(bucket, policy)| Step::Set { bucket, policy }),
        1 => (0..NODES.len(), states).prop_map(|(node, state)| Step::Node { node, state }),
        8 => prop::bool::weighted(0.25).prop_map(|late| Step::Work { late }),
        3 => any::<usize>().prop_map(Step::LateCommand),
        2 => (0..CHUNKS, any::<usize>()).prop_map(|(chunk, piece)| Step::Trim { chunk, piece }),
        1 => Just(Step::PurgeTrash),
        2 => Just(Step::DeliverTickets),
    ]
}

struct Model {
    cluster: Cluster,
    /// The epoch of each copy that a node really has.
    disks: BTreeMap<(String, ChunkKey), u64>,
    /// Every background command so far.
    commands: Vec<Kind>,
    /// Every delete order so far: node, chunk, position.
    tickets: Vec<(String, ChunkKey, u64)>,
}

impl Model {
    fn new() -> Self {
        let mut cluster = Cluster::new("a a b b c c d");
        cluster.world.ok(cluster.ann, bucket("other", 3, 0));
        cluster.set("photos", "4+2");
        cluster.set("other", "2+1");
        Self { cluster, disks: BTreeMap::new(), commands: Vec::new(), tickets: Vec::new() }
    }

    fn chunks(&self) -> Vec<Option<ChunkView>> {
        (0..CHUNKS).map(|chunk| self.cluster.world.chunk(self.cluster.ann, chunk)).collect()
    }

    fn store(&mut self, node: &str, key: ChunkKey) {
        self.disks.insert((node.to_owned(), key), self.cluster.world.position());
    }

    fn store_shards(&mut self, chunk: u8, code: &str, nodes: &[&str]) {
        let (_, ids) = self.cluster.stripe(chunk, code, nodes).shape.unwrap().parse().unwrap();
        for (node, id) in nodes.iter().zip(ids) {
            self.store(node, self.cluster.key(chunk).across_stripe(id));
        }
    }

    fn background(&mut self, command: Kind) {
        let before = self.chunks();
        self.cluster.world.ok(CLUSTER, command.clone());
        for (before, after) in before.iter().zip(self.chunks()) {
            let Some(before) = before else { continue };
            let after = after.expect("only a purge takes a chunk away");
            assert!(
                after.present >= before.present.min(before.wanted),
                "{command:?} made {after:?} of {before:?}"
            );
        }
    }

    fn copy(&mut self, order: &RepairOrder) -> Kind {
        let has = |node: &NodeId, key| self.disks.contains_key(&(node.to_string(), key));
        let decodes = order.stripe.as_ref().is_some_and(|stripe| {
            let read =
                stripe.shards.iter().filter(|shard| has(&shard.node, stripe.chunk.across_stripe(shard.id)));
            read.count() >= stripe.code.data_shards()
        });
        assert!(
            decodes || order.sources.iter().any(|node| has(node, order.chunk)),
            "{order:?} has no source"
        );
        self.store(order.target.as_str(), order.chunk);
        let changes = vec![change(order.chunk, self.cluster.world.at(order.target.as_str()))];
        Kind::AddLocations(v1::AddLocations { changes })
    }

    /// What the nodes do for the present plans, and the commands that follow from it.
    fn work(&mut self) -> Vec<Kind> {
        let (repair, recode) = (self.cluster.repair_plan(), self.cluster.recode_plan());
        let mut commands: Vec<Kind> =
            repair.orders.iter().chain(&recode.replicas).map(|order| self.copy(order)).collect();
        for order in &recode.splits {
            let (chunk, code) = (order.chunk.chunk.0[0], order.code.to_string());
            let nodes: Vec<&str> = order.targets.iter().map(NodeId::as_str).collect();
            self.store_shards(chunk, &code, &nodes);
            commands.push(self.cluster.offer(chunk, &code, &nodes));
        }
        for (key, form) in recode.drops {
            let mut changes = Vec::new();
            for (piece, copy) in self.cluster.chunk(key.chunk.0[0]).pieces().filter(|(_, copy)| copy.counts())
            {
                self.store(&copy.holder.node_id, piece);
                changes.push(change(piece, self.cluster.world.at(&copy.holder.node_id)));
            }
            commands.push(Kind::AddLocations(v1::AddLocations { changes }));
            commands.push(self.cluster.drop_form(key, form, self.cluster.world.position()));
        }
        commands
    }

    fn put(&mut self, bucket: &str, chunk: u8, first_node: usize, direct: bool) {
        let nodes: Vec<&str> =
            (0..NODES.len()).map(|at| NODES[(first_node + 2 * at) % NODES.len()]).collect();
        let (name, policy) = (format!("f{chunk}"), self.cluster.world.bucket(bucket).policy.unwrap());
        if let Some(code) = policy.erasure().filter(|_| direct) {
            let nodes = &nodes[..code.shards()];
            self.store_shards(chunk, &code.to_string(), nodes);
            self.cluster.put_shards(bucket, &name, chunk, &code.to_string(), nodes);
        } else {
            let nodes = &nodes[..policy.target as usize];
            nodes.iter().for_each(|node| self.store(node, self.cluster.key(chunk)));
            self.cluster.put(bucket, &name, chunk, nodes);
        }
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Put { bucket, chunk, first_node, direct } => {
                self.put(BUCKETS[bucket], chunk, first_node, direct)
            }
            Step::Delete { bucket, chunk } => {
                let id = self.cluster.world.bucket(BUCKETS[bucket]).bucket_id;
                self.cluster.world.run(self.cluster.ann, purge(&id, &format!("f{chunk}")));
                self.cluster.world.release_all();
            }
            Step::Set { bucket, policy } => self.cluster.set(BUCKETS[bucket], POLICIES[policy]),
            Step::Node { node, state } => {
                let at = self.cluster.world.at(NODES[node]);
                let set = v1::SetNodeState {
                    node_id: at.node_id,
                    incarnation: at.incarnation,
                    state: state.into(),
                };
                let by = if state == NodeState::Draining { self.cluster.world.admin } else { CLUSTER };
                self.cluster.world.run(by, Kind::SetNodeState(set));
                self.cluster.world.recheck_all();
            }
            Step::Work { late } => {
                for command in self.work() {
                    if !late {
                        self.background(command.clone());
                    }
                    self.commands.push(command);
                }
            }
            Step::LateCommand(which) if !self.commands.is_empty() => {
                self.background(self.commands[which % self.commands.len()].clone());
            }
            Step::LateCommand(_) => {}
            Step::Trim { chunk, piece } => {
                let Some(chunk) = self.cluster.world.chunk(self.cluster.ann, chunk) else { return };
                let Some((key, copy)) = chunk.pieces().nth(piece % chunk.pieces().count().max(1)) else {
                    return;
                };
                let change = change(key, self.cluster.world.at(&copy.holder.node_id));
                self.background(trim_copy(change));
            }
            Step::PurgeTrash => {
                self.cluster.world.purge_trash();
            }
            Step::DeliverTickets => {
                for (node, key, position) in &self.tickets {
                    let copy = (node.clone(), *key);
                    if self.disks.get(&copy).is_some_and(|epoch| epoch < position) {
                        self.disks.remove(&copy);
                    }
                }
            }
        }
    }

    fn note_tickets(&mut self) {
        for node in query::nodes(&self.cluster.world.kv).unwrap() {
            for order in
                query::pending_purges(&self.cluster.world.kv, node.row.incarnation_number, None, 999).unwrap()
            {
                let ticket = (node.row.node_id.clone(), order.chunk, order.position);
                if !self.tickets.contains(&ticket) {
                    self.tickets.push(ticket);
                }
            }
        }
    }

    fn check(&self) {
        for chunk in self.chunks().into_iter().flatten().filter(|chunk| chunk.wanted > 0) {
            for (key, copy) in chunk.pieces() {
                assert!(
                    self.disks.contains_key(&(copy.holder.node_id.clone(), key)),
                    "{key} is not on its disk: {chunk:?}"
                );
            }
            assert!(chunk.copies_where(|_, _| true) > 0, "{chunk:?} is lost");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(23), failure_persistence: None, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn random_histories_lose_no_coded_chunk(steps in prop::collection::vec(step(), 40..70)) {
        let mut model = Model::new();
        for step in &steps {
            model.take(step);
            model.note_tickets();
            model.check();
        }
        // With all nodes back, every chunk comes to rest in the form that it wants.
        for node in NODES {
            let at = model.cluster.world.at(node);
            let up = v1::SetNodeState { node_id: at.node_id, incarnation: at.incarnation, state: NodeState::Up.into() };
            let admin = model.cluster.world.admin;
            for by in [admin, CLUSTER] {
                model.cluster.world.run(by, Kind::SetNodeState(up.clone()));
            }
        }
        model.cluster.world.recheck_all();
        for _ in 0..16 {
            model.take(&Step::Work { late: false });
        }
        let counters = model.cluster.world.counters();
        prop_assert_eq!((counters.deficits, counters.recodings), (0, 0), "{:?}", model.chunks());
    }
}
