//! The modification time and the mode of a file as user metadata, in the form that rclone gives them: `mtime` in decimal
//! seconds, `mode` in octal. `dfsctl sync` and the mount share it.

use std::collections::BTreeMap;
use std::fs::{File, FileTimes, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, UNIX_EPOCH};

pub use dfs_proto::attributes::{
    DIRECTORY, GID, MODE, MTIME, NAMES, REGULAR_FILE, SYMLINK, UID, format_time, outlives_content,
    parse_mode, parse_time,
};
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

/// What [`directory_mode`] keeps: the permissions and the sticky bit.
pub const DIRECTORY_MODE_BITS: u32 = 0o1777;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Attributes {
    pub mtime_ns: Option<i128>,
    /// Without setuid and the like: whoever can write to a bucket must not make such programs on this machine.
    pub mode: Option<u32>,
}

impl Attributes {
    pub fn of(info: &v1::FileInfo) -> Self {
        let entry = |name: &str| info.user_metadata.get(name);
        Self {
            mtime_ns: entry(MTIME).and_then(|text| parse_time(text)),
            mode: entry(MODE).and_then(|text| parse_mode(text, REGULAR_FILE)).map(|mode| mode & 0o777),
        }
    }

    pub fn metadata(self) -> BTreeMap<String, String> {
        let mode = self.mode.map(|mode| (MODE.to_owned(), format!("{:o}", REGULAR_FILE | mode)));
        mode.into_iter().chain(self.mtime_ns.map(|ns| (MTIME.to_owned(), format_time(ns)))).collect()
    }

    pub fn apply(self, file: &File) -> io::Result<()> {
        if let Some(mode) = self.mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        let time = self.mtime_ns.and_then(|ns| {
            let distance = Duration::from_nanos(u64::try_from(ns.abs()).ok()?);
            if ns < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) }
        });
        // File systems on libfuse 2 ignore a modification time that comes without an access time.
        let times = |time| FileTimes::new().set_modified(time).set_accessed(time);
        time.map_or(Ok(()), |time| file.set_times(times(time)))
    }
}

pub fn directory_metadata(mode: u32) -> BTreeMap<String, String> {
    BTreeMap::from([(MODE.to_owned(), format!("{:o}", DIRECTORY | mode))])
}

pub fn directory_mode(marker: &v1::FileInfo) -> Option<u32> {
    parse_mode(marker.user_metadata.get(MODE)?, DIRECTORY).map(|mode| mode & DIRECTORY_MODE_BITS)
}

/// Whether this error of [`Client::set_attributes`](crate::Client::set_attributes) means that only a copy of the file onto itself
/// can make the change: the version is locked, its file type would change, or the cluster is below feature level 11.
pub fn needs_new_version(error: &DfsError) -> bool {
    error.code == ErrorCode::Unimplemented
        || matches!(error.reason().as_str(), "needs_new_version" | "feature_level_too_low")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_come_back_from_metadata() {
        for mtime_ns in [0, 1_798_329_600_000_000_001, -1_500_000_000, -5] {
            let metadata = Attributes { mtime_ns: Some(mtime_ns), mode: Some(0o750) }.metadata();
            let info = v1::FileInfo { user_metadata: metadata.into_iter().collect(), ..Default::default() };
            assert_eq!(Attributes::of(&info), Attributes { mtime_ns: Some(mtime_ns), mode: Some(0o750) });
        }
    }

    #[test]
    fn metadata_of_other_tools_is_read_or_ignored() {
        assert_eq!(
            ["12", "12.5", "12.0000000019", "noon"].map(parse_time),
            [Some(12_000_000_000), Some(12_500_000_000), Some(12_000_000_001), None]
        );
        assert_eq!(
            ["644", "33188", "33261", "104755", "rw"].map(|text| parse_mode(text, REGULAR_FILE)),
            [Some(0o644), Some(0o644), Some(0o755), Some(0o4755), None]
        );
        assert_eq!(["40700", "16832", "700"].map(|text| parse_mode(text, DIRECTORY)), [Some(0o700); 3]);
        let user_metadata = [(MODE.to_owned(), "104755".to_owned())].into_iter().collect();
        assert_eq!(Attributes::of(&v1::FileInfo { user_metadata, ..Default::default() }).mode, Some(0o755));
    }
}
