//! The audit log, as far as it is decided and not written: how records are chained, which of them somebody looks for, and
//! what is so unusual that it is a security event.
//!
//! - [`chain`]: each block of records has the hash of the one before it, and [`chain::Check`] finds what was changed.
//! - `changes`: the records of changes, which apply writes into the state.
//! - [`page`]: one page of a search.
//! - [`alarms`]: bursts of refused logins, of deletes, overwrites and reads.

pub mod alarms;
pub mod chain;
pub(crate) mod changes;
pub mod page;

pub use alarms::{Alarms, Burst, Rule, Subject};
pub use chain::{Check, End};
pub use page::Page;
