//! The newest entries of the log in memory, so that replication and apply need not read the database.

use std::collections::BTreeMap;

use crate::types::Entry;

/// So much is kept.
const CACHE_BYTES: usize = 8 << 20;

/// It has no holes, and ends with the last entry of the log.
#[derive(Default)]
pub(super) struct Cache {
    entries: BTreeMap<u64, (Entry, usize)>,
    bytes: usize,
}

impl Cache {
    pub(super) fn put(&mut self, entry: Entry, size: usize) {
        if let Some((_, old)) = self.entries.insert(entry.log_id.index, (entry, size)) {
            self.bytes -= old;
        }
        self.bytes += size;
        while self.bytes > CACHE_BYTES {
            let Some((_, (_, size))) = self.entries.pop_first() else { break };
            self.bytes -= size;
        }
    }

    pub(super) fn forget_from(&mut self, index: u64) {
        for (_, size) in self.entries.split_off(&index).into_values() {
            self.bytes -= size;
        }
    }

    pub(super) fn forget_upto(&mut self, index: u64) {
        let keep = self.entries.split_off(&(index + 1));
        self.entries = keep;
        self.bytes = self.entries.values().map(|(_, size)| size).sum();
    }

    /// The range, if its first entry is here.
    pub(super) fn read(&self, from: u64, to: u64, max_bytes: usize) -> Option<Vec<Entry>> {
        self.entries.get(&from)?;
        let mut out = Vec::new();
        let mut bytes = 0;
        for (entry, size) in self.entries.range(from..to).map(|(_, cached)| cached) {
            bytes += size;
            if bytes > max_bytes && !out.is_empty() {
                break;
            }
            out.push(entry.clone());
        }
        Some(out)
    }
}
