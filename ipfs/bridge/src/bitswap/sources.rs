//! Who should have a block: the peer that has sent another one with a link to it. Programs announce only the first block of
//! a file, so nobody else would know.

use std::collections::HashMap;
use std::mem;

use libp2p::PeerId;

use super::bounds::REMEMBERED_SOURCES;

/// Two halves. When the newer one is full, the older one is forgotten.
#[derive(Default)]
pub struct Sources {
    newer: HashMap<u64, PeerId>,
    older: HashMap<u64, PeerId>,
}

impl Sources {
    /// Notes who has sent a link. The hash of the block is known here by its first bytes, because a wrong answer only costs
    /// a question.
    pub fn note(&mut self, hash: &[u8], peer: PeerId) {
        if self.newer.len() >= REMEMBERED_SOURCES / 2 {
            self.older = mem::take(&mut self.newer);
        }
        self.newer.insert(short(hash), peer);
    }

    pub fn of(&self, hash: &[u8]) -> Option<PeerId> {
        let hash = short(hash);
        self.newer.get(&hash).or_else(|| self.older.get(&hash)).copied()
    }
}

fn short(hash: &[u8]) -> u64 {
    hash.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten() {
        let (mut sources, peer, later) = (Sources::default(), PeerId::random(), PeerId::random());
        let hash = |number: usize| (number as u64).to_be_bytes();
        sources.note(&hash(7), peer);
        sources.note(&hash(7), later);
        assert_eq!((sources.of(&hash(7)), sources.of(&hash(8))), (Some(later), None));
        for number in 1000..1000 + REMEMBERED_SOURCES {
            sources.note(&hash(number), peer);
        }
        assert_eq!(sources.of(&hash(7)), None);
        assert_eq!(sources.of(&hash(999 + REMEMBERED_SOURCES)), Some(peer));
        assert!(sources.newer.len() + sources.older.len() <= REMEMBERED_SOURCES);
    }
}
