//! Writes files that hold keys. A file is written whole or not at all, and nobody else can read it.

use std::path::Path;

use crate::CliError;

/// Only the owner can read it.
pub const OWNER: u32 = 0o600;
/// The owner and the group can read it.
pub const OWNER_AND_GROUP: u32 = 0o640;

/// Replaces `path` with a file of this mode: written beside it, fsynced, renamed, the folder fsynced.
/// A crash leaves the old file or the new one. For one writer at a time.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), CliError> {
    replace_through(path, ".new", bytes, mode)
}

/// Does what [`replace`] does. The file beside `path` has this ending, and one that already has that name is removed.
pub fn replace_through(path: &Path, ending: &str, bytes: &[u8], mode: u32) -> Result<(), CliError> {
    let options = atomic_file::Options { suffix: ending, mode: Some(mode), sync_dir: true };
    atomic_file::replace(path, bytes, options)
        .map_err(|error| CliError::io(format!("writing {}", path.display()), error))
}
