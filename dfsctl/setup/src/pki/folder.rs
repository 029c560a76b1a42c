//! The folder with the keys and certificates of a cluster:
//!
//! ```text
//! DIR/
//!   authority/   ca.key master.key admin.key ca.pem    0700, files 0600: off the servers, backed up
//!   client/      dfsctl.toml ca.pem admin.key
//!   m1/          ca.pem cert.pem key.pem master.key admin.key
//!   n1/          ca.pem cert.pem key.pem
//! ```
//!
//! `authority/` gets its name when it is complete, by one rename. A server's certificate is written after its key, so
//! if the certificate is there, the pair is complete. Every folder but `authority/` may be a mount point.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use transport::ca::Authority;

pub(super) use crate::text_file::read;
use crate::{CliError, private_file};

pub(super) struct Folder {
    root: PathBuf,
    group_read: bool,
    /// The files of `authority/` lie in the folder itself.
    is_flat: bool,
}

impl Folder {
    /// Makes the folder if it does not exist.
    pub fn new(root: &Path, group_read: bool) -> Result<Self, CliError> {
        let root = std::path::absolute(root)
            .map_err(|error| CliError::io(format!("finding {}", root.display()), error))?;
        let folder = Self { root, group_read, is_flat: false };
        folder.make(&folder.root)?;
        Ok(folder)
    }

    /// A copy of `authority/` alone.
    pub fn flat(root: &Path) -> Result<Self, CliError> {
        Ok(Self { is_flat: true, ..Self::new(root, false)? })
    }

    /// Also takes the recovery kit of `dfsctl serve`, which is flat.
    pub fn of_any_kit(root: &Path, group_read: bool) -> Result<Self, CliError> {
        let is_flat = !root.join("authority").exists() && root.join("ca.key").exists();
        Ok(Self { is_flat, ..Self::new(root, group_read)? })
    }

    pub fn is_flat(&self) -> bool {
        self.is_flat
    }
    pub fn root(&self) -> &Path {
        &self.root
    }
    pub fn authority_dir(&self) -> PathBuf {
        if self.is_flat { self.root.clone() } else { self.root.join("authority") }
    }
    pub fn client(&self) -> PathBuf {
        self.root.join("client")
    }
    pub fn server(&self, id: &str) -> PathBuf {
        self.root.join(id)
    }

    /// The authority kept here, if there is one.
    pub fn authority(&self) -> Result<Option<Authority>, CliError> {
        let dir = self.authority_dir();
        if !dir.exists() {
            return Ok(None);
        }
        let authority = Authority::load(&read(&dir.join("ca.pem"))?, &read(&dir.join("ca.key"))?)
            .map_err(|error| CliError::failed(format!("{}: {error}", dir.display())))?;
        Ok(Some(authority))
    }

    /// Writes `files` as `authority/`, all or nothing. Never replaces an existing one.
    pub fn write_authority(&self, files: &[(&str, &[u8])]) -> Result<(), CliError> {
        let new = self.root.join("authority.new");
        let io = |error| CliError::io(format!("making {}", new.display()), error);
        if new.exists() {
            // A crash left this. No certificate was issued with it, because that begins after the rename.
            fs::remove_dir_all(&new).map_err(io)?;
        }
        DirBuilder::new().mode(0o700).create(&new).map_err(io)?;
        for (name, bytes) in files {
            private_file::replace(&new.join(name), bytes, private_file::OWNER)?;
        }
        // The kernel refuses this if authority/ was made meanwhile and has files.
        fs::rename(&new, self.authority_dir()).map_err(io)?;
        File::open(&self.root).and_then(|root| root.sync_all()).map_err(io)
    }

    /// Makes a folder for a server or a person, unless it exists.
    pub fn make(&self, path: &Path) -> Result<(), CliError> {
        let io = |error| CliError::io(format!("making {}", path.display()), error);
        if path.is_dir() {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io)?;
        let mode = if self.group_read { 0o750 } else { 0o700 };
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(io)
    }

    /// A file that its group could read stays so, because its server may run as a member of that group.
    pub fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), CliError> {
        let shared = fs::metadata(path)
            .is_ok_and(|old| old.permissions().mode() & 0o777 == private_file::OWNER_AND_GROUP);
        let mode =
            if self.group_read || shared { private_file::OWNER_AND_GROUP } else { private_file::OWNER };
        private_file::replace(path, bytes, mode)
    }

    /// Copies a file of the authority's into another folder, if it is not there.
    pub fn copy(&self, name: &str, folder: &Path) -> Result<(), CliError> {
        let to = folder.join(name);
        if to.exists() {
            return Ok(());
        }
        self.write(&to, read(&self.authority_dir().join(name))?.as_bytes())
    }
}
