//! All files of a state in one stream: each file's name, length and BLAKE3, then its content. A restore comes this way, and so
//! do snapshots from and to members that cannot fetch them (`transfer/`).
//!
//! The receiver writes into a folder of its own, and checks and syncs everything before openraft hears of it. If a
//! transfer breaks off, nothing of it counts.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1::raft_client::RaftClient;
use dfs_proto::v1::snapshot_part::Part;
use dfs_proto::v1::{DiskRoom, SnapshotHead, SnapshotPart};
use dfs_types::limits::MAX_STATE_FILES;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::client::Failed;
use crate::storage::exports::Export;
use crate::storage::files;
use crate::storage::snapshot::SnapshotHandle;
use crate::storage::staging::FileWriter;
use crate::storage::state_store::StateStore;
use crate::transfer::must_fit;
use crate::transfer::source::FileReader;
use crate::types::{SnapshotMeta, Vote, decode, encode};

/// Messages that wait between disk and network.
pub const PARTS_IN_FLIGHT: usize = 8;
/// A transfer that stands still for so long is given up.
pub const STALL: Duration = Duration::from_secs(20);
/// A transfer that is slower than this on average is given up.
const MIN_BYTES_PER_SECOND: u64 = 1 << 20;
const MAX_NAME_BYTES: usize = 64;

fn deadline(bytes: u64) -> Duration {
    STALL * 3 + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND)
}

/// Sends `export` to its reader and waits until it is installed there.
pub async fn send(
    mut client: RaftClient<Channel>,
    state: &Arc<StateStore>,
    vote: Vote,
    export: Arc<Export>,
) -> Result<(), Failed> {
    let manifest = loop {
        if let Some(manifest) = export.manifest(STALL).await.map_err(Failed)? {
            break manifest;
        }
    };
    let (state, path) = (Arc::clone(state), export.path().to_owned());
    let applied = tokio::task::spawn_blocking(move || state.inspect(&path)).await.map_err(Failed::new)?;
    let (last_log_id, last_membership) = applied.map_err(Failed::new)?;
    let total_bytes = export.total_bytes;
    let head = SnapshotHead {
        rejoin: Vec::new(),
        target_raft_id: export.reader.to_be_bytes().to_vec().into(),
        vote: encode(&vote).into(),
        meta: encode(&SnapshotMeta { last_log_id, last_membership }).into(),
        total_bytes,
    };
    let (parts, stream) = mpsc::channel(PARTS_IN_FLIGHT);
    // If this ends early, the receiver refuses what it has got.
    tokio::task::spawn_blocking(move || {
        let send = |part| parts.blocking_send(SnapshotPart { part: Some(part) }).ok();
        send(Part::Head(head))?;
        for file in manifest.iter() {
            send(Part::File(file.clone()))?;
            let mut reader = FileReader::new(Arc::clone(&export), file.clone(), 0);
            while let Some(data) = reader.read().ok()? {
                send(Part::Data(data))?;
            }
        }
        Some(())
    });
    let mut request = Request::new(ReceiverStream::new(stream));
    request.set_timeout(deadline(total_bytes));
    let answered = timeout(deadline(total_bytes), client.install_snapshot(request)).await;
    let answer = answered.map_err(|_| Failed::new("the snapshot took too long"))?;
    // If the member has a higher vote, the next heartbeat says so too.
    answer.map(drop).map_err(|status| Failed::new(status.message()))
}

/// A snapshot that has arrived, complete and durable.
#[derive(Debug)]
pub struct Received {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub handle: SnapshotHandle,
}

/// Takes a snapshot meant for `raft_id`, if it fits into `room`.
pub async fn receive(
    store: Arc<StateStore>,
    raft_id: u64,
    room: Option<DiskRoom>,
    mut stream: Streaming<SnapshotPart>,
) -> Result<Received, Status> {
    let Some(Part::Head(head)) = next(&mut stream).await? else {
        return Err(Status::invalid_argument("a snapshot begins with its head"));
    };
    if *head.target_raft_id != raft_id.to_be_bytes() {
        return Err(Status::failed_precondition("the snapshot is meant for another raft id"));
    }
    let wrong = |error| Status::invalid_argument(format!("head: {error}"));
    let vote: Vote = decode(&head.vote).map_err(wrong)?;
    let meta: SnapshotMeta = decode(&head.meta).map_err(wrong)?;
    must_fit(head.total_bytes, room).map_err(Status::resource_exhausted)?;
    let handle = receive_files(&store, head.total_bytes, &mut stream).await?;
    let received = handle.clone();
    let (last_log_id, last_membership) = tokio::task::spawn_blocking(move || store.inspect(received.path()))
        .await
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(|error| Status::invalid_argument(format!("snapshot: {error}")))?;
    if last_log_id != meta.last_log_id || last_membership != meta.last_membership {
        return Err(Status::invalid_argument("the snapshot is not what its head says"));
    }
    Ok(Received { vote, meta, handle })
}

/// Receives files of `total` bytes together. They are complete, checked and durable when it returns.
pub async fn receive_files(
    store: &Arc<StateStore>,
    total: u64,
    stream: &mut Streaming<SnapshotPart>,
) -> Result<SnapshotHandle, Status> {
    let (parts, received) = mpsc::channel(PARTS_IN_FLIGHT);
    let transfer = store.arriving.begin(total);
    let store = Arc::clone(store);
    let writer = tokio::task::spawn_blocking(move || {
        let handle = store.incoming()?;
        write_files(handle.path(), total, received)?;
        Ok::<_, io::Error>(handle)
    });
    let feed = async {
        while let Some(part) = next(stream).await? {
            if let Part::Data(data) = &part {
                transfer.add(data.len() as u64);
            }
            // If the writer has ended, it has failed, and its error is the answer.
            if parts.send(part).await.is_err() {
                break;
            }
        }
        drop(parts);
        Ok::<_, Status>(())
    };
    let fed = timeout(deadline(total), feed).await;
    fed.map_err(|_| Status::deadline_exceeded("the snapshot took too long"))??;
    writer
        .await
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(|error| Status::invalid_argument(format!("snapshot: {error}")))
}

pub async fn next(stream: &mut Streaming<SnapshotPart>) -> Result<Option<Part>, Status> {
    let message = timeout(STALL, stream.message()).await;
    let message = message.map_err(|_| Status::deadline_exceeded("the snapshot stands still"))??;
    match message {
        None => Ok(None),
        Some(SnapshotPart { part: Some(part) }) => Ok(Some(part)),
        Some(SnapshotPart { part: None }) => Err(Status::invalid_argument("an empty part")),
    }
}

/// Writes the files as their parts arrive. Everything is checked and synced when it returns.
fn write_files(dir: &Path, total: u64, mut parts: mpsc::Receiver<Part>) -> io::Result<()> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    let mut open: Option<FileWriter> = None;
    let (mut bytes, mut count) = (0u64, 0);
    loop {
        let part = parts.blocking_recv();
        if let Some(Part::Data(data)) = &part {
            open.as_mut().ok_or_else(|| invalid("bytes without a file"))?.write(data)?;
            continue;
        }
        if let Some(file) = open.take() {
            file.finish()?;
        }
        match part {
            Some(Part::File(file)) => {
                bytes = bytes.saturating_add(file.length);
                count += 1;
                if bytes > total || count > MAX_STATE_FILES {
                    return Err(invalid("more than the head announced"));
                }
                check_name(&file.name)?;
                let path = dir.join(&file.name);
                if path.try_exists()? {
                    return Err(invalid("a file comes twice"));
                }
                open = Some(FileWriter::open(path.clone(), path, &file)?);
            }
            None if bytes == total => return files::sync_dir(dir),
            None => return Err(invalid("it ended early")),
            Some(Part::Head(_) | Part::Data(_)) => return Err(invalid("a second head")),
        }
    }
}

/// Refuses a name that could lead out of the snapshot's folder.
pub fn check_name(name: &str) -> io::Result<()> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'.' || b == b'-' || b == b'_';
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.starts_with('.') || !name.bytes().all(plain) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "not the name of a snapshot's file"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use bytes::Bytes;
    use dfs_proto::v1::SnapshotFile;

    use super::*;

    fn file(name: &str, content: &[u8]) -> Part {
        let blake3 = blake3::hash(content).as_bytes().to_vec().into();
        Part::File(SnapshotFile { name: name.into(), length: content.len() as u64, blake3 })
    }

    fn write(total: u64, parts: Vec<Part>) -> (tempfile::TempDir, io::Result<()>) {
        let dir = tempfile::tempdir().unwrap();
        let (sender, receiver) = mpsc::channel(parts.len().max(1));
        for part in parts {
            sender.try_send(part).unwrap();
        }
        drop(sender);
        let written = write_files(dir.path(), total, receiver);
        (dir, written)
    }

    #[test]
    fn files_arrive_whole() {
        let data = |bytes: &'static [u8]| Part::Data(Bytes::from_static(bytes));
        let parts = vec![file("a.sst", b"hello"), data(b"hel"), data(b"lo"), file("CURRENT", b"")];
        let (dir, written) = write(5, parts);
        written.unwrap();
        assert_eq!(fs::read(dir.path().join("a.sst")).unwrap(), b"hello");
        assert!(dir.path().join("CURRENT").exists());
    }

    /// Such a state could be neither restored nor given to a new member.
    #[test]
    fn more_than_65536_files_arrive() {
        // So many fsyncs take minutes on a disk.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let (sender, receiver) = mpsc::channel(65_537);
        (0..65_537).for_each(|number| sender.try_send(file(&format!("{number}.sst"), b"")).unwrap());
        drop(sender);
        write_files(dir.path(), 0, receiver).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 65_537);
    }

    #[test]
    fn damage_and_tricks_are_refused() {
        let data = |bytes: &'static [u8]| Part::Data(Bytes::from_static(bytes));
        for (total, parts) in [
            (5, vec![file("a", b"hello"), data(b"hellO")]),
            (5, vec![file("a", b"hello"), data(b"hell")]),
            (5, vec![file("a", b"hello"), data(b"hello!")]),
            (9, vec![file("a", b"hello"), data(b"hello")]),
            (4, vec![file("a", b"hello"), data(b"hello")]),
            (0, vec![file("../a", b"")]),
            (0, vec![file("", b"")]),
            (0, vec![file(".a", b"")]),
            (0, vec![file("a/b", b"")]),
            (0, vec![file("a", b""), file("a", b"")]),
            (5, vec![data(b"hello")]),
            (0, vec![Part::Head(SnapshotHead::default())]),
        ] {
            assert!(write(total, parts.clone()).1.is_err(), "{parts:?}");
        }
    }
}
