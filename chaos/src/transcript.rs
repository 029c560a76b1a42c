//! Runs commands as the manual prints them, and compares their output with what a page shows.

use std::process::Command;

use anyhow::Result;

use crate::cluster::{Cluster, binaries, checked};
use crate::wait::call_seconds;

/// Stands for any lines, or for the rest of a line.
const ELLIPSIS: &str = "...";

/// Runs a line as a reader would: in a folder with `.dfs`, the programs in the PATH, and the cluster that `make run` started.
/// A call with curl that answers with an error fails too.
pub fn shell(cluster: &Cluster, script: &str) -> Result<String> {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut bash = Command::new("bash");
    bash.args([
        "-euo",
        "pipefail",
        "-c",
        &format!("curl() {{ command curl --fail-with-body \"$@\"; }}\n{script}"),
    ])
    .current_dir(cluster.scratch())
    .env("PATH", format!("{}:{path}", binaries()?.display()))
    .env("DFSCTL_CONFIG", cluster.data_dir().join("dfsctl.toml"))
    .env("DFSCTL_TIMEOUT", call_seconds().to_string())
    .env("XDG_STATE_HOME", cluster.scratch().join(".state"))
    // rclone makes a folder for its configuration, even if it only looks for one.
    .env("XDG_CONFIG_HOME", cluster.scratch().join(".config"))
    .env("DFS_DATA_DIR", cluster.data_dir())
    .env("DFS_BIN_DIR", binaries()?);
    println!("  {}", script.lines().last().unwrap_or_default());
    Ok(String::from_utf8(checked(script, bash.output()?)?)?)
}

/// Whether a word of the page is different in each run: a time, a date, an address, or a long number such as a version.
fn varies(word: &str) -> bool {
    let digits = word.chars().filter(char::is_ascii_digit).count();
    let is_number = word.trim_end_matches([')', ';']).chars().all(|c| c.is_ascii_digit());
    digits >= 5 && (is_number || word.contains([':', '-']))
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let mut words = printed.split_whitespace();
    for wanted in shown.split_whitespace() {
        if wanted == ELLIPSIS {
            return true;
        }
        let fits =
            |word: &str| word == wanted || (varies(wanted) && word.contains(|c: char| c.is_ascii_digit()));
        if !words.next().is_some_and(fits) {
            return false;
        }
    }
    words.next().is_none()
}

pub fn output_matches(shown: &[&str], printed: &[&str]) -> bool {
    match shown.split_first() {
        None => printed.is_empty(),
        Some((&ELLIPSIS, rest)) => {
            (0..=printed.len()).any(|skipped| output_matches(rest, &printed[skipped..]))
        }
        Some((line, rest)) => {
            printed.first().is_some_and(|first| line_matches(line, first))
                && output_matches(rest, &printed[1..])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_varies_may_differ() {
        assert!(line_matches("a (6.57 MiB, version 1179648)", "a  (6.57 MiB, version 65536)"));
        assert!(line_matches("n1 127.0.0.1:22878 2026-12-30", "n1 127.0.0.1:4000 2027-01-01"));
        assert!(line_matches("copies 3 of 3 ...", "copies 3 of 3 (worst chunk 0)"));
        assert!(!line_matches("copies 3 of 3 ...", "copies 2 of 3 (worst chunk 0)"));
        assert!(!line_matches("90433fcbd9e16297 -", "90433fcbd9e16298 -"));
        assert!(!line_matches("a", "a b") && !line_matches("a b", "a"));
    }

    #[test]
    fn lines_are_left_out_only_where_the_page_says_so() {
        assert!(output_matches(&["...", "b", "..."], &["a", "b"]));
        assert!(!output_matches(&["...", "c", "..."], &["a", "b"]));
        assert!(!output_matches(&["a"], &["a", "b"]) && !output_matches(&[], &["a"]));
    }
}
