//! What a server process is to a member: a runtime of its own, which can be frozen and ended at any await, and the tasks that the
//! metadata server runs beside consensus.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{Clock as _, SystemClock};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

use super::ledger::Clients;
use super::plan::Name;
use crate::Consensus;
use crate::tests::group::Group;
use crate::tests::lossy::HungDisk;
use crate::tests::toy::tick;

const WRITE_EVERY: Duration = Duration::from_millis(80);
const TICK_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Process {
    // Dropped before the runtime, which waits for the threads that they hold.
    pub(super) frozen: Option<mpsc::Sender<()>>,
    pub(super) hung_disk: Option<HungDisk>,
    pub(super) runtime: Runtime,
    /// Why the server starts again by itself, or as an error why it exits.
    pub(super) ended: Arc<OnceLock<Result<String, String>>>,
}

impl Process {
    pub(super) fn start(group: &mut Group, name: Name, clients: &Arc<Clients>) -> Self {
        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name(name).enable_all().build().unwrap();
        runtime.block_on(group.start(name));
        let (member, ended) = (group.at(name).clone(), Arc::new(OnceLock::new()));
        runtime.spawn(write(member.clone(), Arc::clone(clients)));
        runtime.spawn(pass_time(member.clone()));
        let outcome = Arc::clone(&ended);
        runtime.spawn(async move {
            outcome.set(tokio::select! {
                why = member.stopped() => if member.has_given_up() { Ok(format!("gives up: {why}")) } else { Err(why) },
                () = recover_as_heir(&member) => Ok("recovers from a rollback".to_owned()),
            })
        });
        Self { frozen: None, hung_disk: None, runtime, ended }
    }

    /// Blocks the only worker thread, until `frozen` is dropped.
    pub(super) fn freeze(&mut self) {
        if self.frozen.is_none() {
            let ((thaw, thawed), (report, blocked)) = (mpsc::channel(), mpsc::channel());
            self.runtime.spawn(async move {
                report.send(()).unwrap();
                thawed.recv()
            });
            blocked.recv().unwrap();
            self.frozen = Some(thaw);
        }
    }
}

/// The first entry of a new group, and the present time.
pub(super) fn founding_entry() -> (v1::Entry, u64) {
    let unix_ms = SystemClock::new().unix_millis();
    (v1::Entry { format: 1, commands: vec![v1::Command { unix_ms, ..tick(1) }] }, unix_ms)
}

/// Each member that believes that it leads gets writes, so both sides of a partition do.
async fn write(member: Consensus, clients: Arc<Clients>) {
    loop {
        if member.leadership().borrow().leading && !clients.paused.load(Ordering::Relaxed) {
            drop(clients.write(&member).await);
        }
        sleep(WRITE_EVERY).await;
    }
}

async fn pass_time(member: Consensus) {
    loop {
        let command = v1::Command { unix_ms: SystemClock::new().unix_millis(), ..tick(1) };
        drop(member.propose(command, Instant::now() + TICK_EVERY).await);
        sleep(TICK_EVERY).await;
    }
}

/// Returns when this member has made a new group.
async fn recover_as_heir(member: &Consensus) {
    loop {
        sleep(TICK_EVERY).await;
        if member.heir_of_rollback().await.is_some() {
            let (first, unix_ms) = founding_entry();
            if member.recover_from_rollback(0, first, unix_ms).await.is_ok() {
                return;
            }
        }
    }
}
