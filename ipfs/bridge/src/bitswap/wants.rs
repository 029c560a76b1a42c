//! What one peer wants of us, until it was answered. The list has a bound. If it is full, further wants are forgotten, and
//! the peer asks for them again later.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use cid::Cid;

use super::bounds::MAX_WANTS;
use super::message::{Message, Want};

/// The place of a want in the order of answers: highest priority first, and then the one that came first.
type Turn = (Reverse<i32>, u64);

#[derive(Default)]
pub struct Wants {
    turns: BTreeMap<Turn, Wanted>,
    by_cid: HashMap<Cid, Turn>,
    count: u64,
}

/// A want that is answered now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wanted {
    pub cid: Cid,
    pub want: Want,
    pub tell_if_missing: bool,
    /// How often the cluster could not say whether the block is there.
    pub tries: u32,
}

impl Wants {
    pub fn len(&self) -> usize {
        self.turns.len()
    }

    pub fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Notes what a message of the peer says.
    pub fn note(&mut self, message: &Message) {
        if message.full {
            self.turns.clear();
            self.by_cid.clear();
        }
        for entry in &message.entries {
            let before = self.remove(&entry.cid);
            if entry.cancel {
                continue;
            }
            // Who wants a block wants it also after asking whether it is there.
            let wants_block = before.is_some_and(|before| before.want == Want::Block);
            let wanted = Wanted {
                cid: entry.cid,
                want: if wants_block { Want::Block } else { entry.want },
                tell_if_missing: entry.tell_if_missing,
                tries: 0,
            };
            self.add(entry.priority, wanted);
        }
    }

    /// Puts back a want that could not be answered now.
    pub fn put_back(&mut self, wanted: Wanted) {
        if !self.by_cid.contains_key(&wanted.cid) {
            self.add(0, Wanted { tries: wanted.tries + 1, ..wanted });
        }
    }

    /// How many blocks are wanted, counted up to `most`.
    pub fn blocks(&self, most: usize) -> usize {
        self.turns.values().filter(|wanted| wanted.want == Want::Block).take(most).count()
    }

    /// Takes the next wants off: at most so many for blocks, and so many questions whether one is there.
    pub fn next(&mut self, mut blocks: usize, mut questions: usize) -> Vec<Wanted> {
        let mut chosen = Vec::new();
        for wanted in self.turns.values() {
            let left = match wanted.want {
                Want::Block => &mut blocks,
                Want::Presence => &mut questions,
            };
            if *left > 0 {
                *left -= 1;
                chosen.push(*wanted);
            }
            if blocks + questions == 0 {
                break;
            }
        }
        for wanted in &chosen {
            self.remove(&wanted.cid);
        }
        chosen
    }

    fn add(&mut self, priority: i32, wanted: Wanted) {
        if self.turns.len() < MAX_WANTS {
            let turn = (Reverse(priority), self.count);
            self.count += 1;
            self.by_cid.insert(wanted.cid, turn);
            self.turns.insert(turn, wanted);
        }
    }

    fn remove(&mut self, cid: &Cid) -> Option<Wanted> {
        self.turns.remove(&self.by_cid.remove(cid)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bitswap::message::Entry;
    use crate::bitswap::raw_cid;

    fn entry(name: u32, priority: i32, want: Want) -> Entry {
        Entry { cid: raw_cid(&name.to_be_bytes()), priority, cancel: false, want, tell_if_missing: true }
    }

    fn noted(entries: Vec<Entry>) -> Wants {
        let mut wants = Wants::default();
        wants.note(&Message { entries, ..Message::default() });
        wants
    }

    fn names(wanted: &[Wanted]) -> Vec<u32> {
        let name = |wanted: &Wanted| (0..100_000u32).find(|name| raw_cid(&name.to_be_bytes()) == wanted.cid);
        wanted.iter().map(|wanted| name(wanted).unwrap()).collect()
    }

    #[test]
    fn the_highest_priority_comes_first_and_then_the_oldest() {
        let entries = [(1, 5), (2, 9), (3, 5), (4, -1), (5, 9)];
        let mut wants = noted(entries.map(|(name, priority)| entry(name, priority, Want::Block)).into());
        assert_eq!(names(&wants.next(2, 9)), [2, 5]);
        assert_eq!(names(&wants.next(9, 0)), [1, 3, 4]);
        assert!(wants.is_empty() && wants.next(9, 9).is_empty());
    }

    #[test]
    fn blocks_and_questions_are_counted_apart() {
        let kind = |name| if name % 2 == 0 { Want::Block } else { Want::Presence };
        let mut wants = noted((0..10).map(|name| entry(name, 1, kind(name))).collect());
        assert_eq!((wants.blocks(3), wants.blocks(99)), (3, 5));
        assert_eq!(names(&wants.next(1, 3)), [0, 1, 3, 5]);
        assert_eq!(names(&wants.next(0, 9)), [7, 9]);
        assert_eq!(wants.len(), 4);
    }

    #[test]
    fn later_messages_change_the_list() {
        let mut wants = noted(vec![entry(1, 1, Want::Block), entry(2, 1, Want::Presence)]);
        let cancel = Entry { cancel: true, ..entry(2, 1, Want::Presence) };
        let again = entry(1, 1, Want::Presence);
        wants.note(&Message { entries: vec![cancel, again, entry(3, 1, Want::Block)], ..Message::default() });
        let left = wants.next(9, 9);
        assert_eq!(names(&left), [1, 3]);
        assert_eq!(left[0].want, Want::Block, "a question does not take back the want for the block");

        wants.note(&Message { entries: vec![entry(4, 1, Want::Block)], ..Message::default() });
        wants.note(&Message { full: true, entries: vec![entry(5, 1, Want::Block)], ..Message::default() });
        assert_eq!(names(&wants.next(9, 9)), [5]);
    }

    #[test]
    fn a_huge_list_has_an_end() {
        let mut wants = noted((0..MAX_WANTS as u32 + 500).map(|name| entry(name, 1, Want::Block)).collect());
        assert_eq!((wants.len(), wants.by_cid.len()), (MAX_WANTS, MAX_WANTS));
        let first = wants.next(1, 0)[0];
        wants.put_back(first);
        wants.put_back(first);
        assert_eq!((wants.len(), wants.by_cid.len()), (MAX_WANTS, MAX_WANTS));
        let all = wants.next(MAX_WANTS, 0);
        assert_eq!(all.iter().map(|wanted| wanted.tries).sum::<u32>(), 1);
    }
}
