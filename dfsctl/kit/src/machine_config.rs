//! Where dfsctl finds the cluster of this machine, if it was told of none.

use std::fs::{DirBuilder, File, OpenOptions};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};

pub const SETTINGS_DIR: &str = "/etc/dfs";

/// Every user may read it.
pub fn keyless_file() -> PathBuf {
    Path::new(SETTINGS_DIR).join("dfsctl.toml")
}

pub fn admin_file() -> PathBuf {
    Path::new(SETTINGS_DIR).join("admin/dfsctl.toml")
}

/// The first one that this user may read.
pub fn find() -> Option<PathBuf> {
    [admin_file(), keyless_file()]
        .into_iter()
        .chain(ServeNote::config())
        .find(|file| File::open(file).is_ok())
}

/// A file in the user's state folder with the path of the dfsctl.toml of `dfsctl serve`. The server that runs holds its lock, so
/// a second one does not redirect the commands that are meant for the first.
pub struct ServeNote {
    file: File,
    config: PathBuf,
}

impl ServeNote {
    pub fn path() -> Option<PathBuf> {
        Some(dfs_client::config::state_dir()?.join("serve"))
    }

    pub fn config() -> Option<PathBuf> {
        std::fs::read_to_string(Self::path()?).ok().map(PathBuf::from)
    }

    /// None if another server has it, or the folder cannot be written.
    pub fn take() -> Option<Self> {
        let path = Self::path()?;
        std::fs::create_dir_all(path.parent()?).ok()?;
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path).ok()?;
        file.try_lock().ok().map(|()| Self { file, config: PathBuf::new() })
    }

    pub fn point_to(&mut self, config: &Path) {
        let bytes = config.as_os_str().as_encoded_bytes();
        let write = || self.file.write_all_at(bytes, 0).and_then(|()| self.file.set_len(bytes.len() as u64));
        if self.config != config && write().is_ok() {
            self.config = config.to_owned();
        }
    }

    /// A private folder beside the note.
    pub fn socket_dir(&self) -> Option<PathBuf> {
        let dir = Self::path()?.with_file_name("sockets");
        DirBuilder::new().recursive(true).mode(0o700).create(&dir).ok().map(|()| dir)
    }
}
