//! Gets a block from other peers: from one that should have it, from those that are connected, and then from those that the
//! DHT names.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use cid::Cid;
use dfs_types::DfsError;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until};

use super::bounds::{MAX_ASKED, MAX_NAMED};
use super::message::{Entry, Want};
use super::overdue::is_overdue;
use super::own_wants::Arrival;
use super::search::{Ask, Heard, Search};
use super::{Exchange, OwnBlocks, lock};
use crate::network::Provider;
use crate::telemetry;

/// The DHT is asked after this time, or at once if no connected peer can have the block.
const FIND_AFTER: Duration = Duration::from_millis(500);
/// How often peers that should have the block are called again after their connections have ended.
const MOST_RETURNS: u32 = 4;
/// How often such a peer is called if it refuses connections for a moment, and after which pause.
const MOST_CALLS: u32 = 4;
const BETWEEN_CALLS: Duration = Duration::from_millis(300);
/// A peer that has not sent the block after this time is slow.
const SLOW: Duration = Duration::from_secs(3);
/// How often it is looked whether the block is overdue.
const LOOK: Duration = Duration::from_millis(500);

impl<B: OwnBlocks> Exchange<B> {
    /// The block, which was checked against its CID. None if nobody has it, or nobody has sent it after `patience`.
    ///
    /// # Errors
    /// `overloaded` if too many others wait for blocks.
    pub async fn fetch(&self, cid: Cid, patience: Duration) -> Result<Option<Bytes>, DfsError> {
        if !ipfs_format::can_check(&cid) {
            return Ok(ipfs_format::inline_block(&cid));
        }
        let ends = Instant::now() + patience;
        let _permit = self.shared.fetches.acquire(1, ends).await?;
        let mut want = OwnWant::begin(self, cid);
        let likely = lock(&self.shared.sources).of(cid.hash().digest());
        let connected = self.who_speaks();
        let mut find_at = Instant::now() + if connected.is_empty() { Duration::ZERO } else { FIND_AFTER };
        let (there, away) = match likely {
            Some(peer) if connected.contains(&peer) => (Some(peer), None),
            other => (None, other),
        };
        let (mut search, asks) = Search::begin(there, connected);
        for ask in asks {
            want.ask(ask);
        }
        let mut named = Named::default();
        let mut connecting = FuturesUnordered::new();
        connecting.extend(away.map(|peer| self.meet(Provider { peer, addresses: Vec::new() }, MOST_CALLS)));
        let mut returns = 0;
        let mut finding = Finding::Later;
        let [mut slow, mut look] = [SLOW, LOOK].map(|pause| {
            let mut times = interval_at(Instant::now() + pause, pause);
            times.set_missed_tick_behavior(MissedTickBehavior::Delay);
            times
        });
        loop {
            while connecting.len() < MAX_ASKED
                && let Some(provider) = named.waiting.pop_front()
            {
                connecting.push(self.meet(provider, 1));
            }
            let asks = tokio::select! {
                block = &mut want.arrival.block => return Ok(block.ok()),
                Some((peer, heard)) = want.arrival.heard.recv() => {
                    // Only roots are announced, so the DHT may not name it again.
                    if heard == Heard::Left && search.counts_on(peer) && returns < MOST_RETURNS {
                        returns += 1;
                        connecting.push(self.meet(Provider { peer, addresses: Vec::new() }, MOST_CALLS));
                    }
                    Vec::from_iter(search.hear(peer, heard))
                }
                Some(met) = connecting.next(), if !connecting.is_empty() => {
                    Vec::from_iter(met.and_then(|peer| search.provider(peer)))
                }
                provider = finding.next() => {
                    match provider {
                        Some(provider) => named.add(provider),
                        None => finding = Finding::Over,
                    }
                    Vec::new()
                }
                () = sleep_until(find_at), if matches!(finding, Finding::Later) => {
                    finding = Finding::Now(self.shared.network.find_providers(&cid).await);
                    Vec::new()
                }
                _ = slow.tick() => search.slow(),
                _ = look.tick() => {
                    let late = search.sender().filter(|peer| want.is_overdue(*peer));
                    Vec::from_iter(late.map(Ask::ForBlock))
                }
                () = sleep_until(ends) => return Ok(None),
            };
            for ask in asks {
                want.ask(ask);
            }
            if search.is_over() && connecting.is_empty() && named.waiting.is_empty() {
                match finding {
                    Finding::Later => find_at = Instant::now(),
                    Finding::Now(_) => {}
                    Finding::Over => return Ok(None),
                }
            }
        }
    }

    /// Connects to a peer that should have the block, after at most so many calls.
    async fn meet(&self, provider: Provider, calls: u32) -> Option<PeerId> {
        let Provider { peer, addresses } = provider;
        for call in 1..=calls {
            if self.peer(peer).is_some() {
                return Some(peer);
            }
            match self.shared.network.connect(peer, addresses.clone()).await {
                Ok(()) => return Some(peer),
                Err(error) => tracing::debug!(%peer, call, %error, "a provider cannot be reached"),
            }
            if call < calls {
                sleep(BETWEEN_CALLS).await;
            }
        }
        None
    }

    /// Connected peers that take messages of Bitswap, as far as we know. Those that have given us most come first, because
    /// not all are asked.
    fn who_speaks(&self) -> Vec<PeerId> {
        let peers = lock(&self.shared.peers);
        let speakers = peers.values().filter(|peer| !peer.is_mute());
        let mut speakers: Vec<_> = speakers.map(|peer| (Reverse(peer.traffic().0), peer.id)).collect();
        speakers.sort_unstable();
        speakers.into_iter().map(|(_, id)| id).collect()
    }

    fn tell(&self, peer: PeerId, cid: Cid, want: Want, cancel: bool) {
        match self.peer(peer) {
            Some(peer) => peer.tell(Entry { cid, priority: 1, cancel, want, tell_if_missing: !cancel }),
            None if cancel => {}
            // It has left in this moment.
            None => lock(&self.shared.wanted).hear(cid.hash(), peer, Heard::Left),
        }
    }
}

/// Whether the DHT was asked for providers.
enum Finding {
    Later,
    Now(Receiver<Provider>),
    Over,
}

impl Finding {
    /// The next provider; none after the last one.
    async fn next(&mut self) -> Option<Provider> {
        match self {
            Finding::Now(providers) => providers.recv().await,
            Finding::Later | Finding::Over => std::future::pending().await,
        }
    }
}

/// Peers that the DHT has named. Many of its members name the same ones.
#[derive(Default)]
struct Named {
    known: BTreeSet<PeerId>,
    /// They are called when those before them have answered, or cannot be reached.
    waiting: VecDeque<Provider>,
}

impl Named {
    fn add(&mut self, provider: Provider) {
        if self.known.len() < MAX_NAMED && self.known.insert(provider.peer) {
            self.waiting.push_back(provider);
        }
    }
}

/// A block that is wanted until this is dropped. Then all peers that were asked hear that it is over.
struct OwnWant<'a, B: OwnBlocks> {
    exchange: &'a Exchange<B>,
    cid: Cid,
    arrival: Arrival,
    asked: BTreeMap<PeerId, Asked>,
}

/// What a peer was asked.
struct Asked {
    /// The last time.
    at: Instant,
    /// How often it was asked for the block itself.
    for_block: u32,
}

impl<'a, B: OwnBlocks> OwnWant<'a, B> {
    fn begin(exchange: &'a Exchange<B>, cid: Cid) -> Self {
        let mut wanted = lock(&exchange.shared.wanted);
        let arrival = wanted.begin(cid);
        telemetry::wanted(wanted.len());
        Self { exchange, cid, arrival, asked: BTreeMap::new() }
    }

    fn ask(&mut self, ask: Ask) {
        let (peer, want) = match ask {
            Ask::ForBlock(peer) => (peer, Want::Block),
            Ask::Whether(peer) => (peer, Want::Presence),
        };
        let before = self.asked.get(&peer);
        let for_block = before.map_or(0, |asked| asked.for_block) + u32::from(want == Want::Block);
        if let Some(before) = before {
            // It may remember the first question, and would not answer a second one.
            self.exchange.tell(peer, self.cid, want, true);
            if before.for_block > 0 {
                let waited = before.at.elapsed();
                tracing::debug!(%peer, cid = %self.cid, for_block, ?waited, "a block is asked for once more");
            }
        }
        self.asked.insert(peer, Asked { at: Instant::now(), for_block });
        lock(&self.exchange.shared.wanted).ask(&self.cid, self.arrival.number, peer);
        self.exchange.tell(peer, self.cid, want, false);
    }

    /// Whether a peer should have sent the block by now.
    fn is_overdue(&self, peer: PeerId) -> bool {
        let Some(Asked { at, for_block }) = self.asked.get(&peer) else { return false };
        // If it has left, `Exchange::left` deals with that.
        self.exchange
            .peer(peer)
            .is_some_and(|peer| is_overdue(*for_block, at.elapsed(), peer.quiet_since(*at)))
    }
}

impl<B: OwnBlocks> Drop for OwnWant<'_, B> {
    fn drop(&mut self) {
        let nobody_else = {
            let mut wanted = lock(&self.exchange.shared.wanted);
            let nobody_else = wanted.end(&self.cid, self.arrival.number);
            telemetry::wanted(wanted.len());
            nobody_else
        };
        if nobody_else {
            for peer in self.asked.keys() {
                self.exchange.tell(*peer, self.cid, Want::Block, true);
            }
        }
    }
}
