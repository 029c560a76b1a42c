//! Rules that several commands share. Rows that belong together are written by one file here: `chunks.rs`
//! writes chunks with their locations, deficits and trash, `versions.rs` heads, files and versions, `purges.rs`
//! purge facts, `published.rs` publications, and `published_data.rs` their data.

pub(crate) mod access_lists;
pub(crate) mod allowances;
pub(crate) mod audit;
pub(crate) mod bound_links;
pub(crate) mod buckets;
pub(crate) mod chunks;
pub(crate) mod clocks;
pub(crate) mod credentials;
pub(crate) mod default_copies;
pub(crate) mod deleted_buckets;
pub(crate) mod edits;
pub(crate) mod ended_denies;
pub(crate) mod ended_shares;
pub(crate) mod enrollment;
pub(crate) mod features;
pub(crate) mod feed;
mod feed_events;
pub(crate) mod file_locks;
pub(crate) mod folder_grants;
pub(crate) mod folder_moves;
pub(crate) mod folder_shares;
pub(crate) mod forms;
pub(crate) mod housekeeping;
pub(crate) mod iam_policies;
pub(crate) mod identities;
pub(crate) mod import_origins;
pub(crate) mod imports;
pub(crate) mod inconsistencies;
pub(crate) mod leases;
pub(crate) mod lifecycle;
pub(crate) mod link_policy;
pub(crate) mod links;
pub(crate) mod locations;
pub(crate) mod locks;
mod lost_access;
pub(crate) mod manifests;
pub(crate) mod moved_grants;
pub(crate) mod name_index;
pub(crate) mod opened_versions;
pub(crate) mod permissions;
pub(crate) mod preconditions;
pub(crate) mod principals;
pub(crate) mod protection;
pub(crate) mod published;
pub(crate) mod published_data;
pub(crate) mod publishing;
pub(crate) mod purges;
mod quota;
pub(crate) mod recheck;
pub(crate) mod recovery;
pub(crate) mod replacement;
pub(crate) mod requests;
pub(crate) mod roster;
pub(crate) mod saves;
pub(crate) mod serials;
pub(crate) mod settings;
pub(crate) mod shared_bytes;
pub(crate) mod shared_folders;
pub(crate) mod shares;
pub(crate) mod signing_keys;
pub(crate) mod stripes;
pub(crate) mod tags;
pub(crate) mod temporary_files;
pub(crate) mod trash;
pub(crate) mod upload_links;
pub(crate) mod uploads;
pub(crate) mod usage;
pub(crate) mod version_times;
pub(crate) mod versioning;
pub(crate) mod versions;
pub(crate) mod wrapped_keys;

/// Lowers a counter. Tests fail if it would fall below zero. In a real cluster it stays at zero, because a
/// wrong figure is better than a cluster that stops.
pub(crate) fn lower(counter: &mut u64, by: u64) {
    debug_assert!(*counter >= by, "counter {counter} lowered by {by}");
    *counter = counter.saturating_sub(by);
}
