//! The formats of everything that is sealed, signed or hashed: chunks, hash trees, ranges, shards, keys, manifest pages,
//! version roots, grants, receipts and the records in segments.
//!
//! The crate is pure: it turns bytes into bytes, and has no I/O, no clock and no async code. Randomness is passed in. Integers
//! are big-endian, and every format begins with a version. docs/reference/formats.md describes the formats, with test vectors.
//! Its only state is the [buffer pool](buffers), which changes no result.

mod aead;
pub mod buffers;
pub mod compression;
pub mod cursor;
pub mod customer_key;
pub mod erasure;
pub mod error;
pub mod grant;
pub mod join;
pub mod keys;
pub mod label;
pub mod leaf;
pub mod link;
pub mod login;
mod mac;
pub mod merge;
pub mod oidc;
pub mod page;
pub mod range;
pub mod receipt;
pub mod record;
pub mod root;
pub mod s3_secret;
pub mod seal;
pub mod tags;
pub mod tree;
mod wire;

#[cfg(test)]
mod negatives;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod vectors;

pub use error::FormatError;
