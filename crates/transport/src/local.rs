//! Unix sockets between a gateway and the chunk servers of its machine: where they are, and the side that connects.
//!
//! They have no TLS, so the directory stands in for the server's certificate. It comes from this process's own settings, and
//! untrusted users must not be able to write there. What the cluster says of a node only selects a name in it.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::NodeId;
use dfs_types::ids::hex;
use dfs_types::limits::MAX_POOLED_CHANNELS;
use sha2::{Digest as _, Sha256};
use tokio::net::UnixStream;

/// `sun_path` of Linux, without its closing zero.
const MAX_PATH_BYTES: usize = 107;
/// The kernel's default holds less than one message of a chunk. It grants up to twice `net.core.wmem_max`.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// The socket of the node that is registered at `address`. The name has a hash of that address, so that a node of another
/// cluster, or one that was replaced and still runs here, is not taken for it.
pub fn socket_path(dir: &Path, node: &NodeId, address: &str) -> PathBuf {
    dir.join(format!("{node}.{}.sock", hex(&Sha256::digest(address.as_bytes())[..4])))
}

/// The setting `socket_dir`, checked. An empty one counts as none. `node` is the chunk server that is to listen there.
///
/// # Errors
/// What is wrong, with the name of the setting.
pub fn checked_dir(dir: Option<&Path>, node: Option<&NodeId>) -> Result<Option<PathBuf>, String> {
    let Some(dir) = dir.filter(|dir| !dir.as_os_str().is_empty()) else { return Ok(None) };
    if !dir.is_absolute() {
        return Err(format!("socket_dir: {dir:?} is not an absolute path, such as /run/dfs-sockets"));
    }
    let shortest = NodeId::new("n").expect("a valid name");
    let length = socket_path(dir, node.unwrap_or(&shortest), "").as_os_str().len();
    if length > MAX_PATH_BYTES {
        return Err(format!(
            "socket_dir: the path of a socket in {dir:?} needs {length} bytes (limit {MAX_PATH_BYTES}): choose a shorter one"
        ));
    }
    Ok(Some(dir.to_owned()))
}

/// Fails if another user owns the directory, or if any user may write there and so pose as a chunk server.
pub(crate) fn must_be_trusted(dir: &Path) -> io::Result<()> {
    let found = std::fs::metadata(dir)?;
    let why = if ![0, rustix::process::geteuid().as_raw()].contains(&found.uid()) {
        "belongs to another user: give it to this server's user or to root"
    } else if found.mode() & 0o002 != 0 {
        "is writable for all users: choose a directory of its own"
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::PermissionDenied, format!("{} {why}", dir.display())))
}

pub(crate) fn is_socket(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket())
}

pub(crate) fn enlarge_buffer(stream: &UnixStream) {
    // With the default it only takes more wake-ups.
    let _ = rustix::net::sockopt::set_socket_send_buffer_size(stream, SEND_BUFFER_BYTES);
}

/// The sockets in one directory, and which nodes are reached through them.
pub(crate) struct LocalSockets {
    dir: PathBuf,
    /// Whether the last connection to a node took its socket. Before the first one: whether there is such a file.
    is_local: Mutex<BTreeMap<NodeId, bool>>,
}

impl LocalSockets {
    pub fn new(dir: PathBuf) -> Self {
        if let Err(error) = must_be_trusted(&dir)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "socket_dir cannot be used: chunk servers are reached by TCP");
        }
        Self { dir, is_local: Mutex::default() }
    }

    /// Looks at the directory only once for each node.
    pub fn has(&self, node: &NodeId, address: &str) -> bool {
        let known = self.known().get(node).copied();
        known.unwrap_or_else(|| {
            let found = is_socket(&socket_path(&self.dir, node, address));
            self.note(node, found);
            found
        })
    }

    pub fn count(&self) -> usize {
        self.known().values().filter(|is_local| **is_local).count()
    }

    /// None: the node has no socket that works, and the caller takes TCP.
    pub async fn connect(&self, node: &NodeId, address: &str) -> Option<UnixStream> {
        let path = socket_path(&self.dir, node, address);
        let connected = match must_be_trusted(&self.dir) {
            Ok(()) => UnixStream::connect(&path).await,
            Err(error) => Err(error),
        };
        let was_local = self.note(node, connected.is_ok());
        match connected {
            Ok(stream) => {
                enlarge_buffer(&stream);
                tracing::debug!(%node, socket = %path.display(), "connected to a local chunk server");
                Some(stream)
            }
            Err(error) => {
                if was_local != Some(false) && error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(%node, socket = %path.display(), %error, "cannot use the socket: trying TCP");
                }
                None
            }
        }
    }

    /// Returns what was known before.
    fn note(&self, node: &NodeId, is_local: bool) -> Option<bool> {
        let mut known = self.known();
        if known.len() >= 4 * MAX_POOLED_CHANNELS {
            known.clear();
        }
        known.insert(node.clone(), is_local)
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<NodeId, bool>> {
        self.is_local.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_absolute_and_leaves_room_for_the_name() {
        let longest = NodeId::new("n".repeat(63)).unwrap();
        let check = |dir: &str| checked_dir(Some(Path::new(dir)), Some(&longest));
        assert_eq!(check(""), Ok(None));
        assert_eq!(check("/run/dfs-sockets"), Ok(Some("/run/dfs-sockets".into())));
        assert!(check("sockets").unwrap_err().contains("absolute"));
        let fits = format!("/{}", "d".repeat(28));
        assert!(check(&fits).is_ok() && check(&format!("{fits}/")).is_ok());
        assert!(check(&format!("{fits}d")).unwrap_err().contains("108 bytes (limit 107)"));
    }

    #[test]
    fn an_address_selects_a_name_and_never_a_directory() {
        let (dir, node) = (Path::new("/run/dfs-sockets"), NodeId::new("n1").unwrap());
        let [usual, odd] = ["a:1", "../../other"].map(|address| socket_path(dir, &node, address));
        assert_eq!((usual.parent(), odd.parent()), (Some(dir), Some(dir)));
        assert_ne!(usual, odd);
    }
}
