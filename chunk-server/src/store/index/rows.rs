//! The rows of the index. Key kinds by first byte, ordinals never reused:
//!
//! ```text
//! 'c' realm 16 chunk 32   where the chunk is, its epoch, its marks
//! 't' realm 16 chunk 32   the delete record that still has to be kept
//! 's' segment u32         the segment is sealed, and every row it calls for is written; its residue
//! 'm'                     the index is complete, and of which data directory
//! ```
//!
//! Integers are big-endian, and values begin with a version. If a row cannot be read, the index is damaged and is rebuilt.

use chunk_format::record::{RecordPlace, data_extent_bytes};
use dfs_types::{ChunkId, Incarnation, Position, RealmId};

use super::{Index, IndexError};
use crate::store::{ChunkKey, ChunkMeta};

const VERSION: u8 = 1;
const KEY_BYTES: usize = 1 + 16 + 32;
/// Without older segments.
const CHUNK_ROW_BYTES: usize = 2 + 4 * 4 + 3 * 8;

/// Where a chunk is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkRow {
    pub place: RecordPlace,
    pub sealed_length: u64,
    pub epoch: Position,
    pub quarantined: bool,
    /// The segment of the touch record that says `epoch`; 0 if the data record itself does.
    pub touch_segment: u32,
    /// The segment of the quarantine record; 0 if there is none or the data record itself says it.
    pub quarantine_segment: u32,
    /// Of the data record, from its trailer.
    pub generation: u32,
    /// Segments that may hold older data records of this chunk. Some of them may be gone.
    pub older_segments: Vec<u32>,
}

impl ChunkRow {
    pub fn meta(&self) -> ChunkMeta {
        ChunkMeta { sealed_length: self.sealed_length, epoch: self.epoch, quarantined: self.quarantined }
    }

    pub fn extent_bytes(&self) -> u64 {
        data_extent_bytes(self.sealed_length)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(CHUNK_ROW_BYTES + 4 * self.older_segments.len());
        out.extend([VERSION, u8::from(self.quarantined)]);
        out.extend(self.place.segment.to_be_bytes());
        out.extend(self.place.offset.to_be_bytes());
        out.extend(self.sealed_length.to_be_bytes());
        out.extend(self.epoch.0.to_be_bytes());
        out.extend(self.touch_segment.to_be_bytes());
        out.extend(self.quarantine_segment.to_be_bytes());
        out.extend(self.generation.to_be_bytes());
        encode_segments(&self.older_segments, &mut out);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, IndexError> {
        let mut reader = Reader::new(bytes)?;
        let row = Self {
            quarantined: reader.take::<1>()?[0] == 1,
            place: reader.place()?,
            sealed_length: reader.u64()?,
            epoch: Position(reader.u64()?),
            touch_segment: reader.u32()?,
            quarantine_segment: reader.u32()?,
            generation: reader.u32()?,
            older_segments: reader.segments()?,
        };
        Ok(row)
    }
}

/// A delete record that still has to be kept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TombstoneRow {
    pub position: Position,
    pub place: RecordPlace,
    /// The highest generation of the data records that it deletes. If the chunk comes again, it gets a higher one, so that a
    /// rebuild of the index can tell the old data from the new.
    pub generation: u32,
    /// Segments that may hold data records that it deletes, or older delete records of the chunk. The delete record has to
    /// stay while one of them exists.
    pub older_segments: Vec<u32>,
}

impl TombstoneRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend(self.position.0.to_be_bytes());
        out.extend(self.place.segment.to_be_bytes());
        out.extend(self.place.offset.to_be_bytes());
        out.extend(self.generation.to_be_bytes());
        encode_segments(&self.older_segments, &mut out);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, IndexError> {
        let mut reader = Reader::new(bytes)?;
        Ok(Self {
            position: Position(reader.u64()?),
            place: reader.place()?,
            generation: reader.u32()?,
            older_segments: reader.segments()?,
        })
    }
}

/// Adds a segment to a list, in order and once.
pub fn add_segment(older_segments: &mut Vec<u32>, segment: u32) {
    if let Err(at) = older_segments.binary_search(&segment) {
        older_segments.insert(at, segment);
    }
}

pub fn chunk_row_key(key: &ChunkKey) -> Vec<u8> {
    row_key(b'c', key).to_vec()
}

pub fn tombstone_row_key(key: &ChunkKey) -> Vec<u8> {
    row_key(b't', key).to_vec()
}

pub fn sealed_row_key(segment: u32) -> Vec<u8> {
    let mut out = vec![b's'];
    out.extend(segment.to_be_bytes());
    out
}

pub fn sealed_row_segment(key: &[u8]) -> Result<u32, IndexError> {
    let bytes: [u8; 4] = key.get(1..).and_then(|b| b.try_into().ok()).ok_or_else(malformed)?;
    Ok(u32::from_be_bytes(bytes))
}

/// The value of a sealed row. `residue` is the dead bytes that hole punching had to leave in the segment.
pub fn sealed_row(residue: u64) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend(residue.to_be_bytes());
    out
}

/// 0 if the row does not say it. Releases up to 0d2b0de1 write the version alone, and never read the value.
pub fn sealed_residue(index: &dyn Index, segment: u32) -> Result<u64, IndexError> {
    let value = index.get(&sealed_row_key(segment))?.unwrap_or_default();
    Ok(Reader::new(&value).and_then(|mut reader| reader.u64()).unwrap_or(0))
}

pub const COMPLETE_ROW_KEY: &[u8] = b"m";

/// The value of the row that says that the index is complete.
pub fn complete_row(incarnation: &Incarnation) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend(incarnation.as_bytes());
    out
}

/// All rows of one kind: from the first bound to the second, exclusive.
pub fn kind_bounds(kind: u8) -> (Vec<u8>, Vec<u8>) {
    (vec![kind], vec![kind + 1])
}

/// The chunk a 'c' or 't' row speaks of.
pub fn key_of_row(row: &[u8]) -> Result<ChunkKey, IndexError> {
    if row.len() != KEY_BYTES {
        return Err(malformed());
    }
    let realm = RealmId(row[1..17].try_into().expect("16 bytes"));
    let chunk = ChunkId(row[17..].try_into().expect("32 bytes"));
    Ok(ChunkKey { realm, chunk })
}

pub fn chunk_row(index: &dyn Index, key: &ChunkKey) -> Result<Option<ChunkRow>, IndexError> {
    index.get(&row_key(b'c', key))?.map(|value| ChunkRow::decode(&value)).transpose()
}

pub fn tombstone_row(index: &dyn Index, key: &ChunkKey) -> Result<Option<TombstoneRow>, IndexError> {
    index.get(&row_key(b't', key))?.map(|value| TombstoneRow::decode(&value)).transpose()
}

fn row_key(kind: u8, key: &ChunkKey) -> [u8; KEY_BYTES] {
    let mut out = [kind; KEY_BYTES];
    out[1..17].copy_from_slice(key.realm.as_bytes());
    out[17..].copy_from_slice(key.chunk.as_bytes());
    out
}

fn encode_segments(older_segments: &[u32], out: &mut Vec<u8>) {
    for segment in older_segments {
        out.extend(segment.to_be_bytes());
    }
}

fn malformed() -> IndexError {
    IndexError::Damaged("a row cannot be read".to_owned())
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8]) -> Result<Self, IndexError> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => Ok(Self(rest)),
            _ => Err(malformed()),
        }
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], IndexError> {
        let (first, rest) = self.0.split_first_chunk::<N>().ok_or_else(malformed)?;
        self.0 = rest;
        Ok(*first)
    }

    fn u32(&mut self) -> Result<u32, IndexError> {
        Ok(u32::from_be_bytes(self.take()?))
    }

    fn u64(&mut self) -> Result<u64, IndexError> {
        Ok(u64::from_be_bytes(self.take()?))
    }

    fn place(&mut self) -> Result<RecordPlace, IndexError> {
        Ok(RecordPlace { segment: self.u32()?, offset: self.u64()? })
    }

    /// The rest.
    fn segments(&mut self) -> Result<Vec<u32>, IndexError> {
        let (segments, rest) = self.0.as_chunks::<4>();
        if !rest.is_empty() {
            return Err(malformed());
        }
        Ok(segments.iter().map(|bytes| u32::from_be_bytes(*bytes)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn rows_read_back(segment: u32, offset: u64, epoch: u64, quarantined: bool, older_segments: Vec<u32>) {
            let place = RecordPlace { segment, offset };
            let row = ChunkRow {
                place, sealed_length: offset, epoch: Position(epoch), quarantined, touch_segment: segment,
                quarantine_segment: 3, generation: segment, older_segments: older_segments.clone(),
            };
            prop_assert_eq!(ChunkRow::decode(&row.encode()), Ok(row));
            let row = TombstoneRow { position: Position(epoch), place, generation: segment, older_segments };
            prop_assert_eq!(TombstoneRow::decode(&row.encode()), Ok(row));
        }

        #[test]
        fn arbitrary_rows_never_panic(bytes: Vec<u8>) {
            let _ = ChunkRow::decode(&bytes);
            let _ = TombstoneRow::decode(&bytes);
            let _ = key_of_row(&bytes);
        }
    }

    #[test]
    fn keys_order_as_chunks_do() {
        let low = ChunkKey::new(RealmId([1; 16]), ChunkId([9; 32]));
        let high = ChunkKey::new(RealmId([2; 16]), ChunkId([0; 32]));
        assert!(low < high && chunk_row_key(&low) < chunk_row_key(&high));
        assert_eq!(key_of_row(&chunk_row_key(&high)), Ok(high));
    }
}
