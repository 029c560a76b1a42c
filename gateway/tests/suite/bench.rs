//! A gateway in front of the fake cluster of the SDK, and clients that write their requests by hand. So they can also send
//! what no library would.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use dfs_client::DfsError;
use dfs_types::NodeId;
use dfs_types::limits::{GATEWAY_CACHE_BYTES, MIB};
use fake_cluster::Cluster;
use gateway::Behaviour;
use gateway::console::{ConsoleOptions, ConsoleSite};
use gateway::server::{Server, Setup, TrustedProxies};
use gateway::web::ipfs;
use server_kit::Shutdown;
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;
use transport::Role;

/// Longer than a gateway waits for a client that does nothing.
pub const DEADLINE: Duration = Duration::from_secs(60);
pub const KEY: &str = "authorization: Bearer dfs_test_key\r\n";
/// A signature of version 2, which is good for whatever headers a request has. The fake cluster takes every signature.
pub const SIGNED: &str = "authorization: AWS KEY:AAAA\r\ndate: Fri, 02 Jan 2026 03:04:05 GMT\r\n";

/// Waits with a time limit, so that a test that hangs fails and names the line.
#[track_caller]
pub fn wait<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let place = std::panic::Location::caller();
    async move {
        match tokio::time::timeout(DEADLINE, work).await {
            Ok(done) => done,
            Err(_) => panic!("no end in sight at {place}"),
        }
    }
}

/// Content that does not repeat itself.
pub fn data(length: usize, seed: u8) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new_keyed(&[seed; 32]).finalize_xof().fill(&mut bytes);
    bytes
}

pub struct Bench {
    pub cluster: Cluster,
    pub address: SocketAddr,
    pub s3_address: SocketAddr,
    pub console_address: Option<SocketAddr>,
    pub shutdown: Shutdown,
    server: JoinHandle<Result<(), DfsError>>,
}

impl Bench {
    pub async fn start() -> Self {
        Self::behind(TrustedProxies::default()).await
    }

    /// A gateway that believes these proxies.
    pub async fn behind(trusted_proxies: TrustedProxies) -> Self {
        Self::start_with(trusted_proxies, None, None).await
    }

    /// A gateway that does not give out what is in this file.
    pub async fn with_denylist(file: PathBuf) -> Self {
        Self::start_with(TrustedProxies::default(), Some(file), None).await
    }

    pub async fn with_console() -> Self {
        let (listen, site) = ("127.0.0.1:0".to_owned(), ConsoleSite::Loopback);
        let console = ConsoleOptions { listen, site, providers: Vec::new(), login_codes: None, s3_url: None };
        Self::start_with(TrustedProxies::default(), None, Some(console)).await
    }

    async fn start_with(
        trusted_proxies: TrustedProxies,
        denylist: Option<PathBuf>,
        console: Option<ConsoleOptions>,
    ) -> Self {
        server_kit::hardening::raise_open_files();
        let cluster = Cluster::start(3).await;
        let setup = Setup {
            console,
            follower_reads: false,
            id: NodeId::new("g1").unwrap(),
            s3_listen: "127.0.0.1:0".to_owned(),
            web_listen: "127.0.0.1:0".to_owned(),
            plain_http: true,
            links_on_s3_port: false,
            trusted_proxies,
            access_log: None,
            metrics_listen: None,
            drain: DEADLINE,
            metadata: cluster.metadata.clone(),
            domain: String::new(),
            socket_dir: None,
            memory: gateway::memory::MemoryPlan::LEAST,
            cache_bytes: GATEWAY_CACHE_BYTES,
            behaviour: Behaviour {
                region: "us-east-1".to_owned(),
                hosts: Vec::new(),
                default_cors: Vec::new(),
                md5_bytes: 64 * MIB,
            },
            ipfs: ipfs::Options { hosts: vec!["localhost".to_owned()], denylist, ..Default::default() },
            websites: Default::default(),
        };
        let (tls, shutdown) = (cluster.tls(Role::Gateway, "g1"), Shutdown::manual());
        let server = Server::start(setup, tls, shutdown.clone()).await.unwrap();
        let (address, s3_address) = (server.web_address(), server.s3_address());
        let (console_address, server) = (server.console_address(), tokio::spawn(server.finished()));
        Self { cluster, address, s3_address, console_address, shutdown, server }
    }

    pub async fn stop(self) {
        self.shutdown.trigger();
        wait(self.server).await.unwrap().unwrap();
    }

    pub async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Sends a request of somebody with a good key. `headers` end with a line end each.
    pub async fn ask(&self, request: &str, headers: &str, body: &[u8]) -> Answer {
        let length = body.len();
        self.ask_raw(request, &format!("{KEY}{headers}content-length: {length}\r\n"), body).await
    }

    pub async fn ask_raw(&self, request: &str, headers: &str, body: &[u8]) -> Answer {
        send(self.connect().await, request, headers, body).await
    }

    /// Sends a signed request to the port for S3.
    pub async fn ask_s3(&self, request: &str, headers: &str, body: &[u8]) -> Answer {
        let headers = format!("{SIGNED}{headers}content-length: {}\r\n", body.len());
        send(TcpStream::connect(self.s3_address).await.unwrap(), request, &headers, body).await
    }

    /// The same without a signature.
    pub async fn ask_s3_unsigned(&self, request: &str, headers: &str, body: &[u8]) -> Answer {
        let headers = format!("{headers}content-length: {}\r\n", body.len());
        send(TcpStream::connect(self.s3_address).await.unwrap(), request, &headers, body).await
    }

    /// Asks for something, and comes back when the answer has begun. Nobody reads it.
    pub async fn ask_and_never_read(&self, path: &str, headers: &str) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        // Otherwise the system takes 4 MB of each answer, and hundreds of them leave other tests no memory for connections.
        socket.set_recv_buffer_size(4096).unwrap();
        SockRef::from(&socket).set_tcp_mss(1400).unwrap();
        let mut stream = wait(socket.connect(self.address)).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        wait(stream.readable()).await.unwrap();
        stream
    }

    /// Waits until so many uploads are open.
    pub async fn uploads(&self, count: usize) {
        wait(self.cluster.world.until(|world| world.metadata.open_uploads() == count)).await;
    }
}

async fn send(mut stream: TcpStream, request: &str, headers: &str, body: &[u8]) -> Answer {
    let head = format!("{request} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{headers}\r\n");
    wait(stream.write_all(head.as_bytes())).await.unwrap();
    wait(stream.write_all(body)).await.unwrap();
    Answer::read(stream).await
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    head: String,
    pub body: Vec<u8>,
}

impl Answer {
    /// Reads all that the server sends until it ends the connection.
    pub async fn read(mut stream: TcpStream) -> Self {
        let mut bytes = Vec::new();
        wait(stream.read_to_end(&mut bytes)).await.unwrap();
        let end = bytes.windows(4).position(|window| window == b"\r\n\r\n").expect("an answer has a head");
        let body = bytes.split_off(end + 4);
        let head = String::from_utf8(bytes).unwrap();
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        Self { status, head, body }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().skip(1).filter_map(|line| line.split_once(": "));
        lines.find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}
