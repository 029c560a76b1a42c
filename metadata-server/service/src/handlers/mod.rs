//! What each operation does, one module for each area. A handler is a method of [`crate::pipeline::session::Session`], so it
//! runs only for a caller that the pipeline has admitted. `pipeline/OVERVIEW.md` lists the files.

pub mod buckets;
pub mod changes;
pub mod cluster;
pub mod enrollment;
pub mod files;
pub mod gateway;
pub mod nodes;
pub mod sharing;
pub mod uploads;
pub mod users;
