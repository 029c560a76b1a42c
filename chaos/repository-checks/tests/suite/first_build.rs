//! A fresh clone can run its scripts, and `scripts/doctor.sh` refuses a machine on which the build would fail minutes later.

use std::process::Command;

const SET_UP: &str = r#"set -euo pipefail
    work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
    mkdir "$work/tools"
    tool() { printf '#!/usr/bin/env bash\n%s\n' "$2" >"$work/tools/$1"; chmod +x "$work/tools/$1"; }
    # The doctor installs nothing during a test. With a dfsctl it takes the clone for built, and wants no free space.
    tool apt-get 'exit 1'; tool dfsctl true
    export PATH=$work/tools:$PATH DFS_BIN_DIR=$work/tools DFS_BUILD_CACHE=$work/cache
    unset ROCKSDB_LIB_DIR "${!GIT_@}"
    export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
"#;

/// What the steps have said, as an error if they failed.
fn run(steps: &str) -> Result<String, String> {
    let output = Command::new("bash")
        .args(["-c", &format!("{SET_UP}{steps}")])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(said) } else { Err(said) }
}

#[test]
fn a_clone_with_autocrlf_has_every_file_byte_for_byte() {
    let steps = r#"mkdir "$work/origin"
        cp -r .git?* Makefile scripts docs/guides/console.png "$work/origin"
        cd "$work/origin"; printf 'GET / HTTP/1.1\r\n\r\n' >request.txt
        git init -q; git -c core.autocrlf=true add --force .
        git -c user.name=test -c user.email=test@example.com commit -qm test
        git clone -q -c core.autocrlf=true . ../clone
        ../clone/scripts/rustc.sh true
        diff -rq --exclude=.git . ../clone"#;
    run(steps).unwrap();
}

/// This machine's compiler, held to C++17, stands in for GCC 10.
#[test]
fn the_doctor_refuses_a_compiler_that_cannot_compile_rocksdb() {
    run("scripts/doctor.sh").unwrap();
    let old = r#"tool old-c++ "exec ${CXX:-c++} \"\$@\" -std=c++17 -pedantic-errors"; export CXX=old-c++"#;
    let refusal = run(&format!("{old}; scripts/doctor.sh")).unwrap_err();
    assert!(refusal.contains("old-c++") && refusal.contains("GCC 11 or Clang 13"), "{refusal}");
    run(&format!("{old}; ROCKSDB_LIB_DIR=compiled scripts/doctor.sh")).unwrap();
}

fn doctor_on(system: &str, processor: &str) -> Result<String, String> {
    run(&format!("tool uname '[ $1 = -s ] && echo {system} || echo {processor}'; scripts/doctor.sh"))
}

#[test]
fn the_doctor_says_linux_only() {
    for system in ["Darwin", "FreeBSD", "MINGW64_NT-10.0"] {
        let refusal = doctor_on(system, "x86_64").unwrap_err();
        assert!(refusal.contains("Linux only") && refusal.contains(system), "{refusal}");
    }
}

#[test]
fn the_doctor_warns_of_a_processor_on_which_nothing_has_run() {
    assert!(doctor_on("Linux", "aarch64").unwrap().contains("never run on aarch64"));
    assert!(!doctor_on("Linux", "x86_64").unwrap().contains("never run"));
}
