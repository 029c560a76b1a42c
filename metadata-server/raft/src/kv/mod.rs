//! RocksDB behind metadata_core's key-value door, with bounded memory.

#[cfg(test)]
mod crash_tests;
mod damage;
mod deleted_content;
mod empty_ranges;
mod fronts;
mod headroom;
mod hot_rows;
#[cfg(test)]
mod name_scan_tests;
mod name_scans;
mod new_ids;
mod node_writes;
mod options;
pub(crate) mod parallel;
mod rewrite;
mod rocks;
mod sizing;
#[cfg(test)]
mod suite;
mod tombstones;

pub use damage::Damage;
pub(crate) use damage::is_damage;
pub(crate) use headroom::{Headroom, buffered_bytes};
pub(crate) use options::log_options;
pub use options::{Compression, DatabaseCounters, StoreOptions, Trial};
pub(crate) use rewrite::rewrite_tables;
pub use rocks::{StateDb, StateView};
