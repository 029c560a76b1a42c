//! Writes tables again although nothing in them is due for it, so that replaced and deleted rows leave the disk.

use metadata_core::kv::KvError;
use rocksdb::properties::BACKGROUND_ERRORS;
use rocksdb::{BottommostLevelCompaction, ColumnFamily, CompactOptions, DB};

/// Writes the tables of a family again that have rows between these keys. Blocks.
///
/// # Errors
/// A merge of tables has failed meanwhile, so the old ones may still be there.
pub(crate) fn rewrite_tables(
    db: &DB,
    family: &ColumnFamily,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
) -> Result<(), KvError> {
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    // Other compactions go on meanwhile.
    options.set_exclusive_manual_compaction(false);
    // The crate does not say whether this call worked, but RocksDB counts its failures.
    let failures =
        || db.property_int_value(BACKGROUND_ERRORS).map_err(|error| KvError::new(error.to_string(), false));
    let before = failures()?;
    db.compact_range_cf_opt(family, from, to, &options);
    if failures()? != before {
        return Err(KvError::new(
            "tables could not be written again; the database's file LOG says why",
            false,
        ));
    }
    Ok(())
}
