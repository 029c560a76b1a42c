//! The metrics of a mount.

use std::time::Duration;

use metrics::{counter, describe_counter, describe_gauge, describe_histogram, histogram};

const OPERATIONS: &str = "fs_mount_operations_total";
const DURATION: &str = "fs_mount_operation_duration_seconds";
pub(crate) const READ_BYTES: &str = "fs_mount_read_bytes_total";
pub(crate) const WRITTEN_BYTES: &str = "fs_mount_written_bytes_total";
pub(crate) const UPLOADED_BYTES: &str = "fs_mount_uploaded_bytes_total";
pub(crate) const COMMITS: &str = "fs_mount_commits_total";
pub(crate) const CONFLICTS: &str = "fs_mount_conflicts_total";
pub(crate) const REVOKED_LEASES: &str = "fs_mount_revoked_leases_total";
pub(crate) const HIDDEN_KEYS: &str = "fs_mount_hidden_keys_total";
pub(crate) const SPOOL_BYTES: &str = "fs_mount_spool_bytes";
pub(crate) const FAILED_FILES: &str = "fs_mount_failed_files";
pub(crate) const FEED_LIVE: &str = "fs_mount_feed_live";

/// Gives the metrics their help texts, and shows the counters before their first event. Call it after the recorder is
/// installed.
pub fn describe_metrics() {
    describe_counter!(OPERATIONS, "Calls of the kernel, by operation and result");
    describe_histogram!(DURATION, "Time from a call of the kernel to its response");
    describe_counter!(COMMITS, "Commits of files, by result");
    describe_gauge!(SPOOL_BYTES, "Bytes in the spool");
    describe_gauge!(FAILED_FILES, "Files whose last commit failed, and which wait in the spool");
    describe_gauge!(FEED_LIVE, "1 while the change feed is followed, else 0");
    for (name, help) in [
        (READ_BYTES, "Bytes that the kernel has read"),
        (WRITTEN_BYTES, "Bytes that the kernel has written"),
        (UPLOADED_BYTES, "Bytes handed to uploads, before deduplication"),
        (CONFLICTS, "Files that were saved as conflict copies"),
        (REVOKED_LEASES, "Times that the mount has lost its locks to another"),
        (HIDDEN_KEYS, "Keys that a listing left out, because a directory cannot show them"),
    ] {
        describe_counter!(name, help);
        counter!(name).increment(0);
    }
}

pub(crate) fn operation(name: &'static str, errno: Option<i32>, took: Duration) {
    let result = match errno {
        None => "ok",
        Some(libc::ENOENT) => "not_found",
        Some(libc::EINTR) => "interrupted",
        Some(libc::EAGAIN) => "locked",
        Some(libc::ESTALE) => "stale",
        Some(libc::EACCES | libc::EPERM | libc::EROFS) => "denied",
        Some(libc::EDQUOT | libc::ENOSPC) => "full",
        Some(libc::EIO) => "io_error",
        Some(_) => "other",
    };
    counter!(OPERATIONS, "operation" => name, "result" => result).increment(1);
    histogram!(DURATION, "operation" => name).record(took.as_secs_f64());
}
