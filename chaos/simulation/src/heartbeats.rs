//! What a node does by itself: it registers, sends heartbeats, probes the peer that the leader names, and scrubs its disk.

use std::time::Duration;

use chunk_format::grant::NodeKeys;
use dfs_proto::transfers::PROBE_BYTES;
use dfs_proto::v1;
use dfs_types::limits::{HEARTBEAT_DEADLINE_MS, MIB, NODE_HEARTBEAT_MS};
use dfs_types::{ChunkKey, DfsError, ErrorCode, Incarnation, NodeId, Secret};
use tokio::time::{Instant, timeout};

use crate::network::Server;
use crate::node::{Disk, Node, NodeMemory, Trouble};
use crate::world::{State, World, sleep_ms};

const DEADLINE: Duration = Duration::from_millis(HEARTBEAT_DEADLINE_MS);
/// As in `crates/server-kit/src/write_stalls.rs`.
const STALLED_AFTER_MS: u64 = 3_000;

/// Starts a new server with an empty disk. None: in a failure domain of its own.
pub fn join(world: &World, domain: Option<usize>) {
    let index = world.with(|state| {
        let number = state.nodes.len() + 1;
        let domain = domain.unwrap_or(number);
        let node = Node {
            name: NodeId::new(format!("n{number}")).expect("a valid name"),
            domain: format!("d{domain}"),
            zone: domain.checked_rem(state.profile.zones).map(|zone| format!("z{zone}")).unwrap_or_default(),
            capacity: state.random.within(48..=96) * MIB,
            incarnation: state.draw_incarnation(),
            is_formatted: false,
            disk: Disk::new(),
            snapshot: Disk::new(),
            troubles: Default::default(),
            hung_since: Instant::now(),
            is_gone: false,
            starts: 0,
            memory: NodeMemory::default(),
        };
        state.announce(format!("{} joins in {} with {} MiB", node.name, node.domain, node.capacity / MIB));
        state.nodes.push(node);
        number - 1
    });
    let server = Server { world: world.clone(), index };
    world.spawn(server.clone().scrub());
    world.spawn(server.keep_beating());
}

impl State {
    pub fn draw_incarnation(&mut self) -> Incarnation {
        let mut incarnation = Incarnation::default();
        self.random.fill(&mut incarnation.0);
        incarnation
    }
}

impl Server {
    async fn scrub(self) {
        let period_ms = self.world.with(|state| state.profile.scrub_ms);
        loop {
            self.world.pause(period_ms / 2..=period_ms).await;
            _ = self.serve(|node| {
                let keys: Vec<ChunkKey> = node.disk.keys().copied().collect();
                keys.into_iter().for_each(|key| node.verify(key));
                Ok(())
            });
        }
    }

    async fn keep_beating(self) {
        while !self.node(|node| node.is_gone) {
            if !matches!(timeout(DEADLINE, self.beat()).await, Ok(Ok(true))) {
                sleep_ms(NODE_HEARTBEAT_MS).await;
            }
        }
    }

    /// True if the next call is due at once.
    async fn beat(&self) -> Result<bool, DfsError> {
        self.message().await?;
        self.note_heard(self.node(|node| node.incarnation));
        if self.node(|node| node.memory.is_registered) {
            self.heartbeat().await
        } else {
            self.register().await
        }
    }

    fn note_heard(&self, incarnation: Incarnation) {
        self.world.with(|state| {
            let now = state.now_ms();
            if let Some(leader) = &mut state.leader {
                leader.heard_ms.insert(incarnation, now);
            }
        });
    }

    async fn register(&self) -> Result<bool, DfsError> {
        let (starts, request) = self.node(|node| (node.starts, registration(node)));
        let (manager, incarnation) = (self.world.manager()?, self.node(|node| node.incarnation));
        let response = manager.register_node(request, Instant::now() + DEADLINE).await?;
        self.note_heard(incarnation);
        self.message().await?;
        self.node(|node| {
            if node.starts == starts && node.is_formatted {
                node.memory.keys =
                    Secret::from_slice(&response.node_secret).map(|secret| NodeKeys::derive(&secret));
                node.memory.is_registered = true;
            }
            node.is_formatted |= node.starts == starts;
        });
        Ok(true)
    }

    async fn heartbeat(&self) -> Result<bool, DfsError> {
        let request = self.node(heartbeat);
        let response = self.world.manager()?.heartbeat(&request)?;
        self.message().await?;
        self.node(|node| {
            if response.register_again {
                node.memory.is_registered = false;
                return;
            }
            for fault in &request.faults {
                let key = ChunkKey::from_slices(&fault.realm_id, &fault.chunk_id).expect("made of a key");
                node.memory.faults.remove(&key);
            }
        });
        if let Some(peer) = response.probe {
            self.world.spawn(self.clone().probe_peer(peer));
        }
        Ok(response.register_again)
    }

    async fn probe_peer(self, address: v1::NodeAddress) {
        let (peer, began) = (Server::named(&self.world, &address.node_id), Instant::now());
        let there_and_back = 2 * PROBE_BYTES as u64;
        let bytes = match timeout(DEADLINE, self.transfer(Some(&peer), there_and_back)).await {
            Ok(Ok(())) => there_and_back,
            Ok(Err(error)) if error.code == ErrorCode::Unavailable => return,
            _ => 0,
        };
        let (kind, millis) = (v1::TransferKind::Probe.into(), began.elapsed().as_millis() as u64);
        let observed = v1::ObservedTransfers { node: Some(address), kind, transfers: 1, bytes, millis };
        self.node(|node| node.memory.transfers.push(observed));
    }
}

fn registration(node: &Node) -> v1::RegisterNodeRequest {
    v1::RegisterNodeRequest {
        node_id: node.name.to_string(),
        incarnation: node.incarnation.to_vec().into(),
        address: node.address(),
        domain: node.domain.clone(),
        zone: node.zone.clone(),
        capacity: node.capacity,
        used: node.used(),
        empty_directory: (!node.is_formatted)
            .then(|| v1::EmptyDirectory { format: true, ..Default::default() }),
        ..Default::default()
    }
}

fn heartbeat(node: &mut Node) -> v1::HeartbeatRequest {
    let fault = |(key, corrupt): (&ChunkKey, &bool)| v1::ChunkFault {
        realm_id: key.realm.to_vec().into(),
        chunk_id: key.chunk.to_vec().into(),
        corrupt: *corrupt,
    };
    let free = node.free();
    let disk_state = match free {
        _ if node.has(Trouble::ReadOnly) => v1::DiskState::ReadOnly,
        0 => v1::DiskState::Full,
        _ => v1::DiskState::Ok,
    };
    let hung_ms = node.hung_since.elapsed().as_millis() as u64;
    v1::HeartbeatRequest {
        node_id: node.name.to_string(),
        incarnation: node.incarnation.to_vec().into(),
        address: node.address(),
        capacity: node.capacity,
        used: node.used(),
        chunks: node.disk.len() as u64,
        free,
        disk_state: disk_state.into(),
        faults: node.memory.faults.iter().map(fault).collect(),
        transfers: std::mem::take(&mut node.memory.transfers),
        write_stalled_ms: if node.has(Trouble::Hung) && hung_ms >= STALLED_AFTER_MS { hung_ms } else { 0 },
        zone: node.zone.clone(),
        answers_probes: true,
        ..Default::default()
    }
}
