//! Machines that join, and certificates that renew themselves (docs/operations/joining.md).
//!
//! - [`service`]: the two calls without a credential, and their way to the leader. `join` and `renewal`: what the leader does.
//! - `tokens`, `approval` and `issuer`: the calls of administrators.

pub mod service;

pub(crate) mod issuer;

mod approval;
mod join;
mod renewal;
mod tokens;

pub use approval::Envelopes;
