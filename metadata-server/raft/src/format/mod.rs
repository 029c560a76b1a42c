//! The encoding of all that consensus stores and sends: a version byte, then postcard.
//!
//! postcard writes fields and variants by position, so a library that reorders a field would change our files and RPCs.
//! So [`encode`] and [`decode`] take only a [`Frozen`] type, which is converted to a record of ours first (`v1.rs`).
//! `golden.rs` has the bytes of each record as released; they never change.

#[cfg(test)]
mod golden;
mod v1;

use std::collections::{BTreeMap, BTreeSet};

use postcard::ser_flavors::Size;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The only format version there is.
const FORMAT: u8 = 1;

/// A type whose encoding is fixed by a record of ours.
pub trait Frozen: Sized {
    /// Contains no type of openraft.
    type Record: Serialize + DeserializeOwned;

    fn to_record(&self) -> Self::Record;
    fn from_record(record: Self::Record) -> Self;
}

/// Bytes that cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("empty")]
    Empty,
    #[error("format {0}, this build knows 1: upgrade this server")]
    Format(u8),
    #[error("damaged: {0}")]
    Damaged(String),
}

pub fn encode<T: Frozen>(value: &T) -> Vec<u8> {
    let record = value.to_record();
    let length: usize =
        postcard::serialize_with_flavor(&record, Size::default()).expect("our records serialize");
    // With no room to spare, it becomes `Bytes` without another allocation.
    let mut bytes = Vec::with_capacity(1 + length);
    bytes.push(FORMAT);
    postcard::to_extend(&record, bytes).expect("our records serialize")
}

/// Every byte must be used.
pub fn decode<T: Frozen>(bytes: &[u8]) -> Result<T, CodecError> {
    match bytes.split_first() {
        None => Err(CodecError::Empty),
        Some((&FORMAT, rest)) => match postcard::take_from_bytes(rest) {
            Ok((record, [])) => Ok(T::from_record(record)),
            Ok((_, left)) => Err(CodecError::Damaged(format!("{} bytes too many", left.len()))),
            Err(error) => Err(CodecError::Damaged(error.to_string())),
        },
        Some((format, _)) => Err(CodecError::Format(*format)),
    }
}

/// Makes each type its own record. Only for types that contain nothing of openraft.
macro_rules! own_record {
    ($($type:ty),+) => {$(
        impl Frozen for $type {
            type Record = Self;

            fn to_record(&self) -> Self {
                Clone::clone(self)
            }

            fn from_record(record: Self) -> Self {
                record
            }
        }
    )+};
}

own_record!(bool, u32, u64, String, [u8; 16], [u8; 32], BTreeSet<u64>);

impl<T: Frozen> Frozen for Option<T> {
    type Record = Option<T::Record>;

    fn to_record(&self) -> Self::Record {
        self.as_ref().map(T::to_record)
    }

    fn from_record(record: Self::Record) -> Self {
        record.map(T::from_record)
    }
}

impl<T: Frozen> Frozen for Vec<T> {
    type Record = Vec<T::Record>;

    fn to_record(&self) -> Self::Record {
        self.iter().map(T::to_record).collect()
    }

    fn from_record(record: Self::Record) -> Self {
        record.into_iter().map(T::from_record).collect()
    }
}

impl<A: Frozen, B: Frozen> Frozen for (A, B) {
    type Record = (A::Record, B::Record);

    fn to_record(&self) -> Self::Record {
        (self.0.to_record(), self.1.to_record())
    }

    fn from_record((a, b): Self::Record) -> Self {
        (A::from_record(a), B::from_record(b))
    }
}

/// postcard writes a map as it writes the list of its pairs.
impl<K: Frozen + Ord, V: Frozen> Frozen for BTreeMap<K, V> {
    type Record = Vec<(K::Record, V::Record)>;

    fn to_record(&self) -> Self::Record {
        self.iter().map(|(key, value)| (key.to_record(), value.to_record())).collect()
    }

    fn from_record(record: Self::Record) -> Self {
        record.into_iter().map(<(K, V)>::from_record).collect()
    }
}
