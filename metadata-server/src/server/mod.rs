//! Wiring: from settings to a served port, and back down in order.
//!
//! A start has this order: keys and certificates, databases, the port, and then the cluster, which is formed or joined.
//! The port comes first because other members ask this server before there is a cluster. The server is ready once it
//! knows a leader and the cluster is made.
//!
//! An end has this order: the server is not ready any more; it hands the lead over while everything still answers; it
//! takes no new connections; calls have ten seconds to finish; the leader's workers stop; the databases close. If
//! [`StartAgain`] asked for the end, the program then starts another server on the same directory.

mod rejoin;
mod rollback;
mod router;
mod tasks;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{MAX_BODY_BYTES_IN_FLIGHT, MAX_WAITING_ANSWER_BYTES};
use dfs_types::{Clock, DfsError, Entropy, ErrorCode, OsEntropy, PrincipalId, SystemClock};
use metadata_core::query;
use replica_manager::{NodeControl, ReplicaManager, ScanMode, Seam};
use server_kit::metrics::MetricsUpkeep;
use server_kit::{Health, Shutdown, Workers};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use transport::{ChannelPool, Dialer, ListenLimits, Role, ServeOptions, Tls, TlsListener};

use self::router::{router, serve_metrics};
use self::tasks::{MasterKeyReload, leave, stopping, watch_consensus, watch_readiness};
use crate::audit::Audit;
use crate::audit::refusals::Refusal;
use crate::audit::webhook::{self, Webhook};
use crate::bootstrap;
use crate::config::Setup;
use crate::handlers::changes::{ChangeParts, waiting};
use crate::handlers::cluster::audit::AuditSync;
use crate::handlers::cluster::history::HistorySampler;
use crate::handlers::cluster::needed_keys;
use crate::handlers::nodes::node_control::RemoteNodes;
use crate::handlers::nodes::seam::RaftLog;
use crate::handlers::users::UserParts;
use crate::keyring::Keyring;
use crate::leader;
use crate::pipeline::{Operations, Parts, PipelineParts};
use crate::raft::{Consensus, RaftSettings};
use crate::space::{self, Space};
use crate::start_again::StartAgain;
use crate::workers::LocalWorkers;

/// The health component that waits for a leader and for the cluster to be made.
const CLUSTER: &str = "cluster";
/// How long this member's workers may finish their unit when the server stops.
const WORKERS_GRACE: Duration = Duration::from_secs(10);

/// The parts of a server that tests replace with their own.
pub struct Doors {
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// None: the real nodes are called.
    pub nodes: Option<Arc<dyn NodeControl>>,
    /// Room for requests that come in. A test that fills it needs less.
    pub body_bytes: usize,
    /// The same for answers that callers have not taken.
    pub answer_bytes: usize,
}

impl Default for Doors {
    fn default() -> Self {
        Self {
            clock: Arc::new(SystemClock::new()),
            entropy: Arc::new(OsEntropy),
            nodes: None,
            body_bytes: MAX_BODY_BYTES_IN_FLIGHT,
            answer_bytes: MAX_WAITING_ANSWER_BYTES,
        }
    }
}

/// A running metadata server. It stops when its shutdown is triggered.
pub struct Server {
    address: SocketAddr,
    operations: Operations,
    health: Health,
    /// The end as it was asked for from outside; `shutdown` follows once the lead was handed over.
    asked: Shutdown,
    shutdown: Shutdown,
    again: StartAgain,
    serving: JoinHandle<()>,
    leading: JoinHandle<()>,
    serving_metrics: Option<JoinHandle<()>>,
    tasks: JoinSet<Result<(), DfsError>>,
}

impl Server {
    /// Opens the data directory and serves. Does not wait for a leader.
    ///
    /// # Errors
    /// What keeps it from ever serving: certificate, data directory, port.
    pub async fn start(
        mut setup: Setup,
        tls: Tls,
        keyring: Keyring,
        doors: Doors,
        asked: Shutdown,
    ) -> Result<Self, DfsError> {
        let shutdown = Shutdown::manual();
        tls.must_be(Role::MetadataServer, setup.name.as_str())?;
        let metrics = server_kit::metrics::install(setup.name.as_str(), crate::telemetry::METRICS)
            .map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))?;
        crate::telemetry::begin(crate::pipeline::Method::ALL.iter().map(|method| method.as_str()));
        let cluster = tls.cluster();
        let pool = ChannelPool::new(Dialer::new(tls.clone()));
        let limits = ListenLimits {
            strangers_per_address: setup.strangers_per_address,
            answer_bytes: Some(doors.answer_bytes),
            ..ListenLimits::with_open_files(server_kit::open_files())
        };
        let listener = TlsListener::bind(&setup.listen, tls, limits).await?;
        let address = listener.local_addr();
        setup.use_port(address);
        let space = Arc::new(Space::of(&setup.data_dir, setup.space));
        let consensus = Consensus::start(raft_settings(&setup, cluster, &space, &keyring), pool.clone())
            .await
            .map_err(|error| DfsError::new(ErrorCode::FailedPrecondition, error.to_string()))?;
        let (audit, events) = start_audit(&setup, &consensus, &doors.clock, &space).await?;
        let counting = audit.clone();
        listener.on_refusal(move |from| counting.refused(Refusal::of_connection(from)));
        let nodes = doors
            .nodes
            .unwrap_or_else(|| Arc::new(RemoteNodes::new(pool.clone(), setup.ticket_gate.clone())));
        let replicas = ReplicaManager::new(
            replica_manager::Settings {
                cluster,
                timing: setup.timing.replicas,
                liveness: setup.liveness,
                heartbeat_ms: setup.node_heartbeat_ms,
            },
            Seam {
                log: Arc::new(RaftLog { consensus: consensus.clone(), clock: Arc::clone(&doors.clock) }),
                nodes,
                secrets: Arc::new(keyring.clone()),
                clock: Arc::clone(&doors.clock),
                entropy: Arc::clone(&doors.entropy),
                scans: ScanMode::BlockingPool,
            },
        );
        let operations = Operations::new(Parts {
            cluster,
            name: setup.name.to_string(),
            consensus: consensus.clone(),
            keyring,
            erase_delay_ms: setup.erase_delay_ms,
            registry: replicas.registry.clone(),
            replicas,
            workers: LocalWorkers::new(Workers::new(shutdown.token())),
            clock: doors.clock,
            entropy: doors.entropy,
            audit: audit.clone(),
            pipeline: PipelineParts::new(pool),
            users: UserParts::new(setup.oidc_providers.clone()),
            sharing: Default::default(),
            admin: Default::default(),
            envelopes: Default::default(),
            changes: ChangeParts::new(setup.notification_targets.clone(), shutdown.clone()),
        });
        operations.follow_revoked_certificates();
        let health = Health::new(
            Role::MetadataServer.as_str(),
            setup.name.to_string(),
            env!("CARGO_PKG_VERSION"),
            &[CLUSTER],
        );
        let rejoining = rejoin::begin(setup.rejoin, consensus.clone(), health.clone(), shutdown.clone());
        let mut serving_metrics = None;
        if let Some(listen) = &setup.metrics_listen {
            let task = serve_metrics(listen, operations.clone(), metrics.clone(), shutdown.clone()).await?;
            serving_metrics = Some(task);
        }
        let again = StartAgain::new(shutdown.clone());
        let router = router(&operations, &health, metrics, again.clone(), doors.body_bytes)?;
        let serving = tokio::spawn(transport::serve(
            listener,
            router,
            stopping(shutdown.clone(), health.clone()),
            ServeOptions { drain: server_kit::supervisor::drain(), ..ServeOptions::default() },
        ));
        let leading = tokio::spawn(leader::run(operations.clone(), setup.timing, shutdown.token()));
        let mut tasks = JoinSet::new();
        tasks.spawn(leave(asked.clone(), shutdown.clone(), consensus.clone(), health.clone()));
        tasks.spawn(watch_readiness(operations.clone(), health.clone(), shutdown.clone()));
        tasks.spawn(needed_keys::record(operations.clone(), setup.data_dir, shutdown.clone()));
        // Both change the members, so one follows the other.
        let watching = rollback::watch(operations.clone(), again.clone(), shutdown.clone());
        tasks.spawn(async move {
            rejoining.await?;
            watching.await
        });
        tasks.spawn(waiting::wake_waiters(operations.clone()));
        tasks.spawn(space::watch(space, shutdown.clone()));
        let workers = operations.parts.workers.member.clone();
        workers.start("audit-sync", AuditSync(operations.clone()));
        workers.start("history", HistorySampler(operations.clone()));
        workers.start("key-reload", MasterKeyReload(operations.clone()));
        workers.start("metrics", MetricsUpkeep);
        tasks.spawn(workers.supervise(WORKERS_GRACE));
        tell_about_events(&operations, setup.audit.webhook, events);
        tasks.spawn(watch_consensus(consensus.clone(), health.clone(), shutdown.clone()));
        tasks.spawn(bootstrap::run(
            operations.clone(),
            setup.initial_members,
            setup.admin_key_file,
            setup.timing.lifecycle_day_ms,
            shutdown.clone(),
        ));
        tracing::info!(%address, cluster = %cluster, "serving");
        Ok(Self {
            address,
            operations,
            health,
            asked,
            shutdown,
            again,
            serving,
            leading,
            serving_metrics,
            tasks,
        })
    }

    /// The address in use, with the port the system picked.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn operations(&self) -> &Operations {
        &self.operations
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// To be looked at once the server has finished.
    pub fn again(&self) -> StartAgain {
        self.again.clone()
    }

    /// Runs until the shutdown is triggered, or something fails that only a restart can help. [`Self::again`] says whether
    /// that may be at once.
    pub async fn finished(mut self) -> Result<(), DfsError> {
        let mut outcome = Ok(());
        while let Some(ended) = self.tasks.join_next().await {
            let ended =
                ended.unwrap_or_else(|error| Err(DfsError::new(ErrorCode::Internal, error.to_string())));
            if let Err(error) = ended {
                let consensus = &self.operations.parts.consensus;
                consensus.give_up_first().await;
                self.health.failed("stopped");
                // A member that gave its data up is blank when it starts again, and that can be at once.
                if consensus.has_given_up() {
                    self.again.now();
                }
                self.shutdown.trigger();
                if !self.again.is_wanted() {
                    self.asked.trigger();
                }
                outcome = outcome.and(Err(error));
            }
        }
        self.shutdown.wait().await;
        for task in [self.serving, self.leading] {
            if let Err(error) = task.await {
                tracing::error!(%error, "a task of the server failed");
            }
        }
        if let Some(task) = self.serving_metrics {
            // The port must be free for the next server. A request for metrics that is cut off here can be repeated.
            task.abort();
            drop(task.await);
        }
        self.operations.parts.audit.stop().await;
        let consensus = self.operations.parts.consensus.clone();
        drop(self.operations);
        consensus.close().await;
        outcome
    }
}

/// Opens this member's audit log, behind the end that the state knows. If that cannot be read, the log goes on behind its own
/// end, as on a member without data. The leader compares it with the noted end later (`handlers/cluster/audit.rs`).
async fn start_audit(
    setup: &Setup,
    consensus: &Consensus,
    clock: &Arc<dyn Clock>,
    space: &Arc<Space>,
) -> Result<(Audit, mpsc::Receiver<v1::AuditRecord>), DfsError> {
    let noted = consensus.own_state(|view| query::audit_end(view, setup.name.as_str()));
    let noted = noted.unwrap_or_else(|error| {
        tracing::warn!(%error, "the audit log goes on without a look at the end that the state knows");
        None
    });
    let (folder, settings) = (setup.data_dir.clone(), setup.audit.clone());
    let (clock, space) = (Arc::clone(clock), Arc::clone(space));
    let start = move || Audit::start(&folder, &settings, noted, clock, space);
    let started = tokio::task::spawn_blocking(start).await;
    let started = started.map_err(|panic| DfsError::new(ErrorCode::Internal, panic.to_string()))?;
    let started =
        started.map_err(|error| DfsError::new(ErrorCode::Io, format!("opening the audit log: {error}")))?;
    Ok((started.audit, started.events))
}

/// Calls the webhook until the audit log ends. The task does not hold the server: its operations are only asked for names.
fn tell_about_events(
    operations: &Operations,
    told: Option<Webhook>,
    events: mpsc::Receiver<v1::AuditRecord>,
) {
    let member = operations.parts.name.clone();
    let parts = Arc::downgrade(&operations.parts);
    let user_of = move |record: &v1::AuditRecord| {
        let find = || {
            let id = PrincipalId::from_slice(&record.principal_id).ok()?;
            parts.upgrade()?.consensus.own_state(|view| query::principal(view, id)).ok()?
        };
        find().map_or_else(String::new, |row| row.name)
    };
    drop(tokio::spawn(webhook::run(told, events, member, user_of)));
}

fn raft_settings(
    setup: &Setup,
    cluster: dfs_types::ClusterId,
    space: &Arc<Space>,
    keyring: &Keyring,
) -> RaftSettings {
    let mut settings = RaftSettings::new(setup.name.as_str(), &setup.advertise, cluster, &setup.data_dir);
    settings.heartbeat = setup.heartbeat;
    settings.election_min = setup.election_min;
    settings.election_max = setup.election_max;
    settings.read_lease = setup.read_lease;
    settings.avoid_leading = setup.avoid_leading;
    settings.compression = setup.compression;
    settings.block_cache_bytes = setup.block_cache_bytes;
    settings.log_retention_bytes = setup.log_retention_bytes;
    settings.space = Arc::clone(space);
    settings.key_reporter = Some(Arc::new(keyring.clone()));
    settings.erase_delay = Duration::from_millis(setup.erase_delay_ms);
    settings.founding_pause = setup.founding_pause;
    settings.snapshot_entries = setup.snapshot_entries.unwrap_or(settings.snapshot_entries);
    settings.keep_entries = setup.keep_entries.unwrap_or(settings.keep_entries);
    settings
}
