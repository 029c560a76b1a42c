//! Who may connect, and how many, and whom we may call. It is the first part of the swarm, so that a refused connection costs
//! nothing else.
//!
//! The limits of libp2p itself keep something of each peer that ever came. Here an entry ends with its connection.

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::net::IpAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent,
    ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;
use transport::network_of;

use crate::addresses::{PeerList, Reach, ip_of};

/// Connections of one peer at once. Two sides that connect to each other at the same moment have two.
const PER_PEER: usize = 4;
/// A peer that broke the protocol may come again after this time.
const PARTED: Duration = Duration::from_secs(60);
/// So many such peers are remembered.
const MOST_PARTED: usize = 1024;

/// What an operator has set.
#[derive(Clone, Debug)]
pub struct Limits {
    /// All connections. A quarter of the places is kept for those that we begin.
    pub connections: usize,
    /// Those that come from one IP address, or from one IPv6 network of a customer.
    pub per_address: usize,
    /// Addresses behind which there are many peers, and the connections that each of them may have.
    pub proxies: PeerList,
    pub per_proxy: usize,
    /// If it has entries, only these may connect.
    pub allowed: PeerList,
    pub denied: PeerList,
}

impl Limits {
    /// The address under which a connection from `ip` is counted, and how many that address may have.
    fn allowance(&self, ip: Option<IpAddr>) -> (Option<IpAddr>, usize) {
        if self.proxies.has_address(ip) {
            (ip, self.per_proxy)
        } else {
            (ip.map(network_of), self.per_address)
        }
    }

    fn wants(&self, peer: Option<&PeerId>, ip: Option<IpAddr>) -> bool {
        let Self { allowed, denied, .. } = self;
        let is_allowed =
            allowed.is_empty() || allowed.has_address(ip) || peer.is_none_or(|peer| allowed.has_peer(peer));
        is_allowed && !denied.has_address(ip) && !peer.is_some_and(|peer| denied.has_peer(peer))
    }

    /// Whether we may call a peer at this address. Where a name leads is only known when the connection is there.
    pub fn may_call(&self, peer: Option<&PeerId>, address: &Multiaddr) -> bool {
        ip_of(address).is_none_or(|ip| self.wants(peer, Some(ip)))
    }
}

/// Why somebody may not connect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    #[error("the operator does not want this peer")]
    Unwanted,
    #[error("this address is not in the network of the bridge")]
    OutOfReach,
    #[error("this peer has broken the protocol a moment ago")]
    Parted,
    #[error("there are too many connections")]
    Full,
    #[error("there are too many connections of this address")]
    FullForAddress,
    #[error("there are too many connections of this peer")]
    FullForPeer,
}

pub struct Gate {
    limits: Limits,
    reach: Reach,
    /// The connection that we begin next, if the operator has named its address. It may go anywhere.
    named: Option<ConnectionId>,
    /// Connections that exist or are being made.
    open: HashMap<ConnectionId, Open>,
    parted: VecDeque<(PeerId, Instant)>,
}

#[derive(Clone, Copy)]
struct Open {
    incoming: bool,
    /// The address of a peer that has called us. Of an IPv6 address, only the network counts.
    ip: Option<IpAddr>,
    peer: Option<PeerId>,
}

impl Gate {
    pub fn new(limits: Limits, reach: Reach) -> Self {
        Self { limits, reach, named: None, open: HashMap::new(), parted: VecDeque::new() }
    }

    /// The operator has named the addresses of this connection, which begins now.
    pub fn let_through(&mut self, id: ConnectionId) {
        self.named = Some(id);
    }

    /// Refuses a peer for a while.
    pub fn part(&mut self, peer: PeerId) {
        if self.parted.len() >= MOST_PARTED {
            self.parted.pop_front();
        }
        self.parted.push_back((peer, Instant::now() + PARTED));
    }

    /// The peers of which one should go, so that there is always a free place for the next one. Empty if there are enough
    /// places.
    pub fn crowd(&self, newcomer: &PeerId) -> Vec<PeerId> {
        let from = self.open.values().find(|open| open.peer == Some(*newcomer)).and_then(|open| open.ip);
        let (_, per_address) = self.limits.allowance(from);
        let neighbours = self.open.values().filter(|open| from.is_some() && open.ip == from);
        let guests = self.open.values().filter(|open| open.incoming);
        let is_crowded = |count: usize, places: usize| count > places - (places / 8).max(1);
        let crowd: Vec<&Open> = if is_crowded(neighbours.clone().count(), per_address) {
            neighbours.collect()
        } else if is_crowded(guests.clone().count(), self.for_guests()) {
            guests.collect()
        } else if is_crowded(self.open.len(), self.limits.connections) {
            self.open.values().collect()
        } else {
            Vec::new()
        };
        crowd.into_iter().filter_map(|open| open.peer).filter(|peer| peer != newcomer).collect()
    }

    /// Places for connections that come in.
    fn for_guests(&self) -> usize {
        self.limits.connections / 4 * 3
    }

    /// A connection comes in. Nothing but its address is known.
    fn arrive(&mut self, id: ConnectionId, address: &Multiaddr) -> Result<(), Refused> {
        let ip = ip_of(address);
        if self.limits.denied.has_address(ip) {
            return Err(Refused::Unwanted);
        }
        if self.open.values().filter(|open| open.incoming).count() >= self.for_guests() {
            return Err(Refused::Full);
        }
        let (ip, per_address) = self.limits.allowance(ip);
        let same = |open: &&Open| open.incoming && open.ip == ip;
        if ip.is_some() && self.open.values().filter(same).count() >= per_address {
            return Err(Refused::FullForAddress);
        }
        self.open.insert(id, Open { incoming: true, ip, peer: None });
        Ok(())
    }

    /// Refuses a call to an address outside of our network. Some protocols of libp2p call addresses that another peer has
    /// sent.
    fn must_reach(
        &mut self,
        id: ConnectionId,
        peer: Option<&PeerId>,
        addresses: &[Multiaddr],
    ) -> Result<(), Refused> {
        let named = self.named.take() == Some(id);
        if !addresses.iter().all(|address| self.limits.may_call(peer, address)) {
            return Err(Refused::Unwanted);
        }
        let good = named || addresses.iter().all(|address| self.reach.has(address));
        if good { Ok(()) } else { Err(Refused::OutOfReach) }
    }

    /// We begin a connection.
    fn depart(&mut self, id: ConnectionId, peer: Option<PeerId>) -> Result<(), Refused> {
        if peer.is_some_and(|peer| self.limits.denied.has_peer(&peer)) {
            return Err(Refused::Unwanted);
        }
        if self.open.len() >= self.limits.connections {
            return Err(Refused::Full);
        }
        self.open.insert(id, Open { incoming: false, ip: None, peer: None });
        Ok(())
    }

    /// The peer at the other end has shown who it is.
    fn meet(&mut self, id: ConnectionId, peer: PeerId, address: &Multiaddr) -> Result<(), Refused> {
        if !self.limits.wants(Some(&peer), ip_of(address)) {
            return Err(Refused::Unwanted);
        }
        let now = Instant::now();
        self.parted.retain(|(_, until)| *until > now);
        if self.parted.iter().any(|(parted, _)| *parted == peer) {
            return Err(Refused::Parted);
        }
        if self.open.values().filter(|open| open.peer == Some(peer)).count() >= PER_PEER {
            return Err(Refused::FullForPeer);
        }
        if let Some(open) = self.open.get_mut(&id) {
            open.peer = Some(peer);
        }
        Ok(())
    }

    fn end(&mut self, id: ConnectionId) {
        self.open.remove(&id);
    }
}

impl NetworkBehaviour for Gate {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.arrive(id, remote).map_err(ConnectionDenied::new)
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.meet(id, peer, remote).map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        self.must_reach(id, peer.as_ref(), addresses).map_err(ConnectionDenied::new)?;
        self.depart(id, peer).map_err(ConnectionDenied::new)?;
        Ok(Vec::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.meet(id, peer, address).map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        match event {
            FromSwarm::ConnectionClosed(closed) => self.end(closed.connection_id),
            FromSwarm::DialFailure(failure) => self.end(failure.connection_id),
            FromSwarm::ListenFailure(failure) => self.end(failure.connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate(connections: usize, per_address: usize) -> Gate {
        let (allowed, denied) = (PeerList::default(), PeerList::default());
        let proxies = PeerList::new(&["10.7.0.1".to_owned(), "2001:db8:7::1".to_owned()]).unwrap();
        Gate::new(
            Limits { connections, per_address, proxies, per_proxy: 8, allowed, denied },
            Reach::Internet,
        )
    }

    fn id(number: usize) -> ConnectionId {
        ConnectionId::new_unchecked(number)
    }

    fn at(ip: &str) -> Multiaddr {
        let kind = if ip.contains(':') { "ip6" } else { "ip4" };
        format!("/{kind}/{ip}/tcp/4001").parse().unwrap()
    }

    #[test]
    fn one_address_cannot_take_all_places() {
        let mut gate = gate(40, 3);
        for number in 0..3 {
            gate.arrive(id(number), &at("10.0.0.1")).unwrap();
        }
        assert_eq!(gate.arrive(id(3), &at("10.0.0.1")), Err(Refused::FullForAddress));
        for number in 4..7 {
            gate.arrive(id(number), &at(&format!("2001:db8::{number}"))).unwrap();
        }
        assert_eq!(gate.arrive(id(7), &at("2001:db8::99")), Err(Refused::FullForAddress));
        gate.arrive(id(8), &at("2001:db8:0:1::1")).unwrap();
        gate.end(id(0));
        gate.arrive(id(9), &at("10.0.0.1")).unwrap();
    }

    #[test]
    fn a_proxy_has_an_allowance_of_its_own() {
        for proxy in [at("10.7.0.1"), at("2001:db8:7::1")] {
            let mut gate = gate(40, 3);
            for number in 1..=8 {
                let peer = PeerId::random();
                gate.arrive(id(number), &proxy).unwrap();
                gate.meet(id(number), peer, &proxy).unwrap();
                assert_eq!(gate.crowd(&peer).is_empty(), number < 8);
            }
            assert_eq!(gate.arrive(id(9), &proxy), Err(Refused::FullForAddress));
            gate.arrive(id(9), &at("2001:db8:7::2")).unwrap();
        }
    }

    #[test]
    fn peers_that_come_leave_room_for_those_that_we_call() {
        let mut gate = gate(8, 99);
        for number in 0..6 {
            gate.arrive(id(number), &at("10.0.0.1")).unwrap();
        }
        assert_eq!(gate.arrive(id(6), &at("10.0.0.2")), Err(Refused::Full));
        gate.depart(id(7), None).unwrap();
        gate.depart(id(8), Some(PeerId::random())).unwrap();
        assert_eq!(gate.depart(id(9), None), Err(Refused::Full));
    }

    #[test]
    fn only_the_operator_can_make_us_call_private_addresses() {
        let mut gate = gate(99, 99);
        let (far, both, near) = ([at("8.8.8.8")], [at("8.8.8.8"), at("10.0.0.1")], [at("10.0.0.1")]);
        assert_eq!(gate.must_reach(id(0), None, &far), Ok(()));
        assert_eq!(gate.must_reach(id(1), None, &both), Err(Refused::OutOfReach));
        gate.let_through(id(2));
        assert_eq!(gate.must_reach(id(2), None, &near), Ok(()));
        assert_eq!(gate.must_reach(id(2), None, &near), Err(Refused::OutOfReach), "it is good for one call");
        gate.let_through(id(3));
        assert_eq!(gate.must_reach(id(4), None, &near), Err(Refused::OutOfReach));
    }

    #[test]
    fn the_lists_count_before_anybody_is_called() {
        let (mut gate, friend) = (gate(99, 99), PeerId::random());
        let (listed, other) = ([at("8.8.8.8")], [at("9.9.9.9")]);
        gate.limits.denied = PeerList::new(&["8.8.0.0/16".to_owned()]).unwrap();
        gate.let_through(id(0));
        assert_eq!(gate.must_reach(id(0), Some(&friend), &listed), Err(Refused::Unwanted));
        assert_eq!(gate.must_reach(id(1), Some(&friend), &other), Ok(()));
        gate.limits.denied = PeerList::default();
        gate.limits.allowed = PeerList::new(&["8.8.0.0/16".to_owned()]).unwrap();
        assert_eq!(gate.must_reach(id(2), Some(&friend), &listed), Ok(()));
        assert_eq!(gate.must_reach(id(3), Some(&friend), &other), Err(Refused::Unwanted));
        assert_eq!(gate.must_reach(id(4), None, &other), Ok(()), "it may be somebody who is allowed");
        gate.limits.allowed = PeerList::new(&[friend.to_string()]).unwrap();
        assert_eq!(gate.must_reach(id(5), Some(&friend), &other), Ok(()));
    }

    #[test]
    fn one_of_a_crowd_has_to_go_before_all_places_are_taken() {
        let mut gate = gate(40, 16);
        let mut come = |from: &str, number: usize| {
            let peer = PeerId::random();
            gate.arrive(id(number), &at(from)).unwrap();
            gate.meet(id(number), peer, &at(from)).unwrap();
            let mut crowd = gate.crowd(&peer);
            crowd.sort_unstable();
            (peer, crowd)
        };
        let (mut first, crowds): (Vec<_>, Vec<_>) = (0..14).map(|number| come("10.0.0.1", number)).unzip();
        assert!(crowds.iter().all(Vec::is_empty));
        first.sort_unstable();
        assert_eq!(come("10.0.0.1", 14).1, first, "14 of 16 places of one address were taken");
        for number in 15..27 {
            assert!(come(&format!("10.0.1.{number}"), number).1.is_empty());
        }
        assert_eq!(come("10.0.2.1", 27).1.len(), 27, "27 of 30 places for those who come were taken");
    }

    #[test]
    fn lists_and_offences_keep_peers_out() {
        let (friend, foe) = (PeerId::random(), PeerId::random());
        let mut gate = gate(99, 99);
        let denied = [foe.to_string(), "10.9.0.0/16".to_owned()];
        gate.limits.denied = PeerList::new(&denied).unwrap();
        assert_eq!(gate.arrive(id(0), &at("10.9.1.1")), Err(Refused::Unwanted));
        assert_eq!(gate.depart(id(0), Some(foe)), Err(Refused::Unwanted));
        assert_eq!(gate.meet(id(0), foe, &at("10.0.0.1")), Err(Refused::Unwanted));
        assert_eq!(gate.meet(id(0), friend, &at("10.9.0.1")), Err(Refused::Unwanted));
        assert_eq!(gate.meet(id(0), friend, &at("10.0.0.1")), Ok(()));
        gate.limits.allowed = PeerList::new(&["10.1.0.0/16".to_owned()]).unwrap();
        assert_eq!(gate.meet(id(0), friend, &at("10.0.0.1")), Err(Refused::Unwanted));
        assert_eq!(gate.meet(id(0), friend, &at("10.1.0.1")), Ok(()));
        gate.part(friend);
        assert_eq!(gate.meet(id(0), friend, &at("10.1.0.1")), Err(Refused::Parted));
        for _ in 0..2 * MOST_PARTED {
            gate.part(PeerId::random());
        }
        assert_eq!(gate.parted.len(), MOST_PARTED);
    }

    #[test]
    fn a_peer_has_few_connections() {
        let (mut gate, peer) = (gate(99, 99), PeerId::random());
        for number in 0..=PER_PEER {
            gate.arrive(id(number), &at("10.0.0.1")).unwrap();
            let full = if number == PER_PEER { Err(Refused::FullForPeer) } else { Ok(()) };
            assert_eq!(gate.meet(id(number), peer, &at("10.0.0.1")), full);
        }
    }
}
