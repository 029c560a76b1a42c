//! Finds out whether an empty data directory is only the place where a disk should be mounted. Formatted there, a node
//! would fill the root file system, and its chunks would be hidden when the disk is mounted over them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use dfs_types::{DfsError, ErrorCode};

const MOUNTINFO: &str = "/proc/self/mountinfo";
/// Enough for the 100,000 mounts that Linux allows by default.
const MAX_TABLE_BYTES: u64 = 64 << 20;

/// The mount point in `fstab`, at or above `data_dir`, on which nothing is mounted. Blocks on the disk.
///
/// # Errors
/// `node_conflict` if that cannot be found out, so that the node waits and says why.
pub fn unmounted_above(data_dir: &Path, fstab: &Path) -> Result<Option<PathBuf>, DfsError> {
    let unknown = |path: &Path, error: io::Error| {
        let message = format!(
            "cannot tell whether the disk of the empty data directory is mounted ({}: {error}): if it is, start the \
             server with --format-empty",
            path.display()
        );
        DfsError::new(ErrorCode::NodeConflict, message)
    };
    let entries = match read(fstab) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries.map_err(|error| unknown(fstab, error))?,
    };
    let data_dir = fs::canonicalize(data_dir).map_err(|error| unknown(data_dir, error))?;
    let expected = mount_points_above(&data_dir, &entries);
    if expected.is_empty() {
        return Ok(None);
    }
    let mountinfo = read(Path::new(MOUNTINFO)).map_err(|error| unknown(Path::new(MOUNTINFO), error))?;
    Ok(expected.into_iter().find(|point| !is_mounted(point, &mountinfo)))
}

/// `MAJOR:MINOR` of the file system that has `data_dir`, or its ZFS pool, whose datasets share their space. Blocks on the disk.
pub fn file_system_of(data_dir: &Path) -> Option<String> {
    file_system_in(&fs::canonicalize(data_dir).ok()?, &read(Path::new(MOUNTINFO)).ok()?)
}

fn file_system_in(data_dir: &Path, mountinfo: &str) -> Option<String> {
    let mounts = mountinfo.lines().filter_map(|line| Some((Mount::parse(line)?, line)));
    // Of several at one point the last is on top.
    let (mount, line) = mounts
        .filter(|(mount, _)| data_dir.starts_with(&mount.point))
        .max_by_key(|(mount, _)| mount.point.as_os_str().len())?;
    let pool = line.split_once(" - zfs ").and_then(|(_, source)| source.split(['/', ' ']).next());
    Some(pool.map_or_else(|| mount.device.to_owned(), |pool| format!("zfs:{pool:.64}")))
}

fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_TABLE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn mount_points_above(data_dir: &Path, fstab: &str) -> Vec<PathBuf> {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = entries.filter_map(|line| line.split_ascii_whitespace().nth(1)).map(unescape);
    // Swap has "none" or "swap" here. The root is always mounted, although a chroot does not list it.
    let points = points.filter(|point| point.is_absolute() && point.parent().is_some());
    // mount(8) follows links. A path that does not exist is above nothing.
    points
        .filter_map(|point| fs::canonicalize(point).ok())
        .filter(|point| data_dir.starts_with(point))
        .collect()
}

/// A line of mountinfo, see proc(5).
struct Mount<'a> {
    id: &'a str,
    parent: &'a str,
    device: &'a str,
    /// The directory of the device's file system that is shown at `point`.
    root: PathBuf,
    point: PathBuf,
    kind: &'a str,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let kind = line.split_once(" - ")?.1.split(' ').next()?;
        let mut fields = line.split(' ');
        let (id, parent, device) = (fields.next()?, fields.next()?, fields.next()?);
        Some(Self {
            id,
            parent,
            device,
            root: unescape(fields.next()?),
            point: unescape(fields.next()?),
            kind,
        })
    }

    /// systemd binds a service's writable directories onto themselves, whether their disk is there or not.
    fn only_repeats(&self, parent: &Self) -> bool {
        let below = self.point.strip_prefix(&parent.point);
        self.device == parent.device && below.is_ok_and(|below| parent.root.join(below) == self.root)
    }
}

fn is_mounted(point: &Path, mountinfo: &str) -> bool {
    let mounts: Vec<Mount<'_>> = mountinfo.lines().filter_map(Mount::parse).collect();
    mounts.iter().filter(|mount| mount.point == point && mount.kind != "autofs").any(|mount| {
        !mounts
            .iter()
            .any(|parent| parent.id == mount.parent && parent.id != mount.id && mount.only_repeats(parent))
    })
}

/// Both tables write a space as `\040`.
fn unescape(field: &str) -> PathBuf {
    let mut parts = field.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let octal = part.split_at_checked(3);
        let octal = octal.and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 8).ok()?, rest)));
        let (byte, rest) = octal.unwrap_or((b'\\', part));
        bytes.push(byte);
        bytes.extend_from_slice(rest.as_bytes());
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_at_or_above_the_data_directory_count() {
        let folder = tempfile::tempdir().unwrap();
        let top = folder.path().canonicalize().unwrap();
        let (disk, fstab) = (top.join("disk 1"), top.join("fstab"));
        for name in ["disk 1/dfs", "disk"] {
            fs::create_dir_all(top.join(name)).unwrap();
        }
        std::os::unix::fs::symlink(&disk, top.join("link")).unwrap();
        assert_eq!(unmounted_above(&disk, &fstab).unwrap(), None, "without an fstab");
        for (entries, expected) in [
            ("UUID=1 TOP/disk\\0401 ext4 nofail 0 2", Some(disk.clone())),
            ("\tUUID=1\tTOP/disk\\0401/dfs/ xfs noauto", Some(disk.join("dfs"))),
            ("UUID=1 TOP/link ext4 defaults", Some(disk.clone())),
            ("UUID=1 TOP/disk ext4 defaults\nUUID=2 TOP/absent ext4 defaults", None),
            (" #UUID=1 TOP/link ext4 defaults\n\nnonsense", None),
            ("UUID=1 / ext4 defaults\n/swapfile none swap sw", None),
        ] {
            fs::write(&fstab, entries.replace("TOP", top.to_str().unwrap())).unwrap();
            for data_dir in [disk.join("dfs"), top.join("link/dfs")] {
                assert_eq!(unmounted_above(&data_dir, &fstab).unwrap(), expected, "{entries}");
            }
        }
        assert!(unmounted_above(&disk, &top).unwrap_err().message.contains("--format-empty"));
        fs::write(&fstab, "proc /proc proc defaults").unwrap();
        assert_eq!(unmounted_above(Path::new("/proc/self"), &fstab).unwrap(), None);
    }

    #[test]
    fn the_innermost_mount_is_the_file_system() {
        let mountinfo = "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 8:16 / /a rw - xfs /dev/sdb rw\n\
                         3 1 0:50 / /z rw - zfs tank/one rw";
        let found = ["/ab", "/a/b", "/z"].map(|dir| file_system_in(Path::new(dir), mountinfo).unwrap());
        assert_eq!(found, ["8:1", "8:16", "zfs:tank"]);
    }

    #[test]
    fn a_placeholder_on_the_mount_point_is_no_disk() {
        for (mounts, expected) in [
            ("", false),
            ("2 1 8:16 / /srv/a\\040b rw shared:2 - xfs /dev/sdb rw", true),
            ("2 1 8:1 /elsewhere /srv/a\\040b rw - ext4 /dev/sda1 rw", true),
            ("2 1 8:1 /srv/a\\040b /srv/a\\040b rw - ext4 /dev/sda1 rw", false),
            ("2 1 0:40 / /srv/a\\040b rw - autofs systemd-1 rw", false),
            (
                "2 1 8:16 / /srv/a\\040b ro - xfs /dev/sdb rw\n3 2 8:16 / /srv/a\\040b rw - xfs /dev/sdb rw",
                true,
            ),
        ] {
            let mountinfo = format!("1 1 8:1 / / rw - ext4 /dev/sda1 rw\n{mounts}");
            assert_eq!(is_mounted(Path::new("/srv/a b"), &mountinfo), expected, "{mounts}");
        }
    }
}
