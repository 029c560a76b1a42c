//! Chunk servers that run, and that the cluster does not take in. Each asks again every second, so a server
//! that asked a moment ago still waits. In the leader's memory only; a new leader hears them within a second.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use dfs_types::limits::{MAX_NODES, NODE_SUSPECT_MS};
use dfs_types::{DfsError, MonotonicMillis, NodeId};

/// One server that was refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaitingServer {
    pub address: String,
    /// Why it was refused, and what an operator can do.
    pub why: String,
    /// The stable word for that.
    pub reason: String,
    /// When it began to ask.
    pub since: MonotonicMillis,
    last: MonotonicMillis,
}

impl WaitingServer {
    fn waits(&self, now: MonotonicMillis) -> bool {
        now.saturating_sub(self.last) < NODE_SUSPECT_MS
    }
}

#[derive(Default)]
pub struct WaitingServers {
    servers: Mutex<BTreeMap<NodeId, WaitingServer>>,
    /// Those that have the chunks of an older cluster under the same id, and when each asked last.
    with_older_chunks: Mutex<BTreeMap<NodeId, MonotonicMillis>>,
}

impl WaitingServers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, WaitingServer>> {
        self.servers.lock().expect("the list is never left half written")
    }

    pub fn refused(&self, node: &NodeId, address: &str, error: &DfsError, now: MonotonicMillis) {
        let mut servers = self.lock();
        servers.retain(|_, server| server.waits(now));
        if servers.len() >= MAX_NODES && !servers.contains_key(node) {
            return;
        }
        let since = servers.get(node).map_or(now, |server| server.since);
        let (why, reason) = (error.message.clone(), error.reason());
        let server = WaitingServer { address: address.to_owned(), why, reason, since, last: now };
        servers.insert(node.clone(), server);
    }

    pub fn taken_in(&self, node: &NodeId) {
        self.lock().remove(node);
        self.older().remove(node);
    }

    fn older(&self) -> MutexGuard<'_, BTreeMap<NodeId, MonotonicMillis>> {
        self.with_older_chunks.lock().expect("the list is never left half written")
    }

    /// The server is refused because it has the chunks of an older cluster.
    pub fn has_older_chunks(&self, node: &NodeId, now: MonotonicMillis) {
        let mut older = self.older();
        if older.len() < MAX_NODES || older.contains_key(node) {
            older.insert(node.clone(), now);
        }
    }

    /// All of these that still ask.
    pub fn with_older_chunks(&self, now: MonotonicMillis) -> Vec<NodeId> {
        let mut older = self.older();
        older.retain(|_, last| now.saturating_sub(*last) < NODE_SUSPECT_MS);
        older.keys().cloned().collect()
    }

    pub fn get(&self, node: &NodeId, now: MonotonicMillis) -> Option<WaitingServer> {
        self.lock().get(node).filter(|server| server.waits(now)).cloned()
    }

    pub fn all(&self, now: MonotonicMillis) -> BTreeMap<NodeId, WaitingServer> {
        let mut servers = self.lock().clone();
        servers.retain(|_, server| server.waits(now));
        servers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_waits_as_long_as_it_asks() {
        let (servers, node) = (WaitingServers::default(), NodeId::new("n1").unwrap());
        let empty = DfsError::new(dfs_types::ErrorCode::NodeConflict, "empty");
        servers.refused(&node, "n1:3001", &empty, 1_000);
        servers.refused(&node, "n1:3001", &empty, 5_000);
        let server = servers.get(&node, 9_000).unwrap();
        assert_eq!((server.since, server.why.as_str()), (1_000, "empty"));
        assert!(servers.all(5_000 + NODE_SUSPECT_MS).is_empty());
        // It came back after a while: it waits since then.
        servers.refused(&node, "n1:3001", &empty, 60_000);
        assert_eq!(servers.get(&node, 60_000).unwrap().since, 60_000);
        servers.has_older_chunks(&node, 60_000);
        assert_eq!(servers.with_older_chunks(60_000), std::slice::from_ref(&node));
        servers.taken_in(&node);
        assert_eq!(servers.get(&node, 60_000), None);
        assert!(servers.with_older_chunks(60_000).is_empty());
        servers.has_older_chunks(&node, 60_000);
        assert!(servers.with_older_chunks(60_000 + NODE_SUSPECT_MS).is_empty());
    }
}
