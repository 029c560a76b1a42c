//! Opens a data directory again after orderly ends, crashes and losses. A member keeps its raft id only if it still has
//! everything that it may have acknowledged.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_types::{ClusterId, NodeId, SystemClock};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder};
use server_kit::test_folder::TestFolder;
use transport::{Authority, ChannelPool, Dialer, Identity, Role, Tls};

use super::toy::{Toy, damage_rows, tick, total};
use crate::api::RaftSettings;
use crate::consensus::Consensus;
use crate::kv::log_options;
use crate::space::Space;
use crate::storage::log_store::LogStore;
use crate::storage::open::{OpenError, Opened, has_lost_data, mark_lost, open};
use crate::storage::state_machine::StateMachine;
use crate::storage::stopped::state_of_stopped_member;
use crate::types::{Entry, EntryData, LogId, Vote};

/// Something that happens to a directory while it is not open.
type Damage = fn(&Home);

struct Home {
    /// The thread that writes the log can have the last handle, and closes the databases after the test has ended.
    dir: TestFolder,
}

fn id(term: u64, index: u64) -> LogId {
    crate::types::log_id(term, 9, index)
}

fn entry(index: u64) -> Entry {
    let entry = dfs_proto::v1::Entry { format: 1, commands: vec![tick(index)] };
    Entry { log_id: id(1, index), payload: EntryPayload::Normal(EntryData::new(&entry, Arc::default())) }
}

fn machine(opened: &Opened) -> StateMachine {
    StateMachine::new(Arc::clone(&opened.state), Arc::new(Space::unwatched()))
}

impl Home {
    fn new() -> Self {
        Self { dir: TestFolder::create() }
    }

    fn settings(&self) -> RaftSettings {
        RaftSettings {
            compression: crate::kv::Compression::None,
            block_cache_bytes: 4 << 20,
            ..RaftSettings::new("m1", "localhost:1", ClusterId([3; 16]), self.dir.path())
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn open(&self) -> Opened {
        open(&self.settings(), Arc::new(Toy)).unwrap()
    }

    fn refused(&self, settings: RaftSettings) -> OpenError {
        match open(&settings, Arc::new(Toy)) {
            Ok(_) => panic!("opened"),
            Err(error) => error,
        }
    }

    /// Votes in term 1, writes entries 0 to 5 and applies 0 to `applied`.
    async fn fill(&self, applied: u64) -> u64 {
        let opened = self.open();
        let mut log = opened.log.clone();
        log.save_vote(&Vote::new_committed(1, 9)).await.unwrap();
        log.blocking_append((0..6).map(entry)).await.unwrap();
        let machine = machine(&opened);
        machine.apply_entries((0..=applied).map(entry).collect()).await.unwrap();
        let raft_id = opened.identity.raft_id;
        drop((log, machine));
        shut(opened).await;
        raft_id
    }
}

/// Returns when the directory is free again.
async fn shut(opened: Opened) {
    let Opened { log, state, mut closed, .. } = opened;
    drop((log, state));
    closed.recv().await;
}

async fn indexes(log: &LogStore) -> Vec<u64> {
    log.clone().try_get_log_entries(0..).await.unwrap().iter().map(|entry| entry.log_id.index).collect()
}

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        match file.file_type().unwrap().is_dir() {
            true => copy_tree(&file.path(), &to.join(file.file_name())),
            false => drop(fs::copy(file.path(), to.join(file.file_name())).unwrap()),
        }
    }
}

#[tokio::test]
async fn everything_is_there_again() {
    let home = Home::new();
    let raft_id = home.fill(3).await;
    let opened = home.open();
    assert_eq!(opened.identity.raft_id, raft_id);
    let bounds = opened.log.bounds();
    assert_eq!(
        (bounds.vote, bounds.last, bounds.purged),
        (Some(Vote::new_committed(1, 9)), Some(id(1, 5)), None)
    );
    assert_eq!(indexes(&opened.log).await, [0, 1, 2, 3, 4, 5]);
    let view = opened.state.view().unwrap();
    assert_eq!((total(&view), view.position().log_index()), (6, 3));
}

#[tokio::test]
async fn a_cut_log_and_a_purged_log_keep_their_id() {
    let home = Home::new();
    let raft_id = home.fill(3).await;
    let opened = home.open();
    let mut log = opened.log.clone();
    log.truncate_after(Some(id(1, 4))).await.unwrap();
    log.purge(id(1, 2)).await.unwrap();
    drop(log);
    shut(opened).await;
    let opened = home.open();
    assert_eq!(opened.identity.raft_id, raft_id);
    assert_eq!(indexes(&opened.log).await, [3, 4]);
    assert_eq!(opened.log.bounds().last, Some(id(1, 4)));
    // All entries are removed, as in a conflict with a new leader.
    opened.log.clone().truncate_after(Some(id(1, 2))).await.unwrap();
    assert_eq!(opened.log.bounds().last, Some(id(1, 2)));
    shut(opened).await;
    assert_eq!(home.open().identity.raft_id, raft_id);
}

#[tokio::test]
async fn a_log_that_went_back_gets_a_new_id() {
    let home = Home::new();
    let opened = home.open();
    opened.log.clone().save_vote(&Vote::new(1, 9)).await.unwrap();
    shut(opened).await;
    copy_tree(&home.path("log"), &home.path("old"));
    let raft_id = home.fill(3).await;
    fs::remove_dir_all(home.path("log")).unwrap();
    fs::rename(home.path("old"), home.path("log")).unwrap();
    let opened = home.open();
    assert_ne!(opened.identity.raft_id, raft_id);
    assert_eq!((opened.log.bounds().last, opened.log.bounds().vote), (None, None));
    assert!(home.path("damaged/log").exists());
}

#[tokio::test]
async fn an_entry_is_replicated_before_its_fsync_and_all_else_waits_for_it() {
    let home = Home::new();
    let opened = home.open();
    let [mut replication, mut apply, mut commit, mut cut] = [(); 4].map(|()| opened.log.clone());
    let sync = opened.log.append_to_hung_disk(vec![entry(0)]);
    assert_eq!(replication.limited_get_log_entries(0, 1).await.unwrap().len(), 1);
    let mut applying = Box::pin(apply.try_get_log_entries(0..1));
    let mut committing = Box::pin(commit.save_committed(Some(id(1, 0))));
    let mut cutting = Box::pin(cut.truncate_after(Some(id(1, 0))));
    assert!(futures::poll!(&mut applying).is_pending());
    assert!(futures::poll!(&mut committing).is_pending());
    assert!(futures::poll!(&mut cutting).is_pending());
    assert_eq!(opened.log.bounds().last, None);
    sync();
    assert_eq!(applying.await.unwrap().len(), 1);
    committing.await.unwrap();
    cutting.await.unwrap();
    assert_eq!(replication.read_committed().await.unwrap(), Some(id(1, 0)));
}

#[tokio::test]
async fn a_forgotten_vote_alone_is_a_loss_too() {
    let home = Home::new();
    let opened = home.open();
    let raft_id = opened.identity.raft_id;
    shut(opened).await;
    copy_tree(&home.path("log"), &home.path("old"));
    let opened = home.open();
    opened.log.clone().save_vote(&Vote::new(8, 9)).await.unwrap();
    shut(opened).await;
    fs::remove_dir_all(home.path("log")).unwrap();
    fs::rename(home.path("old"), home.path("log")).unwrap();
    assert_ne!(home.open().identity.raft_id, raft_id);
}

#[tokio::test]
async fn missing_or_damaged_parts_give_a_new_id() {
    let cut_wal: Damage = |home| {
        for file in fs::read_dir(home.path("log")).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|end| end == "log") {
                fs::write(path, b"").unwrap();
            }
        }
    };
    let both_slots: Damage = |home| fs::write(home.path("slots"), [1; 1024]).unwrap();
    let cases: [(&str, Damage); 8] = [
        ("log", |home| fs::remove_dir_all(home.path("log")).unwrap()),
        ("state", |home| fs::remove_dir_all(home.path("state")).unwrap()),
        ("pointer", |home| fs::write(home.path("state/CURRENT"), "db-9").unwrap()),
        ("slots", |home| fs::remove_file(home.path("slots")).unwrap()),
        ("both slots", both_slots),
        ("identity", |home| fs::remove_file(home.path("identity")).unwrap()),
        ("damaged identity", |home| fs::write(home.path("identity"), b"x").unwrap()),
        ("wal", cut_wal),
    ];
    for (what, damage) in cases {
        let home = Home::new();
        let raft_id = home.fill(3).await;
        damage(&home);
        let opened = home.open();
        assert_ne!(opened.identity.raft_id, raft_id, "{what}");
        assert_eq!(opened.log.bounds().last, None, "{what}");
        assert_eq!(total(&opened.state.view().unwrap()), 0, "{what}");
        let second = opened.identity.raft_id;
        shut(opened).await;
        assert_eq!(home.open().identity.raft_id, second, "{what}: stays what it became");
    }
}

#[tokio::test]
async fn a_gap_between_log_and_state_gives_a_new_id() {
    let home = Home::new();
    let raft_id = home.fill(0).await;
    // The state is from before old entries were removed, as if its disk had been put back in time.
    copy_tree(&home.path("state/db-1"), &home.path("old"));
    let opened = home.open();
    machine(&opened).apply_entries((1..=3).map(entry).collect()).await.unwrap();
    opened.log.clone().purge(id(1, 3)).await.unwrap();
    shut(opened).await;
    fs::remove_dir_all(home.path("state/db-1")).unwrap();
    fs::rename(home.path("old"), home.path("state/db-1")).unwrap();
    assert_ne!(home.open().identity.raft_id, raft_id);
}

#[tokio::test]
async fn a_member_that_noticed_its_loss_does_not_keep_its_id() {
    let home = Home::new();
    let raft_id = home.fill(3).await;
    mark_lost(home.dir.path(), "a test").unwrap();
    assert_ne!(home.open().identity.raft_id, raft_id);
    assert!(has_lost_data(home.dir.path()));
}

/// A server that lost data forms no new cluster. But one that was killed while it formatted its first directory may.
#[tokio::test]
async fn a_crash_while_a_directory_is_formatted_loses_nothing() {
    let home = Home::new();
    shut(home.open()).await;
    fs::remove_file(home.path("identity")).unwrap();
    shut(home.open()).await;
    assert!(home.path("damaged/state").exists());
    assert!(!has_lost_data(home.dir.path()));
}

/// A member was killed while it moved its files to `damaged/`, or while it formatted its directory afterwards. The next start
/// deleted what was there already, and with it the reason not to form a second cluster.
#[tokio::test]
async fn a_crash_while_data_is_given_up_deletes_none_of_it() {
    let parts = ["log", "slots", "state"];
    for moved in 1..=parts.len() {
        let home = Home::new();
        home.fill(3).await;
        fs::write(home.path("log/note"), "of the first log").unwrap();
        fs::remove_file(home.path("identity")).unwrap();
        fs::create_dir(home.path("damaged")).unwrap();
        for part in &parts[..moved] {
            fs::rename(home.path(part), home.path("damaged").join(part)).unwrap();
        }
        shut(home.open()).await;
        fs::remove_file(home.path("identity")).unwrap();
        shut(home.open()).await;
        assert!(home.path("damaged/log/note").exists(), "{moved} moved");
        assert!(home.path("damaged/state").exists() && has_lost_data(home.dir.path()), "{moved} moved");

        // Newer data takes the place of the older.
        home.fill(3).await;
        mark_lost(home.dir.path(), "a test").unwrap();
        shut(home.open()).await;
        assert!(!home.path("damaged/log/note").exists() && has_lost_data(home.dir.path()), "{moved} moved");
    }
}

/// At the start, entries are applied that were committed before, and they need a row whose block is damaged. Once each
/// start ended there, with an error that no command helped against. Later the member gave its data up at once, although
/// nobody else had it.
#[tokio::test(flavor = "multi_thread")]
async fn damage_that_replay_meets_costs_no_data() {
    let home = Home::new();
    let raft_id = home.fill(3).await;
    let opened = home.open();
    opened.log.clone().save_committed(Some(id(1, 5))).await.unwrap();
    shut(opened).await;
    damage_rows(home.dir.path());
    let cluster = home.settings().cluster;
    let authority = Authority::create(cluster, &SystemClock::new()).unwrap();
    let name = Identity::new(cluster, Role::MetadataServer, NodeId::new("m1").unwrap());
    let issued = authority.issue(&name, &[], &SystemClock::new()).unwrap();
    let (ca, cert, key) = (authority.cert_pem(), &issued.cert_pem, &issued.key_pem);
    let tls = Tls::server(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).unwrap();
    let pool = ChannelPool::new(Dialer::new(tls));
    let consensus = Consensus::start_with(home.settings(), pool, Arc::new(Toy)).await.unwrap();
    assert_eq!(consensus.me().raft_id, raft_id);
    let progress = *consensus.progress().borrow();
    assert_eq!((progress.applied, progress.stands_still), (Some(id(1, 3)), true));
    assert!(consensus.is_damaged() && !consensus.has_given_up() && !home.path("damaged").exists());
    consensus.close().await;
}

/// A file of the state was gone, so there was no snapshot. Raft stopped, and at the next start the member gave its data up,
/// although nobody else had it.
#[tokio::test]
async fn a_state_that_cannot_be_copied_stops_no_member() {
    let home = Home::new();
    home.fill(3).await;
    let opened = home.open();
    let files = fs::read_dir(home.path("state/db-1")).unwrap().map(|file| file.unwrap().path());
    let tables: Vec<_> = files.filter(|path| path.extension().is_some_and(|end| end == "sst")).collect();
    assert!(!tables.is_empty());
    tables.iter().for_each(|path| fs::remove_file(path).unwrap());
    let mut machine = machine(&opened);
    let made = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    assert_eq!(made.meta.last_log_id, Some(id(1, 3)));
    assert!(!made.snapshot.path().exists() && opened.options.damage.is_found());
    machine.apply_entries(vec![entry(4)]).await.unwrap();
    assert_eq!(total(&opened.state.view().unwrap()), 10);
}

#[tokio::test]
async fn a_state_ahead_of_the_log_is_an_installed_snapshot() {
    let home = Home::new();
    let raft_id = home.fill(5).await;
    let opened = home.open();
    machine(&opened).apply_entries([6, 7].map(entry).into()).await.unwrap();
    shut(opened).await;
    assert_eq!(home.open().identity.raft_id, raft_id);
}

#[tokio::test]
async fn foreign_directories_are_refused() {
    let home = Home::new();
    let opened = home.open();
    assert!(matches!(home.refused(home.settings()), OpenError::InUse(_)));
    shut(opened).await;
    let other = RaftSettings { name: "m2".into(), ..home.settings() };
    assert!(matches!(home.refused(other), OpenError::Foreign { .. }));
    let other = RaftSettings { cluster: ClusterId([4; 16]), ..home.settings() };
    assert!(matches!(home.refused(other), OpenError::ForeignCluster(_)));
}

#[tokio::test]
async fn a_hole_in_the_log_is_refused() {
    let home = Home::new();
    home.fill(1).await;
    let opened = home.open();
    assert!(opened.log.clone().blocking_append([entry(7)]).await.is_err());
    // After a failed write the log serves nothing more.
    shut(opened).await;
    assert_eq!(indexes(&home.open().log).await, [0, 1, 2, 3, 4, 5]);
}

/// A table was deleted as a whole although its last entry had to stay. The member could not start any more.
#[tokio::test]
async fn a_purge_keeps_the_next_entry_when_a_table_ends_with_it() {
    let home = Home::new();
    let raft_id = home.fill(4).await;
    let opened = home.open();
    let mut log = opened.log.clone();
    log.rewrite().unwrap();
    log.blocking_append([entry(6)]).await.unwrap();
    log.purge(id(1, 4)).await.unwrap();
    drop(log);
    shut(opened).await;
    let opened = home.open();
    assert_eq!((opened.identity.raft_id, indexes(&opened.log).await), (raft_id, vec![5, 6]));
}

#[tokio::test]
async fn a_missing_entry_is_a_loss_unless_it_was_the_first_and_is_applied() {
    // What is applied, what is missing, and the entries that the member goes on with.
    for (applied, missing, left) in
        [(2, 2, Some(vec![3, 4, 5])), (5, 2, Some(vec![4, 5])), (1, 2, None), (5, 3, None)]
    {
        let home = Home::new();
        let raft_id = home.fill(applied).await;
        let opened = home.open();
        opened.log.clone().purge(id(1, 1)).await.unwrap();
        let options = opened.options.clone();
        shut(opened).await;
        let (settings, families) = log_options(&options, false);
        let db = rocksdb::DB::open_cf_descriptors(&settings, home.path("log"), families).unwrap();
        db.delete_cf(db.cf_handle("entries").unwrap(), u64::to_be_bytes(missing)).unwrap();
        drop(db);

        let opened = home.open();
        assert_eq!(opened.identity.raft_id == raft_id, left.is_some(), "{applied} {missing}");
        let Some(left) = left else { continue };
        assert_eq!(opened.log.bounds().purged, Some(id(1, left[0] - 1)), "{applied} {missing}");
        assert_eq!(indexes(&opened.log).await, left);
    }
}

#[tokio::test]
async fn a_purge_waits_for_the_state() {
    let home = Home::new();
    home.fill(1).await;
    let opened = home.open();
    let mut log = opened.log.clone();
    let mut purge = Box::pin(log.purge(id(1, 4)));
    assert!(futures::poll!(&mut purge).is_pending());
    let machine = machine(&opened);
    machine.apply_entries((2..=3).map(entry).collect()).await.unwrap();
    assert!(futures::poll!(&mut purge).is_pending());
    machine.apply_entries(vec![entry(4)]).await.unwrap();
    purge.await.unwrap();
    assert_eq!(indexes(&opened.log).await, [5]);
    // If the state has stopped, removing old entries fails instead of waiting for ever.
    let mut log = opened.log.clone();
    let mut purge = Box::pin(log.purge(id(1, 5)));
    assert!(futures::poll!(&mut purge).is_pending());
    opened.state.fail();
    assert!(purge.await.is_err());
}

/// The state has no WAL, so what it has not flushed exists only in the log.
#[tokio::test]
async fn a_kill_after_a_purge_loses_no_entry() {
    let home = Home::new();
    let raft_id = home.fill(0).await;
    let opened = home.open();
    let (mut log, machine) = (opened.log.clone(), machine(&opened));
    log.save_committed(Some(id(1, 4))).await.unwrap();
    machine.apply_entries((1..=2).map(entry).collect()).await.unwrap();
    log.purge(id(1, 1)).await.unwrap();
    machine.apply_entries((3..=4).map(entry).collect()).await.unwrap();
    // This is flushed already.
    log.purge(id(1, 2)).await.unwrap();
    let killed = Home::new();
    copy_tree(home.dir.path(), killed.dir.path());

    let read = state_of_stopped_member(killed.dir.path(), &home.path("copy"), &opened.options, &Toy).unwrap();
    assert_eq!(total(&read), 1 + 2 + 3 + 4);
    let again = killed.open();
    assert_eq!(again.identity.raft_id, raft_id);
    assert_eq!(total(&again.state.view().unwrap()), 1 + 2);
    assert_eq!(indexes(&again.log).await, [3, 4, 5]);
}

#[tokio::test]
async fn a_bad_entry_stops_the_state_and_changes_nothing() {
    let home = Home::new();
    let opened = home.open();
    let machine = machine(&opened);
    let membership = crate::types::membership_of(vec![[9].into()], Default::default());
    let joined = Entry { log_id: id(1, 0), payload: EntryPayload::Membership(membership.clone()) };
    machine.apply_entries(vec![joined, entry(1)]).await.unwrap();
    let bad = EntryData { bytes: vec![0xff].into(), reached_log: None };
    let bad = Entry { log_id: id(1, 2), payload: EntryPayload::Normal(bad) };
    assert!(machine.apply_entries(vec![bad]).await.is_err());
    assert!(opened.state.progress().borrow().failed);
    let (applied, stored) = opened.state.applied_state().unwrap();
    assert_eq!((applied, stored.membership()), (Some(id(1, 1)), &membership));
}
