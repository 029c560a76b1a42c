//! Backups and restores. The metadata alone goes into a folder (`folder.rs`). A content backup has sealed chunks and
//! encrypted metadata in an S3 bucket: `run.rs` makes one, `restore.rs` reads one, and `repository.rs` has the layout.

mod chunk_list;
mod continuity;
mod drill;
mod fault;
mod fetch;
mod folder;
mod lease;
mod listing;
mod losses;
mod manifest;
mod prune;
mod repository;
mod restore;
mod restore_nodes;
mod run;
mod scrub;
mod snapshot;
mod state;
mod state_source;
mod topology;
mod transfer;

pub use drill::{DrillFailure, DrillOptions, DrillReport, drill};
pub use fetch::{StateSink, fetch_state};
pub use folder::BackupFolder;
pub use losses::{AffectedFile, FailedChunk, Losses};
pub use manifest::{Backup, StateFile};
pub use prune::PruneReport;
pub use repository::{Repository, is_s3_url};
pub use restore::{
    OpenSnapshot, RestoreReport, SnapshotList, SnapshotSummary, list_snapshots, restore_chunks,
};
pub use restore_nodes::await_chunk_servers;
pub use run::{BackupOptions, BackupReport, back_up};
pub use state_source::StateSource;
pub use topology::{ServerRecord, describe_snapshot};
