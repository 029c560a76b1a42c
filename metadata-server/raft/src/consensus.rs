//! [`Consensus`], the one handle to this server's part in the group: commands, reads, and what is known of the members.
//!
//! More of what it can do stands in `for_operators.rs` and `ending.rs`. `start.rs` makes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId, Position};
use openraft::ServerState;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tonic::transport::Channel;

use super::api::{ForwardHandler, Leadership, Member, RaftMetricsSnapshot};
use super::cluster_time::Timekeeper;
use super::handle::millis_since_quorum;
use super::members::agreement;
use super::members::disk_rooms::DiskRooms;
use super::members::elections;
use super::members::membership::Membership;
use super::members::stuck::Irreplaceable;
use super::network::peers::Peers;
use super::network::service::{Local, RaftService};
use super::proposer::{Proposer, not_leader};
use super::reader::Reader;
use super::recovery::fork_writes::is_write;
#[cfg(test)]
use super::storage::state_store::Progress;
use super::types::{RaftMetrics, StoredMembership};
use crate::kv::{DatabaseCounters, StateView, StoreOptions};
use crate::space::is_short;

/// The handle to this server's part in the group: cheap to clone. Dropping the last one ends it.
#[derive(Clone)]
pub struct Consensus {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) local: Arc<Local>,
    pub(super) options: StoreOptions,
    pub(super) peers: Peers,
    pub(super) proposer: Proposer,
    pub(super) reader: Reader,
    pub(super) membership: Arc<Membership>,
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) rooms: DiskRooms,
    pub(super) irreplaceable: Irreplaceable,
    pub(super) is_read_only: AtomicBool,
    pub(super) timekeeper: Arc<Timekeeper>,
    pub(super) tasks: Vec<AbortHandle>,
    pub(super) closed: tokio::sync::Mutex<mpsc::Receiver<()>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        self.peers.close_lanes();
    }
}

impl Consensus {
    fn metrics(&self) -> RaftMetrics {
        self.inner.local.raft.metrics().borrow().clone()
    }

    /// For the path of a request: a copy of the metrics has several maps.
    fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.inner.local.raft.metrics().borrow().membership_config)
    }

    /// The `dfs.v1.Raft` service to serve on this member's port.
    pub fn raft_service(&self, forward: Arc<dyn ForwardHandler>) -> v1::raft_server::RaftServer<RaftService> {
        RaftService::server(Arc::clone(&self.inner.local), forward)
    }

    /// This server as a member. Its address is the one that the others know, or empty while it is blank.
    pub fn me(&self) -> Member {
        let local = &self.inner.local;
        let members = self.membership();
        let node = members.get_node(&local.raft_id);
        let address = node.map_or_else(String::new, |node| node.address.clone());
        Member { name: local.name.clone(), raft_id: local.raft_id, address }
    }

    #[cfg(test)]
    pub(crate) fn progress(&self) -> watch::Receiver<Progress> {
        self.inner.local.state.progress()
    }

    #[cfg(test)]
    pub(crate) fn raft_metrics(&self) -> super::handle::MetricsWatch {
        self.inner.local.raft.metrics()
    }

    /// Proposes one command and waits for its own result.
    ///
    /// # Errors
    /// `unavailable`: this server does not lead, nothing was proposed; `overloaded`: too much waits already;
    /// `no_space`: the disk here is full, and no other member can lead; `timeout`: the deadline passed while it still waited, nothing was proposed;
    /// `unknown_outcome`: it was proposed and not answered in time; anything else is the command's own error, or what
    /// validation found.
    pub async fn propose(
        &self,
        command: v1::Command,
        deadline: Instant,
    ) -> Result<v1::CommandResult, DfsError> {
        self.admit(&command)?;
        self.tick_before(&command)?;
        let answer = self.inner.proposer.propose(command, deadline).await;
        self.confirm(answer, deadline).await
    }

    /// Refuses a command that this member cannot propose now.
    pub(super) fn admit(&self, command: &v1::Command) -> Result<(), DfsError> {
        self.inner.local.state.machine().validate(command)?;
        self.ensure_not_read_only()?;
        if self.inner.local.raft.metrics().borrow().state != ServerState::Leader {
            return Err(not_leader());
        }
        if !self.inner.local.greeter.rollback_guard.is_clear() {
            return Err(not_leader());
        }
        if is_write(command) {
            self.ensure_no_rollback()?;
        }
        self.inner.local.state.permit(command)?;
        if self.is_damaged() {
            // If the command needs what cannot be read, the state of this member would stand still there.
            self.inner.local.state.try_out(command)?;
        }
        if self.inner.local.space.is_full() {
            return Err(match self.inner.irreplaceable.is_set() {
                true => DfsError::new(
                    ErrorCode::NoSpace,
                    "the leader's disk is full: nothing is written until it has room",
                ),
                false => DfsError::new(
                    ErrorCode::Unavailable,
                    "the leader's disk is full, and another member takes over the lead",
                ),
            });
        }
        Ok(())
    }

    /// What the caller may be told of a command's result.
    pub(super) async fn confirm(
        &self,
        answer: Result<v1::CommandResult, DfsError>,
        deadline: Instant,
    ) -> Result<v1::CommandResult, DfsError> {
        if answer.is_ok() && self.inner.local.log_is_copied.load(std::sync::atomic::Ordering::SeqCst) {
            // The new group may have read the log before this command got into it.
            let why = "a recovery began while the write was under way: check whether it took effect";
            return Err(DfsError::new(ErrorCode::UnknownOutcome, why));
        }
        if answer.is_ok() && !self.inner.local.greeter.rollback_guard.may_acknowledge() {
            // It may have found no write in its log before this one got there, and then gives its data up.
            let why = "this member found that the cluster goes on without it while the write was under way: check whether it took effect";
            return Err(DfsError::new(ErrorCode::UnknownOutcome, why));
        }
        if answer.as_ref().is_err_and(|error| error.code == ErrorCode::Inconsistent) {
            let local = &self.inner.local;
            agreement::confirm(&local.raft, &local.greeter, &local.state, deadline).await?;
        }
        answer
    }

    /// The state after everything acknowledged before this call.
    ///
    /// # Errors
    /// `unavailable` when this server does not lead or no majority answers by `deadline`.
    pub async fn read(&self, deadline: Instant) -> Result<StateView, DfsError> {
        if self.is_read_only() {
            return self.local_view();
        }
        if self.inner.local.leaving.is_silent() {
            return Err(not_leader());
        }
        self.inner.reader.read(deadline).await.map(|view| self.at_present(view))
    }

    /// What this server has applied. It may be older than what the others have.
    ///
    /// # Errors
    /// `io` if the database fails; `unavailable` if the state stands still because of damage. Otherwise a key that was revoked
    /// since would be good here as long as that lasts.
    pub fn local_view(&self) -> Result<StateView, DfsError> {
        let state = &self.inner.local.state;
        if state.stands_still() {
            let why = "the database of this server is damaged and lacks the last changes: ask another server";
            return Err(DfsError::new(ErrorCode::Unavailable, why));
        }
        let view = state.view().map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?;
        Ok(self.at_present(view))
    }

    /// The state of this server, as soon as it has applied what stands at this position.
    ///
    /// # Errors
    /// `unavailable` if it has not by `deadline`.
    pub async fn applied(&self, position: Position, deadline: Instant) -> Result<StateView, DfsError> {
        let behind = || DfsError::new(ErrorCode::Unavailable, "this server is behind the others");
        let mut progress = self.inner.local.state.progress();
        loop {
            let goes_on = progress.borrow_and_update().goes_on();
            match self.local_view()? {
                view if view.position() >= position => return Ok(view),
                _ if !goes_on => return Err(behind()),
                _ => {}
            }
            match tokio::time::timeout_at(deadline, progress.changed()).await {
                Ok(Ok(())) => {}
                _ => return Err(behind()),
            }
        }
    }

    /// Whether a follower may serve reads from its state: it is not damaged, and no other member disputes its hash or history.
    pub fn state_is_sound(&self) -> bool {
        !self.is_damaged()
            && self.inner.local.hash_status.ensure_undisputed().is_ok()
            && self.forked().is_empty()
    }

    /// The leader this server knows of.
    pub fn leader(&self) -> Option<Member> {
        let metrics = self.inner.local.raft.metrics();
        let metrics = metrics.borrow();
        let raft_id = metrics.current_leader?;
        let node = metrics.membership_config.membership().get_node(&raft_id)?;
        Some(Member { name: node.name.clone(), raft_id, address: node.address.clone() })
    }

    /// The member with this name, voter or learner.
    pub fn member(&self, name: &str) -> Option<Member> {
        let members = self.membership();
        let (raft_id, node) = members.nodes().find(|(_, node)| node.name == name)?;
        Some(Member { name: node.name.clone(), raft_id: *raft_id, address: node.address.clone() })
    }

    /// Whether a working leader is known. It was heard a short time ago or, if this server leads, a majority answered
    /// it a short time ago.
    pub fn leader_is_well(&self) -> bool {
        let local = &self.inner.local;
        self.is_read_only()
            || elections::leader_is_well(&local.raft.metrics().borrow(), &local.heard, local.election_min)
    }

    /// Whether a write of this member has waited for its disk for seconds.
    pub fn is_stalled(&self) -> bool {
        self.inner.local.space.is_stalled()
    }

    /// # Errors
    /// `unavailable` if the disk hangs and no leader is known. Raft cannot follow a new leader without writing its vote, so waiting
    /// here is in vain, and a member that led still believes that it does.
    pub fn ensure_not_hung(&self) -> Result<(), DfsError> {
        if !self.is_stalled() || self.leader_is_well() {
            return Ok(());
        }
        let why = format!("the disk of metadata server {} hangs: ask another server", self.inner.local.name);
        Err(DfsError::new(ErrorCode::Unavailable, why))
    }

    /// Whether this member leads, or has applied what the leader had committed a few seconds ago, and is not stalled. To be
    /// polled.
    pub fn is_caught_up(&self) -> bool {
        let (local, now) = (&self.inner.local, Instant::now());
        if self.is_read_only() || (self.inner.leadership.borrow().leading && self.leader_is_well()) {
            local.catch_up.leads(now);
        }
        let applied = local.state.progress().borrow().applied;
        local.catch_up.is_caught_up(applied, now) && !self.is_stalled()
    }

    /// Returns as soon as this server knows that the member does not lead any more.
    pub async fn replaced(&self, leader: &Member) {
        let mut metrics = self.inner.local.raft.metrics();
        // An error means that Raft has stopped. Then nothing more will be known.
        let _ = metrics.wait_for(|now| now.current_leader != Some(leader.raft_id)).await;
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Whether a server of this name is a member, or becomes one now.
    pub fn has_member(&self, name: &str) -> bool {
        self.membership().nodes().any(|(_, node)| node.name == name)
    }

    /// Of voters and learners, as far as this server knows. It asks none of them.
    pub fn member_names(&self) -> BTreeSet<String> {
        self.membership().nodes().map(|(_, node)| node.name.clone()).collect()
    }

    /// host:port of all members, as far as this server knows.
    pub fn addresses(&self) -> Vec<String> {
        self.membership().nodes().map(|(_, node)| node.address.clone()).collect()
    }

    /// The leader of an older cluster to which this server belonged, if that goes on beside the one of this server.
    pub fn older_leader(&self) -> Option<NodeId> {
        let local = &self.inner.local;
        let call = local.greeter.older_cluster.last_call()?;
        call.is_from_older(local.state.founding().as_ref()).then_some(call.leader)
    }

    /// The command that makes this server a member, if it is blank and that is what it waits for.
    pub fn awaited_command(&self) -> Option<String> {
        self.inner.membership.awaited_command()
    }

    /// The command that makes this server a member again, if it has the data of one and was taken out.
    pub fn way_back(&self) -> Option<String> {
        self.inner.membership.way_back()
    }

    /// The median of the members' wall clocks, if a majority has said its time.
    pub fn median_unix_ms(&self) -> Option<u64> {
        self.inner.local.greeter.clocks.median()
    }

    /// A voter that said within the last half minute that its disk is down to its reserve. Only useful while this
    /// server leads.
    pub fn short_of_room(&self) -> Option<(String, v1::DiskRoom)> {
        let local = &self.inner.local;
        // Commands that wait were admitted already. Each is written to the log and to the state.
        let admitted = 2 * self.inner.proposer.waiting_bytes();
        match local.space.room().map(|room| v1::DiskRoom { free: room.free.saturating_sub(admitted), ..room })
        {
            Some(room) if is_short(&room) => Some((local.name.clone(), room)),
            _ => self.inner.rooms.short(Instant::now()),
        }
    }

    /// A client of another member's `Raft` service (Forward) over the channel all calls share.
    pub fn client(&self, member: &Member) -> Result<v1::raft_client::RaftClient<Channel>, DfsError> {
        self.inner.peers.client(&member.name, &member.address)
    }

    /// Whether a member catches up, so that the key of a bucket that is deleted now is erased later than usual.
    pub fn postpones_erasure(&self) -> bool {
        self.inner.local.state.erase_ceiling().is_some()
    }

    /// Makes a snapshot now and lets the log before it be purged. Returns before it is done.
    pub async fn trigger_snapshot(&self) -> Result<(), DfsError> {
        let triggered = self.inner.local.raft.trigger().snapshot().await;
        triggered.map_err(|error| DfsError::new(ErrorCode::Unavailable, error.to_string()))
    }

    pub fn metrics_snapshot(&self) -> RaftMetricsSnapshot {
        let metrics = self.metrics();
        let index = |id: Option<super::types::LogId>| id.map_or(0, |id| id.index);
        let arriving = self.inner.local.state.arriving.progress().unwrap_or_default();
        RaftMetricsSnapshot {
            raft_id: metrics.id,
            term: metrics.current_term,
            leading: self.inner.leadership.borrow().leading,
            leader_raft_id: metrics.current_leader,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            // After damage this is less than Raft believes.
            applied_index: index(self.inner.local.state.progress().borrow().applied),
            snapshot_index: index(metrics.snapshot),
            snapshot_pending_bytes: arriving.total_bytes.saturating_sub(arriving.received_bytes),
            purged_index: index(metrics.purged),
            voters: metrics.membership_config.membership().voter_ids().count() as u64,
            millis_since_quorum: millis_since_quorum(&metrics),
            waiting_commands: self.inner.proposer.waiting(),
            running: metrics.running_state.is_ok(),
        }
    }

    /// By the name of each other member, voters and learners: entries of this leader's log that it has not
    /// confirmed. Empty where this member does not lead.
    pub fn replication_lag(&self) -> BTreeMap<String, u64> {
        let metrics = self.metrics();
        let Some(confirmed) = metrics.replication.filter(|_| self.inner.leadership.borrow().leading) else {
            return BTreeMap::new();
        };
        let entries = |last: Option<u64>| last.map_or(0, |index| index + 1);
        let all = entries(metrics.last_log_index);
        let members = metrics.membership_config.membership().nodes();
        let others = members.filter(|(raft_id, _)| **raft_id != metrics.id);
        let lag = others.filter_map(|(raft_id, node)| {
            let confirmed = confirmed.get(raft_id)?.map(|id| id.index);
            Some((node.name.clone(), all.saturating_sub(entries(confirmed))))
        });
        lag.collect()
    }

    /// The counters of both databases together.
    pub fn database_counters(&self) -> DatabaseCounters {
        self.inner.local.state.database_counters()
    }
}
