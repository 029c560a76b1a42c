//! What happens to the bytes of each link now. A link has a direction: from one process to another. Processes are named
//! like their servers, and every other one is [`OUTSIDE`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Clients, whichever process they are in.
pub const OUTSIDE: &str = "client";

/// A throttled link makes up for so much time in which it was idle, because timers fire late.
const BURST: Duration = Duration::from_millis(10);

/// From, to.
pub type LinkName = (String, String);

/// What one fault does to one link.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Trouble {
    /// Nothing passes. Bytes that are on their way wait, because TCP sends them again until they arrive.
    pub cut: bool,
    /// Each byte arrives so much later.
    pub delay: Duration,
    /// Flips one bit in about this many bytes.
    pub flip: Option<u64>,
    /// Larger TLS records vanish, as where a router takes only small packets. TCP sends a lost piece again and again, so
    /// nothing else of its connection arrives either; other connections work until they send a large record.
    pub largest: Option<usize>,
    /// The bandwidth that all connections of the link share.
    pub bytes_per_second: Option<u64>,
}

impl Trouble {
    /// A link with this bandwidth.
    pub fn throttle(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: Some(bytes_per_second), ..Self::default() }
    }

    fn and(self, other: Self) -> Self {
        Self {
            cut: self.cut || other.cut,
            delay: self.delay + other.delay,
            flip: [self.flip, other.flip].into_iter().flatten().min(),
            largest: [self.largest, other.largest].into_iter().flatten().min(),
            bytes_per_second: [self.bytes_per_second, other.bytes_per_second].into_iter().flatten().min(),
        }
    }
}

#[derive(Default)]
struct Inner {
    /// By the number of the fault.
    faults: BTreeMap<u64, BTreeMap<LinkName, Trouble>>,
    /// How often the connections of a link were reset.
    resets: BTreeMap<LinkName, u64>,
    last: u64,
    /// The names of all processes that made a call.
    callers: BTreeSet<String>,
    /// How many bytes pass until the next bit is flipped, and how many bits were flipped.
    until_flip: u64,
    flipped: u64,
    random: u64,
    /// How many messages were too large for their link.
    vanished: u64,
    /// How many bytes each link has taken, and until when a throttled one is busy with them.
    carried: BTreeMap<LinkName, u64>,
    busy_until: BTreeMap<LinkName, Instant>,
}

/// The current faults, which all proxies share. It is cheap to clone.
#[derive(Clone)]
pub struct Rules {
    inner: Arc<Mutex<Inner>>,
    changed: watch::Sender<()>,
}

impl Rules {
    pub fn new(seed: u64) -> Self {
        let inner = Inner { random: seed | 1, ..Inner::default() };
        Self { inner: Arc::new(Mutex::new(inner)), changed: watch::Sender::new(()) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a fault and gives its number.
    pub fn add(&self, links: impl IntoIterator<Item = LinkName>, trouble: Trouble) -> u64 {
        let mut inner = self.lock();
        inner.last += 1;
        let number = inner.last;
        inner.faults.insert(number, links.into_iter().map(|link| (link, trouble)).collect());
        drop(inner);
        self.changed.send_replace(());
        number
    }

    pub fn remove(&self, number: u64) {
        self.lock().faults.remove(&number);
        self.changed.send_replace(());
    }

    /// All faults on a link together.
    pub fn on(&self, link: &LinkName) -> Trouble {
        let inner = self.lock();
        inner.faults.values().filter_map(|fault| fault.get(link)).fold(Trouble::default(), |a, b| a.and(*b))
    }

    /// Waits until something passes the link.
    pub async fn passable(&self, link: &LinkName) {
        self.passable_for(link, 0).await;
    }

    /// Waits until a message of so many bytes passes the link.
    pub async fn passable_for(&self, link: &LinkName, bytes: usize) {
        let mut changed = self.changed.subscribe();
        if self.on(link).largest.is_some_and(|most| bytes > most) {
            self.lock().vanished += 1;
        }
        let vanishes = |trouble: Trouble| trouble.cut || trouble.largest.is_some_and(|most| bytes > most);
        while vanishes(self.on(link)) {
            // `self` has the sender, so this ends only when the rules change.
            let _ = changed.changed().await;
        }
    }

    /// Counts bytes that enter the link at `now`. If it is throttled, returns when the last of them has passed.
    pub fn carry(&self, link: &LinkName, bytes: usize, now: Instant) -> Option<Instant> {
        let rate = self.on(link).bytes_per_second;
        let mut inner = self.lock();
        *inner.carried.entry(link.clone()).or_default() += bytes as u64;
        let takes = Duration::from_secs_f64(bytes as f64 / rate?.max(1) as f64);
        let busy_until = inner.busy_until.entry(link.clone()).or_insert(now);
        *busy_until = (*busy_until).max(now.checked_sub(BURST).unwrap_or(now)) + takes;
        Some(*busy_until)
    }

    /// How many bytes the link has taken so far.
    pub fn carried(&self, link: &LinkName) -> u64 {
        self.lock().carried.get(link).copied().unwrap_or(0)
    }

    /// Resets every connection on the links.
    pub fn reset(&self, links: impl IntoIterator<Item = LinkName>) {
        let mut inner = self.lock();
        for link in links {
            *inner.resets.entry(link).or_default() += 1;
        }
        drop(inner);
        self.changed.send_replace(());
    }

    /// Waits until the link's connections are reset.
    pub async fn until_reset(&self, link: &LinkName) {
        let mut changed = self.changed.subscribe();
        let count = || self.lock().resets.get(link).copied().unwrap_or(0);
        let before = count();
        while count() == before {
            let _ = changed.changed().await;
        }
    }

    /// Flips bits in the bytes that pass, about one bit in `mean` bytes.
    pub fn flip(&self, bytes: &mut [u8], mean: u64) {
        let mut inner = self.lock();
        let mut at = 0u64;
        loop {
            if inner.until_flip == 0 {
                // xorshift: with the same seed, bits are flipped at the same distances.
                let mut x = inner.random;
                x ^= x << 13;
                x ^= x >> 7;
                x ^= x << 17;
                inner.random = x;
                inner.until_flip = 1 + x % (2 * mean.max(1));
            }
            let left = bytes.len() as u64 - at;
            if inner.until_flip > left {
                inner.until_flip -= left;
                return;
            }
            at += inner.until_flip;
            inner.until_flip = 0;
            inner.flipped += 1;
            bytes[at as usize - 1] ^= 1 << (inner.flipped % 8);
        }
    }

    pub fn called(&self, caller: &str) {
        let mut inner = self.lock();
        if !inner.callers.contains(caller) {
            inner.callers.insert(caller.to_owned());
        }
    }

    /// The names of all processes that made a call so far.
    pub fn callers(&self) -> BTreeSet<String> {
        self.lock().callers.clone()
    }

    /// The number of bits that were flipped so far.
    pub fn flipped(&self) -> u64 {
        self.lock().flipped
    }

    /// How many messages were too large for their link so far.
    pub fn vanished(&self) -> u64 {
        self.lock().vanished
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(from: &str, to: &str) -> LinkName {
        (from.to_owned(), to.to_owned())
    }

    #[test]
    fn faults_add_up_and_go_one_by_one() {
        let rules = Rules::new(1);
        let slow = Trouble { delay: Duration::from_millis(20), ..Trouble::default() };
        let first = rules.add([link("a", "b")], Trouble { cut: true, ..Trouble::default() });
        let second = rules.add([link("a", "b"), link("b", "a")], slow);
        assert_eq!(rules.on(&link("a", "b")), Trouble { cut: true, ..slow });
        assert_eq!(rules.on(&link("b", "a")), slow);
        rules.remove(first);
        assert_eq!(rules.on(&link("a", "b")), slow);
        rules.remove(second);
        assert_eq!(rules.on(&link("b", "a")), Trouble::default());
    }

    #[test]
    fn a_throttled_link_queues_the_bytes_of_all_its_connections() {
        let (rules, now, second) = (Rules::new(1), Instant::now(), Duration::from_secs(1));
        let number = rules.add([link("a", "b")], Trouble::throttle(1000));
        assert_eq!(rules.carry(&link("a", "b"), 1000, now), Some(now + second));
        assert_eq!(rules.carry(&link("a", "b"), 2000, now), Some(now + 3 * second));
        assert_eq!(rules.carry(&link("a", "b"), 1000, now + 9 * second), Some(now + 10 * second - BURST));
        assert_eq!(rules.carry(&link("b", "a"), 1000, now), None);
        rules.remove(number);
        assert_eq!(rules.carry(&link("a", "b"), 1, now), None);
        assert_eq!(rules.carried(&link("a", "b")), 4001);
    }

    #[test]
    fn bits_are_turned_about_as_often_as_asked() {
        let rules = Rules::new(7);
        let mut bytes = vec![0u8; 1 << 20];
        for part in bytes.chunks_mut(1000) {
            rules.flip(part, 4096);
        }
        let turned = bytes.iter().filter(|byte| **byte != 0).count() as u64;
        assert_eq!(turned, rules.flipped());
        assert!((128..512).contains(&turned), "{turned}");
    }
}
