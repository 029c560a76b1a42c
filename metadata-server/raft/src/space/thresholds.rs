//! How much free space counts as little, and what happens to the ballast then. Pure decisions.

use dfs_proto::v1::DiskRoom;
use dfs_types::limits::{
    CRITICAL_FREE_BYTES, DEFAULT_BALLAST_BYTES, DEFAULT_RESERVE_BYTES, DEFAULT_RESERVE_PERCENT,
    FULL_FREE_BYTES, MAX_BALLAST_DISK_SHARE, MIB,
};

use super::volume::Disk;

/// The least default reserve: what flushes and compactions take at once. On a small disk they are smaller (`kv/sizing.rs`),
/// and the reserve is one part in so many.
const WORKING_BYTES: u64 = 512 * MIB;
const MAX_RESERVE_DISK_SHARE: u64 = 8;

/// As the operator set them.
#[derive(Clone, Copy, Default, Debug)]
pub struct SpaceSettings {
    /// None: the default, which depends on the disk. 0: nothing is refused.
    pub reserve_bytes: Option<u64>,
    /// None: the default, which depends on the disk. 0: no ballast.
    pub ballast_bytes: Option<u64>,
}

/// Bytes of free space on one disk, from the highest threshold to the lowest, and the size of the ballast.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Thresholds {
    /// Below it, the leader refuses commands that add data.
    pub reserve: u64,
    /// Below it, the ballast is deleted.
    pub critical: u64,
    /// Below it, although the ballast was deleted, this server takes no entry at all.
    pub full: u64,
    /// The size of the ballast.
    pub ballast: u64,
}

impl SpaceSettings {
    /// Shares for small disks, so that tests and toys work; fixed sizes for all others.
    pub fn thresholds(&self, total: u64) -> Thresholds {
        Thresholds {
            reserve: self.reserve_bytes.unwrap_or_else(|| default_reserve(total)),
            critical: CRITICAL_FREE_BYTES.min(total / 16),
            full: full_below(total),
            ballast: self
                .ballast_bytes
                .unwrap_or_else(|| DEFAULT_BALLAST_BYTES.min(total / MAX_BALLAST_DISK_SHARE)),
        }
    }
}

fn default_reserve(total: u64) -> u64 {
    let share = (total / 100 * DEFAULT_RESERVE_PERCENT).clamp(WORKING_BYTES, DEFAULT_RESERVE_BYTES);
    share.min(total / MAX_RESERVE_DISK_SHARE)
}

/// The free space above the reserve.
pub fn spare(room: &DiskRoom) -> u64 {
    room.free.saturating_sub(room.reserve)
}

/// How many bytes of entries the log keeps. It shrinks as the disk fills, so that the space goes to the state. Some of it
/// always stays, because a follower that is a little late has no space for a snapshot on a disk that is as full.
pub fn log_allowance(room: &DiskRoom) -> u64 {
    (spare(room).max(room.reserve) / 4).max(MIB)
}

/// The full threshold of a disk with so many bytes. It cannot be set, so members know it of each other.
pub fn full_below(total: u64) -> u64 {
    FULL_FREE_BYTES.min(total / 64)
}

/// What to do with the ballast.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ballast {
    Keep,
    Make(u64),
    Drop,
}

/// `present` is the size of the ballast file now. A ballast is made only if more than the reserve and more than twice
/// the critical threshold stay free. So making it never causes a shortage, and it is not deleted again at once.
pub fn ballast(settings: &SpaceSettings, disks: &[Disk], present: u64) -> Ballast {
    let Some(home) = disks.first() else { return Ballast::Keep };
    let wanted = settings.thresholds(home.total).ballast;
    let critical = disks.iter().any(|disk| disk.free < settings.thresholds(disk.total).critical);
    if present > 0 && (critical || wanted == 0) {
        return Ballast::Drop;
    }
    let thresholds = settings.thresholds(home.total);
    let afterwards = thresholds.reserve.max(2 * thresholds.critical);
    // An old ballast of another size is deleted first.
    let room = home.free.saturating_add(present);
    if present != wanted && !critical && room >= afterwards.saturating_add(wanted) {
        return Ballast::Make(wanted);
    }
    Ballast::Keep
}

/// The disk with the least room above its reserve, and its thresholds.
pub fn worst(settings: &SpaceSettings, disks: &[Disk]) -> Option<(Disk, Thresholds)> {
    let all = disks.iter().map(|disk| (*disk, settings.thresholds(disk.total)));
    all.min_by_key(|(disk, thresholds)| i128::from(disk.free) - i128::from(thresholds.reserve))
}

pub fn is_full(settings: &SpaceSettings, disks: &[Disk]) -> bool {
    disks.iter().any(|disk| disk.free < settings.thresholds(disk.total).full)
}

#[cfg(test)]
mod tests {
    use dfs_types::limits::{GIB, MIB};

    use super::*;

    #[test]
    fn thresholds_are_as_set_or_fit_the_disk() {
        let default = SpaceSettings::default();
        let large = default.thresholds(1000 * GIB);
        assert_eq!((large.reserve, large.ballast), (GIB, 64 * MIB));
        let small = default.thresholds(256 * MIB);
        assert_eq!(small.ballast, 16 * MIB);
        let reserves =
            [256 * MIB, GIB, 10 * GIB, 25 * GIB, 40 * GIB].map(|total| default.thresholds(total).reserve);
        assert_eq!(reserves, [32 * MIB, 128 * MIB, 512 * MIB, 512 * MIB, 40 * GIB / 100 * 2]);
        for thresholds in [large, small] {
            assert!(thresholds.critical < thresholds.reserve, "{thresholds:?}");
            assert!(
                thresholds.full < thresholds.critical && thresholds.full < thresholds.ballast,
                "{thresholds:?}"
            );
        }
        let set = SpaceSettings { reserve_bytes: Some(0), ballast_bytes: Some(5) }.thresholds(GIB);
        assert_eq!((set.reserve, set.ballast), (0, 5));
    }

    #[test]
    fn the_ballast_goes_when_it_is_critical_and_comes_back_with_room() {
        let set = |ballast| SpaceSettings { reserve_bytes: Some(100 * MIB), ballast_bytes: Some(ballast) };
        let settings = set(64 * MIB);
        let disk = |free| Disk { free: free * MIB, total: 10 * GIB };
        let case = |disks: &[Disk], present: u64| ballast(&settings, disks, present * MIB);
        assert_eq!(case(&[disk(1000)], 0), Ballast::Make(64 * MIB));
        assert_eq!(case(&[disk(1000)], 64), Ballast::Keep);
        // It was only half made, or another size was set.
        assert_eq!(case(&[disk(1000)], 3), Ballast::Make(64 * MIB));
        // Below the reserve it stays: what is refused then is enough.
        assert_eq!(case(&[disk(99)], 64), Ballast::Keep);
        assert_eq!(case(&[disk(31)], 64), Ballast::Drop);
        assert_eq!(case(&[disk(31)], 0), Ballast::Keep);
        // It comes back only where it does not eat the reserve.
        assert_eq!(case(&[disk(163)], 0), Ballast::Keep);
        assert_eq!(case(&[disk(164)], 0), Ballast::Make(64 * MIB));
        // Another file system of this server is full. The ballast goes, because it may help.
        assert_eq!(case(&[disk(1000), disk(1)], 64), Ballast::Drop);
        assert_eq!(case(&[disk(1000), disk(1)], 0), Ballast::Keep);
        assert_eq!(ballast(&set(0), &[disk(1000)], MIB), Ballast::Drop);
        assert_eq!(ballast(&set(0), &[disk(1000)], 0), Ballast::Keep);
    }

    #[test]
    fn the_worst_disk_speaks_for_all() {
        let settings = SpaceSettings { reserve_bytes: Some(MIB), ballast_bytes: None };
        let disks = [Disk { free: 50 * MIB, total: GIB }, Disk { free: 3, total: GIB }];
        assert_eq!(worst(&settings, &disks).unwrap().0, disks[1]);
        assert!(is_full(&settings, &disks) && !is_full(&settings, &disks[..1]));
        assert_eq!(worst(&settings, &[]), None);
    }
}
