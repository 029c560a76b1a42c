//! Starts all parts of a bridge, and stops them in order. It is ready while a metadata server answers it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use cid::Cid;
use dfs_client::{ChunkCache, Client, Config, Memory};
use dfs_proto::status::to_status;
use dfs_proto::v1::bridge_server::BridgeServer;
use dfs_types::limits::{GATEWAY_CACHE_BYTES, MIB};
use dfs_types::{DfsError, ErrorCode, NodeId};
use ipfs_content::{Denylist, Published};
use libp2p::{Multiaddr, PeerId};
use server_kit::metrics::MetricsUpkeep;
use server_kit::{GrpcHealth, GrpcMethods, Health, Problem, ServiceHealth, Shutdown, Workers};
use tokio::task::JoinSet;
use tonic::service::Routes;
use transport::{ListenLimits, Role, ServeOptions, Tls, TlsListener, require_peer};

use crate::announce::{Announcer, CLUSTER};
use crate::bitswap::{Exchange, OwnBlocks};
use crate::names::{self, Names};
use crate::network::Network;
use crate::network::node::Node;
use crate::network::swarm::{self, Membership};
use crate::pubsub::RootsTopic;
use crate::service::Service;
use crate::{identity, telemetry};

const SERVICES: &[ServiceHealth] = &[ServiceHealth { name: "dfs.v1.Bridge", needs: &[] }];
/// Content that is read from the cluster and not yet checked.
const CONTENT_BYTES: u64 = 128 * MIB;
/// How long workers may finish their unit when the bridge stops.
const WORKERS_GRACE: Duration = Duration::from_secs(2);

/// Checked settings of one bridge.
#[derive(Clone, Debug)]
pub struct Setup {
    pub id: NodeId,
    /// The file with the key by which other peers know it.
    pub identity: PathBuf,
    pub gateway_listen: String,
    pub metrics_listen: Option<String>,
    /// How long calls may go on when the bridge stops.
    pub drain: Duration,
    pub metadata: Vec<String>,
    /// Empty: those of the system.
    pub dns_servers: Vec<SocketAddr>,
    pub membership: Membership,
    /// The other bridges on the cluster's topic. None: PubSub is off.
    pub pubsub_publishers: Option<Vec<PeerId>>,
    /// The file with what other peers do not get, although it is published.
    pub denylist: Option<PathBuf>,
}

/// A running bridge. It stops when its shutdown is triggered.
pub struct Server {
    address: SocketAddr,
    own_id: PeerId,
    peers_at: Vec<Multiaddr>,
    health: Health,
    serving: JoinSet<()>,
    /// The tasks that end with the program.
    beside: JoinSet<()>,
    workers: Workers,
}

/// What the cluster publishes, for other peers.
struct PublishedBlocks {
    published: Published,
    denylist: Denylist,
}

impl OwnBlocks for PublishedBlocks {
    async fn has(&self, cid: Cid, from: Bytes) -> Result<bool, DfsError> {
        if self.denylist.check_block(&cid).is_err() {
            return Ok(false);
        }
        Ok(ipfs_format::inline_block(&cid).is_some() || self.published.find(&cid, from).await?.is_some())
    }

    async fn block(&self, cid: Cid, from: Bytes) -> Result<Option<Bytes>, DfsError> {
        if self.denylist.check_block(&cid).is_err() {
            return Ok(None);
        }
        let block = self.published.block(&cid, from).await?;
        // What was read counts as memory of the reads until it is dropped, and a slow peer must not take that from others.
        Ok(block.map(|block| Bytes::copy_from_slice(&block)))
    }
}

impl Server {
    /// Starts serving. Does not wait for a metadata server, nor for peers.
    ///
    /// # Errors
    /// If the certificate, the identity, the denylist or a port cannot be used.
    pub async fn start(setup: Setup, tls: Tls, shutdown: Shutdown) -> Result<Self, DfsError> {
        tls.must_be(Role::Gateway, setup.id.as_str())?;
        server_kit::metrics::install(setup.id.as_str(), telemetry::METRICS)
            .map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))?;
        let health = Health::new("ipfs-bridge", setup.id.to_string(), env!("CARGO_PKG_VERSION"), &[CLUSTER]);
        let config = Config::new(tls.cluster(), setup.metadata, Vec::new(), String::new());
        let client = Client::for_gateway(config, tls.clone())?;
        // A chunk has several blocks, and a peer that wants one mostly wants them all.
        let cache = ChunkCache::new(GATEWAY_CACHE_BYTES, |_| {});
        let reader = client.with_shared_memory(&Memory::new(CONTENT_BYTES)).with_cache(&cache);

        let denylist = load_denylist(setup.denylist.as_deref(), &shutdown)?;
        let keys = identity::load_or_make(&setup.identity)?;
        let dns = names::dns(&setup.dns_servers, setup.membership.reach);
        let (network, commands) = Network::new(keys.public().to_peer_id());
        let blocks = PublishedBlocks { published: Published::new(reader), denylist: denylist.clone() };
        let exchange = Exchange::new(blocks, network.clone());
        let topic = setup.pubsub_publishers.map(|publishers| RootsTopic::new(tls.cluster(), publishers));
        let membership = Membership { topic, ..setup.membership };
        let swarm = swarm::make(&keys, &membership, dns.clone())?;
        let (node, peers_at, newcomers) = Node::start(swarm, commands, exchange.clone(), membership).await?;
        let announced = Arc::new(AtomicU64::new(0));
        let mut beside = JoinSet::new();
        beside.spawn(node.run());
        let workers = Workers::new(shutdown.token());
        let announcer = Announcer::new(
            client,
            denylist,
            network.clone(),
            health.clone(),
            newcomers,
            Arc::clone(&announced),
        );
        workers.start("announce", announcer);
        workers.start("metrics", MetricsUpkeep);

        let own_id = network.own_id();
        let names = Names::new(network.clone(), dns)?;
        let routes = router(Service { exchange, network, names, announced }, &health)?;
        let limits = ListenLimits::with_open_files(server_kit::open_files() / 2);
        let listener = TlsListener::bind(&setup.gateway_listen, tls, limits).await?;
        let address = listener.local_addr();
        let mut serving = JoinSet::new();
        if let Some(listen) = &setup.metrics_listen {
            serving.spawn(
                server_kit::metrics::open_port(listen, shutdown.clone(), server_kit::metrics::response)
                    .await?,
            );
        }
        let options = ServeOptions { drain: setup.drain, ..ServeOptions::default() };
        serving.spawn(transport::serve(listener, routes, stopping(shutdown, health.clone()), options));
        tracing::info!(%address, peer = %own_id, "serving");
        Ok(Self { address, own_id, peers_at, health, serving, beside, workers })
    }

    /// The address for gateways, with the port the system picked.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where other peers reach this one.
    pub fn peer_addresses(&self) -> Vec<Multiaddr> {
        self.peers_at.iter().filter_map(|address| address.clone().with_p2p(self.own_id).ok()).collect()
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// Waits for the shutdown, and takes the server down. Calls of gateways are finished before connections to peers end.
    ///
    /// # Errors
    /// If a part of it has failed.
    pub async fn finished(self) -> Result<(), DfsError> {
        let Self { mut serving, mut beside, workers, .. } = self;
        let failed = |what: String| DfsError::new(ErrorCode::Internal, what);
        let served = async {
            loop {
                tokio::select! {
                    ended = serving.join_next() => match ended {
                        Some(ended) => ended.map_err(|error| failed(error.to_string()))?,
                        None => return Ok(()),
                    },
                    // They never end by themselves.
                    Some(_) = beside.join_next() => {
                        return Err(failed("a part of the bridge has stopped: see the log".to_owned()));
                    }
                }
            }
        };
        tokio::try_join!(served, workers.supervise(WORKERS_GRACE))?;
        beside.shutdown().await;
        tracing::info!("stopped");
        Ok(())
    }
}

/// Reads the file now, and again at each SIGHUP. Without a file the list is empty.
fn load_denylist(file: Option<&Path>, shutdown: &Shutdown) -> Result<Denylist, DfsError> {
    let Some(file) = file else { return Ok(Denylist::default()) };
    let denylist = Denylist::load(file)?;
    let reloaded = denylist.clone();
    server_kit::shutdown::on_hangup(shutdown, move || reloaded.reload_in_background())
        .map_err(|error| DfsError::new(ErrorCode::Io, format!("signals: {error}")))?;
    Ok(denylist)
}

fn router<B: OwnBlocks>(service: Service<B>, health: &Health) -> Result<Router, DfsError> {
    let bridge = Routes::from(Router::new()).add_service(BridgeServer::new(service)).into_axum_router();
    let open = Routes::new(GrpcHealth::service(health.clone(), SERVICES)).into_axum_router();
    let methods = GrpcMethods::new(dfs_proto::DESCRIPTORS)?;
    Ok(bridge
        .layer(from_fn(for_gateways))
        .merge(open)
        .merge(health.routes())
        .route("/metrics", get(metrics_for_servers))
        .layer(server_kit::middleware::from_fn(server_kit::wrong_port::grpc_only))
        .layer(server_kit::middleware::from_fn_with_state(methods, server_kit::observe::middleware)))
}

/// Lets only callers with the certificate of a gateway pass.
async fn for_gateways(request: Request, next: Next) -> Response {
    match require_peer(request.extensions(), Role::Gateway) {
        Ok(_) => next.run(request).await,
        Err(error) => to_status(&error).into_http(),
    }
}

async fn metrics_for_servers(request: Request) -> Response {
    match request.extensions().get::<transport::PeerIdentity>() {
        Some(transport::PeerIdentity(Some(_))) => server_kit::metrics::response(),
        _ => Problem::new(ErrorCode::Unauthenticated, "only servers of the cluster may read metrics here")
            .into_response(),
    }
}

async fn stopping(shutdown: Shutdown, health: Health) {
    shutdown.wait().await;
    health.draining();
}
