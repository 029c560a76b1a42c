//! `scripts/rocksdb.sh` compiles RocksDB for x86-64-v2 and nothing newer. With `-mpclmul` the servers died of SIGILL on the default
//! processor of Proxmox. The scenario `oldest-processor` runs the programs, but only a release build has this RocksDB.

#![cfg(target_arch = "x86_64")]

use std::collections::BTreeSet;
use std::process::Command;

const SCRIPT: &str = include_str!("../../../../scripts/rocksdb.sh");

/// The compiler defines a macro in capitals, such as `__PCLMUL__`, for each extension that it may use.
fn macros(flags: &[&str]) -> BTreeSet<String> {
    let compiler = std::env::var("CXX").unwrap_or_else(|_| "c++".into());
    let output =
        Command::new(compiler).args(flags).args(["-dM", "-E", "-xc++", "/dev/null"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let lines = String::from_utf8(output.stdout).unwrap();
    let names = lines.lines().filter_map(|line| line.split(' ').nth(1));
    names.filter(|name| !name.contains(char::is_lowercase)).map(str::to_owned).collect()
}

#[test]
fn rocksdb_is_compiled_for_the_oldest_stated_processor() {
    let lines = SCRIPT.lines().filter(|line| !line.trim().starts_with('#') && !line.contains("aarch64)"));
    let words = lines.flat_map(|line| line.split([' ', '"', ')']));
    let flags: Vec<_> = words.filter(|word| word.starts_with("-m") && *word != "-m").collect();
    let (used, stated) = (macros(&flags), macros(&["-march=x86-64-v2"]));
    let newer: Vec<_> = used.difference(&stated).collect();
    assert!(newer.is_empty(), "{flags:?} allow {newer:?}, which x86-64-v2 lacks");
    assert!(used.contains("__SSE4_2__"), "with {flags:?}, CRC32C runs in software");
}
