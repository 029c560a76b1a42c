//! `scripts/memory.sh` lowers the number of compilers to what fits into memory.

use std::process::Command;

/// The jobs of RocksDB, of a quick build and of a release build, on a machine with 16 cores.
fn jobs(memory_mib: &str, chosen: &str) -> Result<String, String> {
    let script = r#"set -euo pipefail; . scripts/lib.sh; nproc() { echo 16; }
        jobs_within_memory $rocksdb_job_mib
        for mib in $quick_job_mib $release_job_mib; do limit_jobs $mib; printenv CARGO_BUILD_JOBS; done"#;
    let output = Command::new("bash")
        .args(["-c", script])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .envs([("DFS_BUILD_MEMORY_MIB", memory_mib), ("CARGO_BUILD_JOBS", chosen)])
        .env_remove("DFS_LIMITED_JOBS")
        .output()
        .unwrap();
    let words = |bytes| String::from_utf8_lossy(bytes).split_whitespace().collect::<Vec<_>>().join(" ");
    if output.status.success() { Ok(words(&output.stdout)) } else { Err(words(&output.stderr)) }
}

#[test]
fn jobs_fit_into_memory() {
    assert_eq!(jobs("500", "").unwrap(), "1 1 1");
    assert_eq!(jobs("3600", "").unwrap(), "1 1 1");
    assert_eq!(jobs("7600", "").unwrap(), "3 2 1");
    assert_eq!(jobs("64000", "").unwrap(), "16 16 16");
}

#[test]
fn the_users_number_wins() {
    assert_eq!(jobs("3600", "5").unwrap(), "5 5 5");
}

#[test]
fn the_memory_of_this_machine_is_found_and_a_bad_number_is_refused() {
    let found = jobs("", "").unwrap();
    assert!(found.split(' ').all(|jobs| (1..=16).contains(&jobs.parse::<u32>().unwrap())), "{found}");
    assert!(jobs("4G", "").unwrap_err().contains("is not a number of MiB"));
}

/// The jobs that `scripts/cargo.sh` gives cargo, with 16 cores and memory for two quick jobs or one release job.
fn jobs_of_cargo(arguments: &str) -> String {
    let script = r#"set -euo pipefail; work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
        printf '#!/bin/sh\necho 16\n' >"$work/nproc"; printf '#!/bin/sh\necho $CARGO_BUILD_JOBS\n' >"$work/cargo"
        chmod +x "$work"/*
        PATH=$work:$PATH CARGO_TARGET_DIR=$work ROCKSDB_LIB_DIR=none DFS_BUILD_MEMORY_MIB=7600 scripts/cargo.sh "$@""#;
    let output = Command::new("bash")
        .args(["-c", script, "bash"])
        .args(arguments.split_whitespace())
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .env_remove("CARGO_BUILD_JOBS")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn the_image_is_compiled_with_the_jobs_of_a_release_build() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docker/Dockerfile");
    let dockerfile = std::fs::read_to_string(path).unwrap();
    let builds = dockerfile.lines().filter_map(|line| line.trim().strip_prefix("scripts/cargo.sh "));
    assert_eq!(builds.map(jobs_of_cargo).collect::<Vec<_>>(), ["1", "1"]);
    assert_eq!(jobs_of_cargo("install --path dfsctl"), "1");
    assert_eq!(jobs_of_cargo("build"), "2");
}
