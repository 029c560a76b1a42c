//! All bounds on what is read from others, and on what is written.

/// The largest block that is read. Bitswap carries no larger ones.
pub const MAX_BLOCK_BYTES: usize = 2 * 1024 * 1024;

/// The most links that one block can have. Each takes more memory when it is read than in the block.
pub const MAX_LINKS: usize = 65_536;

/// The longest name in a folder. A shard with 256 such names still fits into a block.
pub const MAX_NAME_BYTES: usize = 4096;

/// The longest CID as text. Our own have 46 or 59 letters.
pub const MAX_CID_TEXT_BYTES: usize = 256;

/// The longest address, with its path.
pub const MAX_ADDRESS_BYTES: usize = 16 * 1024;

/// The longest header of a CAR file: about 1,600 roots.
pub const MAX_CAR_HEADER_BYTES: usize = 64 * 1024;

/// How many lists and maps of CBOR may be in each other. Owners of records of IPNS may add entries of their own.
pub(crate) const MAX_CBOR_DEPTH: u32 = 8;

/// The longest CID as bytes: version, codec and hash function, the length of the digest, and 64 bytes of digest.
pub(crate) const MAX_CID_BYTES: usize = 10 + 10 + 10 + 2 + 64;

const _: () = assert!(256 * (MAX_NAME_BYTES + MAX_CID_BYTES + 32) < MAX_BLOCK_BYTES);
