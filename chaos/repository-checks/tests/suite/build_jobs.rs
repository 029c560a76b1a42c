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
