//! The task that owns the swarm. It takes one command or one event at a time, and never waits for anything else. [`calls`]:
//! whom it calls. [`dht`]: what it asks the DHT, and tells it. [`gossip`]: PubSub.

mod calls;
mod dht;
mod gossip;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use dfs_types::{Clock as _, DfsError, ErrorCode, SystemClock};
use futures::StreamExt as _;
use libp2p::core::ConnectedPoint;
use libp2p::core::transport::ListenerId;
use libp2p::kad::{self, QueryId};
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionError, ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, gossipsub, identify, mdns, ping};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};

use self::calls::Call;
use self::dht::Question;
use super::swarm::{Membership, Protocols, ProtocolsEvent};
use super::{Command, Connected, Overview};
use crate::addresses::{ip_of, is_webrtc};
use crate::bitswap::{Exchange, OwnBlocks};
use crate::pubsub::inbox::Inbox;

/// How often bootstrap peers and relays are called, as long as we are not connected to them.
const CALL: Duration = Duration::from_secs(20);
/// How long the ports may take to open.
const LISTEN: Duration = Duration::from_secs(10);

/// Its task runs until it is dropped.
pub struct Node<B> {
    swarm: Swarm<Protocols>,
    commands: mpsc::Receiver<Command>,
    exchange: Exchange<B>,
    membership: Membership,
    peers: BTreeMap<PeerId, Known>,
    questions: HashMap<QueryId, Question>,
    calls: HashMap<ConnectionId, Call>,
    /// Relays that pass on connections to us, or were asked to.
    relayed: HashMap<ListenerId, Multiaddr>,
    /// Counts peers of the DHT that came while there were few. They may be the first who can keep what we announce.
    newcomers: watch::Sender<u64>,
    inbox: Inbox,
    clock: SystemClock,
}

/// A connected peer.
struct Known {
    address: Multiaddr,
    agent: String,
    /// It takes part in the same DHT.
    in_dht: bool,
}

impl<B: OwnBlocks> Node<B> {
    /// Opens the ports. Returns where the bridge listens, and what counts new peers of the DHT.
    ///
    /// # Errors
    /// `io` if a port cannot be opened.
    pub async fn start(
        mut swarm: Swarm<Protocols>,
        commands: mpsc::Receiver<Command>,
        exchange: Exchange<B>,
        membership: Membership,
    ) -> Result<(Self, Vec<Multiaddr>, watch::Receiver<u64>), DfsError> {
        for address in &membership.listen {
            let failed = |error| DfsError::new(ErrorCode::Io, format!("listen: {address}: {error}"));
            swarm.listen_on(address.clone()).map_err(failed)?;
        }
        for address in &membership.advertise {
            swarm.add_external_address(address.clone());
        }
        let (newcomers, come) = watch::channel(0);
        let clock = SystemClock::new();
        let mut node = Self {
            swarm,
            commands,
            exchange,
            membership,
            peers: BTreeMap::new(),
            questions: HashMap::new(),
            calls: HashMap::new(),
            relayed: HashMap::new(),
            newcomers,
            inbox: Inbox::new(clock.unix_millis()),
            clock,
        };
        let opened = timeout(LISTEN, async {
            let mut open = HashSet::new();
            while open.len() < node.membership.listen.len() {
                let event = node.swarm.select_next_some().await;
                match &event {
                    SwarmEvent::NewListenAddr { listener_id, .. } => {
                        open.insert(*listener_id);
                    }
                    SwarmEvent::ListenerClosed { reason: Err(error), .. }
                    | SwarmEvent::ListenerError { error, .. } => return Err(error.to_string()),
                    _ => {}
                }
                node.happened(event);
            }
            Ok(())
        });
        let reason = match opened.await {
            Ok(Ok(())) => {
                node.moved();
                let addresses = node.swarm.listeners().cloned().collect();
                return Ok((node, addresses, come));
            }
            Ok(Err(reason)) => reason,
            Err(_) => "the ports do not open".to_owned(),
        };
        Err(DfsError::new(ErrorCode::Io, format!("listen: {reason}")))
    }

    pub async fn run(mut self) {
        let mut call = interval(CALL);
        call.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                command = self.commands.recv() => match command {
                    Some(command) => self.obey(command),
                    None => return,
                },
                event = self.swarm.select_next_some() => self.happened(event),
                _ = call.tick() => self.call_friends(),
            }
        }
    }

    fn obey(&mut self, command: Command) {
        let protocols = self.swarm.behaviour_mut();
        match command {
            Command::OpenStream { peer, reply } => protocols.bitswap.open(peer, reply),
            Command::Connect { peer, addresses, reply } => self.connect(peer, addresses, reply),
            Command::Part { peer } => {
                protocols.gate.part(peer);
                // An error says that it has left already.
                let _ = self.swarm.disconnect_peer_id(peer);
            }
            Command::FindProviders { key, found } => {
                let question = protocols.kad.get_providers(key);
                self.questions.insert(question, Question::Providers(found));
            }
            Command::FindRecords { key, found } => {
                let question = protocols.kad.get_record(key);
                self.questions.insert(question, Question::Records(found));
            }
            Command::Announce { key, reply } => {
                // Others drop what comes without an address, and nobody would find it until it is announced again.
                let reachable = protocols.kad.store_mut().is_reachable();
                // Our own records have no bound here, so this cannot fail.
                if reachable && let Ok(question) = protocols.kad.start_providing(key) {
                    self.questions.insert(question, Question::Announced(reply));
                }
            }
            Command::Withdraw { key } => protocols.kad.stop_providing(&key),
            Command::Broadcast { roots } => self.broadcast(&roots),
            Command::ListAnnouncements { after, reply } => {
                let _ = reply.send(self.announcements(&after));
            }
            Command::Look { reply } => {
                let _ = reply.send(self.look());
            }
        }
    }

    fn look(&mut self) -> Overview {
        let addresses = self.swarm.listeners().chain(self.swarm.external_addresses());
        let mut addresses: Vec<Multiaddr> = addresses.cloned().collect();
        addresses.sort_unstable();
        addresses.dedup();
        let peers = self.peers.iter().map(|(peer, known)| Connected {
            peer: *peer,
            addresses: vec![known.address.clone()],
            agent: known.agent.clone(),
        });
        let peers = peers.collect();
        let routed = self.routed();
        let records = self.swarm.behaviour_mut().kad.store_mut().of_others();
        Overview { addresses, peers, routed, records, protocol: self.membership.dht().to_string() }
    }

    fn happened(&mut self, event: SwarmEvent<ProtocolsEvent>) {
        match event {
            SwarmEvent::Behaviour(event) => self.heard(event),
            SwarmEvent::NewListenAddr { address, .. } => {
                tracing::info!(%address, "peers can connect");
                // In a private network, others reach us where we listen. Peers of the Internet are asked first.
                if !self.membership.is_public() {
                    self.swarm.add_external_address(address);
                    self.moved();
                }
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.swarm.remove_external_address(&address);
                self.moved();
            }
            SwarmEvent::ExternalAddrConfirmed { .. } | SwarmEvent::ExternalAddrExpired { .. } => self.moved(),
            SwarmEvent::ConnectionEstablished {
                peer_id, connection_id, endpoint, num_established, ..
            } => {
                if num_established.get() == 1 {
                    self.joined(peer_id, &endpoint);
                }
                self.reached(connection_id, peer_id);
                self.met(peer_id);
                self.make_room(&peer_id);
                self.ask_relays();
            }
            SwarmEvent::ConnectionClosed { peer_id, num_established: others, cause, .. } => {
                tracing::debug!(peer = %peer_id, others, ?cause, "a connection has ended");
                if others == 0 {
                    self.peers.remove(&peer_id);
                    self.exchange.left(peer_id);
                } else if !matches!(cause, Some(ConnectionError::KeepAliveTimeout)) {
                    // Nothing was under way on one that nobody used.
                    self.exchange.lost(peer_id);
                }
            }
            SwarmEvent::OutgoingConnectionError { connection_id, peer_id, error } => {
                tracing::debug!(?peer_id, %error, "a peer cannot be reached");
                self.not_reached(connection_id, &error);
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                tracing::debug!(from = %send_back_addr, %error, "a connection was not made");
            }
            SwarmEvent::ListenerError { error, .. } => tracing::warn!(%error, "a port does not work well"),
            SwarmEvent::ListenerClosed { listener_id, reason, addresses } => {
                match self.relayed.remove(&listener_id) {
                    Some(relay) => {
                        tracing::warn!(%relay, ?reason, "the relay does not pass on connections any more")
                    }
                    None => tracing::error!(?addresses, ?reason, "a port is closed"),
                }
            }
            _ => {}
        }
    }

    fn joined(&mut self, peer: PeerId, endpoint: &ConnectedPoint) {
        let address = endpoint.get_remote_address().clone();
        self.exchange.joined(peer, ip_of(&address));
        self.peers.insert(peer, Known { address, agent: String::new(), in_dht: false });
    }

    fn heard(&mut self, event: ProtocolsEvent) {
        match event {
            ProtocolsEvent::Bitswap(incoming) => self.exchange.take(incoming),
            ProtocolsEvent::Identify(identify::Event::Received { peer_id, info, .. }) => {
                self.introduced(peer_id, info);
            }
            ProtocolsEvent::Kad(kad::Event::OutboundQueryProgressed { id, result, stats, step }) => {
                self.answered(id, result, &stats, step.last);
            }
            ProtocolsEvent::Gossip(gossipsub::Event::Message { message, .. }) => self.received(&message),
            // The WebRTC library does not report that a browser has left.
            ProtocolsEvent::Ping(ping::Event {
                peer,
                connection,
                result: Err(ping::Failure::Timeout | ping::Failure::Other { .. }),
            }) if self.peers.get(&peer).is_some_and(|known| is_webrtc(&known.address)) => {
                self.swarm.close_connection(connection);
            }
            ProtocolsEvent::Mdns(mdns::Event::Discovered(found)) => {
                for (peer, address) in found {
                    if !self.swarm.is_connected(&peer) {
                        self.call(DialOpts::peer_id(peer).addresses(vec![address]).build());
                    }
                }
            }
            _ => {}
        }
    }
}
