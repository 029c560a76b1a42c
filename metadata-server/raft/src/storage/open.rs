//! Opens a data directory, and decides whether this member may still vote.
//!
//! The member has lost something it may have acknowledged if its log is shorter than its witness says, if there is a
//! gap between log and state, or if the files belong to different raft ids. It must never vote under its raft id
//! again. So its files are moved to `damaged/`, and the directory is formatted again with a new raft id. The member
//! is blank then, and waits until somebody adds it (`dfsctl cluster members add`).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_types::ClusterId;
use openraft::LogIdOptionExt;
use tokio::sync::mpsc;

use super::files;
use super::identity::{DirectoryLock, Identity, IdentityError};
use super::log_store::LogStore;
use super::machine::Machine;
use super::raw_log::{LogError, RawLog};
use super::state_store::{StateError, StateStore};
use super::witness::{Witness, WitnessFile};
use crate::api::RaftSettings;
use crate::kv::{StoreOptions, is_damage};
use crate::recovery::new_group;
use crate::space::Database;

/// A file that a running member writes when it finds out that it has lost something.
const LOST_MARK: &str = "lost";
/// A file that it writes when it finds damage and keeps its data for now.
pub const DAMAGE_MARK: &str = "found-damage";
pub const DAMAGED: &str = "damaged";
/// Everything that belongs to one raft id.
const PARTS: [&str; 7] = ["log", "slots", "state", "snapshots", "incoming", LOST_MARK, DAMAGE_MARK];

pub struct Opened {
    pub identity: Identity,
    pub log: LogStore,
    pub state: Arc<StateStore>,
    /// Shared by both databases.
    pub options: StoreOptions,
    /// Yields None when both databases are closed and the directory is free.
    pub closed: mpsc::Receiver<()>,
}

/// The server must not start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("data directory {0}: {1}")]
    Io(PathBuf, io::Error),
    #[error("data directory {0} is in use by another process")]
    InUse(PathBuf),
    #[error("data directory {dir} belongs to member {found:?}, not {wanted:?}")]
    Foreign { dir: PathBuf, found: String, wanted: String },
    #[error("data directory {0} belongs to another cluster")]
    ForeignCluster(PathBuf),
    #[error("data directory {0}: {1}")]
    Identity(PathBuf, IdentityError),
    #[error("data directory {0}: {1}")]
    Refused(PathBuf, String),
}

/// Why the present content is given up, or why the server must not start.
enum Trouble {
    Lost(String),
    Refuse(String),
}

fn of_rocks(what: &str, error: &rocksdb::Error) -> Trouble {
    match is_damage(error) {
        true => Trouble::Lost(format!("{what}: {error}")),
        // A disk that gives an error now may work later, so its content is not given up.
        false => Trouble::Refuse(format!("{what}: {error}")),
    }
}

impl From<LogError> for Trouble {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Rocks(error) => of_rocks("log", &error),
            LogError::Damaged(why) => Trouble::Lost(format!("log: {why}")),
        }
    }
}

impl From<StateError> for Trouble {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Rocks(error) => of_rocks("state", &error),
            StateError::Io(error) => Trouble::Refuse(format!("state: {error}")),
            StateError::Kv(error) if error.is_damage => Trouble::Lost(format!("state: {error}")),
            StateError::Kv(error) => Trouble::Refuse(format!("state: {error}")),
            StateError::Damaged(why) | StateError::Apply(why) => Trouble::Lost(why),
        }
    }
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Self {
        Trouble::Refuse(error.to_string())
    }
}

/// Opens or formats `settings.data_dir`. Blocks.
pub fn open(settings: &RaftSettings, machine: Arc<dyn Machine>) -> Result<Opened, OpenError> {
    let dir = settings.data_dir.as_path();
    let failed = |error| OpenError::Io(dir.to_owned(), error);
    make_private(dir).map_err(failed)?;
    let (lock, closed) =
        DirectoryLock::take(dir).map_err(failed)?.ok_or_else(|| OpenError::InUse(dir.to_owned()))?;
    let lock = Arc::new(lock);
    if new_group::take_effect(dir).map_err(failed)? {
        tracing::warn!("this member begins a new group, alone; what was here before is in before-recovery/");
    }
    // On a disk that is nearly full this deletes the ballast, so that the databases have room.
    settings.space.look().map_err(failed)?;
    let mut options = store_options(settings);
    let fresh = !PARTS.iter().any(|part| dir.join(part).exists());
    let found = match Identity::read(dir) {
        Ok(Some(identity)) => {
            must_be_own(dir, &identity, &settings.name, settings.cluster)?;
            open_parts(dir, &options, settings, &identity, Arc::clone(&machine), Arc::clone(&lock))
                .map(|parts| Some((identity, parts)))
        }
        Ok(None) if fresh => Ok(None),
        Ok(None) => Err(Trouble::Lost("the identity file is missing".into())),
        Err(IdentityError::Damaged) => Err(Trouble::Lost("the identity file is damaged".into())),
        Err(error) => return Err(OpenError::Identity(dir.to_owned(), error)),
    };
    let opened = match found {
        Ok(opened) => opened,
        Err(Trouble::Refuse(why)) => return Err(OpenError::Refused(dir.to_owned(), why)),
        Err(Trouble::Lost(why)) => {
            tracing::error!(
                why,
                "this member lost what it may have acknowledged: it starts blank with a new raft id and waits to \
                 be added again"
            );
            set_aside(dir).map_err(failed)?;
            // Damage that was found in the old databases says nothing about the new ones.
            options = store_options(settings);
            None
        }
    };
    let (identity, (log, state)) = match opened {
        Some(opened) => opened,
        None => format(dir, &options, settings, machine, lock).map_err(|trouble| match trouble {
            Trouble::Lost(why) | Trouble::Refuse(why) => OpenError::Refused(dir.to_owned(), why),
        })?,
    };
    Ok(Opened { identity, log, state, options, closed })
}

fn store_options(settings: &RaftSettings) -> StoreOptions {
    let mut options = StoreOptions::new(settings.compression, settings.block_cache_bytes);
    options.stalls = settings.space.stalls().clone();
    match settings.space.room_of(Database::Log).zip(settings.space.room_of(Database::State)) {
        Some((log, state)) => options.on_disks(&log, &state),
        None => options,
    }
}

/// Refuses a directory whose identity a start would refuse. It changes nothing and needs no lock. False: it was never formatted.
pub fn check_directory(dir: &Path, name: &str, cluster: ClusterId) -> Result<bool, OpenError> {
    match Identity::read(dir) {
        Ok(Some(identity)) => must_be_own(dir, &identity, name, cluster).map(|()| true),
        // The member starts blank.
        Ok(None) | Err(IdentityError::Damaged) => {
            Ok(dir.join("state").exists() || dir.join(DAMAGED).exists())
        }
        Err(error) => Err(OpenError::Identity(dir.to_owned(), error)),
    }
}

fn must_be_own(dir: &Path, identity: &Identity, name: &str, cluster: ClusterId) -> Result<(), OpenError> {
    if identity.name != name {
        return Err(OpenError::Foreign {
            dir: dir.to_owned(),
            found: identity.name.clone(),
            wanted: name.to_owned(),
        });
    }
    if identity.cluster != *cluster.as_bytes() {
        return Err(OpenError::ForeignCluster(dir.to_owned()));
    }
    Ok(())
}

type Parts = (LogStore, Arc<StateStore>);

fn format(
    dir: &Path,
    options: &StoreOptions,
    settings: &RaftSettings,
    machine: Arc<dyn Machine>,
    lock: Arc<DirectoryLock>,
) -> Result<(Identity, Parts), Trouble> {
    let identity = Identity::draw(&settings.name, settings.cluster);
    let raft_id = identity.raft_id;
    let raw = RawLog::create(&dir.join("log"), options, raft_id)?;
    let witness_file = WitnessFile::create(&dir.join("slots"), Witness { raft_id, ..Default::default() })?;
    let state = StateStore::create(dir, options, raft_id, machine, lock)?;
    files::sync_dir(dir)?;
    // This is written last, because nothing above counts without it.
    identity.write(dir)?;
    let log = LogStore::new(raw, witness_file, Arc::clone(&state) as _, Arc::clone(&settings.space))?;
    Ok((identity, (log, state)))
}

fn open_parts(
    dir: &Path,
    options: &StoreOptions,
    settings: &RaftSettings,
    identity: &Identity,
    machine: Arc<dyn Machine>,
    lock: Arc<DirectoryLock>,
) -> Result<Parts, Trouble> {
    let lost = |why: String| Err(Trouble::Lost(why));
    if is_marked_lost(dir) {
        let why = fs::read_to_string(dir.join(LOST_MARK)).unwrap_or_default();
        return lost(format!("it found out while it ran: {why}"));
    }
    for part in ["log", "slots", "state"] {
        if !dir.join(part).try_exists()? {
            return lost(format!("{part} is missing"));
        }
    }
    let Some((witness_file, witness)) = WitnessFile::open(&dir.join("slots"))? else {
        return lost("both slots of the witness file are damaged".into());
    };
    let raw = RawLog::open(&dir.join("log"), options)?;
    if raw.raft_id()? != Some(identity.raft_id) || witness.raft_id != identity.raft_id {
        return lost("the log, its witness and the identity file do not belong together".into());
    }
    raw.verify()?;
    let bounds = raw.bounds()?;
    if witness.vote.is_some_and(|vote| bounds.vote.is_none_or(|kept| kept < vote)) {
        return lost(format!("the log forgot the vote {:?}: it has {:?}", witness.vote, bounds.vote));
    }
    if witness.last > bounds.last {
        return lost(format!("the log ends at {:?}, but ended at {:?}", bounds.last, witness.last));
    }
    let state = StateStore::open(dir, options, identity.raft_id, machine, lock)?;
    let (applied, _) = state.applied_state()?;
    // The log must begin at or before the entry that is applied next. It may end before that entry, if a snapshot was
    // installed and a crash came before old entries were removed.
    let first = raw.first()?;
    let begins = first.map_or(bounds.purged.next_index(), |first| first.index);
    if begins > applied.next_index() && (bounds.purged.is_some() || begins > 0) {
        return lost(format!("the log begins at {begins}, but the state ends at {applied:?}"));
    }
    if let Some(applied) = applied
        && let Some(there) = raw.entry_id(applied.index)?
        && there != applied
    {
        return lost(format!("entry {there} of the log contradicts the applied entry {applied}"));
    }
    // Up to release 0.6.0 the removal of old entries could take one entry too many. The state has that entry, as was checked
    // above, but openraft would look for it in the log.
    if begins > bounds.purged.next_index()
        && let Some(upto) = first.min(applied)
    {
        tracing::warn!(%upto, "the log lacks an entry that the state has, so it begins later from now on");
        state.db().make_durable().map_err(StateError::from)?;
        raw.purge(upto)?;
    }
    let log = LogStore::new(raw, witness_file, Arc::clone(&state) as _, Arc::clone(&settings.space))?;
    if let Some(applied) = applied {
        log.purge_excess(applied)?;
        // The log learns of this mark only after the replay.
        if found_damage(dir, identity.raft_id).is_none() {
            log.free_purged();
        }
    }
    Ok((log, state))
}

/// Moves all files to `damaged/`, where people can look at them. After a crash in the middle, the next call goes on.
///
/// What is in `damaged/` may be all that is left of the metadata. So it gives way only to newer data, and never to the files
/// of a blank member.
fn set_aside(dir: &Path) -> io::Result<()> {
    // This goes first, because without it the rest does not count, even after a crash.
    Identity::remove(dir)?;
    let damaged = dir.join(DAMAGED);
    let in_the_way = PARTS.iter().any(|part| dir.join(part).exists() && damaged.join(part).exists());
    if in_the_way && took_part(&damaged) && !took_part(dir) {
        return discard(dir);
    }
    if in_the_way {
        files::remove_tree(&damaged)?;
    }
    fs::create_dir_all(&damaged)?;
    for part in PARTS {
        match fs::rename(dir.join(part), damaged.join(part)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    files::sync_dir(&damaged)?;
    files::sync_dir(dir)
}

/// Deletes the files of a blank member. The state goes before the witness, because a state alone counts as data.
fn discard(dir: &Path) -> io::Result<()> {
    for path in PARTS.iter().rev().map(|part| dir.join(part)).filter(|path| path.exists()) {
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
        files::sync_dir(dir)?;
    }
    Ok(())
}

/// Makes sure that this raft id never votes again, even if the process ends right now.
pub fn mark_lost(dir: &Path, why: &str) -> io::Result<()> {
    files::replace(dir, LOST_MARK, why.as_bytes())
}

/// Makes sure that the next start knows of this damage, although it may not read that place.
pub fn mark_damaged(dir: &Path, raft_id: u64, why: &str) -> io::Result<()> {
    files::replace(dir, DAMAGE_MARK, format!("{raft_id:016x} {why}").as_bytes())
}

/// The damage that was found before this start in the data of `raft_id`. An older release leaves the file behind when it
/// replaces the data.
pub fn found_damage(dir: &Path, raft_id: u64) -> Option<String> {
    let text = fs::read_to_string(dir.join(DAMAGE_MARK)).ok()?;
    text.strip_prefix(&format!("{raft_id:016x} ")).map(str::to_owned)
}

pub fn is_marked_lost(dir: &Path) -> bool {
    dir.join(LOST_MARK).exists()
}

/// The reason for which a running member gave up the files in `damaged/`.
pub fn why_set_aside(dir: &Path) -> Option<String> {
    fs::read_to_string(dir.join(DAMAGED).join(LOST_MARK)).ok()
}

/// Whether this directory had the data of a member and lost it. After a crash while a new directory is formatted there
/// are files in `damaged/` too, but these never took part in anything.
pub fn has_lost_data(dir: &Path) -> bool {
    took_part(&dir.join(DAMAGED))
}

/// Whether the files in this folder are of a member that has voted or has taken an entry.
fn took_part(folder: &Path) -> bool {
    match WitnessFile::open(&folder.join("slots")) {
        Ok(Some((_, witness))) => {
            witness.last.is_some() || witness.vote.is_some_and(|vote| vote.leader_id.term > 0)
        }
        // The witness is made before the state.
        _ => folder.join("state").exists(),
    }
}

fn make_private(dir: &Path) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

#[cfg(test)]
mod tests {
    use metadata_core::kv::{Space, WriteSet};
    use openraft::EntryPayload;

    use super::*;
    use crate::kv::{Compression, Headroom, StateDb};
    use crate::storage::machine::MetadataMachine;
    use crate::storage::state_rows::{APPLIED, applied_state};
    use crate::types::{Entry, log_id};

    /// A disk gave one error while Raft's own rows were read, and the member gave up all of its data.
    #[test]
    fn only_damage_is_a_loss() {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::new(Compression::None, 1 << 20);
        let db = StateDb::open(&dir.path().join("db"), &options, true).unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        // There can be nothing below a file, so the system gives an error.
        let of_disk = StateError::from(db.checkpoint(&file.join("copy")).unwrap_err());
        assert!(matches!(Trouble::from(of_disk), Trouble::Refuse(why) if why.contains("Not a directory")));
        db.commit(&WriteSet::default(), &[(APPLIED, Vec::new())]).unwrap();
        let damaged = StateError::from(applied_state(&db).unwrap_err());
        assert!(matches!(Trouble::from(damaged), Trouble::Lost(_)));
    }

    /// The state of a damaged member would have stood still because its disk gave one error, and a server that is alone answers
    /// nothing then.
    #[test]
    fn a_state_stands_still_only_for_damage() {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::new(Compression::None, 1 << 20);
        let (lock, _closed) = DirectoryLock::take(dir.path()).unwrap().unwrap();
        let machine = Arc::new(MetadataMachine);
        let state = StateStore::create(dir.path(), &options, 7, machine, Arc::new(lock)).unwrap();
        let (_, copy) = state.checkpoint().unwrap();
        // Nothing can be written to this one.
        state.replace(StateDb::open_read_only(copy.path(), &options).unwrap(), None);
        options.damage.found("a test");
        let entry = Entry { log_id: log_id(1, 7, 0), payload: EntryPayload::Blank };
        assert!(state.apply(&[entry]).is_err() && !state.stands_still());
    }

    /// A compaction that meets damage ends all writes, and those for deletions went on after damage was found.
    #[test]
    fn deletions_are_not_compacted_after_damage() {
        for is_damaged in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let options = StoreOptions::new(Compression::None, 1 << 20);
            let db = StateDb::open(dir.path(), &options, true).unwrap();
            let mut writes = WriteSet::default();
            writes.put(Space::Inline, vec![1], vec![2].into());
            db.commit(&writes, &[]).unwrap();
            if is_damaged {
                options.damage.found("a test");
            }
            db.compact_deletions(Space::Inline, &(None, None), Headroom::UNLIMITED).unwrap();
            // A compaction begins with a flush.
            let is_table = |file: fs::DirEntry| file.path().extension().is_some_and(|end| end == "sst");
            assert_eq!(fs::read_dir(dir.path()).unwrap().flatten().any(is_table), !is_damaged);
        }
    }

    /// An older release replaced damaged data and left the note of the damage behind. So the new data would have been given up
    /// too.
    #[test]
    fn damage_counts_only_for_the_data_that_had_it() {
        let dir = tempfile::tempdir().unwrap();
        mark_damaged(dir.path(), 7, "a block").unwrap();
        assert_eq!(found_damage(dir.path(), 7).as_deref(), Some("a block"));
        assert_eq!(found_damage(dir.path(), 8), None);
    }
}
