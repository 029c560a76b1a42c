//! The formats of IPFS: CIDs, the blocks of files and folders (dag-pb with UnixFS), CAR files and `ipfs://` addresses.
//!
//! The crate is pure: it turns bytes into bytes. It writes blocks exactly as Kubo and Helia do, so that the same content
//! has the same CID everywhere. It reads whatever blocks others have written, within the bounds of `limits`, and no input
//! makes it panic.
//!
//! A published file is not stored as blocks. `FileDigester` computes the digests of its blocks from the content, and
//! `Layout` says for each of them which bytes of the file it holds or to which others it links. So every block can be made
//! again from the content and the digests. docs/reference/formats.md describes how they are kept.
//!
//! No library does this for us: a gateway makes one block from a file's digests on request, whereas libraries make all blocks
//! from the content, and we found none that writes large folders.

mod block;
pub mod car;
pub mod cbor;
mod dag_pb;
mod digester;
mod error;
mod folder;
mod hash;
mod layout;
mod limits;
mod murmur;
mod profile;
pub mod protobuf;
mod shard;
mod unixfs;
pub mod uri;

pub use cid::Cid;

pub use block::{Entry, FilePart, Node, decode, links};
pub use digester::{FileDigester, FileDigests};
pub use error::FormatError;
pub use folder::{Folder, folder, hidden_part, symlink};
pub use hash::{
    Digest, as_v1, can_check, check, digest_of, fingerprint, hash_with, inline_block, parse_cid, read_cid,
    sha256,
};
pub use layout::{Layout, Place};
pub use limits::*;
pub use profile::Profile;
pub use shard::{Child, HashStart, Shard, Step};

/// The codec of blocks that are plain bytes.
pub const RAW: u64 = 0x55;
/// The codec of blocks with links, of which files and folders are made.
pub const DAG_PB: u64 = 0x70;
