//! Where a cluster of one machine keeps its metadata: on the data disks, so that no file depends on the system disk.
//! `dfsctl cluster init` and `dfsctl serve` share this rule.
//!
//! ```text
//! DISK/                  the data directory of a chunk server
//!   metadata/member/     that of a metadata server: on three devices if there are three, otherwise on one
//!   metadata/backup/     with two devices, on the other one. Two members would stop when either disk dies
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cluster_health::machines::host_of;
use dfs_client::v1;
use server_kit::device::backing_of;

/// The only foreign entry beside which a chunk server formats its directory.
pub(crate) const FOLDER: &str = "metadata";
pub(crate) const BACKUP_PERIOD_MS: u64 = 5 * 60_000;
/// The fewest that outlast the loss of one.
pub(crate) const MEMBERS: usize = 3;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct DiskLayout {
    /// The disks that have a member.
    pub members: Vec<PathBuf>,
    /// The disk to which the only member is backed up.
    pub backup: Option<PathBuf>,
    /// The only member's disk has no chunks, as with `dfsctl serve --metadata-disk`.
    pub is_apart: bool,
}

pub(crate) fn member_dir(disk: &Path) -> PathBuf {
    disk.join(FOLDER).join("member")
}

pub(crate) fn backup_dir(disk: &Path) -> PathBuf {
    disk.join(FOLDER).join("backup")
}

/// The reverse of [`member_dir`].
pub(super) fn disk_of(data_dir: &Path) -> Option<&Path> {
    data_dir.ancestors().nth(2).filter(|disk| member_dir(disk) == data_dir)
}

/// Whether enough machines vote that each needs only one member.
pub(crate) fn has_grown(members: &[v1::Member]) -> bool {
    let voters = members.iter().filter(|member| member.voter);
    voters.map(|voter| host_of(&voter.address)).collect::<BTreeSet<_>>().len() >= MEMBERS
}

impl DiskLayout {
    /// The directories must exist. A member and a backup stay where they are, and the system's device is the last choice.
    pub fn of(disks: &[PathBuf]) -> Self {
        Self::on_devices(disks, |dir| backing_of(dir).device)
    }

    fn on_devices(disks: &[PathBuf], device_of: impl Fn(&Path) -> String) -> Self {
        let (system, mut members, mut seen) = (device_of(Path::new("/")), disks.to_vec(), BTreeSet::new());
        members.sort_by_cached_key(|disk| {
            (!member_dir(disk).exists(), device_of(disk) == system, backup_dir(disk).exists())
        });
        members.retain(|disk| seen.insert(device_of(disk)));
        members.truncate(MEMBERS);
        let backup = if members.len() == 2 { members.pop() } else { None };
        let in_use = |chosen: &PathBuf| {
            disks
                .iter()
                .find(|disk| backup_dir(disk).exists() && device_of(disk) == device_of(chosen))
                .cloned()
        };
        Self { members, backup: backup.as_ref().and_then(in_use).or(backup), is_apart: false }
    }

    /// Whether two of its folders are on one device.
    pub fn shares_device(&self) -> bool {
        let mut seen = BTreeSet::new();
        !self.members.iter().chain(&self.backup).all(|disk| seen.insert(backing_of(disk).device))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_on_one_device_or_on_three_and_stay_where_they_are() {
        let tmp = tempfile::tempdir().unwrap();
        let paths =
            |names: &str| names.split_whitespace().map(|name| tmp.path().join(name)).collect::<Vec<_>>();
        // The first letter is the device, and `s` is the system's.
        let device_of =
            |dir: &Path| dir.file_name().map_or("s", |name| &name.to_str().unwrap()[..1]).to_owned();
        let check = |disks: &str, members: &str, backup: &str| {
            let expected =
                DiskLayout { members: paths(members), backup: paths(backup).pop(), is_apart: false };
            assert_eq!(DiskLayout::on_devices(&paths(disks), device_of), expected, "{disks}");
        };
        check("a1 a2 a3", "a1", "");
        check("a1 a2 b", "a1", "b");
        check("s a", "a", "s");
        check("s a1 a2 b c d", "a1 b c", "");
        std::fs::create_dir_all(backup_dir(&tmp.path().join("a2"))).unwrap();
        check("a2 b", "b", "a2");
        std::fs::create_dir_all(member_dir(&tmp.path().join("d"))).unwrap();
        check("a1 a2 d", "d", "a2");
        check("a1 b c d", "d a1 b", "");
    }
}
