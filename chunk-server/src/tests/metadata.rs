//! The metadata service of the tests. It registers every node, and remembers what the nodes said.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use chunk_format::grant::NodeKeys;
use dfs_proto::status::to_status;
use dfs_proto::v1::cluster_server::{Cluster, ClusterServer};
use dfs_proto::v1::{
    ChunkFault, HeartbeatRequest, HeartbeatResponse, Redundancy, RegisterNodeRequest, RegisterNodeResponse,
    RevokedCertificates,
};
use dfs_types::{ClusterId, DfsError, ErrorCode, Fingerprint, Secret};
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use transport::{Certificate, ListenLimits, Role, Tls, TlsListener, require_peer};

/// Cluster time stands still here. A node adds the few milliseconds that pass on its own clock during a test.
pub const CLUSTER_MS: u64 = 5_000_000;

#[derive(Clone)]
pub struct FakeMetadata {
    cluster: ClusterId,
    told: Arc<Mutex<Told>>,
    changed: watch::Sender<()>,
}

#[derive(Default)]
pub struct Told {
    /// The last registration of each node, and the first one.
    pub registered: BTreeMap<String, RegisterNodeRequest>,
    pub first: BTreeMap<String, RegisterNodeRequest>,
    pub registrations: usize,
    pub heartbeats: BTreeMap<String, HeartbeatRequest>,
    pub faults: Vec<ChunkFault>,
    /// The sum of all refusals that heartbeats have reported.
    pub refusals: u64,
    /// Nodes that get the answer "register again" to their next heartbeat.
    pub forgotten: Vec<String>,
    /// How often nodes with an empty data directory asked whether they may format it.
    pub asked_to_format: usize,
    /// What each of them said last.
    pub empty_directories: BTreeMap<String, dfs_proto::v1::EmptyDirectory>,
    /// Whether such nodes are refused.
    pub refuses_empty: bool,
    /// Whether it says that every data directory belongs to another cluster.
    pub refuses_all: bool,
    pub revoked: RevokedCertificates,
    /// With which each node registered last.
    pub certificates: BTreeMap<String, Fingerprint>,
    /// Addresses of the metadata servers.
    pub members: Vec<String>,
    pub paused_workers: Vec<String>,
}

pub fn node_secret(node: &str) -> Secret<32> {
    Secret::new(*blake3::hash(node.as_bytes()).as_bytes())
}

pub fn node_keys(node: &str) -> NodeKeys {
    NodeKeys::derive(&node_secret(node))
}

impl FakeMetadata {
    pub fn new(cluster: ClusterId) -> Self {
        Self { cluster, told: Arc::default(), changed: watch::Sender::new(()) }
    }

    pub async fn serve(&self, address: &str, tls: Tls) -> SocketAddr {
        let listener = TlsListener::bind(address, tls, ListenLimits::default()).await.unwrap();
        let bound = listener.local_addr();
        let router = Routes::new(ClusterServer::new(self.clone())).into_axum_router();
        tokio::spawn(transport::serve(listener, router, std::future::pending(), Default::default()));
        bound
    }

    pub fn refuse_empty(&self, refuse: bool) {
        self.told.lock().unwrap().refuses_empty = refuse;
    }

    /// Takes no node in, as the metadata service of another cluster.
    pub fn refuse_all(&self) {
        self.told.lock().unwrap().refuses_all = true;
    }

    /// Says from now on that the metadata servers are at these addresses.
    pub fn move_to(&self, members: Vec<String>) {
        self.told.lock().unwrap().members = members;
    }

    /// Revokes one more certificate.
    pub fn revoke(&self, fingerprint: Fingerprint) {
        let revoked = &mut self.told.lock().unwrap().revoked;
        revoked.fingerprints.push(fingerprint.to_vec().into());
        revoked.position += 1;
    }

    pub fn pause_workers(&self, names: &[&str]) {
        self.tell(|told| told.paused_workers = names.iter().map(|name| (*name).to_owned()).collect());
    }

    pub fn forget(&self, node: &str) {
        self.told.lock().unwrap().forgotten.push(node.to_owned());
    }

    /// Waits until `wanted` returns something about what the nodes said, and returns that.
    pub async fn until<T>(&self, wanted: impl Fn(&Told) -> Option<T>) -> T {
        let mut changes = self.changed.subscribe();
        loop {
            if let Some(found) = wanted(&self.told.lock().unwrap()) {
                return found;
            }
            changes.changed().await.unwrap();
        }
    }

    fn tell(&self, tell: impl FnOnce(&mut Told)) {
        tell(&mut self.told.lock().unwrap());
        self.changed.send_replace(());
    }
}

fn check_caller<T>(request: &Request<T>, node: &str) -> Result<(), Status> {
    let peer = require_peer(request.extensions(), Role::ChunkServer).map_err(|e| to_status(&e))?;
    if peer.id.as_str() == node {
        return Ok(());
    }
    Err(to_status(&DfsError::new(ErrorCode::PermissionDenied, "a node speaks for itself only")))
}

#[tonic::async_trait]
impl Cluster for FakeMetadata {
    async fn register_node(
        &self,
        request: Request<RegisterNodeRequest>,
    ) -> Result<Response<RegisterNodeResponse>, Status> {
        check_caller(&request, &request.get_ref().node_id)?;
        if self.told.lock().unwrap().refuses_all {
            let text = "the node's directory belongs to another cluster";
            return Err(to_status(&DfsError::new(ErrorCode::NodeConflict, text)));
        }
        let certificate =
            request.extensions().get::<Certificate>().expect("the caller has shown one").fingerprint;
        let request = request.into_inner();
        if let Some(empty) = &request.empty_directory {
            let mut refused = false;
            self.tell(|told| {
                told.asked_to_format += 1;
                told.empty_directories.insert(request.node_id.clone(), empty.clone());
                refused = told.refuses_empty;
            });
            return match refused {
                true => Err(to_status(&DfsError::new(ErrorCode::NodeConflict, "mount the disk"))),
                false => Ok(Response::new(RegisterNodeResponse::default())),
            };
        }
        let node_secret = node_secret(&request.node_id).expose().to_vec().into();
        let mut revoked = None;
        self.tell(|told| {
            revoked = Some(told.revoked.clone());
            told.certificates.insert(request.node_id.clone(), certificate);
            told.first.entry(request.node_id.clone()).or_insert_with(|| request.clone());
            told.registered.insert(request.node_id.clone(), request);
            told.registrations += 1;
        });
        Ok(Response::new(RegisterNodeResponse {
            cluster_id: self.cluster.to_vec().into(),
            node_secret,
            cluster_time_ms: CLUSTER_MS,
            epoch_floor: 1,
            position: 1 << 16,
            // There was no bucket yet.
            founding_id: Default::default(),
            history: None,
            lost: Vec::new(),
            revoked,
        }))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        check_caller(&request, &request.get_ref().node_id)?;
        let request = request.into_inner();
        let (mut register_again, mut revoked, mut members) = (false, None, Vec::new());
        let mut paused_workers = Vec::new();
        self.tell(|told| {
            revoked = Some(&told.revoked).filter(|all| all.position != request.revoked_position).cloned();
            members.clone_from(&told.members);
            paused_workers.clone_from(&told.paused_workers);
            register_again = told.forgotten.contains(&request.node_id);
            told.forgotten.retain(|node| *node != request.node_id);
            told.faults.extend(request.faults.iter().cloned());
            told.refusals += request.refusals.iter().map(|refusal| refusal.count).sum::<u64>();
            told.heartbeats.insert(request.node_id.clone(), request);
        });
        Ok(Response::new(HeartbeatResponse {
            cluster_time_ms: CLUSTER_MS,
            epoch_floor: 1,
            register_again,
            position: 1 << 16,
            interval_ms: 20,
            redundancy: Some(Redundancy { chunks: 4, copies: 10, wanted_copies: 12 }),
            revoked,
            members,
            paused_workers,
            founding_id: vec![0xf0; 16].into(),
            probe: None,
            idle_since: 0,
            history: None,
        }))
    }
}
