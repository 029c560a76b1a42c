//! Which device and file system a data directory is on, so that nodes which share one are counted once. The names include
//! the kernel's boot id: containers of one machine then agree, and two machines never do.

use std::fs;
use std::path::{Path, PathBuf};

use super::mounts;

/// Device-mapper targets on top of each other.
const MAX_LAYERS: usize = 8;

/// Both are empty if that cannot be found out.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Backing {
    /// What fails as one.
    pub device: String,
    /// What has one pool of free space.
    pub file_system: String,
}

/// Of a directory that does not exist yet, that of the nearest one above it. Blocks on the disk.
pub fn backing_of(data_dir: &Path) -> Backing {
    let find = || {
        let full = std::path::absolute(data_dir).ok()?;
        let data_dir = full.ancestors().find(|folder| folder.exists())?;
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let (boot, file_system) = (boot_id.get(..13)?, mounts::file_system_of(data_dir)?);
        let disk = whole_disk(&Path::new("/sys/dev/block").join(&file_system));
        Some(Backing {
            device: format!("{}@{boot}", disk.as_ref().unwrap_or(&file_system)),
            file_system: format!("{file_system}@{boot}"),
        })
    };
    find().unwrap_or_default()
}

/// The disk below partitions, logical volumes and encryption. An array of several disks is a device of its own.
fn whole_disk(in_sysfs: &Path) -> Option<String> {
    let mut device = in_sysfs.canonicalize().ok()?;
    for _ in 0..MAX_LAYERS {
        if device.join("partition").exists() {
            device.pop();
        }
        let below = fs::read_dir(device.join("slaves")).into_iter().flatten().flatten();
        let below: Vec<PathBuf> = below.map(|entry| entry.path()).collect();
        let [only] = &below[..] else { break };
        device = only.canonicalize().ok()?;
    }
    Some(device.file_name()?.to_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_folders_of_one_file_system_have_one_backing() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [first, second] = folders.each_ref().map(|folder| backing_of(folder.path()));
        assert!(!first.device.is_empty());
        assert_eq!(first, second);
        assert_eq!(first, backing_of(&folders[0].path().join("not/yet")));
        assert_ne!(first, backing_of(Path::new("/proc")));
    }

    #[test]
    fn partitions_and_volumes_are_on_their_disk() {
        let sysfs = tempfile::tempdir().unwrap();
        let at = |path: &str| sysfs.path().join(path);
        for folder in ["sda/sda1/partition", "sdb", "dm-0/slaves", "md0/slaves"] {
            fs::create_dir_all(at(folder)).unwrap();
        }
        for (target, link) in
            [("sda/sda1", "dm-0/slaves/sda1"), ("sda", "md0/slaves/sda"), ("sdb", "md0/slaves/sdb")]
        {
            std::os::unix::fs::symlink(at(target), at(link)).unwrap();
        }
        let disks =
            ["sda/sda1", "dm-0", "sdb", "md0", "none"].map(|path| whole_disk(&at(path)).unwrap_or_default());
        assert_eq!(disks, ["sda", "sda", "sdb", "md0", ""]);
    }
}
