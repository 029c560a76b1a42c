//! Explores every interleaving of the storage protocol in small clusters. `OVERVIEW.md` has the bounds and the results.
//!
//! - `metadata`, `commands`, `plans`: drive the real state machine and the real planners
//! - `slots`, `jobs`, `cluster`: the modelled disks, network, clients and worker shells
//! - `fingerprint`: which states count as equal
//! - `properties`: what must always hold, and what must be reached
//! - `safety`: the rule of a node and the invariant of a chunk, which the simulation has too
//! - `guards`: the guarding rules, and how each is removed
//! - `configurations`: the clusters and their bounds
//! - `explore`, `trace`: run stateright, and print its counterexamples

mod cluster;
mod commands;
mod configurations;
mod explore;
mod fingerprint;
mod guards;
mod jobs;
mod metadata;
mod plans;
mod properties;
mod safety;
mod slots;
mod trace;

pub use commands::{ADMIN, CLUSTER, REALM, bootstrap};
pub use configurations::{Bounds, CONFIGURATIONS, Configuration};
pub use explore::{Exploration, explore, fingerprints};
pub use guards::{Guard, REMOVALS, Removal};
pub use metadata::SharedRows;
pub use safety::{ChunkSafety, ticket_deletes};
