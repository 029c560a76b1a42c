//! Where dfsctl finds the cluster of this machine, if it was told of none.

use std::fs::File;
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
    [admin_file(), keyless_file()].into_iter().find(|file| File::open(file).is_ok())
}
