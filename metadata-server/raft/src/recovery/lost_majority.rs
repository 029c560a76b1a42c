//! When a majority of the members is lost for good, decides whether this member may go on without them.
//!
//! An operator says which members are lost, because a lost member and one that cannot be reached look the same from
//! here. This member refuses if it sees that the operator is wrong ([`refusal`]): a majority answers, a member that
//! was named answers, a silent member was not named, or another member has more than this one. That can also be
//! a member that this one does not know, because it joined after the state to which this one went back.
//!
//! Members on the other side of a fork count for no majority here, and must be named, because their writes are dropped.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Position};
use futures::future::join_all;
use openraft::EntryPayload;
use prost::Message;
use tokio::time::sleep;

use super::new_group::{Founded, Founder, NewGroup, NewGroupError};
use crate::members::elections::is_majority;
use crate::members::hand_off::FOR_GOOD;
use crate::members::rollback_guard::Extent;
use crate::network::service::Local;
use crate::storage::log_store::LogStore;
use crate::types::LogId;

/// A member that did not answer so often counts as silent.
const TRIES: u32 = 3;
const BETWEEN_TRIES: Duration = Duration::from_millis(500);
/// Entries in which the time of the last change is looked for. Cluster time alone makes one a second.
const LOOKED_AT: u64 = 64;

/// A voter as this member sees it now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Surveyed {
    pub name: String,
    pub address: String,
    pub answers: bool,
    /// Term and index of the last entry in its log, if it answers.
    pub last: Option<(u64, u64)>,
    pub applied: u64,
    /// It answers, and would vote for this member.
    pub votes: bool,
    /// It answers from the other side of a fork, and knows of that. So it takes no writes, and need not be stopped.
    pub awaits_choice: bool,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Survey {
    pub members: Vec<Surveyed>,
    /// This member and those that answer are a majority: the cluster works, or soon will.
    pub majority: bool,
    /// The last entry here.
    pub last: Option<(u64, u64)>,
    /// The wall clock of the leader that wrote the last change which is here; 0: not known.
    pub last_change_unix_ms: u64,
    pub applied: u64,
    pub forks: Vec<v1::Fork>,
    /// Members of another group that claim this server (`members/rivals.rs`). The length of their log says nothing.
    pub outlived_by: Vec<String>,
}

/// A new group was made. The server must start again now, because until then it takes part in nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The last position of the old history that is kept, and the first of the new one.
    pub from: Position,
    pub start: Position,
}

impl From<Founded> for Recovered {
    fn from(founded: Founded) -> Self {
        let from = founded.from.map_or(Position::ZERO, |id| Position::new(id.index, u16::MAX));
        Self { from, start: Position::new(founded.start.index, 0) }
    }
}

impl From<NewGroupError> for DfsError {
    fn from(error: NewGroupError) -> Self {
        let code = match &error {
            NewGroupError::Refused(_) => ErrorCode::FailedPrecondition,
            _ => ErrorCode::Io,
        };
        DfsError::new(code, format!("the new group was not made, and nothing has changed: {error}"))
    }
}

fn place(id: LogId) -> (u64, u64) {
    (id.leader_id.term, id.index)
}

fn last_change(log: &LogStore) -> u64 {
    let Some(last) = log.bounds().last else { return 0 };
    let entries = log.read_from((last.index + 1).saturating_sub(LOOKED_AT)).unwrap_or_default();
    let times = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(data) => {
            let entry = v1::Entry::decode(data.bytes.clone()).ok()?;
            entry.commands.iter().map(|command| command.unix_ms).max()
        }
        _ => None,
    });
    times.max().unwrap_or(0)
}

/// Asks all voters.
pub async fn survey(local: &Local) -> Survey {
    let metrics = local.raft.metrics().borrow().clone();
    let membership = metrics.membership_config.membership();
    let mut answering = Vec::new();
    let (guard, applied) = (&local.greeter.rollback_guard, local.greeter.extent().applied);
    let asked = membership.voter_ids().filter_map(|raft_id| {
        let node = membership.get_node(&raft_id)?;
        Some(async move {
            let mut member = Surveyed {
                name: node.name.clone(),
                address: node.address.clone(),
                answers: true,
                ..Default::default()
            };
            if raft_id == local.raft_id {
                member.votes = guard.is_clear();
                return (raft_id, member);
            }
            for attempt in 0..TRIES {
                if attempt > 0 {
                    sleep(BETWEEN_TRIES).await;
                }
                let greeting = local.greeter.greet(&node.name, &node.address).await;
                if let Some(greeting) =
                    greeting.ok().filter(|one| one.hello.raft_id == raft_id || one.is_forked)
                {
                    let answer = &greeting.hello;
                    let (own, theirs) = (local.greeter.extent(), Extent::of(answer));
                    let is_at_odds = answer.lineage.is_some()
                        && (own.is_passed_over_by(theirs.last) || theirs.is_passed_over_by(own.last));
                    // If it went back to before this member joined, it never asks this member, and so never learns of that.
                    let is_from_before = answer.caller_is_no_member && theirs.applied < own.applied;
                    (member.applied, member.votes) =
                        (theirs.applied, !greeting.stands_apart() && !is_at_odds && !is_from_before);
                    member.awaits_choice = greeting.is_forked && answer.knows_fork;
                    member.last = Some((answer.last_log_term, answer.last_log_index));
                    return (raft_id, member);
                }
            }
            member.answers = false;
            (raft_id, member)
        })
    });
    let (mut members, asked) = (Vec::new(), join_all(asked).await);
    // Their responses may have shown a stale tail.
    let own_last = guard.last_that_counts().map(place);
    for (raft_id, mut member) in asked {
        if raft_id == local.raft_id {
            member.last = own_last;
        }
        if member.votes {
            answering.push(raft_id);
        }
        members.push(member);
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let log = local.log.clone();
    let last_change_unix_ms = tokio::task::spawn_blocking(move || last_change(&log)).await.unwrap_or(0);
    let forks = members.iter().filter_map(|member| guard.evidence.fork_with(&member.name)).collect();
    Survey {
        members,
        majority: is_majority(&metrics, &answering),
        last: own_last,
        last_change_unix_ms,
        applied,
        forks,
        outlived_by: local.greeter.outlived_by(),
    }
}

/// Why a new group must not be made out of `own`, without the members that are `lost` for good.
fn refusal(survey: &Survey, own: &str, lost: &BTreeSet<String>) -> Option<String> {
    if survey.members.iter().all(|member| member.name != own) {
        return Some(format!("{own} is not a member of a cluster: ask a server that is"));
    }
    if !survey.outlived_by.is_empty() {
        let others = survey.outlived_by.join(", ");
        return Some(format!(
            "{own} went back in time, and lacks metadata of {others}: stop the side that you give up"
        ));
    }
    if survey.majority {
        return Some("a majority of the members answers: there is nothing to recover".into());
    }
    if let Some(name) = lost.iter().find(|name| survey.members.iter().all(|member| member.name != **name)) {
        return Some(format!("no member is called {name:?}"));
    }
    for member in &survey.members {
        let name = &member.name;
        let is_forked = survey.forks.iter().any(|fork| fork.member == *name);
        match (member.answers, lost.contains(name)) {
            (true, true) if member.awaits_choice => {}
            (true, true) if is_forked => return Some(format!("{name} may still take writes: stop it first")),
            (true, false) if is_forked => {
                return Some(format!(
                    "{name} has applied entries that {own} lacks: to drop them, name it as lost too"
                ));
            }
            (true, true) => return Some(format!("{name} is not lost: it answers")),
            (false, false) => {
                return Some(format!(
                    "{name} does not answer either: start it, or say that it is lost for good too"
                ));
            }
            (true, false) if is_newer(member, survey) => {
                return Some(format!("{name} has newer changes than {own}: recover from {name}"));
            }
            _ => {}
        }
    }
    None
}

/// As in an election, unless a log ends before what the other has applied: its later term is from after a rollback.
fn is_newer(member: &Surveyed, own: &Survey) -> bool {
    let end = |last: Option<(u64, u64)>| last.map_or(0, |(_, index)| index);
    (member.applied > own.applied && member.applied >= end(own.last) && member.last != own.last)
        || (member.last > own.last && end(member.last) > own.applied)
}

/// Makes a group of this member alone out of its own log and state. `first` begins the new history.
pub async fn recover(
    local: &Arc<Local>,
    lost: &BTreeSet<String>,
    first: v1::Entry,
    unix_ms: u64,
) -> Result<Recovered, DfsError> {
    replace_group(local, async { refusal(&survey(local).await, &local.name, lost) }, first, 0, unix_ms).await
}

/// The same for the only member, or the heir, of a group whose state went back in time from the index `reached`.
pub async fn recover_from_rollback(
    local: &Arc<Local>,
    reached: u64,
    first: v1::Entry,
    unix_ms: u64,
) -> Result<Recovered, DfsError> {
    let has_others = async {
        let is_alone = matches!(&survey(local).await.members[..], [only] if only.name == local.name);
        let may = is_alone || local.inherits().await.is_some();
        (!may).then(|| format!("{} is not the only member", local.name))
    };
    replace_group(local, has_others, first, reached, unix_ms).await
}

async fn replace_group(
    local: &Arc<Local>,
    refusal: impl Future<Output = Option<String>>,
    first: v1::Entry,
    reached: u64,
    unix_ms: u64,
) -> Result<Recovered, DfsError> {
    if local.replaced.swap(true, Ordering::AcqRel) {
        return Err(DfsError::new(ErrorCode::FailedPrecondition, "this server is being recovered already"));
    }
    local.leaving.set(FOR_GOOD);
    let made = match refusal.await {
        Some(why) => Err(DfsError::new(ErrorCode::FailedPrecondition, why)),
        None => {
            tracing::warn!("making a new group of this member alone");
            local.log_is_copied.store(true, Ordering::SeqCst);
            let local = Arc::clone(local);
            let made = tokio::task::spawn_blocking(move || make(&local, &first, reached, unix_ms)).await;
            made.map_err(|panic| DfsError::new(ErrorCode::Internal, panic.to_string()))
                .and_then(|made| Ok(made?.into()))
        }
    };
    if made.is_err() {
        local.log_is_copied.store(false, Ordering::SeqCst);
        local.leaving.end(FOR_GOOD);
        local.replaced.store(false, Ordering::Release);
    }
    made
}

fn make(local: &Local, first: &v1::Entry, reached: u64, unix_ms: u64) -> Result<Founded, NewGroupError> {
    let founder = Founder { reached, ..Founder::of(local, unix_ms) };
    let machine = local.state.machine();
    let group = NewGroup::begin(&founder, |path| Ok(local.state.copy_to(path)?))?;
    let replayed = group.replay(&local.log, machine)?;
    let founded = group.finish(&founder, machine, first)?;
    tracing::warn!(replayed, from = ?founded.from, start = %founded.start, "the new group is ready for the next start");
    Ok(founded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, last: Option<(u64, u64)>) -> Surveyed {
        Surveyed {
            name: name.into(),
            address: format!("{name}:1"),
            answers: last.is_some(),
            last,
            ..Default::default()
        }
    }

    #[test]
    fn only_what_an_operator_called_lost_is_left_behind() {
        let of = |members: Vec<Surveyed>, majority| Survey {
            last: members[0].last,
            members,
            majority,
            ..Default::default()
        };
        let here = member("m1", Some((3, 9)));
        let refused = |survey: &Survey, lost: &[&str]| {
            refusal(survey, "m1", &lost.iter().map(|name| (*name).to_owned()).collect()).unwrap_or_default()
        };
        let alone = of(vec![here.clone(), member("m2", None), member("m3", None)], false);
        assert_eq!(refused(&alone, &["m2", "m3"]), "");
        assert!(refused(&alone, &["m2"]).contains("m3 does not answer either"));
        assert!(refused(&alone, &["m2", "m3", "m9"]).contains("\"m9\""));
        let outlived = Survey { outlived_by: vec!["m4".into()], ..alone.clone() };
        assert!(refused(&outlived, &["m2", "m3"]).contains("lacks metadata of m4"));
        let well = of(vec![here.clone(), member("m2", Some((3, 9))), member("m3", None)], true);
        assert!(refused(&well, &["m3"]).contains("nothing to recover"));
        assert!(refused(&of(vec![member("m2", None)], false), &["m2"]).contains("not a member of a cluster"));
        // Two of five are left. The term decides first, as in an election.
        let five = |second| {
            let gone = ["m3", "m4", "m5"].map(|name| member(name, None));
            of([here.clone(), second].into_iter().chain(gone).collect(), false)
        };
        let gone = ["m3", "m4", "m5"];
        assert_eq!(refused(&five(member("m2", Some((3, 9)))), &gone), "");
        assert_eq!(refused(&five(member("m2", Some((2, 99)))), &gone), "");
        assert!(refused(&five(member("m2", Some((3, 10)))), &gone).contains("recover from m2"));
        assert!(refused(&five(member("m2", Some((3, 9)))), &["m2", "m3", "m4", "m5"]).contains("it answers"));
        // After a rollback, the term says nothing.
        assert!(
            refused(&five(Surveyed { applied: 99, ..member("m2", Some((2, 99))) }), &gone)
                .contains("recover from m2")
        );
        assert_eq!(refused(&Survey { applied: 9, ..five(member("m2", Some((4, 5)))) }, &gone), "");
        let forked = |awaits_choice| Survey {
            forks: vec![v1::Fork { member: "m2".into(), ..Default::default() }],
            ..five(Surveyed { awaits_choice, ..member("m2", Some((4, 99))) })
        };
        assert!(refused(&forked(true), &gone).contains("name it as lost too"));
        assert!(refused(&forked(false), &["m2", "m3", "m4", "m5"]).contains("stop it first"));
        assert_eq!(refused(&forked(true), &["m2", "m3", "m4", "m5"]), "");
    }
}
