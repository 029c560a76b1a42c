//! The barrier before a batch of reads. Behind it, this member has applied everything that was acknowledged before the batch came.
//!
//! The leader confirms that it leads. A follower asks the leader to do that, and waits until it has applied as much. Credentials
//! and rights are checked only afterwards, so a follower accepts no key that was revoked.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::{FOLLOWER_READ_MS, MAX_ALARM_SUBJECTS};
use dfs_types::{CredentialId, DfsError, ErrorCode, Position, PrincipalId};
use metadata_core::audit::{Rule, Subject};
use prost::Message as _;

use super::forwarded::decode;
use super::{Call, Method, Operations, Who};
use crate::raft::StateView;

/// As what this member has passed a barrier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadBarrier {
    Leader,
    Follower,
}

/// Files that this member has opened as a follower, by user. The leader counts them for the alarm `unusual_reads`, so spreading
/// reads over members hides nothing. They go along with the next question, and are lost if that fails.
#[derive(Default)]
pub(super) struct UnreportedReads(Mutex<BTreeMap<PrincipalId, u32>>);

impl UnreportedReads {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PrincipalId, u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn count(&self, user: PrincipalId) {
        let mut counts = self.lock();
        if counts.len() < MAX_ALARM_SUBJECTS || counts.contains_key(&user) {
            let count = counts.entry(user).or_default();
            *count = count.saturating_add(1);
        }
    }

    fn take(&self) -> Vec<v1::ReadsOfUser> {
        let counts = std::mem::take(&mut *self.lock()).into_iter();
        counts.map(|(user, count)| v1::ReadsOfUser { principal_id: user.to_vec().into(), count }).collect()
    }
}

impl Operations {
    /// # Errors
    /// `unavailable` without a leader or a quorum, and on a follower that is behind or doubts its state. `unimplemented` under a
    /// leader of an older release.
    pub(super) async fn read_barrier(&self, limit: Option<Duration>) -> Result<ReadBarrier, DfsError> {
        let consensus = &self.parts.consensus;
        let question =
            |limit| Call::new(Who::Principal(PrincipalId::default(), CredentialId([0; 16])), limit);
        consensus.ensure_not_hung()?;
        consensus.ensure_not_apart()?;
        if self.leads() {
            consensus.read(question(limit).deadline).await?;
            return Ok(ReadBarrier::Leader);
        }
        if !consensus.state_is_sound() || consensus.is_stalled() {
            return Err(DfsError::new(
                ErrorCode::Unavailable,
                "this member doubts its state: ask the leader",
            ));
        }
        let most = Duration::from_millis(FOLLOWER_READ_MS);
        let call = question(Some(limit.map_or(most, |limit| limit.min(most))));
        let served = self.parts.pipeline.unreported_reads.take();
        let payload = v1::ReadIndexQuestion { served }.encode_to_vec().into();
        let answer: v1::ReadIndexAnswer = decode(self.ask_leader(&call, Method::ReadIndex, payload).await?)?;
        self.parts.registry.follow_degraded(&answer.degraded_nodes);
        consensus.applied(Position(answer.position), call.deadline).await?;
        Ok(ReadBarrier::Follower)
    }

    /// The leader's side. `view` is linearizable.
    pub(super) fn answer_read_index(&self, view: &StateView, question: &Bytes) -> Result<Bytes, DfsError> {
        for reads in decode::<v1::ReadIndexQuestion>(question.clone())?.served {
            let user = Subject::User(PrincipalId::from_slice(&reads.principal_id)?);
            self.parts.audit.happened(Rule::Reads, user, reads.count.into());
        }
        if self.parts.consensus.next_held_revocation().is_some() {
            // No position tells a follower that it lacks one. With `unavailable` it would ask again.
            let why = "the leader holds revocations outside the log: ask the leader";
            return Err(DfsError::new(ErrorCode::FailedPrecondition, why));
        }
        let degraded_nodes = self.parts.registry.degraded().iter().map(ToString::to_string).collect();
        Ok(v1::ReadIndexAnswer { position: view.position().0, degraded_nodes }.encode_to_vec().into())
    }
}
