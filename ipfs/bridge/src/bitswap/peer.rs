//! What is known of one connected peer.

use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::bounds::{LONG_MESSAGES_OF_PEER, QUESTIONS_AT_ONCE};
use super::budget::{Budget, Share};
use super::lock;
use super::message::{Entry, Message, Want};
use super::unsent_entries::UnsentEntries;
use super::wants::{Wanted, Wants};

pub(super) struct Peer {
    pub id: PeerId,
    /// The IP address from which it has connected; empty behind a relay.
    pub address: Bytes,
    /// Cancelled when the last connection has ended.
    pub gone: CancellationToken,
    /// Its share of the places for long messages.
    pub long_messages: Semaphore,
    work: Mutex<Work>,
    changed: Notify,
    /// It takes no streams of Bitswap.
    mute: AtomicBool,
    /// It was asked for a block once, so long messages are expected of it.
    asked: AtomicBool,
    received: AtomicU64,
    sent: AtomicU64,
    since: Instant,
    /// When a block was exchanged last, in nanoseconds since then.
    used: AtomicU64,
    /// When a block came from it last, in the same way.
    came: AtomicU64,
}

#[derive(Default)]
struct Work {
    /// What it wants of us.
    wants: Wants,
    /// What we have to tell it of our own wants.
    entries: UnsentEntries,
}

/// What can be done for a peer now.
pub(super) struct Next {
    /// They go in two messages.
    pub entries: [Vec<Entry>; 2],
    pub wanted: Vec<Wanted>,
    /// Room for the blocks among them.
    pub share: Share,
}

impl Peer {
    pub fn new(id: PeerId, address: Option<IpAddr>) -> Self {
        let address = match address {
            Some(IpAddr::V4(ip)) => Bytes::copy_from_slice(&ip.octets()),
            Some(IpAddr::V6(ip)) => Bytes::copy_from_slice(&ip.octets()),
            None => Bytes::new(),
        };
        Self {
            id,
            address,
            gone: CancellationToken::new(),
            long_messages: Semaphore::new(LONG_MESSAGES_OF_PEER),
            work: Mutex::default(),
            changed: Notify::new(),
            mute: AtomicBool::new(false),
            asked: AtomicBool::new(false),
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            since: Instant::now(),
            used: AtomicU64::new(0),
            came: AtomicU64::new(0),
        }
    }

    pub fn leave(&self) {
        self.gone.cancel();
    }

    /// Notes what the peer wants.
    pub fn note(&self, message: &Message) {
        lock(&self.work).wants.note(message);
        self.changed.notify_one();
    }

    pub fn put_back(&self, wanted: Wanted) {
        lock(&self.work).wants.put_back(wanted);
    }

    /// Tells the peer about a want of ours.
    pub fn tell(&self, entry: Entry) {
        if entry.want == Want::Block && !entry.cancel {
            self.asked.store(true, Relaxed);
        }
        lock(&self.work).entries.add(entry);
        self.changed.notify_one();
    }

    /// Waits until there is something to do.
    pub async fn next(&self, budget: &Budget) -> Next {
        loop {
            {
                let mut work = lock(&self.work);
                if !work.wants.is_empty() || !work.entries.is_empty() {
                    let share = budget.share(work.wants.blocks(usize::MAX));
                    let wanted = work.wants.next(share.blocks, QUESTIONS_AT_ONCE);
                    return Next { entries: work.entries.take(), wanted, share };
                }
            }
            self.changed.notified().await;
        }
    }

    pub fn is_asked(&self) -> bool {
        self.asked.load(Relaxed)
    }

    pub fn is_mute(&self) -> bool {
        self.mute.load(Relaxed)
    }

    pub fn set_mute(&self, mute: bool) {
        self.mute.store(mute, Relaxed);
    }

    pub fn count_received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Relaxed);
        self.came.store(self.age(), Relaxed);
        self.used.store(self.age(), Relaxed);
    }

    /// How long no block has come from it. None if none has come since `then`, or if it sends a long message at this moment.
    pub fn quiet_since(&self, then: Instant) -> Option<Duration> {
        let came = self.since + Duration::from_nanos(self.came.load(Relaxed));
        let is_sending = self.long_messages.available_permits() < LONG_MESSAGES_OF_PEER;
        (came > then && !is_sending).then(|| came.elapsed())
    }

    pub fn count_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Relaxed);
        // Messages without blocks are counted here too.
        if bytes > 0 {
            self.used.store(self.age(), Relaxed);
        }
    }

    /// How many nanoseconds ago it has connected.
    fn age(&self) -> u64 {
        self.since.elapsed().as_nanos() as u64
    }

    /// When a block was exchanged last, or it connected.
    pub fn last_used(&self) -> Instant {
        self.since + Duration::from_nanos(self.used.load(Relaxed))
    }

    /// Bytes received and sent.
    pub fn traffic(&self) -> (u64, u64) {
        (self.received.load(Relaxed), self.sent.load(Relaxed))
    }
}
