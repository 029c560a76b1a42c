//! Room on the disks of this server's log and state, so that openraft never meets a full one.
//!
//! There are three thresholds of free space (`thresholds.rs`):
//!
//! - Below the **reserve** the leader refuses commands that add data. The disk of any voter counts
//!   (`members/disk_rooms.rs`).
//! - Below the **critical** threshold the server deletes its ballast file, so that deletes, compaction and the log have
//!   room.
//! - Below the **full** threshold the server takes no entry at all. If it follows, the others commit without it. If it
//!   leads, it hands the lead over (`members/stuck.rs`), and refuses every proposal if nobody can take it.
//!
//! What the databases have in their write buffers does not count as free, because their next flush takes it.
//!
//! None of this stops the member, and all of it ends when there is room again. `retention.rs` and `reclaim.rs` make that room.
//!
//! Owner: one [`Space`] per server; its watch looks every second, and near the reserve each write does. Memory only.

mod thresholds;
mod volume;

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{DISK_LOOK_MS, MIB};
use dfs_types::{DfsError, ErrorCode};
use metrics::gauge;
use server_kit::Shutdown;
use server_kit::write_stalls::WriteStalls;
use tokio::task::JoinHandle;

pub use thresholds::SpaceSettings;
use thresholds::{Ballast, ballast, full_below, is_full, worst};
pub(crate) use thresholds::{log_allowance, spare};
use volume::DataDir;
pub use volume::{Disk, Volume};

/// ENOSPC as the system's library words it, in every locale that servers run in.
const NO_ROOM: &str = "No space left on device";

/// With less space above the reserve, writes can use it up between two looks of the watch.
pub(crate) const NEAR_BYTES: u64 = 512 * MIB;

/// The databases of a member.
#[derive(Clone, Copy)]
pub(crate) enum Database {
    Log,
    State,
}

pub struct Space {
    volume: Option<Box<dyn Volume>>,
    device: String,
    settings: SpaceSettings,
    seen: Mutex<Option<v1::DiskRoom>>,
    /// As [`Volume::disks`] lists them.
    disks: Mutex<Vec<Disk>>,
    reported_short: AtomicBool,
    full: AtomicBool,
    /// Each write looks at the disk first.
    near: AtomicBool,
    /// By [`Database`]: the bytes in its write buffers.
    buffered: [AtomicU64; 2],
    /// Looks take turns: each may make or drop the ballast.
    looking: Mutex<()>,
    stalls: WriteStalls,
}

impl std::fmt::Debug for Space {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Space").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// Whether less than the reserve is free.
pub fn is_short(room: &v1::DiskRoom) -> bool {
    room.free < room.reserve
}

/// Whether the server's log calls a disk short. A disk at its reserve crosses it with each flush, so it is called short until
/// it has clearly more.
pub(crate) fn is_reported_short(was_reported: bool, room: &v1::DiskRoom) -> bool {
    is_short(room) || (was_reported && spare(room) < room.reserve / 4)
}

/// Whether a member with this much room takes no entry at all.
pub fn has_no_room(room: &v1::DiskRoom) -> bool {
    room.free < full_below(room.total)
}

/// The answer to a command that adds data (`metadata_core::apply::adds_data`) while the disk of the metadata server `name` is short.
pub fn refusal(name: &str, room: &v1::DiskRoom) -> DfsError {
    DfsError::new(
        ErrorCode::NoSpace,
        format!(
            "the disk of metadata server {name} is down to its reserve ({} of {} bytes free, reserve {}): \
             delete something, or give it more room",
            room.free, room.total, room.reserve
        ),
    )
}

impl Space {
    /// Watches the data directory.
    pub fn of(data_dir: impl Into<PathBuf>, settings: SpaceSettings) -> Self {
        let data_dir = data_dir.into();
        let device = server_kit::device::backing_of(&data_dir).device;
        Self { device, ..Self::on(Box::new(DataDir::new(data_dir)), settings) }
    }

    pub fn on(volume: Box<dyn Volume>, settings: SpaceSettings) -> Self {
        Self { volume: Some(volume), ..Self { settings, ..Self::unwatched() } }
    }

    /// A disk that nobody looks at. It counts as one with room.
    pub fn unwatched() -> Self {
        Self {
            volume: None,
            device: String::new(),
            settings: SpaceSettings::default(),
            seen: Mutex::default(),
            disks: Mutex::default(),
            reported_short: AtomicBool::new(false),
            full: AtomicBool::new(false),
            near: AtomicBool::new(false),
            buffered: Default::default(),
            looking: Mutex::new(()),
            stalls: WriteStalls::default(),
        }
    }

    /// What was seen last, of the disk with the least room above its reserve.
    pub fn room(&self) -> Option<v1::DiskRoom> {
        *self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What was seen last of the disk that this database is on.
    pub(crate) fn room_of(&self, database: Database) -> Option<v1::DiskRoom> {
        let disks = self.disks.lock().unwrap_or_else(PoisonError::into_inner);
        let Disk { free, total } = *disks.get(1 + database as usize).or(disks.first())?;
        Some(v1::DiskRoom { free, total, reserve: self.settings.thresholds(total).reserve })
    }

    /// The device of the data directory; empty if it is not known.
    pub fn device(&self) -> &str {
        &self.device
    }

    /// The pending writes of log and state. An idle cluster has few, so [`watch`] adds a probe.
    pub fn stalls(&self) -> &WriteStalls {
        &self.stalls
    }

    pub fn is_stalled(&self) -> bool {
        self.stalls.stalled_for().is_some()
    }

    /// This server may take no entry.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Looks at the disks once, and deletes or makes the ballast. Blocks.
    ///
    /// # Errors
    /// The error of the file system. What was seen last stays valid.
    pub fn look(&self) -> io::Result<()> {
        let Some(volume) = &self.volume else { return Ok(()) };
        let _turn = self.looking.lock().unwrap_or_else(PoisonError::into_inner);
        let buffered: u64 = self.buffered.iter().map(|bytes| bytes.load(Ordering::Relaxed)).sum();
        let after_flush = |disk: Disk| Disk { free: disk.free.saturating_sub(buffered), ..disk };
        let read = || volume.disks().map(|disks| disks.into_iter().map(after_flush).collect::<Vec<_>>());
        let mut disks = read()?;
        let present = volume.ballast()?;
        match ballast(&self.settings, &disks, present) {
            Ballast::Keep => {}
            Ballast::Drop => {
                volume.drop_ballast()?;
                tracing::warn!(bytes = present, "the disk is nearly full: the ballast file was deleted");
                disks = read()?;
            }
            Ballast::Make(bytes) => {
                match volume.make_ballast(bytes) {
                    Ok(()) => tracing::info!(bytes, "ballast made"),
                    // Others took the space meanwhile. The next look tries again.
                    Err(error) => tracing::warn!(%error, bytes, "cannot make the ballast file"),
                }
                disks = read()?;
            }
        }
        self.note(&disks, volume.ballast()?);
        Ok(())
    }

    fn note(&self, disks: &[Disk], ballast: u64) {
        let Some((disk, thresholds)) = worst(&self.settings, disks) else { return };
        let Disk { free, total } = disk;
        let now = v1::DiskRoom { free, total, reserve: thresholds.reserve };
        gauge!("fs_storage_free_bytes").set(free as f64);
        gauge!("fs_storage_reserve_bytes").set(thresholds.reserve as f64);
        gauge!("fs_storage_ballast_bytes").set(ballast as f64);
        *self.seen.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
        *self.disks.lock().unwrap_or_else(PoisonError::into_inner) = disks.to_vec();
        let reserve = thresholds.reserve;
        let short = is_reported_short(self.reported_short.load(Ordering::Relaxed), &now);
        match (self.reported_short.swap(short, Ordering::Relaxed), short) {
            (false, true) => tracing::error!(free, total, reserve, "the disk is down to its reserve"),
            (true, false) => tracing::info!(free, total, reserve, "the disk has room again"),
            _ => {}
        }
        self.near.store(spare(&now) < NEAR_BYTES, Ordering::Relaxed);
        let full = is_full(&self.settings, disks);
        if self.full.swap(full, Ordering::Relaxed) != full && full {
            tracing::error!(free, total, "the disk is full: no entry is taken until there is room");
        }
    }

    /// Says how many bytes a database has not flushed yet. It counts from the next look on.
    pub(crate) fn note_buffered(&self, database: Database, bytes: u64) {
        self.buffered[database as usize].store(bytes, Ordering::Relaxed);
    }

    /// To be called before each write to log or state. Near the reserve it looks at the disk, so that new data is refused
    /// in time, and the ballast is deleted before the write needs the room. Blocks.
    pub(crate) fn before_write(&self, database: Database, buffered: impl FnOnce() -> u64) {
        if !self.near.load(Ordering::Relaxed) {
            return;
        }
        self.note_buffered(database, buffered());
        if let Err(error) = self.look() {
            tracing::warn!(%error, "cannot find out how much space is free");
        }
    }

    /// A write failed. If the disk is full, the ballast is deleted at once, so that the next start has room. The member
    /// stops in any case, because a failed write may have left something half written.
    pub fn failed(&self, error: &dyn std::fmt::Display) {
        // RocksDB gives the error of the system only as text.
        if error.to_string().contains(NO_ROOM) {
            self.ran_out();
        }
    }

    fn ran_out(&self) {
        self.full.store(true, Ordering::Relaxed);
        let Some(volume) = &self.volume else { return };
        let _turn = self.looking.lock().unwrap_or_else(PoisonError::into_inner);
        match volume.drop_ballast() {
            Ok(()) => tracing::error!("a write met a full disk: the ballast file was deleted"),
            Err(error) => {
                tracing::error!(%error, "a write met a full disk, and the ballast cannot be removed")
            }
        }
    }
}

/// Looks every second until the shutdown. If the file system gives an error, what was seen last stays valid.
pub async fn watch(space: Arc<Space>, shutdown: Shutdown) -> Result<(), DfsError> {
    // One at a time, so that a disk that hangs takes one thread.
    let mut probe: Option<JoinHandle<()>> = None;
    loop {
        tokio::select! {
            () = shutdown.wait() => return Ok(()),
            () = tokio::time::sleep(Duration::from_millis(DISK_LOOK_MS)) => {}
        }
        if probe.as_ref().is_none_or(JoinHandle::is_finished) {
            let space = Arc::clone(&space);
            probe = Some(tokio::task::spawn_blocking(move || {
                let _pending = space.stalls.begin();
                if let Some(volume) = &space.volume {
                    volume.probe();
                }
            }));
        }
        let space = Arc::clone(&space);
        // With a failing disk this may take long.
        let looked = tokio::task::spawn_blocking(move || {
            // Not in `look`, because writes near the reserve wait for that.
            if let Some(volume) = &space.volume {
                gauge!("fs_storage_used_bytes").set(volume.used() as f64);
            }
            space.look()
        })
        .await;
        if let Ok(Err(error)) = looked {
            tracing::warn!(%error, "cannot find out how much space is free");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dfs_types::limits::{GIB, MIB};

    use super::*;

    /// A disk of 1 GiB of which a test says how much others took.
    #[derive(Default)]
    struct Fake {
        taken: Mutex<u64>,
        ballast: Mutex<u64>,
    }

    struct FakeVolume(Arc<Fake>);

    impl Volume for FakeVolume {
        fn used(&self) -> u64 {
            0
        }

        fn disks(&self) -> io::Result<Vec<Disk>> {
            let taken = *self.0.taken.lock().unwrap() + *self.0.ballast.lock().unwrap();
            Ok(vec![Disk { free: GIB.saturating_sub(taken), total: GIB }])
        }
        fn ballast(&self) -> io::Result<u64> {
            Ok(*self.0.ballast.lock().unwrap())
        }
        fn make_ballast(&self, bytes: u64) -> io::Result<()> {
            *self.0.ballast.lock().unwrap() = bytes;
            Ok(())
        }
        fn drop_ballast(&self) -> io::Result<()> {
            *self.0.ballast.lock().unwrap() = 0;
            Ok(())
        }
    }

    #[test]
    fn a_disk_that_fills_up_and_is_emptied_again() {
        let fake = Arc::new(Fake::default());
        let settings = SpaceSettings { reserve_bytes: Some(200 * MIB), ballast_bytes: Some(64 * MIB) };
        let space = Space::on(Box::new(FakeVolume(Arc::clone(&fake))), settings);
        assert_eq!(space.room(), None);
        // Others leave so many MiB beside the ballast: short, ballast afterwards, full.
        for (left, short, ballast, full) in [
            (960, false, 64, false),
            (264, false, 64, false),
            (263, true, 64, false),
            (96, true, 64, false),
            (95, true, 0, false),
            (8, true, 0, false),
            (7, true, 0, true),
            (0, true, 0, true),
            (263, false, 0, false),
            (264, false, 64, false),
        ] {
            *fake.taken.lock().unwrap() = GIB - left * MIB;
            space.look().unwrap();
            let now =
                (is_short(&space.room().unwrap()), *fake.ballast.lock().unwrap() / MIB, space.is_full());
            assert_eq!(now, (short, ballast, full), "{left} MiB left");
        }
    }

    #[test]
    fn a_write_near_the_critical_mark_looks_itself() {
        let fake = Arc::new(Fake::default());
        let settings = SpaceSettings { reserve_bytes: Some(0), ballast_bytes: Some(64 * MIB) };
        let space = Space::on(Box::new(FakeVolume(Arc::clone(&fake))), settings);
        space.look().unwrap();
        let leave = |left: u64| *fake.taken.lock().unwrap() = GIB - (64 + left) * MIB;
        // Far away it does not.
        leave(1);
        space.before_write(Database::Log, || 0);
        assert_eq!(*fake.ballast.lock().unwrap(), 64 * MIB);
        leave(60);
        space.look().unwrap();
        leave(1);
        space.before_write(Database::Log, || 0);
        assert_eq!(*fake.ballast.lock().unwrap(), 0);
        assert!(!space.is_full());
        fake.taken.lock().map(|mut taken| *taken = 0).unwrap();
        space.look().unwrap();
        space.failed(&"IO error: something else");
        assert!(!space.is_full());
        space.failed(&io::Error::from_raw_os_error(28));
        assert_eq!((*fake.ballast.lock().unwrap(), space.is_full()), (0, true));
        space.look().unwrap();
        assert!(!space.is_full());
    }

    /// Writers used up the reserve between two looks, and a flush needed more than was left.
    #[test]
    fn a_write_near_the_reserve_looks_itself_and_counts_the_write_buffers() {
        let fake = Arc::new(Fake::default());
        let settings = SpaceSettings { reserve_bytes: Some(200 * MIB), ballast_bytes: Some(0) };
        let space = Space::on(Box::new(FakeVolume(Arc::clone(&fake))), settings);
        *fake.taken.lock().unwrap() = GIB - 600 * MIB;
        space.look().unwrap();
        *fake.taken.lock().unwrap() = GIB - 210 * MIB;
        space.before_write(Database::Log, || 4 * MIB);
        assert_eq!(space.room().unwrap().free, 206 * MIB);
        space.before_write(Database::State, || 7 * MIB);
        assert!(is_short(&space.room().unwrap()));
    }

    /// A small disk for the log gave a large state the smallest buffers, and made it count as short of space.
    #[test]
    fn each_database_has_the_room_of_its_own_disk() {
        let space = Space::unwatched();
        let totals =
            || [Database::Log, Database::State].map(|database| space.room_of(database).unwrap().total);
        let disk = |total| Disk { free: total / 2, total };
        space.note(&[disk(100 * GIB), disk(8 * GIB), disk(2000 * GIB)], 0);
        assert_eq!(totals(), [8 * GIB, 2000 * GIB]);
        assert_eq!(space.room(), space.room_of(Database::Log));
        space.note(&[disk(GIB)], 0);
        assert_eq!(totals(), [GIB; 2]);
    }

    #[test]
    fn unwatched_it_is_always_roomy() {
        let space = Space::unwatched();
        space.look().unwrap();
        space.before_write(Database::Log, || 0);
        assert!(space.room().is_none() && !space.is_full());
    }
}
