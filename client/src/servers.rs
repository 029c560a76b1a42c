//! The metadata servers that a client knows, and what their answers have shown. All handles of one client share this.
//!
//! The configuration names some of them. Answers name the members of the metadata service, so a client finds the cluster
//! also after all servers of its configuration were replaced, one by one. Members that the configuration does not name
//! are asked only when those that it names are silent or blank. They may be in a network that is not reached from here.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use dfs_types::{DfsError, ErrorCode};

use crate::{Config, Result};

/// How often an answer has to name the members.
const LEARN_AGAIN: Duration = Duration::from_secs(60);
/// After so many tries in a row that found no server, the other members are asked too.
const MOST_SILENCES: usize = 2;

/// A place is a number that only grows: the address at that place of the list, when it is read again and again. When
/// the list changes, places from before may mean other addresses. That costs a call that is under way no more than a try.
pub(crate) struct Servers {
    configured: Vec<String>,
    finds_members: bool,
    asks_leader: bool,
    /// Those of the configuration, and behind them the members that it does not name.
    addresses: RwLock<Vec<String>>,
    /// When an answer named the members.
    learned: Mutex<Option<Instant>>,
    /// So many tries found no server since one of the configuration has answered.
    silences: AtomicUsize,
    /// The next call asks this address first: the one that answered last, or the next one after a failure.
    current: AtomicUsize,
    /// The address that answered last.
    answered: Mutex<Option<String>>,
    /// The highest commit position any answer showed.
    seen: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `configured`, and behind them the others of `members`.
fn all(configured: &[String], members: &[String]) -> Vec<String> {
    let others = members.iter().filter(|member| !configured.contains(member));
    configured.iter().chain(others).cloned().collect()
}

impl Servers {
    /// # Errors
    /// `invalid_argument` if there are none.
    pub fn new(config: &Config) -> Result<Self> {
        if config.metadata.is_empty() {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "no metadata address is configured"));
        }
        let addresses = all(&config.metadata, &config.members);
        let first = addresses.iter().position(|address| Some(address) == config.first_server.as_ref());
        let first = first.unwrap_or(0);
        let configured = config.metadata.clone();
        Ok(Self {
            addresses: RwLock::new(addresses),
            learned: Mutex::default(),
            silences: AtomicUsize::new(if first < configured.len() { 0 } else { MOST_SILENCES }),
            configured,
            finds_members: config.finds_members,
            asks_leader: config.asks_leader,
            current: AtomicUsize::new(first),
            answered: Mutex::default(),
            seen: AtomicU64::new(0),
        })
    }

    fn addresses(&self) -> RwLockReadGuard<'_, Vec<String>> {
        self.addresses.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many of these addresses are asked now.
    fn in_use(&self, addresses: &[String]) -> usize {
        match self.silences.load(Ordering::Relaxed) < MOST_SILENCES {
            true => self.configured.len(),
            false => addresses.len(),
        }
    }

    pub fn count(&self) -> usize {
        self.in_use(&self.addresses())
    }

    pub fn address(&self, place: usize) -> String {
        let addresses = self.addresses();
        addresses[place % self.in_use(&addresses)].clone()
    }

    /// All addresses, beginning with the one that is asked next.
    pub fn all(&self) -> Vec<String> {
        let mut all = self.addresses().clone();
        let first = self.current.load(Ordering::Relaxed) % self.in_use(&all);
        all.rotate_left(first);
        all
    }

    /// The address that answered last, once one has.
    pub fn last(&self) -> Option<String> {
        lock(&self.answered).clone()
    }

    pub fn seen(&self) -> u64 {
        self.seen.load(Ordering::Relaxed)
    }

    /// This address has answered, with a state of this position.
    pub fn has_answered(&self, address: String, position: u64) {
        if let Some(place) = self.configured.iter().position(|known| *known == address)
            && self.silences.swap(0, Ordering::Relaxed) >= MOST_SILENCES
        {
            self.current.store(place, Ordering::Relaxed);
        }
        *lock(&self.answered) = Some(address);
        self.has_shown(position);
    }

    /// An answer has shown this position.
    pub fn has_shown(&self, position: u64) {
        self.seen.fetch_max(position, Ordering::Relaxed);
    }

    /// The cluster went back in time to this position. It refuses changes from a caller that has seen a later one.
    pub fn went_back_to(&self, position: u64) {
        self.seen.store(position, Ordering::Relaxed);
    }

    /// A try found no server, or one that is no member.
    pub fn silence(&self) {
        let configured = self.configured.len();
        if self.silences.fetch_add(1, Ordering::Relaxed) + 1 == MOST_SILENCES && self.count() > configured {
            self.current.store(configured, Ordering::Relaxed);
        }
    }

    /// Whether nobody knows if this address can be reached from here.
    pub fn is_doubtful(&self, address: &str) -> bool {
        !self.configured.iter().any(|known| known == address)
            && lock(&self.answered).as_ref().is_none_or(|last| last != address)
    }

    /// Whether the next answer is to name the members.
    pub fn wants_members(&self) -> bool {
        self.finds_members && lock(&self.learned).is_none_or(|at| at.elapsed() > LEARN_AGAIN)
    }

    /// An answer has named the members, and the one that leads first.
    pub fn learn(&self, members: &[String]) {
        let Some(leader) = members.first() else { return };
        *lock(&self.learned) = Some(Instant::now());
        self.replace_members(members);
        if self.asks_leader
            && let Some(place) = self.configured.iter().position(|known| known == leader)
        {
            self.current.store(place, Ordering::Relaxed);
        }
    }

    fn replace_members(&self, members: &[String]) {
        let new = all(&self.configured, members);
        let mut addresses = self.addresses.write().unwrap_or_else(PoisonError::into_inner);
        if *addresses == new {
            return;
        }
        let asked = &addresses[self.current.load(Ordering::Relaxed) % self.in_use(&addresses)];
        let place = new.iter().position(|address| address == asked);
        self.current.store(place.unwrap_or(0), Ordering::Relaxed);
        *addresses = new;
    }

    /// The next call asks the address after this one first.
    pub fn leave(&self, place: usize) {
        let next = place.wrapping_add(1);
        let _ = self.current.compare_exchange(place, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Where to ask next: at an address that was not asked yet, if there is one.
    pub fn next_place(&self, asked: &[usize]) -> usize {
        let (first, count) = (self.current.load(Ordering::Relaxed), self.count());
        let is_free = |place: &usize| asked.iter().all(|other| other % count != place % count);
        let free = (0..count).map(|step| first.wrapping_add(step)).find(is_free);
        // A new connection to an address that does not answer on the old one. Each try has a place of its own.
        free.unwrap_or_else(|| asked.iter().max().map_or(first, |last| last + count))
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::ClusterId;

    use super::*;

    fn owned(addresses: &[&str]) -> Vec<String> {
        addresses.iter().map(|address| (*address).to_owned()).collect()
    }

    #[test]
    fn members_are_asked_behind_the_servers_of_the_configuration() {
        let mut config = Config::new(ClusterId([1; 16]), owned(&["a:1", "b:1"]), Vec::new(), String::new());
        config.members = owned(&["b:1", "c:1"]);
        config.first_server = Some("c:1".into());
        let servers = Servers::new(&config).unwrap();
        assert_eq!(servers.all(), ["c:1", "a:1", "b:1"]);
        assert!(servers.wants_members());
        servers.learn(&owned(&["d:1", "c:1", "b:1"]));
        assert_eq!(servers.all(), ["c:1", "a:1", "b:1", "d:1"], "the same one is asked next");
        assert!(!servers.wants_members());
        servers.learn(&owned(&["d:1"]));
        assert_eq!(servers.all(), ["a:1", "b:1", "d:1"]);

        config.first_server = Some("gone:1".into());
        assert_eq!(Servers::new(&config).unwrap().all(), ["a:1", "b:1", "c:1"]);
    }

    /// Two of three calls of a gateway made a detour through a member that does not lead.
    #[test]
    fn who_wants_the_leader_asks_it_next() {
        let config = Config::new(ClusterId([1; 16]), owned(&["a:1", "b:1"]), Vec::new(), String::new());
        for (asks_leader, next) in [(false, "a:1"), (true, "b:1")] {
            let servers = Servers::new(&Config { asks_leader, ..config.clone() }).unwrap();
            servers.learn(&owned(&["b:1", "a:1"]));
            assert_eq!(servers.all(), [next, if asks_leader { "a:1" } else { "b:1" }]);
            // One that the configuration does not name may not be reached from here.
            servers.learn(&owned(&["c:1", "b:1", "a:1"]));
            assert_eq!(servers.address(servers.next_place(&[])), next);
        }
    }

    /// Somebody who comes through a tunnel reaches only its end. While a leader was elected, the client would have waited for
    /// addresses behind it.
    #[test]
    fn other_members_are_asked_only_while_those_of_the_configuration_are_silent() {
        let mut config = Config::new(ClusterId([1; 16]), owned(&["a:1", "b:1"]), Vec::new(), String::new());
        config.members = owned(&["c:1"]);
        let servers = Servers::new(&config).unwrap();
        let mut asked = Vec::new();
        for is_silent in [false, false, false, true, true, true] {
            let place = servers.next_place(&[]);
            asked.push(servers.address(place));
            servers.leave(place);
            if is_silent {
                servers.silence();
            }
        }
        assert_eq!(asked, ["a:1", "b:1", "a:1", "b:1", "a:1", "c:1"]);
        servers.has_answered("b:1".into(), 1);
        assert_eq!((servers.count(), servers.address(servers.next_place(&[])).as_str()), (2, "b:1"));
    }
}
