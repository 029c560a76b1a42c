//! What a crate links in the end, through all crates that it depends on. Manifests do not show that: a feature that one
//! crate turns on can bring in a library of another.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Crates, and libraries that nobody who uses them should have to compile.
const KEPT_OUT: &[(&str, &[&str])] = &[
    // The command line and the tools for certificates are dfsctl's.
    ("dfs-client", &["clap", "rcgen", "indicatif", "comfy-table"]),
    ("dfs-object-store", &["clap", "rcgen", "indicatif", "comfy-table"]),
];

/// The names of all packages that are compiled for this crate alone, without its tests.
fn linked(package: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--offline",
            "--locked",
            "--edges",
            "no-dev",
            "--prefix",
            "none",
            "--package",
            package,
        ])
        // These would turn on what other crates of the workspace need.
        .env_remove("CARGO_UNSTABLE_FEATURE_UNIFICATION")
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .output()
        .expect("cargo runs, because it runs this test");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn libraries_stay_where_they_are_needed() {
    assert!(linked("dfsctl").contains("clap"), "dfsctl has the command line");
    for (package, kept_out) in KEPT_OUT {
        let linked = linked(package);
        assert!(linked.contains("tonic"), "{package} links {linked:?}");
        for name in *kept_out {
            assert!(!linked.contains(*name), "{package} links {name}");
        }
    }
}
