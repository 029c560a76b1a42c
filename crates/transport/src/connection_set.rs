//! The connections to one server. One task drives a connection, so its TLS runs on one core. More connections are opened
//! while calls keep the others busy, and closed when they are idle, because each counts against the server's limits.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use dfs_types::limits::{GIB, MAX_STREAMS_PER_CONNECTION};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::TransportError;
use crate::multiplex::MultiplexedChannel;

/// Enough cores of TLS for more than a disk or a link of 100 Gbit/s carries.
pub(crate) const MAX_CONNECTIONS_PER_SERVER: usize = 16;
/// Connections of one pool beyond the first to each server. Without this bound, a thousand nodes that each open many to all others
/// would take more than a port allows.
const MAX_EXTRA_CONNECTIONS: usize = 64;
/// An extra connection is closed when it has had no call for a whole period of this length.
const EXTRA_CONNECTION_IDLE: Duration = Duration::from_secs(30);
/// A connection is busy with so many small calls, or with one large call. Small calls stay together, because they share writes.
const BUSY_LOAD: usize = MAX_STREAMS_PER_CONNECTION as usize / 2;

/// How many connections a [`ChannelPool`](crate::ChannelPool) may open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolLimits {
    /// To one server.
    pub per_server: usize,
    /// To all servers together, beyond the first to each.
    pub extra: usize,
    /// An extra connection is closed after one to two such periods without a call.
    pub idle: Duration,
}

impl Default for PoolLimits {
    fn default() -> Self {
        Self { per_server: 1, extra: MAX_EXTRA_CONNECTIONS, idle: EXTRA_CONNECTION_IDLE }
    }
}

impl PoolLimits {
    /// A connection to each server for every two cores and each GiB. The other cores hash and seal.
    pub fn for_machine(cores: usize, memory_bytes: u64) -> Self {
        let per_server =
            (cores as u64 / 2).min(memory_bytes / GIB).clamp(1, MAX_CONNECTIONS_PER_SERVER as u64);
        Self { per_server: per_server as usize, ..Self::default() }
    }
}

/// Counts a call as load on its connection. Keep it until the response has been read.
#[must_use]
pub struct CallLoad {
    load: Arc<AtomicUsize>,
    weight: usize,
}

impl Drop for CallLoad {
    fn drop(&mut self) {
        self.load.fetch_sub(self.weight, Ordering::Relaxed);
    }
}

/// Dropping it closes the connections, each after its last call.
pub(crate) struct ConnectionSet {
    /// Never empty. The first one stays.
    connections: Mutex<Vec<PooledConnection>>,
}

struct PooledConnection {
    channel: MultiplexedChannel,
    load: Arc<AtomicUsize>,
    was_used: bool,
    _extra: Option<OwnedSemaphorePermit>,
}

impl PooledConnection {
    fn new(channel: MultiplexedChannel, extra: Option<OwnedSemaphorePermit>) -> Self {
        Self { channel, load: Arc::default(), was_used: false, _extra: extra }
    }

    fn load(&self) -> usize {
        self.load.load(Ordering::Relaxed)
    }
}

impl ConnectionSet {
    pub fn new(first: MultiplexedChannel) -> Self {
        Self { connections: Mutex::new(vec![PooledConnection::new(first, None)]) }
    }

    pub fn first(&self) -> MultiplexedChannel {
        self.lock()[0].channel.clone()
    }

    /// The first connection that is not busy, else a new one, else the one with the least load. Taking the first lets the later
    /// ones become idle.
    pub fn choose(
        self: &Arc<Self>,
        is_small: bool,
        limits: PoolLimits,
        extra: &Arc<Semaphore>,
        open: impl FnOnce() -> Result<MultiplexedChannel, TransportError>,
    ) -> Result<(MultiplexedChannel, CallLoad), TransportError> {
        let mut connections = self.lock();
        let mut chosen = connections.iter().position(|connection| connection.load() < BUSY_LOAD);
        if chosen.is_none()
            && connections.len() < limits.per_server
            && let Ok(permit) = Arc::clone(extra).try_acquire_owned()
        {
            let added = PooledConnection::new(open()?, Some(permit));
            tokio::spawn(close_when_idle(Arc::downgrade(self), Arc::clone(&added.load), limits.idle));
            chosen = Some(connections.len());
            connections.push(added);
        }
        let least_loaded = || (0..connections.len()).min_by_key(|index| connections[*index].load());
        let index = chosen.or_else(least_loaded).expect("the first connection stays");
        let (connection, weight) = (&mut connections[index], if is_small { 1 } else { BUSY_LOAD });
        connection.was_used = true;
        connection.load.fetch_add(weight, Ordering::Relaxed);
        Ok((connection.channel.clone(), CallLoad { load: Arc::clone(&connection.load), weight }))
    }

    fn lock(&self) -> MutexGuard<'_, Vec<PooledConnection>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `load` identifies the connection.
async fn close_when_idle(set: Weak<ConnectionSet>, load: Arc<AtomicUsize>, idle: Duration) {
    loop {
        tokio::time::sleep(idle).await;
        let Some(set) = set.upgrade() else { return };
        let mut connections = set.lock();
        let Some(index) = connections.iter().position(|one| Arc::ptr_eq(&one.load, &load)) else { return };
        if !std::mem::take(&mut connections[index].was_used) && connections[index].load() == 0 {
            connections.remove(index);
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_follow_the_cores_that_have_memory() {
        let per_server = |cores, memory_bytes| PoolLimits::for_machine(cores, memory_bytes).per_server;
        assert_eq!([1, 2, 8, 64, 512].map(|cores| per_server(cores, 256 * GIB)), [1, 1, 4, 16, 16]);
        assert_eq!([0, GIB / 2, GIB, 4 * GIB].map(|bytes| per_server(64, bytes)), [1, 1, 1, 4]);
    }
}
