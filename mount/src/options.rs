//! What to mount, and how.

use std::path::PathBuf;
use std::time::Duration;

use dfs_types::limits::{GIB, MIB};

use crate::error::MountError;
use crate::path;

/// A few of the kernel's largest writes must fit.
const MIN_SPOOL_BYTES: u64 = 4 * MIB;

/// Build it with [`MountOptions::new`], then set fields.
#[derive(Clone, Debug)]
pub struct MountOptions {
    pub bucket: String,
    /// With or without slashes at its ends. Empty: the whole bucket.
    pub prefix: String,
    pub read_only: bool,
    /// Lets other users in, as far as the modes allow, and stores the owner and group of files.
    pub allow_other: bool,
    /// The owner of all files. None is stored then.
    pub uid: Option<u32>,
    /// The group of all files. None is stored then, and the group has the owner's permissions.
    pub gid: Option<u32>,
    /// For objects without a stored mode.
    pub file_mode: u32,
    /// For folders without a stored mode, and for the root.
    pub dir_mode: u32,
    /// Of this mount alone. The next mount with it commits what is left there.
    pub spool_dir: PathBuf,
    pub spool_bytes: u64,
    /// Memory for the chunk cache. Transfers get as much again.
    pub cache_bytes: u64,
    /// How long a call waits in an outage before it gives `EIO`.
    pub timeout: Duration,
    /// Asks the cluster before each `ENOENT`.
    pub strict: bool,
    pub allow_exec: bool,
    /// SELinux options for the kernel, checked and quoted, such as `context="system_u:object_r:tmp_t:s0"`.
    pub selinux: Vec<String>,
    /// For an inherited descriptor: the process that has mounted is in this PID namespace.
    pub shares_pids: bool,
}

impl MountOptions {
    pub fn new(bucket: &str, prefix: &str, spool_dir: impl Into<PathBuf>) -> Self {
        Self {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            read_only: false,
            allow_other: false,
            uid: None,
            gid: None,
            file_mode: 0o644,
            dir_mode: 0o755,
            spool_dir: spool_dir.into(),
            spool_bytes: 4 * GIB,
            cache_bytes: 128 * MIB,
            timeout: Duration::from_secs(60),
            strict: false,
            allow_exec: true,
            selinux: Vec::new(),
            shares_pids: false,
        }
    }

    /// `dfs://bucket/prefix`, as the table of mounts shows it.
    pub fn source(&self) -> String {
        let source = format!("dfs://{}/{}", self.bucket, self.key_prefix());
        source.trim_end_matches('/').to_owned()
    }

    /// Empty, or with a closing slash.
    pub(crate) fn key_prefix(&self) -> String {
        path::prefix(self.prefix.trim_matches('/'))
    }

    pub(crate) fn check(&self) -> Result<(), MountError> {
        if self.spool_bytes < MIN_SPOOL_BYTES {
            let message = format!("a spool of {} bytes is too small: give at least 4 MiB", self.spool_bytes);
            return Err(MountError::Options(message));
        }
        match [self.file_mode, self.dir_mode].into_iter().find(|mode| *mode > 0o7777) {
            Some(mode) => {
                Err(MountError::Options(format!("{mode:o} is not a mode: give 0 to 7777 in octal")))
            }
            None => Ok(()),
        }
    }
}
