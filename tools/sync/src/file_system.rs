//! What the local file systems can hold. exFAT, FAT and SMB shares take `a` and `A` for one name, show every file with the same
//! mode, round times and refuse some characters. Their type does not tell, least of all with FUSE, so a file is made and looked at.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, FileTimes, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use dfs_types::ids::hex;
use dfs_types::{Clock as _, Entropy as _, OsEntropy, SystemClock};
use unicode_normalization::UnicodeNormalization as _;

use crate::baseline::FileStamp;

/// By the magic numbers of statfs: ext4, XFS, Btrfs, ZFS, F2FS, tmpfs, overlayfs and NFS.
const KEEP_MODES: [u32; 8] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0xf2f5_2010, 0x0102_1994, 0x794c_7630, 0x6969];
const FAT_AND_EXFAT: [u32; 2] = [0x4d44, 0x2011_bab0];
/// What Windows refuses. The last one stands for all control characters.
const SUSPECT: &str = "\"*:<>?\\|\u{1}";
const SECOND_NS: i128 = 1_000_000_000;
const TIME_STEPS_NS: [i128; 6] = [1, 100, 1_000, 1_000_000, 10_000_000, SECOND_NS];
const FAT_TIME_STEP_NS: i128 = 2 * SECOND_NS;

#[derive(Clone, Debug)]
pub(crate) struct FileSystem {
    pub folds_case: bool,
    /// The composed and the decomposed form of `é` are one name.
    pub normalizes: bool,
    pub keeps_modes: bool,
    pub time_step_ns: i128,
    /// Those of [`SUSPECT`] that no name can have.
    pub forbidden: String,
    /// `a.` means `a`.
    pub drops_last_dots: bool,
}

impl Default for FileSystem {
    fn default() -> Self {
        Self {
            folds_case: false,
            normalizes: false,
            keeps_modes: true,
            time_step_ns: 1,
            forbidden: String::new(),
            drops_last_dots: false,
        }
    }
}

impl FileSystem {
    pub fn fat() -> Self {
        Self {
            folds_case: true,
            normalizes: false,
            keeps_modes: false,
            time_step_ns: FAT_TIME_STEP_NS,
            forbidden: SUSPECT.to_owned(),
            drops_last_dots: true,
        }
    }

    pub fn is_same_time(&self, a_ns: i128, b_ns: i128) -> bool {
        (a_ns - b_ns).abs() < self.time_step_ns
    }

    /// Whether an edit at this moment could leave the file's time as it is.
    pub fn may_hide_edit(&self, stamp: &FileStamp) -> bool {
        let now_ns = i128::from(SystemClock::new().unix_millis()) * 1_000_000;
        self.time_step_ns > 1_000_000 && (now_ns - stamp.mtime_ns).abs() <= self.time_step_ns
    }

    /// A directory that is only read is not written to if its type says enough.
    fn of(directory: &Path, will_write: bool) -> Self {
        let kind = rustix::fs::statfs(directory).map_or(0, |system| system.f_type as u32);
        if !will_write && KEEP_MODES.contains(&kind) {
            return Self::default();
        }
        Self::measure(directory).unwrap_or_else(|_| {
            if FAT_AND_EXFAT.contains(&kind) {
                return Self::fat();
            }
            let shows_no_mode = mode(directory).is_ok_and(|mode| mode == 0o777);
            Self { keeps_modes: KEEP_MODES.contains(&kind) || !shows_no_mode, ..Self::default() }
        })
    }

    fn measure(directory: &Path) -> io::Result<Self> {
        let id = hex(&OsEntropy.array::<8>());
        let named = |middle: &str| directory.join(format!(".dfs-{id}-{middle}.part"));
        let path = named("a\u{e9}");
        let file = File::create_new(&path)?;
        // Odd seconds and nines show each kind of rounding.
        let time = Duration::new(1_600_000_001, 999_999_999);
        let times = FileTimes::new().set_modified(UNIX_EPOCH + time).set_accessed(UNIX_EPOCH + time);
        let is_time_set = file.set_times(times).is_ok();
        drop(file);
        let stored = fs::metadata(&path).ok().filter(|_| is_time_set);
        let error_ns =
            stored.map_or(0, |meta| (FileStamp::of(&meta).mtime_ns - time.as_nanos() as i128).abs());
        let keeps = |wanted: u32| {
            fs::set_permissions(&path, Permissions::from_mode(wanted)).is_ok()
                && mode(&path).is_ok_and(|mode| mode == wanted)
        };
        let is_refused = |character: &char| {
            let path = named(&character.to_string());
            File::create_new(&path).map(drop).and_then(|()| fs::remove_file(&path)).is_err()
        };
        let found = Self {
            folds_case: named("A\u{e9}").exists(),
            normalizes: named("ae\u{301}").exists(),
            keeps_modes: keeps(0o640) && keeps(0o705),
            time_step_ns: TIME_STEPS_NS.into_iter().find(|step| error_ns < *step).unwrap_or(FAT_TIME_STEP_NS),
            forbidden: SUSPECT.chars().filter(is_refused).collect(),
            drops_last_dots: path.with_extension("part.").exists(),
        };
        // If it stays, it is taken for an unfinished download, and never synced.
        let _ = fs::remove_file(&path);
        Ok(found)
    }

    fn fold(&self, name: &str) -> String {
        let name: String = if self.normalizes { name.nfd().collect() } else { name.to_owned() };
        // File systems map one character to one: `ß` is not `SS`.
        let upper = |character: char| {
            let mut upper = character.to_uppercase();
            if upper.len() == 1 { upper.next().unwrap_or(character) } else { character }
        };
        if self.folds_case { name.chars().map(upper).collect() } else { name }
    }

    fn refusal(&self, name: &str) -> Option<String> {
        let is_forbidden =
            |character: &char| self.forbidden.contains(if *character < ' ' { '\u{1}' } else { *character });
        if let Some(character) = name.chars().find(is_forbidden) {
            return Some(format!("the local file system allows no {character:?} in a name"));
        }
        (self.drops_last_dots && name.ends_with('.'))
            .then(|| "the local file system allows no dot at the end of a name".to_owned())
    }
}

/// That of a folder, and those that are mounted inside it.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileSystems {
    pub root: FileSystem,
    /// By the key of the mount point.
    pub mounted: BTreeMap<String, FileSystem>,
}

impl FileSystems {
    /// Blocks.
    pub fn probe(folder: &Path, mounts: &BTreeSet<String>, will_write: bool) -> Self {
        let mounted = mounts.iter().map(|key| (key.clone(), FileSystem::of(&folder.join(key), will_write)));
        Self { root: FileSystem::of(folder, will_write), mounted: mounted.collect() }
    }

    /// The one that has this file, or the entries of this `directory/`.
    pub fn of(&self, key: &str) -> &FileSystem {
        key.rmatch_indices('/').find_map(|(slash, _)| self.mounted.get(&key[..=slash])).unwrap_or(&self.root)
    }

    /// Whether each key is a name of its own.
    pub fn holds_any_name(&self) -> bool {
        let is_limited = |one: &FileSystem| {
            one.folds_case || one.normalizes || one.drops_last_dots || !one.forbidden.is_empty()
        };
        !self.mounted.values().chain([&self.root]).any(is_limited)
    }

    /// The same for keys that name one local file.
    pub fn fold(&self, key: &str) -> String {
        self.names(key).map(|(system, name)| system.fold(name)).collect::<Vec<_>>().join("/")
    }

    /// Why no local file can have this key.
    pub fn refusal(&self, key: &str) -> Option<String> {
        self.names(key).find_map(|(system, name)| system.refusal(name))
    }

    fn names<'a>(&'a self, key: &'a str) -> impl Iterator<Item = (&'a FileSystem, &'a str)> {
        let mut start = 0;
        key.split('/').map(move |name| {
            let system = self.of(&key[..start]);
            start += name.len() + 1;
            (system, name)
        })
    }
}

fn mode(path: &Path) -> io::Result<u32> {
    Ok(fs::metadata(path)?.permissions().mode() & 0o777)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let systems = FileSystems::probe(dir.path(), &BTreeSet::new(), true);
        assert!(systems.holds_any_name() && systems.root.keeps_modes, "{systems:?}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn each_name_follows_the_file_system_that_has_it() {
        let mounted =
            BTreeMap::from([("a:/usb/".to_owned(), FileSystem { normalizes: true, ..FileSystem::fat() })]);
        let systems = FileSystems { root: FileSystem::default(), mounted };
        assert_eq!(systems.fold("a:/usb/\u{e9}ß/x"), "a:/usb/E\u{301}ß/X");
        let refused =
            ["a:/usb/b", "a:/usb/b:", "a:/usb/b\n/c", "a:/usb/b."].map(|key| systems.refusal(key).is_some());
        assert_eq!(refused, [false, true, true, true]);
    }
}
