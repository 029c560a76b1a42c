//! Small calls as items of one long-lived HTTP/2 stream for each connection. An item needs no stream, header compression or
//! frames of its own, and items that are ready together leave in one write. Responses come in any order.
//!
//! An item is a whole HTTP request, and the server passes it through the router of its port. So guards, limits, metrics, traces
//! and the audit log see an ordinary call, and no handler knows of this module.
//!
//! A server offers the stream in its response to an ordinary call, so an older release is never asked for it. Nothing waits for
//! the stream: while it is not open or is full, calls are ordinary ones.
//!
//! - `channel`: decides how a call travels. `client`: the caller's end of a stream.
//! - `server`: the other end. `wire`: the messages.

mod channel;
mod client;
#[cfg(feature = "server")]
pub(crate) mod server;
#[cfg_attr(not(feature = "server"), allow(dead_code, reason = "a build that only dials uses half of it"))]
mod wire;

use dfs_types::limits::MAX_STREAMS_PER_CONNECTION;
use http::{HeaderName, HeaderValue};

pub use channel::MultiplexedChannel;

const PATH: &str = "/dfs.multiplex";
/// In a request: the caller wants a stream. In a response: the server offers one, or has opened it.
const HEADER: HeaderName = HeaderName::from_static("dfs-multiplex");
const VERSION: HeaderValue = HeaderValue::from_static("1");

/// Items in flight on one stream.
const MAX_STREAM_ITEMS: usize = MAX_STREAMS_PER_CONNECTION as usize;

fn has_header(headers: &http::HeaderMap) -> bool {
    headers.get(HEADER).is_some_and(|version| *version == VERSION)
}
