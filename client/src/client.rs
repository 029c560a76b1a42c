//! The handle to a cluster: configuration, connections, and which nodes failed lately.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use admission::RateLimit;
use dfs_types::LeaseId;
use transport::Tls;

use crate::awake::Awake;
use crate::credential::Credential;
use crate::dial::Dials;
use crate::get::ChunkCache;
use crate::get::pace::Pace;
use crate::longest::Longest;
use crate::put::Memory;
use crate::read_batch::ReadBatcher;
use crate::rpc::Rpc;
use crate::servers::Servers;
use crate::{Config, Result};

/// A handle to one cluster. Cheap to clone; all clones share connections.
#[derive(Clone)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
    /// Content one transfer through this handle may hold.
    pub(crate) memory_bytes: u64,
    /// All reads through this handle and others take from this instead.
    pub(crate) shared_memory: Option<Memory>,
    /// These reads look here first.
    pub(crate) cache: Option<ChunkCache>,
    /// Changes through this handle are refused once it is revoked.
    pub(crate) lease: Option<LeaseId>,
    /// Changes through this handle have the caller's consent to new readers.
    pub(crate) allow_shared: bool,
    /// For the content that is put and read through this handle.
    pub(crate) rate_limit: Option<RateLimit>,
}

/// What clones share. The client of a gateway has one for each credential; these share everything but the credential.
pub(crate) struct Inner {
    pub config: Arc<Config>,
    pub rpc: Rpc,
    pub dials: Arc<Dials>,
    pub longest: Longest,
    pub awake: Awake,
    pub pace: Arc<Pace>,
}

impl Client {
    /// Prepares a client. No server is asked yet: connections are made by the first call, and again
    /// whenever one breaks, so a client made before the cluster is up works once it is.
    ///
    /// # Errors
    /// `invalid_argument` when the configuration cannot be used.
    pub async fn connect(config: Config) -> Result<Self> {
        let tls = Tls::client(&config.ca_pem, Some(config.cluster_id))?;
        let credential = Credential::of(&config)?;
        Self::with(config, tls, credential, false)
    }

    /// Only gateways may batch their reads.
    pub(crate) fn with(config: Config, tls: Tls, credential: Credential, batches: bool) -> Result<Self> {
        let longest = Longest::default();
        let awake = Awake::watch();
        let servers = Arc::new(Servers::new(&config)?);
        let dials = Arc::new(Dials::new(tls));
        let mut rpc = Rpc::new(Arc::clone(&servers), credential, longest.clone(), awake.clone());
        rpc.batcher = batches.then(|| ReadBatcher::new(servers, Arc::clone(&dials)));
        let memory_bytes = config.memory_bytes;
        let pace = Arc::new(Pace::new(config.parallel_chunks));
        let config = Arc::new(config);
        let inner = Arc::new(Inner { config, rpc, dials, longest, awake, pace });
        Ok(Self {
            memory_bytes,
            shared_memory: None,
            cache: None,
            lease: None,
            allow_shared: false,
            rate_limit: None,
            inner,
        })
    }

    /// A client by a `dfsctl.toml`.
    pub async fn from_config_file(path: impl AsRef<Path>) -> Result<Self> {
        Self::connect(Config::from_file(path)?).await
    }

    /// The configuration in use.
    pub fn config(&self) -> &Config {
        &self.inner.config
    }

    /// The address of the metadata server that answered last. A program that runs often and briefly can name it in the
    /// next one's configuration ([`Config::first_server`]), so that a server that hangs is not asked again each time.
    pub fn last_server(&self) -> Option<String> {
        self.inner.rpc.servers.last()
    }

    /// All addresses of metadata servers that the client knows: those of its configuration, and those of the members as an
    /// answer named them last. It begins with the one that is asked next.
    pub fn metadata_servers(&self) -> Vec<String> {
        self.inner.rpc.servers.all()
    }

    /// The longest that one operation took so far, with its retries, through this handle or a clone:
    /// a call of the metadata service, a chunk made durable, or a part of a chunk read. Transfers are
    /// made of many. Precise to 1 µs; zero before the first operation.
    pub fn longest_operation(&self) -> Duration {
        self.inner.longest.get()
    }

    /// The same client with another memory limit per transfer, for programs that run many transfers at once.
    pub fn with_memory_bytes(&self, bytes: u64) -> Self {
        Self { memory_bytes: bytes, ..self.clone() }
    }

    /// The same client, whose reads take their memory from `shared`, together with those of others. What they give counts
    /// until it is dropped. A read that gets no memory is slow, and goes on only when the bytes before were dropped.
    pub fn with_shared_memory(&self, shared: &Memory) -> Self {
        Self { shared_memory: Some(shared.clone()), ..self.clone() }
    }

    /// The memory that reads through this handle share with others, if they do.
    pub fn shared_memory(&self) -> Option<&Memory> {
        self.shared_memory.as_ref()
    }

    /// The same client, whose reads find chunks in a cache, together with those of others. Only reads with
    /// [shared memory](Self::with_shared_memory) use it.
    pub fn with_cache(&self, cache: &ChunkCache) -> Self {
        Self { cache: Some(cache.clone()), ..self.clone() }
    }

    /// The same client, whose puts and reads together move content no faster than `limit`, on average. Only bytes that travel
    /// count, so chunks that the cluster has already cost nothing. Waiting for the limit counts against no timeout.
    ///
    /// ```no_run
    /// # fn example(client: dfs_client::Client) {
    /// let ten_mib = std::num::NonZeroU64::new(10 << 20).unwrap();
    /// let slow = client.with_rate_limit(&dfs_client::RateLimit::new(ten_mib));
    /// # }
    /// ```
    pub fn with_rate_limit(&self, limit: &RateLimit) -> Self {
        Self { rate_limit: Some(limit.clone()), ..self.clone() }
    }

    /// The limit of [`with_rate_limit`](Self::with_rate_limit).
    pub fn rate_limit(&self) -> Option<&RateLimit> {
        self.rate_limit.as_ref()
    }

    /// Waits for the rate limit, for content that travels in a call of the metadata service.
    pub(crate) async fn pace_inline(&self, bytes: usize) {
        if let Some(limit) = self.rate_limit.as_ref().filter(|_| bytes > 0) {
            Box::pin(limit.take(bytes as u64)).await;
        }
    }

    pub(crate) fn operation(&self) -> Duration {
        self.inner.config.operation_deadline
    }

    pub(crate) fn patience(&self) -> Duration {
        self.inner.config.transfer_patience
    }
}

/// A compile-time check: programs spawn these calls, so their futures must be able to move between threads. A put
/// once borrowed its source over a call, and no task of a multi-threaded runtime could put anything.
#[cfg(test)]
const _: fn(Client) = |client| {
    fn moves<T: Send>(_: T) {}
    moves(client.put("/b/k", crate::Source::file("f"), crate::PutOptions::default()));
    moves(client.read("/b/k"));
    moves(client.prove("/b/k", crate::ProveOptions::default()));
    moves(async { client.leaf_prover("/b/k", &crate::Progress::new()).await?.prove(0).await });
    moves(client.list(crate::Listing::default()));
    moves(client.delete("/b/k", crate::Condition::default(), false));
};
