//! Traces: one request as spans over all processes it goes through, sent by OTLP to a collector.
//!
//! A process sends traces only if the variable [`ENDPOINT`] names a collector when it starts. Otherwise there is no thread,
//! no layer and no connection, and every function here returns at once. The exporter is behind the feature `export`.
//!
//! No work depends on traces. The queue is bounded, and what cannot be sent is dropped. If the collector cannot be reached,
//! the log says so once, and no call waits for it. A crash loses the spans of the last seconds.

mod context;
#[cfg(feature = "export")]
mod export;
#[cfg(feature = "export")]
mod sampler;
#[cfg(feature = "export")]
mod tls;

pub use context::{Parent, current, inject, on, set_parent, trace_id};
#[cfg(feature = "export")]
pub use export::{ENDPOINT, flush, layer};
#[cfg(feature = "export")]
pub use tls::{CERTIFICATE, CLIENT_CERTIFICATE, CLIENT_KEY};
