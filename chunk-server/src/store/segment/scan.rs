//! Walks through a segment from its first record to its last, and steps over damaged places.

use chunk_format::record::{
    ALIGNMENT, RECORD_HEADER_BYTES, RECORD_MAGIC, RecordHeader, RecordKind, SEGMENT_HEADER_BYTES,
    SegmentHeader, SegmentTag, TRAILER_BYTES, Trailer, groups_offset,
};
use chunk_format::tree::{GroupHasher, group_count};

use crate::store::disk::{DiskFile, read_exact_at};

/// Read at once, because many marks may follow each other.
const WINDOW_BYTES: usize = 16 << 10;
/// Read at once while the next header is searched for.
const SEARCH_BYTES: usize = 1 << 20;

/// A record whose header is sound.
#[derive(Clone, Debug)]
pub struct Scanned {
    pub offset: u64,
    pub header: RecordHeader,
    /// Its sequence, if it is complete: a mark, or a data record with its trailer.
    pub sequence: Option<u64>,
    /// Complete data records: from the trailer.
    pub generation: u32,
    /// Data records that are complete: the group hashes, with their checksum right.
    pub groups: Vec<[u8; 32]>,
}

/// Which segment a file is.
pub enum Identity {
    Header(SegmentHeader),
    /// Another release wrote it, and says so in a sound header.
    ForeignFormat(u8),
    /// Its header is damaged. The first record gives the tag, unless that is damaged too.
    Damaged(Option<SegmentTag>),
}

pub fn read_identity(file: &dyn DiskFile) -> Identity {
    let mut bytes = [0u8; SEGMENT_HEADER_BYTES];
    // The disk may fail for a moment, and without its header a segment is moved.
    if (0..2).any(|_| read_exact_at(file, &mut bytes, 0).is_ok()) {
        if let Some(format) = SegmentHeader::unknown_format(&bytes) {
            return Identity::ForeignFormat(format);
        }
        if let Ok(header) = SegmentHeader::decode(&bytes) {
            return Identity::Header(header);
        }
    }
    // The first record has a fixed place, so this cannot be a part of a chunk that looks like a record.
    let mut bytes = [0u8; RECORD_HEADER_BYTES];
    let read = read_exact_at(file, &mut bytes, SEGMENT_HEADER_BYTES as u64).ok();
    Identity::Damaged(read.and_then(|()| RecordHeader::decode(&bytes, None).ok()).map(|header| header.tag))
}

/// Whether nothing was ever written behind the header of a segment. If it cannot be read, the answer is no.
pub fn is_blank(file: &dyn DiskFile) -> bool {
    let header = SEGMENT_HEADER_BYTES as u64;
    let Ok(length) = file.length() else { return false };
    let mut bytes = vec![0u8; length.saturating_sub(header).min(SEARCH_BYTES as u64) as usize];
    read_exact_at(file, &mut bytes, header).is_ok() && bytes.iter().all(|byte| *byte == 0)
}

pub struct Scanner<'a> {
    file: &'a dyn DiskFile,
    tag: SegmentTag,
    length: u64,
    at: u64,
    window: Vec<u8>,
    window_at: u64,
    /// Places where a sound record should be and is not. The zeros at the end do not count.
    pub damaged: u64,
    /// The disk did not give all of it, so records may be there that were not seen.
    pub unreadable: bool,
}

impl<'a> Scanner<'a> {
    pub fn new(file: &'a dyn DiskFile, tag: SegmentTag) -> std::io::Result<Self> {
        let length = file.length()?;
        let at = SEGMENT_HEADER_BYTES as u64;
        Ok(Self { file, tag, length, at, window: Vec::new(), window_at: 0, damaged: 0, unreadable: false })
    }

    /// Where the last record seen ends.
    pub fn position(&self) -> u64 {
        self.at
    }

    fn next_header(&mut self) -> Option<(u64, RecordHeader)> {
        let header = self.view(self.at, RECORD_HEADER_BYTES, WINDOW_BYTES).map(<[u8]>::to_vec);
        if let Some(header) = header.and_then(|bytes| RecordHeader::decode(&bytes, Some(&self.tag)).ok()) {
            return Some((self.at, header));
        }
        self.search(self.at + ALIGNMENT)
    }

    /// The next place from `from` with a sound header of this segment. Reads on over what cannot be
    /// read.
    fn search(&mut self, from: u64) -> Option<(u64, RecordHeader)> {
        let mut at = from;
        while at + RECORD_HEADER_BYTES as u64 <= self.length {
            let tag = self.tag;
            let Some(window) = self.view_some(at, SEARCH_BYTES) else {
                at += SEARCH_BYTES as u64;
                continue;
            };
            let places = (0..=window.len() - RECORD_HEADER_BYTES).step_by(ALIGNMENT as usize);
            let mut steps = 0;
            for place in places {
                steps += ALIGNMENT;
                if window[place..place + 8] == RECORD_MAGIC
                    && let Ok(header) = RecordHeader::decode(&window[place..], Some(&tag))
                {
                    self.damaged += 1;
                    return Some((at + place as u64, header));
                }
            }
            at += steps;
        }
        None
    }

    /// `len` bytes at `at`, or none if they cannot be had.
    fn view(&mut self, at: u64, len: usize, ahead: usize) -> Option<&[u8]> {
        let inside = at >= self.window_at && at + len as u64 <= self.window_at + self.window.len() as u64;
        if !inside {
            self.load(at, ahead.max(len))?;
        }
        let start = (at - self.window_at) as usize;
        self.window.get(start..start + len)
    }

    /// Up to `most` bytes at `at`, at least a header's worth.
    fn view_some(&mut self, at: u64, most: usize) -> Option<&[u8]> {
        self.load(at, most)?;
        (self.window.len() >= RECORD_HEADER_BYTES).then_some(&self.window)
    }

    fn load(&mut self, at: u64, most: usize) -> Option<()> {
        let len = self.length.checked_sub(at)?.min(most as u64) as usize;
        self.window.resize(len, 0);
        self.window_at = at;
        if read_exact_at(self.file, &mut self.window, at).is_err() {
            self.window.clear();
            self.unreadable = true;
            return None;
        }
        Some(())
    }

    fn trailer(&self, offset: u64, header: &RecordHeader) -> Option<(Trailer, Vec<[u8; 32]>)> {
        let hash_bytes = 32 * group_count(header.sealed_length) as usize;
        let mut bytes = vec![0u8; hash_bytes + TRAILER_BYTES];
        read_exact_at(self.file, &mut bytes, offset + groups_offset(header.sealed_length)).ok()?;
        let (hashes, trailer) = bytes.split_at(hash_bytes);
        let trailer = Trailer::decode(trailer, &header.encode(), hashes).ok()?;
        Some((trailer, hashes.as_chunks::<32>().0.to_vec()))
    }
}

impl Iterator for Scanner<'_> {
    type Item = Scanned;

    fn next(&mut self) -> Option<Scanned> {
        let (offset, header) = self.next_header()?;
        self.at = offset + header.extent_bytes();
        let (sequence, generation, groups) = match header.kind {
            RecordKind::Data => match self.trailer(offset, &header) {
                Some((trailer, groups)) => (Some(trailer.sequence), trailer.generation, groups),
                None => (None, 0, Vec::new()),
            },
            RecordKind::Touch | RecordKind::Delete | RecordKind::Quarantine | RecordKind::Seal => {
                (Some(header.sequence), 0, Vec::new())
            }
        };
        Some(Scanned { offset, header, sequence, generation, groups })
    }
}

/// Why a copy stopped.
#[derive(PartialEq, Eq, Debug)]
pub enum CopyError<E> {
    Read(String),
    Write(E),
}

/// Gives the sealed bytes of a data record to `write`, 1 MiB at a time. Says whether they are sound.
pub fn copy_data<E>(
    file: &dyn DiskFile,
    record: &Scanned,
    mut write: impl FnMut(u64, &[u8]) -> Result<(), E>,
) -> Result<bool, CopyError<E>> {
    let sealed_length = record.header.sealed_length;
    let mut hasher = GroupHasher::with_length(sealed_length);
    let mut piece = vec![0u8; SEARCH_BYTES.min(sealed_length as usize)];
    let mut done = 0;
    while done < sealed_length {
        let len = (piece.len() as u64).min(sealed_length - done) as usize;
        let at = record.offset + RECORD_HEADER_BYTES as u64 + done;
        read_exact_at(file, &mut piece[..len], at).map_err(|error| CopyError::Read(error.to_string()))?;
        hasher.update(&piece[..len]);
        write(done, &piece[..len]).map_err(CopyError::Write)?;
        done += len as u64;
    }
    let (id, groups) = hasher.finish();
    Ok(id == record.header.chunk && groups == record.groups)
}
