//! CAR files of version 1: many blocks in one stream, each with its CID.

use bytes::{Buf, Bytes, BytesMut};
use cid::Cid;

use crate::FormatError;
use crate::cbor::{self, BYTES, Item, LIST, MAP, NUMBER, TAG, put_head, put_text};
use crate::hash::{read_cid, take_cid};
use crate::limits::{MAX_BLOCK_BYTES, MAX_CAR_HEADER_BYTES, MAX_CID_BYTES};
use crate::protobuf::{put_varint, take_varint};

/// The tag of CIDs in CBOR, of which the header is made.
const CID_TAG: u64 = 42;

/// The beginning of a CAR file.
pub fn header(roots: &[Cid]) -> Vec<u8> {
    let mut body = Vec::new();
    put_head(&mut body, MAP, 2);
    put_text(&mut body, "roots");
    put_head(&mut body, LIST, roots.len() as u64);
    for root in roots {
        let root = root.to_bytes();
        put_head(&mut body, TAG, CID_TAG);
        // Bytes of CIDs begin with a zero.
        put_head(&mut body, BYTES, root.len() as u64 + 1);
        body.push(0);
        body.extend_from_slice(&root);
    }
    put_text(&mut body, "version");
    put_head(&mut body, NUMBER, 1);
    let mut header = Vec::with_capacity(body.len() + 3);
    put_varint(&mut header, body.len() as u64);
    header.append(&mut body);
    header
}

/// What stands before a block.
pub fn section(cid: &Cid, block_len: usize) -> Vec<u8> {
    let cid = cid.to_bytes();
    let mut section = Vec::with_capacity(cid.len() + 4);
    put_varint(&mut section, (cid.len() + block_len) as u64);
    section.extend_from_slice(&cid);
    section
}

/// Reads a CAR file while it comes in: `push` what is here, then take blocks until there is none, and so on. After the last
/// push, `finish` says whether the file was complete. Blocks are not checked against their CIDs: `check` does that.
#[derive(Default, Debug)]
pub struct Reader {
    waiting: BytesMut,
    roots: Option<Vec<Cid>>,
    failed: bool,
}

impl Reader {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn push(&mut self, bytes: &[u8]) {
        // After an error nobody takes blocks, and the rest would only fill the memory.
        if !self.failed {
            self.waiting.extend_from_slice(bytes);
        }
    }

    /// The roots that the header names. None until somebody has asked for a block after the whole header had come.
    pub fn roots(&self) -> Option<&[Cid]> {
        self.roots.as_deref()
    }

    /// Whether the file ended where it could end.
    pub fn finish(self) -> Result<(), FormatError> {
        let is_complete = self.roots.is_some() && self.waiting.is_empty() && !self.failed;
        if is_complete { Ok(()) } else { Err(FormatError::CarCutOff) }
    }

    fn take_block(&mut self) -> Result<Option<(Cid, Bytes)>, FormatError> {
        if self.roots.is_none() {
            let Some(header) = self.take_counted(MAX_CAR_HEADER_BYTES, FormatError::NotACar)? else {
                return Ok(None);
            };
            self.roots = Some(read_header(&header).ok_or(FormatError::NotACar)?);
        }
        let too_long = FormatError::CarDamaged("a block is longer than any can be");
        let Some(section) = self.take_counted(MAX_CID_BYTES + MAX_BLOCK_BYTES, too_long)? else {
            return Ok(None);
        };
        let mut block = &section[..];
        let cid = take_cid(&mut block).map_err(|_| FormatError::CarDamaged("a block has no CID"))?;
        Ok(Some((cid, section.slice_ref(block))))
    }

    /// Takes bytes that have their length in front. None: not all of them are here.
    fn take_counted(
        &mut self,
        max_bytes: usize,
        too_long: FormatError,
    ) -> Result<Option<Bytes>, FormatError> {
        let mut rest = &self.waiting[..];
        let Some(length) = take_varint(&mut rest) else {
            return if self.waiting.len() < 10 { Ok(None) } else { Err(too_long) };
        };
        let length = usize::try_from(length).ok().filter(|length| *length <= max_bytes).ok_or(too_long)?;
        if rest.len() < length {
            return Ok(None);
        }
        let prefix = self.waiting.len() - rest.len();
        self.waiting.advance(prefix);
        Ok(Some(self.waiting.split_to(length).freeze()))
    }
}

/// None means that more has to be pushed. After an error nothing follows.
impl Iterator for Reader {
    type Item = Result<(Cid, Bytes), FormatError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let taken = self.take_block();
        if taken.is_err() {
            self.failed = true;
            self.waiting = BytesMut::new();
        }
        taken.transpose()
    }
}

/// The roots that a header names. None: it is not one of version 1.
fn read_header(mut header: &[u8]) -> Option<Vec<Cid>> {
    let (mut version, mut roots) = (0, None);
    let Item::Map(fields) = cbor::take(&mut header)? else {
        return None;
    };
    for _ in 0..fields {
        match cbor::take(&mut header)? {
            Item::Text(b"version") => {
                let Item::Number(number) = cbor::take(&mut header)? else {
                    return None;
                };
                version = number;
            }
            Item::Text(b"roots") => roots = Some(read_roots(&mut header)?),
            _ => return None,
        }
    }
    roots.filter(|_| version == 1 && header.is_empty())
}

fn read_roots(header: &mut &[u8]) -> Option<Vec<Cid>> {
    let Item::List(count) = cbor::take(header)? else {
        return None;
    };
    let mut roots = Vec::new();
    for _ in 0..count {
        let (Item::Tag(CID_TAG), Item::Bytes(cid)) = (cbor::take(header)?, cbor::take(header)?) else {
            return None;
        };
        roots.push(read_cid(cid.strip_prefix(&[0])?).ok()?);
    }
    Some(roots)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Profile, sha256};

    fn cid(profile: Profile, block: &[u8]) -> Cid {
        profile.folder_cid(&sha256(block))
    }

    fn write(roots: &[Cid], blocks: &[(Cid, Vec<u8>)]) -> Vec<u8> {
        let mut file = header(roots);
        for (cid, block) in blocks {
            file.extend(section(cid, block.len()));
            file.extend(block);
        }
        file
    }

    #[test]
    fn a_header_is_written_as_the_specification_shows_it() {
        let root = cid(Profile::UnixfsV1_2025, b"");
        let bytes = header(&[root]);
        // 58 bytes: a map with a list of one tagged CID of 37 bytes, and the number 1.
        assert_eq!(bytes[..13], *b"\x3a\xa2\x65roots\x81\xd8\x2a\x58\x25");
        assert_eq!(bytes[13..50], *[&[0][..], &root.to_bytes()].concat());
        assert_eq!(bytes[50..], *b"\x67version\x01");
    }

    #[test]
    fn other_files_are_refused() {
        let read = |file: &[u8]| {
            let mut reader = Reader::new();
            reader.push(file);
            let found = reader.next();
            // Nothing follows an error, so that no loop runs for ever.
            reader.push(file);
            assert!(found.is_none() || reader.next().is_none());
            found.map(Result::unwrap_err)
        };
        // The beginning of version 2.
        assert_eq!(read(b"\x0a\xa1\x67version\x02"), Some(FormatError::NotACar));
        assert_eq!(read(&b"PK\x03\x04".repeat(30)), Some(FormatError::NotACar));
        assert_eq!(read(&[0xff; 20]), Some(FormatError::NotACar));
        let empty = header(&[]);
        let too_long = [&empty[..], &[0xff, 0xff, 0xff, 0x7f]].concat();
        assert!(matches!(read(&too_long), Some(FormatError::CarDamaged(_))));
        assert!(matches!(read(&[&empty[..], &[0]].concat()), Some(FormatError::CarDamaged(_))));
    }

    proptest! {
        #[test]
        fn files_come_back_however_they_are_cut(
            blocks in prop::collection::vec((0..3usize, prop::collection::vec(any::<u8>(), 0..200)), 0..6),
            piece in 1usize..300,
            roots in 0usize..30,
        ) {
            let blocks: Vec<_> =
                blocks.into_iter().map(|(which, block)| (cid(Profile::ALL[which], &block), block)).collect();
            let roots = vec![cid(Profile::default(), b"root"); roots];
            let file = write(&roots, &blocks);
            let (mut reader, mut found) = (Reader::new(), Vec::new());
            for piece in file.chunks(piece) {
                reader.push(piece);
                for block in reader.by_ref() {
                    let (cid, block) = block.unwrap();
                    found.push((cid, block.to_vec()));
                }
            }
            prop_assert_eq!(reader.roots(), Some(&roots[..]));
            prop_assert_eq!(found, blocks);
            prop_assert_eq!(reader.finish(), Ok(()));

            let mut cut_off = Reader::new();
            cut_off.push(&file[..file.len() - 1]);
            while cut_off.next().is_some() {}
            prop_assert_eq!(cut_off.finish(), Err(FormatError::CarCutOff));
        }

        #[test]
        fn no_file_makes_a_reader_panic(
            start in 0usize..80,
            rest in prop::collection::vec(any::<u8>(), 0..300),
        ) {
            let mut file = write(&[cid(Profile::default(), b"")], &[]);
            file.truncate(start);
            file.extend(rest);
            let mut reader = Reader::new();
            reader.push(&file);
            while reader.next().is_some() {}
        }
    }
}
