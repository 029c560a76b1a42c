//! The operator decides only by what members report, and does what `dfsctl` advises for it.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use tokio::time::Instant;

use super::ledger::{Writes, applied_writes, ranges};
use super::plan::Name;
use super::process::founding_entry;
use super::world::{Verdict, World};
use crate::tests::group::LONGEST_ELECTION;

/// A count and not a time, so that a busy machine fails no seed.
const ATTEMPTS: usize = 20;
/// Between two commands.
const PAUSE: Duration = Duration::from_millis(1200);

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

impl World<'_> {
    /// Ends when all members are one group, which must have all writes that are owed.
    pub(super) fn repair(&mut self, keeps_newer: bool) -> Verdict {
        for _ in 0..ATTEMPTS {
            self.wait(PAUSE, |_| false)?;
            self.wait(3 * LONGEST_ELECTION, |world| world.leader().is_some())?;
            let owed = self.ledger.owed();
            let state = match self.leader() {
                Some(leader) => self.follow_advice(leader, keeps_newer)?,
                None => match self.newest(&self.names) {
                    Some(newest) => {
                        self.recover_if_no_majority(newest);
                        None
                    }
                    None => Some(Writes::new()),
                },
            };
            match state.map(|state| &owed - &state) {
                Some(lost) if lost.is_empty() => return Ok(()),
                Some(lost) => return Err(format!("the acknowledged writes {} were given up", ranges(&lost))),
                None => {}
            }
        }
        Err("the advice leads to no whole group".into())
    }

    fn leader(&self) -> Option<Name> {
        let lead = |name: &Name| *self.group.at(name).leadership().borrow();
        let leads = |name: &Name| {
            let member = self.group.at(name);
            lead(name).leading && member.leader_is_well() && member.ensure_not_apart().is_ok()
        };
        self.awake().into_iter().filter(leads).max_by_key(|name| lead(name).term)
    }

    /// Gives the writes of the group if it is whole.
    fn follow_advice(&mut self, leader: Name, keeps_newer: bool) -> Verdict<Option<Writes>> {
        if let Some(rollback) = self.call(leader, async |member| member.rollback().await) {
            self.resolve(leader, &rollback, keeps_newer);
            return Ok(None);
        }
        let listed = self.call(leader, async |member| member.members().await);
        let votes =
            |name: &str| listed.iter().any(|one| one.member.name == name && one.voter && one.reachable);
        let outside: Vec<Name> = self.names.iter().copied().filter(|name| !votes(name)).collect();
        for name in &outside {
            if self.add(leader, name).is_err_and(|error| advises_a_wipe(&error)) {
                self.replace_disks(&[name], None);
                self.start(name);
            }
        }
        if outside.is_empty() { self.common_state(leader) } else { Ok(None) }
    }

    fn common_state(&self, leader: Name) -> Verdict<Option<Writes>> {
        let written = self.call(leader, async |member| self.ledger.clients.write(member).await);
        let Ok(position) = self.noted(&format!("writes at {leader}"), written) else { return Ok(None) };
        let state = applied_writes(self.group.at(leader), position);
        for name in &self.names {
            let applied = self.call(name, async |member| member.applied(position, deadline()).await);
            let follows = self.group.at(name).leader().is_some_and(|known| known.name == leader);
            if !follows || applied.is_err() {
                self.history.note(format!("  operator waits for {name} to catch up"));
                return Ok(None);
            }
            if applied_writes(self.group.at(name), position) != state {
                return Err(format!("{name} follows {leader} with another state"));
            }
        }
        Ok(Some(state))
    }

    pub(super) fn add_blank_members(&self) {
        let Some(leader) = self.leader() else { return };
        for one in self.call(leader, async |member| member.members().await) {
            if one.waits_to_be_added {
                drop(self.add(leader, &one.member.name));
            }
        }
    }

    fn add(&self, leader: Name, name: &str) -> Result<(), DfsError> {
        let address = &self.group.places[name].address;
        let added = self.call(leader, async |member| member.add_member(name, address, 1, deadline()).await);
        self.noted(&format!("adds {name} at {leader}"), added)
    }

    /// One of the two remedies for members that are ahead of the leader.
    fn resolve(&mut self, leader: Name, rollback: &v1::Rollback, keeps_newer: bool) {
        let ahead = self.named(|name| rollback.ahead.iter().any(|fork| fork.member == name));
        let behind = self.named(|name| rollback.behind.iter().any(|behind| behind == name));
        let silent = &rollback.silent;
        self.history.note(format!(
            "  operator hears from {leader}: {ahead:?} ahead, {behind:?} behind, {silent:?} silent"
        ));
        if !keeps_newer {
            for fork in &rollback.ahead {
                let given_up =
                    self.call(leader, async |member| member.give_up_member(&fork.member, deadline()).await);
                if self.noted(&format!("gives {} up", fork.member), given_up).is_ok() {
                    self.agree(fork.writes.as_ref(), &fork.member, leader);
                    let name = self.named(|name| name == fork.member);
                    self.replace_disks(&name, None);
                    self.start(name[0]);
                }
            }
        } else if let Some(newest) = self.newest(&ahead) {
            behind.iter().for_each(|name| self.stop(name));
            if self.recover_if_no_majority(newest) {
                self.agree(rollback.dropped.as_ref(), leader, newest);
            }
            behind.iter().for_each(|name| self.start(name));
        }
    }

    /// None if all are blank.
    fn newest(&self, among: &[Name]) -> Option<Name> {
        let last = |name: &Name| Some((self.call(name, async |member| member.survey().await).last?, *name));
        among.iter().filter_map(last).max().map(|(_, name)| name)
    }

    /// `cluster recover`, with those members as lost that its survey names.
    fn recover_if_no_majority(&mut self, at: Name) -> bool {
        let survey = self.call(at, async |member| member.survey().await);
        if survey.majority {
            self.history.note(format!("  operator hears from {at} that a majority answers"));
            return false;
        }
        let silent = survey.members.into_iter().filter(|one| !one.answers).map(|one| one.name);
        let lost: BTreeSet<String> =
            silent.chain(survey.forks.iter().map(|fork| fork.member.clone())).collect();
        let (first, unix_ms) = founding_entry();
        let recovered = self.call(at, async |member| member.recover(&lost, first, unix_ms).await);
        if let Err(refusal) = self.noted(&format!("recovers at {at} without {lost:?}"), recovered) {
            let newer = self.named(|name| refusal.message.ends_with(&format!("recover from {name}")));
            return newer.first().is_some_and(|newer| self.recover_if_no_majority(newer));
        }
        for fork in &survey.forks {
            self.agree(fork.writes.as_ref(), &fork.member, at);
        }
        self.stop(at);
        self.start(at);
        true
    }

    fn agree(&mut self, told: Option<&v1::ForkWrites>, dropped: &str, kept: &str) {
        let Some(told) = told else { return };
        let more = if told.incomplete { " or more" } else { "" };
        self.history.note(format!("  operator agrees to drop {}{more} writes of {dropped}", told.count));
        self.read_disks();
        self.ledger.agree(told, dropped, kept);
    }

    fn named(&self, is_meant: impl Fn(&str) -> bool) -> Vec<Name> {
        self.names.iter().copied().filter(|name| is_meant(name)).collect()
    }

    fn noted<T>(&self, what: &str, outcome: Result<T, DfsError>) -> Result<T, DfsError> {
        let said = outcome.as_ref().map_or_else(|error| error.message.as_str(), |_| "done");
        self.history.note(format!("  operator {what}: {said}"));
        outcome
    }
}

/// The refusal says that the server has data which the group lacks, and how to give that up.
fn advises_a_wipe(error: &DfsError) -> bool {
    let advice = ["empty its data directory", "move its data directory aside"];
    error.code == ErrorCode::FailedPrecondition && advice.iter().any(|words| error.message.contains(words))
}
