//! A cluster in this process. It has one metadata service and some nodes, speaks real TLS and gRPC, and keeps
//! everything in maps. Tests can give it faults. It refuses what the real services would refuse.

pub mod metadata;
pub mod node;
pub mod published;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::AUTHORIZATION;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use dfs_client::{Client, Config};
use dfs_proto::signed;
use dfs_types::{ChunkId, ClusterId, ErrorCode, NodeId, SystemClock};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use transport::{Authority, Identity, ListenLimits, Role, ServeOptions, Tls, TlsListener};

pub const CLUSTER: ClusterId = ClusterId([7; 16]);

/// How long a busy node lets its callers wait.
pub const BUSY: Duration = Duration::from_millis(400);

/// What a node does when it is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    Good,
    /// Answers every call with an error.
    Refuses,
    /// Takes calls and never answers.
    Hangs,
    /// Begins to answer only after [`BUSY`]. Plans for reads do not call it healthy.
    Busy,
    /// Sends bytes with one of them changed.
    Corrupts,
}

pub struct NodeState {
    pub address: String,
    pub mode: Mode,
    pub chunks: BTreeMap<ChunkId, bytes::Bytes>,
    /// Chunk bytes that came over the network.
    pub received: u64,
    /// How often a chunk was asked for.
    pub gets: usize,
    /// The targets of each stripe that it was asked to encode.
    pub stripes: Vec<Vec<String>>,
}

/// Everything the cluster knows, in one place.
pub struct World {
    pub nodes: BTreeMap<String, NodeState>,
    pub metadata: metadata::State,
}

impl World {
    /// Chunk bytes all nodes received from clients.
    pub fn received(&self) -> u64 {
        self.nodes.values().map(|node| node.received).sum()
    }
}

#[derive(Clone)]
pub struct Shared(Arc<Watched>);

struct Watched {
    world: Mutex<World>,
    changed: Notify,
}

/// The state of the fake cluster, locked. A change of it wakes the tests that wait in [`Shared::until`].
pub struct Locked<'a> {
    world: MutexGuard<'a, World>,
    is_changed: bool,
    changed: &'a Notify,
}

impl Deref for Locked<'_> {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut World {
        self.is_changed = true;
        &mut self.world
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if self.is_changed {
            self.changed.notify_waiters();
        }
    }
}

impl Shared {
    pub fn lock(&self) -> Locked<'_> {
        Locked { world: self.0.world.lock().unwrap(), is_changed: false, changed: &self.0.changed }
    }

    /// Waits until the world is like this.
    pub async fn until(&self, mut is_so: impl FnMut(&World) -> bool) {
        loop {
            // It begins before the look, so that no change is missed between the two.
            let changed = self.0.changed.notified();
            if is_so(&self.lock()) {
                return;
            }
            changed.await;
        }
    }
}

pub struct Cluster {
    pub world: Shared,
    pub client: Client,
    /// The addresses and the authority, for programs that have a configuration file.
    pub metadata: Vec<String>,
    pub ca_pem: String,
    authority: Authority,
    servers: Vec<AbortHandle>,
}

impl Cluster {
    /// A cluster of so many nodes, `n1` and on.
    pub async fn start(nodes: usize) -> Self {
        let authority = Authority::create(CLUSTER, &SystemClock::new()).unwrap();
        let world = World { nodes: BTreeMap::new(), metadata: metadata::State::default() };
        let world = Shared(Arc::new(Watched { world: Mutex::new(world), changed: Notify::new() }));
        let mut servers = Vec::new();
        let routes = tonic::service::Routes::new(metadata::calls::service(world.clone()));
        let routes = routes.add_service(metadata::gateways::service(world.clone()));
        let routes = routes.add_service(metadata::login::service());
        let (metadata, handle) = serve(&world, &authority, Role::MetadataServer, "m1", routes).await;
        servers.push(handle);
        for number in 1..=nodes {
            let name = format!("n{number}");
            let routes = tonic::service::Routes::new(node::service(world.clone(), &name));
            let (address, handle) = serve(&world, &authority, Role::ChunkServer, &name, routes).await;
            servers.push(handle);
            let (chunks, stripes) = (BTreeMap::new(), Vec::new());
            let state = NodeState { address, mode: Mode::Good, chunks, received: 0, gets: 0, stripes };
            world.lock().nodes.insert(name, state);
        }
        let ca = authority.cert_pem().as_bytes().to_vec();
        // No server answers at the first address, so in every test the client has to try the second.
        let addresses = vec!["127.0.0.1:1".to_owned(), metadata];
        let config = Config::new(CLUSTER, addresses.clone(), ca, "dfs_test_key".to_owned());
        let client = Client::connect(config).await.unwrap();
        let ca_pem = authority.cert_pem().to_owned();
        Self { world, client, metadata: addresses, ca_pem, authority, servers }
    }

    /// Replaces the metadata server by another one at another address. The first one goes on until [`Self::end_first`], and
    /// says where the other is.
    pub async fn add_metadata_server(&mut self) -> String {
        let routes = tonic::service::Routes::new(metadata::calls::service(self.world.clone()));
        let (address, handle) = serve(&self.world, &self.authority, Role::MetadataServer, "m2", routes).await;
        self.servers.push(handle);
        self.world.lock().metadata.members = vec![address.clone()];
        address
    }

    /// The address of one more metadata server, which counts and refuses batches of reads.
    pub async fn add_failing_follower(&mut self) -> (String, Shared) {
        let world = Mutex::new(World { nodes: BTreeMap::new(), metadata: metadata::State::default() });
        let world = Shared(Arc::new(Watched { world, changed: Notify::new() }));
        world.lock().metadata.takes_no_batches = true;
        let routes = tonic::service::Routes::new(metadata::gateways::service(world.clone()));
        let (address, handle) = serve(&world, &self.authority, Role::MetadataServer, "m2", routes).await;
        self.servers.push(handle);
        (address, world)
    }

    /// The node also listens on a Unix socket in `dir`.
    pub async fn open_socket(&mut self, name: &str, dir: &std::path::Path) {
        let address = self.world.lock().nodes[name].address.clone();
        let path = transport::local::socket_path(dir, &NodeId::new(name).unwrap(), &address);
        let listener = TlsListener::bind_unix(&path, |_, _| {}).await.unwrap();
        let router = tonic::service::Routes::new(node::service(self.world.clone(), name)).into_axum_router();
        let router = router.layer(axum::middleware::map_request(async |request: Request| {
            transport::admit(request.extensions());
            request
        }));
        let serving = transport::serve(listener, router, std::future::pending(), ServeOptions::default());
        self.servers.push(tokio::spawn(serving).abort_handle());
    }

    /// Ends the first metadata server.
    pub fn end_first(&self) {
        self.servers[0].abort();
    }

    /// What another server of this cluster has.
    pub fn tls(&self, role: Role, name: &str) -> Tls {
        tls(&self.authority, role, name)
    }

    pub fn set_mode(&self, node: &str, mode: Mode) {
        self.world.lock().nodes.get_mut(node).unwrap().mode = mode;
    }

    /// Chunk bytes all nodes received from clients.
    pub fn received(&self) -> u64 {
        self.world.lock().received()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for server in &self.servers {
            server.abort();
        }
    }
}

/// Notes how the call came, and how long its caller waits.
async fn note_call(State(world): State<Shared>, request: Request, next: Next) -> Response {
    // An item has only a path.
    if request.uri().authority().is_some() {
        world.lock().metadata.ordinary_calls += 1;
    }
    if let Some(timeout) = request.headers().get("grpc-timeout").and_then(|timeout| timeout.to_str().ok()) {
        world.lock().metadata.last_timeout = timeout.to_owned();
    }
    next.run(request).await
}

/// What the caller of a gateway has signed can come along with the first call.
async fn admit_along(State(world): State<Shared>, mut request: Request, next: Next) -> Response {
    let shown = request.headers().get(AUTHORIZATION).and_then(|shown| shown.to_str().ok());
    let shown = shown.and_then(|shown| signed::from_credential(shown.strip_prefix("Bearer ")?));
    let Some(shown) = shown else { return next.run(request).await };
    if world.lock().metadata.takes_nothing_along {
        return metadata::error(ErrorCode::Unauthenticated).into_http();
    }
    let answer = metadata::gateways::admitted(&shown);
    let mut response = if answer.ticket.is_empty() {
        metadata::error(ErrorCode::PermissionDenied).into_http()
    } else {
        let ticket = HeaderValue::from_str(&format!("Bearer {}", answer.ticket)).unwrap();
        request.headers_mut().insert(AUTHORIZATION, ticket);
        next.run(request).await
    };
    let answer = HeaderValue::from_str(&signed::to_header(&answer)).unwrap();
    response.headers_mut().insert(signed::HEADER, answer);
    response
}

fn tls(authority: &Authority, role: Role, name: &str) -> Tls {
    let identity = Identity::new(CLUSTER, role, NodeId::new(name).unwrap());
    let issued = authority.issue(&identity, &[], &SystemClock::new()).unwrap();
    Tls::server(authority.cert_pem().as_bytes(), issued.cert_pem.as_bytes(), issued.key_pem.as_bytes())
        .unwrap()
}

async fn serve(
    world: &Shared,
    authority: &Authority,
    role: Role,
    name: &str,
    routes: tonic::service::Routes,
) -> (String, AbortHandle) {
    let tls = tls(authority, role, name);
    let listener = TlsListener::bind("127.0.0.1:0", tls, ListenLimits::default()).await.unwrap();
    let address = listener.local_addr().to_string();
    let router = routes.into_axum_router().layer(from_fn_with_state(world.clone(), admit_along));
    let router = router.layer(from_fn_with_state(world.clone(), note_call));
    let server = tokio::spawn(async move {
        let _ = transport::serve(listener, router, std::future::pending(), ServeOptions::default()).await;
    });
    (address, server.abort_handle())
}
