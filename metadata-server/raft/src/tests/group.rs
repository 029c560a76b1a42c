//! A group of members in one process, each with its own directory and TLS port, over real sockets.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::middleware::from_fn_with_state;
use dfs_proto::v1;
use dfs_types::limits::{CLUSTER_CALL_COUNTS_MS, LOG_RETENTION_BYTES};
use dfs_types::{ClusterId, NodeId, SystemClock};
use futures::future::join_all;
use server_kit::test_folder::TestFolder;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use transport::{
    Authority, ChannelPool, Dialer, Identity, ListenLimits, Role, ServeOptions, Tls, TlsListener,
};

use super::lossy::{self, HungDisk, Losses, Room};
use super::toy::{Toy, hash, tick, total};
use crate::kv::Compression;
use crate::space::Space;
use crate::{Consensus, Formation, ForwardHandler, RaftSettings};

pub(super) const CLUSTER: ClusterId = ClusterId([6; 16]);
/// Longest any single wait of a test may take.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// The longest time after which a member stands for election.
pub(super) const LONGEST_ELECTION: Duration = Duration::from_millis(2000);

pub(super) fn soon() -> Instant {
    Instant::now() + PATIENCE
}

struct NoForward;

#[async_trait::async_trait]
impl ForwardHandler for NoForward {
    async fn forward(&self, _: &NodeId, request: v1::ForwardRequest) -> v1::ForwardResponse {
        v1::ForwardResponse { payload: request.payload, ..Default::default() }
    }
}

/// What stays of a member when its process has ended.
pub(super) struct Place {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) dir: TestFolder,
    pub(super) tls: Tls,
    /// Keeps the port from others while no member listens on it.
    _port: TcpSocket,
}

pub(super) struct Running {
    pub(super) consensus: Consensus,
    pub(super) stop: oneshot::Sender<()>,
    pub(super) serving: JoinHandle<()>,
}

pub(super) struct Group {
    pub(super) authority: Authority,
    // Dropped before the places: a member ends before its folder goes.
    pub(super) running: BTreeMap<String, Running>,
    pub(super) places: BTreeMap<String, Place>,
    pub(super) losses: Losses,
    /// The disk of each running member.
    pub(super) rooms: BTreeMap<String, (Room, Arc<Space>)>,
    /// For members that start from now on.
    pub(super) cluster_call_counts_for: Duration,
    pub(super) founding_pause: Duration,
    pub(super) log_retention_bytes: u64,
    pub(super) reserve_bytes: u64,
    pub(super) read_lease: bool,
}

impl Group {
    pub(super) fn new() -> Self {
        let authority = Authority::create(CLUSTER, &SystemClock::new()).unwrap();
        Self {
            authority,
            places: BTreeMap::new(),
            running: BTreeMap::new(),
            losses: Losses::default(),
            rooms: BTreeMap::new(),
            cluster_call_counts_for: Duration::from_millis(CLUSTER_CALL_COUNTS_MS),
            founding_pause: Duration::ZERO,
            log_retention_bytes: LOG_RETENTION_BYTES,
            reserve_bytes: 0,
            read_lease: false,
        }
    }

    /// Gives a new member a free port, a certificate and an empty directory.
    pub(super) fn prepare(&mut self, name: &str) {
        let identity = Identity::new(CLUSTER, Role::MetadataServer, NodeId::new(name).unwrap());
        let issued = self.authority.issue(&identity, &[], &SystemClock::new()).unwrap();
        let (ca, cert, key) = (self.authority.cert_pem(), &issued.cert_pem, &issued.key_pem);
        let tls = Tls::server(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).unwrap();
        let port = TcpSocket::new_v4().unwrap();
        port.set_reuseaddr(true).unwrap();
        port.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = port.local_addr().unwrap().to_string();
        let place = Place { name: name.into(), address, dir: TestFolder::create(), tls, _port: port };
        self.places.insert(name.into(), place);
    }

    pub(super) async fn start(&mut self, name: &str) {
        let place = &self.places[name];
        let (room, space) = Room::new(self.reserve_bytes);
        self.rooms.insert(name.into(), (room, Arc::clone(&space)));
        let settings = RaftSettings {
            space,
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(1000),
            election_max: LONGEST_ELECTION,
            read_lease: self.read_lease,
            compression: Compression::None,
            block_cache_bytes: 4 << 20,
            snapshot_entries: 1_000_000,
            keep_entries: 0,
            erase_delay: Duration::ZERO,
            log_retention_bytes: Some(self.log_retention_bytes),
            cluster_call_counts_for: self.cluster_call_counts_for,
            founding_pause: self.founding_pause,
            ..RaftSettings::new(&place.name, &place.address, CLUSTER, place.dir.path())
        };
        let pool = ChannelPool::new(Dialer::new(place.tls.clone()));
        let consensus = Consensus::start_with(settings, pool, Arc::new(Toy)).await.unwrap();
        let service = consensus.raft_service(Arc::new(NoForward));
        let faults = (self.losses.clone(), name.to_owned());
        let router = tonic::service::Routes::new(service).into_axum_router();
        let router = router.layer(from_fn_with_state(faults, lossy::pass));
        // A member that has just ended closes its port a moment later.
        let deadline = soon();
        let listener = loop {
            match TlsListener::bind(&place.address, place.tls.clone(), ListenLimits::default()).await {
                Ok(listener) => break listener,
                Err(error) if Instant::now() > deadline => panic!("{error}"),
                Err(_) => tokio::task::yield_now().await,
            }
        };
        let (stop, stopped) = oneshot::channel();
        let options = ServeOptions { drain: Duration::from_millis(1), ..ServeOptions::default() };
        let serving = tokio::spawn(async move {
            let ended = async move { drop(stopped.await) };
            transport::serve(listener, router, ended, options).await;
        });
        self.running.insert(name.into(), Running { consensus, stop, serving });
    }

    /// Ends a member as if it was killed, as far as one process allows that: its port closes, and it hands nothing
    /// over. Returns when its directory is free.
    pub(super) async fn kill(&mut self, name: &str) {
        let Running { consensus, stop, serving } = self.running.remove(name).unwrap();
        drop(stop);
        serving.await.unwrap();
        timeout(PATIENCE, consensus.close()).await.expect("closed");
        self.places[name].dir.until_free();
    }

    /// A copy of a member's disk. The member is killed for it, and started again.
    pub(super) async fn copy_of_disk(&mut self, name: &str) -> TestFolder {
        let copy = TestFolder::create();
        self.kill(name).await;
        copy_all(self.places[name].dir.path(), copy.path()).unwrap();
        self.start(name).await;
        copy
    }

    pub(super) fn hang_disk(&self, name: &str) -> HungDisk {
        let (room, space) = &self.rooms[name];
        room.hang(space)
    }

    pub(super) fn wipe(&mut self, name: &str) {
        self.places.get_mut(name).unwrap().dir = TestFolder::create();
    }

    pub(super) fn initial(&self) -> BTreeMap<String, String> {
        self.places.values().map(|place| (place.name.clone(), place.address.clone())).collect()
    }

    pub(super) fn at(&self, name: &str) -> &Consensus {
        &self.running[name].consensus
    }

    /// A group that has formed.
    pub(super) async fn formed(names: &[&str]) -> Self {
        Self::new().form(names).await
    }

    pub(super) async fn form(self, names: &[&str]) -> Self {
        let mut group = self;
        for name in names {
            group.prepare(name);
        }
        for name in names {
            group.start(name).await;
        }
        let initial = group.initial();
        let forming = group.running.values().map(|member| member.consensus.form_cluster(&initial));
        let formations = timeout(PATIENCE, join_all(forming)).await.expect("formed");
        let formed = formations.iter().filter(|formation| *formation.as_ref().unwrap() == Formation::Formed);
        assert_eq!(formed.count(), 1);
        group
    }

    /// The members m1, m2 and m3, after all of them have applied one tick of this size.
    pub(super) async fn three_with_total(millis: u64) -> Self {
        let group = Self::formed(&["m1", "m2", "m3"]).await;
        group.propose(tick(millis)).await;
        group.agree().await;
        group
    }

    /// The name of the member that leads, once one does.
    pub(super) async fn leader(&self) -> String {
        let waits = self.running.iter().map(|(name, member)| {
            let mut leadership = member.consensus.leadership();
            Box::pin(async move {
                if leadership.wait_for(|lead| lead.leading).await.is_err() {
                    // It stopped itself, and will never lead.
                    std::future::pending::<()>().await;
                }
                name.clone()
            })
        });
        timeout(PATIENCE, futures::future::select_all(waits)).await.expect("a leader").0
    }

    /// The name of a running member that does not lead.
    pub(super) async fn follower(&self) -> String {
        let leader = self.leader().await;
        self.running.keys().find(|name| **name != leader).expect("more than one runs").clone()
    }

    /// The leader adds the member at its present address.
    pub(super) async fn add(&self, name: &str) {
        let leader = self.leader().await;
        self.at(&leader).add_member(name, &self.places[name].address, 1, soon()).await.unwrap();
    }

    /// Proposes to the present leader until it is done. The leader must not change meanwhile, because a tick that is
    /// proposed twice counts twice.
    pub(super) async fn propose(&self, command: v1::Command) -> v1::CommandResult {
        let leader = self.leader().await;
        self.at(&leader).propose(command, soon()).await.unwrap()
    }

    pub(super) async fn read_total(&self) -> u64 {
        let leader = self.leader().await;
        total(&self.at(&leader).read(soon()).await.unwrap())
    }

    /// Waits until all running members have applied what the leader has, then compares hashes.
    pub(super) async fn agree(&self) {
        // An entry with an unknown outcome may be committed meanwhile. Then it looks again.
        while !self.agree_at_once().await {}
    }

    /// False if a member had applied more by the time it was asked.
    async fn agree_at_once(&self) -> bool {
        let leader = self.leader().await;
        let view = self.at(&leader).read(soon()).await.unwrap();
        for (name, member) in &self.running {
            let mut progress = member.consensus.progress();
            let wanted = view.position().log_index();
            let reached = progress.wait_for(|now| now.applied.is_some_and(|id| id.index >= wanted));
            timeout(PATIENCE, reached).await.unwrap_or_else(|_| panic!("{name} does not catch up")).unwrap();
            let theirs = member.consensus.local_view().unwrap();
            if theirs.position() != view.position() {
                return false;
            }
            assert_eq!((total(&theirs), hash(&theirs)), (total(&view), hash(&view)), "{name}");
        }
        true
    }

    pub(super) async fn end(mut self) {
        for name in self.running.keys().cloned().collect::<Vec<_>>() {
            self.kill(&name).await;
        }
    }
}

pub(super) fn copy_all(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for file in fs::read_dir(from)? {
        let file = file?;
        let target = to.join(file.file_name());
        match file.file_type()?.is_dir() {
            true => copy_all(&file.path(), &target)?,
            false => drop(fs::copy(file.path(), target)?),
        }
    }
    Ok(())
}
