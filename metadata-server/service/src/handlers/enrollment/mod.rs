//! Machines that join, and certificates that renew themselves (docs/operations/joining.md).
//!
//! - [`service`]: the calls without a credential, and their way to the leader.
//! - `join`, `renewal` and `admin_recovery`: what the leader does with them.
//! - `tokens`, `approval` and `issuer`: the calls of administrators.

pub mod service;

pub mod issuer;

mod admin_recovery;
mod approval;
mod join;
mod renewal;
mod tokens;

pub(crate) use admin_recovery::ChallengeKey;
pub use approval::Envelopes;
