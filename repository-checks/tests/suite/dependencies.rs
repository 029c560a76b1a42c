//! The crates of others that we build with: none has a known weakness, all come from one place, and their licences let
//! everybody pass the programs on. The tests read Cargo.lock and what cargo has already downloaded, so they need no network.

use std::path::{Path, PathBuf};
use std::process::Command;

const REGISTRY: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// The first version of each crate without the weaknesses that are known of it, as rustsec.org lists them. When a new one is
/// published, raise the number here and run `cargo update`.
const LEAST: &[(&str, [u64; 3])] = &[
    ("anyhow", [1, 0, 103]),
    ("aws-lc-sys", [0, 39, 0]),
    ("bytes", [1, 11, 1]),
    ("chrono", [0, 4, 20]),
    ("crossbeam-epoch", [0, 9, 20]),
    ("crossbeam-utils", [0, 8, 7]),
    ("h2", [0, 4, 16]),
    ("hashbrown", [0, 15, 1]),
    ("idna", [1, 0, 0]),
    ("lz4-sys", [1, 9, 4]),
    ("mio", [0, 8, 11]),
    ("object_store", [0, 10, 2]),
    ("regex", [1, 5, 5]),
    ("ring", [0, 17, 12]),
    ("rocksdb", [0, 19, 0]),
    ("rustls", [0, 23, 18]),
    ("rustls-webpki", [0, 103, 13]),
    ("slab", [0, 4, 11]),
    ("smallvec", [1, 6, 1]),
    ("time", [0, 3, 47]),
    ("tokio", [1, 44, 2]),
    ("tonic", [0, 12, 3]),
    ("tracing-subscriber", [0, 3, 20]),
    // Their weaknesses are known from elsewhere.
    ("jsonwebtoken", [10, 3, 0]),
    ("openraft", [0, 9, 25]),
];

/// Crates that must not come in, and what does their work here.
const KEPT_OUT: &[(&str, &str)] = &[
    ("native-tls", "rustls"),
    ("openssl", "rustls and aws-lc-rs"),
    ("openssl-sys", "rustls and aws-lc-rs"),
    ("serde_yaml", "serde-saphyr"),
];

/// Programs with parts under these licences can be passed on under ours. Each has been read by somebody.
const LICENCES: &[&str] =
    &["Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "ISC", "MIT", "Unicode-3.0", "Zlib"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().expect("the workspace is there")
}

struct Package {
    name: String,
    version: String,
    /// None: it is a crate of ours.
    source: Option<String>,
}

fn locked() -> Vec<Package> {
    packages_in(&std::fs::read_to_string(root().join("Cargo.lock")).expect("Cargo.lock is there"))
}

fn packages_in(text: &str) -> Vec<Package> {
    let lock: toml::Table = text.parse().expect("cargo writes TOML");
    let packages = lock["package"].as_array().expect("Cargo.lock lists packages").iter();
    let field = |package: &toml::Value, name: &str| Some(package.get(name)?.as_str()?.to_owned());
    packages
        .map(|package| Package {
            name: field(package, "name").expect("a package has a name"),
            version: field(package, "version").expect("a package has a version"),
            source: field(package, "source"),
        })
        .collect()
}

/// `1.2.3-rc.1+text` -> 1, 2, 3
fn numbers(version: &str) -> Vec<u64> {
    let plain = version.split(['-', '+']).next().unwrap_or_default();
    plain.split('.').map(|part| part.parse().expect("a version is numbers")).collect()
}

/// Names each package that is older than it may be.
fn weak(packages: &[Package]) -> Vec<String> {
    let fault = |Package { name, version, .. }: &Package| {
        let (_, least) = LEAST.iter().find(|(known, _)| *known == name.as_str())?;
        (numbers(version) < least.to_vec()).then(|| format!("{name} {version} is older than {least:?}"))
    };
    packages.iter().filter_map(fault).collect()
}

/// Names each package that comes from elsewhere, or must not come in.
fn unwanted(packages: &[Package]) -> Vec<String> {
    let mut faults = Vec::new();
    for Package { name, source, .. } in packages {
        if let Some(source) = source.as_deref().filter(|source| *source != REGISTRY) {
            faults.push(format!("{name} comes from elsewhere: {source}"));
        }
        if let Some((_, instead)) = KEPT_OUT.iter().find(|(kept_out, _)| *kept_out == name.as_str()) {
            faults.push(format!(
                "{name} came in: {instead} does its work here. `cargo tree --invert {name}` says who wants it"
            ));
        }
    }
    faults
}

#[test]
fn no_version_has_a_known_weakness() {
    let locked = locked();
    for (name, _) in LEAST {
        let is_used = locked.iter().any(|package| package.name == *name);
        assert!(is_used, "nothing uses {name} any more: remove its line here");
    }
    assert_eq!(weak(&locked), Vec::<String>::new());
    assert!(numbers("0.9.9") < numbers("0.10.0-rc.1+x") && numbers("1.0.0") > numbers("0.99.99"));
}

#[test]
fn sources_and_names_are_those_that_we_chose() {
    let locked = locked();
    assert_eq!(unwanted(&locked), Vec::<String>::new());
    let foreign = locked.iter().filter(|package| package.source.is_some()).count();
    assert!(foreign > 100, "only {foreign} crates were found");
}

/// The parts of a licence expression between these words, except for words inside of parentheses.
fn parts<'a>(expression: &'a str, word: &str) -> Vec<&'a str> {
    let (mut parts, mut depth, mut begin) = (Vec::new(), 0, 0);
    for (at, letter) in expression.char_indices() {
        match letter {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ if depth == 0 && expression[at..].starts_with(word) => {
                parts.push(&expression[begin..at]);
                begin = at + word.len();
            }
            _ => {}
        }
    }
    parts.push(&expression[begin..]);
    parts
}

/// Whether one of the ways to take the licence is allowed.
fn is_allowed(expression: &str) -> bool {
    let expression = expression.trim();
    // Old manifests write a slash for OR.
    for word in [" OR ", "/"] {
        let ways = parts(expression, word);
        if ways.len() > 1 {
            return ways.into_iter().any(is_allowed);
        }
    }
    let all = parts(expression, " AND ");
    if all.len() > 1 {
        return all.into_iter().all(is_allowed);
    }
    match expression.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        Some(inner) => is_allowed(inner),
        None => LICENCES.contains(&expression),
    }
}

/// Names each package whose licence is not allowed. `tree` has lines `LICENCE|PACKAGE`.
fn wrongly_licensed(tree: &str) -> Vec<String> {
    let all = tree.lines().filter_map(|line| line.split_once('|'));
    let wrong = all.filter(|(licence, _)| !is_allowed(licence));
    wrong.map(|(licence, package)| format!("{package} has the licence {licence:?}")).collect()
}

#[test]
fn licences_let_us_pass_the_programs_on() {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "--workspace", "--edges", "normal,build"])
        .args(["--prefix", "none", "--format", "{l}|{p}"])
        .current_dir(root())
        .output()
        .expect("cargo runs, because it runs this test");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(wrongly_licensed(&text), Vec::<String>::new());
    let count = text.lines().filter(|line| line.contains('|')).count();
    assert!(count > 100, "only {count} crates were found");
}

/// The checks only ever saw our own crates, which are good. So nothing showed that they refuse a bad one.
#[test]
fn bad_dependencies_are_refused() {
    let faults = |name: &str, version: &str, source: &str, licence: &str| {
        let lock = format!("[[package]]\nname = {name:?}\nversion = {version:?}\nsource = {source:?}\n");
        let packages = packages_in(&lock);
        let tree = format!("{licence}|{name} v{version}\n");
        [weak(&packages), unwanted(&packages), wrongly_licensed(&tree)].concat()
    };
    assert_eq!(faults("h2", "9.0.0", REGISTRY, "MIT"), Vec::<String>::new());
    for (name, version, source, licence, why) in [
        ("h2", "0.4.3", REGISTRY, "MIT", "is older than"),
        ("jsonwebtoken", "9.3.1", REGISTRY, "MIT", "is older than"),
        ("h2", "9.0.0", "git+https://evil.example/h2#0123abc", "MIT", "comes from elsewhere"),
        ("h2", "9.0.0", "sparse+https://evil.example/index/", "MIT", "comes from elsewhere"),
        ("openssl", "9.0.0", REGISTRY, "MIT", "came in"),
        ("h2", "9.0.0", REGISTRY, "LicenseRef-Unknown", "has the licence"),
        ("h2", "9.0.0", REGISTRY, "", "has the licence"),
    ] {
        let found = faults(name, version, source, licence);
        assert!(found.len() == 1 && found[0].contains(why), "{name} {version} {source} {licence}: {found:?}");
    }
}

#[test]
fn licence_expressions_are_understood() {
    for good in ["MIT", "GPL-3.0 OR MIT", "MIT/Apache-2.0", "ISC AND (GPL-3.0 OR ISC)", "Apache-2.0 / MIT"] {
        assert!(is_allowed(good), "{good}");
    }
    for bad in ["", "GPL-3.0", "MIT AND GPL-3.0", "ISC AND (GPL-3.0 OR SSPL-1.0)", "(GPL-3.0)"] {
        assert!(!is_allowed(bad), "{bad}");
    }
}
