//! The bytes of answers that wait for their callers. They stay in memory until the caller takes them or its connection ends,
//! and a caller can ask for much and take nothing. So all callers of a port have a limited room for them together. If more
//! waits, the user whose answers take most of it loses the connection whose answers take most.
//!
//! Nobody has to wait for room or is refused, and a caller may be slow. No handler has to know that its answer is long.
//! Servers of the cluster do not take part: their connections have the calls of many users, and they give up calls that do not
//! go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use admission::holding;
use dfs_types::limits::KIB;
use hyper::body::Bytes;
use tokio::sync::Notify;

use crate::connections::Connection;

/// What each waiting answer counts beside its own bytes. gRPC writes the shortest one into a buffer of this length, and a user
/// can have hundreds of thousands of answers.
pub(crate) const ANSWER_BUFFER_BYTES: usize = 8 * KIB as usize;

/// What the table of all connections has of each: how much waits for its caller, and how to end it.
#[derive(Default)]
pub(crate) struct ConnectionHandle {
    leave: Notify,
    is_leaving: AtomicBool,
    waiting: AtomicUsize,
}

impl ConnectionHandle {
    /// Ends the connection.
    pub fn leave(&self) {
        self.is_leaving.store(true, Ordering::Release);
        self.leave.notify_one();
    }

    pub async fn has_to_leave(&self) {
        self.leave.notified().await;
    }

    /// Bytes of answers. Those of a connection that ends now will be gone in a moment, and count no more.
    pub fn waiting(&self) -> usize {
        if self.is_leaving.load(Ordering::Acquire) { 0 } else { self.waiting.load(Ordering::Acquire) }
    }

    pub fn add(&self, bytes: usize) {
        self.waiting.fetch_add(bytes, Ordering::AcqRel);
    }

    pub fn remove(&self, bytes: usize) {
        self.waiting.fetch_sub(bytes, Ordering::AcqRel);
    }
}

/// A part of an answer that waits.
struct Waiting {
    connection: Arc<Connection>,
    bytes: usize,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.connection.answer_is_gone(self.bytes);
    }
}

/// The same bytes of an answer. They count until they are dropped, which is when they were sent or given up.
pub(crate) fn counted(bytes: Bytes, connection: &Arc<Connection>) -> Bytes {
    let length = bytes.len() + ANSWER_BUFFER_BYTES;
    if bytes.is_empty() || !connection.answer_waits(length) {
        return bytes;
    }
    holding(bytes, Waiting { connection: Arc::clone(connection), bytes: length })
}
