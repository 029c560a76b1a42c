//! Registers this node with the metadata service, and sends it heartbeats. The answers bring what the node has to know
//! about the cluster: its keys, cluster time and the epoch floor.
//!
//! Any metadata server will do, because a follower passes the call on. If one fails, the next is tried. The metadata
//! servers and this node may start in any order.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chunk_format::grant::NodeKeys;
use dfs_proto::v1::{DiskState, EmptyDirectory, HeartbeatRequest, RegisterNodeRequest, RevokedCertificates};
use dfs_types::limits::{HEARTBEAT_DEADLINE_MS, NODE_HEARTBEAT_MS, NODE_SUSPECT_MS};
use dfs_types::{ClusterId, DfsError, ErrorCode, Fingerprint, Position, RealmId, Secret};
use server_kit::{Health, Next, Work, device, mounts};
use tokio::sync::watch;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use transport::Tls;

use super::Node;
use super::following::{Following, OUTLIVED};
use super::history_file::HistoryFile;
use super::identity::DataDir;
use super::metadata_servers::{self, MetadataServers};
use super::note_writer::NoteWriter;
use super::scrub_state::ScrubStatus;
use super::stall_monitor::StallMonitor;
use super::workers::NodeWorkers;
use super::{disk_state, revoked};
use crate::blocking::BlockingPool;
use crate::peers::{PeerNode, Peers, within};
use crate::probes::probe;
use crate::store::Usage;
use crate::telemetry;

/// If a busy disk takes longer than this to say its usage, the heartbeat has the last known one.
const USAGE_DEADLINE: Duration = Duration::from_millis(500);
/// Between heartbeats of a node whose store is still being opened. A small store opens at once, so the pause
/// doubles up to this.
const WHILE_OPENING: Duration = Duration::from_millis(100);
/// The health component that waits until the leader knows this node and the room it has.
pub const REGISTRATION: &str = "registration";
/// The health component of a store that was opened and then stopped taking changes.
const CHANGES: &str = "changes";
const NO_CHANGES: &str =
    "no changes until the disk takes writes again (it failed, is full or read-only): mend it, see the log";
/// Errors that are remembered, so that none is logged again and again.
const MAX_LOGGED: usize = 32;
/// Between two addresses tried in a row.
const NEXT_ADDRESS: Duration = Duration::from_millis(100);

pub struct Membership {
    pub node: Arc<Node>,
    pub tls: Tls,
    pub peers: Peers,
    pub pool: BlockingPool,
    pub health: Health,
    pub scrub: ScrubStatus,
    pub history_file: HistoryFile,
    /// The notes that are being written into the data directory.
    pub note_writes: TaskTracker,
    pub workers: NodeWorkers,
    pub data_dir: Arc<Mutex<DataDir>>,
    /// Whether the data directory is formatted.
    pub formatted: watch::Sender<bool>,
    /// Whether to format an empty data directory. None: unless a recovery is open or `fstab` shows a missing mount.
    pub format_empty: Option<bool>,
    pub fstab: PathBuf,
    pub has_own_capacity: bool,
    pub metadata: MetadataServers,
    /// host:port under which others reach this node.
    pub advertise: String,
    pub domain: String,
    pub zone: String,
}

/// The loop's state: one owner, the worker that runs it.
pub struct Heartbeats {
    membership: Membership,
    failures_in_a_row: usize,
    /// The capacity in the last registration, 0 if it was not known then. None if the node is not registered.
    registered: Option<u64>,
    /// Of the revoked certificates that this node knows.
    revoked_position: u64,
    /// The cluster and its founding, as the data directory has them or is about to. A note that hangs holds that directory's lock.
    joined: Option<ClusterId>,
    founding: Option<RealmId>,
    /// What the last heartbeats said about the founding of the cluster.
    heard_founding: Option<RealmId>,
    following: Following,
    notes: NoteWriter,
    backing: Option<device::Backing>,
    usage: Usage,
    disk_state: DiskState,
    stall_monitor: StallMonitor,
    interval: Duration,
    opening_pause: Duration,
    /// What was logged since the cluster last took a call. It is not logged every second.
    logged: BTreeSet<String>,
    /// The last probe that the leader has asked for.
    probing: Option<AbortOnDropHandle<()>>,
}

impl Heartbeats {
    pub fn new(membership: Membership) -> Self {
        let dir = membership.data_dir.lock().expect("no panic while the identity is held");
        let (path, joined, founding) = (dir.path().to_owned(), dir.identity().cluster, dir.founding());
        drop(dir);
        Self {
            notes: NoteWriter::new(
                membership.data_dir.clone(),
                membership.pool.clone(),
                membership.note_writes.clone(),
            ),
            following: Following::new(membership.node.clone(), membership.history_file.clone()),
            stall_monitor: StallMonitor::new(membership.node.stalls.clone(), &path),
            membership,
            failures_in_a_row: 0,
            registered: None,
            revoked_position: 0,
            backing: None,
            joined,
            founding,
            heard_founding: None,
            usage: Usage::default(),
            disk_state: DiskState::Unspecified,
            interval: Duration::from_millis(NODE_HEARTBEAT_MS),
            opening_pause: WHILE_OPENING / 32,
            logged: BTreeSet::new(),
            probing: None,
        }
    }

    /// Sends a registration if one is due, else a heartbeat. Gives the pause before the next.
    async fn beat(&mut self) -> Duration {
        telemetry::scrub_age(self.membership.scrub.age());
        self.look_at_usage().await;
        let address = self.membership.metadata.asked().to_owned();
        // A node that registered while its store was being opened did not know its capacity yet. A new leader relies on
        // the registered capacity until it hears the node itself, so the node registers again.
        let known = self.registered.filter(|capacity| *capacity > 0 || self.usage.capacity == 0);
        let formatted = *self.membership.formatted.borrow();
        let result = match known {
            _ if !formatted => self.format(&address).await,
            Some(_) => self.heartbeat(&address).await,
            None => self.register(&address).await,
        };
        if let Err(error) = &result {
            self.following.call_failed(error.reason() == OUTLIVED, self.membership.metadata.count());
        }
        match result {
            Ok(wait) => {
                self.failures_in_a_row = 0;
                self.logged.clear();
                wait
            }
            Err(error) if matches!(error.code, ErrorCode::NodeConflict | ErrorCode::Unauthenticated) => {
                self.refused(&address, error)
            }
            Err(error) => self.failed(&address, error),
        }
    }

    /// The cluster answered that it does not accept this node as it is. An operator can change that at any time. The next
    /// address is tried all the same: this one may be that of another cluster, or of a metadata server that was taken out
    /// of the cluster and does not hear what changes.
    fn refused(&mut self, address: &str, error: DfsError) -> Duration {
        telemetry::heartbeat_failed();
        telemetry::redundancy_unknown();
        self.membership.health.not_ready_because(REGISTRATION, &error.reason(), error.message.clone());
        self.failures_in_a_row = 0;
        self.membership.metadata.turn();
        if self.is_new(&error.message) {
            tracing::error!(address, error = %error.message, "the cluster does not accept this node");
        }
        self.interval
    }

    /// No server answered at this address: the next one is tried. A connection that took the call is not used again.
    fn failed(&mut self, address: &str, error: DfsError) -> Duration {
        telemetry::heartbeat_failed();
        if error.code == ErrorCode::Timeout {
            self.membership.peers.discard_cluster(address);
        }
        let text = format!("{}: {}", error.code, error.message);
        if self.is_new(&text) {
            tracing::warn!(address, code = %error.code, error = %error.message, "no metadata server took the call");
        }
        self.failures_in_a_row += 1;
        self.membership.metadata.turn();
        let round = self.failures_in_a_row.is_multiple_of(self.membership.metadata.count());
        if round {
            telemetry::redundancy_unknown();
        }
        if round { self.interval } else { NEXT_ADDRESS }
    }

    /// Whether this was not logged yet. It is noted as logged.
    fn is_new(&mut self, text: &str) -> bool {
        if self.logged.len() >= MAX_LOGGED {
            self.logged.clear();
        }
        self.logged.insert(text.to_owned())
    }

    /// Asks the cluster whether a node with an empty data directory is new, and formats the directory if it is.
    async fn format(&mut self, address: &str) -> Result<Duration, DfsError> {
        let Membership { node, peers, data_dir, advertise, domain, format_empty, fstab, .. } =
            &self.membership;
        let empty = match *format_empty {
            Some(format) => EmptyDirectory { format, ..Default::default() },
            None => {
                let path = data_dir.lock().expect("no panic while the identity is held").path().to_owned();
                let fstab = fstab.clone();
                let unmounted =
                    self.membership.pool.run(move || mounts::unmounted_above(&path, &fstab)).await?;
                let unmounted = unmounted.map(|path| path.display().to_string()).unwrap_or_default();
                EmptyDirectory { format: false, by_default: true, unmounted }
            }
        };
        let request = RegisterNodeRequest {
            node_id: node.id.to_string(),
            address: advertise.clone(),
            domain: domain.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            empty_directory: Some(empty),
            ..Default::default()
        };
        let mut client = peers.cluster(address)?;
        let answer = peers.answer(address, client.register_node(request));
        within(deadline(), "the question whether this node is new", answer).await?;
        let dir = data_dir.clone();
        let format = move || dir.lock().expect("no panic while the identity is held").format();
        self.membership.pool.run(format).await?;
        tracing::info!(incarnation = %self.membership.node.incarnation, "formatted the empty data directory");
        self.membership.formatted.send_replace(true);
        Ok(Duration::ZERO)
    }

    async fn register(&mut self, address: &str) -> Result<Duration, DfsError> {
        let Membership { node, peers, data_dir, advertise, domain, .. } = &self.membership;
        // Once, because the pool's threads may all wait for a sick disk when a new leader wants a registration.
        if self.backing.is_none() {
            let path = data_dir.lock().expect("no panic while the identity is held").path().to_owned();
            self.backing =
                Some(self.membership.pool.run(move || Ok::<_, DfsError>(device::backing_of(&path))).await?);
        }
        let backing = self.backing.clone().unwrap_or_default();
        let capacity = self.usage.capacity;
        let request = RegisterNodeRequest {
            node_id: node.id.to_string(),
            incarnation: node.incarnation.to_vec().into(),
            address: advertise.clone(),
            domain: domain.clone(),
            zone: self.membership.zone.clone(),
            machine: server_kit::machine::name().unwrap_or_default(),
            device: backing.device,
            file_system: if self.membership.has_own_capacity { String::new() } else { backing.file_system },
            capacity,
            used: self.usage.used,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_id: self.joined.map(ClusterId::to_vec).unwrap_or_default().into(),
            founding_id: self.founding.map(RealmId::to_vec).unwrap_or_default().into(),
            empty_directory: None,
            seen_position: self.following.highest_position().0,
            histories: self.founding.map(|_| self.following.histories()).unwrap_or_default(),
            seeks_history: self.following.seeks(self.membership.metadata.count()),
            seen_term: node.term(),
        };
        let mut client = peers.cluster(address)?;
        let asked_at = node.asking();
        let answer = peers.answer(address, client.register_node(request));
        let answer = within(deadline(), "the registration", answer).await?;

        let cluster = ClusterId::from_slice(&answer.cluster_id)?;
        if cluster != node.cluster {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!(
                    "the metadata servers belong to cluster {cluster}, and this server's certificate to {}",
                    node.cluster
                ),
            ));
        }
        let secret = Secret::from_slice(&answer.node_secret).ok_or_else(|| {
            DfsError::new(ErrorCode::Internal, "the registration came without a node secret of 32 bytes")
        })?;
        // A metadata server of an older release does not say it.
        let founding = RealmId::from_slice(&answer.founding_id).ok();
        // A new node takes no chunk before its disk has answered, however long that takes.
        if self.joined != Some(cluster) {
            let dir = data_dir.clone();
            let join = move || {
                let mut dir = dir.lock().expect("no panic while the identity is held");
                dir.join(cluster)?;
                // If this fails, it is tried again below, and logged.
                _ = founding.map(|founding| dir.note_founding(founding));
                Ok::<(), DfsError>(())
            };
            self.membership.pool.run(join).await?;
            self.joined = Some(cluster);
        } else {
            // This keeps the identity and its spare copy whole.
            self.notes.write("the identity was not checked", move |dir| dir.join(cluster)).await;
        }
        if let Some(founding) = founding {
            self.note_founding(founding).await;
        }
        let must_repeat =
            self.following.registered(answer.history, &answer.lost, self.founding.is_some()).await;
        self.learn_revoked(answer.revoked).await?;

        let node = &self.membership.node;
        node.learn(asked_at, answer.cluster_time_ms, answer.epoch_floor, Position(answer.position));
        node.registered(NodeKeys::derive(&secret));
        self.registered = (!must_repeat).then_some(capacity);
        tracing::info!(address, incarnation = %node.incarnation, "registered");
        // The leader does not know the room on our disk before the first heartbeat.
        Ok(Duration::ZERO)
    }

    async fn heartbeat(&mut self, address: &str) -> Result<Duration, DfsError> {
        let Membership { node, peers, advertise, .. } = &self.membership;
        let (faults, refusals) = (node.faults.next(), node.refusals.next());
        let rebuilding = node.opened_store().is_none();
        let request = HeartbeatRequest {
            node_id: node.id.to_string(),
            incarnation: node.incarnation.to_vec().into(),
            capacity: self.usage.capacity,
            used: self.usage.used,
            chunks: self.usage.chunks,
            free: if node.is_draining() || rebuilding { 0 } else { self.usage.free },
            reclaimable: self.usage.reclaimable,
            disk_state: self.disk_state.into(),
            index_rebuilding: rebuilding,
            faults: faults.clone(),
            streams: node.take_user_streams(),
            scrub: Some(self.membership.scrub.state().progress()),
            revoked_position: self.revoked_position,
            refusals: refusals.clone(),
            transfers: peers.transfers().take(),
            answers_probes: true,
            write_stalled_ms: self.stall_monitor.poll(),
            traffic: Some(telemetry::TRAFFIC.totals()),
            program_replaced: server_kit::program_file::is_replaced(),
            zone: self.membership.zone.clone(),
            address: advertise.clone(),
        };
        let mut client = peers.cluster(address)?;
        let asked_at = node.asking();
        let answer = peers.answer(address, client.heartbeat(request));
        let answer = within(deadline(), "the heartbeat", answer).await?;
        self.following.hear_time(answer.history.as_ref(), answer.cluster_time_ms);
        if answer.register_again || !self.following.heard(answer.history, Position(answer.position)) {
            tracing::info!(address, "the leader asks for a new registration");
            self.registered = None;
            return Ok(Duration::ZERO);
        }
        node.learn(asked_at, answer.cluster_time_ms, answer.epoch_floor, Position(answer.position));
        node.faults.reported(&faults);
        node.refusals.reported(&refusals);
        if let Some(peer) = answer.probe.as_ref().and_then(|peer| PeerNode::parse(Some(peer)).ok())
            && self.probing.as_ref().is_none_or(|last| last.is_finished())
        {
            self.probing = Some(AbortOnDropHandle::new(tokio::spawn(probe(peers.clone(), peer))));
        }
        self.membership.workers.follow(answer.paused_workers);
        self.learn_revoked(answer.revoked).await?;
        self.learn_members(answer.members).await;
        // Empty as long as there is no bucket.
        if let Ok(founding) = RealmId::from_slice(&answer.founding_id)
            && self.heard_founding.replace(founding) != Some(founding)
        {
            self.note_founding(founding).await;
        }
        // A cluster without a bucket may be made again, with positions of its own.
        if self.founding.is_some() {
            self.following.note(Position(answer.idle_since)).await;
        }
        if let Some(redundancy) = &answer.redundancy {
            telemetry::redundancy(redundancy);
        }
        // The node is ready when it can be given chunks: the leader knows the room on its opened store now.
        if rebuilding {
            self.opening_pause = WHILE_OPENING.min(self.opening_pause * 2);
            return Ok(self.opening_pause);
        }
        self.membership.health.ready(REGISTRATION);
        if answer.interval_ms > 0 {
            // Often enough that the node does not look suspect, and not in a busy loop.
            self.interval = Duration::from_millis(answer.interval_ms.clamp(10, NODE_SUSPECT_MS / 2));
        }
        Ok(self.interval)
    }

    /// Takes over which certificates are revoked, if the answer says it.
    async fn learn_revoked(&mut self, answer: Option<RevokedCertificates>) -> Result<(), DfsError> {
        let Some(answer) = answer else { return Ok(()) };
        let all = answer.fingerprints.iter().map(|fingerprint| Fingerprint::from_slice(fingerprint));
        let all = all.collect::<Result<BTreeSet<_>, _>>()?;
        self.membership.tls.revoke(all.clone());
        self.revoked_position = answer.position;
        self.notes
            .write("the revoked certificates were not noted", move |dir| revoked::note(dir, &all))
            .await;
        Ok(())
    }

    /// Takes over where the metadata servers are, if that has changed.
    async fn learn_members(&mut self, mut members: Vec<String>) {
        self.following.add_lost_addresses(&mut members);
        let Some(members) = self.membership.metadata.learn(members) else { return };
        tracing::info!(?members, "these are the metadata servers now");
        let note = move |dir: &mut DataDir| metadata_servers::note(dir, &members);
        self.notes.write("the addresses of the metadata servers were not noted", note).await;
    }

    /// Notes the founding of the cluster, if that is not noted yet. Without the note, the node would join a second cluster
    /// under the same id, and that would delete the chunks of the first one.
    async fn note_founding(&mut self, founding: RealmId) {
        let founding = *self.founding.get_or_insert(founding);
        let note = move |dir: &mut DataDir| dir.note_founding(founding);
        self.notes.write("the founding of the cluster was not noted", note).await;
    }

    async fn look_at_usage(&mut self) {
        // The stalled write may hold the store's lock, and each try would then take another thread from the reads.
        if self.membership.node.stalls.stalled_for().is_some() {
            return;
        }
        let Some(store) = self.membership.node.opened_store() else { return };
        let looking = self.membership.pool.run(move || store.usage());
        match tokio::time::timeout(USAGE_DEADLINE, looking).await {
            Ok(Ok(usage)) => {
                telemetry::usage(&usage);
                match usage.stopped {
                    // The store can still be read, and its keeper checks whether the disk is well again.
                    true => self.membership.health.not_ready(CHANGES, NO_CHANGES),
                    false => self.membership.health.ready(CHANGES),
                }
                let state = disk_state::disk_state(&usage, self.membership.node.write_probe());
                disk_state::log_change(self.disk_state, state, &usage);
                self.membership.health.detail("disk", disk_state::ready_detail(&usage, state));
                self.disk_state = state;
                self.usage = usage;
            }
            Ok(Err(error)) => tracing::warn!(error = %error.message, "the store does not say its usage"),
            Err(_) => tracing::debug!("the store is slow to say its usage"),
        }
    }
}

impl Work for Heartbeats {
    async fn step(&mut self) -> Result<Next, DfsError> {
        Ok(match self.beat().await {
            Duration::ZERO => Next::Now,
            wait => Next::After(wait),
        })
    }
}

fn deadline() -> Duration {
    Duration::from_millis(HEARTBEAT_DEADLINE_MS)
}
