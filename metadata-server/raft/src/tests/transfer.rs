//! A member that needs a snapshot gets it, once, whatever happens meanwhile.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request};
use axum::response::Response;
use dfs_proto::v1;
use dfs_types::Position;
use prost::Message;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use transport::PeerIdentity;

use super::group::{Group, PATIENCE, soon};
use super::toy::{bucket_life, bulky, has_bucket_key, stored, tick};
use crate::storage::files;

/// Sees the calls between members, and holds back those that read a file of a snapshot. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Tap {
    /// Method and connection of every call.
    calls: Arc<Mutex<Vec<(String, SocketAddr)>>>,
    /// Who has asked m3 with Hello, once for each call.
    greeted_by: Arc<Mutex<Vec<String>>>,
    /// Source and name of each file that was served.
    served: Arc<Mutex<Vec<(String, String)>>>,
    /// No more than so many are served.
    limit: watch::Sender<Option<usize>>,
    /// Members know neither `FetchSnapshot` nor `AppendStream`, like those of release 0.8.
    pub(super) old_release: Arc<AtomicBool>,
}

impl Tap {
    pub(super) async fn pass(&self, to: &str, request: Request) -> Result<Request, Response> {
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        let ConnectInfo(from) = *request.extensions().get::<ConnectInfo<SocketAddr>>().unwrap();
        self.calls.lock().unwrap().push((method.clone(), from));
        if let (Some(PeerIdentity(Some(caller))), "Hello", "m3") = (request.extensions().get(), &*method, to)
        {
            self.greeted_by.lock().unwrap().push(caller.id.to_string());
        }
        let is_new = ["FetchSnapshot", "AppendStream"].contains(&method.as_str());
        if is_new && self.old_release.load(Ordering::Relaxed) {
            return Err(tonic::Status::unimplemented("").into_http());
        }
        if method != "ReadSnapshot" {
            return Ok(request);
        }
        let (head, body) = request.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
        // Five bytes are gRPC's frame.
        let read = v1::ReadSnapshotRequest::decode(body.get(5..).unwrap_or_default()).unwrap();
        let mut limit = self.limit.subscribe();
        drop(limit.wait_for(|limit| limit.is_none_or(|limit| self.served().len() < limit)).await);
        self.served.lock().unwrap().push((to.to_owned(), read.name));
        Ok(Request::from_parts(head, Body::from(body)))
    }

    fn served(&self) -> Vec<(String, String)> {
        self.served.lock().unwrap().clone()
    }

    pub(super) fn calls(&self, method: &str) -> Vec<SocketAddr> {
        let calls = self.calls.lock().unwrap();
        calls.iter().filter(|(called, _)| called == method).map(|(_, from)| *from).collect()
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let polling = async {
        while !holds() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, polling).await.unwrap_or_else(|_| panic!("waited in vain until {what}"));
}

impl Group {
    /// Commits a command, and has these members take a snapshot that has it. Returns its index.
    async fn snapshot_after(&self, command: v1::Command, names: &[&str]) -> u64 {
        let index = Position(self.propose(command).await.position).log_index();
        for member in names.iter().map(|name| self.at(name)) {
            until("it is applied", || member.metrics_snapshot().applied_index >= index).await;
            let taken = async {
                // A snapshot that is being taken swallows the trigger.
                while member.metrics_snapshot().snapshot_index < index {
                    member.trigger_snapshot().await.unwrap();
                    sleep(Duration::from_millis(20)).await;
                }
            };
            timeout(PATIENCE, taken).await.expect("a snapshot");
        }
        index
    }

    async fn until_purged(&self, index: u64, names: &[&str]) {
        let purged = |name: &&str| self.at(name).metrics_snapshot().purged_index >= index;
        until("the log is purged", || names.iter().all(purged)).await;
    }

    /// m1 and m2 with a state of several files and no log, and a blank m3.
    async fn with_newcomer(mut self) -> Self {
        let mut index = 0;
        for _ in 0..3 {
            index = self.snapshot_after(stored(200_000), &OLD).await;
        }
        self.until_purged(index, &OLD).await;
        self.prepare("m3");
        self.start("m3").await;
        self
    }

    /// Begins to add m3, and returns when it has got two files and asks for the third.
    async fn begin_transfer(&self) -> JoinHandle<()> {
        let tap = &self.losses.tap;
        tap.limit.send_replace(Some(2));
        let adding = self.begin_adding().await;
        until("the third file is asked for", || tap.calls("ReadSnapshot").len() > 2).await;
        // A member polls again only after it has taken note of the last answer.
        let has_polled =
            |name: &str| tap.greeted_by.lock().unwrap().iter().filter(|by| *by == name).count() > 2;
        until("the others have seen that it is behind", || OLD.into_iter().all(has_polled)).await;
        adding
    }

    async fn begin_adding(&self) -> JoinHandle<()> {
        let (leader, address) = (self.at(&self.leader().await).clone(), self.places["m3"].address.clone());
        tokio::spawn(async move { drop(leader.add_member("m3", &address, 1, soon()).await) })
    }

    /// Adds m3 to the end. Returns the files that were served, after checking that none was served twice.
    async fn finish_transfer(self) -> Vec<(String, String)> {
        self.losses.tap.limit.send_replace(None);
        self.add("m3").await;
        self.propose(tick(1)).await;
        self.agree().await;
        let served = self.losses.tap.served();
        let names: BTreeSet<&String> = served.iter().map(|(_, name)| name).collect();
        assert_eq!(names.len(), served.len(), "{served:?}");
        let is_empty = |name: &str, folder: &str| {
            let listed = files::list_if_present(&self.places[name].dir.path().join(folder));
            listed.is_ok_and(|(entries, _)| entries.is_empty())
        };
        let is_clean =
            |name: &String| is_empty(name, "snapshots/exports") && is_empty(name, "incoming/staging");
        until("nothing of the transfer is left", || self.running.keys().all(is_clean)).await;
        self.end().await;
        served
    }
}

const OLD: [&str; 2] = ["m1", "m2"];

async fn stop(task: JoinHandle<()>) {
    task.abort();
    drop(task.await);
}

fn assert_one_snapshot_from(served: &[(String, String)], source: &str) {
    assert!(served.iter().all(|(from, _)| from == source), "{served:?}");
    assert_eq!(served.iter().filter(|(_, name)| name.starts_with("MANIFEST")).count(), 1, "{served:?}");
}

/// The log was purged during the transfer, so the member needed the next snapshot, for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_retained_while_a_snapshot_is_fetched() {
    let group = Group::formed(&OLD).await.with_newcomer().await;
    let (leader, adding) = (group.leader().await, group.begin_transfer().await);
    let before = group.at(&leader).metrics_snapshot().applied_index;
    for _ in 0..3 {
        group.snapshot_after(stored(1000), &OLD).await;
    }
    for name in OLD {
        assert!(group.at(name).metrics_snapshot().purged_index <= before, "{name}");
    }
    until("it shows its progress", || group.at("m3").metrics_snapshot().snapshot_pending_bytes > 0).await;
    let tap = group.losses.tap.clone();
    stop(adding).await;
    assert_one_snapshot_from(&group.finish_transfer().await, &leader);
    // Calls that get cancelled must not share the snapshot's connection.
    let shared = [tap.calls("Hello"), tap.calls("AppendStream")].concat();
    let own = [tap.calls("FetchSnapshot"), tap.calls("ReadSnapshot")].concat();
    assert!(own.iter().all(|connection| !shared.contains(connection)));
}

/// Each deleted bucket removed the export and purged the log, so a large state never arrived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_joins_while_buckets_are_deleted_and_no_old_key_stays() {
    let group = Group::formed(&OLD).await.with_newcomer().await;
    let (leader, adding) = (group.leader().await, group.begin_transfer().await);
    let state = |name: &str| Arc::clone(&group.at(name).inner.local.state);
    let has_key = |name: &str| has_bucket_key(group.places[name].dir.path());
    until("both know of the transfer", || OLD.iter().all(|name| group.at(name).postpones_erasure())).await;
    let (joined, deleted) = (AtomicBool::new(false), AtomicU64::new(0));
    let deleting = async {
        while !joined.load(Ordering::Relaxed) {
            for command in bucket_life() {
                deleted.store(group.propose(command).await.position, Ordering::Relaxed);
            }
            sleep(Duration::from_millis(250)).await;
        }
    };
    let joining = async {
        let waits = |name: &str| state(name).erasure_postponed_since().unwrap().is_some();
        until("the erasure is due, and waits", || OLD.into_iter().all(waits)).await;
        assert!(has_key(&leader), "this test would not find a key");
        group.losses.tap.limit.send_replace(None);
        stop(adding).await;
        group.add("m3").await;
        joined.store(true, Ordering::Relaxed);
    };
    tokio::join!(deleting, joining);
    assert_one_snapshot_from(&group.losses.tap.served(), &leader);
    for name in ["m1", "m2", "m3"] {
        until("it has erased", || state(name).erased().unwrap().0 >= deleted.load(Ordering::Relaxed)).await;
        until("its old files are deleted", || !has_key(name)).await;
    }
    group.agree().await;
    group.end().await;
}

/// Each member has other files, so a transfer that went on with the next leader would begin at its first byte.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_resumes_from_its_source_after_restarts_and_under_another_leader() {
    let mut group = Group::formed(&OLD).await.with_newcomer().await;
    let source = group.leader().await;
    stop(group.begin_transfer().await).await;
    group.snapshot_after(stored(1000), &OLD).await;
    for name in ["m3", &source] {
        group.kill(name).await;
    }
    group.start(&source).await;
    while group.leader().await == source {
        group.at(&source).hand_off().await;
    }
    group.snapshot_after(stored(1000), &OLD).await;
    group.start("m3").await;
    assert_one_snapshot_from(&group.finish_transfer().await, &source);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_gone_for_good_is_given_up() {
    let mut group = Group::formed(&["m1", "m2", "m4"]).await.with_newcomer().await;
    let index = group.snapshot_after(tick(1), &["m1", "m2", "m4"]).await;
    group.until_purged(index, &["m1", "m2", "m4"]).await;
    let source = group.leader().await;
    stop(group.begin_transfer().await).await;
    group.kill(&source).await;
    group.losses.tap.served.lock().unwrap().clear();
    let served = group.finish_transfer().await;
    assert!(!served.is_empty() && served.iter().all(|(from, _)| *from != source), "{served:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_gets_only_the_files_that_its_own_state_lacks() {
    let mut group = Group::new();
    // Otherwise the log may be kept for m3, which was seen behind a moment before it is killed.
    group.log_retention_bytes = 0;
    let mut group = group.form(&OLD).await.with_newcomer().await;
    let tap = group.losses.tap.clone();
    group.add("m3").await;
    group.agree().await;
    let first = tap.served();
    group.kill("m3").await;
    let index = group.snapshot_after(stored(200_000), &OLD).await;
    group.until_purged(index, &OLD).await;
    group.start("m3").await;
    group.agree().await;
    let second = tap.served().split_off(first.len());
    let blobs =
        |served: &[(String, String)]| served.iter().filter(|(_, name)| name.ends_with(".blob")).count();
    assert!(blobs(&first) >= 1 && blobs(&second) >= 1, "{first:?} {second:?}");
    assert!(
        second.iter().all(|file| !file.1.ends_with(".blob") || !first.contains(file)),
        "{first:?} {second:?}"
    );
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retained_log_has_a_bound() {
    let mut group = Group::new();
    group.log_retention_bytes = 1 << 20;
    let group = group.form(&OLD).await.with_newcomer().await;
    let adding = group.begin_transfer().await;
    let index = group.snapshot_after(tick(1), &OLD).await;
    // More than the log's write buffer holds.
    for _ in 0..100 {
        group.propose(bulky(1, 200_000)).await;
    }
    group.snapshot_after(tick(1), &OLD).await;
    group.until_purged(index, &OLD).await;
    group.losses.tap.limit.send_replace(None);
    stop(adding).await;
    group.add("m3").await;
    group.agree().await;
    group.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_does_not_fit_is_not_sent() {
    let mut group = Group::new();
    group.reserve_bytes = 200 << 20;
    let group = group.form(&OLD).await.with_newcomer().await;
    let tap = group.losses.tap.clone();
    let (room, space) = group.rooms["m3"].clone();
    room.leave(group.reserve_bytes + 100_000);
    space.look().unwrap();
    assert!(!space.is_full());
    let adding = group.begin_adding().await;
    // Each attempt makes two calls.
    until("it has refused once", || tap.calls("FetchSnapshot").len() > 2).await;
    assert!(tap.calls("ListSnapshot").is_empty() && tap.served().is_empty());
    room.leave(1 << 30);
    stop(adding).await;
    group.finish_transfer().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_fetch_gets_all_files_in_one_stream() {
    let group = Group::formed(&OLD).await.with_newcomer().await;
    let tap = group.losses.tap.clone();
    tap.old_release.store(true, Ordering::Relaxed);
    assert_eq!(group.finish_transfer().await, []);
    assert_eq!(tap.calls("InstallSnapshot").len(), 1);
}
