//! The cluster as a whole: members, keys, certificates, recovery, workers and the audit log.

pub mod audit;
pub mod needed_keys;
pub mod recovery;

pub(crate) mod certificates;
pub(crate) mod workers;

mod master_key;
mod member_questions;
mod status;
