//! The program that `chaos/released/api.py` has made: each item of the latest release's SDK that its guide and its examples name,
//! with its types. It is compiled and never run.

#![allow(dead_code, unused_imports, unused_parens, unused_variables, non_local_definitions, clippy::all)]

#[rustfmt::skip]
#[path = "../../../chaos/released/341c2507/api.rs"]
mod release_341c2507;
