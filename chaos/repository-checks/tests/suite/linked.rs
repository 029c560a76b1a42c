//! What a crate links in the end, through all crates that it depends on. Manifests do not show that: a feature that one
//! crate turns on can bring in a library of another.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

/// Crates, and libraries that nobody who uses them should have to compile.
const KEPT_OUT: &[(&str, &[&str])] = &[
    // The command line and the tools for certificates are dfsctl's.
    ("dfs-client", &["clap", "rcgen", "indicatif", "comfy-table"]),
    ("dfs-object-store", &["clap", "rcgen", "indicatif", "comfy-table"]),
];

/// All packages that are compiled for this crate alone, without its tests, and their features.
fn linked(package: &str) -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--offline",
            "--locked",
            "--edges",
            "no-dev",
            "--prefix",
            "none",
            "--format",
            "{p}|{f}|",
            "--package",
            package,
        ])
        // These would turn on what other crates of the workspace need.
        .env_remove("CARGO_UNSTABLE_FEATURE_UNIFICATION")
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .output()
        .expect("cargo runs, because it runs this test");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let mut linked: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for line in text.lines() {
        let name = line.split(' ').next().expect("a line begins with its package");
        let features = line.rsplit('|').nth(1).expect("the format has the features").split(',');
        linked.entry(name.to_owned()).or_default().extend(features.map(str::to_owned));
    }
    linked
}

#[test]
fn libraries_stay_where_they_are_needed() {
    assert!(linked("dfsctl").contains_key("clap"), "dfsctl has the command line");
    for (package, kept_out) in KEPT_OUT {
        let linked = linked(package);
        assert!(linked.contains_key("tonic"), "{package} links {linked:?}");
        for name in *kept_out {
            assert!(!linked.contains_key(*name), "{package} links {name}");
        }
    }
}

/// A simulation runs all of it in memory.
#[test]
fn the_replica_manager_links_no_server_and_no_database() {
    const OF_THE_SERVER: [&str; 6] =
        ["metadata-server", "metadata-raft", "tonic", "hyper", "openraft", "rocksdb"];
    let (server, manager) = (linked("metadata-server"), linked("replica-manager"));
    for name in OF_THE_SERVER {
        assert!(server.contains_key(name), "the metadata server has no {name}: correct this list");
        assert!(!manager.contains_key(name), "replica-manager links {name}: pass it in through the seam");
    }
}

#[test]
fn the_sdk_builds_no_listener_and_no_exporter() {
    const FOR_SERVERS: [&str; 3] = ["axum", "opentelemetry-otlp", "opentelemetry_sdk"];
    let gateway = linked("gateway");
    assert!(FOR_SERVERS.iter().all(|name| gateway.contains_key(*name)), "{gateway:?}");
    assert!(gateway["transport"].contains("server"));
    for package in ["dfs-client", "dfs-object-store"] {
        let linked = linked(package);
        for name in FOR_SERVERS {
            assert!(!linked.contains_key(name), "{package} links {name}");
        }
        assert!(!linked["transport"].contains("server"), "{package} links the listener");
        // Without it tonic reports every HTTP/2 error as `Unknown`. Other tests have the workspace's features, and miss that.
        assert!(
            linked["tonic"].contains("server"),
            "{package} cannot tell a refused stream from other errors"
        );
    }
}

/// Otherwise `make test` compiles again what `make run` has compiled.
#[test]
fn one_package_asks_for_all_features_of_the_workspace() {
    let packages = |selection: &str| -> BTreeSet<String> {
        let output = Command::new(env!("CARGO"))
            .args(["tree", "--offline", "--locked", "--prefix", "none", "--format", "{p} {f}", selection])
            .args(["--color", "never"])
            .output()
            .expect("cargo runs, because it runs this test");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().map(|line| line.trim_end_matches("(*)").trim().to_owned()).collect()
    };
    let (all, asked) = (packages("--workspace"), packages("--package=feature-unification"));
    let is_library =
        |line: &&String| !matches!(line.split(' ').next(), Some("" | "dfsctl" | "repository-checks"));
    let missing: Vec<_> = all.difference(&asked).filter(is_library).collect();
    assert!(missing.is_empty(), "chaos/feature-unification/Cargo.toml does not lead to {missing:#?}");
}
