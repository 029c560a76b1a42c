//! Holds the crates to their layers: a crate depends only downward, never sideways, and the crates that
//! decide have nothing in them that waits, listens or touches a disk. A new edge is a decision: it is
//! made here first, and docs/decisions.md says why.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Crate, layer, and the crates of ours it may name in its manifest (tests included).
const EDGES: &[(&str, u32, &[&str])] = &[
    ("dfs-types", 1, &[]),
    // Between 1 and 2: parts may use its messages.
    ("dfs-proto", 1, &["dfs-types"]),
    ("atomic-file", 1, &[]),
    // ipfs-format: to read which files a published folder names.
    ("metadata-core", 2, &["dfs-types", "dfs-proto", "ipfs-format"]),
    ("chunk-format", 2, &["dfs-types"]),
    ("s3-protocol", 2, &["dfs-types", "dfs-proto"]),
    ("cluster-health", 2, &["dfs-types", "dfs-proto"]),
    ("admin-json", 3, &["dfs-types", "dfs-proto", "cluster-health"]),
    // The formats of others: it needs nothing of ours.
    ("ipfs-format", 1, &[]),
    ("admission", 1, &["dfs-types"]),
    ("http-client", 1, &["dfs-types"]),
    ("transport", 2, &["dfs-types", "admission", "http-client"]),
    // Below what sends traces: servers by server-kit, clients by themselves.
    ("traces", 1, &["dfs-types"]),
    ("background-work", 1, &["dfs-types"]),
    ("server-kit", 2, &["dfs-types", "admission", "background-work", "traces"]),
    // Only tests use it.
    ("test-requests", 2, &["dfs-types", "dfs-proto"]),
    (
        "metadata-raft",
        3,
        &["atomic-file", "dfs-types", "dfs-proto", "metadata-core", "transport", "server-kit", "traces"],
    ),
    (
        "replica-manager",
        3,
        &["dfs-types", "dfs-proto", "metadata-core", "chunk-format", "background-work", "cluster-health"],
    ),
    (
        "metadata-server-service",
        4,
        &[
            "admin-json",
            "admission",
            "chunk-format",
            "cluster-health",
            "dfs-proto",
            "dfs-types",
            "http-client",
            "metadata-core",
            "metadata-raft",
            "replica-manager",
            "s3-protocol",
            "server-kit",
            "traces",
            "transport",
        ],
    ),
    (
        "metadata-server-rest",
        5,
        &[
            "admin-json",
            "admission",
            "chunk-format",
            "cluster-health",
            "dfs-proto",
            "dfs-types",
            "metadata-core",
            "metadata-server-service",
            "s3-protocol",
            "server-kit",
            "transport",
        ],
    ),
    (
        "metadata-server",
        6,
        &[
            "admin-json",
            "chunk-format",
            "dfs-proto",
            "dfs-types",
            "metadata-core",
            "metadata-raft",
            "cluster-health",
            "metadata-server-rest",
            "metadata-server-service",
            "replica-manager",
            "s3-protocol",
            "server-kit",
            "test-requests",
            "transport",
        ],
    ),
    (
        "chunk-server",
        3,
        &["atomic-file", "dfs-types", "dfs-proto", "chunk-format", "admission", "transport", "server-kit"],
    ),
    (
        "dfs-client",
        3,
        &["atomic-file", "dfs-types", "dfs-proto", "chunk-format", "admission", "transport", "traces"],
    ),
    // Only tests use it, those of the SDK too: see `FOR_TESTS`.
    ("fake-cluster", 4, &["dfs-types", "dfs-proto", "chunk-format", "transport", "dfs-client"]),
    // dfs-proto and transport: to call a bridge to IPFS.
    ("ipfs-content", 4, &["dfs-types", "dfs-proto", "ipfs-format", "admission", "transport", "dfs-client"]),
    // Programs over the SDK, as a user's would be.
    // dfs-proto: a gateway reads the errors of a bridge to IPFS.
    (
        "gateway",
        5,
        &[
            "dfs-types",
            "dfs-proto",
            "chunk-format",
            "ipfs-format",
            "s3-protocol",
            "admission",
            "transport",
            "server-kit",
            "dfs-client",
            "ipfs-content",
        ],
    ),
    (
        "ipfs-bridge",
        5,
        &[
            "dfs-types",
            "dfs-proto",
            "admission",
            "transport",
            "server-kit",
            "dfs-client",
            "ipfs-format",
            "ipfs-content",
        ],
    ),
    // The engines behind the long commands of dfsctl, and what they share with it.
    ("tool-kit", 4, &["dfs-types", "transport", "dfs-client"]),
    ("dfs-mount", 5, &["atomic-file", "dfs-types", "dfs-client"]),
    ("dfs-sync", 5, &["atomic-file", "dfs-types", "dfs-client", "tool-kit"]),
    (
        "dfs-transfer",
        5,
        &[
            "http-client",
            "atomic-file",
            "dfs-types",
            "dfs-proto",
            "chunk-format",
            "s3-protocol",
            "dfs-client",
            "tool-kit",
        ],
    ),
    (
        "dfsctl-kit",
        6,
        &[
            "admin-json",
            "atomic-file",
            "dfs-client",
            "dfs-transfer",
            "dfs-types",
            "http-client",
            "tool-kit",
            "transport",
        ],
    ),
    (
        "dfsctl-setup",
        7,
        &[
            "admin-json",
            "atomic-file",
            "chunk-format",
            "cluster-health",
            "dfs-client",
            "dfs-proto",
            "dfs-transfer",
            "dfs-types",
            "dfsctl-kit",
            "server-kit",
            "tool-kit",
            "transport",
        ],
    ),
    (
        "dfsctl-kubernetes",
        8,
        &[
            "atomic-file",
            "chunk-format",
            "cluster-health",
            "dfs-client",
            "dfs-mount",
            "dfs-transfer",
            "dfs-types",
            "dfsctl-kit",
            "dfsctl-setup",
            "http-client",
            "server-kit",
            "tool-kit",
            "transport",
        ],
    ),
    (
        "dfsctl",
        9,
        &[
            "dfsctl-kit",
            "dfsctl-setup",
            "dfsctl-kubernetes",
            "http-client",
            "tool-kit",
            "dfs-mount",
            "dfs-sync",
            "dfs-transfer",
            "cluster-health",
            "admin-json",
            "atomic-file",
            "dfs-types",
            "dfs-proto",
            "chunk-format",
            "ipfs-format",
            // For the files with lifecycle and CORS rules.
            "s3-protocol",
            // For the metrics and health of `mirror --follow`.
            "server-kit",
            "transport",
            "traces",
            "dfs-client",
            "ipfs-content",
        ],
    ),
    ("dfs-object-store", 4, &["dfs-types", "dfs-client"]),
    // It reads the repository and links none of our crates.
    ("model-check", 3, &["dfs-types", "dfs-proto", "metadata-core"]),
    (
        "simulation",
        4,
        &[
            "dfs-types",
            "dfs-proto",
            "background-work",
            "chunk-format",
            "cluster-health",
            "metadata-core",
            "model-check",
            "replica-manager",
        ],
    ),
    ("repository-checks", 1, &[]),
    // The crates of the metadata server: to read a stopped server's own state.
    (
        "chaos",
        7,
        &[
            "dfs-types",
            "dfs-proto",
            "chunk-format",
            "metadata-core",
            "metadata-raft",
            "metadata-server-service",
            // To call servers in ways that the SDK does not.
            "transport",
            "s3-protocol",
            "dfs-client",
            "dfs-object-store",
            "test-requests",
            // To publish what is not true, and to ask for single blocks.
            "ipfs-format",
            "ipfs-content",
        ],
    ),
];

/// Any crate may use this one in its tests, and none in its programs.
const FOR_TESTS: &str = "fake-cluster";

/// Crates that decide: pure and synchronous.
const PURE: &[&str] =
    &["dfs-types", "metadata-core", "chunk-format", "s3-protocol", "ipfs-format", "cluster-health"];

/// What a pure crate must not name in its manifest.
const IMPURE_CRATES: &[&str] = &[
    "tokio",
    "tokio-util",
    "tokio-stream",
    "futures",
    "async-trait",
    "async-stream",
    "rocksdb",
    "openraft",
    "tonic",
    "axum",
    "hyper",
    "rustls",
    "rustix",
    "libc",
    "tracing-subscriber",
    "metrics",
];

/// What the sources of a pure crate must not name, outside tests.
const IMPURE_PATHS: &[&str] = &[
    "tokio::",
    "std::fs",
    "std::net",
    "std::thread",
    "std::process",
    "std::env",
    "SystemTime",
    "Instant",
    "async fn",
    ".await",
];

/// The one file of a pure crate that may name clocks.
const DOORS: &str = "crates/types/src/doors.rs";

/// Names that gather whatever has no better place.
const VAGUE: &[&str] = &["common", "util", "utils", "helpers", "misc", "shared"];

struct Manifest {
    folder: PathBuf,
    name: String,
    dependencies: BTreeSet<String>,
    build_or_test: BTreeSet<String>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the workspace is there")
}

fn manifests() -> Vec<Manifest> {
    let root = root();
    let workspace: toml::Table = read(&root.join("Cargo.toml"));
    let members = workspace["workspace"]["members"].as_array().expect("the workspace lists its members");
    members
        .iter()
        // It has no code.
        .filter(|member| member.as_str() != Some("chaos/feature-unification"))
        .map(|member| {
            let folder = root.join(member.as_str().expect("a member is a path"));
            let table: toml::Table = read(&folder.join("Cargo.toml"));
            Manifest {
                name: table["package"]["name"].as_str().expect("a package has a name").to_owned(),
                dependencies: names(&table, &["dependencies"]),
                build_or_test: names(&table, &["dev-dependencies", "build-dependencies"]),
                folder,
            }
        })
        .collect()
}

fn read(path: &Path) -> toml::Table {
    let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Dependencies by the name of their package, those of targets included.
fn names(manifest: &toml::Table, kinds: &[&str]) -> BTreeSet<String> {
    let targets = manifest.get("target").and_then(toml::Value::as_table);
    let per_target = targets.into_iter().flat_map(|all| all.values().filter_map(toml::Value::as_table));
    let mut found = BTreeSet::new();
    for table in std::iter::once(manifest).chain(per_target) {
        for kind in kinds {
            for (name, what) in table.get(*kind).and_then(toml::Value::as_table).into_iter().flatten() {
                let package = what.get("package").and_then(toml::Value::as_str).unwrap_or(name);
                found.insert(package.to_owned());
            }
        }
    }
    found
}

fn allowed() -> BTreeMap<&'static str, (u32, &'static [&'static str])> {
    EDGES.iter().map(|(name, layer, edges)| (*name, (*layer, *edges))).collect()
}

#[test]
fn every_edge_between_our_crates_is_in_the_table() {
    let allowed = allowed();
    let mut wrong = Vec::new();
    for manifest in manifests() {
        let Some((_, edges)) = allowed.get(manifest.name.as_str()) else {
            wrong.push(format!("{} is in no layer: give it a row", manifest.name));
            continue;
        };
        for name in manifest.dependencies.union(&manifest.build_or_test) {
            // A crate that names itself turns on features of its own for its tests.
            let is_other = *name != manifest.name;
            let is_allowed = edges.contains(&name.as_str())
                || (name == FOR_TESTS && !manifest.dependencies.contains(name));
            if is_other && allowed.contains_key(name.as_str()) && !is_allowed {
                wrong.push(format!("{} must not depend on {name}", manifest.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_table_itself_only_goes_downward() {
    let allowed = allowed();
    for (name, (layer, edges)) in &allowed {
        for edge in *edges {
            let (below, _) =
                allowed.get(edge).unwrap_or_else(|| panic!("{name} names no crate of ours: {edge}"));
            let same_layer = *edge == "dfs-types"
                && ["dfs-proto", "admission", "http-client", "background-work", "traces"].contains(name);
            assert!(below < layer || same_layer, "{name} -> {edge} goes sideways or up");
        }
    }
    let members: BTreeSet<String> = manifests().into_iter().map(|manifest| manifest.name).collect();
    for name in allowed.keys() {
        assert!(members.contains(*name), "{name} has a row, but is not a member");
    }
}

#[test]
fn crates_that_decide_are_pure() {
    let mut wrong = Vec::new();
    for manifest in manifests().iter().filter(|manifest| PURE.contains(&manifest.name.as_str())) {
        for name in IMPURE_CRATES.iter().filter(|name| manifest.dependencies.contains(**name)) {
            wrong.push(format!("{} depends on {name}", manifest.name));
        }
        for (file, line, text) in lines_outside_tests(&manifest.folder.join("src")) {
            if file.ends_with(DOORS) {
                continue;
            }
            for path in IMPURE_PATHS.iter().filter(|path| text.contains(**path)) {
                wrong.push(format!("{}:{line} names {path}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The same seed must give the same history.
#[test]
fn the_replica_manager_has_no_source_of_nondeterminism() {
    const BANNED: [(&str, &str); 11] = [
        ("HashMap", "BTreeMap"),
        ("HashSet", "BTreeSet"),
        ("select!", "a timeout"),
        ("std::time::Instant", "tokio::time::Instant"),
        ("Duration, Instant", "tokio::time::Instant"),
        ("SystemTime", "the seam's clock"),
        ("SystemClock", "the seam's clock"),
        ("OsEntropy", "the seam's entropy"),
        ("thread::", "ReplicaManager::scan"),
        ("spawn_blocking", "ReplicaManager::scan"),
        ("fs::", "the seam"),
    ];
    let lines = lines_outside_tests(&root().join("metadata-server/replica-manager/src"));
    assert!(lines.len() > 1000, "only {} lines were found", lines.len());
    let mut wrong = Vec::new();
    for (file, line, text) in lines {
        for (name, instead) in BANNED {
            let is_the_scan = name == "spawn_blocking" && file.ends_with("src/manager.rs");
            if text.contains(name) && !is_the_scan {
                wrong.push(format!("{}:{line} names {name}: use {instead}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// A scenario that used another one's functions could not be read or changed alone.
#[test]
fn scenarios_call_helpers_and_never_each_other() {
    let folder = root().join("chaos/src");
    let mut wrong = Vec::new();
    for (file, line, text) in lines_outside_tests(&folder) {
        let name = file.strip_prefix(&folder).expect("below the folder").display().to_string();
        // These know the list of scenarios.
        if ["lib.rs", "main.rs", "suite.rs", "scenarios/mod.rs"].contains(&name.as_str()) {
            continue;
        }
        let calls_another = name.starts_with("scenarios/") && reaches_another_scenario(&text);
        if calls_another || text.contains("scenarios::") {
            wrong.push(format!("chaos/src/{name}:{line}: {}", text.trim()));
        }
    }
    assert!(wrong.is_empty(), "put what several scenarios need beside their folder: {wrong:#?}");
}

/// Whether a line of a scenario takes more from its folder than what `scenarios/mod.rs` has for all of them.
fn reaches_another_scenario(line: &str) -> bool {
    const FOR_ALL: &[&str] = &["Context", "Scenario", "amount", "rounds"];
    if !line.contains("super::") {
        return false;
    }
    let names = line.trim().strip_prefix("use super::").and_then(|rest| rest.strip_suffix(';'));
    let Some(names) = names else { return true };
    names.trim_matches(['{', '}']).split(", ").any(|name| !FOR_ALL.contains(&name))
}

/// The check looked only at the beginning of an import, so one scenario got another one by naming it last.
#[test]
fn a_scenario_is_found_at_any_place_of_an_import() {
    for line in
        ["use super::{Context, Scenario, s3};", "use super::*;", "use super::{", "super::s3::python()"]
    {
        assert!(reaches_another_scenario(line), "{line}");
    }
    for line in ["use super::{Context, Scenario, amount};", "use super::rounds;", "use crate::content;"] {
        assert!(!reaches_another_scenario(line), "{line}");
    }
}

/// What is linked into a crate that decides counts, not only what its own manifest names. metadata-core once had tonic
/// and tokio through the generated clients of dfs-proto.
#[test]
fn crates_that_decide_link_nothing_impure() {
    let mut wrong = Vec::new();
    for name in PURE {
        let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
            .args([
                "tree",
                "--package",
                name,
                "--edges",
                "normal",
                "--prefix",
                "none",
                "--offline",
                "--locked",
            ])
            // A build of the whole workspace can use one set of features for all crates.
            .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
            .current_dir(root())
            .output()
            .expect("cargo can be run");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let linked: BTreeSet<&str> = text.lines().filter_map(|line| line.split(' ').next()).collect();
        assert!(linked.contains(name), "this is not the tree of {name}: {text}");
        // The kernel's random numbers come through libc, and crates/types/src/doors.rs is the only way to them.
        let impure = IMPURE_CRATES.iter().filter(|impure| **impure != "libc" && linked.contains(**impure));
        wrong.extend(impure.map(|impure| format!("{name} links {impure}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_crate_or_module_is_called_vaguely() {
    for manifest in manifests() {
        assert!(!VAGUE.contains(&manifest.name.as_str()), "{} says nothing", manifest.name);
        for file in sources(&manifest.folder.join("src")) {
            let stem = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
            assert!(!VAGUE.contains(&stem), "{} says nothing", file.display());
        }
    }
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let entries = std::fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    for entry in entries {
        let path = entry.expect("a folder of sources can be listed").path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Lines of code before a file's test module, without comments; files of tests have none.
fn lines_outside_tests(folder: &Path) -> Vec<(PathBuf, usize, String)> {
    let mut lines = Vec::new();
    for file in sources(folder) {
        let is_test = file.components().any(|part| part.as_os_str() == "tests")
            || file.file_stem().is_some_and(|stem| stem == "tests");
        if is_test {
            continue;
        }
        let text = std::fs::read_to_string(&file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        let code = text.lines().enumerate().take_while(|(_, line)| line.trim() != "#[cfg(test)]");
        for (number, line) in code.filter(|(_, line)| !line.trim_start().starts_with("//")) {
            lines.push((file.clone(), number + 1, line.to_owned()));
        }
    }
    lines
}
