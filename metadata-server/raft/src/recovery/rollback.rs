//! The ways on after most disks went back in time.
//!
//! - The members that went back have elected a leader. It takes no writes while another member has, or may have, what they lost.
//!   An operator recovers from that member, or gives it up.
//! - They were found out before, and do not vote, so there is no quorum. If all members answer and one has everything, that one
//!   is the heir, and may go on without an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Position, Step};
use futures::future::join_all;
use tokio::time::Instant;

use super::fork_writes::writes_after;
use crate::api::Member;
use crate::consensus::Consensus;
use crate::members::elections::is_majority;
use crate::members::forks::{Greeting, OUTLIVED_RECOVERY, fork_with};
use crate::members::rollback_guard::Extent;
use crate::members::unknown_members::UnknownMembers;
use crate::network::service::Local;

/// In the leader's memory.
#[derive(Default)]
pub struct Suspicion {
    is_raised: bool,
    /// When the members were last asked.
    silent: Vec<String>,
    /// Raft ids that the next group fences, although they are no members any more.
    pub(super) given_up: BTreeSet<u64>,
}

impl Local {
    pub(super) fn suspicion(&self) -> MutexGuard<'_, Suspicion> {
        self.suspicion.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All other members. None for one that is silent, or has lost its data for another reason than a rollback.
    async fn greet_all(&self) -> Vec<(Member, Option<Greeting>)> {
        let config = self.raft.metrics().borrow().membership_config.clone();
        let members = config.membership();
        let asked =
            members.nodes().filter(|(_, node)| node.name != self.name).map(|(raft_id, node)| async move {
                let greeting = self.greeter.greet(&node.name, &node.address).await.ok();
                let greeting = greeting.filter(|Greeting { hello, .. }| {
                    members.get_node(&hello.raft_id).is_some()
                        || (hello.went_back && hello.cluster_id.is_empty())
                });
                (
                    Member { name: node.name.clone(), raft_id: *raft_id, address: node.address.clone() },
                    greeting,
                )
            });
        join_all(asked).await
    }

    /// The other members, if this one is the heir. No two are, because logs stand still without a quorum.
    pub(super) async fn inherits(&self) -> Option<Vec<Member>> {
        let (all, own) = (self.greet_all().await, self.greeter.extent());
        let mut voting = Vec::from_iter(self.greeter.rollback_guard.is_clear().then_some(self.raft_id));
        let mut some_went_back = voting.is_empty();
        for (_, greeting) in &all {
            let Greeting { hello, is_forked } = greeting.as_ref()?;
            let is_blank = hello.cluster_id.is_empty();
            let is_outranked = hello.lineage.is_some() && own.outranks(&Extent::of(hello));
            if *is_forked || hello.caller_is_no_member || !(is_blank || is_outranked) {
                return None;
            }
            some_went_back |= hello.went_back;
            voting.extend((!hello.went_back).then_some(hello.raft_id));
        }
        let metrics = self.raft.metrics().borrow().clone();
        let is_fit = metrics.membership_config.membership().get_node(&self.raft_id).is_some()
            && self.greeter.damaged.borrow().is_none()
            && metrics.membership_config.membership().voter_ids().count() > 1
            && self.lost.borrow().is_none();
        (is_fit && some_went_back && !is_majority(&metrics, &voting))
            .then(|| all.into_iter().map(|(member, _)| member).collect())
    }
}

impl Consensus {
    /// The members whose applied entries contradict this one's, also if they have stopped since.
    pub fn forks(&self) -> Vec<v1::Fork> {
        let evidence = &self.inner.local.greeter.rollback_guard.evidence;
        self.forked().iter().filter_map(|name| evidence.fork_with(name)).collect()
    }

    /// Their names.
    pub fn forked(&self) -> Vec<String> {
        let mut names = self.inner.local.greeter.rollback_guard.evidence.forked();
        names.retain(|name| self.has_member(name));
        names
    }

    /// Which leaders wrote the entries that this member has applied.
    pub fn lineage(&self) -> v1::Lineage {
        v1::Lineage { spans: self.inner.local.state.lineage.lock().spans().to_vec(), partial: false }
    }

    /// Says whether there is evidence of a rollback from outside of the group.
    pub fn suspect_rollback(&self, is_raised: bool) {
        self.inner.local.suspicion().is_raised = is_raised;
    }

    /// Names servers that chunk servers know as members, and this group does not. While a rollback is suspected, they count as silent.
    pub async fn suspect_members(&self, unknown: BTreeMap<String, String>) {
        self.unknown_members().add(unknown).await;
    }

    /// An operator has accepted the loss of what these servers have, which were never members here.
    pub async fn give_up_unknown(&self, names: Vec<String>) {
        self.inner.local.suspicion().silent.retain(|silent| !names.contains(silent));
        self.unknown_members().give_up(names).await;
    }

    fn unknown_members(&self) -> &UnknownMembers {
        &self.inner.local.greeter.rollback_guard.evidence.unknown_members
    }

    /// Those that a suspected rollback waits for.
    fn awaited_unknown(&self) -> BTreeMap<String, String> {
        let (mut unknown, former) =
            (self.unknown_members().awaited(), self.former_members().unwrap_or_default());
        unknown.retain(|name, _| !self.has_member(name) && !former.contains(name));
        unknown
    }

    /// While a rollback is suspected: gives way to awaited members that run. They make no claim themselves if their history has
    /// left this raft id behind.
    pub async fn look_for_rivals(&self) {
        if self.inner.local.suspicion().is_raised && self.forked().is_empty() {
            for name in self.have_newer_metadata(&self.awaited_unknown()).await {
                self.inner.local.greeter.rivals.called_by(&name);
            }
        }
    }

    /// Servers that have been members, by name.
    pub fn former_members(&self) -> Result<Vec<String>, DfsError> {
        let former = self.inner.local.state.former_members();
        Ok(former.map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?.into_keys().collect())
    }

    /// Those of these servers that run, and have applied entries of this cluster which this member lacks.
    pub async fn have_newer_metadata(&self, servers: &BTreeMap<String, String>) -> Vec<String> {
        let local = &self.inner.local;
        let asked = servers.iter().map(|(name, address)| async move {
            let hello = local.greeter.ask(name, address).await.ok()?;
            let is_related = hello.founding.as_ref()?.id == local.state.founding()?.id;
            let is_newer = fork_with(&local.state, &hello).is_some()
                || Extent::of(&hello).applied > local.greeter.extent().applied;
            (is_related && is_newer).then(|| name.clone())
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The last entry that this member has applied, and the members.
    pub fn history(&self) -> v1::FollowedHistory {
        let config = self.inner.local.raft.metrics().borrow().membership_config.clone();
        let members = config
            .nodes()
            .map(|(_, node)| v1::RejoiningMember { name: node.name.clone(), address: node.address.clone() });
        let mark = v1::HistoryMark::tip(self.inner.local.state.lineage.lock().spans());
        v1::FollowedHistory { mark, members: members.collect(), is_lost: false }
    }

    /// Whether this group was made by a recovery at this position, or by a later one.
    pub fn began_since(&self, position: Position) -> Result<bool, DfsError> {
        let fence = self
            .inner
            .local
            .state
            .fence()
            .map_err(|error| DfsError::new(ErrorCode::Io, error.to_string()))?;
        Ok(fence.since.is_some_and(|since| since.index >= position.log_index()))
    }

    /// Leader only: why it takes no writes. Then it asks all members.
    pub async fn rollback(&self) -> Option<v1::Rollback> {
        let local = &self.inner.local;
        self.ensure_no_rollback().err()?;
        let all = local.greet_all().await;
        let mut rollback = self.sides(self.forks());
        let silent =
            all.into_iter().filter(|(_, greeting)| greeting.is_none()).map(|(member, _)| member.name);
        let mut silent: BTreeSet<String> =
            silent.filter(|name| rollback.ahead.iter().all(|fork| fork.member != *name)).collect();
        // A member on the other side of a fork knows them, and the operator chooses between the sides.
        if rollback.ahead.is_empty() {
            silent.extend(self.awaited_unknown().into_keys());
        }
        rollback.silent = silent.into_iter().collect();
        local.suspicion().silent.clone_from(&rollback.silent);
        if let Some(index) = rollback.ahead.iter().map(|fork| fork.after_index).min() {
            rollback.dropped = Some(writes_after(&local.greeter.rollback_guard, index).await);
        }
        Some(rollback)
    }

    fn sides(&self, ahead: Vec<v1::Fork>) -> v1::Rollback {
        let config = self.inner.local.raft.metrics().borrow().membership_config.clone();
        let members = config.membership();
        let voters = members.voter_ids().filter_map(|id| Some(members.get_node(&id)?.name.clone()));
        let behind: BTreeSet<String> =
            voters.filter(|name| ahead.iter().all(|fork| fork.member != *name)).collect();
        v1::Rollback { ahead, behind: behind.into_iter().collect(), ..Default::default() }
    }

    /// # Errors
    /// Why this leader takes no writes: `failed_precondition` if an operator must act, and otherwise `unavailable`.
    pub fn ensure_no_rollback(&self) -> Result<(), DfsError> {
        let (ahead, suspicion) = (self.forked(), self.inner.local.suspicion());
        let needs_operator = |members: &[String], what: &str| {
            let why = format!(
                "the metadata went back in time, and {} {what}: no write is taken",
                members.join(", ")
            );
            DfsError::new(ErrorCode::FailedPrecondition, why)
                .with_remedy(". `dfsctl cluster check` shows the way out", [Step::new("check_cluster", &[])])
        };
        if !ahead.is_empty() {
            Err(needs_operator(&ahead, "kept what the leader has lost").with_reason("member_ahead"))
        } else if !suspicion.is_raised {
            Ok(())
        } else if !suspicion.silent.is_empty() {
            Err(needs_operator(&suspicion.silent, "may have the newer state but cannot be asked")
                .with_reason("rollback_suspected"))
        } else {
            Err(DfsError::new(
                ErrorCode::Unavailable,
                "the metadata went back in time, and a recovery opens: retry later",
            )
            .with_reason("rollback_suspected"))
        }
    }

    /// # Errors
    /// `unavailable` if this member follows no leader because of a rollback.
    pub fn ensure_not_apart(&self) -> Result<(), DfsError> {
        let (local, forked) = (&self.inner.local, self.forked());
        let (went_back, rivals) =
            (local.greeter.rollback_guard.evidence.went_back(), local.greeter.outlived_by());
        if !rivals.is_empty() {
            let (own, others) = (&local.name, rivals.join(", "));
            let why = format!(
                "{own} went on from older metadata than {others} had, and this cluster still runs there"
            );
            let way_out = format!(
                "each side may have files that the other lacks. To keep the metadata of {own}, stop {others}. To keep theirs, stop \
                 {own}, move its data directory aside, start it and add it with `dfsctl cluster members add` on their machines"
            );
            return Err(DfsError::new(ErrorCode::Unavailable, why)
                .with_reason("member_outlived")
                .with_remedy(format!(": {way_out}"), [Step::manual(way_out)]));
        }
        let what = if went_back.as_deref() == Some(OUTLIVED_RECOVERY) {
            format!("{OUTLIVED_RECOVERY}, which it keeps and names in its log")
        } else if went_back.is_some() {
            "went back in time, and keeps its data until another member has all of it".to_owned()
        } else if !forked.is_empty() && !self.leader_is_well() {
            format!(
                "keeps metadata that is missing on {}, because disks went back in time",
                forked.join(", ")
            )
        } else {
            return Ok(());
        };
        Err(DfsError::new(ErrorCode::Unavailable, format!("{} {what}", local.name))
            .with_reason("member_apart")
            .with_remedy(": `dfsctl cluster recover` shows the way out", [Step::new("survey_members", &[])]))
    }

    pub(crate) async fn ensure_nothing_newer(&self, name: &str) -> Result<(), DfsError> {
        let Some(v1::Rollback { ahead, silent, .. }) = self.rollback().await else { return Ok(()) };
        let has = match ahead.iter().any(|fork| fork.member == name) {
            true => "has",
            false if silent.iter().any(|silent| silent == name) => "may have",
            false => return Ok(()),
        };
        let why = format!("{name} {has} writes that the other members lost when they went back in time");
        Err(DfsError::new(ErrorCode::FailedPrecondition, why).with_reason("member_ahead").with_remedy(
            ": `dfsctl cluster check` shows how to keep them, and how to give them up",
            [Step::new("check_cluster", &[])],
        ))
    }

    /// Like [`Self::remove_member`], whatever the member has. It sets its data aside when this one has made a new group.
    pub async fn give_up_member(&self, name: &str, deadline: Instant) -> Result<(), DfsError> {
        let local = &self.inner.local;
        if self.awaited_unknown().contains_key(name) {
            self.give_up_unknown(vec![name.to_owned()]).await;
            return Ok(());
        }
        let member = self.member(name).filter(|_| self.ensure_no_rollback().is_err());
        // Before the removal, because the new group may follow it at once.
        local.suspicion().given_up.extend(member.map(|member| member.raft_id));
        self.inner.membership.remove(name, deadline).await?;
        local.suspicion().silent.retain(|silent| silent != name);
        Ok(())
    }

    /// Some if this member may [recover](Self::recover_from_rollback) without a quorum: the members to add afterwards.
    pub async fn heir_of_rollback(&self) -> Option<Vec<Member>> {
        if self.leader_is_well() { None } else { self.inner.local.inherits().await }
    }
}
