//! Reads blocks: ours, and those that others have written in any way that was ever common.

use bytes::Bytes;
use cid::Cid;

use crate::dag_pb::{self, Link, PbBlock};
use crate::folder::is_name;
use crate::limits::MAX_BLOCK_BYTES;
use crate::shard::Shard;
use crate::{DAG_PB, FormatError, RAW, unixfs};

/// What a block is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Node {
    /// Bytes of a file, and nothing else.
    Raw(Bytes),
    File {
        /// Content that stands in this block. It comes before that of the parts.
        data: Bytes,
        parts: Vec<FilePart>,
        /// The bytes of all content from this block on.
        size: u64,
    },
    Folder(Vec<Entry>),
    /// A part of a large folder.
    Shard(Shard),
    /// The path to which a symbolic link leads.
    Symlink(String),
    /// Not a part of a file or folder.
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FilePart {
    pub cid: Cid,
    /// Bytes of the file below the link, as the block above says. The part itself may say otherwise: compare them.
    pub size: u64,
}

/// An entry of a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    pub name: String,
    pub cid: Cid,
    /// The bytes of all blocks from there on. Others may have written 0 or any other number.
    pub dag_size: u64,
}

/// Reads a block. It does not look whether this is the block that the CID names: `check` does that.
pub fn decode(cid: &Cid, block: Bytes) -> Result<Node, FormatError> {
    if block.len() > MAX_BLOCK_BYTES {
        return Err(FormatError::BlockTooLarge);
    }
    match cid.codec() {
        RAW => Ok(Node::Raw(block)),
        DAG_PB => decode_pb(&block),
        _ => Ok(Node::Other),
    }
}

/// The CIDs to which a block links, in their order. A codec that is not known here is an error, because its blocks may have
/// links.
pub fn links(cid: &Cid, block: &Bytes) -> Result<Vec<Cid>, FormatError> {
    if block.len() > MAX_BLOCK_BYTES {
        return Err(FormatError::BlockTooLarge);
    }
    match cid.codec() {
        RAW => Ok(Vec::new()),
        DAG_PB => Ok(dag_pb::read(block)?.links.into_iter().map(|link| link.cid).collect()),
        codec => Err(FormatError::UnknownCodec(codec)),
    }
}

fn decode_pb(block: &Bytes) -> Result<Node, FormatError> {
    let PbBlock { links, data: Some(data) } = dag_pb::read(block)? else {
        return Ok(Node::Other);
    };
    let message = unixfs::read(data)?;
    Ok(match message.kind {
        unixfs::BYTES | unixfs::FILE => {
            let sizes = part_sizes(message.part_sizes, &links)?;
            let content =
                sizes.iter().try_fold(message.data.len() as u64, |sum, size| sum.checked_add(*size));
            let size = content.ok_or(FormatError::Damaged("the file is larger than any can be"))?;
            let parts =
                links.iter().zip(sizes).map(|(link, size)| FilePart { cid: link.cid, size }).collect();
            Node::File { data: block.slice_ref(message.data), parts, size }
        }
        unixfs::FOLDER => Node::Folder(links.iter().map(|link| entry(link, 0)).collect::<Result<_, _>>()?),
        unixfs::SHARD => Node::Shard(Shard::read(&message, &links)?),
        unixfs::SYMLINK => Node::Symlink(String::from_utf8_lossy(message.data).into_owned()),
        _ => Node::Other,
    })
}

/// How much content is below each link. If the writer has left that out, it is still known for raw leaves, because all their
/// bytes are content.
fn part_sizes(written: Vec<u64>, links: &[Link]) -> Result<Vec<u64>, FormatError> {
    if written.len() == links.len() {
        Ok(written)
    } else if written.is_empty() && links.iter().all(|link| link.cid.codec() == RAW) {
        Ok(links.iter().map(|link| link.dag_size).collect())
    } else {
        Err(FormatError::Damaged("it does not say how long the parts of the file are"))
    }
}

/// The entry to which a link leads. Its name stands behind `prefix` bytes. If the name is not UTF-8, the part of it that can
/// be read stays.
pub(crate) fn entry(link: &Link, prefix: usize) -> Result<Entry, FormatError> {
    let name = String::from_utf8_lossy(link.name.get(prefix..).unwrap_or_default()).into_owned();
    if !is_name(&name) {
        return Err(FormatError::Damaged("a folder has an entry with a name that no file can have"));
    }
    Ok(Entry { name, cid: link.cid, dag_size: link.dag_size })
}
