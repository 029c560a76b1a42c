//! Pins: content of others, or of our own, that somebody wants to stay here. It is stored in a bucket like any other file or
//! folder ([`Keeper`]), and published under the CID that it has had before.
//!
//! Each user has a bucket for that ([`own_bucket`](fn@own_bucket)). In the same bucket there is a small file for each pin
//! ([`Pins`]). So `dfsctl pin` and the pinning service of all gateways show the same, and what is queued outlives every
//! gateway. [`fulfil`](fn@fulfil) does the work for one pin.

mod fulfil;
mod keeper;
mod own_bucket;
mod records;
mod replace;
mod stored;

pub use fulfil::{ABANDONED, fulfil};
pub use keeper::{Keeper, may_go_on};
pub use own_bucket::{find_own_bucket, own_bucket};
pub use records::{Pin, Pins, Record, State};
