//! The modification time and the mode of a file as user metadata, in the form that rclone gives them: `mtime` in decimal
//! seconds, `mode` in octal.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, UNIX_EPOCH};

use dfs_client::v1;

use super::baseline::FileStamp;

const MTIME: &str = "mtime";
const MODE: &str = "mode";
const REGULAR_FILE: u32 = 0o100_000;
const FILE_TYPE: u32 = 0o170_000;
const NANOS: i128 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Attributes {
    pub mtime_ns: Option<i128>,
    /// Without setuid and the like: whoever can write to a bucket must not make such programs on this machine.
    pub mode: Option<u32>,
}

impl Attributes {
    pub fn of(info: &v1::FileInfo) -> Self {
        let entry = |name: &str| info.user_metadata.get(name);
        Self {
            mtime_ns: entry(MTIME).and_then(|text| parse_time(text)),
            mode: entry(MODE).and_then(|text| parse_mode(text)),
        }
    }

    pub fn metadata(stamp: &FileStamp) -> BTreeMap<String, String> {
        let (sign, ns) = (if stamp.mtime_ns < 0 { "-" } else { "" }, stamp.mtime_ns.abs());
        let mtime = format!("{sign}{}.{:09}", ns / NANOS, ns % NANOS);
        BTreeMap::from([
            (MTIME.to_owned(), mtime),
            (MODE.to_owned(), format!("{:o}", REGULAR_FILE | stamp.mode)),
        ])
    }

    pub fn apply(self, file: &File) -> io::Result<()> {
        if let Some(mode) = self.mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        let time = self.mtime_ns.and_then(|ns| {
            let distance = Duration::from_nanos(u64::try_from(ns.abs()).ok()?);
            if ns < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) }
        });
        time.map_or(Ok(()), |time| file.set_modified(time))
    }
}

fn parse_time(text: &str) -> Option<i128> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let ns = i128::from(format!("{fraction:0<9.9}").parse::<u32>().ok()?);
    Some(i128::from(seconds.parse::<i64>().ok()?) * NANOS + if text.starts_with('-') { -ns } else { ns })
}

/// s3fs writes it in decimal. Read as octal, that is no regular file.
fn parse_mode(text: &str) -> Option<u32> {
    let octal =
        u32::from_str_radix(text, 8).ok().filter(|mode| [0, REGULAR_FILE].contains(&(mode & FILE_TYPE)));
    let decimal = || text.parse::<u32>().ok().filter(|mode| mode & FILE_TYPE == REGULAR_FILE);
    octal.or_else(decimal).map(|mode| mode & 0o777)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_come_back_from_metadata() {
        for mtime_ns in [0, 1_798_329_600_000_000_001, -1_500_000_000, -5] {
            let metadata = Attributes::metadata(&FileStamp { mtime_ns, mode: 0o750, ..FileStamp::default() });
            let info = v1::FileInfo { user_metadata: metadata.into_iter().collect(), ..Default::default() };
            assert_eq!(Attributes::of(&info), Attributes { mtime_ns: Some(mtime_ns), mode: Some(0o750) });
        }
    }

    #[test]
    fn metadata_of_other_tools_is_read_or_ignored() {
        assert_eq!(
            ["12", "12.5", "12.0000000019", "noon"].map(parse_time),
            [Some(12 * NANOS), Some(12_500_000_000), Some(12 * NANOS + 1), None]
        );
        assert_eq!(
            ["644", "33188", "33261", "104755", "rw"].map(parse_mode),
            [Some(0o644), Some(0o644), Some(0o755), Some(0o755), None]
        );
    }
}
