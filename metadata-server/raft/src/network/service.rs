//! The gRPC service between members. Every call needs the certificate of a metadata server. A call that is meant for
//! another raft id is refused, because the data directory was formatted again since.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dfs_proto::status::to_status;
use dfs_proto::v1;
use dfs_proto::v1::raft_server::{Raft as RaftRpc, RaftServer};
use dfs_types::ClusterId;
use dfs_types::limits::MAX_GRPC_MESSAGE_BYTES;
use futures::StreamExt as _;
use openraft::errors::RaftError;
use openraft::raft::AppendError;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};
use transport::{Identity, Role, require_peer};

use super::append::{Append, TRANSFER_DEADLINE};
use super::client::AskVote;
use super::hello::Greeter;
use super::lane::{MAX_IN_FLIGHT, STREAM_AGE};
use super::state_files::{self, Received};
use crate::api::ForwardHandler;
use crate::kv::Compression;
use crate::lease::LeasePromises;
use crate::members::catch_up::CatchUp;
use crate::members::divergence::{self, HashStatus};
use crate::members::elections::{Heard, leader_is_well};
use crate::members::hand_off::{self, Leaving, Order};
use crate::members::membership::Membership;
use crate::members::older_cluster::Call;
use crate::members::rollback_guard::Acknowledged;
use crate::members::stuck;
use crate::recovery::fork_writes::writes_after;
use crate::recovery::rollback::Suspicion;
use crate::space::Space;
use crate::storage::log_store::LogStore;
use crate::storage::state_store::StateStore;
use crate::transfer::{fetch, source};
use crate::types::{
    AppendResponse, Frozen, Raft, Snapshot, SnapshotResponse, TypeConfig, Vote, decode, encode,
};

/// What the service needs of this member.
pub struct Local {
    pub name: String,
    pub cluster: ClusterId,
    pub raft_id: u64,
    /// host:port at which the others reach this member.
    pub advertise: String,
    pub data_dir: PathBuf,
    pub compression: Compression,
    /// A new group is being made out of this member's data ([`crate::recovery::lost_majority`]), so this raft
    /// id takes part in nothing any more.
    pub replaced: AtomicBool,
    /// A recovery was accepted, and copies the log into a new group. Later entries may be left behind.
    pub log_is_copied: AtomicBool,
    pub election_min: Duration,
    pub raft: Raft,
    pub log: LogStore,
    pub state: Arc<StateStore>,
    pub heard: Heard,
    pub catch_up: CatchUp,
    pub hash_status: HashStatus,
    pub greeter: Greeter,
    /// Why this member must end, once it knows.
    pub lost: watch::Sender<Option<String>>,
    /// One snapshot is received at a time.
    pub receiving: Semaphore,
    pub space: Arc<Space>,
    pub feature_level: u32,
    /// On whose order this member stands for election.
    pub order: Order,
    pub leaving: Leaving,
    pub promises: LeasePromises,
    pub membership: Arc<Membership>,
    pub suspicion: std::sync::Mutex<Suspicion>,
}

pub struct RaftService {
    local: Arc<Local>,
    forward: Arc<dyn ForwardHandler>,
}

impl RaftService {
    pub fn server(local: Arc<Local>, forward: Arc<dyn ForwardHandler>) -> RaftServer<Self> {
        RaftServer::new(Self { local, forward })
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES)
    }
}

fn member<T>(request: &Request<T>) -> Result<&Identity, Status> {
    require_peer(request.extensions(), Role::MetadataServer).map_err(|error| to_status(&error))
}

fn answer(raft_id: u64, payload: &impl Frozen) -> Response<v1::RaftMessage> {
    let target_raft_id = raft_id.to_be_bytes().to_vec().into();
    Response::new(v1::RaftMessage { target_raft_id, payload: encode(payload).into(), ..Default::default() })
}

fn stopped(error: RaftError<TypeConfig>) -> Status {
    Status::unavailable(error.to_string())
}

impl Local {
    fn take<T: Frozen>(&self, request: Request<v1::RaftMessage>) -> Result<T, Status> {
        member(&request)?;
        self.payload(request.get_ref())
    }

    fn payload<T: Frozen>(&self, message: &v1::RaftMessage) -> Result<T, Status> {
        self.is_meant(&message.target_raft_id)?;
        decode(&message.payload).map_err(|error| Status::invalid_argument(format!("payload: {error}")))
    }

    fn is_meant(&self, target: &[u8]) -> Result<(), Status> {
        if target != self.raft_id.to_be_bytes() {
            return Err(Status::failed_precondition(
                "this call is for another raft id: the data directory was formatted again since",
            ));
        }
        if self.replaced.load(Ordering::Acquire) {
            return Err(Status::failed_precondition("this member goes on in a new group"));
        }
        if !self.greeter.rollback_guard.is_clear() {
            return Err(Status::failed_precondition("this member lost entries, and takes no part any more"));
        }
        Ok(())
    }

    /// A leader that this member follows knows what this member acknowledged. If the log does not have it any more,
    /// this raft id must never vote again.
    fn check_acknowledged(&self, append: &Append) -> Result<(), Status> {
        let bounds = self.log.bounds();
        let followed = bounds.vote.is_none_or(|vote| vote.leader_id <= append.request.vote.leader_id);
        if !followed || append.acknowledged <= bounds.last {
            return Ok(());
        }
        let why = format!(
            "the log ends at {:?}, but {:?} was acknowledged to leader {}",
            bounds.last, append.acknowledged, append.request.vote
        );
        Err(Status::data_loss(self.greeter.rollback_guard.give_up_after_rollback(&why).message))
    }

    /// One AppendEntries of a member. Returns when its entries are synced.
    async fn append(
        self: Arc<Self>,
        message: Result<v1::RaftMessage, Status>,
    ) -> Result<v1::RaftMessage, Status> {
        let message = message?;
        let append: Append = self.payload(&message)?;
        if let Err(refusal) = self.greeter.admit_leader(message.lineage.as_ref(), &append.request) {
            let members = self.raft.metrics().borrow().membership_config.clone();
            if members.membership().voter_ids().eq([self.raft_id]) {
                self.greeter.note_own_rollback(message.lineage.as_ref(), append.acknowledged);
            }
            return Err(refusal);
        }
        self.check_acknowledged(&append)?;
        if self.space.is_full() && !append.request.entries.is_empty() {
            // The leader goes on with the others, and its heartbeats are still answered.
            return Err(Status::resource_exhausted("the disk of this member is full"));
        }
        let (leader, committed) = (append.request.vote, append.request.leader_commit);
        let is_heartbeat = append.request.entries.is_empty();
        let response = match self.raft.append_entries(append.request).await.map_err(stopped)? {
            Ok(_) => AppendResponse::Success,
            Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
        };
        let mut reply = answer(self.raft_id, &response).into_inner();
        reply.known_span = self.state.lineage.lock().known_span();
        if !matches!(response, AppendResponse::HigherVote(_)) {
            self.catch_up.heard(leader, committed, tokio::time::Instant::now());
            self.heard.now();
            if message.wants_lease {
                reply.lease_ms = self.promises.promise(&self.raft, leader).await;
            }
            if is_heartbeat {
                stuck::show_slow_disk(&self.log).await;
            }
        }
        Ok(reply)
    }

    fn admit_snapshot(&self, target: u64) -> Result<SemaphorePermit<'_>, Status> {
        self.is_meant(&target.to_be_bytes())?;
        if self.space.is_full() {
            return Err(Status::resource_exhausted("the disk of this member is full"));
        }
        self.receiving
            .try_acquire()
            .map_err(|_| Status::resource_exhausted("another snapshot is being received"))
    }

    async fn install(&self, received: Received) -> Result<SnapshotResponse, Status> {
        // A transfer can take hours.
        self.is_meant(&self.raft_id.to_be_bytes())?;
        let applied = self.state.progress().borrow().applied;
        if received.meta.last_log_id > applied
            && let (Some(new), Some(old)) = (received.meta.last_log_id, applied)
            && new.index <= old.index
        {
            // openraft would panic, so this is refused before it hears of it.
            return Err(Status::data_loss(format!("snapshot {new} contradicts applied entry {old}")));
        }
        if received.meta.last_log_id.is_some_and(|last| last.leader_id > received.vote.leader_id) {
            // A replaced leader had this member resume a transfer that a later one began. openraft would panic here too.
            return Err(Status::failed_precondition("the snapshot is of a later leader"));
        }
        let snapshot = Snapshot { meta: received.meta, snapshot: received.handle };
        let installed = self.raft.install_full_snapshot(received.vote, snapshot).await;
        let response = installed.map_err(|error| Status::unavailable(error.to_string()))?;
        self.heard.now();
        Ok(response)
    }

    /// What this member remembers of another one. For a member of a group from before a recovery it answers more than
    /// that member can have, so that it gives up its raft id; and true.
    fn remembered(&self, raft_id: u64) -> (Option<Acknowledged>, bool) {
        match self.state.fence() {
            Ok(fence) if fence.raft_ids.contains(&raft_id) => (
                Some(Acknowledged {
                    vote: fence
                        .since
                        .map(|since| Vote::new_committed(since.leader_id.term, since.leader_id.node_id)),
                    committed: fence.since,
                }),
                true,
            ),
            Ok(_) => (self.greeter.others.of(raft_id), false),
            Err(error) => {
                tracing::error!(%error, "cannot read which members belong to a group from before a recovery");
                (None, false)
            }
        }
    }

    fn is_blank(&self) -> bool {
        let bounds = self.log.bounds();
        bounds.last.is_none() && bounds.vote.is_none_or(|vote| vote.leader_id.term == 0)
    }
}

#[tonic::async_trait]
impl RaftRpc for RaftService {
    async fn append_entries(
        &self,
        request: Request<v1::RaftMessage>,
    ) -> Result<Response<v1::RaftMessage>, Status> {
        member(&request)?;
        Arc::clone(&self.local).append(Ok(request.into_inner())).await.map(Response::new)
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<v1::RaftMessage>>,
    ) -> Result<Response<BoxStream<v1::RaftMessage>>, Status> {
        member(&request)?;
        let local = Arc::clone(&self.local);
        // The caller ends it sooner. This bounds how long a certificate counts after it was checked.
        let requests = request.into_inner().take_until(tokio::time::sleep(STREAM_AGE + TRANSFER_DEADLINE));
        let responses =
            requests.map(move |message| Arc::clone(&local).append(message)).buffered(MAX_IN_FLIGHT);
        Ok(Response::new(Box::pin(responses)))
    }

    async fn vote(&self, request: Request<v1::RaftMessage>) -> Result<Response<v1::RaftMessage>, Status> {
        let candidate = member(&request)?.id.clone();
        let mut ask: AskVote = self.local.take(request)?;
        self.local.greeter.admit_candidate(candidate.as_str(), &ask.request)?;
        // The candidate may remember another history. The next Hello finds out, and acts on it.
        if let Some(remembered) = ask.remembered {
            self.local.greeter.rollback_guard.compare_with(&remembered).map_err(Status::data_loss)?;
        }
        let _no_promises = self.local.promises.suspend().await;
        let bounds = self.local.log.bounds();
        if hand_off::ends_lease(ask.handed_by, bounds.vote, bounds.last, &ask.request) {
            ask.request.leadership_transfer_from = ask.handed_by;
        }
        ask.request.last_log_id =
            self.local.greeter.rollback_guard.last_of_candidate(ask.request.last_log_id);
        let response = self.local.raft.vote(ask.request).await.map_err(stopped)?;
        Ok(answer(self.local.raft_id, &response))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotPart>>,
    ) -> Result<Response<v1::RaftMessage>, Status> {
        member(&request)?;
        let local = &self.local;
        let _one = local.admit_snapshot(local.raft_id)?;
        let (state, room) = (Arc::clone(&local.state), local.space.room());
        let received = state_files::receive(state, local.raft_id, room, request.into_inner()).await?;
        Ok(answer(local.raft_id, &local.install(received).await?))
    }

    async fn fetch_snapshot(
        &self,
        request: Request<v1::FetchSnapshotRequest>,
    ) -> Result<Response<v1::FetchSnapshotResponse>, Status> {
        member(&request)?;
        let request = request.into_inner();
        let _one = self.local.admit_snapshot(request.target_raft_id)?;
        let vote: Vote =
            decode(&request.vote).map_err(|error| Status::invalid_argument(format!("vote: {error}")))?;
        let Some((meta, handle)) = fetch::fetch(&self.local, request).await? else {
            return Ok(Response::new(v1::FetchSnapshotResponse { installed: false }));
        };
        if self.local.install(Received { vote, meta, handle }).await?.vote != vote {
            return Err(Status::failed_precondition("this member follows a later leader"));
        }
        let state = Arc::clone(&self.local.state);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || state.clear_staging(u64::MAX)).await {
            tracing::warn!(%error, "cannot remove the staged files of a snapshot");
        }
        Ok(Response::new(v1::FetchSnapshotResponse { installed: true }))
    }

    async fn list_snapshot(
        &self,
        request: Request<v1::ListSnapshotRequest>,
    ) -> Result<Response<v1::ListSnapshotResponse>, Status> {
        member(&request)?;
        let request = request.into_inner();
        self.local.is_meant(&request.export.unwrap_or_default().source_raft_id.to_be_bytes())?;
        self.local.hash_status.ensure_undisputed().map_err(Status::not_found)?;
        source::list(&self.local.state.exports, request).await.map(Response::new)
    }

    async fn read_snapshot(
        &self,
        request: Request<v1::ReadSnapshotRequest>,
    ) -> Result<Response<BoxStream<v1::ReadSnapshotResponse>>, Status> {
        member(&request)?;
        let request = request.into_inner();
        self.local.is_meant(&request.export.unwrap_or_default().source_raft_id.to_be_bytes())?;
        self.local.hash_status.ensure_undisputed().map_err(Status::not_found)?;
        source::read(&self.local.state.exports, request).await.map(Response::new)
    }

    async fn forward(
        &self,
        request: Request<v1::ForwardRequest>,
    ) -> Result<Response<v1::ForwardResponse>, Status> {
        let from = member(&request)?.id.clone();
        Ok(Response::new(self.forward.forward(&from, request.into_inner()).await))
    }

    async fn take_over(
        &self,
        request: Request<v1::RaftMessage>,
    ) -> Result<Response<v1::RaftMessage>, Status> {
        let of: Vote = self.local.take(request)?;
        let local = &self.local;
        let cannot_write = local.space.is_full() || local.space.is_stalled();
        if cannot_write || local.leaving.is_set() || local.greeter.damaged.borrow().is_some() {
            return Err(Status::failed_precondition("this member cannot lead now"));
        }
        let _no_promises = local.promises.suspend().await;
        let followed = local.log.bounds().vote;
        hand_off::take(&local.raft, &local.order, followed, of).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::RaftMessage::default()))
    }

    async fn state_hash(
        &self,
        request: Request<v1::StateHashRequest>,
    ) -> Result<Response<v1::StateHashResponse>, Status> {
        member(&request)?;
        let (local, request) = (&self.local, request.into_inner());
        local.is_meant(&request.target_raft_id)?;
        Ok(Response::new(divergence::respond(&local.state, &local.greeter, request.index).await))
    }

    async fn hello(&self, request: Request<v1::HelloRequest>) -> Result<Response<v1::HelloResponse>, Status> {
        let name = member(&request)?.id.clone();
        let peer = request.extensions().get::<transport::PeerAddress>().copied();
        let request = request.into_inner();
        let caller = request.raft_id;
        let local = &self.local;
        let guard = &local.greeter.rollback_guard;
        let writes = match request.writes_after {
            Some(index) => Some(writes_after(guard, index).await),
            None => None,
        };
        let lineage = local.state.lineage.lock().message(request.known_span);
        let changed_index = guard.progress.borrow().changed.map_or(0, |id| id.index);
        let (remembered, fences_caller) = local.remembered(caller);
        let metrics = local.raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        let leader_is_well = leader_is_well(&metrics, &local.heard, local.election_min);
        let node = metrics.current_leader.and_then(|id| membership.get_node(&id));
        let members_are_known = membership.nodes().next().is_some();
        let caller_is_no_member = members_are_known && membership.get_node(&caller).is_none();
        let is_itself = membership.get_node(&caller).is_some_and(|node| node.name == name.as_str());
        if is_itself && let Some((node, peer)) = membership.get_node(&caller).zip(peer) {
            local.greeter.peers.note_caller(&node.address, peer);
        }
        if let Some(revocations) = request.revocations.filter(|_| is_itself) {
            local.greeter.store_revocations(revocations).await.map_err(|error| to_status(&error))?;
        }
        let held = &local.state.revocations;
        let revocations = (request.revocations_digest != held.digest()).then(|| (*held.list()).clone());
        if request.damaged && is_itself {
            let members = Arc::clone(&local.membership);
            tokio::spawn(async move { members.remove_damaged_voter(caller).await });
        }
        if request.founding.is_some() && local.is_blank() {
            // A member of a cluster calls. A server that has data keeps it, whatever others say about their clusters.
            if !local.greeter.left_out.is_set() {
                tracing::info!(caller = %name, "a member of a cluster calls this server, so it forms no new one");
            }
            local.greeter.left_out.called();
        }
        // A server that was a member here cannot claim this one: this history has gone on without it.
        let is_unknown =
            || local.state.former_members().is_ok_and(|former| !former.contains_key(name.as_str()));
        let is_claimed = request.is_rival
            && caller_is_no_member
            && !fences_caller
            && membership.nodes().all(|(_, node)| node.name != name.as_str())
            && is_unknown()
            && !guard.evidence.unknown_members.is_given_up(name.as_str());
        if is_claimed {
            local.greeter.rivals.called_by(name.as_str());
        }
        let founding = local.state.founding();
        let from_outside = request.leads && caller_is_no_member;
        if let Some(founded) = request.founding.filter(|_| from_outside) {
            let call = Call { leader: name, founding: founded };
            if call.is_from_older(founding.as_ref()) {
                local.greeter.older_cluster.called(call);
            }
        }
        let leader = match leader_is_well {
            // There is a leader, although this member does not know its address.
            true => node.map_or_else(|| "?".to_owned(), |node| node.address.clone()),
            false => String::new(),
        };
        let last = guard.last_that_counts();
        Ok(Response::new(v1::HelloResponse {
            name: local.name.clone(),
            raft_id: local.raft_id,
            cluster_id: if local.is_blank() { Default::default() } else { local.cluster.to_vec().into() },
            leader,
            last_log_index: last.map_or(0, |last| last.index),
            last_log_term: last.map_or(0, |last| last.leader_id.term),
            mark: local.greeter.rollback_guard.acknowledged().to_bytes().into(),
            remembered: remembered.map_or_else(Vec::new, Acknowledged::to_bytes).into(),
            disk: local.space.room(),
            write_stalled_ms: local.space.stalls().stalled_ms(),
            device: local.space.device().to_owned(),
            feature_level: local.feature_level,
            caller_is_no_member,
            lineage: Some(lineage),
            went_back: is_claimed
                || guard.evidence.went_back().is_some()
                || (guard.was_rolled_back && local.is_blank()),
            fences_caller,
            knows_fork: !guard.evidence.forked().is_empty(),
            changed_index,
            revocations,
            writes,
            last_log_leader: last.map_or(0, |last| last.leader_id.node_id),
            inconsistencies: local.state.inconsistencies(),
            state_transfer: local.state.arriving.progress(),
            unix_ms: local.greeter.clocks.own(),
            keys: Some(local.greeter.keys.report()),
            founding,
            left_out: local.is_blank() && !local.greeter.left_out.may_form(),
            awaits_rebuild: local.greeter.awaits_rebuild,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            supervisor: server_kit::supervisor::name().to_owned(),
            program_replaced: server_kit::program_file::is_replaced(),
            machine: server_kit::machine::name().unwrap_or_default(),
            damaged: local.greeter.damaged.borrow().is_some(),
            erase_ceiling: local.state.erase_ceiling().map(|ceiling| ceiling.0),
        }))
    }
}
