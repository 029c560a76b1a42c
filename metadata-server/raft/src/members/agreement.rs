//! Checks that all members met the same inconsistent rows.
//!
//! A command that meets an inconsistent row is refused, and all members must refuse the same commands. If bytes went
//! wrong on one disk, the checksum shows it, and that member gives itself up (`damage.rs`). But a row may also have
//! been wrong on one member before it was written, and then its checksum is right. Only that member refuses the
//! command, or only that member runs it, and its state differs from the others' from then on.
//!
//! So the state counts such commands, and members tell the count in every Hello. A member whose count differs from that
//! of a majority is damaged. A leader answers a command that met an inconsistent row only after a majority has agreed
//! ([`confirm`]). Otherwise a client could hear "refused" although the cluster has run the command.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Position};
use tokio::time::{Instant, sleep};

use super::elections::answering;
use crate::network::hello::Greeter;
use crate::storage::state_store::StateStore;
use crate::types::{Raft, RaftMetrics};

/// Time between two rounds of questions.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// What the voters say about this member's count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// A majority, this member included, counts the same.
    Agreed,
    /// A majority counts otherwise: this member's state is damaged.
    Alone,
    /// Too few voters answer or have applied as much.
    Unknown,
}

/// Whether two members count the same; None: one of them has not applied what the other counted last.
fn same(own: &v1::InconsistenciesMet, other: &v1::InconsistenciesMet) -> Option<bool> {
    let newest = Position(own.last.max(other.last)).log_index();
    let comparable = own.applied_index >= newest && other.applied_index >= newest;
    comparable.then_some((own.commands, own.last) == (other.commands, other.last))
}

pub fn judge(own: &v1::InconsistenciesMet, others: &[v1::InconsistenciesMet], voters: usize) -> Verdict {
    let say = |wanted: bool| others.iter().filter(|other| same(own, other) == Some(wanted)).count();
    if 2 * say(false) > voters {
        Verdict::Alone
    } else if 2 * (1 + say(true)) > voters {
        Verdict::Agreed
    } else {
        Verdict::Unknown
    }
}

async fn ask(metrics: &RaftMetrics, greeter: &Greeter, state: &StateStore) -> Verdict {
    let said = Mutex::new(Vec::new());
    answering(metrics, greeter, |answer| {
        said.lock().unwrap_or_else(PoisonError::into_inner).extend(answer.inconsistencies);
        true
    })
    .await;
    let said = said.into_inner().unwrap_or_else(PoisonError::into_inner);
    let voters = metrics.membership_config.membership().voter_ids().count();
    state.inconsistencies().map_or(Verdict::Unknown, |own| judge(&own, &said, voters))
}

/// Returns when a majority of the voters has met the same inconsistent rows as this member.
///
/// # Errors
/// `unknown_outcome`: the others decided otherwise, or did not say so in time.
pub async fn confirm(
    raft: &Raft,
    greeter: &Greeter,
    state: &StateStore,
    deadline: Instant,
) -> Result<(), DfsError> {
    loop {
        let metrics = raft.metrics().borrow().clone();
        let why = match ask(&metrics, greeter, state).await {
            Verdict::Agreed => return Ok(()),
            Verdict::Alone => "the metadata of this server differs from that of the others",
            Verdict::Unknown if Instant::now() + ASK_AGAIN < deadline => {
                sleep(ASK_AGAIN).await;
                continue;
            }
            Verdict::Unknown => "the other metadata servers did not confirm an inconsistent row in time",
        };
        return Err(DfsError::new(ErrorCode::UnknownOutcome, format!("{why}; ask again")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn met(applied_index: u64, commands: u64, last: u64) -> v1::InconsistenciesMet {
        v1::InconsistenciesMet { applied_index, commands, last: Position::new(last, 3).0 }
    }

    #[test]
    fn a_member_is_damaged_if_a_majority_counts_otherwise() {
        let cases = [
            (met(9, 1, 5), vec![met(9, 1, 5), met(7, 1, 5)], Verdict::Agreed),
            (met(9, 1, 5), vec![met(5, 1, 5)], Verdict::Agreed),
            (met(9, 1, 5), vec![met(9, 0, 0), met(6, 0, 0)], Verdict::Alone),
            // It ran a command that the others refused.
            (met(9, 0, 0), vec![met(9, 1, 5), met(9, 1, 5)], Verdict::Alone),
            // One other member may be the damaged one.
            (met(9, 1, 5), vec![met(9, 0, 0)], Verdict::Unknown),
            (met(9, 1, 5), vec![met(9, 0, 0), met(9, 1, 5)], Verdict::Agreed),
            // They have not applied that command yet.
            (met(9, 1, 5), vec![met(4, 0, 0), met(4, 0, 0)], Verdict::Unknown),
            (met(4, 0, 0), vec![met(9, 1, 5), met(9, 1, 5)], Verdict::Unknown),
        ];
        for (own, others, verdict) in cases {
            assert_eq!(judge(&own, &others, 3), verdict, "{own:?} {others:?}");
        }
        assert_eq!(judge(&met(9, 1, 5), &[], 1), Verdict::Agreed);
    }
}
