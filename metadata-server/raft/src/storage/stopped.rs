//! Reads the state of a member that does not run. After a kill, the state's database has only what was flushed, and the rest
//! is in the log. So this applies the committed entries to a copy, as the next start would do to the original.

use std::io;
use std::path::Path;

use openraft::LogIdOptionExt;

use super::files;
use super::lineage::Lineage;
use super::machine::Machine;
use super::raw_log::{LogError, RawLog};
use super::state_rows::{applied_state, apply_entry};
use super::state_store::{StateError, current_database};
use crate::kv::{StateDb, StoreOptions};

/// Everything that the member in `data_dir` had applied, in the new folder `copy`. Changes nothing in `data_dir`.
pub fn state_of_stopped_member(
    data_dir: &Path,
    copy: &Path,
    options: &StoreOptions,
    machine: &dyn Machine,
) -> Result<StateDb, StateError> {
    let of_log = |error: LogError| StateError::Io(io::Error::other(error));
    files::clone_checkpoint(&current_database(data_dir)?, copy)?;
    let db = StateDb::open(copy, options, false)?;
    let log = RawLog::open_read_only(&data_dir.join("log"), options).map_err(of_log)?;
    let (applied, _) = applied_state(&db)?;
    let mut lineage = Lineage::load(&db, applied);
    for index in applied.next_index()..log.committed().map_err(of_log)?.next_index() {
        let missing = || StateError::Damaged(format!("entry {index} is committed and not in the log"));
        apply_entry(&db, machine, &mut lineage, &log.entry(index).map_err(of_log)?.ok_or_else(missing)?)?;
    }
    Ok(db)
}
