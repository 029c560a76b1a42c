//! The bytes of a zip that is written while it is sent, so nothing can be changed afterwards (APPNOTE.TXT 6.3 of PKWARE).
//!
//! Content is not compressed, because most large files are already. But it stands in the blocks of deflate, as those that it
//! has for such content. They say where the content ends. So programs that read a zip from a pipe can read this one. They
//! could not if it were `stored` in the sense of zip, whose checksum has to come first.
//!
//! Sizes and places of 4 GiB and more, and 65,535 files and more, need the fields of zip64. All other zips do without, so
//! old programs read them too.
//!
//! The crate `zip` writes to something that blocks, so each slow visitor would hold a thread, and `async_zip` copies all
//! content. People without an account often have no program for tar.

use bytes::{BufMut as _, Bytes, BytesMut};
use chrono::{DateTime, Datelike as _, Timelike as _};
use crc_fast::{CrcAlgorithm, Digest};
use dfs_client::attributes::{DIRECTORY, REGULAR_FILE};

/// The longest block of deflate that is not compressed.
const BLOCK: u64 = 0xffff;
/// This value means that the size or place is in a field of zip64.
const LONG: u64 = 0xffff_ffff;
/// This value means that the count is in a field of zip64.
const MANY: u64 = 0xffff;
/// Which version of the format a reader must know: 2.0, or 4.5 for zip64.
const VERSION: u16 = 20;
const VERSION_64: u16 = 45;
/// Flags: the checksum and the sizes stand behind the content; names are UTF-8.
const SIZES_BEHIND: u16 = 1 << 3;
const UTF8: u16 = 1 << 11;
const STORED: u16 = 0;
const DEFLATE: u16 = 8;
const UNIX: u16 = 3 << 8;
/// The attribute of a directory in MS-DOS.
const DOS_DIRECTORY: u32 = 0x10;

/// What was written so far, and the list of files that stands at the end.
#[derive(Default)]
pub struct Archive {
    offset: u64,
    count: u64,
    list: BytesMut,
}

/// A file whose content is being written.
pub struct Entry {
    name: String,
    seconds: i64,
    mode: u32,
    offset: u64,
    size: u64,
    /// Bytes of the content, and of the block, that are still to come.
    left: u64,
    in_block: u64,
    crc: Digest,
}

impl Archive {
    /// Bytes that the list needs for a file with this name, at most.
    pub fn bytes_in_list(name: &str) -> u64 {
        46 + 9 + 28 + name.len() as u64
    }

    pub fn list_bytes(&self) -> u64 {
        self.list.len() as u64
    }

    /// A folder, whose name ends with a slash. It is `stored`, and has no checksum behind it: not all programs expect content
    /// there.
    pub fn folder(&mut self, name: String, seconds: i64, permissions: u32) -> Bytes {
        let crc = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        let (offset, mode) = (self.offset, DIRECTORY | permissions);
        let entry = Entry { name, seconds, mode, offset, size: 0, left: 0, in_block: 0, crc };
        let head = entry.head();
        self.offset += head.len() as u64;
        self.enlist(&entry, 0);
        head.freeze()
    }

    /// Begins a file, whose size must be known. Returns what stands before the content.
    pub fn begin(&mut self, name: String, size: u64, seconds: i64, permissions: u32) -> (Entry, Bytes) {
        let mode = REGULAR_FILE | permissions;
        let crc = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        let mut entry =
            Entry { name, seconds, mode, offset: self.offset, size, left: size, in_block: 0, crc };
        let mut head = entry.head();
        // What follows is counted at the end of the file.
        self.offset += head.len() as u64;
        if size == 0 {
            // An empty file has a block too.
            head.extend_from_slice(&entry.next_block());
        }
        (entry, head.freeze())
    }

    /// Ends a file. Returns what stands behind the content, or nothing if some of it has not come.
    pub fn end(&mut self, entry: Entry) -> Option<Bytes> {
        if entry.left > 0 {
            return None;
        }
        let crc = entry.crc.finalize() as u32;
        let packed = entry.packed();
        let mut tail = BytesMut::new();
        tail.put_u32_le(0x0807_4b50);
        tail.put_u32_le(crc);
        for size in [packed, entry.size] {
            if entry.is_long() {
                tail.put_u64_le(size);
            } else {
                tail.put_u32_le(size as u32);
            }
        }
        self.enlist(&entry, crc);
        self.offset += packed + tail.len() as u64;
        Some(tail.freeze())
    }

    fn enlist(&mut self, entry: &Entry, crc: u32) {
        let (list, packed) = (&mut self.list, entry.packed());
        list.put_u32_le(0x0201_4b50);
        list.put_u16_le(UNIX | VERSION_64);
        list.put_u16_le(entry.version());
        entry.put_method(list);
        list.put_u32_le(crc);
        let mut more = Vec::new();
        if entry.is_long() {
            more.extend([entry.size, packed]);
            list.put_u32_le(LONG as u32);
            list.put_u32_le(LONG as u32);
        } else {
            list.put_u32_le(packed as u32);
            list.put_u32_le(entry.size as u32);
        }
        if entry.offset >= LONG {
            more.push(entry.offset);
        }
        entry.put_name(list, &more, |list| {
            // No comment, the first disk, and not known to be text.
            list.put_bytes(0, 6);
            list.put_u32_le((entry.mode << 16) | if entry.is_folder() { DOS_DIRECTORY } else { 0 });
            list.put_u32_le(entry.offset.min(LONG) as u32);
        });
        self.count += 1;
    }

    /// The list of all files, with which a zip ends.
    pub fn finish(self) -> Bytes {
        let Self { offset, count, mut list } = self;
        let size = list.len() as u64;
        if count >= MANY || offset >= LONG || size >= LONG {
            list.put_u32_le(0x0606_4b50);
            // Of the rest of this record.
            list.put_u64_le(44);
            list.put_u16_le(UNIX | VERSION_64);
            list.put_u16_le(VERSION_64);
            list.put_u64_le(0);
            for field in [count, count, size, offset] {
                list.put_u64_le(field);
            }
            list.put_u32_le(0x0706_4b50);
            list.put_u32_le(0);
            list.put_u64_le(offset + size);
            list.put_u32_le(1);
        }
        list.put_u32_le(0x0605_4b50);
        list.put_u32_le(0);
        list.put_u16_le(count.min(MANY) as u16);
        list.put_u16_le(count.min(MANY) as u16);
        list.put_u32_le(size.min(LONG) as u32);
        list.put_u32_le(offset.min(LONG) as u32);
        list.put_u16_le(0);
        list.freeze()
    }
}

impl Entry {
    /// The next part of the content, as it stands in the zip. What is more than the size is left out.
    pub fn blocks(&mut self, mut content: Bytes) -> Vec<Bytes> {
        content.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.crc.update(&content);
        let mut blocks = Vec::new();
        while !content.is_empty() {
            if self.in_block == 0 {
                blocks.push(Bytes::copy_from_slice(&self.next_block()));
            }
            let part = content.split_to(content.len().min(self.in_block as usize));
            self.in_block -= part.len() as u64;
            self.left -= part.len() as u64;
            blocks.push(part);
        }
        blocks
    }

    fn head(&self) -> BytesMut {
        let mut head = BytesMut::new();
        head.put_u32_le(0x0403_4b50);
        head.put_u16_le(self.version());
        self.put_method(&mut head);
        // The checksum and the sizes are not known here.
        head.put_u32_le(0);
        let unknown = if self.is_long() { LONG as u32 } else { 0 };
        head.put_u32_le(unknown);
        head.put_u32_le(unknown);
        let more: &[u64] = if self.is_long() { &[0, 0] } else { &[] };
        self.put_name(&mut head, more, |_| {});
        head
    }

    fn is_folder(&self) -> bool {
        self.mode & DIRECTORY != 0
    }

    /// What stands before a block: whether it is the last one, and its length twice.
    fn next_block(&mut self) -> [u8; 5] {
        self.in_block = self.left.min(BLOCK);
        let length = self.in_block as u16;
        let ([a, b], [c, d]) = (length.to_le_bytes(), (!length).to_le_bytes());
        [u8::from(self.left <= BLOCK), a, b, c, d]
    }

    /// The bytes of the content with its blocks.
    fn packed(&self) -> u64 {
        if self.is_folder() { 0 } else { self.size + 5 * self.size.div_ceil(BLOCK).max(1) }
    }

    fn is_long(&self) -> bool {
        self.packed() >= LONG
    }

    fn version(&self) -> u16 {
        if self.is_long() || self.offset >= LONG { VERSION_64 } else { VERSION }
    }

    /// How the content is written, and from when it is. The format has two seconds as its unit, no time zone, and begins with
    /// 1980. `put_name` writes the time again as Unix has it.
    fn put_method(&self, out: &mut BytesMut) {
        let time = DateTime::from_timestamp(self.seconds, 0).unwrap_or_default();
        let (date, of_day) = match u16::try_from(time.year() - 1980) {
            Ok(year @ 0..=127) => (
                (year << 9) | ((time.month() as u16) << 5) | time.day() as u16,
                ((time.hour() as u16) << 11) | ((time.minute() as u16) << 5) | (time.second() as u16 / 2),
            ),
            _ => ((1 << 5) | 1, 0),
        };
        let (flags, method) = if self.is_folder() { (UTF8, STORED) } else { (UTF8 | SIZES_BEHIND, DEFLATE) };
        for field in [flags, method, of_day, date] {
            out.put_u16_le(field);
        }
    }

    /// The name and the further fields, behind their lengths. `long`: what zip64 has of this file. `between` writes what the
    /// list has between the lengths and the name.
    fn put_name(&self, out: &mut BytesMut, long: &[u64], between: impl FnOnce(&mut BytesMut)) {
        let long_bytes = if long.is_empty() { 0 } else { 4 + 8 * long.len() };
        out.put_u16_le(self.name.len() as u16);
        out.put_u16_le((long_bytes + 9) as u16);
        between(out);
        out.extend_from_slice(self.name.as_bytes());
        if !long.is_empty() {
            out.put_u16_le(1);
            out.put_u16_le(8 * long.len() as u16);
            long.iter().for_each(|field| out.put_u64_le(*field));
        }
        out.put_u16_le(0x5455);
        out.put_u16_le(5);
        out.put_u8(1);
        out.put_u32_le(self.seconds.clamp(i32::MIN.into(), u32::MAX.into()) as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-02T03:04:05Z
    const TIME: i64 = 1_767_323_045;

    fn joined(parts: Vec<Bytes>) -> Vec<u8> {
        parts.concat()
    }

    /// The chaos scenario `share-links` has such zips read by another program.
    #[test]
    fn a_small_zip_byte_by_byte() {
        let mut archive = Archive::default();
        let (mut entry, head) = archive.begin("d/ä".into(), 5, TIME, 0o644);
        let mut out = head.to_vec();
        out.extend(joined(entry.blocks("hel".into())));
        out.extend(joined(entry.blocks("lo, too long".into())));
        out.extend_from_slice(&archive.end(entry).unwrap());
        let list = out.len();
        out.extend_from_slice(&archive.finish());
        assert_eq!(out[..4], *b"PK\x03\x04");
        assert_eq!(out[30..34], *"d/ä".as_bytes());
        // One last block of five bytes, behind the name and the time.
        assert_eq!(out[43..53], *b"\x01\x05\0\xfa\xffhello");
        // CRC-32 of "hello", and both sizes.
        assert_eq!(out[53..69], *b"PK\x07\x08\x86\xa6\x10\x36\x0a\0\0\0\x05\0\0\0");
        assert_eq!((list, out[list..list + 4].to_vec()), (69, b"PK\x01\x02".to_vec()));
        assert_eq!(out.len(), 69 + 46 + 4 + 9 + 22);
        assert!(46 + 4 + 9 <= Archive::bytes_in_list("d/ä"));
        assert_eq!(out[out.len() - 22..][..4], *b"PK\x05\x06");
    }

    #[test]
    fn content_of_any_length_ends_with_one_last_block() {
        for size in [0, 1, 0xfffe, 0xffff, 0x10000, 0x1fffe, 200_000] {
            let mut archive = Archive::default();
            let (mut entry, head) = archive.begin("a".into(), size as u64, TIME, 0o644);
            // An empty file has its block there already.
            let mut packed = head[40..].to_vec();
            let content: Vec<u8> = (0..size).map(|place| (place / 7) as u8).collect();
            for part in content.chunks(70_001) {
                packed.extend(joined(entry.blocks(Bytes::copy_from_slice(part))));
            }
            assert_eq!(packed.len() as u64, entry.packed());
            let (mut rest, mut read, mut last) = (&packed[..], Vec::new(), false);
            while !last {
                last = rest[0] == 1;
                let length = usize::from(u16::from_le_bytes([rest[1], rest[2]]));
                assert_eq!(u16::from_le_bytes([rest[3], rest[4]]), !(length as u16));
                read.extend_from_slice(&rest[5..5 + length]);
                rest = &rest[5 + length..];
            }
            assert!(rest.is_empty() && read == content, "{size}");
            assert!(archive.end(entry).is_some());
        }
    }

    /// After an empty file all places were wrong, and no program could read the zip.
    #[test]
    fn the_list_says_where_each_file_begins() {
        let (mut archive, mut out, mut places) = (Archive::default(), Vec::new(), Vec::new());
        for (name, content) in [("a", "one"), ("b", ""), ("c", "three")] {
            places.push(out.len() as u32);
            let (mut entry, head) = archive.begin(name.into(), content.len() as u64, TIME, 0o644);
            out.extend_from_slice(&head);
            out.extend(joined(entry.blocks(content.into())));
            out.extend_from_slice(&archive.end(entry).unwrap());
        }
        let list = archive.finish();
        let field = |at: usize| u32::from_le_bytes(list[at..at + 4].try_into().unwrap());
        // Each file has 46 bytes in the list, one for its name, and nine for its time.
        let found: Vec<_> = (0..3).map(|number| field(56 * number + 42)).collect();
        assert_eq!(found, places);
        assert_eq!(field(list.len() - 6), out.len() as u32);
    }

    #[test]
    fn a_file_that_is_cut_short_has_no_end() {
        let mut archive = Archive::default();
        let (mut entry, _) = archive.begin("a".into(), 5, TIME, 0o644);
        entry.blocks("hell".into());
        assert!(archive.end(entry).is_none());
    }

    /// Beyond 4 GiB, sizes and places are in fields of zip64.
    #[test]
    fn long_files_and_many_files_have_long_fields() {
        let mut archive = Archive::default();
        let (mut entry, head) = archive.begin("long".into(), LONG + 9, TIME, 0o644);
        assert_eq!(head[18..26], [0xff; 8]);
        // As if all of the content had come.
        entry.left = 0;
        let tail = archive.end(entry).unwrap();
        assert_eq!((tail.len(), tail[16..24].to_vec()), (24, (LONG + 9).to_le_bytes().to_vec()));
        let (entry, head) = archive.begin("behind".into(), 0, TIME, 0o644);
        assert_eq!(head[18..26], [0; 8], "it is short itself");
        let place = entry.offset;
        archive.end(entry).unwrap();
        let end = archive.finish();
        let found = end.windows(8).filter(|window| *window == place.to_le_bytes()).count();
        assert_eq!(found, 1, "the place of the second file");
        assert!(end.windows(4).any(|window| window == b"PK\x06\x06"));

        let mut archive = Archive::default();
        for number in 0..MANY {
            let (entry, _) = archive.begin(number.to_string(), 0, TIME, 0o644);
            archive.end(entry).unwrap();
        }
        assert!(archive.finish().windows(4).any(|window| window == b"PK\x06\x06"));
    }
}
