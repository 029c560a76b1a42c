//! Interrupts the installation of a snapshot after each of its steps. The directory then has the old state or the new
//! one, and the member goes on with it.

use std::path::Path;
use std::sync::Arc;

use dfs_types::Position;
use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, RaftSnapshotBuilder};

use super::toy::{Toy, bucket_life, has_bucket_key, stored, tick, total};
use crate::kv::{Compression, StoreOptions};
use crate::space::Space;
use crate::storage::files;
use crate::storage::identity::DirectoryLock;
use crate::storage::install::InstallStep;
use crate::storage::state_machine::StateMachine;
use crate::storage::state_store::{StateError, StateStore};
use crate::types::{Entry, EntryData, log_id};

fn entry(term: u64, index: u64) -> Entry {
    entry_with(tick(10), term, index)
}

fn entry_with(command: dfs_proto::v1::Command, term: u64, index: u64) -> Entry {
    let entry = dfs_proto::v1::Entry { format: 1, commands: vec![command] };
    let data = EntryData::new(&entry, Arc::default());
    Entry { log_id: log_id(term, 1, index), payload: EntryPayload::Normal(data) }
}

fn store(dir: &Path, raft_id: u64, create: bool) -> Arc<StateStore> {
    let options = StoreOptions::new(Compression::None, 4 << 20);
    let lock = Arc::new(DirectoryLock::take(dir).unwrap().unwrap().0);
    match create {
        true => StateStore::create(dir, &options, raft_id, Arc::new(Toy), lock).unwrap(),
        false => StateStore::open(dir, &options, raft_id, Arc::new(Toy), lock).unwrap(),
    }
}

fn leader(entries: u64) -> (tempfile::TempDir, Arc<StateStore>) {
    let dir = tempfile::tempdir().unwrap();
    let leader = store(dir.path(), 1, true);
    leader.apply(&(1..=entries).map(|index| entry(1, index)).collect::<Vec<_>>()).unwrap();
    (dir, leader)
}

#[test]
fn old_or_new_after_a_crash_at_each_step() {
    let (_dir, leader) = leader(5);
    let (meta, snapshot) = leader.checkpoint().unwrap();
    for step in InstallStep::ALL {
        let dir = tempfile::tempdir().unwrap();
        let follower = store(dir.path(), 2, true);
        follower.apply(&[entry(1, 1)]).unwrap();
        *follower.crash_at.lock().unwrap() = Some(step);
        assert!(follower.install(&meta, snapshot.path()).is_err());
        drop(follower);
        let follower = store(dir.path(), 2, false);
        let switched = matches!(step, InstallStep::PointerRenamed | InstallStep::PointerDurable);
        let expected = if switched { 50 } else { 10 };
        assert_eq!(total(&follower.view().unwrap()), expected, "{step:?}");
        assert_eq!(std::fs::read_dir(dir.path().join("state")).unwrap().count(), 2, "{step:?}: no leftovers");
        // It goes on from there: the same snapshot again, then the log.
        follower.install(&meta, snapshot.path()).unwrap();
        follower.apply(&[entry(1, 6)]).unwrap();
        assert_eq!(total(&follower.view().unwrap()), 60, "{step:?}");
    }
}

#[test]
fn an_installed_state_is_there_after_a_restart_and_old_views_stay() {
    let (_dir, leader) = leader(5);
    let (meta, snapshot) = leader.checkpoint().unwrap();
    assert_eq!(meta.last_log_id, Some(entry(1, 5).log_id));
    // This is applied after the checkpoint was made, so the checkpoint does not have it.
    leader.apply(&[entry(1, 6)]).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let follower = store(dir.path(), 2, true);
    follower.apply(&[entry(1, 1)]).unwrap();
    let before = follower.view().unwrap();
    follower.install(&meta, snapshot.path()).unwrap();
    assert_eq!((total(&before), total(&follower.view().unwrap())), (10, 50));
    // Calls that come now share the new state, and not the old one.
    assert_eq!(follower.view().unwrap().position(), Position::new(5, u16::MAX));
    assert_eq!(follower.progress().borrow().applied, meta.last_log_id);
    drop((before, follower));
    let follower = store(dir.path(), 2, false);
    assert_eq!(total(&follower.view().unwrap()), 50);
    assert_eq!(follower.applied_state().unwrap().0, meta.last_log_id);
    assert_eq!(std::fs::read_dir(dir.path().join("state")).unwrap().count(), 2);
}

#[test]
fn a_snapshot_of_another_history_is_refused() {
    let (_dir, leader) = leader(2);
    let (meta, snapshot) = leader.checkpoint().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let follower = store(dir.path(), 2, true);
    let mut other = entry(1, 2);
    other.log_id.leader_id.node_id = 0;
    follower.apply(&[other]).unwrap();
    assert!(matches!(follower.install(&meta, snapshot.path()), Err(StateError::Damaged(_))));
    let mut lying = meta.clone();
    lying.last_log_id = Some(entry(1, 9).log_id);
    assert!(matches!(follower.install(&lying, snapshot.path()), Err(StateError::Damaged(_))));
    assert_eq!(total(&follower.view().unwrap()), 10);
}

#[test]
fn a_snapshot_goes_with_its_last_handle() {
    let (dir, leader) = leader(2);
    let (_, first) = leader.checkpoint().unwrap();
    let (_, second) = leader.checkpoint().unwrap();
    let sending = first.clone();
    drop(first);
    assert!(sending.path().exists() && second.path().exists());
    drop(sending);
    assert_eq!(std::fs::read_dir(dir.path().join("snapshots")).unwrap().count(), 1);
}

/// Apply waited for a flush and for a hard link to each file of the database.
#[tokio::test]
async fn a_snapshot_has_no_files_and_is_flushed_beside_apply() {
    let (dir, state) = leader(2);
    let mut machine = StateMachine::new(Arc::clone(&state), Arc::new(Space::unwatched()));
    let flushed = || state.database_counters().flushed_bytes;
    let before = flushed();
    let mut builder = machine.get_snapshot_builder().await;
    assert_eq!(flushed(), before, "apply waited for a flush");
    machine.apply_entries(vec![entry(1, 3)]).await.unwrap();
    let built = builder.build_snapshot().await.unwrap();
    assert_eq!(built.meta.last_log_id, Some(entry(1, 2).log_id));
    assert!(flushed() > before);
    assert!(files::list(&dir.path().join("snapshots")).unwrap().0.is_empty());
}

#[test]
fn a_snapshot_notices_a_deleted_table_or_blob_file() {
    for ending in ["sst", "blob"] {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions::new(Compression::None, 4 << 20);
        let lock = Arc::new(DirectoryLock::take(dir.path()).unwrap().unwrap().0);
        let state = StateStore::create(dir.path(), &options, 1, Arc::new(Toy), lock).unwrap();
        state.apply(&[entry_with(stored(1000), 1, 1)]).unwrap();
        let snapshot = || state.finish_snapshot(state.begin_snapshot().unwrap()).unwrap().last_log_id;
        assert_eq!(snapshot(), Some(entry(1, 1).log_id));
        assert!(state.db().has_all_files() && !options.damage.is_found());
        let mut paths = files::list(&state.path()).unwrap().0.into_iter().map(|(_, path)| path);
        let lost = paths.find(|path| path.extension().is_some_and(|end| end == ending)).unwrap();
        std::fs::remove_file(lost).unwrap();
        assert_eq!(snapshot(), Some(entry(1, 1).log_id));
        assert!(options.damage.is_found(), "{ending}");
    }
}

#[test]
fn a_follower_postpones_only_what_the_leader_postpones() {
    let (_dir, state) = leader(1);
    let followed = [Some(5), Some(0), Some(7), None].map(|of_leader| {
        state.follow_erasure(of_leader.map(Position));
        state.erase_ceiling().map(|ceiling| ceiling.0)
    });
    assert_eq!(followed, [Some(5), Some(5), Some(7), None]);
    state.export(2, 0).unwrap();
    state.follow_erasure(None);
    assert_eq!(
        state.erase_ceiling(),
        Some(Position::ZERO),
        "a source that has lost the lead keeps its export"
    );
}

#[tokio::test]
async fn a_snapshot_that_is_built_late_does_not_replace_an_installed_one() {
    let (_dir, leader) = leader(5);
    let (meta, snapshot) = leader.checkpoint().unwrap();
    let received = snapshot.path().to_owned();
    let dir = tempfile::tempdir().unwrap();
    let mut machine = StateMachine::new(store(dir.path(), 2, true), Arc::new(Space::unwatched()));
    machine.apply_entries(vec![entry(1, 1)]).await.unwrap();
    let mut builder = machine.get_snapshot_builder().await;
    machine.install_snapshot(&meta, snapshot).await.unwrap();
    assert!(!received.exists(), "the received files would keep replaced tables on the disk");
    builder.build_snapshot().await.unwrap();
    assert_eq!(machine.get_current_snapshot().await.unwrap().unwrap().meta, meta);
}

#[test]
fn an_export_has_no_deleted_key_and_its_hold_on_erasure_outlasts_a_restart() {
    let (dir, state) = leader(1);
    let [create, delete] = bucket_life();
    state.apply(&[entry_with(create, 1, 2)]).unwrap();
    assert!(has_bucket_key(state.checkpoint().unwrap().1.path()), "this test would not find a key");
    state.apply(&[entry_with(delete, 1, 3)]).unwrap();
    let export = state.export(2, 0).unwrap();
    assert!(!has_bucket_key(export.path()));
    state.release_erasure();
    assert_eq!((export.erased, state.erase_ceiling()), (Position::new(3, 0), Some(Position::new(3, 0))));
    state.note_erasure_postponed(77).unwrap();
    drop((export, state));

    let state = store(dir.path(), 1, false);
    assert_eq!(state.erase_ceiling(), Some(Position::ZERO));
    assert_eq!(state.erasure_postponed_since().unwrap(), Some(77));
    state.exports.remove(|_| true).unwrap();
    state.release_erasure();
    state.old_rows().note_erased(Position::new(3, 0)).unwrap();
    assert_eq!((state.erase_ceiling(), state.erasure_postponed_since().unwrap()), (None, None));
}

/// A call that was still reading when its server ended kept the database open. A server that was started again at once found the
/// directory free, and then could not open the database.
#[test]
fn a_view_keeps_the_directory_locked() {
    let dir = tempfile::tempdir().unwrap();
    let state = store(dir.path(), 1, true);
    let view = state.view().unwrap();
    drop(state);
    assert!(DirectoryLock::take(dir.path()).unwrap().is_none());
    drop(view);
    assert!(DirectoryLock::take(dir.path()).unwrap().is_some());
}
