//! Keeps the marks of `histories.rs` in the file `HISTORY` of the data directory, so that a leader whose disk was put back from a snapshot
//! finds that out, also if all servers were stopped.
//!
//! The first line has the index of the current history. In a busy cluster it changes with each heartbeat, so it is overwritten in
//! place and never synced. Ticks move it in an idle cluster too, and the file follows those only now and then ([`is_due`]). The rest
//! changes with the leader.
//!
//! Crash promise: the rest is replaced as a whole and synced. If the first line is old or torn, the node remembers less. A damaged file
//! may have had a lost mark, so it counts as one.

use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_proto::v1::{FollowedHistory, HistoryMark, RejoiningMember};
use dfs_types::{DfsError, Position};
use serde::{Deserialize, Serialize};

use super::histories::without_author;
use super::identity::{DataDir, io_error, read, regular, write};
use super::spare::{checked_line, checked_text};
use crate::blocking::BlockingPool;

const FILE: &str = "HISTORY";
/// Up to release 1.0.0-rc.1: only a position.
const FORMER_FILE: &str = "POSITION";
/// The next heartbeat does not wait longer for a busy disk.
const WRITE_DEADLINE: Duration = Duration::from_millis(100);
/// In log entries. A leader ticks more often than [`FIRST_MARGIN`] before it rests.
const FIRST_MARGIN: u64 = 4;
const MARGIN_GROWTH: u64 = 16;
const MAX_LAG: u64 = 3_600;

/// A cheap handle.
#[derive(Clone)]
pub struct HistoryFile {
    latest: Arc<Mutex<Content>>,
    /// What the file has. Held during a write, so that a disk that hangs takes one thread.
    noted: Arc<tokio::sync::Mutex<Option<Content>>>,
    dir: Arc<Mutex<DataDir>>,
    pool: BlockingPool,
}

#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
struct Content(Vec<StoredHistory>);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct StoredHistory {
    index: u64,
    term: u64,
    leader: u64,
    digest: u64,
    /// Names and addresses.
    members: Vec<(String, String)>,
    is_lost: bool,
}

impl HistoryFile {
    /// Blocks on the disk.
    pub fn load(dir: Arc<Mutex<DataDir>>, pool: BlockingPool) -> Self {
        let content = load(dir.lock().expect("no panic while the identity is held").path());
        Self { latest: Arc::new(content.into()), noted: Arc::default(), dir, pool }
    }

    pub fn histories(&self) -> Vec<FollowedHistory> {
        self.latest().0.into_iter().map(FollowedHistory::from).collect()
    }

    fn latest(&self) -> Content {
        self.latest.lock().expect("no panic while the marks are held").clone()
    }

    /// `idle_since` is from the response to a heartbeat.
    pub async fn note(&self, histories: &[FollowedHistory], idle_since: Position) {
        *self.latest.lock().expect("no panic while the marks are held") = Content::of(histories);
        let current = histories.iter().rfind(|history| !history.is_lost).and_then(|history| history.mark);
        let has_author = current.is_some_and(|mark| mark.has_author());
        self.write_if(|noted, now| is_due(noted, now, idle_since.log_index(), has_author)).await;
    }

    /// For a node that stops.
    pub async fn flush(&self) {
        self.write_if(|_, _| true).await;
    }

    async fn write_if(&self, is_due: impl FnOnce(u64, u64) -> bool) {
        let Ok(mut noted) = self.noted.clone().try_lock_owned() else { return };
        let content = self.latest();
        let same = noted.as_ref().filter(|noted| noted.with_index(content.index()) == content);
        let is_late =
            |noted: &Content| noted.index() < content.index() && is_due(noted.index(), content.index());
        if content.0.is_empty() || !same.is_none_or(is_late) {
            return;
        }
        let (dir, is_whole) = (self.dir.clone(), same.is_none());
        let write = move || {
            // After a failure, nothing is known of the file.
            *noted = None;
            save(&dir, &content, is_whole).map(|()| *noted = Some(content))
        };
        // A full or read-only disk is reported by the store.
        if let Ok(Err(error)) = tokio::time::timeout(WRITE_DEADLINE, self.pool.run(write)).await {
            tracing::debug!(error = %error.message, "the history of the cluster was not noted");
        }
    }
}

impl Content {
    fn of(histories: &[FollowedHistory]) -> Self {
        Self(histories.iter().map(StoredHistory::from).collect())
    }

    /// Of the current history.
    fn index(&self) -> u64 {
        self.0.iter().rfind(|history| !history.is_lost).map_or(0, |history| history.index)
    }

    fn with_index(&self, index: u64) -> Self {
        let mut content = self.clone();
        if let Some(current) = content.0.iter_mut().rfind(|history| !history.is_lost) {
            current.index = index;
        }
        content
    }

    /// It has a fixed length.
    fn first_line(&self) -> String {
        checked_line(&format!("{:020}", self.index()))
    }

    fn encode(&self) -> String {
        self.first_line() + &checked_line(&serde_json::to_string(self).unwrap_or_default())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (first, rest) = bytes.split_at_checked(Self::default().first_line().len())?;
        let content: Self = serde_json::from_str(checked_text(rest)?).ok()?;
        let index = checked_text(first).and_then(|text| text.parse().ok());
        Some(content.with_index(content.index().max(index.unwrap_or(0))))
    }
}

impl From<&FollowedHistory> for StoredHistory {
    fn from(history: &FollowedHistory) -> Self {
        let HistoryMark { index, term, leader, digest } = history.mark.unwrap_or_default();
        let members = history.members.iter().map(|one| (one.name.clone(), one.address.clone())).collect();
        Self { index, term, leader, digest, members, is_lost: history.is_lost }
    }
}

impl From<StoredHistory> for FollowedHistory {
    fn from(StoredHistory { index, term, leader, digest, members, is_lost }: StoredHistory) -> Self {
        let members = members.into_iter().map(|(name, address)| RejoiningMember { name, address }).collect();
        Self { mark: Some(HistoryMark { index, term, leader, digest }), members, is_lost }
    }
}

/// Every change is noted at once. But a log that was put back to just before it grows again, and could pass the note before this node
/// registers. So further writes put a margin behind the change. It grows only for a mark without an author: the entries after a restart
/// have another author, however many they are. The numbers are log indexes.
fn is_due(noted: u64, now: u64, idle_since: u64, has_author: bool) -> bool {
    if idle_since == 0 || noted < idle_since {
        return true;
    }
    let margin = match noted - idle_since {
        ..FIRST_MARGIN => FIRST_MARGIN,
        _ if has_author => return now >= noted + MAX_LAG,
        margin => margin * MARGIN_GROWTH,
    };
    now >= (idle_since + margin).min(noted + MAX_LAG)
}

fn load(dir: &Path) -> Content {
    let mut content = match read(&dir.join(FILE)).map(|bytes| Content::decode(&bytes)) {
        Ok(Some(content)) => content,
        Err(error) if error.kind() == ErrorKind::NotFound => Content::default(),
        _ => {
            tracing::warn!(
                "the file {FILE} is damaged: this node deletes nothing until `dfsctl cluster end-recovery`"
            );
            Content::of(&[FollowedHistory { is_lost: true, ..without_author(0) }])
        }
    };
    // Also beside the new file, if an older release has run since.
    let former = read(&dir.join(FORMER_FILE)).ok();
    let former = former.and_then(|bytes| str::from_utf8(&bytes).ok()?.trim().parse().ok());
    content.0.extend(former.map(|position| (&without_author(Position(position).log_index())).into()));
    content
}

fn save(dir: &Mutex<DataDir>, content: &Content, is_whole: bool) -> Result<(), DfsError> {
    let folder = {
        let dir = dir.lock().expect("no panic while the identity is held");
        dir.must_be_the_same()?;
        dir.path().to_owned()
    };
    // A write that hangs must not keep the directory locked.
    if is_whole {
        write(&folder, FILE, content.encode().as_bytes())?;
        _ = std::fs::remove_file(folder.join(FORMER_FILE));
        return Ok(());
    }
    let path = folder.join(FILE);
    regular(OpenOptions::new().write(true), &path)
        .and_then(|file| file.write_all_at(content.first_line().as_bytes(), 0))
        .map_err(|error| io_error(&path, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_makes_no_other_mark_and_frees_no_node() {
        let folder = tempfile::tempdir().unwrap();
        let mark = HistoryMark { index: 9, term: 2, leader: u64::MAX, digest: 77 };
        let members = vec![RejoiningMember { name: "m1".into(), address: "a b:1".into() }];
        let content = Content::of(&[FollowedHistory { mark: Some(mark), members, is_lost: false }]);
        let (later, mut bytes) = (content.with_index(30), content.encode().into_bytes());
        let first = later.first_line();
        bytes[..first.len()].copy_from_slice(first.as_bytes());
        let loaded = |bytes: &[u8]| {
            std::fs::write(folder.path().join(FILE), bytes).unwrap();
            load(folder.path())
        };
        assert!(loaded(&bytes) == later);
        for at in 0..bytes.len() {
            bytes[at] ^= 1;
            let found = loaded(&bytes);
            assert!(if at < first.len() { found == content } else { found.0[0].is_lost }, "byte {at}");
            bytes[at] ^= 1;
        }
    }

    #[test]
    fn the_position_of_an_older_release_is_a_mark_without_an_author() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(FORMER_FILE), format!("{:020}\n", Position::new(12, 3).0)).unwrap();
        assert!(load(folder.path()) == Content::of(&[without_author(12)]));
    }

    /// The indexes up to `last` at which the file is written.
    fn writes(last: u64, has_author: bool, idle_since: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut written = vec![];
        for now in 1..=last {
            if is_due(written.last().copied().unwrap_or(0), now, idle_since(now), has_author) {
                written.push(now);
            }
        }
        written
    }

    #[test]
    fn every_change_is_noted_and_ticks_hardly_ever() {
        let changes_at_100 = |now| if now < 100 { 1 } else { 100 };
        assert_eq!(writes(9_000, true, |_| 1), [1, 5, 3_605, 7_205]);
        assert_eq!(writes(110, true, changes_at_100), [1, 5, 100, 104]);
        assert_eq!(writes(3, true, |now| now), [1, 2, 3]);
    }

    #[test]
    fn under_an_older_leader_the_margin_grows() {
        assert_eq!(writes(9_000, false, |_| 1), [1, 5, 65, 1_025, 4_625, 8_225]);
        assert_eq!(writes(3, false, |_| 0), [1, 2, 3], "it does not say what has changed");
    }
}
