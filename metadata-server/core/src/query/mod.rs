//! Answers questions about the state, over any view of it. Every function does bounded work: pages have limits,
//! and lists stop after a number of rows. The error is `io` if the store fails and `inconsistent` if rows
//! contradict each other. All other errors say what the caller did wrong.
//!
//! Questions about a bucket or a file take an [`Authorized`](crate::authz::Authorized). The exceptions are in [`system`].

mod access_report;
mod audit;
mod backup;
mod bucket_settings;
mod bucket_shares;
mod bucket_versions;
mod buckets;
mod certificates;
mod chunk_pass;
mod chunks;
mod cluster;
mod conversions;
mod copies;
mod default_copies;
mod ended_folders;
mod enrollment;
mod feed;
mod feed_retention;
mod file_locks;
mod files;
mod find;
mod folder_blocks;
mod folder_grants;
mod folder_moves;
mod former_folders;
mod grantees;
mod iam_policies;
mod inconsistencies;
mod lifecycle;
mod links;
mod list;
mod listings;
mod master_key;
mod name_index;
mod name_pattern;
mod new_readers;
mod nodes;
mod principals;
mod protection;
mod public_files;
mod published;
mod published_paths;
mod read;
mod row_budget;
mod sessions;
mod shared_bytes;
mod stored_policies;
mod stripes;
mod succession;
mod tolerance;
mod unlisted;
mod upload_readers;
mod uploads;
mod usage;
mod work;

pub use crate::authz::begun_read::{find_begun, follow_renames, is_in_place};
pub use crate::authz::explain::{Explanation, Ground};
pub use crate::authz::feed::{ChangeFeed, change_feed, notified_feed};
pub use crate::authz::given::{credential_of_publication, credential_to_publish};
pub use crate::authz::lookup::{
    Listing, UploadView, as_manager, as_writer, bucket_for, bucket_for_grant, bucket_for_key,
    bucket_for_setting, bucket_seen, bucket_to_change, bucket_to_go_on, bucket_to_set, check_trash_delete,
    deferred_upload, find_by_id, find_by_path, find_file, listing, managed_bucket, upload_for,
};
pub use crate::authz::summary::rights_in;
pub use crate::rules::iam_policies::find as find_iam_policy;
pub use crate::rules::import_origins::{changed_since_plan, import_origin, import_origins, secret_mark};
pub use crate::rules::lifecycle::lifecycle_day_ms;
pub use crate::rules::link_policy::link_policy;
pub use crate::rules::links::is_used_up as link_is_used_up;
pub use crate::rules::published_data::published_data;
pub use crate::rules::publishing::Waiting;
pub use crate::rules::replacement::{may_be_replaced, may_return};
pub use crate::rules::requests::{first_try, keeps_fingerprints, request_id_reused};
pub use crate::rules::roster::Holder;
pub use crate::rules::trash::{MovedMarkerSearch, find_moved_marker};
pub use crate::rules::versioning::has_versions;
pub use crate::rules::wrapped_keys::KeyOf;
pub use access_report::{ReportCursor, ReportEntry, ReportPage, access_report};
pub use audit::{
    audit_end, change_rows, changes_end, changes_to_forget, is_audited, key_networks, read_changes,
    verify_changes,
};
pub(crate) use backup::backup_leases;
pub use backup::{ChunkPage, backup_records, chunk_page, records_backups, trash_held_from};
pub use bucket_settings::{bucket_tags, cors, cors_by_name, drops_slashes, served_website, website};
pub use bucket_shares::{Reader, Share};
pub use bucket_versions::{ListedVersion, VersionsPage};
pub use buckets::{BucketPage, bucket_rules, buckets_page, deleted_buckets_page, first_bucket_of};
pub use certificates::revoked_certificates;
pub use chunk_pass::{RangePage, range_page, ranges_of_pass};
pub(crate) use chunks::view;
pub use chunks::{
    ChunkView, CopyView, WorstChunk, begins_page, chunk, chunk_of_version, lost_chunk, own_chunk, worst_chunk,
};
pub use cluster::{
    REBALANCE_WORKER, applied, clock, cluster, compared_hash, counters, last_recovery, open_recovery,
    paused_workers, position_at, recovered_at, scrub, state_hash,
};
pub(crate) use conversions::chunks_of_page;
pub use conversions::{
    ConversionStep, ConversionWalk, FileCount, conversion, copies_asked, next_conversion,
    references_to_convert, unreadable_conversion,
};
pub use copies::{
    CopiesCursor, CopiesPage, LackingVersion, UncheckedVersion, VersionChunks, check_copies, list_copies,
};
pub use default_copies::{
    DefaultRedundancy, copies_rise_has_step, copies_rising_to, default_redundancy, highest_min_ack,
};
pub use ended_folders::{Ending, LinkCursor, with_files_of_folders};
pub use enrollment::{
    enrolled_server, enrolled_servers, has_joined_anew, is_revoked, issuer, join_token, join_tokens,
    must_be_certifiable,
};
pub use feed::{FeedPage, notification_cursors, notifications, oldest_cursor};
#[cfg(test)]
pub(crate) use feed_retention::FEED_RETENTION_MS;
pub use feed_retention::{FeedRetention, MAX_FEED_BYTES};
pub use file_locks::{lease_to_drop, lock_conflict};
pub(crate) use files::file_view;
pub use files::{FileFacts, FileView, history, version_id};
pub use find::{FindCursor, FindPage};
pub use folder_grants::{FolderGrant, SharedFolder, folder_grants_below, shared_folders};
pub use folder_moves::folder_move;
pub use grantees::grantees;
pub use iam_policies::{iam_policies, iam_policy, policy_holders};
pub use inconsistencies::{Inconsistencies, Inconsistent, inconsistencies, inconsistency_count};
pub use lifecycle::{
    LifecycleStep, LifecycleWalk, expiration, lifecycle, lifecycles_page, upload_expiration,
};
pub use links::{
    FolderLinkPage, folder_links, is_link, link, link_binding, link_gives, link_has_ended, link_is_suspended,
    links_of, longest_link, visible_links,
};
pub use list::{ListPage, ListParams, Listed};
pub use master_key::{
    OldKey, OldKeys, ToErase, has_wrapped, master_key, master_keys_needed, old_keys, rows_with_wrapped_keys,
    to_erase,
};
pub use name_index::names_to_index;
pub use name_pattern::NamePattern;
pub use new_readers::{ReadersCursor, ReadersPage, bucket_of_arrivals, new_readers};
pub(crate) use nodes::is_before;
pub use nodes::{
    NodeView, device_to_store, is_in_maintenance, node, node_by_incarnation, node_rows, nodes,
    nodes_in_cluster, nodes_to_recheck, redundancy, server_maintenances, zone_to_store,
};
pub use principals::{
    credential, credentials_of, permissions_of, principal, principal_by_key_hash, principal_by_name,
    principals_page, was_imported,
};
pub use protection::protection;
pub(crate) use public_files::ANY_NAME;
pub use public_files::{PublicPage, anonymous_access, has_public_acl, public_files};
pub use published::{
    Numbered, PlaceOfRoot, PublishedBlock, WaitingPage, can_publish, find_published, has_name, is_current,
    is_to_publish, publication, publication_gives, publications_below, publications_of_backups,
    publications_of_file, publications_of_root, publications_page, publishing_refusal, stored_key,
    to_unpublish, waiting_below, waiting_to_publish,
};
pub use published_paths::{folders_moved_below, moved_key, replaced_publications};
pub use read::{Window, WindowChunk, inline, window};
pub use row_budget::RowBudget;
pub use sessions::{
    identity, identity_of, password_of, signing_key, signing_key_at, signing_key_in_use, signing_keys,
    wants_signing_key,
};
pub use shared_bytes::shared_bytes;
pub use stripes::{
    ShardView, StripeView, domains_in_cluster, domains_that_stay, realm_has_chunks, recode_demand,
    recodings_page,
};
pub use succession::succession;
pub use tolerance::{
    TOLERANCE_PAGE, TolerancePage, tolerance_of_chunk, tolerance_of_deficits, tolerance_page,
};
pub use unlisted::{DeficitTotals, deficit_totals};
pub use upload_readers::{exposed_upload_folder, may_expose_uploads, upload_readers};
pub use uploads::{parts_page, upload_chunks, upload_entries, upload_head, upload_now};
pub use usage::{
    bucket_usage, kept_bytes, may_begin_multipart, owner_usage, usage_to_count, versions_without_room,
};
pub use work::{
    Deficit, DeficitClasses, PendingPurge, check_listed, chunks_of_node, deficit_classes, deficits_by_copies,
    deficits_page, dropping_head, expired_uploads, expired_versions, has_lost_chunks, listed_among,
    listed_at, lost_page, oldest_request, pending_purges, trash_due,
};

/// Look-ups without authorization, for what the cluster does for itself: workers of the leader, keys, and rows that an
/// authorized row or command refers to. Never pass them a name or an id from a request. Write `system::` at each call, so
/// that a search finds them all.
pub mod system {
    pub use super::bucket_versions::bucket_versions;
    pub use super::buckets::{bucket_by_id, bucket_by_name};
    pub use super::default_copies::unwritable_buckets;
    pub use super::feed::{feed, notifications_row, renamed_files};
    pub use super::files::{head, version, versions_page};
    pub use super::folder_moves::{next_move, next_to_move};
    pub use super::lifecycle::has_lifecycle;
    pub use super::list::list;
    pub use super::stored_policies::search_policies;
    pub use super::uploads::{multiparts_page, part, upload};
    pub use crate::rules::opened_versions::opened_version;
    pub use crate::rules::protection::{compares_tags, protected_tags};
    pub use crate::rules::saves::backup_key;
}
