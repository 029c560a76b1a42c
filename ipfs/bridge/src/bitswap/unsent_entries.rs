//! What a peer has to hear of our own wants, until it is sent.
//!
//! Helia remembers for which blocks it was asked. It answers a second question only if the first one was taken back before. A peer
//! may read one message in any order, so the two go in two messages.

use std::collections::BTreeMap;
use std::mem::take;

use cid::Cid;

use super::bounds::MAX_WANTS;
use super::message::Entry;

#[derive(Default)]
pub struct UnsentEntries {
    first: BTreeMap<Cid, Entry>,
    /// Goes in a message after the first one.
    second: BTreeMap<Cid, Entry>,
}

impl UnsentEntries {
    pub fn is_empty(&self) -> bool {
        self.first.is_empty() && self.second.is_empty()
    }

    pub fn add(&mut self, entry: Entry) {
        let is_full = self.first.len() + self.second.len() >= MAX_WANTS;
        let waits = self.first.get(&entry.cid).map(|before| before.cancel);
        if entry.cancel {
            self.second.remove(&entry.cid);
        }
        let entries = match (waits, entry.cancel) {
            // The peer has not heard of this want yet, so it need not hear that the want is over.
            (Some(false), true) => {
                self.first.remove(&entry.cid);
                return;
            }
            (Some(true), false) => &mut self.second,
            _ => &mut self.first,
        };
        if !is_full || entries.contains_key(&entry.cid) {
            entries.insert(entry.cid, entry);
        }
    }

    /// The entries of the next two messages. There is mostly nothing in the second one.
    pub fn take(&mut self) -> [Vec<Entry>; 2] {
        [&mut self.first, &mut self.second].map(|entries| take(entries).into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bitswap::message::Want;
    use crate::bitswap::raw_cid;

    fn entry(cancel: bool) -> Entry {
        Entry { cid: raw_cid(b"one"), priority: 1, cancel, want: Want::Block, tell_if_missing: !cancel }
    }

    #[test]
    fn a_second_question_comes_after_the_first_one_was_taken_back() {
        let (want, cancel) = (false, true);
        for (told, first, second) in [
            (&[want][..], &[want][..], &[want; 0][..]),
            (&[cancel], &[cancel], &[]),
            // The peer has heard an earlier question.
            (&[cancel, want], &[cancel], &[want]),
            (&[cancel, want, want], &[cancel], &[want]),
            (&[cancel, want, cancel], &[cancel], &[]),
            (&[cancel, want, cancel, want], &[cancel], &[want]),
            // It has not.
            (&[want, cancel], &[], &[]),
            (&[want, cancel, want], &[want], &[]),
        ] {
            let mut unsent = UnsentEntries::default();
            for cancel in told {
                unsent.add(entry(*cancel));
            }
            let sent =
                unsent.take().map(|entries| entries.iter().map(|entry| entry.cancel).collect::<Vec<_>>());
            assert_eq!((&sent[0][..], &sent[1][..]), (first, second), "{told:?}");
            assert!(unsent.is_empty());
        }
    }

    #[test]
    fn it_has_an_end() {
        let mut unsent = UnsentEntries::default();
        for number in 0..2 * MAX_WANTS {
            unsent.add(Entry { cid: raw_cid(&number.to_be_bytes()), ..entry(false) });
        }
        assert_eq!(unsent.take().map(|entries| entries.len()), [MAX_WANTS, 0]);
    }
}
