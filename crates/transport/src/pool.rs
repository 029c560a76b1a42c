//! Channels kept by address and expected server, so that calls to the same server share one
//! connection. Bounded: when full, the channel unused for longest makes room.

use std::sync::{Arc, Mutex, PoisonError};

use dfs_types::cache::LruCache;
use dfs_types::limits::MAX_POOLED_CHANNELS;
use tonic::transport::Channel;

use crate::dial::{Dialer, Expect};
use crate::error::TransportError;
use crate::identity::Role;
use crate::multiplex::MultiplexedChannel;

/// A cheap handle; clones share the channels.
#[derive(Clone)]
pub struct ChannelPool {
    dialer: Dialer,
    kept: Arc<Mutex<Kept>>,
}

struct Kept {
    /// Certificates have changed so often when the channels were made.
    changes: u64,
    channels: LruCache<(String, Expect), MultiplexedChannel>,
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
    pub fn new(dialer: Dialer) -> Self {
        Self { dialer, kept: Arc::new(Mutex::new(Kept::new(0))) }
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
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = self.dialer.tls().changes();
        if kept.changes != changes {
            *kept = Kept::new(changes);
        }
        address.clone_into(&mut kept.key.0);
        kept.key.1 = expect.clone();
        if let Some(channel) = kept.channels.get(&kept.key) {
            return Ok(channel);
        }
        let channel = MultiplexedChannel::new(self.dialer.channel(address, expect.clone())?);
        kept.channels.insert(kept.key.clone(), channel.clone());
        Ok(channel)
    }

    /// Forgets the channel of a connection that looks alive but does not answer. Calls that are on it may still finish;
    /// the next [`ChannelPool::get`] makes a new connection.
    pub fn discard(&self, address: &str, expect: &Expect) {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.channels.remove(&(address.to_owned(), expect.clone()));
    }

    /// Forgets all channels.
    #[deprecated = "the pool does this by itself when certificates are replaced"]
    pub fn discard_all(&self) {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        *kept = Kept::new(kept.changes);
    }
}
