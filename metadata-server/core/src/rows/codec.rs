//! How a row becomes bytes and back, and how rows are read and written.

use bytes::{Buf as _, Bytes};
use dfs_types::{
    BucketId, ChunkId, ChunkKey, CredentialId, DfsError, ErrorCode, FileId, Incarnation, LeaseId,
    PrincipalId, RealmId, RequestId, SigningKeyId, UploadId,
};
use prost::Message;

use super::{KeyBytes, KeySink, Kind};
use crate::kv::{KvError, KvRead, Overlay, Space, Write, WriteSet};

/// First byte of every value.
pub const FORMAT: u8 = 1;

/// Why a row cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RowError {
    #[error(transparent)]
    Kv(#[from] KvError),
    /// The row is missing or contradicts another one. Every member has the same rows, so every member finds
    /// this at the same place. This is not a damaged disk: damaged bytes do not match their checksum, which is
    /// an error of the store.
    #[error("the metadata is inconsistent at row {}: {what}", super::name(key))]
    Inconsistent {
        /// The row's key, or only its kind byte.
        key: Vec<u8>,
        /// The key of the row that refers to it, if that row can be set aside so that other work goes on. Else
        /// empty.
        through: Vec<u8>,
        what: String,
    },
}

impl RowError {
    pub fn inconsistent(kind: Kind, what: impl Into<String>) -> Self {
        Self::Inconsistent { key: vec![kind as u8], through: Vec::new(), what: what.into() }
    }

    pub fn inconsistent_row<R: Row>(key: &R::Key, what: impl Into<String>) -> Self {
        Self::Inconsistent { key: key_bytes::<R>(key), through: Vec::new(), what: what.into() }
    }

    /// The same error, found because the row `from` refers to the inconsistent one.
    pub fn through<R: Row>(self, from: &R::Key) -> Self {
        match self {
            Self::Inconsistent { key, what, .. } => {
                Self::Inconsistent { key, through: key_bytes::<R>(from), what }
            }
            error => error,
        }
    }
}

impl From<RowError> for DfsError {
    fn from(error: RowError) -> Self {
        let message = error.to_string();
        match error {
            RowError::Kv(_) => DfsError::new(ErrorCode::Io, message),
            RowError::Inconsistent { key, through, .. } => DfsError {
                row: if through.is_empty() { key } else { through },
                ..DfsError::new(ErrorCode::Inconsistent, message)
            },
        }
    }
}

/// A kind of row.
pub trait Row {
    const KIND: Kind;
    const SPACE: Space = Space::State;
    type Key: Part;
    type Value: Message + Default;
}

/// A row: its key and its value.
pub type Pair<R> = (<R as Row>::Key, <R as Row>::Value);

/// Declares a kind: `row!(/// doc  Name: Kind, key type => value type)`.
macro_rules! row {
    ($(#[$doc:meta])* $name:ident: $kind:ident, $key:ty => $value:ty $(, $space:ident)?) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub struct $name;
        impl $crate::rows::Row for $name {
            const KIND: $crate::rows::Kind = $crate::rows::Kind::$kind;
            $(const SPACE: $crate::kv::Space = $crate::kv::Space::$space;)?
            type Key = $key;
            type Value = $value;
        }
    };
}
pub(super) use row;

/// A part of a key. Its bytes sort in the same order as its values.
pub trait Part: Sized {
    fn write(&self, out: &mut impl KeySink);
    /// Reads the part from the front of `bytes` and removes it there. None if `bytes` does not begin with one.
    fn read(bytes: &mut &[u8]) -> Option<Self>;
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (head, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*head)
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Part for $type {
            fn write(&self, out: &mut impl KeySink) {
                out.extend_from_slice(&self.to_be_bytes());
            }
            fn read(bytes: &mut &[u8]) -> Option<Self> {
                take(bytes).map(<$type>::from_be_bytes)
            }
        }
    )*};
}
integers!(u8, u32, u64);

macro_rules! ids {
    ($($type:ident),*) => {$(
        impl Part for $type {
            fn write(&self, out: &mut impl KeySink) {
                out.extend_from_slice(&self.0);
            }
            fn read(bytes: &mut &[u8]) -> Option<Self> {
                take(bytes).map($type)
            }
        }
    )*};
}
ids!(
    BucketId,
    ChunkId,
    CredentialId,
    FileId,
    Incarnation,
    LeaseId,
    PrincipalId,
    RealmId,
    RequestId,
    SigningKeyId,
    UploadId
);

impl Part for () {
    fn write(&self, _: &mut impl KeySink) {}
    fn read(_: &mut &[u8]) -> Option<Self> {
        Some(())
    }
}

impl<const N: usize> Part for [u8; N] {
    fn write(&self, out: &mut impl KeySink) {
        out.extend_from_slice(self);
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        take(bytes)
    }
}

/// A text of any length. It can only be the last part of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Tail(pub String);

impl Part for Tail {
    fn write(&self, out: &mut impl KeySink) {
        out.extend_from_slice(self.0.as_bytes());
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?.to_owned();
        *bytes = &[];
        Some(Self(text))
    }
}

/// Any bytes. They can only be the last part of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Raw(pub Vec<u8>);

impl Part for Raw {
    fn write(&self, out: &mut impl KeySink) {
        out.extend_from_slice(&self.0);
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self(std::mem::take(bytes).to_vec()))
    }
}

impl Part for ChunkKey {
    fn write(&self, out: &mut impl KeySink) {
        self.realm.write(out);
        self.chunk.write(out);
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self { realm: RealmId::read(bytes)?, chunk: ChunkId::read(bytes)? })
    }
}

impl<A: Part, B: Part> Part for (A, B) {
    fn write(&self, out: &mut impl KeySink) {
        self.0.write(out);
        self.1.write(out);
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        Some((A::read(bytes)?, B::read(bytes)?))
    }
}

impl<A: Part, B: Part, C: Part> Part for (A, B, C) {
    fn write(&self, out: &mut impl KeySink) {
        self.0.write(out);
        self.1.write(out);
        self.2.write(out);
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        Some((A::read(bytes)?, B::read(bytes)?, C::read(bytes)?))
    }
}

pub fn key_bytes<R: Row>(key: &R::Key) -> Vec<u8> {
    KeyBytes::of::<R>(key).to_vec()
}

pub fn encode<M: Message>(value: &M) -> Bytes {
    let length = value.encoded_len();
    if length == 0 {
        return Bytes::from_static(&[FORMAT]);
    }
    let mut out = Vec::with_capacity(1 + length);
    out.push(FORMAT);
    value.encode(&mut out).expect("a Vec grows");
    out.into()
}

/// The value's fields of bytes are slices of `bytes`, and no copies.
fn decode_value<R: Row>(key: &[u8], mut bytes: Bytes) -> Result<R::Value, RowError> {
    let inconsistent = |what: String| RowError::Inconsistent { key: key.to_vec(), through: Vec::new(), what };
    match bytes.first().copied() {
        Some(FORMAT) => {
            bytes.advance(1);
            R::Value::decode(bytes).map_err(|error| inconsistent(format!("it cannot be read: {error}")))
        }
        Some(other) => Err(inconsistent(format!("it has format {other}"))),
        None => Err(inconsistent("it is empty".into())),
    }
}

/// A whole row from its bytes.
pub fn decode<R: Row>(key: &[u8], value: &Bytes) -> Result<Pair<R>, RowError> {
    Ok((decode_key::<R>(key)?, decode_value::<R>(key, value.clone())?))
}

pub fn decode_key<R: Row>(key: &[u8]) -> Result<R::Key, RowError> {
    let mut rest = match key.split_first() {
        Some((kind, rest)) if *kind == R::KIND as u8 => rest,
        _ => return Err(RowError::inconsistent(R::KIND, "key of another kind")),
    };
    match R::Key::read(&mut rest) {
        Some(parts) if rest.is_empty() => Ok(parts),
        _ => {
            let what = "its key is malformed".into();
            Err(RowError::Inconsistent { key: key.to_vec(), through: Vec::new(), what })
        }
    }
}

pub fn get<R: Row>(kv: &dyn KvRead, key: &R::Key) -> Result<Option<R::Value>, RowError> {
    let key = KeyBytes::of::<R>(key);
    match kv.get(R::SPACE, &key)? {
        Some(bytes) => decode_value::<R>(&key, bytes).map(Some),
        None => Ok(None),
    }
}

/// Reads a row to which another one refers. It is an inconsistency if it does not exist.
pub fn must_get<R: Row>(kv: &dyn KvRead, key: &R::Key) -> Result<R::Value, RowError> {
    get::<R>(kv, key)?.ok_or_else(|| RowError::inconsistent_row::<R>(key, "it is missing"))
}

pub fn exists<R: Row>(kv: &dyn KvRead, key: &R::Key) -> Result<bool, RowError> {
    Ok(kv.get(R::SPACE, &KeyBytes::of::<R>(key))?.is_some())
}

pub fn put<R: Row>(tx: &mut Overlay<'_>, key: &R::Key, value: &R::Value) {
    tx.put(R::SPACE, key_bytes::<R>(key), encode(value));
}

pub fn delete<R: Row>(tx: &mut Overlay<'_>, key: &R::Key) {
    tx.delete(R::SPACE, key_bytes::<R>(key));
}

/// The rows of `R` that `writes` puts or deletes, in key order.
pub fn written<R: Row>(writes: &WriteSet) -> impl Iterator<Item = Write<'_>> {
    writes.range(R::SPACE, &[R::KIND as u8], &[R::KIND as u8 + 1])
}

/// The smallest byte string that is greater than all strings beginning with `prefix`. The prefix must have a
/// byte below 0xff, as every kind byte is.
pub fn successor(prefix: &[u8]) -> Vec<u8> {
    let mut out = prefix.to_vec();
    while let Some(last) = out.pop() {
        if last < 0xff {
            out.push(last + 1);
            return out;
        }
    }
    out
}

/// The range of all rows of `R` whose key begins with `prefix` (`&()`: all rows).
pub fn prefix_range<R: Row>(prefix: &impl Part) -> (Vec<u8>, Vec<u8>) {
    let from = KeyBytes::of::<R>(prefix);
    (from.to_vec(), successor(&from))
}

/// Rows with `from <= key bytes < to`, at most `limit`.
pub fn scan_range<R: Row>(
    kv: &dyn KvRead,
    from: &[u8],
    to: &[u8],
    limit: usize,
) -> Result<Vec<Pair<R>>, RowError> {
    let found = kv.scan(R::SPACE, from, to, limit)?;
    let mut rows = Vec::with_capacity(found.len());
    for (key, value) in found {
        rows.push((decode_key::<R>(&key)?, decode_value::<R>(&key, value)?));
    }
    Ok(rows)
}

/// Up to `limit` rows whose key begins with `prefix`, and only those behind `after` if that is given.
pub fn scan<R: Row>(
    kv: &dyn KvRead,
    prefix: &impl Part,
    after: Option<&R::Key>,
    limit: usize,
) -> Result<Vec<Pair<R>>, RowError> {
    let (from, to) = range_after::<R>(prefix, after);
    scan_range::<R>(kv, &from, &to, limit)
}

fn range_after<R: Row>(prefix: &impl Part, after: Option<&R::Key>) -> (KeyBytes, Vec<u8>) {
    let mut from = KeyBytes::of::<R>(prefix);
    let to = successor(&from);
    if let Some(after) = after {
        from = KeyBytes::of::<R>(after);
        from.push(0);
    }
    (from, to)
}

/// A row's key, and its value or what is wrong with it.
pub type PairOrError<R> = (<R as Row>::Key, Result<<R as Row>::Value, RowError>);

/// As [`scan`], but a row that cannot be read does not hide those behind it.
pub fn scan_each<R: Row>(
    kv: &dyn KvRead,
    prefix: &impl Part,
    after: Option<&R::Key>,
    limit: usize,
) -> Result<Vec<PairOrError<R>>, RowError> {
    let (from, to) = range_after::<R>(prefix, after);
    let found = kv.scan(R::SPACE, &from, &to, limit)?;
    found
        .into_iter()
        .map(|(key, value)| Ok((decode_key::<R>(&key)?, decode_value::<R>(&key, value))))
        .collect()
}

/// The first row whose key begins with `prefix`.
pub fn first<R: Row>(kv: &dyn KvRead, prefix: &impl Part) -> Result<Option<Pair<R>>, RowError> {
    Ok(scan::<R>(kv, prefix, None, 1)?.pop())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successors() {
        assert_eq!(successor(&[1, 2]), [1, 3]);
        assert_eq!(successor(&[1, 0xff, 0xff]), [2]);
    }

    #[test]
    fn integers_sort_like_their_bytes() {
        let bytes = |n: u64| {
            let mut out = Vec::new();
            n.write(&mut out);
            out
        };
        for pair in [0u64, 1, 255, 256, 1 << 40, u64::MAX].windows(2) {
            assert!(bytes(pair[0]) < bytes(pair[1]));
        }
    }
}
