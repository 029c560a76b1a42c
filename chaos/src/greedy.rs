//! A user who takes all that the servers give: thousands of requests at once, plans for chunks that never come, and
//! puts that are held open. It makes the calls directly, because the SDK would wait between them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use chunk_format::seal::sealed_length;
use dfs_client::v1::chunk_data_client::ChunkDataClient;
use dfs_client::v1::metadata_client::MetadataClient;
use dfs_client::v1::{self, put_request::Part};
use dfs_client::{Config, DfsError};
use dfs_types::NodeId;
use futures::StreamExt as _;
use tokio::runtime::Runtime;
use tonic::Request;
use tonic::transport::Channel;
use transport::{ChannelPool, Dialer, Expect, Role, Tls};

use crate::cluster::Cluster;

pub const BUCKET: &str = "greedy";
/// One connection takes 64 requests at once.
const CONNECTIONS: usize = 48;
const PER_CONNECTION: usize = 64;
/// Uploads that plan chunks and hold puts open.
const HOARDERS: usize = 48;
const CHUNKS_A_PLAN: usize = 8;
/// Connections to each chunk server, which the hoarders share.
const LANES: usize = 8;
const _: () = assert!(HOARDERS / LANES * CHUNKS_A_PLAN < PER_CONNECTION);
const CHUNK_BYTES: u64 = 16 << 20;
/// Between two tries of somebody who was refused.
const PAUSE: Duration = Duration::from_millis(20);

/// It goes on until this is dropped.
pub struct Greedy {
    done: Arc<Done>,
    _runtime: Runtime,
}

#[derive(Default)]
struct Done {
    requests: AtomicU64,
    refused: AtomicU64,
    planned_bytes: AtomicU64,
    /// Plans that found no room any more.
    without_room: AtomicU64,
    puts: AtomicU64,
}

/// What it did so far.
#[derive(Clone, Copy, Debug)]
pub struct Sum {
    pub requests: u64,
    pub refused: u64,
    pub planned_mib: u64,
    pub plans_without_room: u64,
    pub held_puts: u64,
}

#[derive(Clone)]
struct User {
    dialer: Dialer,
    lanes: Arc<[ChannelPool; LANES]>,
    metadata: Arc<[String]>,
    authorization: tonic::metadata::AsciiMetadataValue,
    done: Arc<Done>,
}

impl Greedy {
    /// Begins with the API key of a user who owns the bucket [`BUCKET`].
    pub fn start(cluster: &Cluster, api_key: &str) -> Result<Self> {
        let config = Config::from_file(cluster.data_dir().join("dfsctl.toml"))?;
        let tls = Tls::client(&config.ca_pem, Some(config.cluster_id)).map_err(DfsError::from)?;
        let done = Arc::new(Done::default());
        let dialer = Dialer::new(tls);
        let user = User {
            lanes: Arc::new(std::array::from_fn(|_| ChannelPool::new(dialer.clone()))),
            dialer,
            metadata: config.metadata.into(),
            authorization: format!("Bearer {api_key}").parse()?,
            done: Arc::clone(&done),
        };
        // One thread, so that it takes no more than one core from the servers of this machine.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        for connection in 0..CONNECTIONS {
            let channel = {
                // Connections need the runtime.
                let _inside = runtime.enter();
                user.metadata_server(connection)?
            };
            for number in 0..PER_CONNECTION {
                runtime.spawn(user.clone().ask(channel.clone(), number));
            }
        }
        for number in 0..HOARDERS {
            runtime.spawn(user.clone().hoard(number));
        }
        Ok(Self { done, _runtime: runtime })
    }

    pub fn sum(&self) -> Sum {
        let read = |value: &AtomicU64| value.load(Ordering::Relaxed);
        Sum {
            requests: read(&self.done.requests),
            refused: read(&self.done.refused),
            planned_mib: read(&self.done.planned_bytes) >> 20,
            plans_without_room: read(&self.done.without_room),
            held_puts: read(&self.done.puts),
        }
    }
}

impl User {
    fn metadata_server(&self, number: usize) -> Result<MetadataClient<Channel>> {
        let address = &self.metadata[number % self.metadata.len()];
        let channel = self.dialer.channel(address, Expect::any(Role::MetadataServer));
        Ok(MetadataClient::new(channel.map_err(DfsError::from)?))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.authorization.clone());
        request
    }

    /// Asks one question after another, most of which read many rows.
    async fn ask(self, mut client: MetadataClient<Channel>, number: usize) {
        loop {
            let answer = match number % 4 {
                0 => {
                    let all = v1::ListRequest { bucket: BUCKET.to_owned(), ..Default::default() };
                    client.list(self.request(all)).await.map(drop)
                }
                1 => client.check_copies(self.request(v1::CheckCopiesRequest::default())).await.map(drop),
                2 => client.cluster_status(self.request(v1::ClusterStatusRequest {})).await.map(drop),
                _ => client.list_buckets(self.request(v1::ListBucketsRequest::default())).await.map(drop),
            };
            self.done.requests.fetch_add(1, Ordering::Relaxed);
            if answer.is_err() {
                self.done.refused.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Begins uploads, plans chunks for them, and begins to put these without sending a byte.
    async fn hoard(self, number: usize) {
        for round in 0u64.. {
            if self.hoard_once(number, round).await.is_err() {
                self.done.refused.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn hoard_once(&self, number: usize, round: u64) -> Result<()> {
        let mut client = self.metadata_server(number)?;
        let position = client.list_buckets(self.request(v1::ListBucketsRequest::default())).await?;
        let mut request_id = vec![0; 16];
        getrandom::fill(&mut request_id).map_err(|error| anyhow::anyhow!("random numbers: {error}"))?;
        let seen_position = position.into_inner().position;
        let mutation = v1::Mutation { request_id: request_id.into(), seen_position, ..Default::default() };
        let begin = v1::InitUploadRequest {
            mutation: Some(mutation),
            path: format!("/{BUCKET}/{number}-{round}"),
            ..Default::default()
        };
        let upload = client.init_upload(self.request(begin)).await?.into_inner();
        let chunks: Vec<_> = (0..CHUNKS_A_PLAN as u32)
            .map(|index| {
                let name = format!("{number} {round} {index}");
                v1::SealedChunk {
                    index,
                    chunk_id: blake3::hash(name.as_bytes()).as_bytes().to_vec().into(),
                    sealed_length: sealed_length(CHUNK_BYTES),
                    must_send: false,
                    ..Default::default()
                }
            })
            .collect();
        let plan = v1::PlanChunksRequest {
            upload_id: upload.upload_id.clone(),
            sealed: chunks.clone(),
            ..Default::default()
        };
        let planned = client.plan_chunks(self.request(plan)).await.inspect_err(|_| {
            self.done.without_room.fetch_add(1, Ordering::Relaxed);
        })?;
        let planned = planned.into_inner().plans;
        self.done.planned_bytes.fetch_add(CHUNK_BYTES * planned.len() as u64, Ordering::Relaxed);
        let realm = &upload.realm_id;
        let puts = planned.iter().zip(&chunks).flat_map(|(plan, chunk)| {
            plan.nodes.iter().map(move |node| self.hold_put(number, realm, chunk, node))
        });
        futures::future::join_all(puts).await;
        Ok(())
    }

    /// Holds one put open until the node ends it.
    async fn hold_put(
        &self,
        number: usize,
        realm: &bytes::Bytes,
        chunk: &v1::SealedChunk,
        node: &v1::PlannedNode,
    ) -> Result<()> {
        let address = node.node.clone().context("a node without an address")?;
        let expect = Expect::server(Role::ChunkServer, NodeId::new(address.node_id)?);
        let channel = self.lanes[number % LANES].get(&address.address, &expect).map_err(DfsError::from)?;
        let header = v1::PutHeader {
            realm_id: realm.clone(),
            chunk_id: chunk.chunk_id.clone(),
            sealed_length: chunk.sealed_length,
            grant: node.grant.clone(),
            ask_first: true,
            ..Default::default()
        };
        let header = v1::PutRequest { part: Some(Part::Header(header)) };
        let stream = futures::stream::iter([header]).chain(futures::stream::pending());
        let mut answers = ChunkDataClient::new(channel).put(stream).await?.into_inner();
        self.done.puts.fetch_add(1, Ordering::Relaxed);
        while answers.message().await?.is_some() {}
        Ok(())
    }
}
