//! Several metadata servers that form a cluster.

use std::sync::Arc;

use dfs_types::SystemClock;
use metadata_server::config::Settings;
use metadata_server::server::Doors;
use server_kit::test_folder::TestFolder;
use tokio::net::TcpSocket;
use transport::Authority;

use super::clock::doors;
use super::{CLUSTER, TestServer};

/// A port that the system picks and gives to nobody else as long as this lives. It does not listen, so a server can.
pub fn held_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    socket
}

/// Several members, m1 and so on.
pub struct TestCluster {
    pub servers: Vec<TestServer>,
    authority: Arc<Authority>,
    /// NAME=ADDRESS of each member.
    initial: Vec<String>,
    /// Keeps their ports from others, also while a member is down.
    _ports: Vec<TcpSocket>,
}

impl TestCluster {
    pub async fn start(count: usize) -> Self {
        Self::start_with(count, |_| {}).await
    }

    pub async fn start_with(count: usize, change: impl Fn(&mut Settings) + Copy) -> Self {
        Self::start_with_doors(count, change, doors).await
    }

    pub async fn start_with_doors(
        count: usize,
        change: impl Fn(&mut Settings) + Copy,
        doors: impl Fn() -> Doors,
    ) -> Self {
        let authority = Arc::new(Authority::create(CLUSTER, &SystemClock::new()).unwrap());
        // Members must know each other's ports before they listen.
        let ports: Vec<_> = (0..count).map(|_| held_port()).collect();
        let addresses: Vec<String> =
            ports.iter().map(|port| port.local_addr().unwrap().to_string()).collect();
        let initial: Vec<String> = addresses
            .iter()
            .enumerate()
            .map(|(place, address)| format!("m{}={address}", place + 1))
            .collect();
        let mut servers = Vec::new();
        for (place, address) in addresses.iter().enumerate() {
            let name = format!("m{}", place + 1);
            let folder = TestFolder::create();
            let server =
                TestServer::begin(authority.clone(), &name, address, &initial, folder, change, doors()).await;
            servers.push(server);
        }
        for server in &servers {
            server.until_ready().await;
        }
        Self { servers, authority, initial, _ports: ports }
    }

    /// A server with a certificate of this cluster that forms another one, alone.
    pub async fn start_apart(&self, name: &str) -> TestServer {
        let (initial, folder) = ([format!("{name}=127.0.0.1:0")], TestFolder::create());
        let authority = self.authority.clone();
        let server =
            TestServer::begin(authority, name, "127.0.0.1:0", &initial, folder, |_| {}, doors()).await;
        server.until_ready().await;
        server
    }

    /// Starts the member called `name`, which has ended, again with an empty disk and at its old address. It forms a cluster
    /// alone.
    pub async fn start_alone(&self, name: &str) -> TestServer {
        let own = self.initial.iter().find(|part| part.starts_with(&format!("{name}="))).cloned();
        let own = own.expect("a member of this cluster");
        let address = own[name.len() + 1..].to_owned();
        let (authority, folder) = (self.authority.clone(), TestFolder::create());
        let server = TestServer::begin(authority, name, &address, &[own], folder, |_| {}, doors()).await;
        server.until_ready().await;
        server
    }

    /// Starts the member called `name`, which has ended, again with this disk. Does not wait until it is ready.
    pub async fn start_again(&self, name: &str, folder: TestFolder) -> TestServer {
        self.start_again_with(name, folder, |_| {}).await
    }

    /// The same with other settings.
    pub async fn start_again_with(
        &self,
        name: &str,
        folder: TestFolder,
        change: impl FnOnce(&mut Settings),
    ) -> TestServer {
        let own = self.initial.iter().find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
        let address = own.expect("a member of this cluster");
        let authority = self.authority.clone();
        TestServer::begin(authority, name, address, &self.initial, folder, change, doors()).await
    }
}
