//! The private key by which other peers know this bridge. It is made at the first start. A bridge that loses it is another
//! peer from then on, and nothing else is lost.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use dfs_types::{DfsError, ErrorCode};
use libp2p::identity::Keypair;
use server_kit::secret_file;
use tempfile::NamedTempFile;

/// Reads the key, or makes one if there is no file.
///
/// # Errors
/// `io`, and `failed_precondition` if others may read the file, or it has something else.
pub fn load_or_make(path: &Path) -> Result<Keypair, DfsError> {
    make_once(path, || {
        let key = Keypair::generate_ed25519().to_protobuf_encoding().map_err(std::io::Error::other)?;
        Ok(BASE64_STANDARD.encode(key))
    })?;
    load(path)
}

/// Writes a new secret, unless the file exists.
pub(crate) fn make_once(path: &Path, secret: fn() -> std::io::Result<String>) -> Result<(), DfsError> {
    if path.exists() {
        return Ok(());
    }
    secret().and_then(|secret| make(path, &secret)).map_err(|error| not_made(path, &error))
}

/// Makes nothing.
///
/// # Errors
/// Those of [`load_or_make`].
pub fn check(path: &Path) -> Result<(), DfsError> {
    check_with(path, load)
}

/// Whether a file of [`make_once`] could be read or made.
pub(crate) fn check_with<T>(path: &Path, load: fn(&Path) -> Result<T, DfsError>) -> Result<(), DfsError> {
    if path.exists() {
        load(path).map(drop)
    } else {
        server_kit::preflight::writable(path).map_err(|error| not_made(path, &error))
    }
}

fn not_made(path: &Path, error: &std::io::Error) -> DfsError {
    DfsError::new(ErrorCode::Io, format!("identity: making {}: {error}", path.display()))
}

fn load(path: &Path) -> Result<Keypair, DfsError> {
    let text = secret_file::read_text(path)?;
    let bytes = BASE64_STANDARD.decode(text.as_bytes()).ok();
    bytes.and_then(|bytes| Keypair::from_protobuf_encoding(&bytes).ok()).ok_or_else(|| {
        let message = format!("identity: {} has no private key of libp2p", path.display());
        DfsError::new(ErrorCode::FailedPrecondition, message)
    })
}

/// The file appears whole, and never replaces another one.
fn make(path: &Path, secret: &str) -> std::io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    std::fs::create_dir_all(folder)?;
    // Nobody else may read such a file.
    let mut file = NamedTempFile::new_in(folder)?;
    writeln!(file, "{secret}")?;
    file.as_file().sync_all()?;
    match file.persist_noclobber(path) {
        Err(error) if error.error.kind() != std::io::ErrorKind::AlreadyExists => Err(error.error),
        // If another process was faster, its key counts.
        _ => File::open(folder)?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_key_is_made_once_and_is_for_its_owner_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new").join("identity.key");
        let first = load_or_make(&path).unwrap().public();
        assert_eq!(load_or_make(&path).unwrap().public(), first);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert_eq!(load_or_make(&path).unwrap_err().code, ErrorCode::FailedPrecondition);
    }

    #[test]
    fn another_file_is_not_touched() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        std::fs::write(&path, "something").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        assert!(load_or_make(&path).unwrap_err().message.contains("no private key"));
        assert_eq!(std::fs::read(&path).unwrap(), b"something");
    }
}
