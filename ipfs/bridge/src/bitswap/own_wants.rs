//! The blocks that gateways wait for, and who waits. Two that want the same block share what comes.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use cid::Cid;
use cid::multihash::Multihash;
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

use super::bounds::{MAX_ASKED, MAX_SAID, REMEMBERED_ARRIVALS};
use super::search::Heard;

pub(super) type Hash = Multihash<64>;

#[derive(Default)]
pub(super) struct OwnWants {
    by_hash: HashMap<Hash, Vec<Waiting>>,
    count: u64,
    /// Blocks that came lately. Two peers may send the same one.
    arrived: HashSet<Hash>,
    /// The same, oldest first.
    oldest: VecDeque<Hash>,
}

struct Waiting {
    number: u64,
    cid: Cid,
    block: oneshot::Sender<Bytes>,
    heard: mpsc::Sender<(PeerId, Heard)>,
    /// The peers that were asked, and how often each has said something.
    asked: HashMap<PeerId, u8>,
}

/// What the caller gets who waits for a block.
pub(super) struct Arrival {
    pub number: u64,
    pub block: oneshot::Receiver<Bytes>,
    pub heard: mpsc::Receiver<(PeerId, Heard)>,
}

/// Whether anybody here has asked for a block that came.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Arrived {
    Wanted(Cid),
    /// It came twice, or is not wanted any more.
    Late,
    /// Nobody has asked for it, or it is damaged.
    Unknown,
}

impl OwnWants {
    pub fn len(&self) -> usize {
        self.by_hash.len()
    }

    pub fn begin(&mut self, cid: Cid) -> Arrival {
        let (block, block_arrives) = oneshot::channel();
        // There is room for all that they may say.
        let (heard, is_heard) = mpsc::channel(2 * MAX_ASKED * usize::from(MAX_SAID));
        let number = self.count;
        self.count += 1;
        let waiting = Waiting { number, cid, block, heard, asked: HashMap::new() };
        self.by_hash.entry(*cid.hash()).or_default().push(waiting);
        Arrival { number, block: block_arrives, heard: is_heard }
    }

    /// Ends a want, because the caller has got the block or has given up. Returns whether nobody else waits for it.
    pub fn end(&mut self, cid: &Cid, number: u64) -> bool {
        let Some(waiting) = self.by_hash.get_mut(cid.hash()) else { return true };
        waiting.retain(|waiting| waiting.number != number);
        if !waiting.is_empty() {
            return false;
        }
        self.by_hash.remove(cid.hash());
        // A peer may be sending it at this moment.
        self.remember(*cid.hash());
        true
    }

    /// Notes that a peer is asked. Nobody else is heard.
    pub fn ask(&mut self, cid: &Cid, number: u64, peer: PeerId) {
        for waiting in self.by_hash.get_mut(cid.hash()).into_iter().flatten() {
            if waiting.number == number {
                waiting.asked.entry(peer).or_default();
            }
        }
    }

    pub fn hear(&mut self, hash: &Hash, peer: PeerId, heard: Heard) {
        for waiting in self.by_hash.get_mut(hash).into_iter().flatten() {
            waiting.hear(peer, heard);
        }
    }

    /// The same for all blocks, such as when the peer has left.
    pub fn hear_of_all(&mut self, peer: PeerId, heard: Heard) {
        for waiting in self.by_hash.values_mut().flatten() {
            waiting.hear(peer, heard);
        }
    }

    /// Hands a block to all who wait for it.
    pub fn arrive(&mut self, hash: &Hash, data: &Bytes) -> Arrived {
        let Some(all) = self.by_hash.remove(hash) else {
            return if self.arrived.contains(hash) { Arrived::Late } else { Arrived::Unknown };
        };
        let mut arrived = Arrived::Late;
        for waiting in all {
            arrived = Arrived::Wanted(waiting.cid);
            let _ = waiting.block.send(data.clone());
        }
        self.remember(*hash);
        arrived
    }

    fn remember(&mut self, hash: Hash) {
        if !self.arrived.insert(hash) {
            return;
        }
        self.oldest.push_back(hash);
        if self.oldest.len() > REMEMBERED_ARRIVALS
            && let Some(oldest) = self.oldest.pop_front()
        {
            self.arrived.remove(&oldest);
        }
    }
}

impl Waiting {
    /// A peer that says the same again and again must not take the room that others need.
    fn hear(&mut self, peer: PeerId, heard: Heard) {
        if let Some(said) = self.asked.get_mut(&peer)
            && *said < MAX_SAID
        {
            *said += 1;
            let _ = self.heard.try_send((peer, heard));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bitswap::raw_cid;

    #[test]
    fn nobody_can_talk_another_one_down() {
        let (cid, mut wants) = (raw_cid(b"one"), OwnWants::default());
        let mut waiting = wants.begin(cid);
        let (loud, quiet, stranger) = (PeerId::random(), PeerId::random(), PeerId::random());
        for peer in [loud, quiet] {
            wants.ask(&cid, waiting.number, peer);
        }
        for _ in 0..1000 {
            wants.hear(cid.hash(), loud, Heard::Has);
            wants.hear(cid.hash(), stranger, Heard::Has);
        }
        wants.hear(cid.hash(), quiet, Heard::Has);
        let heard = std::iter::from_fn(|| waiting.heard.try_recv().ok());
        assert_eq!(heard.map(|(peer, _)| peer).collect::<Vec<_>>(), [loud, loud, loud, loud, quiet]);
    }

    #[test]
    fn all_who_wait_get_the_block_and_what_nobody_wants_is_seen() {
        let (cid, mut wants) = (raw_cid(b"one"), OwnWants::default());
        let (mut first, mut second) = (wants.begin(cid), wants.begin(cid));
        let peer = PeerId::random();
        wants.ask(&cid, first.number, peer);
        wants.hear(cid.hash(), peer, Heard::Has);
        wants.hear_of_all(peer, Heard::HasNot);
        assert_eq!(first.heard.try_recv().unwrap(), (peer, Heard::Has));
        assert_eq!(first.heard.try_recv().unwrap(), (peer, Heard::HasNot));
        let data = Bytes::from_static(b"one");
        assert_eq!(wants.arrive(raw_cid(b"two").hash(), &data), Arrived::Unknown);
        assert_eq!(wants.arrive(cid.hash(), &data), Arrived::Wanted(cid));
        assert_eq!(
            (first.block.try_recv().unwrap(), second.block.try_recv().unwrap()),
            (data.clone(), data.clone())
        );
        assert_eq!(wants.arrive(cid.hash(), &data), Arrived::Late);
        assert_eq!(wants.len(), 0);
    }

    #[test]
    fn a_block_that_is_not_wanted_any_more_may_still_come() {
        let (cid, mut wants) = (raw_cid(b"one"), OwnWants::default());
        let (first, second) = (wants.begin(cid), wants.begin(cid));
        assert!(!wants.end(&cid, first.number), "another one waits for it");
        assert!(wants.end(&cid, second.number));
        assert_eq!(wants.arrive(cid.hash(), &Bytes::new()), Arrived::Late);
        for number in 0..2 * REMEMBERED_ARRIVALS {
            let other = raw_cid(&number.to_be_bytes());
            let waiting = wants.begin(other);
            wants.end(&other, waiting.number);
        }
        assert_eq!((wants.arrived.len(), wants.oldest.len()), (REMEMBERED_ARRIVALS, REMEMBERED_ARRIVALS));
        assert_eq!(wants.arrive(cid.hash(), &Bytes::new()), Arrived::Unknown);
    }
}
