//! Chooses the scenarios for a commit: the mandatory ones, and those that cover a file which changed in the 24 hours of
//! history before it (`coverage.rs`). Only the history counts, never the clock, so a commit always gets the same scenarios.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use chaos::SCENARIOS;

use crate::coverage::{COVERAGE, MANDATORY, is_inert};

/// Commits land in batches. This covers a batch without knowing where it began.
const WINDOW_SECONDS: i64 = 24 * 3600;

/// The names of the scenarios for the commit that `checkout` is at. Without history, these are all.
pub fn for_commit(checkout: &Path) -> BTreeSet<&'static str> {
    match recent_changes(checkout) {
        Some(paths) => for_paths(checkout, &paths),
        None => matching(&["*"]),
    }
}

pub fn mandatory() -> BTreeSet<&'static str> {
    matching(MANDATORY)
}

fn for_paths(checkout: &Path, paths: &BTreeSet<String>) -> BTreeSet<&'static str> {
    let mut names = mandatory();
    names.extend(paths.iter().flat_map(|path| covering(checkout, path)));
    names
}

fn covering(checkout: &Path, path: &str) -> BTreeSet<&'static str> {
    if path.starts_with("chaos/src/scenarios/") {
        let source = std::fs::read_to_string(checkout.join(path)).unwrap_or_default();
        let mut defined = matching(&["*"]);
        defined.retain(|name| source.contains(&format!("name: \"{name}\",")));
        if !defined.is_empty() {
            return defined;
        }
    }
    let is_inert = is_inert(path);
    // A crate's row does not cover its tests and documents.
    let covers = |prefix: &&str| path.starts_with(prefix) && !(is_inert && prefix.ends_with('/'));
    let rows = COVERAGE.iter().filter(|row| row.paths.iter().any(covers));
    let patterns: Vec<&str> = rows.flat_map(|row| row.scenarios.concat()).collect();
    matching(if patterns.is_empty() && !is_inert { &["*"] } else { &patterns })
}

fn matching(patterns: &[&str]) -> BTreeSet<&'static str> {
    let matches = |name: &str, pattern: &str| {
        pattern.strip_suffix('*').map_or(name == pattern, |stem| name.starts_with(stem))
    };
    let names = SCENARIOS.iter().map(|scenario| scenario.name);
    names.filter(|name| patterns.iter().any(|pattern| matches(name, pattern))).collect()
}

/// The paths that changed within the window. `None` if the history does not reach back that far, as in a shallow clone.
fn recent_changes(checkout: &Path) -> Option<BTreeSet<String>> {
    // `--since` stops at the first older commit, and the dates in a history need not be in order.
    let log = git(checkout, &["log", "--format=%ct %H %P"])?;
    let mut head_time = None;
    let mut show = vec!["show", "--format=", "--name-only", "--no-renames", "-m", "-z"];
    for line in log.lines() {
        let mut fields = line.split_whitespace();
        let (time, commit) = (fields.next()?.parse::<i64>().ok()?, fields.next()?);
        if time >= *head_time.get_or_insert(time) - WINDOW_SECONDS {
            let _parent = fields.next()?;
            show.push(commit);
        }
    }
    Some(git(checkout, &show)?.split('\0').filter(|path| !path.is_empty()).map(str::to_owned).collect())
}

fn git(checkout: &Path, arguments: &[&str]) -> Option<String> {
    // Sources that are unpacked inside another repository must not get its history.
    let output =
        Command::new("git").arg("--git-dir").arg(checkout.join(".git")).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use chaos::UPGRADES;

    use super::*;

    const HOUR: i64 = 3600;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
    }

    fn beyond_mandatory(path: &str) -> BTreeSet<&'static str> {
        &for_paths(root(), &BTreeSet::from([path.to_owned()])) - &mandatory()
    }

    fn commit(checkout: &Path, path: &str, hour: i64) {
        let file = checkout.join(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, hour.to_string()).unwrap();
        let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
        for arguments in [&["init", "-q"][..], &["add", "."], &["commit", "-qm", "Change a file"]] {
            let mut git = Command::new("git");
            git.current_dir(checkout).args(identity).args(arguments).env("GIT_CONFIG_GLOBAL", "/dev/null");
            git.env("GIT_COMMITTER_DATE", format!("{} +0000", 1_000_000_000 + hour * HOUR));
            assert!(git.status().unwrap().success());
        }
    }

    #[test]
    fn the_tables_name_every_scenario_and_only_what_exists() {
        let mut patterns = [MANDATORY, UPGRADES].concat();
        for row in COVERAGE {
            patterns.extend(row.scenarios.concat());
            for prefix in row.paths {
                let (folder, stem) = prefix.rsplit_once('/').unwrap_or(("", prefix));
                let mut entries = std::fs::read_dir(root().join(folder)).expect(prefix);
                assert!(
                    entries.any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with(stem)),
                    "{prefix}"
                );
            }
        }
        for pattern in &patterns {
            assert!(!matching(&[pattern]).is_empty(), "no scenario is named {pattern}");
        }
        assert_eq!(&matching(&["*"]) - &matching(&patterns), BTreeSet::new(), "add these to coverage.rs");
    }

    #[test]
    fn a_path_selects_what_covers_it() {
        assert!(beyond_mandatory("crates/metadata-raft/src/proposer.rs").contains("growth"));
        let gateway = beyond_mandatory("gateway/src/s3/mod.rs");
        assert!(gateway.contains("s3") && gateway.contains("ipfs-helia") && !gateway.contains("growth"));
        assert_eq!(beyond_mandatory("chaos/src/scenarios/login.rs"), BTreeSet::from(["login"]));
        assert!(beyond_mandatory("README.md").contains("printed-commands"));
        for inert in ["docs/decisions.md", "gateway/OVERVIEW.md", "gateway/tests/suite/s3.rs"] {
            assert_eq!(beyond_mandatory(inert), BTreeSet::new(), "{inert}");
        }
        for shared in [
            "crates/transport/src/tls.rs",
            "Cargo.lock",
            "chaos/src/scenarios/mod.rs",
            "new-crate/src/lib.rs",
        ] {
            assert_eq!(beyond_mandatory(shared).len() + mandatory().len(), SCENARIOS.len(), "{shared}");
        }
    }

    #[test]
    fn the_window_ends_at_the_commit_and_not_at_the_clock() {
        let checkout = tempfile::tempdir().unwrap();
        // The dates of the last three are out of order.
        for (path, hour) in
            [("Cargo.toml", 0), ("old", 75), ("gateway/a b", 76), ("older", 50), ("k8s/ü", 100)]
        {
            commit(checkout.path(), path, hour);
        }
        let expected = BTreeSet::from(["gateway/a b".to_owned(), "k8s/ü".to_owned()]);
        assert_eq!(recent_changes(checkout.path()), Some(expected));
        let selected = for_commit(checkout.path());
        assert!(selected.contains("power-loss") && selected.contains("s3") && !selected.contains("growth"));
    }

    #[test]
    fn without_history_all_run() {
        let checkout = tempfile::tempdir().unwrap();
        assert_eq!(for_commit(checkout.path()).len(), SCENARIOS.len(), "no repository");
        commit(checkout.path(), "docs/a.md", 0);
        assert_eq!(for_commit(checkout.path()).len(), SCENARIOS.len(), "a first or shallow commit");
        commit(checkout.path(), "docs/a.md", 25);
        assert_eq!(for_commit(checkout.path()), mandatory());
        assert_eq!(
            for_commit(&checkout.path().join("docs")).len(),
            SCENARIOS.len(),
            "inside another repository"
        );
    }
}
