//! The files on the servers' disks, read and changed from outside. A successful read through the cluster proves that one copy
//! is good. Here all copies are counted, while the servers run or after they have stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chunk_format::record::{
    RECORD_HEADER_BYTES, RecordHeader, RecordKind, RecordPlace, SEGMENT_HEADER_BYTES, SegmentHeader,
    TRAILER_BYTES, Trailer, groups_offset, trailer_offset,
};
use dfs_types::{ChunkId, ChunkKey, Position};

use crate::cluster::Cluster;
use crate::wait::until;

/// One complete data record, or a chunk file of a flat store.
#[derive(Clone, Debug)]
pub struct DataRecord {
    pub file: PathBuf,
    pub offset: u64,
    /// Where the sealed bytes begin in the file.
    pub sealed_offset: u64,
    pub header: RecordHeader,
}

impl DataRecord {
    pub fn in_segment(file: &Path, offset: u64, header: RecordHeader) -> Self {
        Self { file: file.to_owned(), offset, sealed_offset: offset + RECORD_HEADER_BYTES as u64, header }
    }
}

/// All complete data records in a data directory that no later delete record makes invalid.
pub fn data_records(data_dir: &Path) -> Result<Vec<DataRecord>> {
    let (mut found, mut deleted) = (Vec::new(), BTreeMap::<ChunkKey, Position>::new());
    for path in segment_files(data_dir)? {
        for (offset, header) in records(&path).with_context(|| path.display().to_string())? {
            match header.kind {
                RecordKind::Data => found.push(DataRecord::in_segment(&path, offset, header)),
                RecordKind::Delete => {
                    let below = deleted.entry(ChunkKey::new(header.realm, header.chunk)).or_default();
                    *below = header.epoch.max(*below);
                }
                RecordKind::Touch | RecordKind::Quarantine | RecordKind::Seal => {}
            }
        }
    }
    found.retain(|record: &DataRecord| {
        deleted
            .get(&ChunkKey::new(record.header.realm, record.header.chunk))
            .is_none_or(|below| record.header.epoch >= *below)
    });
    found.extend(chunk_files(data_dir)?);
    Ok(found)
}

/// The chunk files of a flat store that have a valid header slot; none for a segment store. They are read as
/// docs/reference/formats.md describes them, without the server's code.
pub fn chunk_files(data_dir: &Path) -> Result<Vec<DataRecord>> {
    let chunks = data_dir.join("chunks");
    let files = if chunks.is_dir() { files_below(&chunks)? } else { Vec::new() };
    // Temporary files have an extension.
    Ok(files.into_iter().filter(|path| path.extension().is_none()).filter_map(chunk_file).collect())
}

fn chunk_file(path: PathBuf) -> Option<DataRecord> {
    const BLOCK: usize = 4096;
    let mut head = [0u8; 2 * BLOCK];
    // A running server may have deleted the file.
    File::open(&path).ok()?.read_exact_at(&mut head, 0).ok()?;
    let number = |slot: &[u8], at: usize| u64::from_be_bytes(slot.as_chunks::<8>().0[at / 8]);
    let is_valid =
        |slot: &&[u8]| slot.starts_with(b"DFSCHUNK\x01") && blake3::hash(&slot[..96]) == slot[96..128];
    let slot = head.chunks(BLOCK).filter(is_valid).max_by_key(|slot| number(slot, 16))?;
    let key = ChunkKey::from_slices(&slot[48..64], &slot[64..96]).ok()?;
    let header = RecordHeader {
        kind: RecordKind::Data,
        quarantined: slot[9] == 1,
        tag: [0; 16],
        realm: key.realm,
        chunk: key.chunk,
        epoch: Position(number(slot, 32)),
        sealed_length: number(slot, 24),
        target: RecordPlace::default(),
        sequence: 0,
    };
    Some(DataRecord { file: path, offset: 0, sealed_offset: head.len() as u64, header })
}

/// Files that begin with a segment header.
pub fn segment_files(data_dir: &Path) -> Result<Vec<PathBuf>> {
    let mut segments = Vec::new();
    for path in files_below(data_dir)? {
        let mut head = [0u8; SEGMENT_HEADER_BYTES];
        // A running server may have deleted the file.
        let Ok(file) = File::open(&path) else { continue };
        if file.read_exact_at(&mut head, 0).is_ok() && SegmentHeader::decode(&head).is_ok() {
            segments.push(path);
        }
    }
    segments.sort();
    Ok(segments)
}

/// The records of a segment file with their offsets, up to the first damaged header. Incomplete data records are left
/// out.
pub fn records(path: &Path) -> Result<Vec<(u64, RecordHeader)>> {
    let file = File::open(path)?;
    let mut head = [0u8; SEGMENT_HEADER_BYTES];
    file.read_exact_at(&mut head, 0)?;
    let segment = SegmentHeader::decode(&head)?;
    let mut found = Vec::new();
    let mut offset = SEGMENT_HEADER_BYTES as u64;
    let mut raw = [0u8; RECORD_HEADER_BYTES];
    while file.read_exact_at(&mut raw, offset).is_ok() {
        let Ok(header) = RecordHeader::decode(&raw, Some(&segment.tag)) else { break };
        let extent = header.extent_bytes();
        if header.kind != RecordKind::Data || complete(&file, offset, &raw, &header) {
            found.push((offset, header));
        }
        offset += extent;
    }
    Ok(found)
}

fn complete(file: &File, offset: u64, raw: &[u8; RECORD_HEADER_BYTES], header: &RecordHeader) -> bool {
    let groups_at = groups_offset(header.sealed_length);
    let trailer_at = trailer_offset(header.sealed_length);
    let mut groups = vec![0u8; (trailer_at - groups_at) as usize];
    let mut trailer = [0u8; TRAILER_BYTES];
    file.read_exact_at(&mut groups, offset + groups_at).is_ok()
        && file.read_exact_at(&mut trailer, offset + trailer_at).is_ok()
        && Trailer::decode(&trailer, raw, &groups).is_ok()
}

/// For each chunk, on how many nodes it is. Nodes in `except` do not count.
pub fn copies(cluster: &Cluster, except: &[&str]) -> Result<BTreeMap<ChunkKey, usize>> {
    let mut counts = BTreeMap::new();
    for node in cluster.role("chunk-server")? {
        if except.contains(&node.id.as_str()) {
            continue;
        }
        let names: BTreeSet<ChunkKey> = data_records(&node.data_dir)?
            .iter()
            .map(|r| ChunkKey::new(r.header.realm, r.header.chunk))
            .collect();
        for name in names {
            *counts.entry(name).or_insert(0) += 1;
        }
    }
    Ok(counts)
}

/// The same for all nodes, as soon as each chunk has three copies. On a busy machine a put returns with two, and the third one
/// comes later.
pub fn three_copies(cluster: &Cluster) -> Result<BTreeMap<ChunkKey, usize>> {
    until("every chunk to have three copies", Duration::from_secs(60), || {
        let copies = copies(cluster, &[])?;
        let lacking = copies.values().filter(|count| **count < 3).count();
        ensure!(lacking == 0 && !copies.is_empty(), "{lacking} of {} chunks lack copies", copies.len());
        Ok(copies)
    })
}

/// Sealed bytes of all complete data records on all nodes.
pub fn chunk_bytes(cluster: &Cluster) -> Result<u64> {
    let mut total = 0;
    for node in cluster.role("chunk-server")? {
        total += data_records(&node.data_dir)?.iter().map(|r| r.header.sealed_length).sum::<u64>();
    }
    Ok(total)
}

/// How many nodes have a copy of the chunk whose bytes hash to its id.
pub fn good_copies(cluster: &Cluster, chunk: ChunkId) -> Result<usize> {
    let mut good = 0;
    for node in cluster.role("chunk-server")? {
        let records = data_records(&node.data_dir)?;
        good += usize::from(records.iter().filter(|r| r.header.chunk == chunk).any(|record| {
            let mut sealed = vec![0; record.header.sealed_length as usize];
            File::open(&record.file)
                .and_then(|f| f.read_exact_at(&mut sealed, record.sealed_offset))
                .is_ok_and(|()| blake3::hash(&sealed).as_bytes() == chunk.as_bytes())
        }));
    }
    Ok(good)
}

/// Flips one bit of a file and syncs it.
pub fn flip(path: &Path, offset: u64) -> Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut byte = [0u8];
    file.read_exact_at(&mut byte, offset)?;
    byte[0] ^= 0x40;
    file.write_all_at(&byte, offset)?;
    Ok(file.sync_all()?)
}

/// Every regular file below a folder, or the file itself.
pub fn files_below(path: &Path) -> Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in std::fs::read_dir(path).with_context(|| path.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            match files_below(&entry.path()) {
                Ok(files) => found.extend(files),
                // A running server deletes old snapshots.
                Err(_) if !entry.path().exists() => {}
                Err(error) => return Err(error),
            }
        } else if entry.file_type()?.is_file() {
            found.push(entry.path());
        }
    }
    Ok(found)
}

pub fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    for file in files_below(from)? {
        let target = to.join(file.strip_prefix(from)?);
        std::fs::create_dir_all(target.parent().context("a file has a folder")?)?;
        std::fs::copy(&file, &target).with_context(|| format!("copying {}", file.display()))?;
    }
    Ok(())
}

/// Moves the data of a node away and leaves an empty mount point. Returns both paths.
pub fn unmount(cluster: &Cluster, node: &str) -> Result<(PathBuf, PathBuf)> {
    let mount_point = cluster.process(node)?.data_dir;
    let disk = mount_point.with_file_name("disk");
    std::fs::rename(&mount_point, &disk)?;
    std::fs::create_dir(&mount_point)?;
    Ok((mount_point, disk))
}

pub fn mount(mount_point: &Path, disk: &Path) -> Result<()> {
    std::fs::remove_dir_all(mount_point)?;
    Ok(std::fs::rename(disk, mount_point)?)
}
