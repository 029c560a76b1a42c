//! Two groups of one cluster that claim the same server: that server leads a history of its own, and is or was a member of the
//! others. It went back to when it was alone, or a backup from before the others joined was restored on it.
//!
//! It knows none of them and asks none, so they tell it with their Hello. It serves no call while they do, and clients and chunk
//! servers go on to the others. Nothing is stored: an operator who wants its history stops the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Members call once a second, and an election of theirs must not end it.
const CALL_COUNTS_FOR: Duration = Duration::from_secs(10);

/// Clones share what they know.
#[derive(Clone, Default)]
pub struct Rivals(Arc<Mutex<RivalClaims>>);

#[derive(Default)]
struct RivalClaims {
    /// Present and former members of this group whose servers run another history.
    claimed: BTreeSet<String>,
    /// Members of another group that claim this server.
    callers: BTreeMap<String, Instant>,
}

impl Rivals {
    fn lock(&self) -> MutexGuard<'_, RivalClaims> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether that is news.
    pub fn set_claim(&self, member: &str, is_claimed: bool) -> bool {
        let claimed = &mut self.lock().claimed;
        if is_claimed { claimed.insert(member.to_owned()) } else { claimed.remove(member) }
    }

    pub fn claims(&self, member: &str) -> bool {
        self.lock().claimed.contains(member)
    }

    pub fn called_by(&self, name: &str) {
        if self.callers().is_empty() {
            tracing::error!(caller = name, "this cluster also runs on other members, with other metadata");
        }
        self.lock().callers.insert(name.to_owned(), Instant::now());
    }

    pub fn callers(&self) -> Vec<String> {
        let callers = &mut self.lock().callers;
        callers.retain(|_, called| called.elapsed() < CALL_COUNTS_FOR);
        callers.keys().cloned().collect()
    }
}
