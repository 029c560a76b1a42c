//! Content backups: sealed chunks and encrypted metadata in an S3 bucket. `run.rs` makes one, `restore.rs` reads one, and
//! `repository.rs` has the layout.

mod chunk_list;
mod lease;
mod prune;
mod repository;
mod restore;
mod restore_nodes;
mod run;
mod snapshot;
mod state;
mod transfer;

pub(super) use repository::{Repository, is_s3_url};
pub(super) use restore::{OpenSnapshot, list_snapshots, restore_chunks};
pub(super) use restore_nodes::await_chunk_servers;
pub(super) use run::back_up;
