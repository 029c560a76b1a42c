//! Finds out whether an empty data directory is only the place where a disk should be mounted. Formatted there, a node
//! would fill the root file system, and its chunks would be hidden when the disk is mounted over them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Component, Path, PathBuf};

use dfs_types::{DfsError, ErrorCode};

const MOUNTINFO: &str = "/proc/self/mountinfo";
/// Enough for the 100,000 mounts that Linux allows by default.
const MAX_TABLE_BYTES: u64 = 64 << 20;
/// As many as Linux follows in one path.
const MAX_LINKS: u32 = 40;

pub const FSTAB: &str = "/etc/fstab";
/// Where systemd looks for mount units. Of two with one name the first counts.
pub const UNIT_DIRS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/run/systemd/generator",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
];

/// A mount point of the system's configuration.
#[derive(PartialEq, Eq, Debug)]
pub struct ExpectedMount {
    pub point: PathBuf,
    /// The fstab or the mount unit.
    pub named_in: PathBuf,
}

/// The mount point in `fstab`, at or above `data_dir`, on which nothing is mounted. Blocks on the disk.
///
/// # Errors
/// `node_conflict` if that cannot be found out, so that the node waits and says why.
pub fn unmounted_above(data_dir: &Path, fstab: &Path) -> Result<Option<PathBuf>, DfsError> {
    let missing = missing_mount(data_dir, fstab, &[]).map_err(|error| {
        let message = format!(
            "cannot tell whether the disk of the empty data directory is mounted ({error}): if it is, start the server with \
             --format-empty"
        );
        DfsError::new(ErrorCode::NodeConflict, message)
    })?;
    Ok(missing.map(|mount| mount.point))
}

/// What `fstab` or a unit in `unit_dirs` expects at or above `dir`, and is not mounted. Neither `dir` nor the mount point need
/// exist. Blocks on the disk.
///
/// # Errors
/// If a table cannot be read. The error names it.
pub fn missing_mount(dir: &Path, fstab: &Path, unit_dirs: &[&Path]) -> io::Result<Option<ExpectedMount>> {
    let named =
        |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let entries = match read(fstab) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        entries => entries.map_err(|error| named(fstab, error))?,
    };
    let dir = follow_links(&std::path::absolute(dir)?);
    let expected: Vec<ExpectedMount> = fstab_points(&entries)
        .map(|point| ExpectedMount { point, named_in: fstab.to_owned() })
        .chain(mount_units(unit_dirs))
        // Swap has "none" or "swap" here. The root is always mounted, although a chroot does not list it.
        .filter(|mount| mount.point.is_absolute() && mount.point.parent().is_some())
        .map(|mount| ExpectedMount { point: follow_links(&mount.point), ..mount })
        .filter(|mount| dir.starts_with(&mount.point))
        .collect();
    if expected.is_empty() {
        return Ok(None);
    }
    let mountinfo = read(Path::new(MOUNTINFO)).map_err(|error| named(Path::new(MOUNTINFO), error))?;
    Ok(expected.into_iter().find(|mount| !is_mounted(&mount.point, &mountinfo)))
}

/// `MAJOR:MINOR` of the file system that has `data_dir`, or its ZFS pool, whose datasets share their space. Blocks on the disk.
pub fn file_system_of(data_dir: &Path) -> Option<String> {
    file_system_in(&fs::canonicalize(data_dir).ok()?, &read(Path::new(MOUNTINFO)).ok()?)
}

fn file_system_in(data_dir: &Path, mountinfo: &str) -> Option<String> {
    let (mount, line) = mount_of(data_dir, mountinfo)?;
    let pool = line.split_once(" - zfs ").and_then(|(_, source)| source.split(['/', ' ']).next());
    Some(pool.map_or_else(|| mount.device.to_owned(), |pool| format!("zfs:{pool:.64}")))
}

/// The source of the mount that has `file`, with the file's path in it: `dfs://photos/2026/a.jpg`. Blocks on the disk.
pub fn source_of(file: &Path) -> Option<PathBuf> {
    let (file, mountinfo) = (fs::canonicalize(file).ok()?, read(Path::new(MOUNTINFO)).ok()?);
    let (mount, line) = mount_of(&file, &mountinfo)?;
    let source = unescape(line.split_once(" - ")?.1.split(' ').nth(1)?);
    let root = unescape(line.split(' ').nth(3)?.trim_start_matches('/'));
    Some(source.join(root).join(file.strip_prefix(&mount.point).ok()?))
}

fn mount_of<'m>(path: &Path, mountinfo: &'m str) -> Option<(Mount<'m>, &'m str)> {
    let mounts = mountinfo.lines().filter_map(|line| Some((Mount::parse(line)?, line)));
    // Of several at one point the last is on top.
    mounts
        .filter(|(mount, _)| path.starts_with(&mount.point))
        .max_by_key(|(mount, _)| mount.point.as_os_str().len())
}

fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_TABLE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn fstab_points(fstab: &str) -> impl Iterator<Item = PathBuf> {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries.filter_map(|line| line.split_ascii_whitespace().nth(1)).map(unescape)
}

/// A unit's name is its mount point, so also one that only root may read counts.
fn mount_units(unit_dirs: &[&Path]) -> impl Iterator<Item = ExpectedMount> {
    // Distributions ship this one also where they do not use it.
    let mut seen = BTreeSet::from([OsString::from("tmp.mount")]);
    let entries = unit_dirs.iter().flat_map(fs::read_dir).flatten().flatten();
    entries.filter(move |entry| seen.insert(entry.file_name())).filter_map(|entry| {
        let escaped = format!("/{}", entry.file_name().to_str()?.strip_suffix(".mount")?.replace('-', "/"));
        let is_masked = fs::metadata(entry.path()).is_ok_and(|unit| unit.len() == 0);
        (!is_masked).then(|| ExpectedMount { point: unescape(&escaped), named_in: entry.path() })
    })
}

/// Unlike `canonicalize`, it goes on where the path ends: what is on a disk that is not mounted does not exist.
fn follow_links(path: &Path) -> PathBuf {
    fn walk(resolved: &mut PathBuf, path: &Path, links: &mut u32) {
        for part in path.components().filter(|part| *part != Component::CurDir) {
            if part == Component::ParentDir {
                resolved.pop();
                continue;
            }
            resolved.push(part);
            if let Some(target) = fs::read_link(&*resolved).ok().filter(|_| *links < MAX_LINKS) {
                *links += 1;
                resolved.pop();
                walk(resolved, &target, links);
            }
        }
    }
    let mut resolved = PathBuf::new();
    walk(&mut resolved, path, &mut 0);
    resolved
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

/// Both tables write a space as `\040`, and a unit's name as `\x20`.
fn unescape(field: &str) -> PathBuf {
    let mut parts = field.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let escape = part.split_at_checked(3).and_then(|(code, rest)| {
            let (digits, radix) = code.strip_prefix('x').map_or((code, 8), |digits| (digits, 16));
            Some((u8::from_str_radix(digits, radix).ok()?, rest))
        });
        let (byte, rest) = escape.unwrap_or((b'\\', part));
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
    fn a_mount_unit_counts_also_for_paths_that_do_not_exist() {
        let [etc, usr] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (etc, usr, unit) = (etc.path(), usr.path(), r"absent-disk\x2d1.mount");
        let link = |target: &str, name: &str| std::os::unix::fs::symlink(target, etc.join(name)).unwrap();
        let missing = |dir: &str| missing_mount(&etc.join(dir), &etc.join("fstab"), &[etc, usr]).unwrap();
        for name in [unit, "-.mount", "proc.mount"] {
            fs::write(usr.join(name), "[Mount]").unwrap();
        }
        link("/absent/disk-1/dfs", "link");
        link("loop", "loop");
        for dir in ["/absent/disk-1/", "/absent/other/../disk-1/dfs", "link", "link/below"] {
            let expected = ExpectedMount { point: "/absent/disk-1".into(), named_in: usr.join(unit) };
            assert_eq!(missing(dir), Some(expected), "{dir}");
        }
        assert_eq!(
            ["/absent", "/absent/disk-10", "/proc/self", "loop"].map(missing),
            [None, None, None, None]
        );
        link("/dev/null", unit);
        assert_eq!(missing("link"), None, "the unit is masked");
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
