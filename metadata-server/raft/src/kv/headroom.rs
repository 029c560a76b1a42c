//! How much of the disk compactions may take, and how much garbage is worth one.

use dfs_proto::v1::DiskRoom;
use rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES;
use rocksdb::{ColumnFamily, DB};

/// With less free space than so many reserves, the disk is nearly full. A chunk store on the same disk stops at about two.
const NEARLY_FULL_RESERVES: u64 = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Headroom {
    pub free: u64,
    /// What compactions may take without need. New data may take as much meanwhile.
    pub ample: u64,
}

impl Headroom {
    pub const UNLIMITED: Self = Self { free: u64::MAX, ample: u64::MAX };

    pub fn of(room: &DiskRoom) -> Self {
        let above = room.free.saturating_sub(room.reserve.saturating_mul(NEARLY_FULL_RESERVES));
        Self { free: room.free, ample: above / 2 }
    }

    /// Whether so many bytes can be written a second time. Garbage can wait for RocksDB's own compactions then.
    pub fn is_ample_for(&self, bytes: u64) -> bool {
        bytes <= self.ample
    }

    pub fn is_nearly_full(&self) -> bool {
        self.ample == 0
    }

    /// Whether it is worth writing `all` again to be rid of `garbage`, which is a part of it.
    pub fn is_worth(&self, garbage: u64, all: u64) -> bool {
        garbage > all / if self.is_nearly_full() { 32 } else { 4 }
    }
}

/// The bytes that the next flush of a family writes, at most.
pub(crate) fn buffered_bytes(db: &DB, family: &ColumnFamily) -> u64 {
    db.property_int_value_cf(family, CUR_SIZE_ALL_MEM_TABLES).ok().flatten().unwrap_or_default()
}
