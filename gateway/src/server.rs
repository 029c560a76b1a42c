//! Starts the ports of a gateway, and stops them in order. It is ready while a metadata server answers it.

mod access_log;
mod ports;
mod proxies;
pub(crate) mod requests;
mod stopping;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use admission::FairLimiter;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use dfs_client::v1::{AdmitRequest, GatewayHeartbeat};
use dfs_client::{ChunkCache, Client, Config, Memory};
use dfs_types::limits::{GATEWAY_STALL_MS, KIB, MAX_GATEWAY_REQUESTS, MAX_IPFS_REQUESTS, MAX_LINK_REQUESTS};
use dfs_types::{DfsError, ErrorCode, NodeId};
use futures::stream;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Method};
use server_kit::metrics::MetricsUpkeep;
use server_kit::wrong_port::{self, Port};
use server_kit::{Health, Next, Problem, Shutdown, Work, Workers};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tower::ServiceExt as _;
use transport::serve::serve_with_max_age;
use transport::{ListenLimits, Role, ServeOptions, Tls, TlsListener};

pub use self::access_log::AccessLog;
use self::ports::{Edge, S3Port, observed};
pub use self::proxies::TrustedProxies;
use self::requests::Requests;
use crate::console::{self, ConsoleOptions, ConsoleSite, OtherPorts};
use crate::content::md5::workers::Md5Workers;
use crate::content::upload_memory::UploadMemory;
use crate::memory::MemoryPlan;
use crate::publishing::Publisher;
use crate::remembered::Remembered;
use crate::s3::error::S3Error;
use crate::thumbnails::Thumbnails;
use crate::watchers::Watchers;
use crate::web::ipfs::{self, Ipfs};
use crate::website::domains::{self, WebsiteDomains};
use crate::{Behaviour, Gateway, telemetry, web, website};

/// Requests whose signature goes along with their first call, at once. Until it is answered, their caller is unauthenticated.
const MAX_UNPROVEN_REQUESTS: usize = 256;

/// The health component that waits for a metadata server.
const CLUSTER: &str = "cluster";
/// How often a gateway looks whether the cluster is there.
const LOOK: Duration = Duration::from_secs(1);
/// How long workers may finish their unit when the gateway stops. A file that is cut off is published by another gateway.
const WORKERS_GRACE: Duration = Duration::from_secs(1);
/// How long a gateway that stops tries to tell the cluster.
const LAST_HEARTBEAT: Duration = Duration::from_secs(1);
/// Each connection reads so much ahead. It has room for the longest head.
const READ_AHEAD: usize = 64 * KIB as usize;
/// A client may go on for so long with a body that was refused.
const REFUSED_BODY: Duration = Duration::from_secs(2);
/// How soon a gateway that is added gets its share of busy clients. Each connection pays one handshake for it.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(60);

/// Checked settings of one gateway.
#[derive(Clone, Debug)]
pub struct Setup {
    pub id: NodeId,
    pub s3_listen: String,
    pub web_listen: String,
    /// Both ports are without TLS.
    pub plain_http: bool,
    /// S3 and share links have one public address.
    pub links_on_s3_port: bool,
    pub trusted_proxies: TrustedProxies,
    pub access_log: Option<PathBuf>,
    pub metrics_listen: Option<String>,
    /// How long requests may go on when the gateway stops.
    pub drain: Duration,
    pub metadata: Vec<String>,
    pub follower_reads: bool,
    pub domain: String,
    /// Where the chunk servers of this machine have their Unix sockets.
    pub socket_dir: Option<PathBuf>,
    pub memory: MemoryPlan,
    /// Memory for chunks of files that were read lately; 0 for none.
    pub cache_bytes: u64,
    pub behaviour: Behaviour,
    pub ipfs: ipfs::Options,
    pub websites: WebsiteDomains,
    pub console: Option<ConsoleOptions>,
}

/// A running gateway. It stops when its shutdown is triggered.
pub struct Server {
    s3: SocketAddr,
    web: SocketAddr,
    console: Option<SocketAddr>,
    health: Health,
    serving: JoinSet<()>,
    workers: Workers,
    probe: ReadinessProbe,
    access_log: Option<Arc<AccessLog>>,
}

impl Server {
    /// Starts serving. Does not wait for a metadata server.
    ///
    /// # Errors
    /// If the certificate or a port cannot be used.
    pub async fn start(setup: Setup, tls: Tls, shutdown: Shutdown) -> Result<Self, DfsError> {
        tls.must_be(Role::Gateway, setup.id.as_str())?;
        server_kit::metrics::install(setup.id.as_str(), telemetry::METRICS)
            .map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))?;
        let version = env!("CARGO_PKG_VERSION");
        let health = Health::new(Role::Gateway.as_str(), setup.id.to_string(), version, &[CLUSTER]);

        // Servers are known by the authority of our certificate, and callers bring what they show.
        let mut config = Config::new(tls.cluster(), setup.metadata, Vec::new(), String::new());
        config.domain = setup.domain;
        let client = Client::for_gateway(config, tls.clone())?;
        if let Some(dir) = setup.socket_dir {
            client.use_local_sockets(dir);
        }
        if setup.follower_reads {
            client.use_follower_reads();
        }
        let uploads = UploadMemory::new(setup.memory.uploads);
        let mut reader = client.with_shared_memory(&Memory::new(setup.memory.downloads));
        if setup.cache_bytes > 0 {
            reader = reader.with_cache(&ChunkCache::new(setup.cache_bytes, telemetry::looked_up));
        }
        let strangers = web::strangers::SharedMemory::new(&setup.memory);
        let gateway = Gateway {
            client: reader,
            incoming: uploads.clone(),
            anonymous_incoming: strangers.uploads.clone(),
            md5: Md5Workers::new(setup.memory.md5_backlog, admission::Resources::detect().cores),
            unproven: Arc::new(Semaphore::new(MAX_UNPROVEN_REQUESTS)),
            behaviour: Arc::new(setup.behaviour),
            cors: Remembered::default(),
            websites: Remembered::default(),
            thumbnails: Thumbnails::default(),
            watchers: Watchers::new(shutdown.clone()),
        };

        let web_url = setup.ipfs.web_url.clone();
        let is_plain_on_purpose = setup.console.as_ref().is_some_and(|one| one.site == ConsoleSite::AnyHost)
            && !web_url.as_ref().is_some_and(|url| url.starts_with("https:"));
        let ipfs = Arc::new(Ipfs::new(&gateway, &strangers, &tls, setup.ipfs)?);
        ipfs.denylist().reload_at_hangup(&shutdown)?;

        let tls = (!setup.plain_http).then_some(tls);
        let console_files = if setup.console.is_some() { server_kit::open_files() / 8 } else { 0 };
        let files = (server_kit::open_files() - console_files) / 2;
        let for_s3 = bind(&setup.s3_listen, tls.as_ref(), files).await?;
        let for_web = bind(&setup.web_listen, tls.as_ref(), files).await?;
        let (s3, web) = (for_s3.local_addr(), for_web.local_addr());
        let options = ServeOptions {
            drain: setup.drain,
            http1_buffer: READ_AHEAD,
            answer_stall: Some(Duration::from_millis(GATEWAY_STALL_MS)),
            refused_body: Some(REFUSED_BODY),
            ..ServeOptions::default()
        };
        let places = FairLimiter::new(MAX_GATEWAY_REQUESTS, "free request slot at this gateway");
        let s3_requests = Requests::new(places.clone(), |fault| S3Error::from(fault).into_response());
        let website_requests = Requests::new(places.clone(), website::refuse);
        let web_requests = Requests::new(places, |fault| Problem::from(fault).into_response());
        let for_visitors = FairLimiter::new(MAX_LINK_REQUESTS, "free slot for share links at this gateway");
        let link_requests = Requests::new(for_visitors, web::links::refuse);
        let for_readers =
            FairLimiter::new(MAX_IPFS_REQUESTS, "free slot for published files at this gateway");
        let ipfs_requests = Requests::new(for_readers, ipfs::refuse);
        let access_log =
            setup.access_log.as_deref().map(|path| AccessLog::open(path, &shutdown)).transpose()?;
        let observed = |routes, requests: Requests| observed(routes, requests.logged(access_log.clone()));
        let edge =
            |has_tls| Edge { proxies: setup.trusted_proxies.clone(), has_tls, shutdown: shutdown.clone() };
        let link_routes = observed(web::links::router(&gateway, &strangers), link_requests);
        let s3_port = S3Port {
            edge: edge(tls.is_some()),
            requests: s3_requests.logged(access_log.clone()),
            gateway: Arc::new(gateway.clone()),
            health: health.clone(),
            links: setup.links_on_s3_port.then(|| link_routes.clone()),
        };
        let ipfs_routes = observed(ipfs::router(&ipfs), ipfs_requests.clone());
        let hints = |own| server_kit::middleware::from_fn_with_state(own, wrong_port::middleware);
        let (mut ports, mut console_address) = (Vec::new(), None);
        if let Some(console) = setup.console {
            let tls = tls.as_ref().filter(|_| console.site != ConsoleSite::Loopback);
            let listener = bind(&console.listen, tls, console_files).await?;
            console_address = Some(listener.local_addr());
            tracing::info!(console = %listener.local_addr(), tls = tls.is_some(), "the web console is on");
            let scheme = if setup.plain_http { "http" } else { "https" };
            let routes =
                console::router(&gateway, console, OtherPorts { scheme, s3, web, web_url }, &strangers)
                    .layer(from_fn_with_state(setup.websites.clone(), domains::guard_console))
                    .layer(hints(Port::Console));
            ports.push((listener, edge(tls.is_some()).around(observed(routes, web_requests.clone()))));
        }
        let pin_routes = web::pins::router(&gateway, &ipfs);
        let website_routes =
            observed(website::router(gateway.clone(), setup.websites.clone()), website_requests);
        let web_routes =
            web::router(gateway, ipfs.bridge().cloned()).merge(pin_routes).merge(health.routes());
        let web_routes = web_routes.layer(hints(Port::Files));
        let web_routes = observed(web_routes, web_requests).merge(link_routes).merge(ipfs_routes);
        let mut web_routes = web_routes.layer(axum::middleware::map_response(web::sandbox::by_default));
        if ipfs.has_own_sites() {
            let own_sites = observed(ipfs::own_sites(&ipfs), ipfs_requests);
            web_routes = by_host(move |headers| ipfs.is_own_site(headers), own_sites, web_routes);
        }
        // Outermost, because a website's scripts could send the `x-forwarded-host` that IPFS believes.
        if !setup.websites.is_empty() {
            let domains = setup.websites;
            web_routes =
                by_host(move |headers| domains.bucket(headers).is_some(), website_routes, web_routes);
        }
        let mut serving = JoinSet::new();
        if let Some(listen) = &setup.metrics_listen {
            serving.spawn(
                server_kit::metrics::open_port(listen, shutdown.clone(), server_kit::metrics::response)
                    .await?,
            );
        }
        let workers = Workers::new(shutdown.token());
        workers.start("publishing", Publisher::new(&client));
        let probe = ReadinessProbe { client, health: health.clone(), s3, memory: setup.memory, uploads };
        workers.start("readiness", probe.clone());
        workers.start("metrics", MetricsUpkeep);
        ports.extend([(for_s3, s3_port.into_router()), (for_web, edge(tls.is_some()).around(web_routes))]);
        for (listener, routes) in ports {
            let stopping = stopping::after_notice(shutdown.clone(), health.clone(), setup.drain);
            serving.spawn(serve_with_max_age(
                listener,
                routes,
                stopping,
                options.clone(),
                MAX_CONNECTION_AGE,
            ));
        }
        if setup.plain_http && setup.trusted_proxies.is_empty() && !is_plain_on_purpose {
            tracing::warn!(
                "bucket policies see aws:SecureTransport as false for every request: add the proxy that ends TLS to \
                 trusted_proxies, and have it send X-Forwarded-Proto"
            );
        }
        tracing::info!(%s3, %web, tls = !setup.plain_http, memory_bytes = setup.memory.total, "serving");
        Ok(Self { s3, web, console: console_address, health, serving, workers, probe, access_log })
    }

    /// The address for S3, with the port the system picked.
    pub fn s3_address(&self) -> SocketAddr {
        self.s3
    }

    /// The address for HTTP.
    pub fn web_address(&self) -> SocketAddr {
        self.web
    }

    /// The address of the web console, if it is on.
    pub fn console_address(&self) -> Option<SocketAddr> {
        self.console
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    /// Waits for the shutdown, and takes the server down.
    ///
    /// # Errors
    /// If a port stops being served before, or a worker panics.
    pub async fn finished(self) -> Result<(), DfsError> {
        let Self { mut serving, workers, probe, access_log, .. } = self;
        let served = async {
            while let Some(ended) = serving.join_next().await {
                ended.map_err(|error| DfsError::new(ErrorCode::Internal, error.to_string()))?;
            }
            Ok::<_, DfsError>(())
        };
        let supervised = async {
            workers.supervise(WORKERS_GRACE).await?;
            // If this is lost, the status says `down` instead of `stopped`.
            let _ = tokio::time::timeout(LAST_HEARTBEAT, probe.heartbeat(true)).await;
            Ok(())
        };
        tokio::try_join!(served, supervised)?;
        if let Some(log) = access_log
            && tokio::time::timeout(WORKERS_GRACE, log.flush()).await.is_err()
        {
            tracing::error!(
                "the last requests are missing in the access log, because its disk or pipe is too slow"
            );
        }
        tracing::info!("stopped");
        Ok(())
    }
}

/// A port for clients. No servers of the cluster come here, so no places are kept for them.
async fn bind(address: &str, tls: Option<&Tls>, open_files: u64) -> Result<TlsListener, DfsError> {
    let limits = ListenLimits::with_open_files(open_files);
    let limits = ListenLimits { for_servers: 0, ..limits };
    Ok(match tls {
        Some(tls) => TlsListener::bind_http1(address, tls.clone(), limits).await?,
        None => TlsListener::bind_plain(address, limits).await?,
    })
}

/// A host name that says which content is meant has routes of its own.
fn by_host(
    is_own_site: impl Fn(&HeaderMap) -> bool + Clone + Send + Sync + 'static,
    own_sites: Router,
    others: Router,
) -> Router {
    Router::new().fallback(move |request: Request| {
        let routes = if is_own_site(request.headers()) { own_sites } else { others };
        let is_head = request.method() == Method::HEAD;
        async move {
            let answer = routes.oneshot(request).await.into_response();
            // These routes have taken the body away. The router around them would say that its length is 0.
            if is_head && !answer.headers().contains_key(CONTENT_LENGTH) {
                return answer.map(|_| Body::from_stream(stream::empty::<Result<Bytes, DfsError>>()));
            }
            answer
        }
    })
}

/// Keeps saying whether the cluster is there. A request that shows nothing is refused, and that is an answer.
/// It is also the heartbeat by which `dfsctl cluster status` knows this gateway.
#[derive(Clone)]
struct ReadinessProbe {
    client: Client,
    health: Health,
    s3: SocketAddr,
    memory: MemoryPlan,
    /// Only that of users, so that anonymous callers cannot raise a finding.
    uploads: UploadMemory,
}

impl ReadinessProbe {
    async fn heartbeat(&self, stopping: bool) -> Result<(), DfsError> {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let (s3_listen, quick_build) = (self.s3.to_string(), dfs_types::build::IS_QUICK);
        let program_replaced = server_kit::program_file::is_replaced();
        let transfers = self.client.take_observed_transfers();
        let traffic = Some(Box::new(telemetry::TRAFFIC.totals()));
        let heartbeat = Some(GatewayHeartbeat {
            s3_listen,
            version,
            stopping,
            quick_build,
            program_replaced,
            transfers,
            traffic,
            memory_bytes: self.memory.total,
            cut_for_memory: self.uploads.cut_lately(),
        });
        self.client.admit(AdmitRequest { heartbeat, ..Default::default() }).await.map(drop)
    }
}

impl Work for ReadinessProbe {
    async fn step(&mut self) -> Result<Next, DfsError> {
        telemetry::local_nodes(self.client.local_nodes());
        match self.heartbeat(false).await {
            Ok(()) => self.health.ready(CLUSTER),
            Err(error) => {
                tracing::debug!(%error, "no metadata server answers");
                self.health.not_ready(CLUSTER, "no metadata server answers");
            }
        }
        Ok(Next::After(LOOK))
    }
}
