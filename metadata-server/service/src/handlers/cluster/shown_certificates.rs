//! The certificates that servers have shown to this one. Operators see here which certificate a server uses now, and
//! whether somebody shows another one under its name. In memory only; a new leader hears every server within seconds.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use dfs_proto::v1::ServerCertificate;
use dfs_types::MonotonicMillis;
use dfs_types::limits::MAX_NODES;

/// Room for two certificates of each server, because a renewed one replaces the other.
const MAX_SHOWN: usize = 2 * MAX_NODES;
/// A server that uses a certificate shows it again within this time.
const IN_USE_MS: u64 = 10_000;

/// A certificate, and when it was shown last.
#[derive(Clone, PartialEq, Debug)]
pub struct Shown {
    pub certificate: ServerCertificate,
    pub unix_ms: u64,
    at: MonotonicMillis,
}

impl Shown {
    pub fn is_in_use(&self, now: MonotonicMillis) -> bool {
        now.saturating_sub(self.at) < IN_USE_MS
    }
}

#[derive(Default)]
pub struct ShownCertificates {
    /// By fingerprint.
    shown: Mutex<BTreeMap<Vec<u8>, Shown>>,
}

impl ShownCertificates {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, Shown>> {
        self.shown.lock().expect("the list is never left half written")
    }

    /// `now`: by the monotonic clock, and in Unix milliseconds.
    pub fn note(&self, certificate: &ServerCertificate, now: (MonotonicMillis, u64)) {
        let mut all = self.lock();
        let (at, unix_ms) = now;
        if let Some(known) = all.get_mut(&certificate.fingerprint[..]) {
            (known.at, known.unix_ms) = (at, unix_ms);
            // A renewal keeps the key, and connections from before it still show the old certificate.
            known.certificate.expires_unix_ms =
                known.certificate.expires_unix_ms.max(certificate.expires_unix_ms);
            return;
        }
        if all.len() >= MAX_SHOWN {
            let oldest = all.iter().min_by_key(|(_, shown)| shown.at).map(|(key, _)| key.clone());
            if let Some(oldest) = oldest {
                all.remove(&oldest);
            }
        }
        let shown = Shown { certificate: certificate.clone(), unix_ms, at };
        all.insert(certificate.fingerprint.to_vec(), shown);
    }

    /// Ordered by server.
    pub fn all(&self) -> Vec<Shown> {
        let mut all: Vec<_> = self.lock().values().cloned().collect();
        all.sort_by(|a, b| (&a.certificate.server, a.at).cmp(&(&b.certificate.server, b.at)));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_one_shown_the_longest_ago_makes_room() {
        let shown = ShownCertificates::default();
        let certificate = |number: usize| ServerCertificate {
            fingerprint: number.to_be_bytes().to_vec().into(),
            server: format!("chunk-server/n{number}"),
            expires_unix_ms: 0,
        };
        for number in 0..MAX_SHOWN {
            shown.note(&certificate(number), (number as u64, 0));
        }
        shown.note(&certificate(0), (IN_USE_MS * 2, 7));
        shown.note(&certificate(MAX_SHOWN), (IN_USE_MS * 2, 7));
        let all = shown.all();
        assert_eq!(all.len(), MAX_SHOWN);
        let named = |number| all.iter().find(|shown| shown.certificate == certificate(number));
        assert!(named(1).is_none() && named(MAX_SHOWN).is_some());
        let first = named(0).unwrap();
        assert!(first.unix_ms == 7 && first.is_in_use(IN_USE_MS * 3 - 1) && !first.is_in_use(IN_USE_MS * 3));
    }
}
