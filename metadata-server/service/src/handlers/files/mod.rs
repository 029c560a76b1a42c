//! Files and their versions: reading, naming, attributes, edits, locks and tags.

pub(crate) mod edits;
pub(crate) mod labels;
pub(crate) mod namespace;
pub mod read;
pub mod tags;

mod attributes;
mod cursors;
mod earlier_versions;
mod file_locks;
mod find;
mod list_entries;
mod listed_metadata;
mod locks;
mod read_token;
mod rename_prefix;
mod trash;
mod versions;
