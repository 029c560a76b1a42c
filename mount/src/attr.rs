//! The attributes of an inode, from and to the user metadata that `dfsctl sync` and rclone use.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use dfs_client::attributes::{
    DIRECTORY, GID, MODE, MTIME, REGULAR_FILE, SYMLINK, UID, format_time, parse_mode, parse_time,
};

use crate::options::MountOptions;
use crate::store::{Labels, Object};

pub(crate) const MAX_TARGET_BYTES: u64 = 4095;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    File,
    Directory,
    Symlink,
}

impl Kind {
    /// Files have no setuid and setgid: `cp -a` would make such programs for any writer of the bucket.
    pub fn mode_bits(self) -> u32 {
        if self == Self::Directory { 0o3777 } else { 0o1777 }
    }

    fn type_bits(self) -> u32 {
        match self {
            Self::File => REGULAR_FILE,
            Self::Directory => DIRECTORY,
            Self::Symlink => SYMLINK,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Attr {
    pub kind: Kind,
    pub size: u64,
    pub mode: u32,
    /// As stored, which need not be what is shown.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mtime_ns: i128,
    pub ctime_ns: i128,
}

impl Attr {
    pub fn new(kind: Kind, mode: u32, time_ns: i128) -> Self {
        let mode = mode & kind.mode_bits();
        Self { kind, size: 0, mode, uid: None, gid: None, mtime_ns: time_ns, ctime_ns: time_ns }
    }

    pub fn of_file(object: &Object, options: &MountOptions) -> Self {
        Self::of_file_or(object, options.file_mode)
    }

    /// `default_mode` is for an object that names none.
    pub fn of_file_or(object: &Object, default_mode: u32) -> Self {
        // A bare "644" parses as any type.
        let is_link = object.labels.metadata.get(MODE).is_some_and(|text| {
            parse_mode(text, SYMLINK).is_some() && parse_mode(text, REGULAR_FILE).is_none()
        });
        let is_link = is_link && (1..=MAX_TARGET_BYTES).contains(&object.size);
        Self::of(object, if is_link { Kind::Symlink } else { Kind::File }, default_mode)
    }

    pub fn of_marker(marker: &Object, options: &MountOptions) -> Self {
        Self { size: 0, ..Self::of(marker, Kind::Directory, options.dir_mode) }
    }

    fn of(object: &Object, kind: Kind, default_mode: u32) -> Self {
        let entry = |name: &str| object.labels.metadata.get(name);
        let mode = entry(MODE).and_then(|text| parse_mode(text, kind.type_bits()));
        let updated_ns = i128::from(object.updated_ms) * 1_000_000;
        Self {
            size: object.size,
            uid: entry(UID).and_then(|text| text.parse().ok()),
            gid: entry(GID).and_then(|text| text.parse().ok()),
            mtime_ns: entry(MTIME).and_then(|text| parse_time(text)).unwrap_or(updated_ns),
            ..Self::new(kind, mode.unwrap_or(default_mode), updated_ns)
        }
    }

    /// The ctime is not stored, so it does not count.
    pub fn differs_from(&self, other: &Self) -> bool {
        *self != Self { ctime_ns: self.ctime_ns, ..*other }
    }

    pub fn has_access_of(&self, other: &Self) -> bool {
        (self.mode, self.uid, self.gid) == (other.mode, other.uid, other.gid)
    }

    /// The entries of the metadata that differ from those of `old`.
    pub fn changes_from(&self, old: &Self) -> BTreeMap<String, String> {
        let (mut new, old) =
            (self.label(&Labels::default()).metadata, old.label(&Labels::default()).metadata);
        new.retain(|name, value| old.get(name) != Some(value));
        new
    }

    /// `labels` with these attributes.
    pub fn label(&self, labels: &Labels) -> Labels {
        let mut labels = labels.clone();
        labels.metadata.insert(MODE.to_owned(), format!("{:o}", self.kind.type_bits() | self.mode));
        labels.metadata.insert(MTIME.to_owned(), format_time(self.mtime_ns));
        for (name, id) in [(UID, self.uid), (GID, self.gid)] {
            labels.metadata.extend(id.map(|id| (name.to_owned(), id.to_string())));
        }
        labels
    }
}

// File times have nanoseconds, which `Clock` lacks.
#[allow(clippy::disallowed_methods)]
pub(crate) fn now_ns() -> i128 {
    unix_ns(SystemTime::now())
}

pub(crate) fn unix_ns(time: SystemTime) -> i128 {
    match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos() as i128,
        Err(before) => -(before.duration().as_nanos() as i128),
    }
}
