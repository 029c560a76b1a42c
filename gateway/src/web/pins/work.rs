//! Fetches what is queued, and deletes what was removed. A gateway does that for pins about which their owner has asked it,
//! with the credential that the owner has shown.
//!
//! Two gateways may see the same pin. The one that works on it writes its note every few seconds, so the other one leaves it
//! alone as long as the note changes.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use admission::{DynamicThreshold, FairLimiter};
use dfs_client::{ErrorCode, Memory, Progress};
use dfs_types::PrincipalId;
use dfs_types::limits::PINNING_BYTES;
use futures::future::join_all;
use ipfs_content::pins::{ABANDONED, Keeper, Pin, Pins, Record, State, fulfil, may_go_on};
use server_kit::request_id;
use tokio::time::{Instant, sleep};

use crate::web::ipfs::Ipfs;

/// Pins that are fetched at once. The files of each come many at a time.
const AT_ONCE: u64 = 2;
/// Pins that wait here for their turn. Others stay queued until their owner asks again, and so do those that wait for too long.
const MOST_WAITING: usize = 1000;
const LONGEST_WAIT: Duration = Duration::from_secs(3600);
/// Notes of pins that others may work on.
const MOST_SEEN: usize = 10_000;
/// If nobody gives the content, it may come later.
const TRIES: u32 = 4;
const PAUSE: Duration = Duration::from_secs(15);

/// Clones are the same one.
#[derive(Clone)]
pub struct Work {
    inner: Arc<Inner>,
}

struct Inner {
    ipfs: Arc<Ipfs>,
    /// For content on its way into the cluster.
    memory: Memory,
    /// Of those who wait, the user comes first who has fewer.
    places: FairLimiter,
    known: Mutex<Known>,
}

struct Known {
    /// The pins on which this gateway works, or that wait here: the bucket of the owner, and the id.
    own: HashSet<(String, String)>,
    /// How many of them each bucket has.
    entries: DynamicThreshold<String>,
    /// The versions of notes that others write, and since when we know them. They are named by the bucket and the id.
    others: HashMap<String, (u64, Instant)>,
}

impl Work {
    pub fn new(ipfs: &Arc<Ipfs>) -> Self {
        let inner = Inner {
            ipfs: Arc::clone(ipfs),
            memory: Memory::new(PINNING_BYTES),
            places: FairLimiter::new(AT_ONCE, "free slot for pins at this gateway"),
            known: Mutex::new(Known::new()),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Does what is left to do for a pin, if nobody else does it. Returns at once.
    pub fn go_on(&self, pins: &Pins, record: &Record) {
        let (bucket, id) = (pins.bucket().to_owned(), record.id());
        let name = format!("{bucket}/{id}");
        {
            let mut known = self.inner.known.lock().unwrap_or_else(PoisonError::into_inner);
            let is_mine = match record.state {
                State::Failed | State::Replaced => false,
                State::Pinned => record.replaces.is_some(),
                State::Queued | State::Removing => true,
                State::Pinning => known.is_abandoned(&name, record.version()),
            };
            if !is_mine || !known.begin(&bucket, &id) {
                return;
            }
            known.others.remove(&name);
        }
        let (work, pins, record) = (self.clone(), pins.clone(), record.clone());
        let turn = Turn { inner: Arc::clone(&self.inner), bucket, id };
        tokio::spawn(request_id::carry(async move {
            // The work can wait for an hour. What the user has written into the pin is not kept meanwhile.
            let mut before = record.clone();
            before.pin = Pin::default();
            work.inner.run(&pins, record).await;
            drop(turn);
            // A pin that is pinned now may have replaced another one. And if it was removed during this turn, nobody here could
            // begin with that.
            if let Ok(Some(now)) = pins.read_again(&before).await
                && now.state != before.state
                && matches!(now.state, State::Pinned | State::Removing)
            {
                work.go_on(&pins, &now);
            }
        }));
    }
}

impl Known {
    fn new() -> Self {
        Self { own: HashSet::new(), entries: DynamicThreshold::new(MOST_WAITING), others: HashMap::new() }
    }

    /// Notes a pin for this gateway. Returns false if it is there already, or too many of its owner are.
    fn begin(&mut self, bucket: &str, id: &str) -> bool {
        let pin = (bucket.to_owned(), id.to_owned());
        !self.own.contains(&pin) && self.entries.try_take_entry(&pin.0) && self.own.insert(pin)
    }

    fn end(&mut self, bucket: &str, id: &str) {
        if let Some((bucket, _)) = self.own.take(&(bucket.to_owned(), id.to_owned())) {
            self.entries.release(&bucket, 1);
        }
    }

    /// Whether nobody has written the note for too long.
    fn is_abandoned(&mut self, name: &str, version: u64) -> bool {
        if self.others.len() >= MOST_SEEN {
            self.others.retain(|_, (_, since)| since.elapsed() < 2 * ABANDONED);
        }
        match self.others.get(name) {
            Some((known, since)) if *known == version => since.elapsed() >= ABANDONED,
            _ => {
                if self.others.len() < MOST_SEEN {
                    self.others.insert(name.to_owned(), (version, Instant::now()));
                }
                false
            }
        }
    }
}

/// Ends when the work for a pin ends, in whatever way.
struct Turn {
    inner: Arc<Inner>,
    bucket: String,
    id: String,
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut known = self.inner.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.end(&self.bucket, &self.id);
    }
}

/// Names the owner of pins among those who wait for a place.
fn owner(pins: &Pins) -> PrincipalId {
    let mut id = [0; 16];
    id.copy_from_slice(&blake3::hash(pins.bucket().as_bytes()).as_bytes()[..16]);
    PrincipalId(id)
}

impl Inner {
    async fn run(&self, pins: &Pins, record: Record) {
        let id = record.id();
        if record.state == State::Removing {
            if let Err(error) = pins.remove(record).await {
                tracing::warn!(%id, %error, "the content of a removed pin stays for now");
            }
            return;
        }
        if record.state == State::Pinned {
            if let Err(error) = pins.finish_replacement(record).await {
                tracing::warn!(%id, %error, "the content of a replaced pin stays for now");
            }
            return;
        }
        drop(record);
        let ends = Instant::now() + LONGEST_WAIT;
        let Ok(_place) = self.places.acquire(owner(pins), 1, ends).await else { return };
        // It may have waited for long.
        let Ok(mut record) = pins.get(&id).await else { return };
        if !matches!(record.state, State::Queued | State::Pinning) {
            return;
        }
        self.connect(&record.pin.origins).await;
        for trial in 1.. {
            let keeper = Keeper {
                client: pins.client().clone(),
                blocks: self.ipfs.anywhere(),
                memory: self.memory.clone(),
                progress: Progress::new(),
            };
            let Err(error) = fulfil(pins, &keeper, &mut record).await else { return };
            if error.code == ErrorCode::VersionMismatch {
                // The pin was removed or replaced, or another gateway works on it.
                if let Err(error) = pins.clean_up(&record).await {
                    tracing::warn!(%id, %error, "the content of a removed pin stays");
                }
                return;
            }
            if may_go_on(&error) && trial < TRIES {
                sleep(PAUSE).await;
                continue;
            }
            tracing::info!(%id, code = %error.code, error = %error.message, "a pin has failed");
            (record.state, record.details) = (State::Failed, error.message);
            if let Err(error) = pins.save(&mut record).await {
                tracing::warn!(%id, %error, "cannot record that a pin has failed");
            }
            return;
        }
    }

    /// Connects to peers that should have the content. If that fails, others may have it.
    async fn connect(&self, origins: &[String]) {
        if let Some(bridge) = self.ipfs.bridge() {
            for failed in join_all(origins.iter().map(|origin| bridge.connect(origin))).await {
                if let Err(error) = failed {
                    tracing::debug!(%error, "an origin of a pin does not answer");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_room_for_the_pins_of_others() {
        let mut known = Known::new();
        let mut begin =
            |bucket: &str| (0..MOST_WAITING).filter(|id| known.begin(bucket, &id.to_string())).count();
        assert_eq!((begin("ipfs-greedy"), begin("ipfs-ann")), (MOST_WAITING / 2, MOST_WAITING / 4));
        assert_eq!(begin("ipfs-greedy"), 0);
        for id in 0..MOST_WAITING {
            known.end("ipfs-greedy", &id.to_string());
        }
        assert!(known.entries.free() == MOST_WAITING / 4 * 3 && !known.begin("ipfs-ann", "0"));
        assert!(known.begin("ipfs-greedy", "0"));
    }
}
