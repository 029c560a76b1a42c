//! What a read must know of this server's lead: its vote, what it has committed, and the members.
//!
//! Only openraft's core has all three from one moment, and its metrics may be older. A question to the core costs two task
//! switches and a new set of metrics. So its last answer is used again while the log shows that it still holds:
//!
//! - The log has accepted no entry behind the committed one. So nothing later is committed, and the members are the same.
//! - The stored vote is this leader's. A member stores a later vote before it grants it or follows its leader, so this server
//!   may still count itself in the quorum.
//!
//! The age of an answer is bounded too, which safety does not need. It keeps a leader whose core hangs from sending heartbeats
//! for reads, after which the others would elect nobody.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::ServerState;
use tokio::time::Instant;

use crate::handle::MetricsWatch;
use crate::storage::log_store::LogStore;
use crate::types::{LogId, Raft, StoredMembership, Vote};

#[derive(Clone)]
pub struct Lead {
    pub vote: Vote,
    /// An entry of this leader.
    pub committed: LogId,
    pub members: Arc<StoredMembership>,
    asked: Instant,
}

impl Lead {
    /// Whether there is no other member, neither voter nor learner.
    pub fn is_alone(&self) -> bool {
        self.members.nodes().map(|(raft_id, _)| *raft_id).eq([self.vote.leader_id.node_id])
    }
}

pub struct LeadCache {
    raft: Raft,
    metrics: MetricsWatch,
    log: LogStore,
    /// The heartbeat interval.
    max_age: Duration,
    last: Mutex<Option<Lead>>,
}

impl LeadCache {
    pub fn new(raft: Raft, log: LogStore) -> Self {
        let max_age = Duration::from_millis(raft.config().heartbeat_interval);
        Self { metrics: raft.metrics(), raft, log, max_age, last: Mutex::default() }
    }

    fn last(&self) -> MutexGuard<'_, Option<Lead>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The lead at some moment during this call, if that is known without the core.
    pub fn unchanged(&self) -> Option<Lead> {
        let lead = self.last().clone()?;
        let holds = self.log.accepted_end() <= lead.committed.index + 1
            && self.log.bounds().vote.is_some_and(|vote| vote.leader_id == lead.vote.leader_id)
            && self.metrics.borrow().state == ServerState::Leader
            && lead.asked.elapsed() < self.max_age;
        holds.then_some(lead)
    }

    /// The lead at some moment during this call. None: this server does not lead, or has committed nothing in its term.
    pub async fn get(&self) -> Option<Lead> {
        if let Some(lead) = self.unchanged() {
            return Some(lead);
        }
        let (me, asked) = (self.metrics.borrow().id, Instant::now());
        let answer = self.raft.with_raft_state(move |state| {
            let vote = *state.vote_ref();
            let leads = state.server_state == ServerState::Leader
                && vote == Vote::new_committed(vote.leader_id.term, me);
            // Only an entry of its own term shows that this leader knows all that earlier ones have committed.
            let committed =
                state.local_committed().copied().filter(|id| leads && id.leader_id == vote.leader_id)?;
            Some(Lead { vote, committed, members: Arc::clone(state.membership_state.effective()), asked })
        });
        let lead = answer.await.ok().flatten();
        self.last().clone_from(&lead);
        lead
    }
}
