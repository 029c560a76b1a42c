//! The programs that `chaos/released/api.py` has made: every public item of each release's SDK, and of the crates that it
//! exposes, with its types. They are compiled and never run.

#![allow(
    dead_code,
    deprecated,
    unused_imports,
    unused_parens,
    unused_variables,
    non_local_definitions,
    clippy::all
)]

use std::fs;

#[rustfmt::skip]
#[path = "../../../chaos/released/0d2b0de1/api.rs"]
mod release_0d2b0de1;
#[rustfmt::skip]
#[path = "../../../chaos/released/2bbd186/api.rs"]
mod release_2bbd186;
#[rustfmt::skip]
#[path = "../../../chaos/released/2c9bb705/api.rs"]
mod release_2c9bb705;
#[rustfmt::skip]
#[path = "../../../chaos/released/341c2507/api.rs"]
mod release_341c2507;
#[rustfmt::skip]
#[path = "../../../chaos/released/7d1a94e7/api.rs"]
mod release_7d1a94e7;
#[rustfmt::skip]
#[path = "../../../chaos/released/d77b5281/api.rs"]
mod release_d77b5281;

#[test]
fn the_program_of_every_recorded_release_is_compiled() {
    let entries = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../chaos/released")).unwrap();
    let mut releases: Vec<_> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    releases.retain(|name| name.chars().all(|c| c.is_ascii_hexdigit()));
    assert!(releases.len() >= 6, "{releases:?}");
    for release in releases {
        let named = include_str!("released_api.rs").contains(&format!("/{release}/api.rs\"]"));
        assert!(named, "run `python3 chaos/released/api.py {release}`, and add its module to this file");
    }
}
