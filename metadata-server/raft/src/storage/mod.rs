//! What a member keeps on its disk: the log with its witness, the state, and snapshots of it.

mod append_queue;
pub mod erasure;
pub mod exports;
pub mod files;
pub mod hash_history;
pub mod held_revocations;
pub mod identity;
pub mod install;
pub mod lineage;
pub mod log_cache;
pub mod log_store;
pub mod machine;
pub mod open;
pub mod raw_log;
pub mod snapshot;
pub mod spans;
pub mod staging;
pub mod state_machine;
pub mod state_rows;
pub mod state_store;
pub mod stopped;
pub mod witness;
