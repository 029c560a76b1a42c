//! Blocks of other peers. An `ipfs-bridge` fetches them, because it is the only program that speaks their protocols. What it
//! gives is checked here again, and kept in a bounded amount of memory.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dfs_client::Memory;
use dfs_client::v1::FetchRequest;
use dfs_client::v1::bridge_client::BridgeClient;
use dfs_proto::status::from_status;
use dfs_types::cache::LruCache;
use dfs_types::limits::{MAX_GRPC_MESSAGE_BYTES, MIB};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};
use ipfs_format::{Cid, inline_block};
use tonic::Request;
use tonic::transport::Channel;
use transport::{Dialer, Expect, Role, Tls};

use crate::blocks::checked;
use crate::own_places::Places;
use crate::{Blocks, Result};

/// How long the bridge may look for a block.
const PATIENCE: Duration = Duration::from_secs(20);
/// How much longer its answer may take.
const ANSWER: Duration = Duration::from_secs(5);
/// Blocks that all reads together fetch before they need them.
const AHEAD_BYTES: u64 = 32 * MIB;
/// Fetches that are remembered, so that nobody asks for the same block at the same time. When there are more, those that
/// nobody waits for any more are forgotten.
const MOST_COMING: usize = 1024;

type Answer = Result<Option<Bytes>>;
type Coming = BoxFuture<'static, Answer>;

/// The blocks of other peers, for one caller, such as a request to a gateway. Clones are for the same caller.
#[derive(Clone)]
pub struct Elsewhere {
    inner: Arc<Inner>,
    places: Arc<Places>,
}

struct Inner {
    bridge: BridgeClient<Channel>,
    blocks: LruCache<Cid, Bytes>,
    coming: Mutex<HashMap<Cid, WeakShared<Coming>>>,
    ahead: Memory,
}

impl Elsewhere {
    /// The bridge at `address`, which is HOST:PORT. It answers only those who have the certificate of a gateway. Blocks that
    /// were fetched stay in `cache_bytes` of memory.
    ///
    /// # Errors
    /// `invalid_argument` if this is no address.
    pub fn new(tls: Tls, address: &str, cache_bytes: usize) -> Result<Self> {
        let channel = Dialer::new(tls).channel(address, Expect::any(Role::Gateway))?;
        let inner = Inner {
            bridge: BridgeClient::new(channel).max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES),
            blocks: LruCache::with_max_bytes(cache_bytes),
            coming: Mutex::default(),
            ahead: Memory::new(AHEAD_BYTES),
        };
        Ok(Self { inner: Arc::new(inner), places: Arc::new(Places::new()) })
    }

    /// The same blocks for another caller. Each caller has places of its own, so it does not have to wait because others ask
    /// for what nobody has.
    pub fn for_another(&self) -> Self {
        Self { inner: Arc::clone(&self.inner), places: Arc::new(self.places.of_another()) }
    }

    /// The fetch of a block. All who want the same block meanwhile share it. It ends when nobody wants the block any more.
    fn coming(&self, cid: &Cid) -> Shared<Coming> {
        let mut coming = self.inner.coming.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(same) = coming.get(cid).and_then(WeakShared::upgrade) {
            return same;
        }
        if coming.len() >= MOST_COMING {
            coming.retain(|_, fetch| fetch.upgrade().is_some());
        }
        let (inner, wanted) = (Arc::clone(&self.inner), *cid);
        let fetch = async move { inner.fetch(&wanted).await }.boxed().shared();
        if let Some(weak) = fetch.downgrade() {
            coming.insert(*cid, weak);
        }
        fetch
    }
}

impl Blocks for Elsewhere {
    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
        if let Some(block) = inline_block(cid).or_else(|| self.inner.blocks.get(cid)) {
            return Ok(Some(block));
        }
        // Everybody who waits takes a place of his own, also if others wait for the same block. So nobody waits for the
        // place of somebody else.
        let _place = self.places.take().await;
        // It may have come meanwhile.
        if let Some(block) = self.inner.blocks.get(cid) {
            return Ok(Some(block));
        }
        self.coming(cid).await
    }

    fn memory(&self) -> Option<&Memory> {
        Some(&self.inner.ahead)
    }
}

impl Inner {
    async fn fetch(&self, cid: &Cid) -> Answer {
        let patience_ms = PATIENCE.as_millis() as u32;
        let mut request = Request::new(FetchRequest { cid: cid.to_bytes().into(), patience_ms });
        request.set_timeout(PATIENCE + ANSWER);
        let asked = self.bridge.clone().fetch(request).await;
        let answer = asked.map_err(|status| from_status(&status).context("the bridge to IPFS"))?.into_inner();
        if !answer.found {
            return Ok(None);
        }
        // This is a copy, because the original would keep the whole message in memory.
        let block = Bytes::copy_from_slice(&checked(cid, answer.block)?);
        self.blocks.insert_sized(*cid, block.clone(), block.len());
        Ok(Some(block))
    }
}
