//! Bridges that exchange blocks over real connections, in one process and without a cluster.

use std::collections::{HashMap, HashSet};
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cid::Cid;
use cid::multihash::Multihash;
use dfs_types::{DfsError, ErrorCode};
use futures::future::join;
use futures::{AsyncReadExt as _, FutureExt as _};
use ipfs_bridge::addresses::{PeerList, Reach};
use ipfs_bridge::bitswap::bounds::MAX_STREAMS;
use ipfs_bridge::bitswap::frames::{next_length, read_message};
use ipfs_bridge::bitswap::message::{Entry, Kind, Message, Payload, Presence, Want};
use ipfs_bridge::bitswap::{Exchange, OwnBlocks};
use ipfs_bridge::network::Network;
use ipfs_bridge::network::gate::Limits;
use ipfs_bridge::network::node::Node;
use ipfs_bridge::network::swarm::{self, Membership};
use libp2p::identity::Keypair;
use libp2p::{Multiaddr, PeerId};
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

/// More than anything here takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// What a peer gives out. Nothing checks that the blocks belong to their CIDs.
#[derive(Clone, Default)]
struct Shelf {
    blocks: Arc<Mutex<HashMap<Cid, Bytes>>>,
    /// Somebody has asked whether a block is here that is not.
    missed: Arc<Notify>,
    /// Others come through a relay, so their addresses are not known.
    is_relayed: bool,
}

impl Shelf {
    fn put(&self, cid: Cid, block: impl Into<Bytes>) {
        self.blocks.lock().unwrap().insert(cid, block.into());
    }

    fn take_away(&self, cid: &Cid) {
        self.blocks.lock().unwrap().remove(cid);
    }

    fn find(&self, cid: &Cid) -> Option<Bytes> {
        self.blocks.lock().unwrap().get(cid).cloned()
    }
}

impl OwnBlocks for Shelf {
    async fn has(&self, cid: Cid, _: Bytes) -> Result<bool, DfsError> {
        let here = self.find(&cid).is_some();
        if !here {
            self.missed.notify_one();
        }
        Ok(here)
    }

    async fn block(&self, cid: Cid, from: Bytes) -> Result<Option<Bytes>, DfsError> {
        let address: &[u8] = if self.is_relayed { &[] } else { &[127, 0, 0, 1] };
        assert_eq!(&from[..], address);
        Ok(self.find(&cid))
    }
}

fn limits(per_address: usize) -> Limits {
    Limits {
        connections: 128,
        per_address,
        proxies: PeerList::default(),
        per_proxy: 1,
        allowed: PeerList::default(),
        denied: PeerList::default(),
    }
}

/// Listens at this address or nowhere, and knows nobody.
fn membership(listen: Option<&str>) -> Membership {
    Membership {
        listen: listen.into_iter().map(|address| address.parse().unwrap()).collect(),
        advertise: Vec::new(),
        bootstrap: Vec::new(),
        relays: Vec::new(),
        reach: Reach::Machine,
        mdns: false,
        limits: limits(64),
        topic: None,
        webrtc_certificate: None,
    }
}

struct Peer {
    shelf: Shelf,
    exchange: Exchange<Shelf>,
    network: Network,
    address: Multiaddr,
    newcomers: watch::Receiver<u64>,
    _running: JoinSet<()>,
}

impl Peer {
    /// A peer that knows only these others.
    async fn start(others: &[&Peer]) -> Self {
        Self::with_places(others, 64).await
    }

    /// Takes so many connections of each address.
    async fn with_places(others: &[&Peer], per_address: usize) -> Self {
        Self::with_limits(others, limits(per_address)).await
    }

    async fn with_limits(others: &[&Peer], limits: Limits) -> Self {
        let bootstrap = others.iter().map(|other| other.address.clone()).collect();
        let over_tcp = membership(Some("/ip4/127.0.0.1/tcp/0"));
        Self::with_membership(Membership { bootstrap, limits, ..over_tcp }).await
    }

    async fn with_membership(membership: Membership) -> Self {
        let keys = Keypair::generate_ed25519();
        let (network, commands) = Network::new(keys.public().to_peer_id());
        let shelf = Shelf { is_relayed: !membership.relays.is_empty(), ..Shelf::default() };
        let exchange = Exchange::new(shelf.clone(), network.clone());
        let swarm = swarm::make(&keys, &membership, Default::default()).unwrap();
        let (node, at, newcomers) = Node::start(swarm, commands, exchange.clone(), membership).await.unwrap();
        let address =
            at.first().cloned().unwrap_or_else(Multiaddr::empty).with_p2p(network.own_id()).unwrap();
        let mut running = JoinSet::new();
        running.spawn(node.run());
        Self { shelf, exchange, network, address, newcomers, _running: running }
    }

    /// Waits until it can ask somebody.
    async fn is_in_dht(&mut self) {
        self.newcomers.wait_for(|count| *count > 0).await.unwrap();
    }

    async fn fetch(&self, cid: Cid) -> Option<Bytes> {
        self.exchange.fetch(cid, PATIENCE).await.unwrap()
    }

    async fn knows(&self, other: &Peer) -> bool {
        let peers = self.network.look().await.unwrap().peers;
        peers.iter().any(|peer| peer.peer == other.network.own_id())
    }
}

/// A message that asks for these blocks.
fn wants(blocks: impl Iterator<Item = Cid>) -> Vec<u8> {
    let entry = |cid| Entry { cid, priority: 1, cancel: false, want: Want::Block, tell_if_missing: false };
    Message { entries: blocks.map(entry).collect(), ..Message::default() }.encode()
}

fn raw(content: &[u8]) -> Cid {
    Cid::new_v1(ipfs_format::RAW, Multihash::wrap(0x12, &ipfs_format::sha256(content)).unwrap())
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    timeout(PATIENCE, work).await.expect("it takes too long")
}

/// Somebody who pins content can name any address as its origin. The operator's list was looked at only when the connection
/// was there already.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_makes_us_call_an_address_that_is_denied() {
    let denied = PeerList::new(&["127.0.0.1".to_owned()]).unwrap();
    let bridge = Peer::with_limits(&[], Limits { denied, ..limits(64) }).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("/ip4/127.0.0.1/tcp/{}", listener.local_addr().unwrap().port());
    let called = soon(bridge.network.connect(PeerId::random(), vec![address.parse().unwrap()])).await;
    assert_eq!(called.unwrap_err().code, ErrorCode::Unavailable);
    assert!(listener.accept().now_or_never().is_none(), "somebody has connected");
}

/// Each side knows only a third peer, which has nothing itself.
#[tokio::test(flavor = "multi_thread")]
async fn the_dht_brings_those_together_who_have_something_and_who_want_it() {
    soon(async {
        let third = Peer::start(&[]).await;
        let (mut giver, mut taker) = (Peer::start(&[&third]).await, Peer::start(&[&third]).await);
        giver.is_in_dht().await;
        taker.is_in_dht().await;
        let contents: Vec<Vec<u8>> = (0..40u8).map(|number| vec![number; 300_000]).collect();
        for content in &contents {
            giver.shelf.put(raw(content), content.clone());
        }
        let first = raw(&contents[0]);
        assert!(giver.network.announce(&first).await, "the third peer hears it");

        assert_eq!(taker.fetch(first).await.unwrap(), contents[0]);
        assert!(taker.knows(&giver).await);
        // The others were not announced, but the peer is known now.
        let blocks =
            futures::future::join_all(contents.iter().map(|content| taker.fetch(raw(content)))).await;
        for (block, content) in blocks.iter().zip(&contents) {
            assert_eq!(block.as_ref().unwrap(), content);
        }
        assert_eq!(taker.exchange.traffic(giver.network.own_id()).0, 41 * 300_000);

        giver.shelf.take_away(&first);
        assert_eq!(taker.fetch(first).await, None, "what is not published any more is not given");
        assert_eq!(taker.fetch(raw(b"nobody has this")).await, None);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_go_both_ways_over_quic() {
    soon(async {
        let only_quic = membership(Some("/ip4/127.0.0.1/udp/0/quic-v1"));
        let first = Peer::with_membership(only_quic.clone()).await;
        let second = Peer::with_membership(only_quic).await;
        second.network.connect(first.network.own_id(), vec![first.address.clone()]).await.unwrap();
        // Together they are more than a stream may have under way.
        let contents: Vec<Vec<u8>> = (0..3u8).map(|number| vec![number; 1 << 20]).collect();
        for content in &contents {
            first.shelf.put(raw(content), content.clone());
            assert_eq!(&second.fetch(raw(content)).await.unwrap(), content);
        }
        second.shelf.put(raw(b"back"), "back");
        assert_eq!(first.fetch(raw(b"back")).await.unwrap(), "back");
    })
    .await;
}

/// Neither side has an open port, so there can be no direct connection.
#[tokio::test(flavor = "multi_thread")]
async fn a_bridge_without_an_open_port_gives_blocks_through_its_relay() {
    soon(async {
        let (relay, _running) = relay::start().await;
        let giver = Peer::with_membership(Membership { relays: vec![relay], ..membership(None) }).await;
        let content = vec![7; 300_000];
        giver.shelf.put(raw(&content), content.clone());
        // It has an address as soon as the relay has agreed.
        let mut addresses = Vec::new();
        while addresses.is_empty() {
            yield_now().await;
            addresses = giver.network.look().await.unwrap().addresses;
        }
        addresses.truncate(1);
        let taker = Peer::with_membership(membership(None)).await;
        taker.network.connect(giver.network.own_id(), addresses).await.unwrap();
        assert_eq!(taker.fetch(raw(&content)).await.unwrap(), content);
    })
    .await;
}

/// All blocks of a file lead to the peer that has it. Each of them made a call of its own, and the peer refused most, so blocks
/// were missing that it had.
#[tokio::test(flavor = "multi_thread")]
async fn all_who_want_a_peer_at_the_same_moment_share_one_connection() {
    soon(async {
        let (wanted, asker) = (Peer::with_places(&[], 2).await, Peer::start(&[]).await);
        let calls = (0..100).map(|number| {
            // The first one knows where the peer is. Others know no address, or one where nobody listens.
            let addresses = match number % 3 {
                0 => vec![wanted.address.clone()],
                1 => vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()],
                _ => Vec::new(),
            };
            asker.network.connect(wanted.network.own_id(), addresses)
        });
        for reached in futures::future::join_all(calls).await {
            reached.unwrap();
        }
        assert!(asker.knows(&wanted).await);
    })
    .await;
}

/// Kubo names providers without their addresses if these are in a private network.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_is_met_whose_address_only_a_third_one_knows() {
    soon(async {
        let mut third = Peer::start(&[]).await;
        let (away, mut asker) = (Peer::start(&[&third]).await, Peer::start(&[&third]).await);
        asker.is_in_dht().await;
        third.newcomers.wait_for(|count| *count == 2).await.unwrap();
        asker.network.connect(away.network.own_id(), Vec::new()).await.unwrap();
        assert!(asker.knows(&away).await);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_block_costs_its_sender_the_connection() {
    soon(async {
        let (liar, honest) = (Peer::start(&[]).await, Peer::start(&[]).await);
        let wanted = raw(b"the right one");
        liar.shelf.put(wanted, "the wrong one");
        honest.shelf.put(wanted, "the right one");
        let mut taker = Peer::start(&[&liar]).await;
        taker.is_in_dht().await;
        assert!(taker.knows(&liar).await);
        assert_eq!(taker.fetch(wanted).await, None);
        assert!(!taker.knows(&liar).await);
        let again = taker.network.connect(liar.network.own_id(), vec![liar.address.clone()]).await;
        assert!(again.unwrap_err().message.contains("broken the protocol"));

        taker.network.connect(honest.network.own_id(), vec![honest.address.clone()]).await.unwrap();
        assert_eq!(taker.fetch(wanted).await.unwrap(), "the right one");
    })
    .await;
}

/// Answers as Helia does: a second question for the same block counts only if the first one was taken back. The first question for
/// the second block is forgotten.
async fn forget_the_second(mut giver: deaf::Peer, blocks: [&'static [u8]; 2]) {
    let (mut asked, mut questions, mut sent) = (HashSet::new(), 0, Vec::new());
    while let Some(mut incoming) = giver.incoming.recv().await {
        while let Ok(Some(length)) = next_length(&mut incoming.stream).await {
            let message = Message::decode(read_message(&mut incoming.stream, length).await.unwrap()).unwrap();
            let mut answer = Message::default();
            for Entry { cid, want, cancel, .. } in message.entries {
                if cancel {
                    asked.remove(&cid);
                } else if want == Want::Presence {
                    answer.presences.push(Presence { cid, here: true });
                } else if asked.insert(cid) {
                    questions += 1;
                    // The first block comes when both were asked for. So the peer is seen to answer.
                    let given = match questions {
                        1 => None,
                        2 => Some(blocks[0]),
                        _ => blocks.into_iter().find(|block| raw(block) == cid),
                    };
                    let payload = |data| Payload { kind: Kind::of(&cid), data: Bytes::from_static(data) };
                    answer.blocks.extend(given.map(payload));
                }
            }
            if !answer.is_empty() {
                sent.push(giver.send(&answer.encode()).await);
            }
        }
    }
}

/// It was asked again only after eight seconds.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_forgets_a_block_and_answers_others_is_soon_asked_again() {
    soon(async {
        let taker = Peer::start(&[]).await;
        let giver = deaf::Peer::start(&taker.address).await;
        while taker.network.look().await.unwrap().peers.is_empty() {
            yield_now().await;
        }
        let (blocks, begun) = ([&b"kept"[..], b"forgotten"], Instant::now());
        let fetched = tokio::select! {
            fetched = join(taker.fetch(raw(blocks[0])), taker.fetch(raw(blocks[1]))) => fetched,
            () = forget_the_second(giver, blocks) => panic!("the connection has ended"),
        };
        assert_eq!(fetched, (Some(Bytes::from_static(blocks[0])), Some(Bytes::from_static(blocks[1]))));
        assert!(begun.elapsed() < Duration::from_secs(8), "{:?}", begun.elapsed());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_takes_nothing_holds_up_nobody_else() {
    soon(async {
        let giver = Peer::start(&[]).await;
        let contents: Vec<Vec<u8>> = (0..24u8).map(|number| vec![number; 1 << 20]).collect();
        for content in &contents {
            giver.shelf.put(raw(content), content.clone());
        }
        let all = wants(contents.iter().map(|content| raw(content)));
        // Their exchange does not run, so they never read the streams on which the blocks come.
        let mut greedy = Vec::new();
        for _ in 0..20 {
            let peer = deaf::Peer::start(&giver.address).await;
            let stream = peer.send(&all).await;
            greedy.push((peer, stream));
        }
        let taker = Peer::start(&[]).await;
        taker.network.connect(giver.network.own_id(), vec![giver.address.clone()]).await.unwrap();
        for content in &contents[..10] {
            assert_eq!(&taker.fetch(raw(content)).await.unwrap(), content);
        }
    })
    .await;
}

/// A slow peer can take a minute for a message.
#[tokio::test(flavor = "multi_thread")]
async fn who_takes_long_does_not_get_what_is_unpublished_meanwhile() {
    soon(async {
        let giver = Peer::start(&[]).await;
        let content = vec![7; 2_000_000];
        giver.shelf.put(raw(&content), content.clone());
        let mut slow = deaf::Peer::start(&giver.address).await;
        let _asked = slow.send(&wants([raw(&content)].into_iter())).await;
        let mut answer = slow.incoming.recv().await.unwrap().stream;
        let mut got = vec![0; 1000];
        answer.read_exact(&mut got).await.unwrap();
        giver.shelf.take_away(&raw(&content));
        giver.shelf.missed.notified().await;
        // The stream ends early, with an error or without one.
        let _ = answer.read_to_end(&mut got).await;
        assert!(got.len() < content.len(), "all {} bytes came", got.len());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_never_end_hold_up_only_their_sender() {
    soon(async {
        let giver = Peer::start(&[]).await;
        giver.shelf.put(raw(b"wanted"), "wanted");
        let hostile = deaf::Peer::start(&giver.address).await;
        let mut endless = Vec::new();
        for _ in 0..MAX_STREAMS {
            // Four million bytes should follow.
            endless.push(hostile.send(&[0xff, 0xff, 0xff, 1]).await);
        }
        let mut honest = deaf::Peer::start(&giver.address).await;
        // So many wants are a long message.
        let others = (0..2000u32).map(|number| raw(&number.to_be_bytes()));
        let _asked = honest.send(&wants([raw(b"wanted")].into_iter().chain(others))).await;
        let mut answer = honest.incoming.recv().await.unwrap().stream;
        let length = next_length(&mut answer).await.unwrap().unwrap();
        let message = Message::decode(read_message(&mut answer, length).await.unwrap()).unwrap();
        assert_eq!(message.blocks[0].data, "wanted");
    })
    .await;
}

/// Everybody here has the same address, as behind one router.
#[tokio::test(flavor = "multi_thread")]
async fn who_takes_all_places_of_an_address_keeps_nobody_out() {
    soon(async {
        let giver = Peer::with_places(&[], 32).await;
        let content = vec![7; 300_000];
        giver.shelf.put(raw(&content), content.clone());
        let mut crowd = Vec::new();
        for _ in 0..40 {
            crowd.push(deaf::Peer::start(&giver.address).await);
        }
        let taker = Peer::start(&[]).await;
        taker.network.connect(giver.network.own_id(), vec![giver.address.clone()]).await.unwrap();
        assert_eq!(taker.fetch(raw(&content)).await.unwrap(), content);
    })
    .await;
}

/// A peer that passes on connections, and does nothing else.
mod relay {
    use std::time::Duration;

    use futures::StreamExt as _;
    use libp2p::relay::{Behaviour, Config};
    use libp2p::swarm::SwarmEvent;
    use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};
    use tokio::task::JoinSet;

    /// Returns its address, and its task.
    pub async fn start() -> (Multiaddr, JoinSet<()>) {
        // The usual limit is too small for a block.
        let limits = Config { max_circuit_bytes: 1 << 24, ..Config::default() };
        let mut swarm = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
            .unwrap()
            .with_behaviour(|keys| Behaviour::new(keys.public().to_peer_id(), limits))
            .unwrap()
            .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::from_secs(600)))
            .build();
        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
        let address = loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                break address;
            }
        };
        // It offers its service only if it knows where others reach it.
        swarm.add_external_address(address.clone());
        let address = address.with_p2p(*swarm.local_peer_id()).unwrap();
        let mut running = JoinSet::new();
        running.spawn(async move { while swarm.next().await.is_some() {} });
        (address, running)
    }
}

/// Peers that speak Bitswap and do not listen, unless the test reads what comes.
mod deaf {
    use std::time::Duration;

    use futures::{AsyncWriteExt as _, StreamExt as _};
    use ipfs_bridge::bitswap::streams::{Incoming, StreamReply, Streams};
    use libp2p::swarm::SwarmEvent;
    use libp2p::{Multiaddr, Stream, SwarmBuilder, noise, tcp, yamux};
    use tokio::sync::{mpsc, oneshot};
    use tokio::task::JoinSet;

    pub struct Peer {
        open: mpsc::Sender<StreamReply>,
        pub incoming: mpsc::UnboundedReceiver<Incoming>,
        _running: JoinSet<()>,
    }

    impl Peer {
        pub async fn start(giver: &Multiaddr) -> Self {
            let mut swarm = SwarmBuilder::with_new_identity()
                .with_tokio()
                .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
                .unwrap()
                .with_behaviour(|_| Streams::default())
                .unwrap()
                .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::from_secs(600)))
                .build();
            swarm.dial(giver.clone()).unwrap();
            let to = loop {
                match swarm.select_next_some().await {
                    SwarmEvent::ConnectionEstablished { peer_id, .. } => break peer_id,
                    SwarmEvent::OutgoingConnectionError { .. } => swarm.dial(giver.clone()).unwrap(),
                    _ => {}
                }
            };
            let (open, mut wanted) = mpsc::channel::<StreamReply>(1);
            let (come, incoming) = mpsc::unbounded_channel();
            let mut running = JoinSet::new();
            running.spawn(async move {
                loop {
                    tokio::select! {
                        Some(reply) = wanted.recv() => swarm.behaviour_mut().open(to, reply),
                        event = swarm.select_next_some() => {
                            if let SwarmEvent::Behaviour(stream) = event {
                                let _ = come.send(stream);
                            }
                        }
                    }
                }
            });
            Self { open, incoming, _running: running }
        }

        /// Sends a message on a stream of its own, which stays open until it is dropped.
        pub async fn send(&self, message: &[u8]) -> Stream {
            let (reply, stream) = oneshot::channel();
            self.open.send(reply).await.unwrap();
            let mut stream = stream.await.unwrap().unwrap();
            stream.write_all(message).await.unwrap();
            stream.flush().await.unwrap();
            stream
        }
    }
}

#[tokio::test]
async fn a_websocket_address_is_never_dialed() {
    let listener = Peer::with_membership(membership(Some("/ip4/127.0.0.1/tcp/0/ws"))).await;
    let bridge = Peer::start(&[]).await;
    let dialed = bridge.network.connect(listener.network.own_id(), vec![listener.address.clone()]).await;
    assert!(dialed.is_err() && !listener.knows(&bridge).await);
}
