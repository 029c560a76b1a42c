//! The replicated state of the metadata service: what it holds, how commands change it, and what follows from it. There
//! is no clock, disk, network or async here. `OVERVIEW.md`, one folder up, explains how it all works together.
//!
//! - [`kv`]: what is needed of a key-value store, and sets of writes; [`chunk_journal`]: which chunks were written last
//! - [`rows`]: the rows of the state, a file for each kind
//! - [`apply`]: applies log entries. `ops` has a file for each command, and `rules` what several commands share
//! - [`query`]: answers questions about the state
//! - [`authz`]: who may do what; [`rights`]: which right an operation needs
//! - [`audit`]: the audit log and its alarms
//! - [`placement`], [`repair`], [`inventory`]: plan where chunks go, which to copy, and what to delete
//! - [`stripes`]: how many failures the shards of a chunk survive, and where they go
//! - [`coding_obstacles`]: why chunks cannot be encoded or decoded now
//! - [`recheck`]: plans which deficits to list after a node went down or came back
//! - [`drain_trial`]: whether the other nodes can take all chunks of one
//! - [`spread`]: how copies are distributed over failure domains and zones; [`tolerance`]: how many of them may fail
//! - [`balance`]: each node's share of the stored bytes, and the moves that lead there
//! - [`traffic`], [`walks`]: how much background work each node gets, and when
//! - [`invariants`]: checks what must hold after every entry

pub mod apply;
pub mod audit;
pub mod authz;
pub mod balance;
pub mod chunk_journal;
pub mod coding_obstacles;
pub mod drain_trial;
pub mod invariants;
pub mod inventory;
pub mod kv;
pub mod kv_suite;
#[cfg(test)]
mod model;
mod ops;
pub mod placement;
pub mod policy;
pub mod query;
pub mod recheck;
pub mod repair;
pub mod rows;
mod rules;
pub mod spread;
pub mod stripes;
#[cfg(test)]
mod testing;
pub mod tolerance;
pub mod traffic;
pub mod walks;

pub use apply::{Applied, ApplyError, apply_entry, validate};
pub use authz::rights;
pub use kv::{KvError, KvRead, MemoryKv, Overlay, Space, WriteSet};
pub use ops::name as command_name;
