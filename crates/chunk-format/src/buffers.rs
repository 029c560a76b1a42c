//! Where the buffers for chunks and shards come from. This crate makes no call to the system, so a program passes in its pool.

use std::sync::OnceLock;

use bytes::BytesMut;

static SOURCE: OnceLock<fn(usize) -> BytesMut> = OnceLock::new();

/// From now on [`take`] calls `source`. Only the first call in a process counts.
pub fn set_source(source: fn(usize) -> BytesMut) {
    SOURCE.get_or_init(|| source);
}

/// An empty buffer with at least this capacity.
pub fn take(capacity: usize) -> BytesMut {
    SOURCE.get().map_or_else(|| BytesMut::with_capacity(capacity), |source| source(capacity))
}
