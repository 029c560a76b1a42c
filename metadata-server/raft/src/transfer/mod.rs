//! Snapshots on their way to a member that lacks entries which the log does not have any more.
//!
//! The leader ([`sender`]) offers an export of its state. The member ([`fetch`]) pulls the files that it lacks from the
//! export's owner ([`source`]), and keeps to that source under a later leader, because no other member has the same files.
//! Members of release 0.8 and older cannot pull; they get and send all files in one stream (`network/state_files.rs`).

pub mod fetch;
pub mod sender;
pub mod source;

use dfs_proto::v1;

/// Refuses to write `bytes` to a disk that would be below its reserve afterwards, because the cluster would then take no new
/// data.
pub fn must_fit(bytes: u64, room: Option<v1::DiskRoom>) -> Result<(), String> {
    match room {
        Some(room) if bytes > room.free.saturating_sub(room.reserve) => Err(format!(
            "the snapshot does not fit: it needs {bytes} more bytes, and the disk has {} free with a reserve of {}: give \
             that disk more room",
            room.free, room.reserve
        )),
        _ => Ok(()),
    }
}
