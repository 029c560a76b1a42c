//! Backpressure from repair: how many more deficits of a priority are worth listing now. All scans share one.

use std::collections::BTreeMap;

use dfs_types::MonotonicMillis;

use super::THROTTLE_MS;
use crate::kv::KvRead;
use crate::rows::deficits::Deficits;
use crate::rows::{self, RowError};

pub(super) struct Backlog {
    limit: usize,
    /// By priority: when it was counted, and the slots that are left of those that were free then.
    counted: BTreeMap<u8, (MonotonicMillis, usize)>,
}

impl Backlog {
    pub fn new(limit: usize) -> Self {
        Self { limit, counted: BTreeMap::new() }
    }

    /// The free slots of this priority. The caller subtracts those that it takes.
    pub fn free_slots(
        &mut self,
        kv: &dyn KvRead,
        priority: u8,
        now: MonotonicMillis,
    ) -> Result<&mut usize, RowError> {
        if self.counted.get(&priority).is_none_or(|(at, _)| now >= at + THROTTLE_MS) {
            let listed = rows::scan::<Deficits>(kv, &priority, None, self.limit)?.len();
            self.counted.insert(priority, (now, self.limit - listed));
        }
        Ok(&mut self.counted.get_mut(&priority).expect("counted above").1)
    }
}
