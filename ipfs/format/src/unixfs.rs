//! UnixFS: the data of a dag-pb block that is part of a file or folder.

use crate::FormatError;
use crate::dag_pb::{data_bytes, put_data_length};
use crate::limits::MAX_LINKS;
use crate::protobuf::{Fields, Value, put_bytes, put_length, put_number, take_varint, varint_bytes};

// Kinds of blocks. The kind 3 was for MIME types, and nobody uses it.
pub const BYTES: u64 = 0;
pub const FOLDER: u64 = 1;
pub const FILE: u64 = 2;
pub const SYMLINK: u64 = 4;
pub const SHARD: u64 = 5;

/// The number of the hash function that `murmur` has.
pub const MURMUR3: u64 = 0x22;

// Fields. Others are for access modes and times, which we neither write nor need.
const KIND: u64 = 1;
const DATA: u64 = 2;
const FILE_SIZE: u64 = 3;
const PART_SIZES: u64 = 4;
const HASH_FUNCTION: u64 = 5;
const FANOUT: u64 = 6;

/// What was read. The size of a file is not among it: it follows from the data and the parts.
#[derive(Default, Debug)]
pub struct Message<'a> {
    pub kind: u64,
    pub data: &'a [u8],
    /// For each link of a file, how much content is below it.
    pub part_sizes: Vec<u64>,
    pub hash_function: u64,
    pub fanout: u64,
}

pub fn read(bytes: &[u8]) -> Result<Message<'_>, FormatError> {
    let mut found = Message::default();
    for field in Fields(bytes) {
        match field? {
            (KIND, Value::Number(kind)) => found.kind = kind,
            (DATA, Value::Bytes(data)) => found.data = data,
            (PART_SIZES, Value::Number(size)) => found.part_sizes.push(size),
            // Some encoders write all of them in one field.
            (PART_SIZES, Value::Bytes(mut packed)) => {
                while !packed.is_empty() && found.part_sizes.len() <= MAX_LINKS {
                    let size = take_varint(&mut packed);
                    found.part_sizes.push(size.ok_or(FormatError::Damaged("a size cannot be read"))?);
                }
            }
            (HASH_FUNCTION, Value::Number(function)) => found.hash_function = function,
            (FANOUT, Value::Number(fanout)) => found.fanout = fanout,
            _ => {}
        }
        if found.part_sizes.len() > MAX_LINKS {
            return Err(FormatError::Damaged("it has more sizes than a block can have links"));
        }
    }
    Ok(found)
}

/// What stands before and after the content in a leaf that is not raw.
pub fn leaf_frame(length: u64) -> (Vec<u8>, Vec<u8>) {
    let mut after = Vec::new();
    put_number(&mut after, FILE_SIZE, length);
    let mut message = kind(FILE);
    // An empty file has no content rather than an empty one.
    if length > 0 {
        put_length(&mut message, DATA, length);
    }
    let mut before = Vec::new();
    put_data_length(&mut before, message.len() as u64 + length + after.len() as u64);
    before.append(&mut message);
    (before, after)
}

fn kind(kind: u64) -> Vec<u8> {
    let mut message = Vec::new();
    put_number(&mut message, KIND, kind);
    message
}

/// The message of a block that only links to parts of a file.
pub fn parts(part_sizes: impl Iterator<Item = u64> + Clone) -> Vec<u8> {
    let mut message = kind(FILE);
    put_number(&mut message, FILE_SIZE, part_sizes.clone().sum());
    for size in part_sizes {
        put_number(&mut message, PART_SIZES, size);
    }
    message
}

/// How many bytes a block has for the message that `parts` makes, if all parts except for the last have one size.
pub fn parts_bytes(others: u64, size_of_others: u64, last: u64, total: u64) -> u64 {
    let sizes = others * (1 + varint_bytes(size_of_others)) + 1 + varint_bytes(last);
    data_bytes(2 + 1 + varint_bytes(total) + sizes)
}

pub fn folder() -> Vec<u8> {
    kind(FOLDER)
}

pub fn symlink(target: &str) -> Vec<u8> {
    let mut message = kind(SYMLINK);
    put_bytes(&mut message, DATA, target.as_bytes());
    message
}

/// A part of a large folder. `slots` has a bit for each place that is taken, without the zero bytes in front.
pub fn shard(slots: &[u8], fanout: u64) -> Vec<u8> {
    let mut message = kind(SHARD);
    put_bytes(&mut message, DATA, slots);
    put_number(&mut message, HASH_FUNCTION, MURMUR3);
    put_number(&mut message, FANOUT, fanout);
    message
}
