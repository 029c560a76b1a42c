//! What a quota allows of everything that the metadata keeps beside the bytes of files. From feature level 9 on.
//!
//! An administrator sets bytes and files. Each allowance grows with them, at a rate at which it costs the metadata servers
//! about as much as the files themselves can. Each has a base, so that a small quota is still of use. Without a quota there is
//! no limit.
//!
//! So every quota bounds the metadata too. Fixed bounds that suit a large user would let a small one fill the disks, and a
//! part cannot count as a file, because one file can have 10,000. The price: a guest's empty uploads can use up the owner's
//! allowance for a day, unless the bucket has a quota.

use dfs_proto::v1;
use dfs_types::limits::{KIB, MIB};

/// A quota of bytes alone allows so many files, and one more for each [`BYTES_PER_FILE`]. Empty files would be free otherwise.
pub(crate) const BASE_FILES: u64 = 1000;
const BYTES_PER_FILE: u64 = KIB;
/// Open uploads and parts beyond one for each file: enough for concurrent writers.
pub(crate) const BASE_UPLOADS: u64 = 128;
/// So many bytes in open uploads allow one more of them. So one file can have all its 10,000 parts under any quota of files.
const BYTES_PER_UPLOAD: u64 = 64 * KIB;
pub(crate) const BASE_BUCKETS: u64 = 32;
/// Tags, policy, CORS and lifecycle rules of a bucket can be as large as the rows of about so many files.
const FILES_PER_BUCKET: u64 = 16;
/// Chunks of any size that a file or part may have. A chunk has rows of a few hundred bytes, also if it has one byte.
pub(crate) const BASE_CHUNKS: u64 = 256;
pub(crate) const BYTES_PER_CHUNK: u64 = 4 * KIB;
/// A tombstone has 18 bytes.
pub(crate) const BASE_LINK_TOMBSTONES: u64 = 10_000;
const LINK_TOMBSTONES_PER_FILE: u64 = 100;
pub(crate) const BASE_PUBLISHED_BYTES: u64 = 16 * MIB;
/// The entries of a file in many published states of its folder.
const PUBLISHED_BYTES_PER_FILE: u64 = 16 * KIB;
/// The digests of a file have 1/8192 of its bytes in each profile.
const BYTES_PER_PUBLISHED_BYTE: u64 = 1024;

pub(super) fn files(quota: &v1::Quota) -> u64 {
    let implied = quota.bytes.map(|bytes| BASE_FILES + bytes / BYTES_PER_FILE);
    quota.files.or(implied).unwrap_or(u64::MAX)
}

/// Open uploads and parts, if they have `open_bytes` together.
pub(super) fn uploads(quota: &v1::Quota, open_bytes: u64) -> u64 {
    files(quota).saturating_add(BASE_UPLOADS + open_bytes / BYTES_PER_UPLOAD)
}

pub(super) fn buckets(quota: &v1::Quota) -> u64 {
    BASE_BUCKETS + files(quota) / FILES_PER_BUCKET
}

/// Chunks of one file or part with so many bytes, under a quota of bytes.
pub(super) fn chunks(bytes: u64) -> u64 {
    BASE_CHUNKS + bytes / BYTES_PER_CHUNK
}

pub(super) fn link_tombstones(quota: &v1::Quota) -> u64 {
    files(quota).saturating_mul(LINK_TOMBSTONES_PER_FILE).saturating_add(BASE_LINK_TOMBSTONES)
}

pub(super) fn published_bytes(quota: &v1::Quota) -> u64 {
    let digests = quota.bytes.unwrap_or(u64::MAX) / BYTES_PER_PUBLISHED_BYTE;
    files(quota).saturating_mul(PUBLISHED_BYTES_PER_FILE).saturating_add(BASE_PUBLISHED_BYTES + digests)
}
