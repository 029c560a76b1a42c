//! Erasure-coded chunks in the state: conversion, direct writes, repair, trash and recovery.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::NodeState;
use dfs_proto::v1::command::Kind;
use dfs_types::{ChunkId, ErasureCode, ErrorCode, NodeId, PrincipalId};

use crate::balance::{BalancePlan, ChunkPage, FillLevels, NodeShare, NodeUsage, plan_round};
use crate::policy::{DEFAULT, complete};
use crate::query::{self, ChunkView};
use crate::repair::{self, Avoid, Limits, LiveNode};
use crate::rows::ChunkKey;
use crate::rows::pages::{Entry, clear_list};
use crate::rules::features::{RELEASE_0_8, RELEASE_0_9, RELEASE_0_10};
use crate::stripes::Form;
use crate::testing::*;
use crate::tolerance::{DiskLabels, Tolerance};

pub(super) const LARGE: u32 = 4 << 20;
pub(super) const LIMITS: Limits = Limits { orders: 64, per_target: 64, per_source: 64 };
const SIX: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];

/// `4+2`, or a number of copies.
pub(super) fn policy(text: &str) -> v1::Policy {
    let asked = match text.parse() {
        Ok(target) => v1::Policy { target, ..Default::default() },
        Err(_) => v1::Policy::coded(text.parse().unwrap()),
    };
    complete(Some(&asked), &DEFAULT).unwrap()
}

pub(super) fn set(bucket: &str, to: &str) -> Kind {
    Kind::SetBucket(v1::SetBucket { name: bucket.into(), policy: Some(policy(to)), ..Default::default() })
}

/// Nodes n1 and on in these domains, and ann with her bucket "photos".
pub(super) struct Cluster {
    pub world: World,
    pub ann: PrincipalId,
}

impl Cluster {
    pub fn new(domains: &str) -> Self {
        let (world, ann, _) =
            World::at_level(RELEASE_0_9).and_nodes(&domains.split(' ').collect::<Vec<_>>(), 3);
        Self { world, ann }
    }

    /// Chunk 1 in a file, first as three replicas and then as 4+2 on the first six nodes.
    fn coded(domains: &str) -> Self {
        let mut cluster = Self::new(domains);
        cluster.put("photos", "f", 1, &SIX[..3]);
        cluster.set("photos", "4+2");
        assert_eq!(cluster.add_stripe(1, "4+2", &SIX), 1);
        cluster
    }

    pub fn set(&mut self, bucket: &str, to: &str) {
        self.world.ok(self.ann, set(bucket, to));
        self.world.convert_all();
    }

    pub fn key(&self, chunk: u8) -> ChunkKey {
        self.world.chunk_key(self.ann, chunk)
    }

    pub fn chunk(&self, chunk: u8) -> ChunkView {
        self.world.chunk(self.ann, chunk).unwrap()
    }

    /// Shard i on node i, with receipts of now. An empty name: nowhere.
    pub fn stripe(&self, chunk: u8, code: &str, nodes: &[&str]) -> v1::NewStripe {
        let code: ErasureCode = code.parse().unwrap();
        let id = |index| ChunkId(*blake3::hash(format!("{chunk} {code} {index}").as_bytes()).as_bytes());
        let stored = (0..).zip(nodes).filter(|(_, node)| !node.is_empty());
        v1::NewStripe {
            shape: Some(v1::StripeShape::new(code, (0..code.shards()).map(id))),
            shard_lengths: vec![u64::from(LARGE) / code.data_shards() as u64; code.shards()],
            stored: stored
                .map(|(index, node)| v1::StoredShard { index, stored: Some(self.world.at(node)) })
                .collect(),
        }
    }

    pub fn offer(&self, chunk: u8, code: &str, nodes: &[&str]) -> Kind {
        let new = v1::ChunkStripe {
            chunk: Some(self.key(chunk).into()),
            stripe: Some(self.stripe(chunk, code, nodes)),
        };
        Kind::AddStripes(v1::AddStripes { stripes: vec![new] })
    }

    pub fn add_stripe(&mut self, chunk: u8, code: &str, nodes: &[&str]) -> u64 {
        let offer = self.offer(chunk, code, nodes);
        self.world.ok(CLUSTER, offer).count
    }

    /// Begins an upload with the bucket's policy, and returns its id and its one page.
    pub fn page(
        &mut self,
        bucket: &str,
        name: &str,
        chunk: u8,
        locations: v1::StoredAtList,
    ) -> (Bytes, Kind) {
        let row = self.world.bucket(bucket);
        let Kind::BeginUpload(c) = begin(&self.world, self.ann, &row.bucket_id, name, 3) else {
            unreachable!()
        };
        let id = self
            .world
            .ok(self.ann, Kind::BeginUpload(v1::BeginUpload { policy: row.policy, ..c }))
            .created_id;
        let Kind::AppendPage(c) = page(&id, 0, &[chunk], &[]) else { unreachable!() };
        let clear = clear_list(&[Entry::raw(chunk_id(chunk), LARGE)]).into();
        (id, Kind::AppendPage(v1::AppendPage { clear, locations: vec![locations], ..c }))
    }

    /// False if the page was refused.
    pub fn write(&mut self, bucket: &str, name: &str, chunk: u8, locations: v1::StoredAtList) -> bool {
        let (id, page) = self.page(bucket, name, chunk, locations);
        if let Some(error) = self.world.run(self.ann, page).error {
            assert_eq!(error.code, ErrorCode::ChunksMissing as u32, "{error:?}");
            return false;
        }
        let Kind::CommitUpload(c) = commit(&id, 1) else { unreachable!() };
        self.world.ok(self.ann, Kind::CommitUpload(v1::CommitUpload { size: LARGE.into(), ..c }));
        true
    }

    pub fn put(&mut self, bucket: &str, name: &str, chunk: u8, nodes: &[&str]) -> bool {
        let stored = nodes.iter().map(|node| self.world.at(node)).collect();
        self.write(bucket, name, chunk, v1::StoredAtList { stored, stripe: None })
    }

    pub fn put_shards(&mut self, bucket: &str, name: &str, chunk: u8, code: &str, nodes: &[&str]) -> bool {
        let stripe = Some(self.stripe(chunk, code, nodes));
        self.write(bucket, name, chunk, v1::StoredAtList { stored: Vec::new(), stripe })
    }

    pub fn add(&mut self, key: ChunkKey, node: &str) {
        let changes = vec![change(key, self.world.at(node))];
        self.world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes }));
    }

    pub fn trim(&mut self, key: ChunkKey, node: &str) -> u64 {
        let change = change(key, self.world.at(node));
        self.world.ok(CLUSTER, trim_copy(change)).count
    }

    pub fn drop_form(&self, key: ChunkKey, form: Form, touched_since: u64) -> Kind {
        let of = |which| Vec::from_iter((form == which).then(|| key.into()));
        Kind::DropForms(v1::DropForms {
            replicas_of: of(Form::Replicas),
            stripe_of: of(Form::Stripe),
            touched_since,
        })
    }

    fn drop_now(&mut self, form: Form, touched_since: u64) -> u64 {
        let command = self.drop_form(self.key(1), form, touched_since);
        self.world.ok(CLUSTER, command).count
    }

    fn states(&mut self, nodes: &[&str], state: NodeState) {
        nodes.iter().for_each(|node| self.world.set_state(node, state));
        self.world.recheck_all();
    }

    pub fn live_nodes(&self) -> Vec<LiveNode> {
        let live = |found: query::NodeView| LiveNode {
            node: NodeId::new(found.row.node_id.as_str()).unwrap(),
            domain: found.row.domain.clone(),
            zone: found.row.zone.clone(),
            readable: found.row.state() != NodeState::Down,
            writable: found.row.state() == NodeState::Up,
            free: 1 << 39,
            capacity: 1 << 40,
            used: 0,
            busy: false,
            reads: 0,
            writes: 0,
            device: 0,
        };
        query::nodes(&self.world.kv).unwrap().into_iter().map(live).collect()
    }

    pub fn repair_plan(&self) -> repair::Plan {
        let deficits = query::deficits_page(&self.world.kv, None, 64).unwrap();
        repair::plan(&deficits, &self.live_nodes(), &Avoid::default(), LIMITS)
    }

    pub fn recode_plan(&self) -> repair::RecodePlan {
        let (kv, nodes) = (&self.world.kv, self.live_nodes());
        let chunks = query::recodings_page(kv, None, 64).unwrap();
        repair::plan_recode(
            &chunks,
            &nodes,
            query::domains_in_cluster(kv).unwrap(),
            &Avoid::default(),
            LIMITS,
        )
    }

    fn shard(&self, index: usize) -> ChunkKey {
        self.chunk(1).own_stripe().unwrap().shards[index].key
    }
}

#[test]
fn a_code_needs_feature_level_9() {
    let (mut world, ann, _) = World::at_level(RELEASE_0_8).and_nodes(&["a"], 3);
    world.fails(ann, set("photos", "2+1"), ErrorCode::FailedPrecondition);
}

#[test]
fn a_request_names_copies_or_a_code() {
    let coded = policy("4+2");
    assert_eq!((coded.target, coded.min_ack, policy("2+1").min_ack), (3, 2, 2));
    let ask = |target, min_ack| {
        complete(Some(&v1::Policy { target, min_ack, ..Default::default() }), &coded).unwrap()
    };
    assert_eq!(ask(0, 3), v1::Policy { min_ack: 3, ..coded });
    assert_eq!(ask(3, 0), DEFAULT);
    for bad in [v1::Policy { target: 2, ..coded }, v1::Policy { parity_shards: 0, ..coded }] {
        assert_eq!(complete(Some(&bad), &DEFAULT).unwrap_err().code, ErrorCode::InvalidArgument);
    }
}

#[test]
fn replicas_go_only_for_a_stripe_that_is_complete_and_spread() {
    let mut cluster = Cluster::new("a a b b c c a");
    cluster.put("photos", "f", 1, &["n1", "n3", "n5"]);
    assert_eq!(cluster.add_stripe(1, "4+2", &SIX), 0, "no reference wants it");
    cluster.set("photos", "4+2");
    assert_eq!(cluster.world.counters().recodings, 1);
    for (code, nodes) in [
        ("4+2", ["n1", "n2", "n3", "n4", "n5", ""]),
        ("4+2", ["n1", "n1", "n3", "n4", "n5", "n6"]),
        ("4+2", ["n1", "n2", "n3", "n4", "n5", "n7"]),
        ("3+3", SIX),
    ] {
        assert_eq!(cluster.add_stripe(1, code, &nodes), 0, "{code} on {nodes:?}");
    }
    assert_eq!(cluster.add_stripe(1, "4+2", &SIX), 1);
    let (chunk, counters) = (cluster.chunk(1), cluster.world.counters());
    assert_eq!((chunk.present, chunk.wanted, chunk.copies.len(), chunk.pieces().count()), (3, 3, 0, 6));
    assert_eq!(
        (counters.chunks, counters.stripes, counters.recodings, counters.pending_purges),
        (1, 1, 0, 3)
    );
    assert_eq!(
        cluster.add_stripe(1, "4+2", &["n7", "n2", "n3", "n4", "n5", "n6"]),
        0,
        "the first stripe wins"
    );
}

#[test]
fn domains_that_are_down_do_not_let_a_whole_stripe_into_the_last_one() {
    let mut cluster = Cluster::new("a a a b");
    cluster.put("photos", "f", 1, &["n1", "n2", "n4"]);
    cluster.set("photos", "2+1");
    cluster.states(&["n4"], NodeState::Down);
    assert!(cluster.recode_plan().splits.is_empty());
    assert_eq!(cluster.add_stripe(1, "2+1", &SIX[..3]), 0);
}

#[test]
fn a_shared_chunk_gets_the_fewest_data_shards_and_the_most_parity() {
    let mut cluster = Cluster::new("a b c d e f");
    cluster.world.ok(cluster.ann, bucket("other", 3, 0));
    cluster.put("photos", "f", 1, &SIX[..3]);
    cluster.put("other", "f", 1, &[]);
    for (photos, other, wanted, code) in
        [("4+2", "1", 3, None), ("4+2", "2+1", 3, Some("2+2")), ("8+3", "4+2", 4, Some("4+3"))]
    {
        cluster.set("photos", photos);
        cluster.set("other", other);
        let chunk = cluster.chunk(1);
        assert_eq!((chunk.wanted, chunk.erasure), (wanted, code.map(|code| code.parse().unwrap())));
    }
}

#[test]
fn a_small_chunk_keeps_replicas() {
    let mut cluster = Cluster::new("a b c");
    let id = cluster.world.bucket("photos").bucket_id;
    cluster.world.file(cluster.ann, &id, "small", &[1], &SIX[..3]);
    cluster.set("photos", "2+1");
    assert_eq!((cluster.chunk(1).wanted, cluster.world.counters().recodings), (2, 0));
}

#[test]
fn a_lost_shard_is_rebuilt_on_a_node_that_has_none() {
    let mut cluster = Cluster::coded("a b c d e f g");
    cluster.states(&["n2"], NodeState::Down);
    assert_eq!((cluster.chunk(1).present, cluster.world.counters().deficits), (2, 1));
    let [order] = &cluster.repair_plan().orders[..] else { panic!("one order") };
    let stripe = order.stripe.as_ref().unwrap();
    assert_eq!((order.chunk, order.owner(), order.target.as_str()), (cluster.shard(1), cluster.key(1), "n7"));
    assert_eq!((order.sources.len(), stripe.make_shard, stripe.shards.len()), (0, Some(1), 5));
    cluster.add(cluster.shard(1), "n7");
    assert_eq!((cluster.chunk(1).present, cluster.world.counters().deficits), (3, 0));

    cluster.states(&["n1", "n3", "n4"], NodeState::Down);
    assert!(query::has_lost_chunks(&cluster.world.kv).unwrap());
    assert!(cluster.repair_plan().orders.is_empty());
}

#[test]
fn a_shard_leaves_a_draining_node_by_a_plain_copy() {
    let mut cluster = Cluster::coded("a b c d e f g");
    cluster.states(&["n3"], NodeState::Draining);
    let shard = cluster.shard(2);
    assert_eq!(cluster.trim(shard, "n3"), 0, "it is the only copy");
    let [order] = &cluster.repair_plan().orders[..] else { panic!("one order") };
    assert_eq!((order.chunk, order.sources[0].as_str(), order.target.as_str()), (shard, "n3", "n7"));
    cluster.add(shard, "n7");
    assert_eq!((cluster.trim(shard, "n3"), cluster.world.counters().deficits), (1, 0));
}

/// A node that has used up its rate is not `readable` for a moment. The stripe passed for lost then, and none of its shards moved.
#[test]
fn a_shard_leaves_a_draining_node_while_the_others_are_throttled() {
    let mut cluster = Cluster::new("a b c d e f g h");
    cluster.set("photos", "2+2");
    assert!(cluster.put_shards("photos", "f", 1, "2+2", &SIX[..4]));
    cluster.states(&SIX[..4], NodeState::Draining);
    let mut nodes = cluster.live_nodes();
    nodes.iter_mut().for_each(|node| node.readable = !SIX[1..4].contains(&node.node.as_str()));
    let deficits = query::deficits_page(&cluster.world.kv, None, 64).unwrap();
    let plan = repair::plan(&deficits, &nodes, &Avoid::default(), LIMITS);
    let [order] = &plan.orders[..] else { panic!("one order: {plan:?}") };
    assert_eq!((order.chunk, order.sources[0].as_str()), (cluster.shard(0), "n1"));
}

/// The stripe passed for readable, so repair tried in vain to rebuild its shards, and the last replica stayed alone.
#[test]
fn a_replica_is_copied_if_its_stripe_needs_a_dead_node_that_drains() {
    let mut cluster = Cluster::coded("a b c d e f g");
    cluster.add(cluster.key(1), "n7");
    cluster.states(&["n1", "n2"], NodeState::Down);
    cluster.states(&["n3"], NodeState::Draining);
    assert_ne!(
        cluster.repair_plan().orders[0].chunk,
        cluster.key(1),
        "while n3 responds, a shard is rebuilt"
    );
    let mut nodes = cluster.live_nodes();
    nodes.iter_mut().filter(|node| node.node.as_str() == "n3").for_each(|node| node.readable = false);
    let deficits = query::deficits_page(&cluster.world.kv, None, 64).unwrap();
    let orders = repair::plan(&deficits, &nodes, &Avoid::default(), LIMITS).orders;
    let copied: Vec<_> = orders.iter().map(|order| (order.chunk, order.sources[0].as_str())).collect();
    assert_eq!(copied, [(cluster.key(1), "n7"); 2]);
}

#[test]
fn a_copy_of_a_shard_goes_only_if_the_stripe_loses_nothing() {
    let mut cluster = Cluster::coded("a a b b c c b");
    let shard = cluster.shard(0);
    for worse in ["n2", "n7"] {
        cluster.add(shard, worse);
        assert_eq!(cluster.trim(shard, "n1"), 0, "with the other copy on {worse}");
        assert_eq!(cluster.trim(shard, worse), 1);
    }
}

#[test]
fn a_stripe_goes_only_for_replicas_that_were_just_confirmed() {
    let mut cluster = Cluster::coded("a a b b c c");
    cluster.set("photos", "3");
    let [order] = &cluster.recode_plan().replicas[..] else { panic!("one order") };
    assert_eq!((order.chunk, order.stripe.as_ref().unwrap().make_shard), (cluster.key(1), None));
    let key = cluster.key(1);
    for node in ["n1", "n2"] {
        cluster.add(key, node);
        assert_eq!(cluster.drop_now(Form::Stripe, 0), 0);
    }
    cluster.add(key, "n3");
    assert_eq!(cluster.recode_plan().drops, [(key, Form::Stripe)]);
    assert_eq!(cluster.drop_now(Form::Replicas, 0), 0, "the references want them");
    let now = cluster.world.position();
    assert_eq!(cluster.drop_now(Form::Stripe, now), 0, "nobody has confirmed the replicas");
    SIX[..3].iter().for_each(|node| cluster.add(key, node));
    let purges = cluster.world.counters().pending_purges;
    assert_eq!(cluster.drop_now(Form::Stripe, now), 1);
    let counters = cluster.world.counters();
    assert_eq!((counters.stripes, counters.recodings, counters.pending_purges - purges), (0, 0, 6));
}

#[test]
fn decoding_stops_at_nine_tenths_of_what_a_node_can_hold() {
    let mut cluster = Cluster::coded("a a b b c c");
    cluster.set("photos", "3");
    let chunks = query::recodings_page(&cluster.world.kv, None, 64).unwrap();
    // Of 1 TiB, 64 GiB are free. The rest is either ours or not.
    for (used, orders) in [(960 << 30, 0), (1 << 30, 1)] {
        let nodes: Vec<LiveNode> =
            cluster.live_nodes().into_iter().map(|node| LiveNode { free: 64 << 30, used, ..node }).collect();
        let plan = repair::plan_recode(&chunks, &nodes, 3, &Avoid::default(), LIMITS);
        assert_eq!(plan.replicas.len(), orders, "{used} bytes are used");
    }
}

#[test]
fn receipts_of_shards_that_were_deleted_since_add_nothing() {
    let mut cluster = Cluster::new("a b c d e f");
    cluster.put("photos", "f", 1, &SIX[..3]);
    cluster.set("photos", "4+2");
    let late = cluster.offer(1, "4+2", &SIX);
    cluster.world.ok(CLUSTER, late.clone());
    cluster.set("photos", "3");
    SIX[..3].iter().for_each(|node| cluster.add(cluster.key(1), node));
    assert_eq!(cluster.drop_now(Form::Stripe, 0), 1);
    cluster.set("photos", "4+2");
    assert_eq!((cluster.world.ok(CLUSTER, late).count, cluster.chunk(1).copies.len()), (0, 3));
}

#[test]
fn three_replicas_wait_for_a_wider_stripe_and_get_no_more() {
    let mut cluster = Cluster::new("a b c d e f");
    cluster.put("photos", "f", 1, &SIX[..3]);
    cluster.set("photos", "2+4");
    assert_eq!((cluster.repair_plan().orders.len(), cluster.recode_plan().splits.len()), (0, 1));
    cluster.states(&["n6"], NodeState::Down);
    assert_eq!((cluster.repair_plan().orders.len(), cluster.recode_plan().splits.len()), (2, 0));
}

#[test]
fn a_page_takes_a_stripe_with_a_spare_shard_that_survives_a_domain() {
    let mut cluster = Cluster::new("a a b b c c");
    cluster.set("photos", "4+2");
    assert!(!cluster.put_shards("photos", "f", 1, "4+2", &["n1", "n2", "n3", "n4", "", ""]));
    assert!(!cluster.put_shards("photos", "f", 1, "4+2", &["n1", "n2", "n3", "n4", "n5", ""]));
    assert!(cluster.put_shards("photos", "f", 1, "4+2", &SIX));
    assert!(cluster.put("photos", "same content", 1, &[]));
    assert_eq!((cluster.chunk(1).present, cluster.world.counters().recodings), (3, 0));

    assert!(cluster.put("photos", "by an older client", 1, &["n1", "n3", "n5"]));
    assert_eq!(cluster.recode_plan().drops, [(cluster.key(1), Form::Replicas)]);
}

#[test]
fn shards_go_into_trash_and_out_of_it_with_their_chunk() {
    let mut cluster = Cluster::coded("a b c d e f");
    let (id, shard) = (cluster.world.bucket("photos").bucket_id, cluster.shard(0));
    let delete = |cluster: &mut Cluster| {
        cluster.world.ok(cluster.ann, purge(&id, "f"));
        cluster.world.release_all();
        assert_eq!(query::chunk(&cluster.world.kv, shard).unwrap().unwrap().wanted, 0);
    };
    delete(&mut cluster);
    assert!(cluster.put("photos", "f", 1, &[]));
    assert_eq!(cluster.trim(shard, "n1"), 0);
    delete(&mut cluster);
    let purges = cluster.world.counters().pending_purges;
    assert_eq!(cluster.world.purge_trash(), 1);
    assert_eq!(query::chunk(&cluster.world.kv, shard).unwrap(), None);
    assert_eq!(cluster.world.counters().pending_purges - purges, 6);
}

#[test]
fn a_recovery_converts_nothing_and_takes_the_shards_of_a_lost_chunk() {
    let mut cluster = Cluster::new("a b c d e f");
    cluster.put("photos", "f", 1, &SIX[..3]);
    cluster.set("photos", "4+2");
    cluster.world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery::default()));
    assert_eq!(cluster.add_stripe(1, "4+2", &SIX), 0);
    let key = cluster.key(1);
    let at =
        |copy: &query::CopyView| v1::StoredAt { epoch: copy.epoch, ..cluster.world.at(&copy.holder.node_id) };
    let changes = cluster.chunk(1).copies.iter().map(|copy| change(key, at(copy))).collect();
    cluster.world.ok(CLUSTER, Kind::StrikeLocations(v1::StrikeLocations { changes }));
    assert_eq!(cluster.add_stripe(1, "2+1", &["n1", "", ""]), 0, "one shard gives nothing back");
    assert_eq!(cluster.add_stripe(1, "2+1", &["n1", "", "n3"]), 1, "whatever code the older state wants");
    assert_eq!((cluster.chunk(1).present, cluster.world.counters().pending_purges), (1, 0));
}

/// After a restore the state lists replicas that have become shards since, and one of them on a dead node that drains. The
/// file could not be read, and the drain could not end.
#[test]
fn a_chunk_that_is_listed_only_on_a_draining_node_takes_its_shards() {
    let mut cluster = Cluster::new("a b c d e f");
    cluster.put("photos", "f", 1, &SIX[..3]);
    cluster.states(&["n1"], NodeState::Draining);
    let found = ["n4", "", "n6"];
    cluster.states(&["n2", "n3"], NodeState::Down);
    assert_eq!(cluster.add_stripe(1, "2+1", &found), 0, "level 9 applies as release 0.9 does");
    let raise = v1::RaiseFeatureLevel { level: RELEASE_0_10 };
    cluster.world.ok(cluster.world.admin, Kind::RaiseFeatureLevel(raise));
    cluster.states(&["n2"], NodeState::Up);
    assert_eq!(cluster.add_stripe(1, "2+1", &found), 0, "a replica counts");
    cluster.states(&["n2"], NodeState::Down);
    assert_eq!(cluster.add_stripe(1, "2+1", &["n4", "", ""]), 0, "one shard gives nothing back");
    assert_eq!(cluster.add_stripe(1, "2+1", &found), 1);
    let chunk = cluster.chunk(1);
    assert_eq!((chunk.present, chunk.copies.len(), cluster.world.counters().pending_purges), (1, 3, 0));

    cluster.states(&["n4"], NodeState::Draining);
    cluster.world.node("n7", "g");
    assert_eq!(cluster.add_stripe(1, "3+1", &["n5", "n6", "n7", ""]), 1, "the listed stripe needs n4");
    assert_eq!((cluster.chunk(1).present, cluster.world.counters().pending_purges), (1, 0));
}

/// All shards of a stripe were copied to the same new domain in one batch, and trimmed there again, in every pass.
#[test]
fn a_stripe_in_one_domain_spreads_although_its_shards_are_planned_together() {
    let mut cluster = Cluster::coded("a a a a a a");
    for (node, domain) in [("n7", "b"), ("n8", "b"), ("n9", "c"), ("n10", "c")] {
        cluster.world.node(node, domain);
    }
    let mut copies = 0;
    for _ in 0..6 {
        let crowded: Vec<_> =
            cluster.chunk(1).shard_views().filter(|shard| repair::crowded(shard, 3)).collect();
        let plan = repair::plan_domain_balance(&crowded, &cluster.live_nodes(), &Avoid::default(), LIMITS);
        copies += plan.orders.len();
        for order in &plan.orders {
            cluster.add(order.chunk, order.target.as_str());
        }
        for order in &plan.orders {
            let shard = query::chunk(&cluster.world.kv, order.chunk).unwrap().unwrap();
            if let Some(surplus) = repair::surplus_copy(&shard, &FillLevels::default()) {
                cluster.trim(order.chunk, &surplus.holder.node_id);
            }
        }
    }
    assert!(!cluster.chunk(1).shard_views().any(|shard| repair::crowded(&shard, 3)));
    assert_eq!(copies, 4, "two shards for each new domain");
}

#[test]
fn a_stripe_spreads_into_domains_that_join_later() {
    let mut cluster = Cluster::coded("a a a a a a");
    for (node, domain) in [("n7", "b"), ("n8", "b"), ("n9", "b"), ("n10", "c"), ("n11", "c")] {
        cluster.world.node(node, domain);
    }
    let shard = |cluster: &Cluster, index| cluster.chunk(1).shard_views().nth(index).unwrap();
    for index in 0..6 {
        let crowded = Vec::from_iter(Some(shard(&cluster, index)).filter(|shard| repair::crowded(shard, 3)));
        let plan = repair::plan_domain_balance(&crowded, &cluster.live_nodes(), &Avoid::default(), LIMITS);
        let Some(order) = plan.orders.first() else { continue };
        cluster.add(order.chunk, order.target.as_str());
        let surplus = repair::surplus_copy(&shard(&cluster, index), &FillLevels::default())
            .unwrap()
            .holder
            .node_id
            .clone();
        assert_eq!((cluster.trim(order.chunk, &surplus), surplus), (1, format!("n{}", index + 1)));
    }
    let chunk = cluster.chunk(1);
    assert_eq!((chunk.present, chunk.own_stripe().unwrap().domains_where(|_, _| true)), (3, 2));
}

#[test]
fn the_status_counts_the_failures_that_a_stripe_survives() {
    let cluster = Cluster::coded("a a b b c c");
    let labels = |node: query::NodeView| {
        let domain = node.row.domain;
        let (device, machine) = (node.row.node_id, domain.clone());
        (node.row.incarnation_number, DiskLabels { device, machine, domain, zone: String::new() })
    };
    let disks = query::nodes(&cluster.world.kv).unwrap().into_iter().map(labels).collect();
    let least = query::tolerance_page(&cluster.world.kv, &disks, None).unwrap().least;
    assert_eq!(least, Some(Tolerance { nodes: 2, disks: 2, machines: 1, zones: 0 }));
}

#[test]
fn a_pass_meets_the_shards_of_a_stripe_with_their_chunk() {
    let cluster = Cluster::coded("a a b b c c");
    let (kv, key) = (&cluster.world.kv, cluster.key(1));
    let mut met = query::range_page(kv, &(key..=key), 9, None).unwrap().chunks;
    met.retain(|chunk| chunk.key != key);
    assert_eq!(met.len(), 6);
    for shard in met {
        let own = query::chunk(kv, shard.key).unwrap().unwrap();
        assert_eq!((own.wanted, own.present, own.copies), (shard.wanted, shard.present, shard.copies));
        assert!(query::range_page(kv, &(shard.key..=shard.key), 9, None).unwrap().chunks.is_empty());
    }
}

#[test]
fn rebalancing_moves_a_shard_only_where_its_stripe_loses_nothing() {
    for (domain, moves) in [("a", true), ("b", false), ("d", true)] {
        let cluster = Cluster::coded(&format!("a a b b c c {domain}"));
        let share = |node: &LiveNode| {
            let (stored, share) = if node.node.as_str() == "n1" {
                (1 << 30, 0)
            } else {
                (0, u64::from(node.node.as_str() == "n7") << 30)
            };
            let (node, domain) = (node.node.to_string(), node.domain.clone());
            NodeShare {
                usage: NodeUsage { node, domain, capacity: 1 << 40, stored, ..Default::default() },
                share,
            }
        };
        let live = cluster.live_nodes();
        let plan = BalancePlan { nodes: live.iter().map(share).collect(), unplaced: 0 };
        let chunks = cluster.chunk(1).shard_views().take(1).collect();
        let round = plan_round(&plan, &live, &[ChunkPage { node: "n1".into(), chunks, is_last: true }]);
        assert_eq!(round.moves.len(), usize::from(moves), "to a new node in {domain}");
    }
}
