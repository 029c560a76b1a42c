//! `scripts/pgo.sh` trains again exactly when its profile is stale. The compiler and the training are stand-ins.

use std::process::Command;

/// Leaves the shell in a copy of the scripts. `build` prints how many trainings there have been.
const SET_UP: &str = r#"set -euo pipefail
    work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
    mkdir -p "$work"/{scripts/peers,tools}
    cp scripts/{lib,memory,build,pgo,pgo-rustc}.sh "$work/scripts"
    cd "$work"; touch Cargo.toml trainings; touch -d 2020-01-01 scripts/peers/train.py
    tool() { printf '#!/usr/bin/env bash\n%s\n' "$2" >"tools/$1"; chmod +x "tools/$1"; }
    tool rustc 'echo "LLVM version: 1.0"'
    tool llvm-profdata-1 'if [ "$1" = merge ]; then sleep 0.05; cp "$4" "$3"; else echo "version 1.0"; fi'
    tool python3 'echo >>trainings; cd tools; mkdir -p "$4"; touch "$4/a.profraw"'
    tool cargo 'mkdir -p "$CARGO_TARGET_DIR/release"; cd "$_"
        for name in metadata-server chunk-server gateway dfsctl; do [ -e $name ] || touch $name; done'
    export PATH=$work/tools:$PATH CARGO_TARGET_DIR=$work/target ROCKSDB_LIB_DIR=none DFS_BUILD_COMMIT=none
    build() { scripts/pgo.sh >/dev/null; wc -l <trainings; sleep 0.05; }
"#;

fn run(steps: &str) -> Result<String, String> {
    let output = Command::new("bash")
        .args(["-c", &format!("{SET_UP}{steps}")])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .unwrap();
    let words = |bytes| String::from_utf8_lossy(bytes).split_whitespace().collect::<Vec<_>>().join(" ");
    if output.status.success() { Ok(words(&output.stdout)) } else { Err(words(&output.stderr)) }
}

#[test]
fn an_older_program_in_place_of_the_trained_one_is_trained() {
    let steps = "build; build; touch -d 2020-01-01 target/pgo/counting/release/gateway; build";
    assert_eq!(run(steps).unwrap(), "1 1 2");
}

#[test]
fn other_options_of_the_compiler_are_trained() {
    assert_eq!(run("build; echo >>scripts/pgo-rustc.sh; build; build").unwrap(), "1 2 2");
}

#[test]
fn the_target_folder_may_be_relative() {
    assert_eq!(run("CARGO_TARGET_DIR=target build").unwrap(), "1");
}

#[test]
fn a_build_for_another_target_installs_no_earlier_programs() {
    let refusal = run("build; CARGO_BUILD_TARGET=other PGO=1 scripts/build.sh").unwrap_err();
    assert!(refusal.contains("unset CARGO_BUILD_TARGET"), "{refusal}");
}
