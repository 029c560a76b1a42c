//! Whom to ask for a block, and when to ask the next one. First only one peer is asked for the block itself, and all others
//! whether they have it. Otherwise the block would come several times.

use std::collections::{BTreeMap, BTreeSet};

use libp2p::PeerId;

use super::bounds::MAX_ASKED;

/// How often the number of peers that are asked is doubled. By then everybody was asked.
const MOST_DOUBLED: u32 = 6;

/// What to ask a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ask {
    ForBlock(PeerId),
    Whether(PeerId),
}

/// What a peer says about the block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Heard {
    Has,
    /// It has not, or it cannot be asked.
    HasNot,
    /// Its connection has ended. It may come back.
    Left,
    /// One of its connections has ended, and there is another one. Questions and answers that were under way are lost.
    Lost,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Asked,
    Has,
    /// It was asked for the block.
    Sends,
    HasNot,
    Left,
}

#[derive(Default)]
pub struct Search {
    peers: BTreeMap<PeerId, State>,
    /// How many of them somebody has named. They have places of their own, so that those who are connected and have nothing
    /// cannot keep out the one that has the block.
    named: usize,
    /// From which the block is expected.
    sender: Option<PeerId>,
    /// How often it took too long.
    delays: u32,
}

impl Search {
    /// Begins with peers that most likely have the block, and others that are connected.
    pub fn begin(likely: Option<PeerId>, others: impl IntoIterator<Item = PeerId>) -> (Self, Vec<Ask>) {
        let mut search = Self::default();
        let mut asks: Vec<Ask> = likely.into_iter().flat_map(|peer| search.provider(peer)).collect();
        for peer in others {
            if search.peers.len() < MAX_ASKED && !search.peers.contains_key(&peer) {
                search.peers.insert(peer, State::Asked);
                asks.push(Ask::Whether(peer));
            }
        }
        (search, asks)
    }

    /// A peer that is known to have the block.
    pub fn provider(&mut self, peer: PeerId) -> Option<Ask> {
        match self.peers.get(&peer) {
            Some(State::Sends | State::HasNot) => return None,
            Some(State::Asked | State::Has | State::Left) => {}
            None if self.named >= MAX_ASKED => return None,
            None => self.named += 1,
        }
        self.peers.insert(peer, State::Has);
        self.next_sender()
    }

    pub fn hear(&mut self, peer: PeerId, heard: Heard) -> Option<Ask> {
        let state = self.peers.get_mut(&peer)?;
        match (heard, *state) {
            (Heard::Has, State::Asked) => *state = State::Has,
            (Heard::Lost, State::Asked) => return Some(Ask::Whether(peer)),
            (Heard::Lost, State::Sends) => return Some(Ask::ForBlock(peer)),
            (Heard::Has | Heard::Lost, _) => return None,
            (Heard::HasNot, _) | (Heard::Left, State::HasNot) => *state = State::HasNot,
            (Heard::Left, _) => *state = State::Left,
        }
        if self.sender == Some(peer) {
            self.sender = None;
        }
        self.next_sender()
    }

    /// The block takes long to come. Others that say they have it are asked too, and twice as many each time, because it costs
    /// a peer nothing to say so.
    pub fn slow(&mut self) -> Vec<Ask> {
        let (mut late, most) = (self.sender.take(), 1 << self.delays.min(MOST_DOUBLED));
        self.delays += 1;
        let mut asks = Vec::new();
        while asks.len() < most
            && let Some(ask) = self.next_sender()
        {
            asks.push(ask);
            late = self.sender.take();
        }
        self.sender = late;
        asks
    }

    /// Whether this peer was asked for the block, or says that it has it.
    pub fn counts_on(&self, peer: PeerId) -> bool {
        matches!(self.peers.get(&peer), Some(State::Has | State::Sends))
    }

    /// From which peer the block is expected.
    pub fn sender(&self) -> Option<PeerId> {
        self.sender
    }

    /// Whether nobody is left who may have the block.
    pub fn is_over(&self) -> bool {
        self.peers.values().all(|state| matches!(state, State::HasNot | State::Left))
    }

    /// All peers that were asked for something, so that we can tell them when the search is over.
    pub fn asked(&self) -> BTreeSet<PeerId> {
        self.peers.keys().copied().collect()
    }

    fn next_sender(&mut self) -> Option<Ask> {
        if self.sender.is_some() {
            return None;
        }
        let (peer, state) = self.peers.iter_mut().find(|(_, state)| **state == State::Has)?;
        *state = State::Sends;
        self.sender = Some(*peer);
        Some(Ask::ForBlock(*peer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Peers in the order of their names.
    fn peers<const N: usize>() -> [PeerId; N] {
        let mut peers = [(); N].map(|()| PeerId::random());
        peers.sort_unstable();
        peers
    }

    #[test]
    fn one_is_asked_for_the_block_and_the_others_whether_they_have_it() {
        let [a, b, c] = peers();
        let (_, asks) = Search::begin(Some(b), [a, b, c]);
        assert_eq!(asks, [Ask::ForBlock(b), Ask::Whether(a), Ask::Whether(c)]);
        let (mut search, asks) = Search::begin(None, [a, b, c]);
        assert_eq!(asks, [Ask::Whether(a), Ask::Whether(b), Ask::Whether(c)]);
        assert_eq!(search.hear(a, Heard::HasNot), None);
        assert_eq!(search.hear(c, Heard::Has), Some(Ask::ForBlock(c)));
        assert_eq!(search.hear(b, Heard::Has), None);
        assert_eq!(search.hear(c, Heard::Has), None, "it was asked already");
        assert_eq!(search.hear(c, Heard::HasNot), Some(Ask::ForBlock(b)));
        assert!(!search.is_over());
        assert_eq!(search.hear(b, Heard::HasNot), None);
        assert!(search.is_over());
    }

    #[test]
    fn a_slow_sender_is_joined_by_another_one() {
        let [a, b, c] = peers();
        let (mut search, _) = Search::begin(Some(a), [b, c]);
        assert!(search.slow().is_empty(), "nobody else is known to have it");
        assert_eq!(search.hear(b, Heard::Has), None);
        assert_eq!(search.slow(), [Ask::ForBlock(b)]);
        assert!(search.slow().is_empty());
        assert_eq!(search.hear(b, Heard::HasNot), None);
        assert!(!search.is_over(), "the slow one may still send it");
    }

    #[test]
    fn providers_are_asked_unless_they_have_said_no() {
        let [a, b, c] = peers();
        let (mut search, asks) = Search::begin(None, [a]);
        assert_eq!(asks, [Ask::Whether(a)]);
        assert_eq!(search.provider(b), Some(Ask::ForBlock(b)));
        assert_eq!(search.provider(c), None);
        assert_eq!(search.hear(b, Heard::HasNot), Some(Ask::ForBlock(c)));
        assert_eq!(search.provider(b), None);
        assert_eq!(search.hear(PeerId::random(), Heard::Has), None, "a peer that nobody asked");
    }

    /// The only peer with the block lost its connection for a moment, and then nobody had the block any more.
    #[test]
    fn a_peer_that_comes_back_is_asked_again() {
        let [a] = peers();
        let (mut search, _) = Search::begin(Some(a), []);
        assert!(search.counts_on(a));
        assert_eq!(search.hear(a, Heard::Left), None);
        assert!(search.is_over() && !search.counts_on(a));
        assert_eq!(search.provider(a), Some(Ask::ForBlock(a)));
        search.hear(a, Heard::HasNot);
        search.hear(a, Heard::Left);
        assert_eq!(search.provider(a), None, "it has said no");
    }

    #[test]
    fn what_was_lost_on_the_way_is_asked_again() {
        let [a, b, c] = peers();
        let (mut search, _) = Search::begin(Some(a), [b, c]);
        assert_eq!(search.hear(a, Heard::Lost), Some(Ask::ForBlock(a)));
        assert_eq!(search.hear(b, Heard::Lost), Some(Ask::Whether(b)));
        search.hear(b, Heard::Has);
        search.hear(c, Heard::HasNot);
        assert_eq!((search.hear(b, Heard::Lost), search.hear(c, Heard::Lost)), (None, None));
        assert_eq!(search.sender(), Some(a));
    }

    /// Somebody with many connections and nothing to give once kept out all peers that the DHT had named.
    #[test]
    fn not_everybody_is_asked_but_always_some_that_were_named() {
        let many: Vec<PeerId> = (0..200).map(|_| PeerId::random()).collect();
        let (mut search, asks) = Search::begin(None, many);
        assert_eq!((asks.len(), search.asked().len()), (MAX_ASKED, MAX_ASKED));
        let named = PeerId::random();
        assert_eq!(search.provider(named), Some(Ask::ForBlock(named)));
        for _ in 0..200 {
            assert_eq!(search.provider(PeerId::random()), None);
        }
        assert_eq!(search.asked().len(), 2 * MAX_ASKED);
    }

    #[test]
    fn those_who_only_say_that_they_have_it_are_soon_passed() {
        let mut liars = peers::<{ MAX_ASKED - 1 }>().to_vec();
        let honest = liars.pop().expect("there are several");
        let (mut search, _) = Search::begin(None, liars.iter().copied().chain([honest]));
        for peer in liars.into_iter().chain([honest]) {
            search.hear(peer, Heard::Has);
        }
        let asked = (0..5).map(|_| search.slow()).position(|asks| asks.contains(&Ask::ForBlock(honest)));
        assert!(asked.is_some(), "it was not asked in time");
    }
}
