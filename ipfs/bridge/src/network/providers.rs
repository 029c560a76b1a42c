//! What other peers say they have, as they have left it here for the DHT. If there is no room for more, the peer that has
//! left most loses its oldest record. So nobody can push out what others have left.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use libp2p::kad::{ProviderRecord, RecordKey};

/// Records of all peers.
const MOST_RECORDS: usize = 16 * 1024;
/// Records of one content, and addresses in each.
const MOST_FOR_KEY: usize = 20;
const MOST_ADDRESSES: usize = 8;
/// An address that goes over a relay is shorter.
const MAX_ADDRESS_BYTES: usize = 256;
const KEPT: Duration = Duration::from_secs(48 * 3600);
/// How often the records are searched for those that have ended.
const SWEEP: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub struct Providers {
    by_key: HashMap<RecordKey, Vec<ProviderRecord>>,
    /// The keys of each peer, oldest first.
    of_peer: HashMap<PeerId, VecDeque<RecordKey>>,
    /// How many keys each peer has.
    counts: BTreeSet<(usize, PeerId)>,
    records: usize,
    swept: Option<Instant>,
}

impl Providers {
    /// For how many contents somebody is known who has them.
    pub fn keys(&self) -> usize {
        self.by_key.len()
    }

    pub fn of(&self, key: &RecordKey) -> &[ProviderRecord] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    pub fn add(&mut self, mut record: ProviderRecord, now: Instant) {
        self.sweep(now);
        let addresses = record.addresses.into_iter().filter(|address| address.len() <= MAX_ADDRESS_BYTES);
        record.addresses = addresses.take(MOST_ADDRESSES).collect();
        record.expires = Some(now + KEPT);
        if let Some(records) = self.by_key.get_mut(&record.key) {
            if let Some(place) = records.iter().position(|known| known.provider == record.provider) {
                records[place] = record;
                return;
            }
            if records.len() >= MOST_FOR_KEY {
                return;
            }
        }
        if self.records >= MOST_RECORDS {
            self.drop_one();
        }
        let (peer, key) = (record.provider, record.key.clone());
        let keys = self.of_peer.entry(peer).or_default();
        self.counts.remove(&(keys.len(), peer));
        keys.push_back(key.clone());
        self.counts.insert((keys.len(), peer));
        self.by_key.entry(key).or_default().push(record);
        self.records += 1;
    }

    pub fn remove(&mut self, key: &RecordKey, peer: &PeerId) {
        let Some(records) = self.by_key.get_mut(key) else { return };
        let Some(place) = records.iter().position(|record| record.provider == *peer) else { return };
        records.remove(place);
        if records.is_empty() {
            self.by_key.remove(key);
        }
        self.records -= 1;
        let Some(keys) = self.of_peer.get_mut(peer) else { return };
        self.counts.remove(&(keys.len(), *peer));
        // Mostly it is the first one.
        if let Some(place) = keys.iter().position(|known| known == key) {
            keys.remove(place);
        }
        if keys.is_empty() {
            self.of_peer.remove(peer);
        } else {
            self.counts.insert((keys.len(), *peer));
        }
    }

    /// Makes room for one record.
    fn drop_one(&mut self) {
        let Some((_, peer)) = self.counts.last().copied() else { return };
        let oldest = self.of_peer.get(&peer).and_then(|keys| keys.front().cloned());
        if let Some(key) = oldest {
            self.remove(&key, &peer);
        }
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept.is_some_and(|last| now.duration_since(last) < SWEEP) {
            return;
        }
        self.swept = Some(now);
        let records = self.by_key.values().flatten().filter(|record| record.is_expired(now));
        let ended: Vec<_> = records.map(|record| (record.key.clone(), record.provider)).collect();
        for (key, peer) in ended {
            self.remove(&key, &peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> RecordKey {
        RecordKey::new(&number.to_be_bytes())
    }

    fn record(number: usize, provider: PeerId) -> ProviderRecord {
        let address = "/ip4/10.0.0.1/tcp/1".parse().unwrap();
        ProviderRecord::new(key(number), provider, vec![address; 50])
    }

    fn who(providers: &Providers, number: usize) -> Vec<PeerId> {
        providers.of(&key(number)).iter().map(|record| record.provider).collect()
    }

    /// Once the oldest record of all went. So one peer could make all others disappear.
    #[test]
    fn a_flood_pushes_out_nothing_but_itself() {
        let (mut providers, now) = (Providers::default(), Instant::now());
        let (honest, hostile) = (PeerId::random(), PeerId::random());
        for number in 0..100 {
            providers.add(record(number, honest), now);
        }
        for number in 100..2 * MOST_RECORDS {
            providers.add(record(number, hostile), now);
        }
        assert_eq!(providers.records, MOST_RECORDS);
        assert_eq!(providers.keys(), MOST_RECORDS);
        for number in 0..100 {
            assert_eq!(who(&providers, number), [honest]);
        }
        assert_eq!((who(&providers, 100), who(&providers, 2 * MOST_RECORDS - 1)), (vec![], vec![hostile]));
    }

    #[test]
    fn one_content_has_few_providers_and_none_twice() {
        let (mut providers, now) = (Providers::default(), Instant::now());
        let peer = PeerId::random();
        for _ in 0..3 {
            providers.add(record(1, peer), now);
        }
        assert_eq!((who(&providers, 1), providers.records), (vec![peer], 1));
        assert_eq!(providers.of(&key(1))[0].addresses.len(), MOST_ADDRESSES);
        for _ in 0..100 {
            providers.add(record(1, PeerId::random()), now);
        }
        assert_eq!((who(&providers, 1).len(), providers.records), (MOST_FOR_KEY, MOST_FOR_KEY));
        for peer in who(&providers, 1) {
            providers.remove(&key(1), &peer);
            providers.remove(&key(1), &peer);
        }
        assert!(providers.records == 0 && providers.by_key.is_empty());
        assert!(providers.of_peer.is_empty() && providers.counts.is_empty());
    }

    #[test]
    fn what_is_old_goes() {
        let (mut providers, now) = (Providers::default(), Instant::now());
        providers.add(record(1, PeerId::random()), now);
        providers.add(record(2, PeerId::random()), now + KEPT / 2);
        assert_eq!(providers.keys(), 2);
        providers.add(record(3, PeerId::random()), now + KEPT);
        assert_eq!((providers.keys(), who(&providers, 1)), (2, vec![]));
    }
}
