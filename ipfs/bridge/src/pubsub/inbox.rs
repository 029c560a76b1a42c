//! The latest messages of the topic, sent or received. Readers poll with a cursor, so the bridge keeps nothing for a reader.

use std::collections::VecDeque;

use cid::Cid;
use dfs_proto::v1::{Announcement, ListAnnouncementsResponse};
use libp2p::PeerId;

const KEPT_MESSAGES: usize = 256;
const MESSAGES_PER_PAGE: usize = 32;

pub struct Inbox {
    /// Tells this run's cursors from those of another run or bridge.
    epoch: u64,
    /// How many messages have left the inbox.
    dropped: usize,
    messages: VecDeque<Announcement>,
}

impl Inbox {
    pub fn new(epoch: u64) -> Self {
        Self { epoch, dropped: 0, messages: VecDeque::new() }
    }

    pub fn push(&mut self, publisher: PeerId, roots: &[Cid], unix_ms: u64) {
        if self.messages.len() == KEPT_MESSAGES {
            self.messages.pop_front();
            self.dropped += 1;
        }
        let roots = roots.iter().map(ToString::to_string).collect();
        self.messages.push_back(Announcement { publisher: publisher.to_string(), roots, unix_ms });
    }

    /// The page behind a cursor. `bridge.proto` describes the cursors.
    pub fn read(&self, after: &str) -> ListAnnouncementsResponse {
        let start = match after {
            "" => Some(self.messages.len()),
            "oldest" => Some(0),
            cursor => self.index_of(cursor),
        };
        let (gap, start) = (start.is_none(), start.unwrap_or(0));
        let messages: Vec<_> = self.messages.range(start..).take(MESSAGES_PER_PAGE).cloned().collect();
        let cursor = format!("{}-{}", self.epoch, self.dropped + start + messages.len());
        ListAnnouncementsResponse { messages, cursor, gap, ..Default::default() }
    }

    fn index_of(&self, cursor: &str) -> Option<usize> {
        let number: usize = cursor.strip_prefix(&format!("{}-", self.epoch))?.parse().ok()?;
        number.checked_sub(self.dropped).filter(|index| *index <= self.messages.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_each_message_once_or_hears_of_the_gap() {
        let (mut inbox, peer) = (Inbox::new(7), PeerId::random());
        inbox.push(peer, &[], 0);
        let start = inbox.read("");
        assert!(start.messages.is_empty() && !start.gap);
        let last = KEPT_MESSAGES as u64;
        for time in 1..=last {
            inbox.push(peer, &[], time);
        }
        let (mut cursor, mut times) = (start.cursor.clone(), Vec::new());
        for _ in 0..=KEPT_MESSAGES / MESSAGES_PER_PAGE {
            let page = inbox.read(&cursor);
            assert!(!page.gap && page.messages.len() <= MESSAGES_PER_PAGE);
            times.extend(page.messages.iter().map(|message| message.unix_ms));
            cursor = page.cursor;
        }
        assert_eq!(times, Vec::from_iter(1..=last));

        inbox.push(peer, &[], last + 1);
        for cursor in ["oldest", &start.cursor, "8-5", "7-9999", "7-x"] {
            let page = inbox.read(cursor);
            assert_eq!((page.gap, page.messages[0].unix_ms), (cursor != "oldest", 2), "{cursor}");
        }
    }
}
