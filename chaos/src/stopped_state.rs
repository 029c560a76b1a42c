//! The state of a metadata server that was stopped or killed.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use metadata_raft::kv::{Compression, StateDb, StoreOptions};
use metadata_raft::{MetadataMachine, state_of_stopped_member};

/// A copy of everything that the server had applied, flushed or not. It is removed when it is dropped.
pub fn open_state(data_dir: &Path) -> Result<StateDb> {
    let folder = tempfile::Builder::new().prefix("dfs-state-").tempdir()?;
    let options = StoreOptions::new(Compression::None, 4 << 20);
    let db = state_of_stopped_member(data_dir, &folder.path().join("db"), &options, &MetadataMachine);
    Ok(db.with_context(|| data_dir.display().to_string())?.guarded_by(Arc::new(folder)))
}
