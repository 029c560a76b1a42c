//! The planner over a real state. `World` checks after each command that no deficit is outdated, unless one of the
//! chunk's nodes has an open recheck.

use dfs_types::{ErrorCode, PrincipalId};
use proptest::prelude::*;

use super::*;
use crate::rows::deficits::LOST;
use crate::rules::features::RELEASE_0_8;
use crate::testing::{CLUSTER, World, change, commit, register};

const SMALL: RecheckLimits = RecheckLimits { page: 6, batch: 4, backlog: 8 };
const DELAY_MS: u64 = 3_000;

/// A leader over five nodes in five domains.
struct TestLeader {
    world: World,
    ann: PrincipalId,
    bucket: Bytes,
    planner: RecheckPlanner,
    now: MonotonicMillis,
}

impl TestLeader {
    fn at_level(level: u32) -> Self {
        let (world, ann, bucket) = World::at_level(level).and_nodes(&["a", "b", "c", "d", "e"], 3);
        Self { world, ann, bucket, planner: RecheckPlanner::with_limits(DELAY_MS, SMALL), now: 0 }
    }

    fn new() -> Self {
        Self::at_level(RELEASE_0_9)
    }

    /// Chunks that want as many copies as there are nodes here.
    fn store(&mut self, chunks: std::ops::Range<u8>, nodes: &[&str]) {
        let (key, chunks) = (format!("{chunks:?}"), chunks.collect::<Vec<u8>>());
        let id = self.world.upload_at(self.ann, &self.bucket, &key, &chunks, nodes, nodes.len() as u32, true);
        self.world.ok(self.ann, commit(&id, chunks.len()));
    }

    fn step(&mut self) -> RecheckStep {
        self.planner.step(&self.world.kv, self.now).unwrap()
    }

    /// Runs until the planner waits. No time passes.
    fn run(&mut self) {
        for _ in 0..1000 {
            match self.step() {
                RecheckStep::Propose(kind) => self.planner.applied(self.world.ok(CLUSTER, *kind).position),
                RecheckStep::Scanned => {}
                RecheckStep::Throttled | RecheckStep::Idle => return,
            }
        }
        panic!("the planner never waits");
    }

    fn next_command(&mut self) -> Kind {
        (0..1000)
            .find_map(|_| match self.step() {
                RecheckStep::Propose(kind) => Some(*kind),
                _ => None,
            })
            .expect("a command")
    }

    fn pass(&mut self, millis: u64) {
        self.world.tick(millis);
        self.now += millis;
        self.run();
    }

    fn set_state(&mut self, node: &str, state: NodeState) {
        self.world.set_state(node, state);
        self.run();
    }

    /// The listed deficits, as priority and chunk.
    fn listed(&self) -> Vec<(u8, u8)> {
        let page = query::deficits_page(&self.world.kv, None, 999).unwrap();
        page.iter().map(|deficit| (deficit.priority, deficit.chunk.key.chunk.0[0])).collect()
    }

    fn repair(&mut self, chunk: u8, node: &str) {
        let changes = vec![change(self.world.chunk_key(self.ann, chunk), self.world.at(node))];
        self.world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes }));
    }

    fn is_over(&self) -> bool {
        query::nodes_to_recheck(&self.world.kv).unwrap().is_empty()
    }
}

/// The commands, without ticks, that it takes for n1 to be down for so many seconds and to return.
fn outage(level: u32, chunks: u8, nodes: &[&str], seconds: u64) -> u64 {
    let mut leader = TestLeader::at_level(level);
    leader.store(0..chunks, nodes);
    let before = leader.world.log_index;
    leader.set_state("n1", NodeState::Suspect);
    leader.set_state("n1", NodeState::Down);
    (0..seconds).for_each(|_| leader.pass(1000));
    leader.world.ok(CLUSTER, register("n1", "a", 1));
    leader.run();
    assert!(leader.is_over() && leader.listed().is_empty());
    leader.world.log_index - before - seconds
}

/// Every chunk of a silent node was written to the list of deficits, and taken off again when the node returned.
#[test]
fn a_restart_costs_four_commands_at_any_size() {
    let restart = |level, chunks| outage(level, chunks, &["n1", "n2", "n3"], 2);
    assert_eq!([restart(RELEASE_0_9, 20), restart(RELEASE_0_9, 200)], [4, 4]);
    assert_eq!([restart(RELEASE_0_8, 20), restart(RELEASE_0_8, 200)], [15, 105], "members of 0.8 need this");
}

#[test]
fn a_longer_outage_or_one_with_last_copies_costs_the_same_at_any_size() {
    for (nodes, seconds) in [(&["n1", "n2", "n3"][..], 6), (&["n1", "n2"], 2), (&["n1"], 2)] {
        let [small, large] = [100, 250].map(|chunks| outage(RELEASE_0_9, chunks, nodes, seconds));
        assert!(small == large && small > 4, "{small} and {large} commands for {nodes:?}");
    }
}

#[test]
fn a_rolling_restart_lists_nothing() {
    let mut leader = TestLeader::new();
    leader.store(0..40, &["n1", "n2", "n3"]);
    leader.set_state("n1", NodeState::Down);
    leader.world.set_state("n1", NodeState::Up);
    leader.set_state("n2", NodeState::Down);
    assert_eq!(leader.listed(), []);
    assert_eq!(query::nodes_to_recheck(&leader.world.kv).unwrap()[0].node_id, "n2");
}

#[test]
fn last_copies_and_lost_chunks_are_listed_at_once_and_others_after_the_delay() {
    let mut leader = TestLeader::new();
    leader.store(0..50, &["n1", "n2", "n3"]);
    leader.store(50..52, &["n1", "n2"]);
    leader.store(52..53, &["n1"]);
    leader.store(53..54, &["n1", "n4", "n5"]);
    leader.set_state("n1", NodeState::Down);
    assert_eq!(leader.listed(), [(1, 50), (1, 51), (LOST, 52)]);
    leader.pass(DELAY_MS - 1);
    assert_eq!(leader.listed().len(), 3);
    leader.pass(1);
    assert_eq!(leader.listed().iter().filter(|(priority, _)| *priority == 2).count(), SMALL.backlog);
    // A second node fails while the scan of the first waits for repair, far before this chunk.
    leader.set_state("n5", NodeState::Down);
    assert_eq!(leader.listed()[..3], [(1, 50), (1, 51), (1, 53)]);
}

#[test]
fn a_lost_disk_is_listed_at_the_pace_of_repair_with_the_last_copies_first() {
    let mut leader = TestLeader::new();
    leader.store(0..30, &["n1", "n2", "n3"]);
    leader.store(30..60, &["n1", "n2"]);
    leader.set_state("n1", NodeState::Down);
    leader.world.tick(DELAY_MS);
    let mut priorities = Vec::new();
    while let Some((priority, chunk)) = leader.listed().first().copied() {
        assert!(leader.listed().len() <= 2 * (SMALL.backlog + SMALL.batch));
        priorities.push(priority);
        leader.repair(chunk, "n4");
        leader.pass(THROTTLE_MS);
    }
    assert_eq!(priorities, [[1; 30], [2; 30]].concat());
    assert!(leader.is_over());
}

#[test]
fn chunks_that_cannot_be_repaired_hide_no_others() {
    let mut leader = TestLeader::new();
    leader.store(0..40, &["n1"]);
    leader.store(40..80, &["n1", "n2", "n3"]);
    leader.set_state("n1", NodeState::Down);
    (0..30).for_each(|_| leader.pass(1000));
    assert_eq!((leader.listed().len(), leader.is_over()), (80, true));
}

#[test]
fn status_and_gauges_count_chunks_that_are_not_listed() {
    let mut leader = TestLeader::new();
    leader.store(0..40, &["n1", "n2", "n3"]);
    leader.store(40..42, &["n1", "n2"]);
    leader.store(42..99, &["n3", "n4", "n5"]);
    let totals = |leader: &TestLeader, limit| query::deficit_totals(&leader.world.kv, limit).unwrap();
    let count = |present, wanted, chunks| v1::CopiesCount { present, wanted, chunks };
    leader.world.set_state("n1", NodeState::Down);
    // Before the leader has read anything, during the delay, and with a part listed.
    for millis in [1, DELAY_MS, 1000] {
        let by_copies = vec![count(1, 2, 2), count(2, 3, 40)];
        assert_eq!(totals(&leader, 99), query::DeficitTotals { chunks: 42, by_copies, partial: false });
        let estimate = totals(&leader, 5);
        assert!(estimate.partial && (42..=44).contains(&estimate.chunks), "{estimate:?}");
        let classes = query::deficit_classes(&leader.world.kv, 99).unwrap();
        assert_eq!((classes.last_copy, classes.under_target, classes.lost), (2, 40, 0));
        leader.pass(millis);
    }
    leader.repair(0, "n4");
    assert_eq!(totals(&leader, 99).chunks, 41);
    // A chunk counts once, however many of its nodes are down.
    leader.world.set_state("n2", NodeState::Down);
    assert_eq!(totals(&leader, 99).chunks, 42);
}

/// Such a command says that all other chunks are right, which nobody has checked.
#[test]
fn a_command_from_before_a_change_of_state_or_after_a_lost_one_does_nothing() {
    let mut leader = TestLeader::new();
    leader.store(0..6, &["n1", "n2"]);
    leader.world.set_state("n1", NodeState::Down);
    leader.world.set_state("n1", NodeState::Up);
    let done = leader.next_command();
    leader.world.set_state("n1", NodeState::Down);
    leader.world.ok(CLUSTER, done.clone());
    assert!(!leader.is_over());
    leader.world.fails(leader.world.admin, done, ErrorCode::PermissionDenied);

    // The planner is told that its first batch was applied, and it had no effect.
    leader.next_command();
    leader.planner.applied(leader.world.position() + 1);
    leader.run();
    leader.pass(1000);
    assert_eq!((leader.listed().len(), leader.is_over()), (6, true));
}

#[test]
fn a_new_leader_goes_on_behind_the_cursor() {
    let mut leader = TestLeader::new();
    leader.store(0..40, &["n1", "n2"]);
    leader.set_state("n1", NodeState::Down);
    let row = query::nodes_to_recheck(&leader.world.kv).unwrap().remove(0);
    assert_eq!(row.recheck_count, SMALL.backlog as u64);
    leader.planner = RecheckPlanner::with_limits(DELAY_MS, SMALL);
    (0..10).for_each(|_| leader.pass(1000));
    assert_eq!((leader.listed().len(), leader.is_over()), (40, true));
}

#[test]
fn forms() {
    let valid = v1::SettleChunks {
        node_id: "n1".into(),
        incarnation: vec![1; 16].into(),
        done: true,
        ..Default::default()
    };
    let check = |c: v1::SettleChunks| {
        let (principal_id, kind) = (CLUSTER.to_vec().into(), Some(Kind::SettleChunks(c)));
        crate::validate(&v1::Command { principal_id, kind, ..Default::default() }).is_ok()
    };
    let key = v1::ChunkKey { realm_id: vec![1; 16].into(), chunk_id: vec![1; 32].into() };
    assert!(check(v1::SettleChunks { chunks: vec![key.clone(); LIMITS.batch], ..valid.clone() }));
    assert!(!check(v1::SettleChunks { chunks: vec![key; LIMITS.batch + 1], ..valid.clone() }));
    assert!(!check(v1::SettleChunks { settled_to: Some(Default::default()), ..valid.clone() }));
    assert!(!check(v1::SettleChunks { done: false, ..valid.clone() }));
    assert!(check(valid));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: proptest::test_runner::RngSeed::Fixed(23),
        ..ProptestConfig::default()
    })]

    /// Nodes flap and drain, copies are made, commands come late or never, and leaders change.
    #[test]
    fn no_deficit_is_missed_in_random_histories(events in prop::collection::vec((0..9u8, 0..30u8), 20..70)) {
        let mut leader = TestLeader::new();
        leader.store(0..12, &["n1", "n2", "n3"]);
        leader.store(12..24, &["n2", "n3", "n4"]);
        leader.store(24..30, &["n1", "n4"]);
        let mut late = Vec::new();
        for (event, n) in events {
            let node = format!("n{}", n % 4 + 1);
            match event {
                0 => leader.world.set_state(&node, NodeState::Down),
                1 => leader.world.set_state(&node, if n < 25 { NodeState::Up } else { NodeState::Draining }),
                2 => leader.repair(n, "n5"),
                3 => leader.pass(1000),
                4 if n < 8 => leader.planner = RecheckPlanner::with_limits(DELAY_MS, SMALL),
                4 => late.drain(..).for_each(|kind| drop(leader.world.ok(CLUSTER, kind))),
                _ => match leader.step() {
                    RecheckStep::Propose(kind) if n < 10 => late.push(*kind),
                    RecheckStep::Propose(kind) => leader.planner.applied(leader.world.ok(CLUSTER, *kind).position),
                    _ => {}
                },
            }
            let chunks = (0..30).filter_map(|n| leader.world.chunk(leader.ann, n));
            let lacking = chunks.filter(|chunk| chunk.present < chunk.wanted).count() as u64;
            let drains = query::nodes(&leader.world.kv).unwrap().iter().any(|node| node.row.state() == NodeState::Draining);
            prop_assert!(drains || query::deficit_totals(&leader.world.kv, 999).unwrap().chunks >= lacking);
        }
        for _ in 0..40 {
            if !leader.is_over() {
                leader.pass(1000);
            }
        }
        prop_assert!(leader.is_over());
    }
}
