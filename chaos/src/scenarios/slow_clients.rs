//! Clients of S3 that are slow, stop in the middle, or say that they will send more than they do. A gateway serves others
//! beside them, and its memory has a bound.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::limits::GATEWAY_MEMORY_BYTES;
use dfs_types::{Clock as _, DfsError, SystemClock};
use futures::stream::{self, StreamExt as _};
use s3_protocol::dates::iso as rfc3339;
use s3_protocol::sigv4::signature;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::task::JoinSet;
use transport::{Dialer, Expect, Role, Tls};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Process};
use crate::content;
use crate::shapes::Shapes;
use crate::wait::until;

pub const SLOW_S3_CLIENTS: Scenario = Scenario {
    name: "slow-s3-clients",
    about: "500 clients send a byte a second to a gateway, 50 never read, and others announce terabytes and go away. Puts and \
            gets go on beside them, and the gateway stays under 512 MiB.",
    run: slow_clients,
    ..Scenario::DEFAULT
};

const MIB: u64 = 1 << 20;
const TIB: u64 = 1 << 40;
/// They send a byte a second. Of five, one puts a small object, one 1 MiB, and three more than a deferred upload has.
const SLOW: usize = 500;
/// They ask for an object, and read only the beginning of the answer.
const SILENT: usize = 50;
/// Nothing of the others' objects fits into the buffers of their connections.
const LARGE: u64 = 32 * MIB;
/// What others do may take so long beside the slow clients, or twice as long as without them if the disk is slow. Usually it
/// takes a few seconds. A client that reads nothing is ended after 30 s.
const SERVED: Duration = Duration::from_secs(25);
const SOON: Duration = Duration::from_secs(20);

fn slow_clients(context: &Context) -> Result<()> {
    let options = ClusterOptions::default().set("DFS_MEMORY_BYTES", GATEWAY_MEMORY_BYTES);
    let cluster = Cluster::start(&options.metadata(1).chunk_servers(1).gateways(1))?;
    for bucket in ["slow", "bench"] {
        cluster.dfsctl(["bucket", "create", bucket, "--copies", "1"])?;
    }
    let source = cluster.scratch().join("large");
    content::write_file(&source, context.seed, "large", LARGE)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://slow/large")])?;
    let gateway = cluster.role("gateway")?.into_iter().next().context("a gateway")?;
    let caller = Caller::new(&cluster, &gateway)?;
    scenario(&cluster, &gateway, &caller).with_context(|| cluster.log_tails(12))
}

fn scenario(cluster: &Cluster, gateway: &Process, caller: &Caller) -> Result<()> {
    let others = || -> Result<_> {
        let begun = Instant::now();
        let figures = cluster.json(["bench", "s3", "--count", "100", "--parallel", "4", "--large", "32M"])?;
        Ok((figures, begun.elapsed()))
    };
    let (_, usual) = others()?;

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let (mut slow, silent) = runtime.block_on(async {
        caller.lie().await?;
        Ok::<_, anyhow::Error>((caller.send_slowly().await?, caller.never_read().await?))
    })?;
    // Long objects are uploads, so these clients were let in.
    let uploads = || cluster.json(["cluster", "status"])?["uploads"].as_u64().context("uploads");
    until("uploads of slow clients", SOON, || {
        let count = uploads()?;
        ensure!(count as usize >= SLOW / 5 * 3, "{count} uploads");
        Ok(())
    })?;

    let (figures, took) = others().context("others are not served")?;
    let peak = cluster.peak_bytes(gateway)?;
    println!(
        "  beside them: {:.1} s, and {:.1} s without them; gateway {} MiB at most",
        took.as_secs_f64(),
        usual.as_secs_f64(),
        peak / MIB
    );
    let shapes = Shapes::documented()?;
    shapes.check(shapes.of("bench s3")?, &figures, &[])?;
    ensure!(took < SERVED.max(2 * usual), "others waited");
    ensure!(peak < GATEWAY_MEMORY_BYTES, "the gateway had {} MiB", peak / MIB);
    ensure!(slow.try_join_next().is_none(), "a client that sent a byte a second was ended");

    drop((slow, silent));
    until("the uploads to be dropped", SOON, || {
        let count = uploads()?;
        ensure!((count as usize) < SLOW / 10, "{count} uploads");
        Ok(())
    })?;
    let bucket = cluster.json(["bucket", "show", "slow"])?;
    ensure!(bucket["usage"]["files"] == 1, "no body came to its end, but there is an object: {bucket}");
    Ok(())
}

trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// Somebody with a good S3 key, who writes requests by hand.
struct Caller {
    dialer: Dialer,
    address: String,
    access_key: String,
    secret_key: String,
}

impl Caller {
    fn new(cluster: &Cluster, gateway: &Process) -> Result<Self> {
        let variables = cluster.s3_variables()?;
        let tls = Tls::client(&std::fs::read(cluster.ca()?)?, None).map_err(DfsError::from)?;
        Ok(Self {
            dialer: Dialer::new(tls),
            address: gateway.addresses["s3"].clone(),
            access_key: variables["AWS_ACCESS_KEY_ID"].clone(),
            secret_key: variables["AWS_SECRET_ACCESS_KEY"].clone(),
        })
    }

    /// Sends the signed head of a request, on a connection of its own.
    async fn begin(&self, method: &str, path: &str, length: u64) -> Result<Box<dyn Wire>> {
        const HEADERS: &str = "host;x-amz-content-sha256;x-amz-date";
        let now = rfc3339(SystemClock::new().unix_millis()).replace(['-', ':'], "");
        let time = format!("{}Z", &now[..15]);
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let request = format!(
            "{method}\n{path}\n\nhost:gateway\nx-amz-content-sha256:UNSIGNED-PAYLOAD\nx-amz-date:{time}\n\n{HEADERS}\n\
             UNSIGNED-PAYLOAD"
        );
        let shown = v1::SignatureV4 {
            time: time.clone(),
            scope: scope.clone(),
            request: request.into(),
            ..Default::default()
        };
        let signature = signature(&shown, &self.secret_key).context("a request to S3")?;
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: gateway\r\nx-amz-content-sha256: UNSIGNED-PAYLOAD\r\nx-amz-date: {time}\r\n\
             content-length: {length}\r\nauthorization: AWS4-HMAC-SHA256 Credential={}/{scope},SignedHeaders={HEADERS},\
             Signature={}\r\n\r\n",
            self.access_key,
            hex(signature.as_ref())
        );
        let opened = self.dialer.open(&self.address, &Expect::any(Role::Gateway), &[b"http/1.1"]).await;
        let mut wire = opened.map_err(DfsError::from)?;
        wire.write_all(head.as_bytes()).await?;
        wire.flush().await?;
        Ok(Box::new(wire))
    }

    /// Announces more than an object can have, and then less, of which only a little comes.
    async fn lie(&self) -> Result<()> {
        let mut answer = [0; 12];
        self.begin("PUT", "/slow/huge", 5 * TIB).await?.read_exact(&mut answer).await?;
        ensure!(answer == *b"HTTP/1.1 400", "5 TiB in one request: {:?}", String::from_utf8_lossy(&answer));
        for number in 0..8u8 {
            let mut wire = self.begin("PUT", &format!("/slow/cut-{number}"), TIB).await?;
            wire.write_all(&vec![number; 8 * MIB as usize]).await?;
        }
        Ok(())
    }

    /// The tasks end when the gateway does not take anything more.
    async fn send_slowly(&self) -> Result<JoinSet<()>> {
        let begin = |number: usize| async move {
            let length = match number % 5 {
                0 => MIB / 100,
                1 => MIB,
                _ => 128 * MIB,
            };
            self.begin("PUT", &format!("/slow/{number}"), length).await
        };
        let mut begun = stream::iter(0..SLOW).map(begin).buffer_unordered(16);
        let mut tasks = JoinSet::new();
        while let Some(wire) = begun.next().await {
            let mut wire = wire?;
            tasks.spawn(async move {
                while wire.write_all(b"x").await.is_ok() && wire.flush().await.is_ok() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
        }
        Ok(tasks)
    }

    async fn never_read(&self) -> Result<Vec<Box<dyn Wire>>> {
        let mut silent = Vec::new();
        for _ in 0..SILENT {
            let mut wire = self.begin("GET", "/slow/large", 0).await?;
            let mut answer = [0; 12];
            wire.read_exact(&mut answer).await?;
            ensure!(answer == *b"HTTP/1.1 200", "{:?}", String::from_utf8_lossy(&answer));
            silent.push(wire);
        }
        Ok(silent)
    }
}
