//! dag-pb: blocks with links to others, and data. In a block the links come first, although data has the lower number.

use cid::Cid;

use crate::FormatError;
use crate::hash::read_cid;
use crate::limits::MAX_LINKS;
use crate::protobuf::{Fields, Value, put_bytes, put_length, put_number, varint_bytes};

// Fields of a block.
const DATA: u64 = 1;
const LINKS: u64 = 2;
// Fields of a link.
const HASH: u64 = 1;
const NAME: u64 = 2;
const DAG_SIZE: u64 = 3;

#[derive(Debug)]
pub struct Link<'a> {
    pub cid: Cid,
    pub name: &'a [u8],
    /// The bytes of all blocks below. 0 if the writer did not say it.
    pub dag_size: u64,
}

#[derive(Default, Debug)]
pub struct PbBlock<'a> {
    pub links: Vec<Link<'a>>,
    pub data: Option<&'a [u8]>,
}

fn link_body_bytes(cid_bytes: u64, name_bytes: u64, dag_size: u64) -> u64 {
    let hash = 1 + varint_bytes(cid_bytes) + cid_bytes;
    let name = 1 + varint_bytes(name_bytes) + name_bytes;
    hash + name + 1 + varint_bytes(dag_size)
}

/// How many bytes `put_link` writes.
pub fn link_bytes(cid_bytes: u64, name_bytes: u64, dag_size: u64) -> u64 {
    let body = link_body_bytes(cid_bytes, name_bytes, dag_size);
    1 + varint_bytes(body) + body
}

pub fn put_link(block: &mut Vec<u8>, cid: &Cid, name: &str, dag_size: u64) {
    put_length(block, LINKS, link_body_bytes(cid.encoded_len() as u64, name.len() as u64, dag_size));
    put_bytes(block, HASH, &cid.to_bytes());
    // Links without a name have an empty one.
    put_bytes(block, NAME, name.as_bytes());
    put_number(block, DAG_SIZE, dag_size);
}

/// What stands before the data of a block.
pub fn put_data_length(block: &mut Vec<u8>, length: u64) {
    put_length(block, DATA, length);
}

/// How many bytes a block has for data of this length.
pub fn data_bytes(length: u64) -> u64 {
    1 + varint_bytes(length) + length
}

pub fn put_data(block: &mut Vec<u8>, data: &[u8]) {
    put_bytes(block, DATA, data);
}

/// Reads any block. Old encoders wrote data before links. A block with data twice, or a link with two CIDs, is refused,
/// because programs do not agree on which of the two counts.
pub fn read(block: &[u8]) -> Result<PbBlock<'_>, FormatError> {
    let mut found = PbBlock::default();
    for field in Fields(block) {
        match field? {
            (DATA, Value::Bytes(_)) if found.data.is_some() => {
                return Err(FormatError::Damaged("it has data twice"));
            }
            (DATA, Value::Bytes(data)) => found.data = Some(data),
            (LINKS, Value::Bytes(_)) if found.links.len() == MAX_LINKS => {
                return Err(FormatError::Damaged("it has more than 65,536 links"));
            }
            (LINKS, Value::Bytes(link)) => found.links.push(read_link(link)?),
            _ => {}
        }
    }
    Ok(found)
}

fn read_link(link: &[u8]) -> Result<Link<'_>, FormatError> {
    let (mut cid, mut name, mut dag_size) = (None, &[][..], 0);
    for field in Fields(link) {
        match field? {
            (HASH, Value::Bytes(_)) if cid.is_some() => {
                return Err(FormatError::Damaged("a link leads to two blocks"));
            }
            (HASH, Value::Bytes(hash)) => cid = Some(read_cid(hash)?),
            (NAME, Value::Bytes(found)) => name = found,
            (DAG_SIZE, Value::Number(found)) => dag_size = found,
            _ => {}
        }
    }
    let cid = cid.ok_or(FormatError::Damaged("a link leads nowhere"))?;
    Ok(Link { cid, name, dag_size })
}
