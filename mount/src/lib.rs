//! A bucket or a prefix as a folder, by FUSE. Files stay ordinary objects. `OVERVIEW.md` has the rules.
//!
//! - `mount`, `fuse`, `callers`, `interrupt`: the session with the kernel.
//! - `fs`: the file system, which knows neither FUSE nor the network. `inodes`, `witness`, `cache`, `attr`, `lineage` and `lock_table` hold
//!   its state.
//! - `spool`, `draft`, `extents`: uncommitted data on the local disk. `export` copies it out. `layout`: the chunks of a commit.
//! - `sources`: the files from which a written file derives.
//! - `store`: what the file system needs of a cluster. `cluster`: that, over the SDK.

#![cfg(target_os = "linux")]

mod attr;
mod cache;
mod callers;
mod cluster;
mod draft;
mod error;
mod export;
mod extents;
mod fs;
mod fuse;
mod inodes;
mod interrupt;
mod layout;
mod lineage;
mod lock_table;
mod mount;
mod options;
mod path;
mod sources;
mod spool;
mod store;
mod telemetry;
#[cfg(test)]
mod tests;
mod witness;

pub use error::MountError;
pub use export::{ExportedFile, export_spool};
pub use mount::{FILESYSTEM_TYPE, Mount, MountTarget};
pub use options::MountOptions;
pub use spool::{PendingFile, discard_spool, is_spool, pending_in};
pub use telemetry::describe_metrics;
