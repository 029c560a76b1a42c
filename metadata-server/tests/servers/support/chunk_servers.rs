//! Chunk servers that register and send heartbeats.

use std::time::Duration;

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::{Incarnation, NodeId, Secret};
use transport::Role;

use super::TestServer;
use super::fleet::FakeNode;

impl TestServer {
    /// A chunk server that registers and sends heartbeats until the test ends or it is silenced.
    pub async fn add_node(&mut self, name: &str, domain: &str) {
        self.add_node_with_room(name, domain, 1 << 39).await;
    }

    /// A chunk server that always says that it has room for so many bytes.
    pub async fn add_node_with_room(&mut self, name: &str, domain: &str, free: u64) {
        self.start_node(registration(name, domain), free).await.unwrap();
    }

    /// The same with the registration that the test wants, which may be refused.
    pub async fn start_node(
        &mut self,
        register: v1::RegisterNodeRequest,
        free: u64,
    ) -> Result<(), tonic::Status> {
        let (name, zone) = (register.node_id.clone(), register.zone.clone());
        let capacity = if register.capacity == 0 { 1 << 40 } else { register.capacity };
        let mut client = self.as_server(Role::ChunkServer, &name);
        let incarnation = Incarnation::from_slice(&register.incarnation).unwrap();
        {
            let _registering = self.fleet.registering.lock().await;
            let registered = client.register_node(register).await?.into_inner();
            let secret = Secret::from_slice(&registered.node_secret).unwrap();
            let mut nodes = self.fleet.nodes.lock().unwrap();
            let node = NodeId::new(name.as_str()).unwrap();
            // A data directory that comes back has what it had.
            let same = nodes.remove(&node).filter(|before| before.incarnation == incarnation);
            let chunks = same.map(|before| before.chunks).unwrap_or_default();
            nodes.insert(node, FakeNode { incarnation, secret, chunks });
        }
        let (fleet, node) = (self.fleet.clone(), NodeId::new(name.as_str()).unwrap());
        let mut beat = v1::HeartbeatRequest {
            node_id: name,
            incarnation: incarnation.to_vec().into(),
            capacity,
            free,
            zone,
            ..Default::default()
        };
        self.beating.push(tokio::spawn(async move {
            let mut every = tokio::time::interval(Duration::from_millis(50));
            loop {
                beat.scrub = fleet.scrub.lock().unwrap().get(&node).cloned();
                beat.disk_state =
                    fleet.disk_states.lock().unwrap().get(&node).map_or(0, |state| *state as i32);
                // Only a refusal ends them. A leader that could not answer for a moment hears the next one.
                if let Err(error) = client.heartbeat(beat.clone()).await
                    && !from_status(&error).is_retryable()
                {
                    return;
                }
                every.tick().await;
            }
        }));
        Ok(())
    }

    /// Ends the heartbeats of the `n`-th node that was added.
    pub fn silence(&self, n: usize) {
        self.beating[n].abort();
    }
}

/// What a chunk server of this name says when it begins.
pub fn registration(name: &str, domain: &str) -> v1::RegisterNodeRequest {
    let incarnation = blake3::hash(name.as_bytes()).as_bytes()[..16].to_vec();
    v1::RegisterNodeRequest {
        node_id: name.into(),
        incarnation: incarnation.into(),
        address: format!("{name}.test:3001"),
        domain: domain.into(),
        capacity: 1 << 40,
        version: "test".into(),
        ..Default::default()
    }
}
