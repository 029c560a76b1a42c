//! A package needs a target, and `cargo test` builds no benchmark. Cargo.toml says what the package is for.
