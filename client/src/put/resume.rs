//! The resume file, with which an interrupted put can go on. It names the upload, the file, and the ids of the sealed
//! chunks, in lines of JSON. It holds no key and no hash of the plaintext, and only its owner can read it.
//!
//! If a crash cut the last line, it is ignored. The note alone is never trusted: every chunk is read and sealed again,
//! and must have the id that is noted here. A put whose note cannot be written goes on without it.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use chunk_format::page::ChunkListHasher;
use dfs_types::{ChunkId, ClusterId, Secret, UploadId};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::chunk::{DoneChunk, SentChunk};
use super::source::FileStamp;
use crate::options::Policy;

const FORMAT: u32 = 2;
/// A longer line cannot be from this program.
const MAX_LINE_BYTES: usize = 64 * 1024;

#[derive(Serialize, Deserialize, PartialEq, Eq, Clone, Debug)]
struct Head {
    format: u32,
    cluster_id: String,
    upload_id: String,
    /// The destination.
    path: String,
    source: PathBuf,
    size: u64,
    modified_ns: u64,
    /// The policy that was asked for; zeroes: that of the bucket. Notes of format 1 do not say it.
    #[serde(default)]
    target: u32,
    #[serde(default)]
    min_ack: u32,
}

#[derive(Serialize, Deserialize)]
struct Line {
    index: u32,
    chunk_id: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    compressed: bool,
}

/// What an earlier put noted.
#[derive(Debug)]
pub(crate) struct Noted {
    pub upload: UploadId,
    /// Whether it is about this source, unchanged, this destination and this policy.
    pub matches: bool,
    pub sent: BTreeMap<u32, SentChunk>,
}

/// The open note of a running put.
pub(crate) struct Note {
    path: PathBuf,
    file: File,
    /// It names no chunk, so the next put would gain nothing from it.
    pub is_empty: bool,
}

/// Hashes the chunks of a continued put in the order of the file. The note is not synced, so after a power loss it may name
/// other chunks than the pages have. The leader then refuses the commit by this hash.
#[derive(Default)]
pub(crate) struct ChunkList {
    hasher: ChunkListHasher,
    next: u32,
    /// Chunks that were done before an earlier one.
    waiting: BTreeMap<u32, (ChunkId, u64, Secret<32>)>,
}

impl ChunkList {
    pub fn add(&mut self, chunk: &DoneChunk) {
        self.waiting.insert(chunk.index, (chunk.id, chunk.size, chunk.secret.clone()));
        while let Some((id, size, secret)) = self.waiting.remove(&self.next) {
            self.hasher.chunk(id.as_bytes(), size, secret.expose());
            self.next += 1;
        }
    }

    pub fn hash(&self) -> [u8; 32] {
        self.hasher.finish()
    }
}

/// The source, the destination and the policy of a put. An upload for others is not continued.
pub(crate) struct About<'a> {
    pub cluster: ClusterId,
    pub path: &'a str,
    pub stamp: &'a FileStamp,
    /// `None`: that of the bucket.
    pub policy: Option<Policy>,
}

impl About<'_> {
    fn head(&self, upload: UploadId) -> Head {
        // The same file can be named in different ways.
        let source = self.stamp.path.canonicalize().unwrap_or_else(|_| self.stamp.path.clone());
        let policy = self.policy.unwrap_or(Policy { target: 0, min_ack: 0 });
        Head {
            format: FORMAT,
            cluster_id: self.cluster.to_string(),
            upload_id: upload.to_string(),
            path: self.path.to_owned(),
            source,
            size: self.stamp.size,
            modified_ns: self.stamp.modified_ns,
            target: policy.target,
            min_ack: policy.min_ack,
        }
    }
}

/// Opens the note at `path` and reads what an earlier put left. `None` if another put of the same file is writing it
/// now, or if it cannot be opened. This put then runs without a note.
pub(crate) fn open(path: &Path, about: &About<'_>) -> Option<(Note, Option<Noted>)> {
    let file = open_file(path).inspect_err(|error| cannot_go_on(path, error)).ok()?;
    flock(&file, FlockOperation::NonBlockingLockExclusive).ok()?;
    let noted = read(&file, about);
    Some((Note { path: path.to_owned(), file, is_empty: true }, noted))
}

fn open_file(path: &Path) -> io::Result<File> {
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        std::fs::create_dir_all(parent)?;
    }
    let mut options = OpenOptions::new();
    options.read(true).append(true).create(true).mode(0o600).custom_flags(libc::O_NOFOLLOW).open(path)
}

/// Writes into the note, if there is one. If that fails, the put goes on without it.
pub(crate) fn write(note: &mut Option<Note>, lines: impl FnOnce(&mut Note) -> io::Result<()>) {
    let Some(inner) = note else { return };
    if let Err(error) = lines(inner) {
        cannot_go_on(&inner.path, &error);
        if let Some(note) = note.take() {
            note.remove();
        }
    }
}

fn cannot_go_on(path: &Path, error: &io::Error) {
    let path = path.display();
    tracing::warn!(%path, %error, "no resume file: if this put is interrupted, it begins from the start");
}

fn read(file: &File, about: &About<'_>) -> Option<Noted> {
    let mut lines = BufReader::new(file).split(b'\n').map_while(|line| line.ok());
    let head: Head = serde_json::from_slice(&lines.next()?).ok()?;
    let upload: UploadId = head.upload_id.parse().ok()?;
    if head.cluster_id != about.cluster.to_string() {
        return None;
    }
    let matches = head == about.head(upload);
    let mut sent = BTreeMap::new();
    for line in lines {
        if line.len() > MAX_LINE_BYTES {
            break;
        }
        let Ok(line) = serde_json::from_slice::<Line>(&line) else { break };
        let Ok(id) = line.chunk_id.parse() else { break };
        sent.insert(line.index, SentChunk { id, compressed: line.compressed });
    }
    Some(Noted { upload, matches, sent })
}

impl Note {
    /// Begins the note again, for this upload, of which nothing was sent yet.
    pub fn begin(&mut self, about: &About<'_>, upload: UploadId) -> io::Result<()> {
        self.file.set_len(0)?;
        self.write(&about.head(upload))
    }

    /// Notes a chunk that nodes have. This writes a hundred bytes into the page cache, so it needs no thread of its
    /// own.
    pub fn sent(&mut self, index: u32, chunk: SentChunk) -> io::Result<()> {
        self.is_empty = false;
        self.write(&Line { index, chunk_id: chunk.id.to_string(), compressed: chunk.compressed })
    }

    fn write<T: Serialize>(&mut self, value: &T) -> io::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');
        self.file.write_all(&line)
    }

    /// Removes the note, because the put is done or cannot be continued.
    pub fn remove(self) {
        if let Err(error) = std::fs::remove_file(&self.path) {
            tracing::debug!(path = %self.path.display(), %error, "a resume file stayed behind");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::ChunkId;
    use std::os::unix::fs::PermissionsExt;

    fn stamp(size: u64) -> FileStamp {
        FileStamp { path: "/nowhere/source".into(), size, modified_ns: 5 }
    }

    #[test]
    fn a_note_reads_back_and_forgets_a_cut_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state/put.json");
        let first = stamp(9);
        let about = About { cluster: ClusterId([1; 16]), path: "/b/k", stamp: &first, policy: None };
        let upload = UploadId([2; 16]);
        let (mut note, noted) = open(&path, &about).unwrap();
        assert!(noted.is_none());
        note.begin(&about, upload).unwrap();
        let raw = SentChunk { id: ChunkId([3; 32]), compressed: false };
        let compressed = SentChunk { id: ChunkId([4; 32]), compressed: true };
        note.sent(0, raw).unwrap();
        note.sent(2, compressed).unwrap();
        note.file.write_all(b"{\"index\":3,\"chu").unwrap();
        assert!(open(&path, &about).is_none(), "another put holds the note");
        drop(note);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);

        let (note, noted) = open(&path, &about).unwrap();
        let noted = noted.unwrap();
        assert!(noted.matches && noted.upload == upload);
        assert_eq!(noted.sent, BTreeMap::from([(0, raw), (2, compressed)]));
        drop(note);

        let changed = stamp(10);
        let other_source = About { stamp: &changed, ..about };
        let other_policy = About { policy: Some(Policy::copies(1)), ..about };
        for other in [other_source, other_policy] {
            let (_, noted) = open(&path, &other).unwrap();
            assert!(!noted.unwrap().matches);
        }
        let (note, _) = open(&path, &about).unwrap();
        note.remove();
        assert!(!path.exists());
    }

    #[test]
    fn a_note_of_another_cluster_or_of_rubbish_is_no_note() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n");
        let stamp = stamp(9);
        let about = About { cluster: ClusterId([1; 16]), path: "/b/k", stamp: &stamp, policy: None };
        let (mut note, _) = open(&path, &about).unwrap();
        note.begin(&about, UploadId([2; 16])).unwrap();
        drop(note);
        let other = About { cluster: ClusterId([9; 16]), ..about };
        assert!(open(&path, &other).unwrap().1.is_none());
        std::fs::write(&path, b"\xff\xfe rubbish\n").unwrap();
        assert!(open(&path, &other).unwrap().1.is_none());
    }
}
