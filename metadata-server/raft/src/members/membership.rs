//! Forms a cluster, and changes its members while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId};
use futures::future::join_all;
use openraft::errors::{InitializeError, RaftError};
use openraft::{ChangeMembers, LogIdOptionExt};
use tokio::time::{Instant, sleep, timeout_at};

use super::forks::fork_with;
use crate::api::{Formation, Member, MemberStatus};
use crate::network::hello::Greeter;
use crate::proposer::{membership_error, not_leader};
use crate::storage::open::has_lost_data;
use crate::types::{Fatal, Node, Raft, RaftMetrics};

/// Time between two rounds of questions to the initial members.
const ASK_AGAIN: Duration = Duration::from_millis(200);
/// A learner this close behind may become a voter.
const CAUGHT_UP_ENTRIES: u64 = 16;
/// Time between two log lines that say what this server waits for.
const SAY_AGAIN: Duration = Duration::from_secs(30);

/// Whether others are members, and this one is not. Nobody is while Raft starts, and has not yet read who the members are.
fn is_outside(members: &openraft::Membership<u64, Node>, raft_id: u64) -> bool {
    members.nodes().next().is_some() && members.get_node(&raft_id).is_none()
}

/// The membership of the group that this server belongs to. There is one change at a time.
pub struct Membership {
    pub(super) raft: Raft,
    pub(super) greeter: Greeter,
    advertise: String,
    pub(super) changing: tokio::sync::Mutex<()>,
}

fn timed_out(what: &str) -> DfsError {
    DfsError::new(ErrorCode::UnknownOutcome, format!("{what} did not finish in time; ask for it again"))
}

impl Membership {
    pub fn new(raft: Raft, greeter: Greeter, advertise: String) -> Self {
        Self { raft, greeter, advertise, changing: tokio::sync::Mutex::new(()) }
    }

    fn metrics(&self) -> RaftMetrics {
        self.raft.metrics().borrow().clone()
    }

    fn is_member(&self) -> bool {
        self.metrics().membership_config.membership().get_node(&self.greeter.raft_id).is_some()
    }

    fn command_to_add(&self) -> String {
        format!("dfsctl cluster members add {} {}", self.greeter.name, self.advertise)
    }

    /// The command that makes this server a member, if it is blank and that is what it waits for.
    pub fn awaited_command(&self) -> Option<String> {
        let waits = self.greeter.left_out.is_set() && !self.is_member();
        waits.then(|| self.command_to_add())
    }

    /// The command that makes this server a member again, if it has the data of one and was taken out.
    pub fn way_back(&self) -> Option<String> {
        let taken_out = self.greeter.taken_out.load(Ordering::Relaxed)
            || is_outside(self.metrics().membership_config.membership(), self.greeter.raft_id);
        taken_out.then(|| self.command_to_add())
    }

    /// Only the member with the lowest name forms a cluster, and only when all other initial members have answered
    /// that they are blank, and all have waited for a call of a cluster that may be there already. A member that lost its
    /// disk finds that the others have a cluster, and waits until somebody adds it. So does a member without initial
    /// members, one that a member of a cluster has called a short time ago, and one that had data and gave it up, because
    /// that may be all that is left of a cluster.
    pub async fn form(&self, initial: &BTreeMap<String, String>) -> Result<Formation, DfsError> {
        let me = &self.greeter.name;
        let founder = initial.keys().next() == Some(me);
        let mut said: Option<(Instant, bool)> = None;
        loop {
            let fatal = |error: Fatal| DfsError::new(ErrorCode::Unavailable, error.to_string());
            if self.raft.is_initialized().await.map_err(fatal)? {
                return Ok(Formation::Member);
            }
            if said.is_none() && has_lost_data(&self.greeter.keys.data_dir) {
                tracing::warn!(
                    "the folder damaged/ has what this server lost: as long as it is there, no new cluster is formed"
                );
                self.greeter.left_out.for_good();
            }
            if initial.is_empty() {
                self.greeter.left_out.for_good();
            }
            let answers = self.ask(initial).await;
            if answers.iter().flatten().any(|(_, answer)| answer.caller_is_no_member) {
                self.greeter.left_out.called();
            }
            let left_out = self.greeter.left_out.is_set();
            if founder
                && self.greeter.left_out.may_form()
                && let Some(members) = self.all_blank(initial, &answers)
            {
                return match self.raft.initialize(members).await {
                    Ok(()) => Ok(Formation::Formed),
                    Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(Formation::Member),
                    Err(error) => Err(DfsError::new(ErrorCode::Internal, error.to_string())),
                };
            }
            if said.is_none_or(|(at, about)| about != left_out || at.elapsed() > SAY_AGAIN) {
                match self.awaited_command() {
                    Some(command) => tracing::warn!(
                        "this server has an empty data directory and is not a member of the cluster: it waits for \
                         `{command}`"
                    ),
                    None => tracing::info!(
                        founder,
                        "blank: waiting for the other initial members, and whether an older cluster calls"
                    ),
                }
                said = Some((Instant::now(), left_out));
            }
            sleep(ASK_AGAIN).await;
        }
    }

    /// The answers of the other initial members, and None for each that does not answer.
    async fn ask(&self, initial: &BTreeMap<String, String>) -> Vec<Option<(Node, v1::HelloResponse)>> {
        let others = initial.iter().filter(|(name, _)| **name != self.greeter.name);
        let asked = others.map(|(name, address)| async move {
            let answer = self.greeter.hello(name, address).await.ok()?;
            Some((Node::new(name.clone(), address.clone()), answer))
        });
        join_all(asked).await
    }

    /// All initial members, this one among them, if each of the others has answered that it is blank and may form a
    /// cluster.
    fn all_blank(
        &self,
        initial: &BTreeMap<String, String>,
        answers: &[Option<(Node, v1::HelloResponse)>],
    ) -> Option<BTreeMap<u64, Node>> {
        let blank = |answer: &Option<(Node, v1::HelloResponse)>| {
            let (node, answer) = answer.as_ref()?;
            (answer.cluster_id.is_empty() && !answer.left_out).then(|| (answer.raft_id, node.clone()))
        };
        let mut members: BTreeMap<u64, Node> = answers.iter().map(blank).collect::<Option<_>>()?;
        let own = Node::new(&self.greeter.name, &self.advertise);
        members.insert(self.greeter.raft_id, own);
        (members.len() == initial.len()).then_some(members)
    }

    pub async fn list(&self) -> Vec<MemberStatus> {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let asked = membership.nodes().map(|(raft_id, node)| {
            let (raft_id, leader, voter) =
                (*raft_id, metrics.current_leader == Some(*raft_id), voters.contains(raft_id));
            let own_last = metrics.last_log_index;
            async move {
                let own = raft_id == self.greeter.raft_id;
                let answer = match own {
                    true => None,
                    false => self.greeter.greet(&node.name, &node.address).await.ok(),
                };
                let stands_apart = answer.as_ref().is_some_and(|greeting| greeting.stands_apart());
                let answer = answer.map(|greeting| greeting.hello);
                let waits_to_be_added = answer
                    .as_ref()
                    .is_some_and(|answer| answer.raft_id != raft_id && answer.cluster_id.is_empty());
                let answer = answer.filter(|answer| answer.raft_id == raft_id);
                let answered = answer.as_ref();
                let last = match own {
                    true => Some(own_last.unwrap_or(0)),
                    false => answered.map(|answer| answer.last_log_index),
                };
                let lagging = match answered {
                    Some(answer) if voter => stands_apart || self.lags(node, answer).await,
                    _ => false,
                };
                MemberStatus {
                    member: Member { name: node.name.clone(), raft_id, address: node.address.clone() },
                    voter,
                    leader,
                    reachable: last.is_some(),
                    last_log_index: last,
                    lagging,
                    write_stalled_ms: match own {
                        true => self.greeter.space.stalls().stalled_ms(),
                        false => answered.map_or(0, |answer| answer.write_stalled_ms),
                    },
                    quarantined: self.greeter.peers.peer(raft_id).is_quarantined(),
                    disk: match own {
                        true => self.greeter.space.room(),
                        false => answered.and_then(|answer| answer.disk),
                    },
                    feature_level: match own {
                        true => Some(self.greeter.feature_level),
                        false => answered.map(|answer| answer.feature_level),
                    },
                    waits_to_be_added,
                    state_transfer: answered.and_then(|answer| answer.state_transfer),
                    version: match own {
                        true => env!("CARGO_PKG_VERSION").to_owned(),
                        false => answered.map(|answer| answer.version.clone()).unwrap_or_default(),
                    },
                    supervisor: match own {
                        true => server_kit::supervisor::name().to_owned(),
                        false => answered.map(|answer| answer.supervisor.clone()).unwrap_or_default(),
                    },
                    program_replaced: match own {
                        true => server_kit::program_file::is_replaced(),
                        false => answered.is_some_and(|answer| answer.program_replaced),
                    },
                    device: match own {
                        true => self.greeter.space.device().to_owned(),
                        false => answered.map(|answer| answer.device.clone()).unwrap_or_default(),
                    },
                    machine: match own {
                        true => server_kit::machine::name().unwrap_or_default(),
                        false => answered.map(|answer| answer.machine.clone()).unwrap_or_default(),
                    },
                    keys: match own {
                        true => Some(self.greeter.keys.report()),
                        false => answered.and_then(|answer| answer.keys.clone()),
                    },
                }
            }
        });
        let mut all = join_all(asked).await;
        all.sort_by(|a, b| (&a.member.name, a.member.raft_id).cmp(&(&b.member.name, b.member.raft_id)));
        all
    }

    /// Ids of members and learners called `name`.
    fn ids_of(&self, name: &str) -> BTreeSet<u64> {
        let metrics = self.metrics();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.filter(|(_, node)| node.name == name).map(|(id, _)| *id).collect()
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.metrics().membership_config.membership().voter_ids().collect()
    }

    async fn change(
        &self,
        change: impl Into<ChangeMembers<u64, Node>>,
        what: &str,
        deadline: Instant,
    ) -> Result<(), DfsError> {
        match timeout_at(deadline, self.raft.change_membership(change, false)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(membership_error(error)),
            Err(_) => Err(timed_out(what)),
        }
    }

    /// Refuses a server that has the data of another cluster, or of this one and went on without it. Its log has other
    /// entries under the numbers of ours, and openraft would stop there. `answer` is from a server that is no member here
    /// yet.
    fn must_fit(&self, name: &str, answer: &v1::HelloResponse) -> Result<(), DfsError> {
        let state = &self.greeter.keys.state;
        let (own, fence) = (state.founding(), state.fence().unwrap_or_default());
        if fence.raft_ids.contains(&answer.raft_id) {
            if answer.went_back && fork_with(state, answer).is_some() {
                let message = format!(
                    "{name} has writes that the recovered cluster lacks, and its log names them. If you accept their loss, stop \
                     {name}, move its data directory aside, and start it again"
                );
                return Err(DfsError::new(ErrorCode::FailedPrecondition, message));
            }
            let message = format!(
                "{name} has the data from before the recovery, and gives that up now: ask again in a few seconds"
            );
            return Err(DfsError::new(ErrorCode::Unavailable, message));
        }
        // After a restore, the other new servers still take this one for their leader, by its address.
        let metrics = self.metrics();
        let us = metrics.membership_config.membership().get_node(&self.greeter.raft_id);
        let is_ours = us.is_some_and(|us| us.address == answer.leader);
        let has_leader = answer.caller_is_no_member && !answer.leader.is_empty() && !is_ours;
        // A server that was taken out has less than the leader. One that was recovered alone has entries far above.
        let last = self.greeter.rollback_guard.log.bounds().last;
        let has_more = (answer.last_log_term, answer.last_log_index)
            > last.map_or((0, 0), |last| (last.leader_id.term, last.index));
        let is_related = match (&own, &answer.founding) {
            // A backup is restored into one of several new servers. The others are taken in with what little they have:
            // after a recovery, the log begins far above theirs, so they get a whole snapshot.
            (Some(own), Some(theirs)) if own.id != theirs.id => fence.since.is_some() && !theirs.has_buckets,
            // It was a member, or it is blank or of an older release.
            _ => true,
        };
        if is_related && !has_leader && !has_more {
            return Ok(());
        }
        Err(DfsError::new(
            ErrorCode::FailedPrecondition,
            format!(
                "{name} has the data of another cluster, or went on without this one. If nobody needs that data, stop \
                 {name}, move its data directory aside, and start it again without initial members"
            ),
        ))
    }

    pub async fn add(
        &self,
        name: &str,
        address: &str,
        feature_level: u32,
        deadline: Instant,
    ) -> Result<(), DfsError> {
        NodeId::new(name)?;
        let _turn = timeout_at(deadline, self.changing.lock())
            .await
            .map_err(|_| DfsError::new(ErrorCode::Timeout, "another membership change is under way"))?;
        if self.metrics().current_leader != Some(self.greeter.raft_id) {
            return Err(not_leader());
        }
        let node = Node::new(name, address);
        let raft_id = if name == self.greeter.name {
            self.greeter.raft_id
        } else {
            let mut answer = self.greeter.ask(name, address).await;
            if answer.is_err() {
                // A shared channel may report the failure of an attempt to connect from before the server started.
                self.greeter.peers.renew(name, address);
                answer = self.greeter.ask(name, address).await;
            }
            let answer = answer?;
            if answer.feature_level < feature_level {
                return Err(DfsError::new(
                    ErrorCode::FailedPrecondition,
                    format!(
                        "{name} knows feature level {} at most, the cluster is at {feature_level}: upgrade it",
                        answer.feature_level
                    ),
                ));
            }
            if self.metrics().membership_config.membership().get_node(&answer.raft_id).is_none() {
                self.must_fit(name, &answer)?;
            }
            if fork_with(&self.greeter.keys.state, &answer).is_some() {
                let why = format!(
                    "{name} has applied entries that the leader lacks: `dfsctl cluster recover` shows them, and the way out. If \
                     they were given up, stop {name}, move its data directory aside, and start it again"
                );
                return Err(DfsError::new(ErrorCode::FailedPrecondition, why));
            }
            answer.raft_id
        };
        let known = self.metrics().membership_config.membership().get_node(&raft_id).cloned();
        match known {
            None => self.add_learner(raft_id, node, deadline).await?,
            // The address may be replaced, because the server there must prove its name and its raft id.
            Some(old) if old != node => {
                let moved = ChangeMembers::SetNodes(BTreeMap::from([(raft_id, node)]));
                self.change(moved, "moving the member", deadline).await?;
            }
            Some(_) => {}
        }
        self.catch_up(raft_id, deadline).await?;
        let replaced: BTreeSet<u64> = self.ids_of(name).into_iter().filter(|id| *id != raft_id).collect();
        let now = self.voters();
        let wanted: BTreeSet<u64> =
            now.iter().copied().filter(|id| !replaced.contains(id)).chain([raft_id]).collect();
        if wanted != now {
            if !now.contains(&raft_id) {
                self.must_keep_its_data(raft_id, name, address).await?;
            }
            self.must_have_quorum(&wanted).await?;
            self.change(wanted, "making the member a voter", deadline).await?;
        }
        let leftover: BTreeSet<u64> = self.ids_of(name).into_iter().filter(|id| *id != raft_id).collect();
        if !leftover.is_empty() {
            self.change(ChangeMembers::RemoveNodes(leftover), "removing the old id", deadline).await?;
        }
        Ok(())
    }

    async fn add_learner(&self, raft_id: u64, node: Node, deadline: Instant) -> Result<(), DfsError> {
        match timeout_at(deadline, self.raft.add_learner(raft_id, node, false)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(membership_error(error)),
            Err(_) => Err(timed_out("adding the member")),
        }
    }

    async fn catch_up(&self, raft_id: u64, deadline: Instant) -> Result<(), DfsError> {
        if raft_id == self.greeter.raft_id {
            return Ok(());
        }
        let mut metrics = self.raft.metrics();
        let near = metrics.wait_for(|metrics| match &metrics.replication {
            None => true,
            Some(replication) => {
                let matching = replication.get(&raft_id).cloned().flatten();
                let end = metrics.last_log_index.map_or(0, |last| last + 1);
                matching.is_some() && matching.next_index() + CAUGHT_UP_ENTRIES >= end
            }
        });
        let replicating = match timeout_at(deadline, near).await {
            Ok(Ok(metrics)) => metrics.replication.is_some(),
            Ok(Err(_)) => false,
            Err(_) => return Err(timed_out("the member is a learner now; catching up")),
        };
        if replicating { Ok(()) } else { Err(not_leader()) }
    }

    /// Refuses a learner that found damage, because it gives its data up as soon as it reads that it does not vote (`damage.rs`).
    /// If it got its vote back in that moment, an entry could be acknowledged that only the leader has a moment later.
    async fn must_keep_its_data(&self, raft_id: u64, name: &str, address: &str) -> Result<(), DfsError> {
        let answer = self.greeter.ask(name, address).await?;
        if answer.raft_id == raft_id && !answer.damaged {
            return Ok(());
        }
        let message = format!("{name} is damaged, and gives its data up now: ask again in a few seconds");
        Err(DfsError::new(ErrorCode::Unavailable, message))
    }

    pub async fn remove(&self, name: &str, deadline: Instant) -> Result<(), DfsError> {
        let _turn = timeout_at(deadline, self.changing.lock())
            .await
            .map_err(|_| DfsError::new(ErrorCode::Timeout, "another membership change is under way"))?;
        if self.metrics().current_leader != Some(self.greeter.raft_id) {
            return Err(not_leader());
        }
        let ids = self.ids_of(name);
        if ids.is_empty() {
            return Err(DfsError::new(ErrorCode::NotFound, format!("no member is called {name:?}")));
        }
        let voters = self.voters();
        let learners: BTreeSet<u64> = ids.difference(&voters).copied().collect();
        if !learners.is_empty() {
            self.change(ChangeMembers::RemoveNodes(learners), "removing the member", deadline).await?;
        }
        let leaving: BTreeSet<u64> = ids.intersection(&voters).copied().collect();
        if leaving.is_empty() {
            return Ok(());
        }
        if leaving.len() == voters.len() {
            return Err(DfsError::new(ErrorCode::FailedPrecondition, "the last member cannot be removed"));
        }
        self.must_have_quorum(&voters.difference(&leaving).copied().collect()).await?;
        self.change(ChangeMembers::RemoveVoters(leaving), "removing the member", deadline).await
    }

    /// Finishes a change that an earlier leader began. The members are not asked first, because every entry needs a
    /// majority of both the old and the new members until the change ends. So finishing it can only make things
    /// easier.
    ///
    /// A member that votes no more stays as a learner, because a damaged one waits for this entry (`damage.rs`). If an operator
    /// wanted to remove it, the same command does the rest when it is given again. This server itself does not stay, because
    /// it would go on leading as a learner.
    pub async fn finish_change(&self) {
        let _turn = self.changing.lock().await;
        let metrics = self.metrics();
        let configs = metrics.membership_config.membership().get_joint_config();
        if configs.len() > 1
            && let Some(goal) = configs.last()
        {
            tracing::info!("finishing the membership change of an earlier leader");
            let votes = goal.contains(&self.greeter.raft_id);
            if let Err(error) = self.raft.change_membership(goal.clone(), votes).await {
                tracing::warn!(%error, "the membership change is still unfinished");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For a moment after its start a member said that it was taken out of the cluster, and named the command that adds it.
    #[test]
    fn a_member_that_starts_was_not_taken_out() {
        assert!(!is_outside(&openraft::Membership::default(), 7));
        let node = Node::new("m1", "127.0.0.1:1");
        let members = crate::types::membership_of(vec![BTreeSet::from([7])], BTreeMap::from([(7, node)]));
        assert!(!is_outside(&members, 7));
        assert!(is_outside(&members, 8));
    }
}
