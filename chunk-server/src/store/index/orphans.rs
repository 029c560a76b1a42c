//! Tells an orphan table, which is harmless, from a truncated manifest, which loses rows without RocksDB noticing.
//!
//! Both show as a table that the manifest does not name. A crash leaves one during every flush and compaction. But RocksDB
//! deletes the source of a table only after the manifest's edit is synced. So after a crash all sources are still there, and
//! after a truncation one is gone: an input table of the lost compaction, or the WAL of the lost flush.
//!
//! Tables, WALs and manifests take their numbers from one counter, so the numbers give their order.

use std::collections::BTreeSet;
use std::path::Path;

/// What RocksDB has read from the manifest.
pub struct Manifest {
    pub tables: BTreeSet<u64>,
    /// The rows of all WALs below this number are in `tables`.
    pub oldest_wal: u64,
}

/// The numbers of the files in the directory.
#[derive(Default)]
pub struct Listing {
    pub tables: BTreeSet<u64>,
    wals: BTreeSet<u64>,
    /// The manifest that CURRENT names.
    manifest: u64,
}

pub fn table_number(name: &str) -> Option<u64> {
    name.strip_suffix(".sst")?.parse().ok()
}

impl Listing {
    /// Empty if the directory cannot be read: RocksDB reports that.
    pub fn of(path: &Path) -> Self {
        let mut listing = Self::default();
        for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            listing.tables.extend(table_number(&name));
            listing.wals.extend(name.strip_suffix(".log").and_then(|number| number.parse::<u64>().ok()));
        }
        let current = std::fs::read_to_string(path.join("CURRENT")).unwrap_or_default();
        let number = current.trim().strip_prefix("MANIFEST-").and_then(|number| number.parse().ok());
        Self { manifest: number.unwrap_or(0), ..listing }
    }

    /// # Errors
    /// Why rows may be missing.
    pub fn agrees_with(&self, manifest: &Manifest) -> Result<(), String> {
        if let Some(missing) = manifest.tables.difference(&self.tables).next() {
            return Err(format!("the table {missing:06}.sst is missing"));
        }
        match self.tables.difference(&manifest.tables).last() {
            Some(orphan) if !self.has_unflushed_wals(manifest) => Err(format!(
                "the manifest is truncated: it lacks the table {orphan:06}.sst, and the WAL with its rows is gone"
            )),
            _ => Ok(()),
        }
    }

    /// Whether no WAL was deleted whose flush the manifest does not know.
    fn has_unflushed_wals(&self, manifest: &Manifest) -> bool {
        let Some(&oldest) = self.wals.first() else { return false };
        // The edit of a flush names the next WAL exactly.
        if oldest <= manifest.oldest_wal {
            return true;
        }
        // The edit of an open does not. An open flushes the old WALs to tables, then creates a WAL, then a manifest. While
        // that WAL is there nothing was flushed since, and only the tables of the open itself can have been lost.
        let newest_known = manifest.tables.last().copied().unwrap_or(0);
        let lost_at_open = self.tables.iter().any(|table| newest_known < *table && *table < oldest);
        self.manifest.checked_sub(1) == Some(oldest) && !lost_at_open
    }
}
