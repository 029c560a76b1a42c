//! Channels kept by address and expected server, so that calls to the same server share its
//! connections. Bounded: when full, the server unused for longest makes room.

use std::sync::{Arc, Mutex, PoisonError};

use dfs_types::cache::LruCache;
use dfs_types::limits::MAX_POOLED_CHANNELS;
use tokio::sync::Semaphore;
use tonic::transport::Channel;

use crate::connection_set::{CallLoad, ConnectionSet, PoolLimits};
use crate::dial::{Dialer, Expect};
use crate::error::TransportError;
use crate::identity::Role;
use crate::multiplex::MultiplexedChannel;

/// A cheap handle; clones share the channels.
#[derive(Clone)]
pub struct ChannelPool {
    dialer: Dialer,
    kept: Arc<Mutex<Kept>>,
    limits: PoolLimits,
    /// A permit for each connection beyond the first to its server.
    extra: Arc<Semaphore>,
}

struct Kept {
    /// Certificates have changed so often when the channels were made.
    changes: u64,
    channels: LruCache<(String, Expect), Arc<ConnectionSet>>,
    /// The key of the last look-up. The next one reuses its memory.
    key: (String, Expect),
}

impl Kept {
    fn new(changes: u64) -> Self {
        let key = (String::new(), Expect::any(Role::MetadataServer));
        Self { changes, channels: LruCache::with_max_entries(MAX_POOLED_CHANNELS), key }
    }
}

impl ChannelPool {
    /// With one connection to each server.
    pub fn new(dialer: Dialer) -> Self {
        Self::with_limits(dialer, PoolLimits::default())
    }

    pub fn with_limits(dialer: Dialer, limits: PoolLimits) -> Self {
        let extra = Arc::new(Semaphore::new(limits.extra));
        Self { dialer, kept: Arc::new(Mutex::new(Kept::new(0))), limits, extra }
    }

    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// The channel to `address`, made without connecting if there is none yet. After certificates were replaced or
    /// revoked, all are made again; calls on the old ones may still finish.
    pub fn get(&self, address: &str, expect: &Expect) -> Result<Channel, TransportError> {
        Ok(self.multiplexed(address, expect)?.channel())
    }

    /// The same connection, with its stream for small calls.
    pub fn multiplexed(&self, address: &str, expect: &Expect) -> Result<MultiplexedChannel, TransportError> {
        Ok(self.connections(address, expect)?.first())
    }

    /// A channel for one call, on another connection if the first is busy and the limits allow it. `is_small`: the call moves
    /// at most one data message. The channel is not marked by [`MultiplexedChannel::for_call`].
    pub fn least_busy(
        &self,
        address: &str,
        expect: &Expect,
        is_small: bool,
    ) -> Result<(MultiplexedChannel, CallLoad), TransportError> {
        let open = || self.open(address, expect);
        self.connections(address, expect)?.choose(is_small, self.limits, &self.extra, open)
    }

    fn open(&self, address: &str, expect: &Expect) -> Result<MultiplexedChannel, TransportError> {
        Ok(MultiplexedChannel::new(self.dialer.channel(address, expect.clone())?))
    }

    fn connections(&self, address: &str, expect: &Expect) -> Result<Arc<ConnectionSet>, TransportError> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = self.dialer.tls().changes();
        if kept.changes != changes {
            *kept = Kept::new(changes);
        }
        address.clone_into(&mut kept.key.0);
        kept.key.1 = expect.clone();
        if let Some(connections) = kept.channels.get(&kept.key) {
            return Ok(connections);
        }
        let connections = Arc::new(ConnectionSet::new(self.open(address, expect)?));
        kept.channels.insert(kept.key.clone(), Arc::clone(&connections));
        Ok(connections)
    }

    /// Forgets the channels to a server that looks alive but does not answer. Calls that are on them may still finish;
    /// the next [`ChannelPool::get`] makes a new connection.
    pub fn discard(&self, address: &str, expect: &Expect) {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.channels.remove(&(address.to_owned(), expect.clone()));
    }
}
