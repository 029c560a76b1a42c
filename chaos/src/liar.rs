//! A chunk server that lies. A proxy with the node's certificate withholds some chunks from every reader. The real server behind
//! it still has them, so it vouches for them in probes, inventories and receipts.

use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result};
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use dfs_proto::status::to_status;
use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, ErrorCode};
use prost::Message as _;
use tonic::transport::Channel;
use tower::ServiceExt as _;
use transport::{Dialer, Expect, ListenLimits, Role, ServeOptions, Tls, TlsListener};

use crate::cluster::Cluster;

const GRPC_PREFIX_BYTES: usize = 5;

pub struct LyingNode {
    server: Child,
    proxy: Arc<Proxy>,
    _runtime: tokio::runtime::Runtime,
}

struct Proxy {
    /// To the real server, as a metadata server and as a chunk server.
    control: Channel,
    data: Channel,
    lost: OnceLock<BTreeSet<ChunkId>>,
}

impl LyingNode {
    /// Starts the node again, so that it advertises the proxy's address. It is honest until [`Self::lose`].
    pub fn start(cluster: &Cluster, id: &str) -> Result<Self> {
        let mut line = command_line(cluster, id)?;
        let (own, members) = (tls(&line)?, tls(&command_line(cluster, "m1")?)?);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let listener =
            runtime.block_on(TlsListener::bind("127.0.0.1:0", own.clone(), ListenLimits::default()))?;
        let advertised = value_index(&line, "--advertise")?;
        let behind = std::mem::replace(&mut line[advertised], listener.local_addr().to_string());

        let inside = runtime.enter();
        let channel = |tls| Dialer::new(tls).channel(&behind, Expect::any(Role::ChunkServer));
        let proxy =
            Arc::new(Proxy { control: channel(members)?, data: channel(own)?, lost: OnceLock::new() });
        let router = axum::Router::new().fallback(respond).with_state(proxy.clone());
        runtime.spawn(transport::serve(listener, router, std::future::pending(), ServeOptions::default()));
        drop(inside);

        let log = std::fs::File::options().append(true).open(cluster.process(id)?.log)?;
        cluster.stop_process(id)?;
        let server = Command::new(&line[0])
            .args(&line[1..])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self { server, proxy, _runtime: runtime })
    }

    pub fn lose(&self, chunks: BTreeSet<ChunkId>) {
        self.proxy.lost.set(chunks).expect("chunks are lost once");
    }
}

impl Drop for LyingNode {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

async fn respond(State(proxy): State<Arc<Proxy>>, request: Request) -> Response {
    transport::admit(request.extensions());
    forward(&proxy, request)
        .await
        .unwrap_or_else(|error| tonic::Status::unavailable(error.to_string()).into_http())
}

async fn forward(proxy: &Proxy, request: Request) -> Result<Response> {
    let (mut head, mut body) = request.into_parts();
    // Otherwise the real server would offer the caller a stream, whose items would pass this proxy unseen.
    head.headers.remove("dfs-multiplex");
    if head.uri.path().ends_with("ChunkData/Get") {
        let bytes = to_bytes(body, 1 << 20).await?;
        let id = ChunkId::from_slice(&v1::GetRequest::decode(&bytes[GRPC_PREFIX_BYTES..])?.chunk_id)?;
        if proxy.lost.get().is_some_and(|lost| lost.contains(&id)) {
            return Ok(to_status(&DfsError::new(ErrorCode::ChunkNotFound, "this node has no such chunk"))
                .into_http());
        }
        body = bytes.into();
    }
    let channel = if head.uri.path().contains("ChunkControl") { &proxy.control } else { &proxy.data };
    Ok(channel.clone().oneshot(Request::from_parts(head, tonic::body::Body::new(body))).await?.map(Body::new))
}

fn command_line(cluster: &Cluster, id: &str) -> Result<Vec<String>> {
    let line = std::fs::read_to_string(format!("/proc/{}/cmdline", cluster.process(id)?.pid))?;
    Ok(line.split_terminator('\0').map(str::to_owned).collect())
}

fn value_index(line: &[String], flag: &str) -> Result<usize> {
    Ok(line.iter().position(|word| word == flag).with_context(|| format!("no {flag} in {line:?}"))? + 1)
}

fn tls(line: &[String]) -> Result<Tls> {
    let file = |flag| anyhow::Ok(std::fs::read(&line[value_index(line, flag)?])?);
    Ok(Tls::server(&file("--ca")?, &file("--cert")?, &file("--key")?)?)
}
