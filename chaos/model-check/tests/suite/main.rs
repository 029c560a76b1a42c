//! The model check at its small bounds.

use model_check::{Bounds, CONFIGURATIONS, Configuration, REMOVALS, explore, fingerprints};

#[test]
fn no_interleaving_loses_data() {
    for configuration in CONFIGURATIONS {
        let found = explore(configuration, configuration.small, None, &mut |_| {});
        if let Some(trace) = found.counterexample {
            panic!("{}:\n{trace}", configuration.name);
        }
        assert_eq!(found.unreached, [], "{} does not reach what it is for", configuration.name);
    }
}

#[test]
fn data_is_lost_without_each_guard() {
    for removal in REMOVALS {
        let (configuration, guard) = (Configuration::named(removal.configuration).unwrap(), removal.guard);
        let trace = explore(configuration, removal.bounds, Some(guard), &mut |_| {}).counterexample;
        println!("Without {guard:?}:\n{}", trace.as_deref().unwrap_or("no counterexample"));
        assert_eq!(trace.is_none(), guard.is_redundant(), "{guard:?}");
        // So the same histories are safe with the guard.
        let Bounds { operations, jobs } = configuration.small;
        assert!(removal.bounds.operations <= operations && removal.bounds.jobs <= jobs, "{guard:?}");
    }
}

#[test]
fn merging_states_hides_none() {
    for (name, operations) in
        [("gc-dedup", 3), ("orphans", 4), ("trim-repair", 2), ("rebalance", 2), ("policy-change", 3)]
    {
        let (configuration, bounds) = (Configuration::named(name).unwrap(), Bounds { operations, jobs: 2 });
        let (exact, merged) = fingerprints(configuration, bounds);
        assert!(exact > merged, "{name} merges nothing");
        assert_eq!(explore(configuration, bounds, None, &mut |_| {}).states, merged, "{name}");
    }
}
