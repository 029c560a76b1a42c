//! One metadata server: its part of the replicated state, and all calls of users and chunk servers.
//!
//! A module uses only those below it; the table in `layers.rs` holds the order.
//!
//! - [`raft`], [`kv`], [`space`]: consensus, storage and the disk's reserve, from the crate `metadata-raft`
//! - [`pipeline`]: the way of every call, by gRPC, REST or from another member; [`handlers`]: what each operation does
//! - [`rest`]: the REST face; [`leader`]: background work of the leader; [`workers`]: which workers can be paused
//! - [`replica_manager`], a crate: all that decides about chunk servers and their copies, below both
//! - [`program`], [`server`]: wiring; [`bootstrap`]: the beginning of a cluster; [`config`]: settings
//! - [`audit`]: this member's own audit log, and what tells about security events
//! - [`keyring`]: master keys and wrapping; [`telemetry`], [`gauges`]: metrics

pub mod audit;
mod backup_inspection;
pub mod bootstrap;
pub mod config;
pub mod gauges;
pub mod handlers;
pub mod keyring;
#[cfg(test)]
mod layers;
pub mod leader;
mod password_forms;
pub mod pipeline;
pub mod program;
pub mod rest;
mod self_renewal;
pub mod server;
pub mod start_again;
pub mod telemetry;
pub mod workers;

pub use metadata_raft::{self as raft, kv, space};
