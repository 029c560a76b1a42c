//! The S3 protocol without I/O, for gateways and metadata servers. `OVERVIEW.md` beside this crate explains it.
//!
//! - [`operation`]: the table of operations. [`route`]: which of them a request is. [`scope`]: what its ticket allows.
//! - [`request`]: a request as far as it was signed.

pub mod operation;
pub mod request;
pub mod route;
pub mod scope;

pub use operation::{Operation, Target};
pub use request::S3Request;
