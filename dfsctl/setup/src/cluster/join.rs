//! Taking a metadata server into the cluster. It gets the whole state first, and that takes minutes when there are
//! many files, so this goes on as long as the new member makes progress.

use dfs_client::{Client, DfsError, ErrorCode, v1};

use crate::{CliError, Exit, Output, format};

/// A member that gets nothing new while it is asked for so often has a problem. Each time takes about ten seconds.
const TRIES: u32 = 60;

/// Returns once `name` votes. `address` may be empty for a name that is a member already.
pub async fn take_in(
    client: &Client,
    name: &str,
    address: &str,
    output: Output,
) -> Result<v1::ListMembersResponse, CliError> {
    let add = async || client.add_member(name, address).await;
    let look = async || client.members().await;
    until_it_votes(name, add, look, |text| output.note(text)).await
}

/// An error of a change of the members.
pub(super) fn with_hint(error: DfsError) -> CliError {
    CliError::hinted(error, ErrorCode::UnknownOutcome, || {
        "`dfsctl cluster members ls` shows the members now; then give the same command again".to_owned()
    })
}

/// None if the leader will refuse: `name` is no member, or the last one.
pub(super) fn removal_plan(members: &[v1::Member], name: &str) -> Option<String> {
    let address = &members.iter().find(|member| member.name == name)?.address;
    let left = members.iter().filter(|member| member.voter && member.name != name);
    let left: Vec<&str> = left.map(|member| member.name.as_str()).collect();
    (!left.is_empty()).then(|| {
        format!("This takes {name} at {address} out of the metadata service, and leaves {}.", left.join(", "))
    })
}

pub fn interrupted(name: &str) -> String {
    format!(
        "interrupted; {name} still receives the state and does not vote yet. Give the same command again to make it a voter"
    )
}

/// What a learner has, from [`v1::Member`]: it grows while the learner catches up.
#[derive(Clone, Copy, PartialEq, Default)]
struct Has {
    entries: u64,
    transfer: Option<v1::StateTransfer>,
}

async fn until_it_votes(
    name: &str,
    add: impl AsyncFn() -> Result<v1::ListMembersResponse, DfsError>,
    look: impl AsyncFn() -> Result<v1::ListMembersResponse, DfsError>,
    say: impl Fn(String),
) -> Result<v1::ListMembersResponse, CliError> {
    let mut last = Has::default();
    let mut in_vain = 0;
    loop {
        let error = match add().await {
            Ok(members) => return Ok(members),
            Err(error) => error,
        };
        if !matches!(error.code, ErrorCode::UnknownOutcome | ErrorCode::Timeout) {
            return Err(error.into());
        }
        let members = look().await?.members;
        // A member that was damaged also has a learner under its old raft id, which does not answer.
        let learners = members.iter().filter(|member| member.name == name && !member.voter);
        let Some(learner) = learners.max_by_key(|member| member.reachable) else {
            // The leader has not begun to add it, so there is nothing to wait for.
            return Err(with_hint(error));
        };
        let has = Has { entries: learner.applied_index, transfer: learner.state_transfer };
        if has != last {
            (last, in_vain) = (has, 0);
        } else if in_vain == TRIES {
            let message = format!("{name} does not vote yet, and has received nothing new for a long time");
            return Err(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
                "look into its log and the log of the leader. Then give the same command again, or `dfsctl cluster members remove {name}`"
            )));
        }
        in_vain += 1;
        say(match has.transfer {
            Some(of) if of.received_bytes == 0 => {
                format!("{name} waits for the state, of which {} rows are verified", of.verified_rows)
            }
            Some(of) => {
                let (received, total) = (format::size(of.received_bytes), format::size(of.total_bytes));
                format!("{name} has received {received} of {total} of the state")
            }
            None if learner.reachable && has.entries == 0 => {
                format!("{name} receives nothing now; the leader's log says why")
            }
            None if learner.reachable => {
                format!("{name} has the state, and the log up to entry {}", has.entries)
            }
            None => format!("{name} does not answer now"),
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn learner(received_bytes: u64) -> v1::ListMembersResponse {
        let state_transfer =
            Some(v1::StateTransfer { received_bytes, total_bytes: 100, ..Default::default() });
        let member = v1::Member { name: "m4".into(), reachable: true, state_transfer, ..Default::default() };
        let old = v1::Member { reachable: false, state_transfer: None, ..member.clone() };
        v1::ListMembersResponse { members: vec![old, member], position: 1, ..Default::default() }
    }

    /// Adds a member that has one byte more at each of the first `grows` looks, and becomes a voter after
    /// `tries` requests. Also returns how often the leader was asked to add it.
    async fn join(grows: u64, tries: u64) -> (Result<v1::ListMembersResponse, CliError>, u64) {
        let (asked, looked) = (Cell::new(0), Cell::new(0));
        let add = async || {
            asked.set(asked.get() + 1);
            let late = || DfsError::new(ErrorCode::UnknownOutcome, "catching up did not finish in time");
            if asked.get() > tries { Ok(learner(100)) } else { Err(late()) }
        };
        let look = async || {
            looked.set(looked.get() + 1);
            Ok(learner(grows.min(looked.get())))
        };
        let joined = until_it_votes("m4", add, look, |_| {}).await;
        (joined, asked.get())
    }

    /// With a million files a new member receives more than 4 GiB, and the command gave up after ten seconds.
    #[tokio::test]
    async fn a_member_that_makes_progress_is_waited_for() {
        let (joined, asked) = join(500, 500).await;
        assert!(joined.is_ok());
        assert_eq!(asked, 501);
    }

    #[tokio::test]
    async fn a_member_that_stands_still_is_not_waited_for_without_end() {
        let (joined, asked) = join(3, 500).await;
        let error = joined.unwrap_err();
        assert!(error.message.contains("nothing new"), "{}", error.message);
        assert_eq!(asked, 3 + u64::from(TRIES));
    }

    #[tokio::test]
    async fn a_refusal_ends_the_command() {
        let add = async || Err(DfsError::new(ErrorCode::FailedPrecondition, "upgrade it"));
        let look = async || Ok(learner(1));
        assert!(until_it_votes("m4", add, look, |_| {}).await.is_err());
    }
}
