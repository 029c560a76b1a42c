//! What dfsctl and the engines behind its long commands share: errors with exit codes, addresses, batches of files, and safe
//! writes into local folders. Nothing here parses flags or prints.

pub mod address;
pub mod batch;
pub mod checked_json;
pub mod date;
pub mod download;
pub mod env_file;
pub mod error;
pub mod format;
pub mod listing;
pub mod local_tree;
pub mod merge_join;
pub mod not_found;
mod reporter;
pub mod resume;
pub mod safe_write;
pub mod text_file;

pub use error::{CliError, Exit};
pub use reporter::{ProgressGuard, Reporter};

/// Runs file I/O and long calculations off the async threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, CliError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| CliError::failed("a worker thread of dfsctl died"))
}
