//! The domain balance of a stripe in a cluster with zones: plan, copy and trim, until nothing is planned.

use dfs_types::ErasureCode;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::erasure_tests::{Cluster, LIMITS};
use crate::balance::FillLevels;
use crate::query::{self, ChunkView};
use crate::repair::{self, Avoid};
use crate::spread::{Spread, lacks_zones};
use crate::stripes::{failures_to_lose, fits};

/// A cluster with these nodes, each given as `zone/domain`. The shards of chunk 1 are on the first of them.
fn cluster(code: ErasureCode, labels: &[impl AsRef<str>]) -> Cluster {
    let names: Vec<String> = (1..=labels.len()).map(|number| format!("n{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // A cluster of one domain accepts every stripe.
    let mut cluster = Cluster::new(&vec!["one"; labels.len()].join(" "));
    cluster.put("photos", "f", 1, &names[..3]);
    cluster.set("photos", &code.to_string());
    assert_eq!(cluster.add_stripe(1, &code.to_string(), &names[..code.shards()]), 1);
    for (name, label) in names.iter().zip(labels) {
        let (zone, domain) = label.as_ref().split_once('/').unwrap();
        cluster.world.node_in_zone(name, domain, zone);
    }
    cluster
}

/// How many domains, and how many zones, may fail.
fn survives(cluster: &Cluster) -> (u32, u32) {
    let chunk = cluster.chunk(1);
    let stripe = chunk.own_stripe().unwrap();
    let zones = stripe.shards.iter().map(|shard| shard.copies.iter().map(|copy| &copy.holder.zone).collect());
    (stripe.domains_where(|_, _| true) - 1, failures_to_lose(stripe.code.data_shards(), zones) - 1)
}

/// Returns the number of moves. No move may cost a failure, and the balance must end.
fn balance(cluster: &mut Cluster) -> usize {
    let widest = Spread::widest(&query::node_rows(&cluster.world.kv).unwrap());
    let is_crowded =
        |shard: &ChunkView| repair::crowded(shard, widest.domains()) || lacks_zones(shard, &widest);
    for moves in 0..20 {
        let before = survives(cluster);
        let crowded: Vec<_> = cluster.chunk(1).shard_views().filter(is_crowded).collect();
        let plan = repair::plan_domain_balance(&crowded, &cluster.live_nodes(), &Avoid::default(), LIMITS);
        let Some(order) = plan.orders.first() else { return moves };
        cluster.add(order.chunk, order.target.as_str());
        let shard = query::chunk(&cluster.world.kv, order.chunk).unwrap().unwrap();
        let surplus = &repair::surplus_copy(&shard, &FillLevels::default()).unwrap().holder.node_id;
        assert_ne!(surplus, order.target.as_str());
        assert_eq!(cluster.trim(order.chunk, surplus), 1);
        let after = survives(cluster);
        assert!(after.0 >= before.0 && after.1 >= before.1, "from {before:?} to {after:?}");
    }
    panic!("the shards move for ever");
}

#[test]
fn a_stripe_that_survives_no_domain_spreads_although_its_zones_become_uneven() {
    let mut cluster = cluster("3+1".parse().unwrap(), &["a/1", "a/1", "b/2", "b/3", "b/4"]);
    assert_eq!(survives(&cluster), (0, 0));
    assert_eq!((balance(&mut cluster), survives(&cluster)), (1, (1, 0)));
}

#[test]
fn a_stripe_does_not_give_up_a_zone_for_a_domain() {
    let mut cluster = cluster("2+2".parse().unwrap(), &["a/1", "a/1", "b/2", "b/3", "b/4"]);
    assert_eq!((balance(&mut cluster), survives(&cluster)), (0, (1, 1)));
}

#[test]
fn a_domain_that_lies_in_several_zones_costs_its_stripe_no_zone() {
    for (code, labels, expected) in [
        ("2+1", &["a/1", "b/1", "c/1", "b/2"][..], (1, (0, 1))),
        ("2+1", &["a/1", "b/1", "c/2", "c/3"], (0, (0, 1))),
        ("2+2", &["a/1", "a/1", "b/1", "b/1", "b/2", "a/2"], (2, (1, 1))),
    ] {
        let mut cluster = cluster(code.parse().unwrap(), labels);
        assert_eq!((balance(&mut cluster), survives(&cluster)), expected, "{labels:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(23), failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_stripe_comes_to_survive_a_domain_wherever_its_code_fits(
        code in prop::sample::select(vec!["2+1", "3+1", "4+1", "2+2", "4+2", "5+2"]),
        // The first zone has one domain, so that it fills unevenly.
        labels in prop::collection::vec(prop::sample::select(vec!["a/1", "a/1", "a/1", "b/2", "b/3", "b/4", "b/5", "c/6", "c/7"]), 7..11),
    ) {
        let code: ErasureCode = code.parse().unwrap();
        let mut cluster = cluster(code, &labels);
        balance(&mut cluster);
        prop_assert_eq!(survives(&cluster).0 > 0, fits(code, labels.iter().copied(), 2));
    }

    #[test]
    fn the_balance_ends_also_if_domains_lie_in_several_zones(
        code in prop::sample::select(vec!["2+1", "3+1", "2+2", "4+2"]),
        labels in prop::collection::vec("[abc]/[123]", 7..10),
    ) {
        balance(&mut cluster(code.parse().unwrap(), &labels));
    }
}
