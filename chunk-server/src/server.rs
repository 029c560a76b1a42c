//! Starts all parts of a chunk server, and stops them in order.
//!
//! Start: the identity is read, the port is opened, and the store is opened in the background while the port already
//! answers `/health`. The server is ready once the index is open and a metadata server has registered the node. An
//! empty data directory stays empty until the cluster agrees that the node formats it.
//!
//! Stop: no new connection is taken, calls get ten seconds to finish, workers stop, and the store closes last.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_proto::v1::chunk_control_server::ChunkControlServer;
use dfs_types::limits::{MAX_GRPC_MESSAGE_BYTES, TLS_BATCH_BYTES};
use dfs_types::{Clock, DfsError, ErrorCode, Incarnation, NodeId, OsEntropy, SystemClock};
use server_kit::middleware::from_fn_with_state;
use server_kit::{GrpcHealth, GrpcMethods, Health, ServiceHealth, Shutdown, Workers};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;
use transport::{Dialer, ListenLimits, Role, ServeOptions, Tls, TlsListener};

use crate::blocking::BlockingPool;
use crate::control::ControlPlane;
use crate::data::DataPlane;
use crate::node::Node;
use crate::node::heartbeat::{Heartbeats, Membership, REGISTRATION};
use crate::node::history_file::HistoryFile;
use crate::node::identity::DataDir;
use crate::node::metadata_servers::MetadataServers;
use crate::node::refusals::Refusals;
use crate::node::revoked;
use crate::node::scrub_state::ScrubStatus;
use crate::node::workers::NodeWorkers;
use crate::peers::Peers;
use crate::probes::EchoService;
use crate::sizing::Sizing;
use crate::store::segment::OpenReport;
use crate::store::{ChunkStore, StoreError, StoreKind};
use crate::telemetry;
use crate::upkeep::{Compactor, Pace, Scrubber};

mod admission;
mod data_routes;
mod first_message;
mod http;
mod keeper;
mod reopening;
mod socket;
mod writable;

use first_message::FirstMessages;
use keeper::Keeper;

/// The health component that waits for the index.
const STORE: &str = "store";
/// The gRPC services, and what they cannot do without.
const SERVICES: &[ServiceHealth] = &[
    ServiceHealth { name: "dfs.v1.ChunkData", needs: &[STORE, REGISTRATION] },
    ServiceHealth { name: "dfs.v1.ChunkControl", needs: &[STORE] },
];
/// After the calls have ended, workers get this long to finish what they do.
const WORKERS_DEADLINE: Duration = Duration::from_secs(2);

/// Checked settings of one server.
#[derive(Clone, Debug)]
pub struct Setup {
    pub node: NodeId,
    pub data_dir: PathBuf,
    /// None: the store that the directory has, or segments if it is empty.
    pub store: Option<StoreKind>,
    /// Whether to format an empty data directory. None: unless a recovery is open or `fstab` shows a missing mount.
    pub format_empty: Option<bool>,
    pub fstab: PathBuf,
    /// The setting `capacity` gives it a share of its file system, which adds up with those of other nodes there.
    pub has_own_capacity: bool,
    pub listen: String,
    /// If none is given, the address that the server listens on.
    pub advertise: Option<String>,
    /// Where it opens a Unix socket for gateways of this machine.
    pub socket_dir: Option<PathBuf>,
    pub domain: String,
    /// Empty: none.
    pub zone: String,
    pub metadata: Vec<String>,
    pub metrics_listen: Option<String>,
    pub strangers_per_address: usize,
    pub sizing: Sizing,
    pub pace: Pace,
}

/// Opens the store in a data directory. This may take long, because the index may have to be rebuilt. It is called again
/// when the index turned out to be damaged or the disk failed, after the store from before was closed.
pub type OpenStore = Arc<dyn Fn(&Path, Incarnation) -> Result<Opened, StoreError> + Send + Sync>;

/// A store, and what opening it showed.
pub struct Opened {
    pub store: Arc<dyn ChunkStore>,
    pub report: OpenReport,
}

/// A running chunk server. It stops when its shutdown is triggered.
pub struct ChunkServer {
    address: SocketAddr,
    node: Arc<Node>,
    health: Health,
    shutdown: Shutdown,
    workers: Workers,
    history_file: HistoryFile,
    note_writes: TaskTracker,
    stop_workers: tokio_util::sync::DropGuard,
    serving: JoinHandle<()>,
    socket: Option<JoinHandle<()>>,
    metrics: Option<JoinHandle<()>>,
    keeping: JoinHandle<Result<(), DfsError>>,
}

impl ChunkServer {
    /// Starts serving. Does not wait for the index or for a metadata server.
    ///
    /// # Errors
    /// If the data directory, the certificate or the port cannot be used.
    pub async fn start(
        setup: Setup,
        tls: Tls,
        open: OpenStore,
        shutdown: Shutdown,
    ) -> Result<Self, DfsError> {
        tls.must_be(Role::ChunkServer, setup.node.as_str())?;
        server_kit::metrics::install(setup.node.as_str(), telemetry::METRICS)
            .map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))?;
        telemetry::begin();
        let clock = Arc::new(SystemClock::new());
        let data_dir = open_data_dir(&setup, &tls, &*clock)?;
        tls.revoke(revoked::noted(&data_dir));
        let incarnation = data_dir.identity().incarnation;
        let scrub = ScrubStatus::load(data_dir.path(), clock.clone());
        let node = Arc::new(Node::new(setup.node.clone(), incarnation, tls.cluster(), clock));
        let health = Health::new(
            Role::ChunkServer.as_str(),
            setup.node.to_string(),
            env!("CARGO_PKG_VERSION"),
            &[STORE, REGISTRATION],
        );
        let peers = Peers::new(Dialer::new(tls.clone()), setup.sizing.connections());
        let pool = BlockingPool::sized(setup.sizing);
        let data = DataPlane::new(node.clone(), pool.clone(), peers.clone(), setup.sizing);
        let workers = NodeWorkers::default();

        let metrics = match &setup.metrics_listen {
            Some(listen) => Some(tokio::spawn(
                server_kit::metrics::open_port(listen, shutdown.clone(), server_kit::metrics::response)
                    .await?,
            )),
            None => None,
        };
        let limits = ListenLimits {
            strangers_per_address: setup.strangers_per_address,
            tls_batch: TLS_BATCH_BYTES,
            ..ListenLimits::with_open_files(server_kit::open_files())
        };
        let listener = TlsListener::bind(&setup.listen, tls.clone(), limits).await?;
        let address = listener.local_addr();
        let advertise = setup.advertise.unwrap_or_else(|| address.to_string());
        // Before the node registers, so that a gateway's first connection finds the socket.
        let socket = match &setup.socket_dir {
            Some(dir) => {
                let path = transport::local::socket_path(dir, &setup.node, &advertise);
                socket::serve(&path, data.clone(), shutdown.clone()).await?
            }
            None => None,
        };
        let refusals = node.refusals.clone();
        listener.on_refusal(move |from| refusals.of_connection(from));
        let serving = tokio::spawn(transport::serve(
            listener,
            router(data, workers.clone(), node.refusals.clone(), &health)?,
            stopping(shutdown.clone(), health.clone(), node.clone()),
            ServeOptions { drain: server_kit::supervisor::drain(), ..ServeOptions::default() },
        ));
        let (formatted, is_formatted) = watch::channel(data_dir.is_formatted());
        let path = data_dir.path().to_owned();
        let metadata = MetadataServers::new(setup.metadata, &data_dir);
        let data_dir = Arc::new(Mutex::new(data_dir));
        let keeper = Keeper {
            open,
            path,
            data_dir: data_dir.clone(),
            formatted: is_formatted,
            node: node.clone(),
            health: health.clone(),
            shutdown: shutdown.clone(),
        };
        let keeping = tokio::spawn(keeper.run());

        let history_file = HistoryFile::load(data_dir.clone(), pool.clone());
        let note_writes = TaskTracker::new();
        let membership = Membership {
            history_file: history_file.clone(),
            note_writes: note_writes.clone(),
            node: node.clone(),
            tls,
            peers,
            pool,
            health: health.clone(),
            scrub,
            workers,
            data_dir,
            formatted,
            format_empty: setup.format_empty,
            fstab: setup.fstab,
            has_own_capacity: setup.has_own_capacity,
            metadata,
            advertise,
            domain: setup.domain,
            zone: setup.zone,
        };
        let stop_workers = membership.workers.stop_on_drop();
        let workers = start_workers(membership, setup.pace);
        tracing::info!(%address, %incarnation, transfer_memory_bytes = setup.sizing.0.memory_bytes, "serving");
        Ok(Self {
            address,
            node,
            health,
            shutdown,
            workers,
            stop_workers,
            serving,
            socket,
            metrics,
            keeping,
            history_file,
            note_writes,
        })
    }

    /// The address in use, with the port the system picked.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Waits for the shutdown, and takes the server down.
    ///
    /// # Errors
    /// If the server ends because the store could not be opened.
    pub async fn finished(self) -> Result<(), DfsError> {
        let Self {
            node,
            shutdown,
            workers,
            stop_workers,
            serving,
            socket,
            metrics,
            keeping,
            history_file,
            note_writes,
            ..
        } = self;
        if serving.await.is_err() {
            // Its panic is in the log already.
            shutdown.trigger();
        }
        if let Some(socket) = socket {
            // A panic is in the log too.
            drop(socket.await);
        }
        if let Some(metrics) = metrics {
            metrics.abort();
        }
        workers.finish(Instant::now() + WORKERS_DEADLINE).await;
        note_writes.close();
        if tokio::time::timeout(WORKERS_DEADLINE, note_writes.wait()).await.is_err() {
            tracing::warn!(
                "the disk has not taken all that the cluster told this node, which will ask again"
            );
        }
        history_file.flush().await;
        let kept = keeping.await.unwrap_or_else(|_| Err(failed("keeping the store panicked: see the log")));
        drop((workers, stop_workers, history_file));
        // Closing may block on the disk.
        let closed = tokio::task::spawn_blocking(move || drop(node)).await;
        closed.map_err(|_| failed("closing the store panicked: see the log"))?;
        tracing::info!("stopped");
        kept
    }
}

/// # Errors
/// Those of [`DataDir::open`], and `failed_precondition` if the directory belongs to another cluster than the certificate,
/// or has another store than the setting.
fn open_data_dir(setup: &Setup, tls: &Tls, clock: &dyn Clock) -> Result<DataDir, DfsError> {
    let mut data_dir = DataDir::open(&setup.data_dir, &setup.node, clock, &OsEntropy)?;
    if let Some(store) = setup.store {
        data_dir.choose_store(store)?;
    }
    data_dir.identity().must_be_of(&setup.data_dir, tls.cluster())?;
    Ok(data_dir)
}

fn start_workers(membership: Membership, pace: Pace) -> Workers {
    let workers = membership.workers.all.clone();
    let (node, pool) = (membership.node.clone(), membership.pool.clone());
    let (data_dir, scrub) = (membership.data_dir.clone(), membership.scrub.clone());
    workers.start("heartbeat", Heartbeats::new(membership));
    workers.start("compaction", Compactor { node: node.clone(), pool: pool.clone(), pace: pace.clone() });
    workers.start("scrub", Scrubber::new(node, pool, pace, data_dir, scrub));
    workers.start("metrics", server_kit::metrics::MetricsUpkeep);
    workers
}

fn router(
    data: DataPlane,
    workers: NodeWorkers,
    refusals: Arc<Refusals>,
    health: &Health,
) -> Result<axum::Router, DfsError> {
    let control = ChunkControlServer::new(ControlPlane::new(data.clone(), workers))
        .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES);
    let control = Routes::from(axum::Router::new()).add_service(control).into_axum_router();
    let echo = Routes::from(axum::Router::new()).add_service(EchoService::server()).into_axum_router();
    let open = Routes::new(GrpcHealth::service(health.clone(), SERVICES)).into_axum_router();
    let first_messages = FirstMessages::default();
    let methods = GrpcMethods::new(dfs_proto::DESCRIPTORS)?;
    Ok(admission::for_anybody(first_messages.clone(), open)
        .merge(admission::for_role(Role::MetadataServer, control))
        .merge(admission::for_role(Role::ChunkServer, echo))
        .merge(health.routes())
        .merge(http::metrics_for_servers())
        .merge(http::reflection_for_servers(SERVICES))
        .layer(from_fn_with_state(refusals, admission::count_refusals))
        .merge(data_routes::routes(data, first_messages))
        .layer(server_kit::middleware::from_fn(server_kit::wrong_port::grpc_only))
        .layer(from_fn_with_state(methods, server_kit::observe::middleware)))
}

async fn stopping(shutdown: Shutdown, health: Health, node: Arc<Node>) {
    shutdown.wait().await;
    health.draining();
    node.drain();
}

fn failed(message: &str) -> DfsError {
    DfsError::new(ErrorCode::Internal, message)
}
