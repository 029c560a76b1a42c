//! Clusters in which each node sends a heartbeat every second, and probes as it is told.

use super::*;

/// How long a probe takes at 1 Mbit/s, and without a fault.
const SLOW: u64 = 1_050;
const FAST: u64 = 3;

struct Fleet {
    health: NodeHealth,
    count: usize,
    now: MonotonicMillis,
    changes: usize,
}

fn id(number: usize) -> NodeId {
    NodeId::new(format!("n{number}")).unwrap()
}

fn sum(node: usize, kind: TransferKind, millis: u64) -> ObservedTransfers {
    let node = Some(NodeAddress { node_id: id(node).to_string(), address: node.to_string() });
    ObservedTransfers { node, kind: kind.into(), transfers: 1, bytes: 1 << 17, millis }
}

impl Fleet {
    /// After a minute without faults.
    fn new(count: usize) -> Self {
        let mut fleet = Self { health: NodeHealth::default(), count, now: 1_000_000, changes: 0 };
        fleet.run(60, |_, _, _| FAST);
        fleet
    }

    /// `probe` says how long one node takes to probe another at a time.
    fn run(&mut self, seconds: u64, probe: impl Fn(usize, usize, MonotonicMillis) -> u64) {
        for _ in 0..seconds {
            self.now += 1_000;
            for from in 0..self.count {
                self.health.heard(&id(from), &from.to_string(), true, self.now);
                self.changes += self.health.evaluate(self.now).len();
                if let Some(peer) = self.health.next_probe(&id(from), self.now) {
                    let to: usize = peer.address.parse().unwrap();
                    assert_ne!(from, to);
                    self.report(from, &[sum(to, TransferKind::Probe, probe(from, to, self.now))]);
                }
            }
        }
    }

    fn report(&mut self, from: usize, report: &[ObservedTransfers]) {
        self.health.observed(&Observer::Node(id(from)), report, self.now);
    }

    /// Every node puts to every other, and node 0 takes so long.
    fn puts(&mut self, millis: u64) {
        let put = |to| sum(to, TransferKind::Put, if to == 0 { millis } else { FAST });
        let report: Vec<_> = (0..self.count).map(put).collect();
        (0..self.count).for_each(|from| self.report(from, &report));
        self.run(1, |_, _, _| FAST);
    }

    fn degraded(&self) -> Vec<NodeId> {
        self.health.degraded().iter().cloned().collect()
    }
}

#[test]
fn a_node_that_reports_a_stall_is_degraded_while_it_lasts_however_fast_its_probes_are() {
    let mut fleet = Fleet::new(3);
    for (is_stalled, score, degraded) in [(true, 0, vec![id(1)]), (false, 100, vec![])] {
        fleet.health.set_stalled(&id(1), is_stalled);
        for seconds in [1, 100] {
            fleet.run(seconds, |_, _, _| FAST);
            assert_eq!((fleet.health.score(&id(1)), &fleet.degraded()), (Some(score), &degraded));
        }
    }
    assert_eq!(fleet.changes, 2);
}

#[test]
fn a_slow_node_alone_is_degraded_within_a_minute_and_comes_back() {
    for (count, phase) in [(3, 0), (4, 1), (5, 0), (5, 7), (5, 13), (6, 2), (12, 3), (100, 4)] {
        let mut fleet = Fleet::new(count);
        fleet.run(phase, |_, _, _| FAST);
        assert_eq!(fleet.health.score(&id(1)), Some(100));
        // It sees all others as slow too.
        let slow = |from: usize, to: usize, _: u64| if from == 1 || to == 1 { SLOW } else { FAST };
        fleet.run(55, slow);
        assert_eq!(fleet.degraded(), [id(1)], "{count} nodes");
        fleet.run(600, slow);
        assert_eq!((fleet.changes, fleet.health.score(&id(1))), (1, Some(10)), "{count} nodes");
        fleet.run(50, |_, _, _| FAST);
        assert_eq!((fleet.changes, fleet.degraded().len()), (2, 0), "{count} nodes");
    }
}

#[test]
fn one_liar_condemns_nobody_and_hides_nobody() {
    for count in 3..8 {
        let mut fleet = Fleet::new(count);
        fleet.run(300, |from, to, _| if (from, to) == (0, 1) { u64::MAX } else { FAST });
        fleet.run(300, |from, _, _| if from == 0 { u64::MAX } else { FAST });
        assert_eq!(fleet.changes, 0, "{count} nodes");
    }
    let mut fleet = Fleet::new(5);
    fleet.run(60, |from, to, _| if to == 1 && from != 0 { SLOW } else { FAST });
    assert_eq!(fleet.degraded(), [id(1)]);
}

#[test]
fn load_on_all_nodes_degrades_none() {
    for count in [3, 5, 9] {
        let mut fleet = Fleet::new(count);
        for least in [SLOW, FAST, 300] {
            // Up to three times as long, as it happens.
            fleet.run(600, |from, to, now| {
                least + (now / 1_000 * 7_907 + from as u64 * 613 + to as u64 * 281) % (2 * least)
            });
        }
        assert_eq!(fleet.changes, 0, "{count} nodes");
    }
}

#[test]
fn one_hiccup_that_all_have_seen_degrades_no_node() {
    let mut fleet = Fleet::new(5);
    fleet.puts(4_000);
    fleet.run(120, |_, _, _| FAST);
    assert_eq!(fleet.changes, 0);
}

#[test]
fn a_slow_disk_is_found_by_puts_and_held_longer_after_each_relapse() {
    let (mut fleet, mut holds) = (Fleet::new(5), Vec::new());
    for _ in 0..6 {
        (0..20).for_each(|_| fleet.puts(4_000));
        assert_eq!(fleet.degraded(), [id(0)]);
        let hold_ms = fleet.health.nodes[&id(0)].hold_ms;
        holds.push(hold_ms / 1_000);
        fleet.run(hold_ms.max(WINDOW_MS) / 1_000 + 5, |_, _, _| FAST);
        assert!(fleet.degraded().is_empty());
    }
    assert_eq!(holds, [30, 60, 120, 240, 480, 480]);
}

#[test]
fn transfers_to_another_address_do_not_count() {
    let mut fleet = Fleet::new(5);
    let mut report = [sum(0, TransferKind::Put, 4_000), sum(1, TransferKind::Put, FAST)];
    report[0].node.as_mut().unwrap().address = "proxy:1".into();
    for _ in 0..60 {
        (2..5).for_each(|from| fleet.report(from, &report));
        fleet.run(1, |_, _, _| FAST);
    }
    assert_eq!(fleet.changes, 0);
}

#[test]
fn what_was_observed_of_a_silent_node_is_forgotten() {
    let mut fleet = Fleet::new(5);
    fleet.count = 4;
    for _ in 0..30 {
        let report = [sum(4, TransferKind::Get, 6_000), sum(0, TransferKind::Get, FAST)];
        (1..4).for_each(|from| fleet.report(from, &report));
        fleet.run(1, |_, _, _| FAST);
    }
    fleet.count = 5;
    fleet.run(30, |_, _, _| FAST);
    assert_eq!((fleet.changes, fleet.health.score(&id(4))), (0, Some(100)));
}

#[test]
fn a_node_of_release_0_9_neither_probes_nor_is_probed() {
    let (mut health, mut probed) = (NodeHealth::default(), BTreeSet::new());
    for now in (1..60).map(|second| second * 1_000) {
        for from in 0..4 {
            health.heard(&id(from), &from.to_string(), from != 0, now);
            health.evaluate(now);
            if let Some(peer) = health.next_probe(&id(from), now) {
                assert_ne!(from, 0);
                probed.insert(peer.node_id);
            }
        }
    }
    assert_eq!(Vec::from_iter(probed), ["n1", "n2", "n3"]);
}
