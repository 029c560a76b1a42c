//! The file into which a new API key is written. It is made before the key, with room for it, because a key that cannot be
//! written down must not be made.

use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use crate::CliError;

/// More bytes than an API key has, or the lines for an S3 key.
const ROOM: usize = 2048;

pub struct KeyFile {
    path: PathBuf,
    file: File,
    has_key: bool,
}

impl KeyFile {
    /// Makes the file, which must not exist yet, for its owner alone. A full disk is noticed here.
    pub fn create(path: PathBuf) -> Result<Self, CliError> {
        let file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let file = file.map_err(|error| CliError::io(format_args!("writing {}", path.display()), error))?;
        let mut made = Self { path, file, has_key: false };
        let filled = made.file.write_all(&[b'\n'; ROOM]).and_then(|()| made.file.sync_all());
        filled.map_err(|error| made.failed(error))?;
        Ok(made)
    }

    /// Writes the key and returns where it is.
    pub fn write(mut self, key: &str) -> Result<PathBuf, CliError> {
        self.has_key = true;
        let file = &mut self.file;
        let written = (file.rewind())
            .and_then(|()| writeln!(file, "{key}"))
            .and_then(|()| file.set_len(key.len() as u64 + 1))
            .and_then(|()| file.sync_all());
        written.map_err(|error| self.failed(error))?;
        Ok(std::mem::take(&mut self.path))
    }

    fn failed(&self, error: std::io::Error) -> CliError {
        CliError::io(format_args!("writing {}", self.path.display()), error)
    }
}

/// If no key was made, the file goes. If it cannot be removed, it does no harm.
impl Drop for KeyFile {
    fn drop(&mut self) {
        if !self.has_key {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
