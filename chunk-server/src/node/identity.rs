//! The identity of a data directory: node id, incarnation, kind of store and, after the registration, cluster. It is in the file
//! `IDENTITY`, and only the process that holds the directory's lock writes it.
//!
//! Crash promise: the file is written under another name, synced and renamed, so it is there whole or not at all.
//!
//! A directory with other files and no identity is refused: if the file was lost, a full disk must not become a new,
//! empty node. An empty directory is formatted only when the caller says so, because it may be the mount point of a disk
//! that is not mounted.
//!
//! The file `FOUNDING` says which founding of the cluster accepted the node. Metadata servers that start without their
//! disks make the cluster a second time, under the same id, and know no chunk.
//!
//! Both files have a spare copy (`spare.rs`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_types::{Clock, ClusterId, DfsError, Entropy, ErrorCode, Incarnation, NodeId, RealmId};
use rustix::fs::{FlockOperation, OFlags};
use serde::{Deserialize, Serialize};
use server_kit::pinned_dir;
use server_kit::system_entries::is_system_entry;

use super::spare;
use crate::store::StoreKind;

const FILE: &str = "IDENTITY";
const FOUNDING: &str = "FOUNDING";
pub(super) const LOCK: &str = "LOCK";
/// The format says which store the directory has. Releases without the flat store know only format 1, so they refuse
/// its directories before they touch them.
const SEGMENT_FORMAT: u32 = 1;
const FLAT_FORMAT: u32 = 2;
/// Longer than any file that is read here.
const MOST_BYTES: u64 = 64 * 1024;

/// An opened data directory. Its lock is held until this is dropped, and every [`DataDir::lock`] of it too.
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    founding: Option<RealmId>,
    /// Whether the identity is on the disk. Until then the directory is empty.
    formatted: bool,
    lock: Arc<File>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub store: StoreKind,
    /// The cluster that registered this directory. None before that.
    pub cluster: Option<ClusterId>,
}

/// The file's content. `format` is checked first.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Disk {
    format: u32,
    node_id: String,
    incarnation: String,
    cluster_id: Option<String>,
}

impl Identity {
    /// The identity of the directory `path`; none if it is not formatted. Needs no lock, and blocks on the disk.
    ///
    /// # Errors
    /// `failed_precondition` if the file is no identity that this release knows; `io` for the disk's errors.
    pub fn read(path: &Path) -> Result<Option<Self>, DfsError> {
        let file = path.join(FILE);
        match spare::read_either(path, FILE) {
            Ok(bytes) => decode(&bytes).map(Some).map_err(|e| e.context(file.display())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error(&file, error)),
        }
    }

    /// # Errors
    /// `failed_precondition` if the directory `path` has joined another cluster than that of the certificate.
    pub fn must_be_of(&self, path: &Path, cluster: ClusterId) -> Result<(), DfsError> {
        let Some(joined) = self.cluster.filter(|joined| *joined != cluster) else { return Ok(()) };
        Err(refusal(format!(
            "{} is of cluster {joined}, the certificate of {cluster}: use the right certificate, or an empty directory",
            path.display()
        )))
    }

    /// # Errors
    /// `failed_precondition` if the directory `path`, which has this identity, has another store.
    pub fn must_have_store(&self, path: &Path, wanted: StoreKind) -> Result<(), DfsError> {
        if self.store == wanted {
            return Ok(());
        }
        let (node, has, wanted) = (&self.node, self.store.as_str(), wanted.as_str());
        Err(refusal(format!(
            "store: {} is formatted with the {has} store, and the setting says {wanted}. To keep it, set store to {has} \
             or leave it out. To change it, start the server that way, run `dfsctl node drain {node} --wait`, `dfsctl \
             node remove {node}` and `dfsctl node allow {node}`, and start it on an empty directory",
            path.display()
        )))
    }
}

impl DataDir {
    /// Opens `path`. If it is missing or empty, its identity is a new one, in memory only until
    /// [`DataDir::format`] is called.
    ///
    /// # Errors
    /// `failed_precondition` if another process holds it, it belongs to another node, or it is not
    /// empty and has no identity; `io` for the disk's errors.
    pub fn open(
        path: &Path,
        node: &NodeId,
        clock: &dyn Clock,
        entropy: &dyn Entropy,
    ) -> Result<Self, DfsError> {
        fs::create_dir_all(path).map_err(|e| io_error(path, e))?;
        let lock = lock(path)?;
        let (identity, formatted) = match identity_of(path, node)? {
            Some(identity) => (identity, true),
            None => {
                let incarnation = Incarnation::generate(clock, entropy);
                (
                    Identity { node: node.clone(), incarnation, store: StoreKind::default(), cluster: None },
                    false,
                )
            }
        };
        let founding = read_founding(path)?;
        Ok(Self { path: path.to_owned(), identity, founding, formatted, lock: Arc::new(lock) })
    }

    /// What [`DataDir::open`] would find, without the lock and without a change. None: it is missing or empty.
    ///
    /// # Errors
    /// Those of [`DataDir::open`], but another process may hold it.
    pub fn check(path: &Path, node: &NodeId) -> Result<Option<Identity>, DfsError> {
        let lock = path.join(LOCK);
        match server_kit::preflight::writable(&lock) {
            // A server starts on such a disk, and serves reads.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem && lock.exists() => {}
            writable => writable.map_err(|error| io_error(&lock, error))?,
        }
        read_founding(path)?;
        if path.exists() { identity_of(path, node) } else { Ok(None) }
    }

    /// Says which store [`DataDir::format`] gives the directory.
    ///
    /// # Errors
    /// `failed_precondition` if it is formatted with another one.
    pub fn choose_store(&mut self, store: StoreKind) -> Result<(), DfsError> {
        if !self.formatted {
            self.identity.store = store;
        }
        self.identity.must_have_store(&self.path, store)
    }

    /// Writes the identity into the empty directory; durable when it returns. Blocks on the disk.
    ///
    /// # Errors
    /// `failed_precondition` if the directory is another one by now, or not empty any more.
    pub fn format(&mut self) -> Result<(), DfsError> {
        if self.formatted {
            return Ok(());
        }
        self.must_be_the_same()?;
        must_be_empty(&self.path)?;
        write(&self.path, FILE, &encode(&self.identity))?;
        self.formatted = true;
        Ok(())
    }

    pub fn is_formatted(&self) -> bool {
        self.formatted
    }

    /// Keeps other processes out of the directory for as long as it is held.
    pub fn lock(&self) -> Arc<File> {
        self.lock.clone()
    }

    /// Looks whether the operator's path still leads to the directory that was opened. It does not after a disk was mounted there
    /// or taken away.
    ///
    /// # Errors
    /// `failed_precondition` if it leads to another one, `io` if that cannot be found out.
    pub fn must_be_the_same(&self) -> Result<(), DfsError> {
        let opened = self.lock.metadata().map_err(|e| io_error(&self.path, e))?;
        let there = match fs::symlink_metadata(pinned_dir::named(&self.path).join(LOCK)) {
            Ok(there) => Some((there.dev(), there.ino())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io_error(&self.path, error)),
        };
        if there == Some((opened.dev(), opened.ino())) {
            return Ok(());
        }
        Err(refusal(format!(
            "{} is another directory now, because a disk was mounted there or taken away: start the server again",
            self.path.display()
        )))
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Notes the cluster that accepted this node. It is durable when this returns. Blocks on the disk.
    ///
    /// # Errors
    /// `failed_precondition` if another cluster took it before, or the directory is another one by now.
    pub fn join(&mut self, cluster: ClusterId) -> Result<(), DfsError> {
        match self.identity.cluster {
            Some(known) if known == cluster => {}
            Some(known) => {
                return Err(refusal(format!(
                    "{} belongs to cluster {known}, not to {cluster}",
                    self.path.display()
                )));
            }
            None => {
                let joined = Identity { cluster: Some(cluster), ..self.identity.clone() };
                self.must_be_the_same()?;
                write(&self.path, FILE, &encode(&joined))?;
                self.identity = joined;
            }
        }
        self.keep_spare(FILE, &encode(&self.identity));
        Ok(())
    }

    fn keep_spare(&self, name: &str, line: &[u8]) {
        if self.must_be_the_same().is_ok() {
            spare::keep(&self.path, name, line);
        }
    }

    /// The founding of the cluster that accepted this node, once it was noted.
    pub fn founding(&self) -> Option<RealmId> {
        self.founding
    }

    /// Notes the founding, once. It is durable when this returns. Blocks on the disk.
    ///
    /// # Errors
    /// `io` for the disk's errors.
    pub fn note_founding(&mut self, founding: RealmId) -> Result<(), DfsError> {
        let line = format!("{founding}\n");
        if self.founding.is_none() {
            self.must_be_the_same()?;
            write(&self.path, FOUNDING, line.as_bytes())?;
            self.founding = Some(founding);
        }
        if self.founding == Some(founding) {
            self.keep_spare(FOUNDING, line.as_bytes());
        }
        Ok(())
    }
}

/// None: the directory is empty. Refuses that of another node, and one with other files.
fn identity_of(path: &Path, node: &NodeId) -> Result<Option<Identity>, DfsError> {
    let Some(identity) = Identity::read(path)? else { return must_be_empty(path).map(|()| None) };
    if identity.node != *node {
        return Err(refusal(format!(
            "{} belongs to node {}, not to {node}: start it with --id {1}, or give {node} its own directory",
            path.display(),
            identity.node
        )));
    }
    Ok(Some(identity))
}

fn read_founding(path: &Path) -> Result<Option<RealmId>, DfsError> {
    match spare::read_either(path, FOUNDING) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).trim().parse().map(Some).map_err(|_| {
            refusal(format!(
                "{} is damaged: copy that file from another chunk server of this cluster, or from a snapshot of this disk",
                path.join(FOUNDING).display()
            ))
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(&path.join(FOUNDING), error)),
    }
}

/// Reads at most [`MOST_BYTES`] of a regular file. It does not follow a link, nor wait for a pipe.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = regular(OpenOptions::new().read(true), path)?;
    let mut bytes = Vec::new();
    file.take(MOST_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn regular(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = options.custom_flags(flags.bits().cast_signed()).open(path)?;
    match file.metadata()?.is_file() {
        true => Ok(file),
        false => Err(io::Error::new(io::ErrorKind::InvalidInput, "is not a regular file")),
    }
}

fn lock(path: &Path) -> Result<File, DfsError> {
    let name = path.join(LOCK);
    let file = match regular(OpenOptions::new().create(true).truncate(false).write(true), &name) {
        // A disk that takes no writes can still be read from, by one process at a time.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
            regular(OpenOptions::new().read(true), &name)
        }
        result => result,
    };
    let file = file.map_err(|e| io_error(&name, e))?;
    rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| refusal(format!("{} is in use by another process: stop that first", path.display())))?;
    Ok(file)
}

/// Files that this module or a new file system leaves in a directory do not count. Nor does the folder in which a cluster of one
/// machine keeps its metadata.
fn must_be_empty(path: &Path) -> Result<(), DfsError> {
    for entry in fs::read_dir(path).map_err(|e| io_error(path, e))? {
        let name = entry.map_err(|e| io_error(path, e))?.file_name();
        if !is_system_entry(&name) && ![LOCK, "IDENTITY.new", "metadata"].iter().any(|known| name == *known) {
            return Err(refusal(format!(
                "{} holds {name:?} but no {FILE}: it is not empty and not a chunk server's; \
                 put the file back, or start on an empty directory",
                path.display()
            )));
        }
    }
    Ok(())
}

pub(super) fn write(path: &Path, name: &str, bytes: &[u8]) -> Result<(), DfsError> {
    atomic_file::replace(&path.join(name), bytes, atomic_file::Options::default())
        .map_err(|e| io_error(path, e))
}

fn encode(identity: &Identity) -> Vec<u8> {
    let disk = Disk {
        format: match identity.store {
            StoreKind::Segment => SEGMENT_FORMAT,
            StoreKind::Flat => FLAT_FORMAT,
        },
        node_id: identity.node.to_string(),
        incarnation: identity.incarnation.to_string(),
        cluster_id: identity.cluster.map(|id| id.to_string()),
    };
    let mut text = serde_json::to_vec(&disk).expect("plain strings always encode");
    text.push(b'\n');
    text
}

fn decode(bytes: &[u8]) -> Result<Identity, DfsError> {
    let disk: Disk = serde_json::from_slice(bytes).map_err(|e| refusal(format!("not an identity: {e}")))?;
    let store = match disk.format {
        SEGMENT_FORMAT => StoreKind::Segment,
        FLAT_FORMAT => StoreKind::Flat,
        format => {
            return Err(refusal(format!(
                "identity format {format} is not known here: start the release that wrote it"
            )));
        }
    };
    Ok(Identity {
        node: disk.node_id.parse()?,
        incarnation: disk.incarnation.parse()?,
        store,
        cluster: disk.cluster_id.map(|id| id.parse()).transpose()?,
    })
}

fn refusal(message: String) -> DfsError {
    DfsError::new(ErrorCode::FailedPrecondition, message)
}

pub(super) fn io_error(path: &Path, error: io::Error) -> DfsError {
    DfsError::new(ErrorCode::Io, format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use dfs_types::{OsEntropy, SystemClock};

    use super::*;

    fn open(path: &Path, node: &str) -> Result<DataDir, DfsError> {
        DataDir::open(path, &NodeId::new(node).unwrap(), &SystemClock::new(), &OsEntropy)
    }

    fn formatted(path: &Path, node: &str) -> DataDir {
        let mut dir = open(path, node).unwrap();
        dir.format().unwrap();
        dir
    }

    #[test]
    fn an_empty_directory_is_formatted_once_and_only_when_asked() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!open(dir.path(), "n1").unwrap().is_formatted());
        assert!(!dir.path().join(FILE).exists(), "it was opened, no more");
        let first = formatted(dir.path(), "n1").identity().clone();
        assert_eq!(first.cluster, None);
        let again = formatted(dir.path(), "n1");
        assert!(again.is_formatted() && *again.identity() == first);
    }

    /// The server waits on the empty mount point, and then the disk is mounted. The directory that the server
    /// has opened is now hidden below the disk.
    #[test]
    fn a_disk_that_is_mounted_meanwhile_is_not_formatted() {
        let folder = tempfile::tempdir().unwrap();
        let (path, disk) = (folder.path().join("data"), folder.path().join("disk"));
        let mut waiting = open(&path, "n1").unwrap();
        waiting.must_be_the_same().unwrap();
        fs::rename(&path, folder.path().join("below")).unwrap();
        drop(formatted(&disk, "n1"));
        let before = fs::read(disk.join(FILE)).unwrap();
        fs::rename(&disk, &path).unwrap();
        let refused = waiting.format().unwrap_err();
        assert!(refused.message.contains("start the server again"), "{refused}");
        assert_eq!(fs::read(path.join(FILE)).unwrap(), before);
    }

    /// If there was an identity on the empty mount point, a later start without the disk would look as if all
    /// chunks were lost.
    #[test]
    fn nothing_is_noted_where_a_disk_was_taken_away() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data");
        let mut held = formatted(&path, "n1");
        fs::rename(&path, folder.path().join("taken away")).unwrap();
        fs::create_dir(&path).unwrap();
        assert!(held.join(ClusterId([3; 16])).is_err());
        assert!(held.note_founding(RealmId([7; 16])).is_err());
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0);
    }

    #[test]
    fn what_it_joined_is_remembered_and_final() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = ClusterId([3; 16]);
        formatted(dir.path(), "n1").join(cluster).unwrap();
        open(dir.path(), "n1").unwrap().note_founding(RealmId([7; 16])).unwrap();
        let mut again = open(dir.path(), "n1").unwrap();
        again.note_founding(RealmId([8; 16])).unwrap();
        assert_eq!((again.identity().cluster, again.founding()), (Some(cluster), Some(RealmId([7; 16]))));
        again.join(cluster).unwrap();
        assert_eq!(again.join(ClusterId([4; 16])).unwrap_err().code, ErrorCode::FailedPrecondition);
    }

    /// One flipped bit stopped a server whose only disk was otherwise whole.
    #[test]
    fn no_flipped_bit_changes_what_a_registered_directory_is() {
        let dir = tempfile::tempdir().unwrap();
        let register = || {
            let mut opened = formatted(dir.path(), "n1");
            let before = (opened.identity().clone(), opened.founding());
            opened.join(ClusterId([3; 16])).unwrap();
            opened.note_founding(RealmId([7; 16])).unwrap();
            before
        };
        register();
        let (registered, node) = (register(), NodeId::new("n1").unwrap());
        for name in [FILE, FOUNDING, "IDENTITY.copy", "FOUNDING.copy"] {
            let file = dir.path().join(name);
            let whole = fs::read(&file).unwrap();
            for bit in 0..whole.len() * 8 {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                fs::write(&file, bytes).unwrap();
                let found =
                    (identity_of(dir.path(), &node).unwrap().unwrap(), read_founding(dir.path()).unwrap());
                assert_eq!(found, registered, "bit {bit} of {name}");
            }
            assert_eq!(register(), registered);
            assert_eq!(fs::read(&file).unwrap(), whole, "{name} is written again");
        }
    }

    #[test]
    fn foreign_locked_and_unmarked_directories_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let held = formatted(dir.path(), "n1");
        assert!(open(dir.path(), "n1").is_err(), "held by another");
        drop(held);
        assert!(open(dir.path(), "n2").is_err(), "another node's");
        fs::write(dir.path().join("segment"), b"x").unwrap();
        fs::remove_file(dir.path().join(FILE)).unwrap();
        assert!(open(dir.path(), "n1").is_err(), "its marker is lost");
    }

    /// A file of format 1 as an older server wrote it. Every later version must be able to open it.
    #[test]
    fn format_1_reads_as_it_was_written() {
        let golden = br#"{"format":1,"node_id":"n1","incarnation":"01000000-0000-0000-0000-000000000002","cluster_id":null}
"#;
        let identity = decode(golden).unwrap();
        assert_eq!((identity.incarnation.0[15], identity.store), (2, StoreKind::Segment));
        assert_eq!(encode(&identity), golden);
        assert!(decode(&encode(&identity)[..40]).is_err());
        assert!(decode(&String::from_utf8_lossy(golden).replace(":1,", ":3,").into_bytes()).is_err());
    }

    /// Releases 0.1 and 0.8 refuse every format but 1. With a further field they would call the file damaged instead.
    #[test]
    fn format_2_is_a_flat_store() {
        let golden = br#"{"format":2,"node_id":"n1","incarnation":"01000000-0000-0000-0000-000000000002","cluster_id":null}
"#;
        let identity = decode(golden).unwrap();
        assert_eq!(identity.store, StoreKind::Flat);
        assert_eq!(encode(&identity), golden);
    }

    #[test]
    fn a_directory_keeps_the_store_that_it_was_formatted_with() {
        for (store, other) in [(StoreKind::Flat, StoreKind::Segment), (StoreKind::Segment, StoreKind::Flat)] {
            let folder = tempfile::tempdir().unwrap();
            let mut dir = open(folder.path(), "n1").unwrap();
            dir.choose_store(store).unwrap();
            dir.format().unwrap();
            dir.join(ClusterId([3; 16])).unwrap();
            drop(dir);
            let mut dir = open(folder.path(), "n1").unwrap();
            let refused = dir.choose_store(other).unwrap_err();
            assert!(refused.message.contains("dfsctl node drain n1"), "{refused}");
            assert_eq!(dir.identity().store, store);
            dir.choose_store(store).unwrap();
        }
    }
}
