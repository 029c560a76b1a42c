//! The files with a server's certificates, read at the start and again when they change or at SIGHUP.

use std::path::{Path, PathBuf};

use dfs_types::{DfsError, ErrorCode};
use zeroize::Zeroizing;

use crate::config::{ConfigError, required};
use crate::file_stamp::WatchedFiles;
use crate::secret_file;

/// A larger file is refused: it cannot be one of certificates.
const MAX_BYTES: u64 = 1024 * 1024;

/// The three files, as named in the settings.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Their contents, PEM.
pub struct Pem {
    pub ca: Vec<u8>,
    pub cert: Vec<u8>,
    pub key: Zeroizing<Vec<u8>>,
}

/// The files, and what they were like before the server first read them.
pub struct CertificateWatch {
    pub(crate) certificates: CertificateFiles,
    pub(crate) files: WatchedFiles,
}

impl CertificateFiles {
    /// Call it before the files are first read. `more` are other files that the server loads with them.
    pub fn watch(self, more: &[&Option<PathBuf>]) -> CertificateWatch {
        let more = more.iter().filter_map(|path| path.as_ref());
        let paths = [&self.ca, &self.cert, &self.key].into_iter().chain(more).cloned().collect();
        CertificateWatch { certificates: self, files: WatchedFiles::new(paths) }
    }

    /// From the settings `ca`, `cert` and `key`, which every server has.
    ///
    /// # Errors
    /// The first of them that is missing.
    pub fn from_settings(
        ca: &Option<PathBuf>,
        cert: &Option<PathBuf>,
        key: &Option<PathBuf>,
    ) -> Result<Self, ConfigError> {
        Ok(Self {
            ca: required(ca.clone(), "ca")?,
            cert: required(cert.clone(), "cert")?,
            key: required(key.clone(), "key")?,
        })
    }

    /// # Errors
    /// `io` for a file that cannot be read, `failed_precondition` for a key that others may read.
    pub fn read(&self) -> Result<Pem, DfsError> {
        Ok(Pem { ca: open(&self.ca)?, cert: open(&self.cert)?, key: secret_file::read(&self.key)? })
    }
}

/// A file of certificates.
pub fn open(path: &Path) -> Result<Vec<u8>, DfsError> {
    let failed = |error: std::io::Error| DfsError::new(ErrorCode::Io, format!("{}: {error}", path.display()));
    let metadata = std::fs::metadata(path).map_err(failed)?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES {
        return Err(DfsError::new(
            ErrorCode::FailedPrecondition,
            format!("{}: not a file of certificates", path.display()),
        ));
    }
    std::fs::read(path).map_err(failed)
}
