//! A chunk server keeps sealed chunks, which it cannot read. It hands them on to other nodes, and signs receipts for
//! what it has stored. It decides nothing about the cluster: clients show grants, and the leader gives orders.
//!
//! - [`data`]: puts and gets, under grants.
//! - [`control`]: the leader's orders, under its certificate.
//! - [`node`]: identity, membership, cluster time.
//! - [`store`]: where chunks live on disk.
//! - [`upkeep`]: compaction and scrub.
//! - [`program`], [`server`]: wiring; [`settings`]: what an operator can set.

pub mod blocking;
pub mod control;
pub mod data;
pub mod node;
pub mod peers;
mod probes;
pub mod program;
pub mod server;
pub mod settings;
pub mod sizing;
pub mod store;
pub mod telemetry;
pub mod upkeep;

#[cfg(test)]
mod tests;
