//! Publications that could not be read: their publishers have sent digests of something else, or content is damaged or away.
//! Others with the same block are read instead.
//!
//! Nobody can make a lie true afterwards, because a version never changes. So lies are remembered for long, and are not read again.
//! What is damaged or away can come back, and is read if nobody else has the block.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::checked::is_lie;
use crate::{DfsError, ErrorCode};

/// How many are remembered.
const MOST: usize = 8 * 1024;
/// The most memory that they take. A tree can be half empty.
pub(crate) const DISTRUSTED_BYTES: usize = MOST * 80;

/// What was wrong. The worst comes last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fault {
    Away,
    Damaged,
    Lie,
}

impl Fault {
    fn of(error: &DfsError) -> Self {
        if is_lie(error) {
            return Self::Lie;
        }
        if error.code == ErrorCode::Integrity { Self::Damaged } else { Self::Away }
    }

    /// For how long it is remembered.
    fn life(self) -> Duration {
        match self {
            Self::Away => Duration::from_secs(60),
            Self::Damaged => Duration::from_secs(600),
            Self::Lie => Duration::from_secs(24 * 3600),
        }
    }
}

#[derive(Default)]
pub(crate) struct Distrusted {
    /// When each publication could not be read for the last time.
    faults: Mutex<BTreeMap<u64, (Instant, Fault)>>,
}

impl Distrusted {
    /// Notes that a publication could not be read. Returns whether that is new.
    pub fn note(&self, publication: u64, error: &DfsError) -> bool {
        let known = self.fault(publication);
        let fault = Fault::of(error).max(known.unwrap_or(Fault::Away));
        let mut faults = self.lock();
        if faults.len() >= MOST && !faults.contains_key(&publication) {
            let first = faults.iter().min_by_key(|(_, (at, fault))| *at + fault.life());
            if let Some(first) = first.map(|(publication, _)| *publication) {
                faults.remove(&first);
            }
        }
        faults.insert(publication, (Instant::now(), fault));
        known != Some(fault)
    }

    pub fn fault(&self, publication: u64) -> Option<Fault> {
        let (at, fault) = self.lock().get(&publication).copied()?;
        (at.elapsed() < fault.life()).then_some(fault)
    }

    /// Whether a fault was noted after this moment.
    pub fn is_new_since(&self, moment: Instant, publication: u64) -> bool {
        self.lock().get(&publication).is_some_and(|(at, _)| *at > moment)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, (Instant, Fault)>> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checked::other_content;

    #[test]
    fn lies_stay_while_damage_is_forgotten_first() {
        let distrusted = Distrusted::default();
        let (away, damage) =
            (DfsError::new(ErrorCode::Unavailable, "away"), DfsError::new(ErrorCode::Integrity, "damaged"));
        let before = Instant::now();
        assert!(!distrusted.is_new_since(before, 5) && distrusted.note(5, &away));
        assert!(distrusted.is_new_since(before, 5) && !distrusted.note(5, &away));
        assert!(distrusted.note(5, &damage) && !distrusted.note(5, &away));
        assert_eq!(distrusted.fault(5), Some(Fault::Damaged));
        for publication in 10..10 + MOST as u64 {
            assert!(distrusted.note(publication, &other_content()));
        }
        assert_eq!((distrusted.fault(5), distrusted.fault(10)), (None, Some(Fault::Lie)));
        assert!(!distrusted.note(10, &damage));
        assert_eq!(distrusted.fault(10), Some(Fault::Lie));
    }
}
