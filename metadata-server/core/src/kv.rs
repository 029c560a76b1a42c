//! What the state machine needs of a key-value store, and the writes that it collects on top of one.
//!
//! Nothing here writes to the store. Apply returns a [`WriteSet`], and the owner of the store commits it as one
//! batch. The store is RocksDB in metadata-server and [`MemoryKv`] in tests.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

/// Two ordered key spaces. The contents of small files, and the data of publications, have a space of their own, so that
/// RocksDB does not rewrite them each time it compacts the rows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Space {
    State = 0,
    Inline = 1,
}

impl Space {
    pub const ALL: [Space; 2] = [Space::State, Space::Inline];
}

/// The store failed: an I/O error or damage. Never "not found".
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("key-value store: {message}")]
pub struct KvError {
    pub message: String,
    /// What was asked for is lost. Otherwise the store may work again later.
    pub is_damage: bool,
}

impl KvError {
    pub fn new(message: impl Into<String>, is_damage: bool) -> Self {
        Self { message: message.into(), is_damage }
    }
}

/// Key and value, in key order.
pub type KvPair = (Bytes, Bytes);

/// A consistent view of the store.
pub trait KvRead {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError>;

    /// Pairs with `from <= key < to` in byte order, at most `limit`.
    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError>;

    /// Views that give the same number have the same rows of nodes, so what is decoded from these can be cached. None: not
    /// known.
    fn node_generation(&self) -> Option<u64> {
        None
    }
}

impl<T: KvRead + ?Sized> KvRead for &T {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        (**self).get(space, key)
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        (**self).scan(space, from, to, limit)
    }

    fn node_generation(&self) -> Option<u64> {
        (**self).node_generation()
    }
}

/// What the maps here are ordered by. With it they are searched for a borrowed key, which need not be copied.
trait SpacedKey {
    fn parts(&self) -> (Space, &[u8]);
}

impl<K: AsRef<[u8]>> SpacedKey for (Space, K) {
    fn parts(&self) -> (Space, &[u8]) {
        (self.0, self.1.as_ref())
    }
}

impl<'a> Borrow<dyn SpacedKey + 'a> for (Space, Vec<u8>) {
    fn borrow(&self) -> &(dyn SpacedKey + 'a) {
        self
    }
}

impl PartialEq for dyn SpacedKey + '_ {
    fn eq(&self, other: &Self) -> bool {
        self.parts() == other.parts()
    }
}

impl Eq for dyn SpacedKey + '_ {}

impl PartialOrd for dyn SpacedKey + '_ {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for dyn SpacedKey + '_ {
    fn cmp(&self, other: &Self) -> Ordering {
        self.parts().cmp(&other.parts())
    }
}

/// A key, and its value or None to delete it.
pub type Write<'a> = (&'a [u8], Option<&'a Bytes>);

/// What to write: a value, or None to delete. Ordered, so that its encoding is canonical.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteSet {
    pub map: BTreeMap<(Space, Vec<u8>), Option<Bytes>>,
}

impl WriteSet {
    pub fn put(&mut self, space: Space, key: Vec<u8>, value: Bytes) {
        self.map.insert((space, key), Some(value));
    }

    pub fn delete(&mut self, space: Space, key: Vec<u8>) {
        self.map.insert((space, key), None);
    }

    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }

    pub fn len(&self) -> usize {
        self.map.len()
    }

    /// None: the key is not written. Some(None): it is deleted.
    pub fn get(&self, space: Space, key: &[u8]) -> Option<Option<&Bytes>> {
        self.map.get(&(space, key) as &dyn SpacedKey).map(Option::as_ref)
    }

    /// The writes with `from <= key < to`, in key order.
    pub fn range<'a>(
        &'a self,
        space: Space,
        from: &[u8],
        to: &[u8],
    ) -> impl Iterator<Item = Write<'a>> + use<'a> {
        let (from, to) = ((space, from), (space, to.max(from)));
        let bounds = (Bound::Included(&from as &dyn SpacedKey), Bound::Excluded(&to as &dyn SpacedKey));
        self.map.range::<dyn SpacedKey, _>(bounds).map(|((_, key), value)| (key.as_slice(), value.as_ref()))
    }

    /// Adds everything that `later` writes.
    pub fn absorb(&mut self, later: WriteSet) {
        if self.is_empty() {
            *self = later;
        } else {
            self.map.extend(later.map);
        }
    }

    /// The BLAKE3 hash of the canonical encoding.
    pub fn digest(&self) -> [u8; 32] {
        self.digest_after(&[])
    }

    /// The BLAKE3 hash of `before` and the canonical encoding. It gets them in one piece, because only then does it hash
    /// several chunks at once.
    pub fn digest_after(&self, before: &[u8]) -> [u8; 32] {
        let mut length = before.len();
        self.canonical(|piece| length += piece.len());
        let mut bytes = Vec::with_capacity(length);
        bytes.extend_from_slice(before);
        self.canonical(|piece| bytes.extend_from_slice(piece));
        blake3::hash(&bytes).into()
    }

    /// Hands the canonical encoding, piece by piece, to `sink`: for each write in key order: space
    /// (1 byte), key length (u32 big-endian), key, then 0 for a deletion or 1, value length (u32) and value.
    pub fn canonical(&self, mut sink: impl FnMut(&[u8])) {
        for ((space, key), value) in &self.map {
            sink(&[*space as u8]);
            sink(&(key.len() as u32).to_be_bytes());
            sink(key);
            match value {
                None => sink(&[0]),
                Some(value) => {
                    sink(&[1]);
                    sink(&(value.len() as u32).to_be_bytes());
                    sink(value);
                }
            }
        }
    }
}

/// Writes that are not committed yet, on top of a store. Reads see them. An overlay can lie on another one:
/// there is one for each entry, and on it one for each command.
pub struct Overlay<'a> {
    base: &'a dyn KvRead,
    writes: WriteSet,
}

impl<'a> Overlay<'a> {
    pub fn new(base: &'a dyn KvRead) -> Self {
        Self { base, writes: WriteSet::default() }
    }

    pub fn put(&mut self, space: Space, key: Vec<u8>, value: Bytes) {
        self.writes.put(space, key, value);
    }

    pub fn delete(&mut self, space: Space, key: Vec<u8>) {
        self.writes.delete(space, key);
    }

    pub fn absorb(&mut self, later: WriteSet) {
        self.writes.absorb(later);
    }

    pub fn writes(&self) -> &WriteSet {
        &self.writes
    }

    pub fn into_writes(self) -> WriteSet {
        self.writes
    }
}

impl KvRead for Overlay<'_> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match self.writes.get(space, key) {
            Some(written) => Ok(written.cloned()),
            None => self.base.get(space, key),
        }
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        if limit > 0 && from < to && self.writes.range(space, from, to).next().is_none() {
            return self.base.scan(space, from, to, limit);
        }
        let mut out = Vec::new();
        let mut start = from.to_vec();
        let mut read = 0usize;
        while out.len() < limit && start.as_slice() < to {
            // If rows were deleted here, many more may be, as at the front of a queue. Each round costs a scan, so the
            // next one covers as many rows as were in vain.
            let wanted = (limit - out.len()).max(read.saturating_sub(out.len()));
            let below = self.base.scan(space, &start, to, wanted)?;
            read += below.len();
            // This round covers all of the range, or what lies before the last row that the store gave.
            let complete = below.len() < wanted;
            let end = if complete {
                to.to_vec()
            } else {
                let (last, _) = below.last().expect("wanted is at least 1");
                let mut end = last.to_vec();
                end.push(0);
                end
            };
            let mut above = self.writes.range(space, &start, &end).peekable();
            let mut below = below.into_iter().peekable();
            while out.len() < limit {
                let take_above = match (above.peek(), below.peek()) {
                    (None, None) => break,
                    (Some(_), None) => true,
                    (None, Some(_)) => false,
                    (Some(&(written, _)), Some((stored, _))) => {
                        if *written == stored[..] {
                            below.next();
                            true
                        } else {
                            *written < stored[..]
                        }
                    }
                };
                if take_above {
                    let (key, value) = above.next().expect("peeked");
                    if let Some(value) = value {
                        out.push((Bytes::copy_from_slice(key), value.clone()));
                    }
                } else {
                    out.push(below.next().expect("peeked"));
                }
            }
            if complete {
                break;
            }
            start = end;
        }
        Ok(out)
    }
}

/// A store in memory: for tests and simulation.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MemoryKv {
    map: BTreeMap<(Space, Vec<u8>), Bytes>,
}

impl MemoryKv {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn apply(&mut self, writes: WriteSet) {
        for (key, value) in writes.map {
            match value {
                Some(value) => self.map.insert(key, value),
                None => self.map.remove(&key),
            };
        }
    }

    pub fn len(&self) -> usize {
        self.map.len()
    }

    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }
}

impl KvRead for MemoryKv {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        Ok(self.map.get(&(space, key) as &dyn SpacedKey).cloned())
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        if from >= to {
            return Ok(Vec::new());
        }
        let bounds = (Bound::Included((space, from.to_vec())), Bound::Excluded((space, to.to_vec())));
        Ok(self
            .map
            .range(bounds)
            .take(limit)
            .map(|((_, key), value)| (Bytes::copy_from_slice(key), value.clone()))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use proptest::prelude::*;

    struct Counted {
        store: MemoryKv,
        scans: Cell<usize>,
    }

    impl KvRead for Counted {
        fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
            self.store.get(space, key)
        }

        fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
            self.scans.set(self.scans.get() + 1);
            self.store.scan(space, from, to, limit)
        }
    }

    /// One entry may have thousands of commands that each take the first row of a queue. The store was scanned again for
    /// each row that an earlier command had taken.
    #[test]
    fn a_queue_is_taken_from_its_front_with_few_scans() {
        const ROWS: u16 = 1_000;
        let mut puts = WriteSet::default();
        (0..ROWS).for_each(|row| puts.put(Space::State, row.to_be_bytes().to_vec(), Bytes::new()));
        let mut store = MemoryKv::new();
        store.apply(puts);
        let base = Counted { store, scans: Cell::default() };
        let mut overlay = Overlay::new(&base);
        for row in 0..ROWS {
            let first = overlay.scan(Space::State, &[], &[9], 1).unwrap();
            assert_eq!(first[0].0, row.to_be_bytes().to_vec());
            overlay.delete(Space::State, row.to_be_bytes().to_vec());
        }
        assert!(base.scans.get() < 12 * usize::from(ROWS), "{} scans", base.scans.get());
    }

    #[test]
    fn the_digest_is_that_of_the_canonical_encoding() {
        let mut writes = WriteSet::default();
        writes.put(Space::Inline, vec![1], Bytes::from_static(b"v"));
        writes.delete(Space::State, vec![2, 3]);
        let expected = b"before\0\0\0\0\x02\x02\x03\0\x01\0\0\0\x01\x01\x01\0\0\0\x01v";
        assert_eq!(writes.digest_after(b"before"), *blake3::hash(expected).as_bytes());
        assert_eq!(writes.digest(), *blake3::hash(&expected[6..]).as_bytes());
    }

    proptest! {
        /// An overlay reads exactly as the store would after its writes were applied.
        #[test]
        fn an_overlay_reads_like_the_store_it_would_become(
            stored in prop::collection::btree_map(0u8..40, 0u8..9, 0..20),
            written in prop::collection::btree_map(0u8..40, prop::option::of(0u8..9), 0..20),
            from in 0u8..40, to in 0u8..42, limit in 0usize..9,
        ) {
            let mut store = MemoryKv::new();
            let mut first = WriteSet::default();
            for (key, value) in &stored {
                first.put(Space::State, vec![*key], Bytes::copy_from_slice(&[*value]));
            }
            store.apply(first);
            let base = store.clone();
            let mut overlay = Overlay::new(&base);
            for (key, value) in &written {
                match value {
                    Some(value) => overlay.put(Space::State, vec![*key], Bytes::copy_from_slice(&[*value])),
                    None => overlay.delete(Space::State, vec![*key]),
                }
            }
            let seen = overlay.scan(Space::State, &[from], &[to], limit).unwrap();
            let one = overlay.get(Space::State, &[from]).unwrap();
            store.apply(overlay.into_writes());
            prop_assert_eq!(seen, store.scan(Space::State, &[from], &[to], limit).unwrap());
            prop_assert_eq!(one, store.get(Space::State, &[from]).unwrap());
        }
    }
}
