//! Makes a working group of one member out of a state whose own group is gone: the state of a member that lost the
//! majority of the others, or of a backup. Further members are added as to any cluster.
//!
//! Members of the old group may still run. The new group is safe beside them because of three things:
//!
//! - **A new raft id.** The old group knows this server by its old raft id, so neither group takes messages of the
//!   other.
//! - **Positions far above the old ones** ([`first_index`]). The old group may have written more after this state was
//!   saved. Versions, epochs and delete tickets are positions, and no position may mean two things.
//! - **A fence** (`Fence` in `storage/state_rows.rs`). Every raft id of the old group is written into the state, and
//!   each later member gets it with its first snapshot. An old member that comes back asks the members it knows
//!   before it stands for election. Their answer says that it has far less than it had, so it gives up its raft id
//!   and stops, like a member whose disk went back in time (`members/rollback_guard.rs`).
//!
//! Everything is made in a folder of its own, and one rename to [`PREPARED`] completes it. Before that nothing has
//! changed. After it the next start moves the new files into place ([`take_effect`]), and the start after an
//! interrupted one goes on with that. The old files are kept in [`REPLACED`], where people can look at them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use dfs_proto::v1;
use dfs_types::ClusterId;
use dfs_types::limits::RECOVERY_LEAST_GAP_ENTRIES;
use openraft::{EntryPayload, LogIdOptionExt};

use super::index_line::line_at;
use crate::kv::{Compression, StateDb, StoreOptions};
use crate::network::service::Local;
use crate::storage::files;
use crate::storage::identity::Identity;
use crate::storage::lineage::Lineage;
use crate::storage::log_store::LogStore;
use crate::storage::machine::Machine;
use crate::storage::open::DAMAGE_MARK;
use crate::storage::raw_log::{LogError, RawLog};
use crate::storage::state_rows::{self, apply_entry};
use crate::storage::state_store::{FIRST, StateError, point_at_first};
use crate::storage::witness::{Witness, WitnessFile};
use crate::types::{Entry, EntryData, LogId, Node, StoredMembership, Vote, log_id, membership_of};

/// The new group is complete, and waits for the next start.
const PREPARED: &str = "new-group";
/// The files from before.
pub const REPLACED: &str = "before-recovery";
const UNFINISHED: &str = "new-group.part";
/// The old files have been moved away, and the new ones are being moved into place.
const MOVING: &str = "new-group.moving";
const IDENTITY: &str = "identity";
/// Everything that belongs to one member of one group.
const PARTS: [&str; 9] = [
    "log",
    "slots",
    "state",
    "snapshots",
    "incoming",
    "lost",
    DAMAGE_MARK,
    crate::members::rollback_guard::FILE,
    IDENTITY,
];
/// For a database that is open for a moment.
const CACHE_BYTES: usize = 4 << 20;

#[derive(Debug, thiserror::Error)]
pub enum NewGroupError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    State(#[from] StateError),
    #[error("log: {0}")]
    Log(#[from] LogError),
    #[error("{0}")]
    Refused(String),
}

/// The only member of the new group, and the present time.
pub struct Founder<'a> {
    /// Its data directory.
    pub root: &'a Path,
    pub name: &'a str,
    pub address: &'a str,
    pub cluster: ClusterId,
    pub compression: Compression,
    pub unix_ms: u64,
    /// An index that the lost history is known to have reached.
    pub reached: u64,
    /// Former members that an operator has given up.
    pub given_up: BTreeSet<u64>,
}

impl<'a> Founder<'a> {
    pub fn of(local: &'a Local, unix_ms: u64) -> Self {
        Self {
            root: &local.data_dir,
            name: &local.name,
            address: &local.advertise,
            cluster: local.cluster,
            compression: local.compression,
            unix_ms,
            reached: 0,
            given_up: local.suspicion().given_up.clone(),
        }
    }
}

/// A group that is being made.
pub struct NewGroup {
    folder: PathBuf,
    db: StateDb,
}

/// What was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Founded {
    /// The last entry of the old history that is in the state.
    pub from: Option<LogId>,
    /// The first of the new one.
    pub start: LogId,
}

/// The log index with which a new history begins: above every index that the lost one can have reached.
///
/// `last` is what is known of the lost history. It may have gone on for long after that: a backup may be old, and an
/// earlier recovery may have begun another history above it. So the index is that of a line which follows the wall clock,
/// and which no history reaches (`index_line.rs`). It is not higher, or the next recovery would begin below this one.
/// This is the one place where a wall clock decides about data. If `last` is not below the line, the clock went back,
/// and a gap above `last` must do.
pub fn first_index(last: u64, unix_ms: u64) -> Result<u64, NewGroupError> {
    let wrong = || {
        let why = "the clock of this server is wrong: set it, because the new positions follow it";
        NewGroupError::Refused(why.into())
    };
    let line = line_at(unix_ms).ok_or_else(wrong)?;
    let index = if last < line { line } else { last.saturating_add(RECOVERY_LEAST_GAP_ENTRIES) };
    // Positions keep 16 bits for places, and the last quarter of the indexes is left for the history itself.
    if index < 3 << 46 { Ok(index) } else { Err(wrong()) }
}

impl NewGroup {
    /// Begins with the state that `fill` puts into the folder it is given, which does not exist yet.
    pub fn begin(
        founder: &Founder<'_>,
        fill: impl FnOnce(&Path) -> Result<(), StateError>,
    ) -> Result<Self, NewGroupError> {
        let folder = founder.root.join(UNFINISHED);
        files::remove_tree(&folder)?;
        files::remove_tree(&founder.root.join(PREPARED))?;
        let state = folder.join("state");
        fs::create_dir_all(&state)?;
        fill(&state.join(FIRST))?;
        // Damage in here must not be taken for damage of the running member's own databases.
        let options = StoreOptions::new(founder.compression, CACHE_BYTES);
        let db = StateDb::open(&state.join(FIRST), &options, false).map_err(StateError::from)?;
        Ok(Self { folder, db })
    }

    pub fn db(&self) -> &StateDb {
        &self.db
    }

    /// Applies all entries of the log that are not in the state yet, committed or not. Everything that a majority
    /// acknowledged is among them, and no client heard that the others were refused.
    pub fn replay(&self, log: &LogStore, machine: &dyn Machine) -> Result<u64, NewGroupError> {
        let mut count = 0;
        loop {
            let (applied, _) = state_rows::applied_state(&self.db).map_err(StateError::from)?;
            let entries = log.read_from(applied.next_index())?;
            if entries.is_empty() {
                return Ok(count);
            }
            let mut lineage = Lineage::load(&self.db, applied);
            for entry in &entries {
                apply_entry(&self.db, machine, &mut lineage, entry)?;
                count += 1;
            }
        }
    }

    /// Makes the founder the only member and applies `first` as the first entry of the new history. The next start
    /// of this server takes it over.
    pub fn finish(
        self,
        founder: &Founder<'_>,
        machine: &dyn Machine,
        first: &v1::Entry,
    ) -> Result<Founded, NewGroupError> {
        let Self { folder, db } = self;
        let identity = Identity::draw(founder.name, founder.cluster);
        let raft_id = identity.raft_id;
        let (from, old) = state_rows::applied_state(&db).map_err(StateError::from)?;
        let mut fence = state_rows::fence(&db).map_err(StateError::from)?;
        let index = first_index(from.map_or(0, |id| id.index).max(founder.reached), founder.unix_ms)?;
        // Terms follow the index too, so that chunk servers refuse orders of leaders from before.
        let term = index.max(from.map_or(0, |id| id.leader_id.term + 1));
        let start = log_id(term, raft_id, index);
        let data = EntryData::new(first, Arc::new(AtomicBool::new(false)));
        let entry = Entry { log_id: start, payload: EntryPayload::Normal(data) };
        let results = apply_entry(&db, machine, &mut Lineage::load(&db, from), &entry)?.results;
        if let Some(refused) = results.0.into_iter().find_map(|result| result.error) {
            return Err(NewGroupError::Refused(format!(
                "the state refuses its recovery: {}",
                refused.message
            )));
        }
        fence.raft_ids.extend(old.nodes().map(|(id, _)| *id));
        fence.raft_ids.extend(&founder.given_up);
        fence.since = Some(start);
        let node = Node::new(founder.name, founder.address);
        let members = membership_of(vec![BTreeSet::from([raft_id])], BTreeMap::from([(raft_id, node)]));
        state_rows::found(&db, raft_id, &StoredMembership::new(Some(start), members), &fence)?;
        drop(db);
        let state = folder.join("state");
        sync_files(&state.join(FIRST))?;
        point_at_first(&state)?;
        let options = StoreOptions::new(founder.compression, CACHE_BYTES);
        let vote = Vote::new(term, raft_id);
        RawLog::create_behind(&folder.join("log"), &options, raft_id, vote, start)?;
        drop(WitnessFile::create(
            &folder.join("slots"),
            Witness { raft_id, vote: Some(vote), last: Some(start) },
        )?);
        identity.write(&folder)?;
        files::remove_tree(&founder.root.join(REPLACED))?;
        fs::rename(&folder, founder.root.join(PREPARED))?;
        if let Err(error) = files::sync_dir(founder.root) {
            // The caller gets an error, so no later start may find the new group.
            files::remove_tree(&founder.root.join(PREPARED))?;
            return Err(error.into());
        }
        Ok(Founded { from, start })
    }
}

fn sync_files(dir: &Path) -> io::Result<()> {
    for file in fs::read_dir(dir)? {
        File::open(file?.path())?.sync_all()?;
    }
    files::sync_dir(dir)
}

/// Before a data directory is opened: moves a group that was prepared into place. Returns whether there was one.
pub fn take_effect(root: &Path) -> io::Result<bool> {
    let (prepared, moving, replaced) = (root.join(PREPARED), root.join(MOVING), root.join(REPLACED));
    files::remove_tree(&root.join(UNFINISHED))?;
    if prepared.exists() {
        fs::create_dir_all(&replaced)?;
        move_parts(root, &replaced)?;
        // From here on what lies in `root` is new.
        fs::rename(&prepared, &moving)?;
        files::sync_dir(root)?;
    }
    let found = moving.exists();
    if found {
        move_parts(&moving, root)?;
        files::remove_tree(&moving)?;
        files::sync_dir(root)?;
    }
    Ok(found)
}

/// Moves the parts that exist. The others were moved before.
fn move_parts(from: &Path, to: &Path) -> io::Result<()> {
    for part in PARTS {
        match fs::rename(from.join(part), to.join(part)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    files::sync_dir(to)?;
    files::sync_dir(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    use dfs_types::limits::RECOVERY_TIME_BEGINS_UNIX_MS;

    const DAY_MS: u64 = 24 * 3600 * 1000;

    /// A backup is restored, the cluster goes on, is recovered once more, and then the old backup is
    /// restored a second time: the third history must lie above the second.
    #[test]
    fn each_history_begins_above_all_that_began_before() {
        let now = RECOVERY_TIME_BEGINS_UNIX_MS + 300 * DAY_MS;
        let backup = 1_000;
        let first = first_index(backup, now).unwrap();
        // Some 230 entries a second.
        let went_on = first + 20_000_000;
        let second = first_index(went_on, now + DAY_MS).unwrap();
        assert!(second > went_on);
        let third = first_index(backup, now + 3 * DAY_MS).unwrap();
        assert!(third > second + 20_000_000, "{third} and {second}");
        // A clock that stands still leaves the gap.
        assert!(first_index(went_on, now).unwrap() >= went_on + RECOVERY_LEAST_GAP_ENTRIES);
        for wrong in [0, RECOVERY_TIME_BEGINS_UNIX_MS - 1, u64::MAX] {
            assert!(first_index(backup, wrong).is_err());
        }
        assert!(first_index(3 << 46, now).is_err());
    }

    #[test]
    fn a_crash_at_each_move_ends_with_the_new_files_and_keeps_the_old() {
        let new = ["log", "slots", "state", IDENTITY];
        let old = ["log", "slots", "state", "snapshots", "lost", IDENTITY];
        // Each number is how many of all moves were made before the crash.
        for made in 0..=old.len() + 1 + new.len() {
            let root = tempfile::tempdir().unwrap();
            let root = root.path();
            let (prepared, moving, replaced) = (root.join(PREPARED), root.join(MOVING), root.join(REPLACED));
            fs::create_dir(&prepared).unwrap();
            fs::create_dir(&replaced).unwrap();
            old.iter().for_each(|part| fs::write(root.join(part), "old").unwrap());
            new.iter().for_each(|part| fs::write(prepared.join(part), "new").unwrap());
            let mut moves: Vec<(PathBuf, PathBuf)> = Vec::new();
            moves.extend(old.iter().map(|part| (root.join(part), replaced.join(part))));
            moves.push((prepared.clone(), moving.clone()));
            moves.extend(new.iter().map(|part| (moving.join(part), root.join(part))));
            moves.iter().take(made).for_each(|(from, to)| fs::rename(from, to).unwrap());

            assert!(take_effect(root).unwrap());
            assert!(!take_effect(root).unwrap());
            let read = |path: PathBuf| fs::read_to_string(path).unwrap();
            assert!(new.iter().all(|part| read(root.join(part)) == "new"), "after {made} moves");
            assert!(old.iter().all(|part| read(replaced.join(part)) == "old"), "after {made} moves");
            assert!(!root.join("lost").exists() && !prepared.exists() && !moving.exists());
        }
    }
}
