//! A new group of one member out of an old state: after a majority was lost for good, or from a backup.

pub mod backup;
pub mod fork_writes;
pub mod index_line;
pub mod lost_majority;
pub mod new_group;
pub mod revocations;
pub mod rollback;
