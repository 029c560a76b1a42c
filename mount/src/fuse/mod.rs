//! Translates between FUSE and the file system.
//!
//! - `operations`: each request of the kernel as a call of the file system.
//! - `dispatch`: runs such a call until it ends or is interrupted.
//! - `locks`: waits for a lock, and drops what the kernel has cached from before it.
//! - `convert`: names and attributes in the kernel's types.

mod convert;
mod dispatch;
mod locks;
mod operations;

use std::sync::{Arc, OnceLock};

use fuser::Notifier;

use crate::callers::Callers;
use crate::fs::FileSystem;
use crate::sources::Sources;

pub(crate) struct Adapter {
    pub fs: Arc<FileSystem>,
    pub callers: Arc<Callers>,
    pub sources: Arc<Sources>,
    /// Set before the session runs.
    pub notifier: Arc<OnceLock<Notifier>>,
}
